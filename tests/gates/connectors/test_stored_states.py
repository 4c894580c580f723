"""Renamed, removed and copied connectors. The tests follow the remedies that the problems name."""

from __future__ import annotations

import re
import shutil
import tomllib

import pytest
from support.applications import poll_until_equal
from support.numbered_readings import build_input_settings, publish_readings
from support.waiting import until

from triplewire.broker.errors import ConfigError, NotFound
from triplewire.broker.model import Update
from triplewire.gates.connectors.names import ConnectorName


@pytest.fixture
def sensors(mosquitto):
    return build_input_settings(f"mqtt://127.0.0.1:{mosquitto.port}/readings/+")


def read_remedy(connectors, section):
    """Return the settings that the problem asks for."""
    problem = connectors.status().problems[section]
    return tomllib.loads("\n".join(re.findall(r'\w+ = "[^"]*"', problem)))


def list_running(connectors, section="inputs"):
    return sorted(connectors.status().report[section]["of"])


async def create_session(run_connectors, mosquitto, **inputs):
    async with run_connectors(inputs=inputs):
        await until(lambda: "SUBACK" in mosquitto.log.read_text())


@pytest.mark.slow
@pytest.mark.parametrize("mistake", ["name", "name and topic", "directory", "client_id"])
async def test_remedy_for_orphaned_input_state_applies_each_waiting_message_once(
    run_connectors, mosquitto, sensors, readings, tmp_path, *, mistake
):
    await create_session(run_connectors, mosquitto, old=sensors)
    name, settings = {
        "name": ("new", sensors),
        "name and topic": ("new", {**sensors, "url": sensors["url"].replace("+", "#")}),
        "directory": ("old", {**sensors, "directory": str(tmp_path / "elsewhere")}),
        "client_id": ("old", {**sensors, "client_id": "building"}),
    }[mistake]
    other = {**sensors, "url": sensors["url"].replace("readings", "other")}
    publish_readings(mosquitto, range(5))
    for _ in range(2):
        async with run_connectors(inputs={name: settings, "other": other}) as connectors:
            assert list_running(connectors) == ["other"]
            remedy = read_remedy(connectors, "inputs")
    publish_readings(mosquitto, range(5, 10))
    async with run_connectors(inputs={name: settings | remedy, "other": other}) as connectors:
        await poll_until_equal(readings, [*range(10)])
        assert not any(connectors.status().problems.values())


async def test_remedy_for_a_renamed_output_delivers_its_queue_and_repeats_no_alarm(run_connectors, engine, receiver):
    pager = {"url": receiver.url, "query": "SELECT ?s { ?s a <urn:Alarm> }", "content_type": "text/plain"}
    pager |= {"body": "on $s", "body_removed": "off $s"}
    await engine.scheduler.submit(Update("INSERT DATA { <urn:a> a <urn:Alarm> . <urn:b> a <urn:Alarm> }"))
    async with run_connectors(outputs={"old": pager}) as connectors:
        await until(lambda: connectors.status().report["outputs"]["sent"] == 2)
        receiver.answer = lambda _: 503
        await engine.scheduler.submit(Update("DELETE DATA { <urn:a> a <urn:Alarm> }"))
        await until(lambda: connectors.status().problems["outputs"])
    receiver.answer = lambda _: 200
    async with run_connectors(outputs={"new": pager}) as connectors:
        assert not list_running(connectors, "outputs")
        remedy = read_remedy(connectors, "outputs")
    async with run_connectors(outputs={"new": pager | remedy}) as connectors:
        await engine.scheduler.submit(Update("INSERT DATA { <urn:c> a <urn:Alarm> }"))
        await until(lambda: connectors.status().report["outputs"]["sent"] == 2)
        assert not any(connectors.status().problems.values())
    assert [request.body for request in receiver.came[2:]] == [b"off urn:a", b"on urn:c"]


@pytest.mark.parametrize("name", ["new", "old"])
async def test_forgetting_orphaned_state_starts_the_waiting_input(run_connectors, mosquitto, sensors, name):
    await create_session(run_connectors, mosquitto, old=sensors)
    inputs = {name: {**sensors, "client_id": "building"}}
    async with run_connectors(inputs=inputs) as connectors:
        await connectors.forget_orphan(ConnectorName("inputs", "old"))
        assert connectors.status().report["inputs"]["of"][name]["client_id"] == "building"
        with pytest.raises(NotFound):
            await connectors.forget_orphan(ConnectorName("inputs", name))
    async with run_connectors(inputs=inputs) as connectors:
        assert (list_running(connectors), connectors.status().problems["inputs"]) == ([name], "")


async def test_damaged_orphan_is_reported_but_foreign_and_used_files_are_not(run_connectors, sensors, tmp_path):
    async with run_connectors(inputs={"theirs": sensors}):
        (tmp_path / "data" / "inputs" / "foreign.db").touch()
        (tmp_path / "data" / "inputs" / "damaged.db").write_bytes(b"no database" * 1000)
        async with run_connectors(inputs={"ours": sensors}) as connectors:
            assert read_remedy(connectors, "inputs") == {"state_name": "damaged"}
            await connectors.forget_orphan(ConnectorName("inputs", "damaged"))
            assert not connectors.status().problems["inputs"]


async def test_client_id_resumes_the_session_after_the_state_is_lost(
    run_connectors, mosquitto, sensors, readings, tmp_path
):
    sensors["client_id"] = "building"
    await create_session(run_connectors, mosquitto, a=sensors)
    shutil.rmtree(tmp_path / "data")
    publish_readings(mosquitto, range(5))
    async with run_connectors(inputs={"a": sensors}):
        await poll_until_equal(readings, [*range(5)])


@pytest.mark.slow
@pytest.mark.parametrize("version", ["5", "3.1.1"])
async def test_second_client_is_reported_even_while_connected(run_connectors, mosquitto, sensors, tmp_path, version):
    inputs = {"a": {**sensors, "mqtt_version": version}}
    await create_session(run_connectors, mosquitto, **inputs)
    copy = shutil.copytree(tmp_path / "data", tmp_path / "copy")
    async with run_connectors(inputs=inputs) as production:

        def health():
            return production.status().report["inputs"]["of"]["a"]

        async with run_connectors(inputs=inputs, store={"data": str(copy)}):
            await until(lambda: health()["client_id"] in health()["trouble"])
        publish_readings(mosquitto, [1])
        await until(lambda: health()["taken"])
        assert health()["client_id"] in health()["trouble"]


@pytest.mark.parametrize(
    "mistake",
    [{"state_name": "a"}, {"state_name": "../a"}, {"client_id": "same"}, {"client_id": "a b"}, {"max_silence_s": -1}],
)
async def test_invalid_or_shared_identity_prevents_the_start(run_connectors, mistake):
    settings = build_input_settings("mqtt://127.0.0.1:1/t")
    with pytest.raises(ConfigError, match=next(iter(mistake))):
        async with run_connectors(inputs={"a": {**settings, "client_id": "same"}, "b": settings | mistake}):
            pass
