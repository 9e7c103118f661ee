"""A power cut in the offices, not in the data centre: clients are gone, and have closed nothing."""

import os
import socket

import psycopg
import pytest
from processes import Site, until
from strikes.ports import free_ports

SENDERS = 8
SESSIONS = 100
# linux/tcp.h: a socket in this mode sends nothing, not even when it is closed.
TCP_REPAIR = 19


def lose_power(client):
    """Closes a socket or a session without a word. The machine is back at once, and knows nothing of it."""
    with socket.socket(fileno=os.dup(client.fileno())) as link:
        try:
            link.setsockopt(socket.IPPROTO_TCP, TCP_REPAIR, 1)
        except PermissionError:
            pytest.skip("no connection can be dropped in silence here: that takes CAP_NET_ADMIN")
    client.close()


@pytest.fixture
def site(binary, tmp_path):
    """A node with a door for syslog, at `site.syslog`, and `site.login()` for a session, or None if all seats are taken."""
    with Site(binary, tmp_path) as site:
        site.syslog = ("127.0.0.1", *free_ports(1))
        node = site.found(more=f"connections = {SENDERS}\n", env={"BENTENG_LISTEN__SYSLOG": "%s:%d" % site.syslog})

        def login():
            try:
                return psycopg.connect(host="127.0.0.1", port=node.ports["sql"], dbname="benteng", user="ani",
                                       password=site.env["BENTENG_ADMIN_PASSWORD"], autocommit=True)
            except psycopg.OperationalError as refused:
                assert "connections already" in str(refused)

        site.login = login
        yield site


def say(link, message):
    link.sendall(f"<34>1 - router app - - - {message}\n".encode())


def stored(session, message):
    try:
        return session.execute("SELECT count(*) FROM network.syslog WHERE message = %s", [message]).fetchone()[0]
    except psycopg.errors.UndefinedTable:
        return 0


def test_who_lost_power_gives_up_the_seat_and_who_is_only_silent_keeps_it(site):
    watcher, *analysts = [site.login() for _ in range(SESSIONS)]
    quiet, *routers = [socket.create_connection(site.syslog) for _ in range(SENDERS)]
    for router in routers:
        say(router, "before")
    until("their messages", lambda: stored(watcher, "before") == len(routers))
    assert site.login() is None, "all seats are taken"
    for client in analysts + routers:
        lose_power(client)

    with watcher, quiet, socket.create_connection(site.syslog) as back:
        say(back, "back")
        until("a seat for SQL", site.login, 180).close()
        until("a seat for syslog", lambda: stored(watcher, "back"), 180)
        say(quiet, "still here")
        until("the quiet one's message", lambda: stored(watcher, "still here"))
