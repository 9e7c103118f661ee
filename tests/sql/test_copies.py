"""A long value that would be copied beyond the node's memory is refused. Unrefused, each asks for about 500 MB."""

import pytest

LONG = "repeat('y', 500000)"
ROWS = "generate_series(1, 1000) g(n)"
# One row that no planner knows beforehand.
ONE = "(SELECT max(m) AS k, repeat('y', 500000 * max(m)) AS s FROM generate_series(1, 1) o(m)) one"
OFTEN = f"concat({', '.join(['s'] * 32)})"


def doubled(times):
    sql = f"SELECT s FROM {ONE}"
    for n in range(times):
        sql = f"SELECT s || s AS s FROM ({sql}) t{n}"
    return f"SELECT octet_length(s) FROM ({sql}) t"


REFUSED = {
    "constant": f"SELECT {LONG} FROM {ROWS}",
    "subquery": f"SELECT (SELECT s FROM {ONE}) FROM {ROWS}",
    "case": f"SELECT octet_length(CASE WHEN n > 0 THEN {LONG} END) FROM {ROWS}",
    "aggregate": f"SELECT octet_length(first_value({LONG} ORDER BY n)) FROM {ROWS}",
    "operator": f"SELECT n FROM {ROWS} WHERE octet_length(n::text || {LONG}) = 0",
    "function": f"SELECT octet_length(concat(n, {LONG})) FROM {ROWS}",
    "many": f"SELECT {', '.join(f'repeat(n::text, {35000 + n}) AS c{n}' for n in range(5))} FROM {ROWS}",
    "doubling": doubled(10),
    "recursion": f"""WITH RECURSIVE r AS (SELECT k, s FROM {ONE}
        UNION ALL SELECT k + 1, {OFTEN} FROM r WHERE k < 3) SELECT octet_length(s) FROM r""",
    "cross join": f"SELECT s, n FROM {ONE}, {ROWS}",
    "hash join": f"SELECT s, n FROM {ONE} JOIN {ROWS} ON k = least(n, 1)",
    "unnest": f"SELECT s, unnest(range(1000 * k)) FROM {ONE}",
}


@pytest.mark.parametrize("name", REFUSED)
def test_copies_do_not_set_the_memory(fails, name):
    code, text = fails(REFUSED[name])
    assert code == "54000", text[:300]


def test_nor_does_a_parameter_within_a_scan(connection, fails, space):
    connection.execute(f"CREATE TABLE {space}.salinan AS SELECT n FROM {ROWS}")
    code, text = fails(f"SELECT n, %s::text AS s FROM {space}.salinan", "y" * 500_000)
    assert code == "54000", text[:300]


def test_long_values_that_are_copied_seldom_answer(run):
    for sql, expected in [
        (f"SELECT {LONG} FROM generate_series(1, 2)", [("y" * 500_000,)] * 2),
        (f"SELECT count(*) FROM {ROWS} WHERE n::text < {LONG}", [(1000,)]),
        (f"SELECT n, s FROM {ONE} JOIN {ROWS} ON k = n", [(1, "y" * 500_000)]),
        # In pieces, each row in its place.
        (f"SELECT count(*) FROM {ROWS} WHERE length(left({LONG}, n)) = n", [(1000,)]),
        (f"SELECT (n % 2)::text || 'x', count(*) FROM {ROWS} GROUP BY 1 ORDER BY 1", [("0x", 500), ("1x", 500)]),
        (doubled(3), [(4_000_000,)]),
    ]:
        assert run(sql) == expected, sql


def test_joins_look_at_long_values_in_pieces(run):
    names = "starts_with(s, chr(120 + n))"
    for sql, expected in [
        (f"SELECT n FROM {ONE} JOIN {ROWS} ON starts_with(s, n::text)", []),
        (f"SELECT n, k FROM {ONE} JOIN {ROWS} ON {names}", [(1, 1)]),
        (f"SELECT count(*), count(k) FROM {ONE} RIGHT JOIN {ROWS} ON {names}", [(1000, 1)]),
        (f"SELECT n FROM {ONE} JOIN {ROWS} ON k = least(n, 1) AND {names}", [(1,)]),
        (f"SELECT count(*) FILTER (WHERE {names}) FROM {ONE}, {ROWS}", [(1,)]),
    ]:
        assert run(sql) == expected, sql


def test_points_find_a_district_with_a_long_boundary(run):
    # A square; what stands before the semicolon is not read.
    district = f"(SELECT k, s || ';POLYGON((0 0, 400.5 0, 400.5 2, 0 2, 0 0))' AS batas FROM {ONE}) d"
    sql = f"SELECT k, count(*) FROM {district} JOIN {ROWS} ON st_contains(batas, st_point(n, 1)) GROUP BY k"
    assert run(sql) == [(1, 400)]
