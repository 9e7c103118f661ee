"""Operators without parentheses bind as in PostgreSQL 15, whose answers these are."""

import pytest


@pytest.mark.parametrize(
    ("sql", "expected"),
    [
        ("true IS DISTINCT FROM true AND false", False),
        ("false IS NOT DISTINCT FROM true OR true", True),
        ("false AND true IS DISTINCT FROM true OR true", True),
        ("NOT false IS DISTINCT FROM true AND false", False),
        ("1 IS DISTINCT FROM 1 + 1 AND 2 IS NOT DISTINCT FROM NULL OR 3 IS DISTINCT FROM 4", True),
        ("true IS DISTINCT FROM (false OR true) OR true", True),
        ("1 IS NULL IS DISTINCT FROM 1 = 2 AND true IS DISTINCT FROM true OR 1 IS DISTINCT FROM 1", False),
        pytest.param(" AND ".join(["1 IS DISTINCT FROM 2"] * 100), True, id="long"),
        ("-2 ^ 2", 4),
        ("2 ^ -1 ^ 2", 0.25),
        ("~ 1 + 2", -4),
        ("- - 2", 2),
    ],
)
def test_operators_bind_alike_in_queries_and_views(connection, run, schema, sql, expected):
    assert run(f"SELECT {sql}") == [(expected,)]
    connection.execute(f"CREATE VIEW v AS SELECT {sql} AS x")
    assert run("SELECT x FROM v") == [(expected,)]


@pytest.mark.parametrize("test", ["IS NULL", "IS DISTINCT FROM true"])
def test_a_test_of_distinct_from_needs_parentheses(fails, test):
    assert fails(f"SELECT true IS DISTINCT FROM true {test}")[0] == "42601"


def test_isnull_is_not_taken_for_a_name(run, fails):
    assert "IS NULL" in fails("SELECT 1 ISNULL")[1]
    assert run("SELECT t.isnull FROM (SELECT 1 AS isnull) t") == [(1,)]


@pytest.mark.parametrize(
    "sql",
    [
        "DELETE FROM t WHERE a IS DISTINCT FROM false AND id = 1",
        "UPDATE t SET a = false WHERE a IS DISTINCT FROM false AND id = 1",
        "MERGE INTO t USING (SELECT 1 AS n) s ON t.a IS DISTINCT FROM false AND t.id = s.n WHEN MATCHED THEN DELETE",
        "SELECT * FROM t JOIN (SELECT 1 AS n) s ON t.a IS DISTINCT FROM false AND t.id = s.n",
    ],
)
def test_the_condition_behind_distinct_from_counts(connection, schema, sql):
    connection.execute("CREATE TABLE t (id int, a boolean)")
    connection.execute("INSERT INTO t VALUES (1, true), (2, true)")
    assert connection.execute(sql).rowcount == 1
