"""Restoring the backup of a single broker into new topics on a real Kafka."""

from __future__ import annotations

import secrets
import shutil

import httpx
import pytest
from aiokafka.admin import AIOKafkaAdminClient
from aiokafka.errors import UnknownTopicOrPartitionError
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
from support.kafka_topics import create_topic, produce
from support.running import RunningBroker
from support.sharing import send_update
from support.value_histories import VALUES, read_values, set_value
from support.waiting import wait_until
from support.webhooks import WebhookServer

from triplewire.clients import cli

pytestmark = [pytest.mark.slow, pytest.mark.timeout(600)]


def run(*arguments):
    return cli.run(list(map(str, arguments)))


@pytest.fixture
def pager():
    server = WebhookServer().start()
    yield server
    server.stop()


def test_cluster_continues_with_the_logins_connectors_and_histories_of_a_single_broker(  # noqa: PLR0915, PLR0917
    sharing, kafka, mosquitto, pager, tmp_path, monkeypatch, capsys
):
    def send_readings(mqtt_numbers, kafka_numbers):
        publish.multiple([("rooms", format_reading(n), 1) for n in mqtt_numbers], "127.0.0.1", mosquitto.port)
        produce(kafka, topic, [{"value": format_reading(n).encode(), "partition": 0} for n in kafka_numbers])

    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    topic, data, backup = f"{sharing.topic}-in", tmp_path / "data", tmp_path / "backup"
    create_topic(kafka, topic, 1)
    (tmp_path / "cluster.key").write_text(secrets.token_hex(32))
    with LossyLink(mosquitto.port) as link:
        settings = [
            *list_settings(tmp_path, link.port, pager.url),
            f"inputs.events.url=kafka://{kafka.address}/{topic}",
        ]
        settings += [f"inputs.events.jsap={tmp_path}/seen.jsap", "inputs.events.id=SEEN"]
        single = RunningBroker.start("--data", str(data), *(f"--set={setting}" for setting in settings), memory=False)
        sharing.brokers.append(single)
        credentials = register(single, "operator")
        operator = sharing.headers = log_in(single, credentials)
        cookie = invite_viewer(single, operator)
        assert run("register", "--url", single.http, "--identity", "sensor") == 0
        revoked = log_in(single, register(single, "peer"))
        httpx.delete(f"{single.http}/oauth/clients/peer", headers=operator).raise_for_status()
        wait_until(lambda: "SUBACK" in mosquitto.log.read_text())
        link.drops_requests = True  # so that Mosquitto delivers every reading again
        send_readings(range(15), range(100, 115))
        wait_until(lambda: len(read_counts(single, operator)) == 30)
        wait_until(lambda: list_pages(pager.came) == [0, 10, 100, 110])
        pager.answer = lambda _: 503
        send_readings([30], [])
        wait_until(lambda: 30 in read_counts(single, operator))
        assert run("backup", backup, "--data", data) == 0
        sharing.kill(single)
        link.drops_requests = False
        pager.answer = lambda _: 200
        send_readings(range(15, 25), range(120, 125))

        sharing.configure(*settings, f"security.cluster_key={tmp_path}/cluster.key")
        sharing.configure(f"store.history_directory={tmp_path}/first", f"security.directory={tmp_path}/security")
        capsys.readouterr()
        assert run("restore", backup, *sharing.settings) == 0
        assert "not restored" not in capsys.readouterr().out
        assert run("restore", backup, *sharing.settings) == 1  # the topics are used now
        sharing.start()
        shutil.copytree(backup / "history", tmp_path / "second")
        sharing.configure(f"store.history_directory={tmp_path}/second", f"security.directory={tmp_path}/other")
        replica = sharing.start()

        expected = dict.fromkeys([*range(25), 30, *range(100, 115), *range(120, 125)], 1)
        for broker in sharing.brokers:
            wait_until(lambda broker=broker: read_counts(broker, operator).keys() == expected.keys())
            assert read_counts(broker, log_in(broker, credentials)) == expected
            wait_until(lambda broker=broker: read_recorded_readings(broker, operator) == list(expected))
            response = httpx.get(f"{broker.http}/history/rooms", headers=renew_session(broker, cookie))
            assert "Triplewire-Missing" not in response.raise_for_status().headers
            assert send_update(broker, "CLEAR ALL", revoked).status_code == 401
            assert sharing.health(broker)["status"] == "ok"
        wait_until(lambda: list_pages(pager.came) == [0, 10, 20, 30, 100, 110, 120])
        assert run("query", "--url", replica.http, "--identity", "sensor", "ASK {}") == 0

        assert run("backup", tmp_path / "again", "--data", tmp_path / "other", *sharing.settings) == 0
        assert "clients.db" not in capsys.readouterr().out
        sharing.stop()


@pytest.mark.parametrize("at", [[], ["--at", 2]])
def test_history_that_is_behind_the_dataset_catches_up_in_the_cluster(sharing, tmp_path, at):
    data = tmp_path / "data"
    single = RunningBroker.start("--data", str(data), *VALUES, memory=False)
    sharing.brokers.append(single)
    set_value(single, "a", 1)
    assert read_values(single) == [("a", "1")]  # reading a history commits its points
    assert run("backup", tmp_path / "earlier", "--data", data) == 0
    for value in 2, 3:
        set_value(single, "a", value)
    assert sharing.brokers.pop().stop() == 0
    shutil.rmtree(data / "history")
    shutil.copytree(tmp_path / "earlier" / "history", data / "history")

    sharing.settings += [*VALUES, f"--set=store.history_directory={tmp_path}/histories"]
    assert run("restore", data, *at, *sharing.settings) == 0
    broker = sharing.start()
    sharing.writer()
    set_value(broker, "a", 4)

    assert [value for _, value in read_values(broker)] == list("12324" if at else "1234")


def test_restore_with_the_disk_engine_fills_the_topics(sharing, tmp_path):
    def read_rows(broker):
        return httpx.get(f"{broker.http}/query", params={"query": query}).raise_for_status().json()

    query = "SELECT * { { ?s ?p ?o } UNION { GRAPH ?g { ?s ?p ?o } } } ORDER BY ?p"
    single = RunningBroker.start("--data", str(tmp_path / "data"), memory=False)
    sharing.brokers.append(single)
    send_update(single, "INSERT DATA { _:a <urn:p> 1 . GRAPH <urn:g> { _:a <urn:q> 2 } }", {}).raise_for_status()
    rows = read_rows(single)
    assert sharing.brokers.pop().stop() == 0

    on_disk = ["--set=store.engine=disk", f"--set=store.data={tmp_path}/copy"]
    assert run("restore", tmp_path / "data", *sharing.settings, *on_disk) == 0
    assert read_rows(sharing.start()) == rows


def test_restore_names_what_the_cluster_has_no_place_for(sharing, tmp_path, capsys):
    single = RunningBroker.start("--data", str(tmp_path / "data"), "--secure", *VALUES, memory=False)
    assert single.stop() == 0

    assert run("restore", tmp_path / "data", *sharing.settings) == 0

    assert "clients.db, history/, keys/" in capsys.readouterr().out


def test_restore_waits_until_kafka_knows_the_new_topics(sharing, tmp_path, monkeypatch):
    single = RunningBroker.start("--data", str(tmp_path / "data"), memory=False)
    assert single.stop() == 0
    describe_configs = AIOKafkaAdminClient.describe_configs
    outdated_answers = [UnknownTopicOrPartitionError.errno] * 4

    async def describe_configs_late(admin, resources):
        responses = await describe_configs(admin, resources)
        if resources[0].name.endswith("-snapshots") and outdated_answers:
            responses[0].resources = [(outdated_answers.pop(), *responses[0].resources[0][1:])]
        return responses

    monkeypatch.setattr(AIOKafkaAdminClient, "describe_configs", describe_configs_late)

    assert run("restore", tmp_path / "data", *sharing.settings) == 0
    assert not outdated_answers
