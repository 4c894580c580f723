"""One registration for all brokers that share a cluster key on a real Kafka."""

import secrets

import httpx
import pytest
from support.cluster_clients import PERMISSIONS, log_in, register
from support.waiting import wait_until

from triplewire.clients import connect
from triplewire.clients.auth.credentials import CredentialsFile
from triplewire.clients.cli import run

pytestmark = [pytest.mark.slow, pytest.mark.timeout(600)]
PROGRAM_PERMISSIONS = '[clients.program]\nscopes = ["query", "update", "subscribe"]\nread = ["*"]\nwrite = ["*"]\n'


def test_program_and_commands_outlive_the_broker_at_which_they_registered(sharing, tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    (tmp_path / "permissions.toml").write_text(PERMISSIONS + PROGRAM_PERMISSIONS)
    (tmp_path / "cluster.key").write_text(secrets.token_hex(32))
    sharing.configure(
        "security.enabled=true",
        "security.token_s=3",
        f"security.permissions={tmp_path}/permissions.toml",
        f"security.cluster_key={tmp_path}/cluster.key",
    )
    first = sharing.start()
    for identity in "operator", "program":
        assert run(["register", "--url", first.http, "--identity", identity]) == 0
    second = sharing.start()

    def get_stored_token():
        return CredentialsFile().read(f"{first.http}/oauth/token", "program").token

    with connect(f"{first.http},{second.http}", identity="program") as app, app.live("SELECT * { ?s ?p ?n }") as live:
        sharing.kill(first)
        for number in range(3):
            token = get_stored_token()
            app.update(f"INSERT DATA {{ <urn:s> <urn:p> {number} }}")
            wait_until(lambda token=token: get_stored_token() != token)
        wait_until(lambda: len(live.rows) == 3)

    assert run(["reload", "--url", second.http, "--identity", "operator"]) == 0


def test_replica_accepts_a_secret_until_another_broker_replaces_or_revokes_it(sharing, tmp_path):
    (tmp_path / "permissions.toml").write_text(f'{PERMISSIONS}[anonymous]\nscopes = ["query"]\n')
    (tmp_path / "cluster.key").write_text(secrets.token_hex(32))
    sharing.configure(
        "security.enabled=true",
        "security.reregistration=true",
        f"security.permissions={tmp_path}/permissions.toml",
        f"security.cluster_key={tmp_path}/cluster.key",
    )
    writer, replica = sharing.start(), sharing.start()

    def write(credentials):
        update = {"update": "INSERT DATA { GRAPH <urn:own> { <urn:s> <urn:p> 1 } }"}
        return httpx.post(f"{replica.http}/update", data=update, auth=credentials).status_code

    old_sensor = register(writer, "sensor")
    assert (write(None), write(old_sensor)) == (401, 200)
    assert httpx.get(f"{replica.http}/query?query=ASK{{}}").status_code == 200
    sensor = register(writer, "sensor")
    wait_until(lambda: write(old_sensor) == 401)
    assert write(sensor) == 200
    operator = log_in(writer, register(writer, "operator"))
    httpx.delete(f"{writer.http}/oauth/clients/sensor", headers=operator).raise_for_status()
    wait_until(lambda: write(sensor) == 401)
