"""Alarms in real brokers: reloads, rights, kills and a takeover on Kafka."""

from __future__ import annotations

from collections import Counter

import httpx
import pytest
from support.alarms import DELAYED, TOO_WARM, TW, format_reading, in_any_graph
from support.following import PREFIX, rows, update
from support.reloading import write_settings
from support.secured import SecuredBroker
from support.sharing import SharedDatasetCluster
from support.stores import EX
from support.waiting import wait_until
from support.webhooks import WebhookServer

from triplewire.broker.journal.authors import read_author
from triplewire.broker.journal.inspection import iter_journal_records

pytestmark = pytest.mark.slow

WARM_SENSOR = "INSERT DATA { :a :limit 30 ; :t 31 ; :at 0 }"
OPEN_ALARMS = f"{TW} SELECT ?alarm {{ {in_any_graph('?key tw:openAlarm ?alarm')} }}"
SENSORS = [f"s{number}" for number in range(5)]


@pytest.fixture
def pager():
    server = WebhookServer().start()
    yield server
    server.stop()


@pytest.fixture
def outputs(pager):
    output = {"url": pager.url, "content_type": "text/plain"}
    bodies = {"body": "raised ${key|localname}", "body_removed": "cleared ${key|localname}"}
    return {
        "pager": output | bodies | {"query": f"{TW} SELECT * {{ ?key tw:openAlarm ?alarm }}"},
        "unrelated": output | bodies | {"query": "SELECT * { ?key :other ?value }"},
    }


def list_pages(pager):
    """Return the messages without those that an output has sent again, with the same ID, after a kill."""
    return list({request.id: request.body.decode() for request in pager.came}.values())


def test_edit_keeps_the_open_alarm_and_a_new_name_needs_a_confirmation(reloadable, outputs, pager, tmp_path):
    broker = reloadable("--data", tmp_path / "data", outputs=outputs)
    update(broker, WARM_SENSOR)
    assert broker.reload(outputs=outputs, alarms={"warm": TOO_WARM})["added"] == ["alarms.warm"]
    wait_until(lambda: list_pages(pager) == ["raised a"])
    alarms = rows(broker, OPEN_ALARMS)
    edited = TOO_WARM | {"when": "?t >= ?limit", "for": "1h"}
    assert broker.reload(outputs=outputs, alarms={"warm": edited})["changed"] == ["alarms.warm"]
    assert "--yes" in broker.refuse(outputs=outputs, alarms={"warm": edited | {"max_age": "1d"}})
    message = broker.refuse(outputs=outputs, alarms={"hot": edited})
    assert all(text in message for text in ("alarms.warm", "outputs.pager", "cleared ${key|localname}", "--yes"))
    assert "unrelated" not in message
    assert rows(broker, OPEN_ALARMS) == alarms
    broker.reload("--yes", outputs=outputs, alarms={"hot": edited})
    wait_until(lambda: list_pages(pager) == ["raised a", "cleared a"])
    assert list(broker.health()["alarms"]["of"]) == ["hot"]
    assert broker.health().keys().isdisjoint(["triggers", "retention"])
    assert httpx.get(f"{broker.http}/triggers").json() == {"triggers": []}
    authors = {read_author(record).name for record in iter_journal_records(tmp_path / "data", 1)}
    assert "alarms.warm" in authors and authors <= {"alarms.warm", "alarms.hot"}
    broker.reload(outputs=outputs)  # a rule without open alarms needs no confirmation


def test_start_without_a_rule_keeps_its_alarms_open_until_that_is_confirmed(reloadable, tmp_path):
    broker = reloadable("--data", tmp_path / "data", alarms={"warm": TOO_WARM})
    update(broker, WARM_SENSOR)
    wait_until(lambda: rows(broker, OPEN_ALARMS))
    broker.running.kill()
    broker.write()
    broker.start()
    assert "alarms.warm" in broker.health()["problems"]["settings"]["reason"]
    assert len(rows(broker, OPEN_ALARMS)) == 1
    broker.reload("--yes")
    assert (rows(broker, OPEN_ALARMS), broker.health()["status"]) == ([], "ok")


def test_own_update_with_the_built_in_name_is_kept(reloadable):
    own = {"update": "INSERT DATA { :own :ran true }"}
    broker = reloadable(alarms={"warm": TOO_WARM}, updates={"acknowledge_alarm": own})
    httpx.post(f"{broker.http}/updates/acknowledge_alarm", json={}).raise_for_status()
    assert rows(broker, "SELECT ?ran { :own :ran ?ran }") == ["true"]


@pytest.mark.parametrize("is_union", [False, pytest.param(True, marks=pytest.mark.slow)])
def test_first_acknowledgment_is_stored_beside_its_alarm_and_needs_a_right(tmp_path, is_union):
    permissions = f"""
        [clients]
        reader = {{scopes = ["query"], read = ["*"]}}
        caretaker = {{scopes = ["query"], read = ["*"], run = ["acknowledge_alarm"]}}
        tenant = {{scopes = ["query", "update"], read = ["{EX}g"], write = ["{EX}g"]}}"""
    rules = {"a": TOO_WARM | {"graph": "default"}, "b": TOO_WARM | {"graph": ":g"}, "c": TOO_WARM | {"graph": ":h"}}
    sparql = {"prefixes": {"": EX}, "union_default_graph": is_union}
    write_settings(tmp_path / "broker.toml", {"sparql": sparql, "alarms": rules})
    with SecuredBroker(tmp_path, permissions=permissions, config=tmp_path / "broker.toml") as site:

        def select(query):
            headers = site.owner_headers() | {"Accept": "text/csv"}
            return sorted(set(site.http.post("/query", data={"query": query}, headers=headers).text.split()[1:]))

        def acknowledge(client, alarm):
            response = site.http.post("/updates/acknowledge_alarm", json={"alarm": alarm}, headers=site.headers(client))
            return response.status_code

        site.update(PREFIX + WARM_SENSOR, site.owner_headers()).raise_for_status()
        wait_until(lambda: len(select(OPEN_ALARMS)) == 3)
        alarms = select(OPEN_ALARMS)
        assert (acknowledge("reader", alarms[0]), acknowledge("tenant", alarms[1])) == (403, 200)
        acknowledge("tenant", alarms[2])
        assert {acknowledge("caretaker", alarm) for alarm in [*alarms, f"{EX}a"]} == {200}
        seen = select(f"{TW} SELECT ?alarm ?who {{ {in_any_graph('?alarm tw:seenBy ?who')} }}")
        assert [row.rpartition(":")[2] for row in seen] == ["caretaker", "tenant", "caretaker"]
        assert select(f"{TW} SELECT ?alarm {{ GRAPH ?g {{ ?alarm a tw:Alarm ; tw:seenAt ?at }} }}") == alarms[1:]
        assert "`run` lists" not in site.running.log


def check_alarms_across_a_kill(broker, pager, kill_and_replace):
    """Let each sensor be too warm once, and kill the broker while the sensors are in different states."""
    update(broker, "INSERT DATA { %s }" % " ".join(f":{sensor} :limit 30 ." for sensor in SENSORS))  # noqa: UP031
    values = [31, 32, 29, 20]

    def report(sensor, day):
        update(broker, format_reading(sensor, values[day], f'"2020-01-0{day + 1}T00:00:00Z"^^xsd:dateTime'))

    for reading_count, sensor in enumerate(SENSORS):
        for day in range(reading_count):
            report(sensor, day)
    broker = kill_and_replace()
    for reading_count, sensor in enumerate(SENSORS):
        for day in range(reading_count, len(values)):
            report(sensor, day)
    query = f"{TW} SELECT ?key ?since {{ ?alarm tw:about ?key ; tw:since ?since }}"
    assert rows(broker, query) == [f"{EX}{sensor},2020-01-01T00:00:00Z" for sensor in SENSORS]
    expected = Counter(f"{word} {sensor}" for word in ("raised", "cleared") for sensor in SENSORS)
    wait_until(lambda: Counter(list_pages(pager)) >= expected)
    assert Counter(list_pages(pager)) == expected


@pytest.fixture
def sections(outputs):
    return {"alarms": {"warm": DELAYED | {"for": "1h"}}, "outputs": outputs}


def test_kill_repeats_and_loses_no_alarm(reloadable, sections, pager, tmp_path):
    broker = reloadable("--data", tmp_path / "data", **sections)

    def restart():
        broker.running.kill()
        broker.start()
        return broker

    check_alarms_across_a_kill(broker, pager, restart)


@pytest.mark.timeout(300)
def test_takeover_on_kafka_repeats_and_loses_no_alarm(kafka, sections, pager, tmp_path):
    write_settings(tmp_path / "broker.toml", sections | {"sparql": {"prefixes": {"": EX}}})
    cluster = SharedDatasetCluster(kafka)
    cluster.settings += ["--config", str(tmp_path / "broker.toml")]

    def take_over():
        cluster.kill(cluster.writer())
        return cluster.writer()

    try:
        cluster.start(2)
        check_alarms_across_a_kill(cluster.writer(), pager, take_over)
    finally:
        cluster.stop()
