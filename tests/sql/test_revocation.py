"""A session ends with the password that opened it."""

import contextlib
import json
import urllib.error
import urllib.request
import uuid

import adbc_driver_flightsql.dbapi as flight
import psycopg
import pytest

PASSWORD = "sandi yang lama"


class User:
    """An administrator of one test, and the ways to take its login back."""

    def __init__(self, site):
        self.site, self.name = site, f"uji-{uuid.uuid4().hex[:12]}"

    def ask(self, method, path, **body):
        request = urllib.request.Request(
            f"{self.site['BENTENG_ADMIN_URL']}/admin/v1/{path}", json.dumps(body).encode() if body else None,
            {"Authorization": f"Bearer {self.site['BENTENG_ADMIN_TOKEN']}"}, method=method,
        )
        urllib.request.urlopen(request, timeout=60).close()

    def create(self):
        self.ask("POST", "users", name=self.name, roles=["admin"], password=PASSWORD)

    def delete(self):
        self.ask("DELETE", f"users/{self.name}")

    def recreate(self):
        self.delete()
        self.create()

    def change_password(self):
        self.ask("POST", f"users/{self.name}/password", password="sandi yang baru")


@pytest.fixture
def user(sql_site):
    user = User(sql_site)
    user.create()
    yield user
    with contextlib.suppress(urllib.error.HTTPError):
        user.delete()


@pytest.fixture
def session(conninfo, user):
    with contextlib.closing(psycopg.connect(conninfo, user=user.name, password=PASSWORD, autocommit=True)) as session:
        yield session


@pytest.mark.parametrize("revoke, prepare", [(User.delete, False), (User.recreate, False), (User.change_password, True)])
def test_the_next_statement_ends_the_connection(user, session, revoke, prepare):
    assert session.execute("SELECT 1", prepare=prepare).fetchall() == [(1,)]
    revoke(user)
    with pytest.raises(psycopg.OperationalError, match="the user was deleted"):
        session.execute("SELECT 1", prepare=prepare)
    assert session.closed


def test_an_open_transaction_is_not_committed(connection, run, schema, user, session):
    connection.execute("CREATE TABLE t (n int)")
    session.execute("BEGIN")
    session.execute(f"INSERT INTO {schema}.t VALUES (1)")
    user.delete()
    with pytest.raises(psycopg.OperationalError):
        session.execute("COMMIT")
    assert run("SELECT count(*) FROM t") == [(0,)]


def test_an_open_copy_is_not_committed(connection, run, schema, user, session):
    connection.execute("CREATE TABLE t (n int)")
    with pytest.raises(psycopg.OperationalError), session.cursor().copy(f"COPY {schema}.t FROM STDIN") as copy:
        user.delete()
        copy.write_row((1,))
    assert run("SELECT count(*) FROM t") == [(0,)]


@pytest.mark.parametrize("revoke", [User.recreate, User.change_password])
def test_a_flight_token_ends_with_its_password(sql_site, user, revoke):
    who = {"username": user.name, "password": PASSWORD}
    with flight.connect(sql_site["BENTENG_FLIGHT_URL"], db_kwargs=who, autocommit=True) as flying:
        with flying.cursor() as cursor:
            cursor.execute("SELECT 1")
            assert cursor.fetchall() == [(1,)]
        revoke(user)
        with pytest.raises(flight.Error, match="the login is not"), flying.cursor() as cursor:
            cursor.execute("SELECT 1")
