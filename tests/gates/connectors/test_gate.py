"""`triplewire connectors`, followers and copies, with real brokers and numbered MQTT readings."""

from __future__ import annotations

import shutil
from concurrent.futures import ThreadPoolExecutor

import httpx
import pytest
from paho.mqtt import publish
from support.numbered_readings import (
    READINGS_QUERY,
    build_input_settings,
    fetch_readings,
    format_overrides,
    list_set_aside,
    publish_readings,
    run_connectors_command,
)
from support.running import RunningBroker, free_port
from support.waiting import wait_until

pytestmark = pytest.mark.slow


@pytest.fixture
def start():
    """Return a function that starts a broker with options and settings. All brokers stop when the test ends."""
    brokers = []

    def start_broker(*options, **sections):
        overrides = [each for name, section in sections.items() for each in format_overrides(name, section)]
        brokers.append(RunningBroker.start(*options, *(f"--set={each}" for each in overrides), memory=False))
        return brokers[-1]

    yield start_broker
    for broker in reversed(brokers):
        if broker.alive:
            broker.stop()


@pytest.fixture
def url(mosquitto):
    return f"mqtt://127.0.0.1:{mosquitto.port}/readings/+"


def health(broker):
    return httpx.get(f"{broker.http}/health").json()


def wait_for_subscriptions(mosquitto, count):
    wait_until(lambda: mosquitto.log.read_text().count("Sending SUBACK") >= count)


def test_retry_applies_each_reading_once_across_kills(start, mosquitto, url, tmp_path):
    data, count = f"--data={tmp_path}/data", 1500
    broker = start(data, inputs={"a": build_input_settings(url, "body")})
    wait_for_subscriptions(mosquitto, 1)
    publish.single("readings/b", b"\xff", 1, hostname="127.0.0.1", port=mosquitto.port)
    publish_readings(mosquitto, range(count))
    wait_until(lambda: health(broker)["inputs"]["set_aside"] > 1)
    broker.kill()
    broker = start(data, inputs={"a": build_input_settings(url, "body")})
    wait_until(lambda: health(broker)["inputs"]["set_aside"] > count)
    assert [message.get("body") for message in list_set_aside(broker, "a")] == [None, *map(str, range(count))]
    assert [message["number"] for message in list_set_aside(broker, "a", "7", "2-3")] == [7, 2, 3]
    assert f"triplewire_input_messages_set_aside {count + 1}" in httpx.get(f"{broker.http}/metrics").text
    for remaining_count in (count, count // 2, 0):
        broker.kill()
        broker = start(data, inputs={"a": build_input_settings(url)})
        with ThreadPoolExecutor(1) as pool:
            command = pool.submit(run_connectors_command, broker, "retry", "a")
            if remaining_count:
                wait_until(lambda: health(broker)["inputs"]["set_aside"] < remaining_count)  # noqa: B023
                broker.kill()
    assert command.result().exit_code == 1
    assert fetch_readings(broker) == [*range(count)]
    assert [message["body_base64"] for message in list_set_aside(broker, "a")] == ["/w=="]
    assert list(health(broker)["problems"]) == ["inputs"]
    for mistake in (["discard", "a"], ["discard", "a", "3-1"], ["retry", "b"], ["forget", "a"], ["forget", "inputs.a"]):
        assert run_connectors_command(broker, *mistake).exit_code in {1, 2}
    assert httpx.delete(f"{broker.http}/connectors/inputs/a/set-aside?first=x").status_code == 400
    assert health(broker)["inputs"]["set_aside"] == 1
    assert run_connectors_command(broker, "discard", "a", "--all").exit_code == 0
    assert health(broker)["status"] == "ok"


def test_copy_without_connectors_takes_nothing_from_the_original(start, mosquitto, url, receiver, tmp_path):
    sections = {
        "inputs": {"a": build_input_settings(url)},
        "outputs": {"b": {"url": receiver.url, "query": READINGS_QUERY}},
    }
    broker = start(f"--data={tmp_path}/data", **sections)
    wait_for_subscriptions(mosquitto, 1)
    assert broker.stop() == 0
    publish_readings(mosquitto, range(10))
    copy = start(f"--data={shutil.copytree(tmp_path / 'data', tmp_path / 'copy')}", "--no-connectors", **sections)
    assert set(health(copy)["problems"]) == {"inputs", "outputs"}
    broker = start(f"--data={tmp_path}/data", **sections)
    wait_until(lambda: fetch_readings(broker) == [*range(10)])
    assert (fetch_readings(copy), health(broker)["status"]) == ([], "ok")


def test_follower_runs_only_the_connectors_that_its_leader_lacks(start, mosquitto, url, receiver, tmp_path):
    options = (f"--data={tmp_path}/data", f"--http-port={free_port()}")
    shared = build_input_settings(url)
    later = build_input_settings(url.replace("readings", "later"))
    own = build_input_settings(url.replace("readings", "own"))
    outputs = {"b": {"url": receiver.url, "query": READINGS_QUERY}}
    leader = start(*options, inputs={"a": shared}, outputs=outputs)
    follower = start(f"--follow={leader.http}", inputs={"a": shared, "later": later, "own": own}, outputs=outputs)
    wait_for_subscriptions(mosquitto, 3)
    for number, topic in enumerate(("readings", "later", "own")):
        publish_readings(mosquitto, [number], f"{topic}/a")
    wait_until(lambda: fetch_readings(follower) == [0, 1, 2])
    report = health(follower)
    assert (list(report["inputs"]["of"]), report["outputs"]["at_leader"]) == (["later", "own"], ["b"])
    assert (report["outputs"]["of"], report["status"]) == ({}, "ok")
    assert leader.stop() == 0
    start(*options, inputs={"a": shared, "later": later}, outputs=outputs)
    wait_until(lambda: list(health(follower)["inputs"]["of"]) == ["own"])


def test_routes_need_a_token(start, tmp_path):
    broker = start(f"--data={tmp_path}/data", "--secure")
    assert httpx.get(f"{broker.http}/connectors/inputs/a/set-aside").status_code == 401
