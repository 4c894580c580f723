"""The commands that invite people, and the registration of clients by the broker's owner."""

from __future__ import annotations

import pytest
from support.secured import SecuredBroker

from triplewire.clients.cli import EXIT_REFUSED, EXIT_USAGE, run


@pytest.fixture(autouse=True)
def credentials_file(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))


@pytest.mark.slow
def test_administrator_invites_lists_and_revokes_over_the_network(tmp_path, capsys):
    with SecuredBroker(tmp_path) as secured:
        url = "--url", secured.running.https, "--ca", str(secured.authority.ca)
        admin = *url, "--identity", "admin"
        dashboard = "--dashboard", "http://localhost:8000/#dashboards?stored=a&range=P1D"
        assert run(["invite", "ann & co", "--page-url", "https://example.org/t/", *dashboard, *admin]) == 0
        assert capsys.readouterr().out.startswith("https://example.org/t/#dashboards?stored=a&range=P1D&invitation=")
        assert run(["uninvite", "ann & co", *admin]) == 0
        assert run(["invitations", *admin]) == 0
        assert capsys.readouterr().out.splitlines()[1].startswith("ann & co  viewer  revoked")
        assert run(["uninvite", "unknown", *admin]) == EXIT_REFUSED
        assert run(["invite", "bob", *url, "--identity", "all"]) == EXIT_REFUSED
        assert run(["invite", "bob", "--dashboard", "https://example.org/", *admin]) == EXIT_USAGE


def test_invite_needs_credentials_or_the_directory_of_a_running_broker(tmp_path, capsys):
    assert run(["invite", "ann"]) == EXIT_USAGE
    assert run(["invite", "ann", "--data", str(tmp_path)]) == EXIT_USAGE
    assert "--secure" in capsys.readouterr().err


@pytest.mark.slow
def test_without_a_permissions_file_only_the_owner_registers_clients_that_do_all_but_administer(tmp_path, capsys):
    with SecuredBroker(tmp_path, permissions=None) as secured:
        client = "--url", secured.running.http, "--identity", "sensor"
        assert run(["register", *client]) == EXIT_REFUSED
        assert "--data" in capsys.readouterr().err
        assert run(["register", *client, "--data", str(secured.security_directory)]) == 0
        assert run(["update", *client, "INSERT DATA { <urn:a> <urn:p> 1 }"]) == 0
        assert run(["invitations", *client]) == EXIT_REFUSED
