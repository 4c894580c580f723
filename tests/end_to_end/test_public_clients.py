"""The project's clients and commands at a broker with public data, with a login and without one."""

from __future__ import annotations

import pytest
from support.secured import PERMISSIONS, SecuredBroker
from support.waiting import wait_until

from triplewire.clients import BrokerRefused, connect
from triplewire.clients.cli import run

pytestmark = pytest.mark.slow

VALUES = "SELECT ?o { { ?s ?p ?o } UNION { GRAPH ?g { ?s ?p ?o } } } ORDER BY ?o"
INSERT = "INSERT DATA { <urn:s> <urn:p> 'public' GRAPH <urn:g> { <urn:s> <urn:p> 'staff' } }"


def test_clients_read_public_data_without_a_login_and_everything_with_one(tmp_path, monkeypatch, capsys):
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    anonymous = '[anonymous]\nscopes = ["query", "subscribe"]\nread = ["default"]\n'
    with SecuredBroker(tmp_path, permissions=PERMISSIONS + anonymous) as secured:
        url = secured.running.http
        assert run(["register", "--url", url, "--identity", "all"]) == 0
        with connect(url) as visitor, visitor.live(VALUES) as public_results:
            with pytest.raises(BrokerRefused) as refusal:
                visitor.update(INSERT)
            assert refusal.value.status == 401
            with connect(url, identity="all") as app, app.live(VALUES) as all_results:
                app.update(INSERT)
                wait_until(lambda: [row.o for row in all_results.rows] == ["public", "staff"])
            wait_until(lambda: [row.o for row in public_results.rows] == ["public"])
        for login, values in ([], ["public"]), (["--identity", "all"], ["public", "staff"]):
            capsys.readouterr()
            assert run(["query", "--url", url, "--format", "csv", *login, VALUES]) == 0
            assert capsys.readouterr().out.split() == ["o", *values]
        assert run(["query", "--url", url, "--identity", "unregistered", VALUES]) != 0
