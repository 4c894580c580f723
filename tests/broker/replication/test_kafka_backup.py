"""Backup of brokers on a real Kafka, and its restoration into new topics."""

from __future__ import annotations

import secrets
import shutil
import stat

import httpx
import pytest
from paho.mqtt import publish
from support.backups import (
    LossyLink,
    format_reading,
    invite_viewer,
    list_pages,
    list_settings,
    read_counts,
    read_recorded_readings,
    renew_session,
)
from support.cluster_clients import log_in, register
from support.sharing import send_update
from support.waiting import wait_until
from support.webhooks import WebhookServer

from triplewire.clients import cli

pytestmark = [pytest.mark.slow, pytest.mark.timeout(600)]


@pytest.fixture
def pager():
    server = WebhookServer().start()
    yield server
    server.stop()


def copy_with_truncated_state(backup, copy):
    shutil.copytree(backup, copy)
    (state,) = copy.glob("shared-state.*")
    state.write_bytes(state.read_bytes()[:-1])
    return copy


def test_restored_topics_continue_with_clients_connectors_and_histories(sharing, mosquitto, pager, tmp_path):
    def send_readings(numbers):
        publish.multiple([("rooms", format_reading(number), 1) for number in numbers], "127.0.0.1", mosquitto.port)

    def run(command, directory):
        return cli.run([command, str(directory), *sharing.settings])

    def count_once():
        text = "INSERT { <urn:room:999> <urn:seen> ?m } WHERE { OPTIONAL { <urn:room:999> <urn:seen> ?n } "
        text += "BIND(COALESCE(?n, 0) + 1 AS ?m) }"
        send_update(broker, text, {**operator, "Idempotency-Key": "once"}).raise_for_status()

    backup, histories = tmp_path / "backup", tmp_path / "histories"
    (tmp_path / "cluster.key").write_text(secrets.token_hex(32))
    with LossyLink(mosquitto.port) as link:
        sharing.configure(*list_settings(tmp_path, link.port, pager.url), "journal.snapshot_bytes=9000")
        sharing.configure(f"security.cluster_key={tmp_path}/cluster.key", f"store.history_directory={histories}")
        assert run("backup", tmp_path / "no-topic") == 1
        broker = sharing.start()
        credentials = register(broker, "operator")
        operator = sharing.headers = log_in(broker, credentials)
        cookie = invite_viewer(broker, operator)
        wait_until(lambda: "SUBACK" in mosquitto.log.read_text())
        count_once()
        read_recorded_readings(broker, operator)  # reading a history commits its points
        assert run("backup", tmp_path / "earlier") == 0
        link.drops_requests = True  # so that Mosquitto delivers every reading again
        send_readings(range(25))
        wait_until(lambda: list_pages(pager.came) == [0, 10, 20])
        # Unlike a query at the writer, a history shows only what Kafka has committed.
        wait_until(lambda: read_recorded_readings(broker, operator) == [*range(25), 999])

        assert cli.run(["backup", str(backup), *sharing.settings]) == 0
        sharing.kill(broker)
        link.drops_requests = False
        send_readings(range(25, 45))
        assert cli.run(["verify", str(backup)]) == 0
        assert stat.S_IMODE(backup.stat().st_mode) == 0o700
        assert run("restore", backup) == 1  # the old topics stay as they are
        sharing.configure(f"journal.topic={sharing.topic}-restored")
        truncated = copy_with_truncated_state(backup, tmp_path / "truncated")
        assert [run("restore", truncated), cli.run(["verify", str(truncated)])] == [1, 1]
        shutil.rmtree(histories)
        assert cli.run(["restore", str(backup), *sharing.settings]) == 0

        broker = sharing.start()
        wait_until(lambda: 44 in read_counts(broker, operator))
        count_once()
        expected = dict.fromkeys([*range(45), 999], 1)
        assert read_counts(broker, log_in(broker, credentials)) == expected
        wait_until(lambda: list_pages(pager.came) == [0, 10, 20, 30, 40])
        assert read_recorded_readings(broker, operator) == list(expected)

        # A history that was copied before the last updates of the backup says what it may lack.
        sharing.configure(f"store.history_directory={tmp_path}/earlier/history")
        replica = sharing.start()
        assert "Triplewire-Missing" in httpx.get(f"{replica.http}/history/rooms", headers=operator).headers
        assert read_counts(replica, renew_session(replica, cookie)) == expected
        assert "could not be replayed" in sharing.health(replica)["problems"]["history"]["reason"]
        sharing.stop()
