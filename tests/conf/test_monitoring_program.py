"""Tests of `python -m triplewire.conf.monitoring`."""

from __future__ import annotations

import asyncio
import sys
from contextlib import contextmanager

import httpx
import pytest
from support import preloaded
from support.applications import MONITORING, poll_until_equal
from support.monitoring import PRESENT, STORED, clear_stores, rows
from support.waiting import until

pytestmark = pytest.mark.slow

PROGRAM = (sys.executable, "-P", "-m", "triplewire.conf.monitoring")
TOPICS = "PREFIX monitor: <http://example.org/monitoring#> SELECT ?o ?t { ?o monitor:hasMqttTopic ?t } ORDER BY ?t"


@pytest.fixture
async def options(broker, oxigraph, mosquitto):
    """Empty all stores, and provide the command-line options that select the test's brokers."""
    await clear_stores(broker.http, oxigraph.url)
    at_broker = ("--url", broker.http, "--ws", broker.ws)
    return at_broker, ("--mqtt", f"127.0.0.1:{mosquitto.port}", "--store-url", oxigraph.update)


async def run_to_completion(*arguments: str) -> tuple[int, str, str]:
    """Run a monitoring command, and return its exit code, standard output and standard error."""
    done = await asyncio.to_thread(
        preloaded.run, [*PROGRAM, *arguments], check=False, capture_output=True, text=True, timeout=60
    )
    return done.returncode, done.stdout, done.stderr


@contextmanager
def run_in_background(tmp_path, *arguments: str):
    """Run a monitoring command with its output in files, then check that SIGTERM stops it cleanly."""
    out, err = tmp_path / f"{arguments[0]}.out", tmp_path / f"{arguments[0]}.err"
    with out.open("w") as stdout, err.open("w") as stderr:
        process = preloaded.Popen([*PROGRAM, *arguments], stdout=stdout, stderr=stderr)
    try:
        yield out, err
    finally:
        process.terminate()
        assert process.wait(30) == 0, err.read_text()


async def test_all_command_prints_and_stores_mqtt_readings_in_a_single_process(
    options, mosquitto, broker, oxigraph, tmp_path
):
    at_broker, elsewhere = options
    with run_in_background(tmp_path, "all", *at_broker, *elsewhere) as (out, err):
        async with mosquitto.publisher() as publish:
            await poll_until_equal(lambda: _subscribed(mosquitto), expected=True)
            await until(lambda: _count_subscriptions(broker) == 3)
            await publish("office/room-1/temperature", "21.5")
            await publish("office/room-2/temperature", "22.5 °C")
            await publish("greenhouse/weather", '{"air": {"temperature": 18.2, "humidity": 61}}')
            await publish("fields/moisture", '{"node": "A3", "moisture": 0.31}')
            await publish("servers/cpu", "web-1=54.0 db-1=61.5")
            await publish("servers/cpu", "?")
            await until(lambda: out.read_text().count("\n") == 7)
            await poll_until_equal(lambda: _count(oxigraph.url, STORED), 7)
    lines = [line.split("\t") for line in out.read_text().splitlines()]
    assert {(line[0], line[2]) for line in lines} == {
        ("Office-Room-1", "21.5"),
        ("Office-Room-2", "22.5"),
        ("Greenhouse", "18.2"),
        ("Greenhouse", "61"),
        ("Field-A3", "0.31"),
        ("Server-Room", "54"),
        ("Server-Room", "61.5"),
    }
    assert "adapter: 6 messages, 7 updates, 1 unparsable, 0 unknown, 0 refused, 0 repeated, 0 lost" in err.read_text()
    assert "store: 7 stored, 0 refused" in err.read_text()
    assert len(await rows(broker.http, PRESENT)) == 7


async def test_mqtt_readings_are_printed_and_stored_when_services_run_as_separate_processes(
    options, mosquitto, broker, oxigraph, tmp_path
):
    at_broker, elsewhere = options
    with (
        run_in_background(tmp_path, "adapter", *at_broker, *elsewhere) as (_, adapter),
        run_in_background(tmp_path, "values", *at_broker) as (values, _),
        run_in_background(tmp_path, "store", *at_broker, *elsewhere) as (_, store),
    ):
        assert await run_to_completion("topics", *at_broker) == (0, "7 mappings\n", "")
        await poll_until_equal(lambda: _subscribed(mosquitto), expected=True)
        await until(lambda: _count_subscriptions(broker) == 3)
        async with mosquitto.publisher() as publish:
            for value in ("21.5", "21.5", "22"):
                await publish("office/room-1/temperature", value)
            await poll_until_equal(lambda: _count(oxigraph.url, STORED), 3)
            await until(lambda: values.read_text().count("\n") >= 1)
    assert "3 messages, 3 updates" in adapter.read_text()
    assert "3 stored" in store.read_text()


async def test_topics_command_adds_changes_and_removes_a_mapping(options, broker):
    at_broker, _ = options
    one = (
        "--topic",
        "a/b",
        "--observation",
        "monitor:A",
        "--unit",
        "unit:Percent",
        "--location",
        "monitor:Hall",
    )
    assert (await run_to_completion("topics", *at_broker, *one, "--label", "A label"))[0] == 0
    assert [row["t"].value for row in await rows(broker.http, TOPICS)] == ["a/b"]
    assert (await run_to_completion("topics", *at_broker, *one[2:], "--topic", "a/c"))[0] == 0
    assert [row["t"].value for row in await rows(broker.http, TOPICS)] == ["a/c"]
    assert (await run_to_completion("topics", *at_broker, "--remove", "monitor:A"))[0] == 0
    assert await rows(broker.http, "SELECT * { ?s ?p ?o }") == []
    code, _, error = await run_to_completion("topics", *at_broker, *one[:4])
    assert (code, error) == (1, "triplewire.conf.monitoring: the options.unit: missing\n")


@pytest.mark.parametrize("command", ["topics", "adapter", "values", "store", "all"])
async def test_monitoring_exits_with_3_when_broker_is_unreachable(command):
    code, _, error = await run_to_completion(command, "--url", "http://127.0.0.1:1")
    assert code == 3
    assert "triplewire.conf.monitoring: can't " in error
    assert "Traceback" not in error


async def test_invalid_profile_exits_with_1_and_names_the_path(tmp_path):
    profile = tmp_path / "mine.jsap"
    profile.write_text(MONITORING.read_text(encoding="utf-8").replace('"queue": 10000', '"queue": "long"'))
    code, _, error = await run_to_completion("adapter", "--jsap", str(profile))
    assert code == 1
    assert error.startswith("triplewire.conf.monitoring: extended.mqtt.queue: expected an integer")


async def _count(url: str, query: str) -> int:
    return len(await rows(url, query))


def _count_subscriptions(broker) -> int:
    """Count the agents that are ready: the adapter, values and store have one subscription each."""
    return httpx.get(f"{broker.http}/health").json()["subscriptions"]


async def _subscribed(mosquitto) -> bool:
    """The MQTT server retains no messages for the adapter until its session exists."""
    return "triplewire-monitoring 1 #" in mosquitto.log.read_text()
