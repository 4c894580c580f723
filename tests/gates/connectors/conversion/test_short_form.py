"""The short form of an input, from settings and a message to stored readings."""

from __future__ import annotations

import json
import tomllib
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from pathlib import Path
from zoneinfo import ZoneInfo

import pytest
from pyoxigraph import Store

from triplewire.broker.config import Config, build_section
from triplewire.broker.config.checks import check_config
from triplewire.broker.errors import ConfigError, MalformedRequest, RequestTooLarge
from triplewire.broker.update.combined import combine_updates
from triplewire.broker.values.iri_encoding import encode_iri_component
from triplewire.gates.connectors.conversion.template import MessageToUpdateConverter
from triplewire.gates.connectors.message import InputMessage

ARRIVAL = datetime(2026, 10, 26, tzinfo=UTC)
FORMATS = tomllib.loads(Path(__file__).with_name("device_formats.toml").read_text(encoding="utf-8"))
QUERY = """PREFIX ex: <http://example.org/> SELECT ?reading ?value ?unit ?time {
    ?sensor ex:reading ?reading . ?reading ex:property ?property ; ex:value ?value ; ex:time ?time
    FILTER(STR(?reading) = CONCAT(STR(?sensor), "/", STRAFTER(STR(?property), STR(ex:))))
    OPTIONAL { ?reading ex:unit ?unit } } ORDER BY ?reading"""
PARSERS = {"decimal": float, "double": float, "boolean": json.loads, "string": str}


def create_converter(**settings):
    defaults = {"sensor": "id", "receive": "url" not in settings}
    config = build_section(Config, {"inputs": {"a": defaults | settings}})
    check_config(config)
    return MessageToUpdateConverter("inputs.a", config.inputs["a"], config)


def build_message(body, topic="t"):
    text = body if isinstance(body, str) else json.dumps(body)
    return InputMessage(topic, text.encode(), ARRIVAL)


def convert(body, **settings):
    return create_converter(**settings).convert(build_message(body))


def apply(*messages):
    """Return the readings that a store has after some converted messages, and the set of their times."""
    store = Store()
    for message in messages:
        store.update(combine_updates(message.updates).sparql)
    readings, times = [], set()
    for iri, value, unit, time in store.query(QUERY):
        parse = PARSERS[value.datatype.value.partition("#")[2]]
        units = [unit.value] if unit else []
        readings.append([iri.value.removeprefix("http://example.org/sensor/"), parse(value.value), *units])
        times.add(datetime.fromisoformat(time.value))
    return readings, times


@pytest.mark.parametrize("name", FORMATS)
def test_common_format_gives_its_readings(name):
    case = FORMATS[name]
    converter = create_converter(**tomllib.loads(case["settings"]))
    converted = converter.convert(build_message(case["message"], case.get("topic", "t")))
    time = case.get("time", ARRIVAL)
    assert not converted.dropped
    assert apply(converted) == (case["readings"], {time})
    assert {element.time for element in converted.elements} == {time}


@pytest.mark.parametrize(
    ("value", "quantity", "expected"),
    [
        (0, {}, Decimal(0)),
        (False, {}, False),
        ("False", {}, False),
        (" OPEN\n", {}, "OPEN"),
        ("2.8V", {}, "2.8V"),
        ("2.8V", {"unit": "V"}, Decimal("2.8")),
        ("21", {"unit": "1"}, Decimal(21)),
        ("\ufeff1e3\0", {}, Decimal(1000)),
        (0.1, {"range": [0.1, 0.1]}, Decimal("0.1")),
        (1e-30, {}, Decimal("1e-30")),
        (1e30, {"range": [0, float("inf")]}, Decimal("1e30")),
    ],
)
def test_value_has_the_type_of_its_meaning(value, quantity, expected):
    readings, _ = apply(convert({"id": "a", "v": value}, values={"v": quantity}))
    expected = float(expected) if isinstance(expected, Decimal) else expected
    assert repr(readings[0][1]) == repr(expected)


@pytest.mark.parametrize("missing", [None, float("nan"), "NaN", "n/a", "", " ", "nan V"])
def test_missing_value_leaves_its_quantity_alone_or_yields_to_the_next_path(missing):
    values = {"v": {"unit": "V"}, "w": {"path": ["v", "w"], "unit": "V"}}
    first = convert({"id": "a", "v": 1}, values=values)
    second = convert({"id": "a", "v": missing, "w": 2}, values=values)
    assert not second.dropped
    assert apply(first, second)[0] == [["a/v", 1, "V"], ["a/w", 2, "V"]]


@pytest.mark.parametrize("filters", [False, True])
@pytest.mark.parametrize(
    ("value", "quantity"),
    [
        ("2800 mV", {"unit": "V"}),
        ("2,8", {"unit": "V"}),
        ("V", {"unit": "V"}),
        (True, {"range": [0, 1]}),
        (61, {"range": [-50, 60]}),
        ({"type": "uri", "value": "urn:x"}, {}),
        ([1], {}),
        (float("inf"), {}),
        ("1e350", {}),
        ("1e999", {}),
        ("\ud800", {}),
    ],
)
def test_bad_value_is_set_aside_alone_with_its_path(value, quantity, filters):
    values = {"bad": {"path": "data.x", **quantity}, "good": {}}
    converted = convert({"id": "a", "data": {"x": value}, "good": 1}, values=values, filters=filters)
    converted.raise_if_refused()
    [element] = converted.dropped
    assert "data.x" in element.reason
    assert apply(converted)[0] == [["a/good", 1]]


@pytest.mark.parametrize(
    ("change", "path", "is_filtered"),
    [
        ({"dev": " "}, "dev", True),
        ({"dev": 1.5}, "dev", False),
        ({"dev": "\ud800"}, "dev", False),
        ({"stamp": None}, "stamp", True),
        ({"stamp": "yesterday"}, "stamp", False),
        ({"stamp": "2026-05-04"}, "stamp", False),
        ({"stamp": 1777896000}, "stamp", False),
        ({"stamp": {"value": "2026-05-04T12:00:00Z"}}, "stamp", False),
        ({"stamp": "1970-01-01T00:00:09Z"}, "stamp", False),
        ({"kind": None}, "kind", True),
        ({"kind": ["t"]}, "kind", False),
        ({"level": None, "deep": [{"levl": 1}]}, "deep.0.levl", True),
    ],
)
def test_reason_names_the_path_and_filters_hide_only_what_is_missing(change, path, is_filtered):
    body = {"dev": "a", "stamp": "2026-05-04T12:00:00Z", "kind": "t", "level": 1} | change
    settings = {"sensor": "dev", "time": "stamp", "property": "kind", "value": "level"}
    [element] = convert(body, **settings).dropped
    assert path in element.reason
    assert "?" not in element.reason
    assert bool(convert(body, **settings, filters=True).dropped) != is_filtered


def test_filters_do_not_hide_a_message_that_is_not_json():
    assert convert("{", values=["v"], filters=True).dropped


def test_names_from_a_message_stay_text():
    names = ["value", "time", "unit", "reading", "property", "sensor/a", "ex:x", "?v", "UNDEF", "> } ; #", ".", ".."]
    body = [{"id": sensor, "name": name, "value": name} for sensor in ("a", "a/value", "..") for name in names]
    expected = [[f"{encode_iri_component(row['id'])}/{encode_iri_component(row['name'])}", row["name"]] for row in body]
    assert apply(convert(body, each="$body", property="name"))[0] == sorted(expected)


def test_template_encodes_only_its_ids():
    converted = convert({"site": "a/b", "n": 7, "v": 1}, sensor="x:{site}/{n}", values=["v"])
    assert apply(converted)[0] == [["x:a%2Fb/7/v", 1]]


@pytest.mark.parametrize("sensor", ["{a} {b}", "{a", "{}", "$topic.2", "a..b"])
def test_unusable_sensor_is_refused(sensor):
    with pytest.raises(ConfigError, match=r"inputs\.a\.sensor"):
        create_converter(sensor=sensor, values=["v"])


def test_next_reading_replaces_or_removes_the_unit():
    messages = [convert({"id": "a", "v": 1}, values={"v": {"unit": unit}}) for unit in ("V", "mV", "")]
    assert apply(*messages[:2])[0] == [["a/v", 1, "mV"]]
    assert apply(*messages)[0] == [["a/v", 1]]


def test_elements_counts_reports_and_not_values():
    settings = {"each": "$body", "values": ["v", "w"], "elements": 2}
    report = {"id": "a", "v": 1, "w": 2}
    assert len(convert([report] * 2, **settings).updates) == 4
    with pytest.raises(RequestTooLarge):
        convert([report] * 3, **settings)


def test_excerpt_of_a_bad_value_is_small_and_gives_only_that_value_after_a_correction():
    body = [{"id": number, "v": number, "w": 1, "note": "x" * 100} for number in range(100)]
    body += [{"note": "x" * 100}] * 100
    converter = create_converter(each="$body", values={"v": {"range": [0, 98]}, "w": {}})
    converted = converter.convert(build_message(body))
    excerpt = converter.shorten(converted, converted.dropped)
    assert list(filter(None, json.loads(excerpt.body))) == [body[99]]
    corrected = create_converter(each="$body", values={"w": {}, "v": {"path": "/v", "unit": "V"}})
    retried = corrected.convert(excerpt, {element.compute_id() for element in converted.dropped})
    assert apply(retried)[0] == [["99/v", 99, "V"]]


@pytest.mark.parametrize("layout", ["wide", "sparse", "falling", "long by time", "long by name"])
def test_order_decides_the_repeated_hour_for_all_values(layout):
    start = datetime(2026, 10, 24, 23, tzinfo=UTC)
    rows = []
    for hour in range(4):
        local = (start + timedelta(hours=hour)).astimezone(ZoneInfo("Europe/Berlin"))
        rows += [{"id": sensor, "at": f"{local:%FT%T}", "v": hour, "w": hour} for sensor in "ab"]
    settings = {"each": "$body", "time": "at", "zone": "Europe/Berlin", "values": ["v", "w"]}
    if layout == "sparse":
        rows[4]["w"] = rows[5]["v"] = rows[5]["w"] = None
    elif layout == "falling":
        rows.reverse()
    elif layout != "wide":
        settings["property"] = "name"
        rows = [row | {"name": name, "value": row[name]} for row in rows for name in "vw"]
        if layout == "long by name":
            rows.sort(key=lambda row: row["name"])
        else:
            del rows[9]  # only the other quantity shows that the remaining 02:00 is the first
    for element in convert(rows, **settings).elements:
        assert element.time == start + timedelta(hours=int(element.values["value"]))


def test_warning_names_the_entries_that_no_message_has_had():
    converter = create_converter(values={"humidity": {}, "temperature": "temprature"}, filters=True)
    assert not converter.warning
    converter.convert(build_message({"id": "a", "humidity": 1}))
    converter.convert(build_message({"id": "a"}))
    assert "temprature" in converter.warning
    assert "humidity" not in converter.warning
    converter.convert(build_message({"id": "a", "temprature": 1}))
    assert not converter.warning


@pytest.mark.parametrize("id_", ["Tür 1", " Tür 1", "Tür\xa01", "Tu\u0308r 1"])
def test_id_that_only_looks_like_another_is_kept_with_a_warning(id_):
    converter = create_converter(values=["v"])
    assert apply(converter.convert(build_message({"id": id_, "v": 1})))[0] == [[f"{encode_iri_component(id_)}/v", 1]]
    assert bool(converter.warning) == (id_ != "Tür 1")


def test_reading_that_is_skipped_for_its_missing_time_gives_a_warning():
    converter = create_converter(values=["v"], time="last_seen", filters=True)
    converter.convert(build_message({"id": "a", "v": 1, "last_seen": "2026-05-04T12:00:00Z"}))
    converter.convert(build_message({"id": "a", "other": 1}))
    assert not converter.warning
    converter.convert(build_message({"id": "b", "v": 1}, "devices/b"))
    converter.convert(build_message({"id": "a", "v": 2, "last_seen": "2026-05-04T12:01:00Z"}))
    assert "last_seen" in converter.warning
    assert "devices/b" in converter.warning


def test_update_that_is_skipped_for_its_missing_time_gives_a_warning():
    update = "INSERT DATA { <urn:s> <urn:v> ?v ; <urn:at> ?at }"
    types = {"v": "xsd:decimal", "at": "xsd:dateTime"}
    converter = create_converter(sensor="", update=update, types=types, filters=True)
    converter.convert(build_message({"other": 1}))
    assert not converter.warning
    converter.convert(build_message({"v": 1}))
    assert "bindings.at" in converter.warning


def test_remaining_levels_of_a_topic_name_the_sensor_unless_the_topic_is_ignored():
    ignore = ["*/set", "z/bridge/*", "z/what?", "z/[ab]"]
    converter = create_converter(url="mqtt://127.0.0.1:1/z/#", sensor="$topic.2..", values=["v"], ignore=ignore)
    ignored = [converter.convert(build_message({"v": 1}, f"z/{name}")) for name in ("a/b/set", "bridge/x/y", "[ab]")]
    assert not any(message.updates or message.dropped for message in ignored)
    names = ("a", "cellar/boiler", "cellar/freezer", "reset", "whats")
    readings, _ = apply(*(converter.convert(build_message({"v": 1}, f"z/{name}")) for name in names))
    assert readings == [[f"{encode_iri_component(name)}/v", 1] for name in names]


def test_converted_number_is_exact_and_its_range_is_in_the_new_unit():
    values = {"v": {"factor": 0.001, "unit": "kWh", "range": [0, 10]}}
    elements = [convert({"id": "a", "v": value}, values=values).elements[0] for value in (1100, 10001, "1 kWh")]
    assert str(elements[0].values["value"]) == "1.1"
    assert [element.update is not None for element in elements] == [True, False, False]


@pytest.mark.parametrize(
    "quantity",
    [
        {"factor": 0},
        {"factor": "a"},
        {"factor": True},
        {"offset": float("inf")},
        {"on": "heat"},
        {"on": "heat", "off": ["idle", "HEAT"]},
        {"on": 1, "off": 0, "unit": "W"},
    ],
)
def test_invalid_conversion_is_refused(quantity):
    with pytest.raises(ConfigError, match=r"inputs\.a\.values\.v"):
        create_converter(values={"v": quantity})


@pytest.mark.parametrize("settings", [{"ignore": ["*/set"]}, {"ignore": ["+/set"], "url": "mqtt://127.0.0.1:1/#"}])
def test_ignore_that_cannot_match_is_refused(settings):
    with pytest.raises(ConfigError, match=r"inputs\.a\.ignore"):
        create_converter(values=["v"], **settings)


def test_digest_changes_with_each_setting_that_changes_the_readings():
    changes = [{}, {"sensor": "x"}, {"time": "x"}, {"base": "urn:x:"}, {"property": "x"}, {"each": "x"}]
    changes += [{"values": {"v": entry}} for entry in ("x", {"unit": "x"}, {"range": [0, 1]})]
    changes += [{"values": {"v": entry}} for entry in ({"factor": 2}, {"offset": 2}, {"on": 1, "off": 0})]
    changes += [{"trim_ids": True}, {"zone": "UTC", "time": "x"}]
    digests = {create_converter(**{"values": ["v"], **change}).digest for change in changes}
    assert len(digests) == len(changes)


@pytest.mark.parametrize("each", ["log", "$body"])
def test_input_for_uploads_also_takes_a_single_report(each):
    report = {"id": "a", "v": 1, "gateways": [{"rssi": -80}]}
    for body in report, {"log": [report]} if each == "log" else [report]:
        assert apply(convert(body, each=each, values=["v"], filters=True))[0] == [["a/v", 1]]


@pytest.mark.parametrize("filters", [False, True])
@pytest.mark.parametrize("each", ["log", "$body"])
@pytest.mark.parametrize("fault", [{"at": "yesterday"}, {"at": None}, {"id": None}, {"v": "n/a"}, {"v": {}}])
def test_faulty_single_report_is_treated_as_without_each(fault, each, filters):
    report = {"id": "a", "at": "2026-01-01T00:00:00Z", "v": 1} | fault
    (expected,), (actual,) = (
        convert(report, each=path, time="at", values=["v"], filters=filters).elements for path in ("", each)
    )
    assert (actual.outcome, actual.reason) == (expected.outcome, expected.reason)


def test_value_of_the_whole_message_hides_neither_its_elements_nor_a_wrong_path():
    upload = {"id": "a", "v": 1, "log": [{"v": 2}], "parts": {"x": {"v": 3}}}
    settings = {"sensor": "$message.id", "values": ["v"]}
    assert apply(convert(upload, each="log", **settings))[0] == [["a/v", 2]]
    assert apply(convert(upload | {"log": []}, each="parts", **settings))[0] == [["a/v", 3]]
    assert not convert(upload | {"log": []}, each="$.parts[?@.v > 5]", **settings).updates
    with pytest.raises(MalformedRequest, match="logs"):
        convert(upload, each="logs", **settings)


@pytest.mark.parametrize(
    ("content", "filters", "is_skipped"),
    [
        ({"t": 1}, True, True),
        ({"t": 1}, False, False),
        ({"history": "broken"}, True, False),
        ({"past": [{"at": "2026-01-01T00:00:00Z", "t": 1}]}, True, False),  # `each` is wrong
    ],
)
def test_filters_skips_a_message_without_its_list(content, filters, is_skipped):
    converter = create_converter(each="object.history", sensor="$message.id", time="at", values=["t"], filters=filters)
    message = build_message({"id": "a", "object": content})
    if is_skipped:
        converted = converter.convert(message)
        assert [element.outcome for element in converted.elements] == ["skipped"]
        assert not converted.dropped
    else:
        with pytest.raises(MalformedRequest):
            converter.convert(message)


@pytest.mark.parametrize("each", ["", "items", "$.items", "$.*"])
def test_level_of_a_name_needs_a_path_with_wildcards_that_has_it(each):
    with pytest.raises(ConfigError, match="each"):
        create_converter(each=each, sensor="$name.2", values=["t"])


@pytest.mark.parametrize(
    ("body", "has_warning"), [({"A": [{"t": 1}], "B": [{"t": 2}]}, True), ({"A": [{"t": 1}]}, False)]
)
def test_index_that_several_lists_share_gives_a_warning(body, has_warning):
    converter = create_converter(each="$.*[*]", sensor="$name", values=["t"])
    converter.convert(build_message(body))
    assert ("$name.1" in converter.warning) == has_warning


@pytest.mark.parametrize(("time", "dropped_count"), [("", 1), ("$time", 0), ("at", 0)])
def test_value_that_would_be_overwritten_for_lack_of_a_time_is_set_aside(time, dropped_count):
    readings = [("a", 1, "10:00"), ("b", 1, "10:00"), ("a", 2, "11:00"), ("b", 1, "11:00")]
    body = [{"id": sensor, "t": value, "at": f"2026-01-01T{at}:00Z"} for sensor, value, at in readings]
    converted = convert(body, each="$[*]", values=["t"], time=time)
    assert [element.values["value"] for element in converted.dropped] == [1] * dropped_count
    assert apply(converted)[0] == [["a/t", 2], ["b/t", 1]]
