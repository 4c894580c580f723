"""The short form of an input in running brokers: histories, retries, alarms, reloads and followers."""

from __future__ import annotations

import json
from datetime import UTC, datetime, timedelta

import pytest
from support.feeds import FeedServer
from support.guide import read_settings
from support.numbered_readings import list_set_aside, run_connectors_command
from support.value_histories import HTTP, parse_rows, read_values, update
from support.waiting import wait_until

from triplewire.clients import cli

pytestmark = pytest.mark.slow

INPUT = {"receive": True, "each": "$body", "sensor": "id", "time": "at", "values": {"t": "t", "h": "h"}}
RECORDED = INPUT | {"history": "readings"}
START = datetime(2026, 5, 4, tzinfo=UTC)


@pytest.fixture
def data(tmp_path):
    return "--data", tmp_path / "data"


def build_report(minute, sensor="a", **values):
    return {"id": sensor, "at": (START + timedelta(minutes=minute)).isoformat(), **values}


def post(broker, *reports):
    response = HTTP.post(f"{broker.http}/inputs/a", json=reports, timeout=300)
    assert response.is_success, response.text
    return response.json()["elements"]


def select(broker, query):
    return parse_rows(HTTP.get(f"{broker.http}/query", params={"query": query}, headers={"Accept": "text/csv"}))


def read_present(broker):
    return dict(select(broker, "SELECT ?reading ?value { ?reading :value ?value }"))


@pytest.mark.quick
def test_value_that_was_out_of_range_joins_its_history_after_a_correction(reloadable, data):
    narrow = RECORDED | {"values": {"t": {"range": [0, 30]}, "h": "h"}}
    broker = reloadable(*data, inputs={"a": narrow})
    assert post(broker, build_report(0, t=35, h=1), build_report(1, t=20, h=2))["refused"] == 1
    broker.reload(inputs={"a": RECORDED})
    assert run_connectors_command(broker, "retry", "a").exit_code == 0
    assert not list_set_aside(broker, "a")
    assert read_present(broker) == {"sensor/a/t": "20", "sensor/a/h": "2"}
    points = [point[1:] for point in read_values(broker, "readings")]
    assert sorted(points) == [("h", "1"), ("h", "2"), ("t", "20"), ("t", "35")]


def test_correction_keeps_the_messages_that_are_set_aside_in_memory(reloadable):
    broker = reloadable(inputs={"a": INPUT | {"values": {"t": "typo"}}})
    assert HTTP.post(f"{broker.http}/inputs/a", json=[build_report(0, t=1)]).status_code == 400
    assert "typo" in broker.health()["inputs"]["of"]["a"]["warning"]
    broker.reload(inputs={"a": INPUT})
    assert run_connectors_command(broker, "retry", "a").exit_code == 0
    assert read_present(broker) == {"sensor/a/t": "1"}


def test_rule_never_sees_half_a_message(reloadable):
    query = "SELECT * { ?s :reading [ :property :t ; :value ?t ], [ :property :h ; :value ?h ] }"
    broker = reloadable(inputs={"a": INPUT}, alarms={"reversed": {"query": query, "key": "s", "when": "?h > ?t"}})
    reports = [build_report(minute, t=level, h=level - 5) for minute, level in enumerate([30, 60] * 20)]
    for report in reports[:20]:
        post(broker, report)
    post(broker, *reports[20:])
    post(broker, build_report(0, "marker", t=0, h=1))
    wait_until(lambda: ("sensor/marker",) in select(broker, "SELECT ?s { ?s <urn:triplewire:openAlarm> [] }"))
    assert len(select(broker, "SELECT ?alarm { ?alarm a <urn:triplewire:Alarm> }")) == 1


def test_rule_of_the_manual_reports_devices_that_are_silent_or_were_never_heard(reloadable):
    guide = read_settings("use/alarms.md")
    rule = guide["alarms"]["silent"] | {"for": "1s"}
    broker = reloadable(inputs={"a": INPUT}, alarms={"silent": rule})
    now = (datetime.now(UTC) - START) / timedelta(minutes=1)
    post(broker, build_report(0, "silent", t=1), build_report(0, "working", t=1), build_report(now, "working", h=1))
    for name in ("working", "unheard"):
        update(broker, f"INSERT DATA {{ <http://example.org/sensor/{name}> tw:inRegister ex:devices }}")

    def list_reported():
        return sorted(sensor for (sensor,) in select(broker, "SELECT ?s { ?s <urn:triplewire:openAlarm> [] }"))

    wait_until(lambda: list_reported() == ["sensor/silent", "sensor/unheard"])
    post(broker, *(build_report(now - minutes, "silent", t=minutes) for minutes in (600, 300, 0)))
    wait_until(lambda: list_reported() == ["sensor/unheard"])
    assert len(select(broker, "SELECT ?alarm { ?alarm a <urn:triplewire:Alarm> }")) == 2


def test_reload_asks_before_it_moves_the_sensors(reloadable):
    long_form = {"receive": True, "update": "INSERT DATA { ?id :p 1 }", "types": {"id": ":sensor/{}"}}
    broker = reloadable(inputs={"a": long_form})
    assert "urn:x:sensor/" in broker.refuse(inputs={"a": INPUT | {"base": "urn:x:"}})
    broker.reload(inputs={"a": INPUT})
    broker.reload(inputs={"a": INPUT | {"sensor": "{id}"}})
    assert "x-{id}" in broker.refuse(inputs={"a": INPUT | {"sensor": "x-{id}"}})
    assert "whitespace" in broker.refuse(inputs={"a": INPUT | {"trim_ids": True}})
    moved = {"inputs": {"a": INPUT | {"sensor": "{id}", "base": "urn:x:"}}}
    assert "urn:x:sensor/" in broker.refuse(**moved)
    broker.reload("--yes", **moved)
    post(broker, build_report(0, t=1))
    assert select(broker, "SELECT ?s { ?s <urn:x:reading> [] }") == [("urn:x:sensor/a",)]


@pytest.mark.quick
def test_reload_does_not_move_a_history_away_from_its_input(reloadable, data):
    broker = reloadable(*data, inputs={"a": RECORDED})
    broker.refuse("--yes", inputs={"a": RECORDED}, sparql={"prefixes": {"ex": "urn:x:"}})
    post(broker, build_report(0, t=1))
    assert read_values(broker, "readings") == [("sensor/a", "t", "1")]


@pytest.mark.parametrize("key", [["room"], ["room", "kind"]])
def test_history_with_another_key_is_refused_and_keeps_its_points(reloadable, data, key):
    history = {"query": "SELECT * { ?room :kind ?kind ; :level ?v }", "key": key, "value": "v"}
    broker = reloadable(*data, history={"readings": history})
    update(broker, "INSERT DATA { :a :kind :b ; :level 1 }")
    [point] = read_values(broker, "readings")
    assert "history.readings" in broker.refuse("--yes", inputs={"a": RECORDED})
    assert read_values(broker, "readings") == [point]


@pytest.mark.timeout(600)
@pytest.mark.parametrize("sensor_count", [1, 1000])
def test_follower_takes_as_many_reports_as_elements_allows_with_several_values_each(reloadable, data, sensor_count):
    values = {f"quantity{number}": number for number in range(10)}
    leader = reloadable(*data)
    section = INPUT | {"values": {name: {"unit": "V"} for name in values}}
    follower = reloadable(follow={"url": leader.http}, inputs={"a": section})
    reports = [build_report(minute, minute % sensor_count, **values) for minute in range(1000)]
    assert post(follower, *reports)["changed"] == 1000 * len(values)
    assert len(read_present(leader)) == sensor_count * len(values)


def test_feed_applies_its_document_again_for_a_new_quantity(reloadable):
    with FeedServer() as feed:
        feed.document = json.dumps([build_report(0, t=1, h=2)]).encode()
        section = INPUT | {"receive": False, "url": feed.url}
        broker = reloadable(inputs={"a": section | {"values": ["t"]}})
        wait_until(lambda: read_present(broker) == {"sensor/a/t": "1"})
        broker.reload(inputs={"a": section})
        wait_until(lambda: read_present(broker) == {"sensor/a/t": "1", "sensor/a/h": "2"})


def test_backfill_leaves_out_what_all_inputs_would_refuse(reloadable, data, tmp_path, monkeypatch, capsys):
    def run(command):
        assert cli.run([*command.split(), "--url", broker.http]) == 0
        return capsys.readouterr().err

    monkeypatch.chdir(tmp_path)
    rows = [f"a,2024-01-0{day}T00:00:00Z,{value},{value}\n" for day, value in enumerate([-1, 0, 40, 41], 1)]
    (tmp_path / "past.csv").write_text("".join(["sensor,time,t,h\n", *rows]))
    assert cli.run(["import", "draft", "past.csv", "--out", "past.toml"]) == 0
    broker = reloadable(*data, inputs={"a": RECORDED})
    first = RECORDED | {"values": {"t": {"range": [0, 30]}, "h": {"range": [0, 30]}}}
    broker.reload(inputs={"a": first, "b": RECORDED | {"values": {"t": {"range": [10, 40]}, "h": "h"}}})
    post(broker, build_report(0, "other", h=5))

    backfill = "import past.csv --mapping past.toml --history readings --no-spark"
    assert "sensor/other" in run(f"{backfill} --dry-run")  # the warning that no key is shared
    assert "warning: 2 points" in run(backfill)
    assert "sensor/other" not in run(f"{backfill} --dry-run")
    points = read_values(broker, "readings")
    assert [float(value) for _, name, value in points if name == "t"] == [0, 40]
    assert len(points) == 7
    (tmp_path / "past.csv").write_text("".join(["sensor,time,t,h\n", *rows, "a,2024-02-01T00:00:00Z,1,1\n"]))
    assert "\n6 of them" in run(backfill)  # the points that the history already had


@pytest.mark.quick
def test_points_takes_keys_as_people_write_them_and_warns_of_unknown_ones(reloadable, data, capsys):
    def run(*keys):
        assert (
            cli.run(["points", "readings", "--format=csv", "--url", broker.http, *(f"--key={key}" for key in keys)])
            == 0
        )
        out, err = capsys.readouterr()
        return [row.split(",")[-1] for row in out.splitlines()[1:]], err

    broker = reloadable(*data, inputs={"a": RECORDED})
    post(broker, build_report(0, "North Pier", t=1, h=2), build_report(0, "park", t=3))
    assert run("sensor:North Pier", "property=ex:t") == (["1"], "")
    values, warning = run("sensor:park", "sensor:NorthPier")
    assert values == ["3"]
    assert "sensor/NorthPier" in warning
    assert "sensor/park" not in warning


def test_register_and_logged_uploads_meet_the_input_at_an_id_of_two_parts(reloadable, data, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    broker = reloadable(*data, inputs={"a": RECORDED | {"sensor": "{model}-{id}"}})
    post(broker, build_report(0, 7, model="TH 1", t=3.5))
    log = [{"at": f"2024-01-0{day}T00:00:00Z", "t": day + 0.5} for day in (1, 2)]
    uploads = [json.dumps({"id": id_, "model": "TH 1", "log": log}) for id_ in (7, 8)]
    (tmp_path / "past.jsonl").write_text("\n".join(uploads))
    (tmp_path / "things.csv").write_text("id,model,limit\n7,TH 1,30\n8,TH 1,40\n")
    for file, options in (("things.csv", []), ("past.jsonl", ["--history=readings", "--no-spark"])):
        assert cli.run(["import", "draft", file, "--sensor-column={model}-{id}", f"--out={file}.toml"]) == 0
        assert cli.run(["import", file, f"--mapping={file}.toml", f"--url={broker.http}", *options]) == 0
    query = "SELECT ?limit ?n { ?s :limit ?limit ; :reading [] SERVICE h:readings { [] h:key_sensor ?s ; h:count ?n } }"
    assert select(broker, query) == [("30", "3")]


@pytest.mark.quick
def test_repeated_reading_in_an_upload_counts_as_unchanged(reloadable):
    broker = reloadable(inputs={"a": INPUT})
    post(broker, build_report(0, t=0))
    counts = post(broker, *(build_report(minute, t=minute) for minute in (0, 1, 1, 2, 2, 2)))
    assert (counts["changed"], counts["unchanged"]) == (2, 4)


@pytest.mark.quick
def test_state_is_stored_and_each_gap_is_counted_without_being_set_aside(reloadable):
    broker = reloadable(inputs={"a": INPUT | {"values": {"t": {"unit": "K"}, "h": {}}}})
    reports = [build_report(0, t="NONE", h="NONE"), build_report(1, t="", h="n/a"), build_report(2, t=None)]
    counts = post(broker, *reports)
    assert (counts["changed"], counts["skipped"]) == (1, 3)
    assert select(broker, "SELECT ?value { [] ex:value ?value }") == [("NONE",)]
    assert "triplewire_input_skipped_total 3" in HTTP.get(f"{broker.http}/metrics").text.replace('{input="a"}', "")
    assert list_set_aside(broker, "inputs.a") == []
