"""Messages in the shapes that devices send, from settings to stored values."""

from __future__ import annotations

import json
from datetime import UTC, datetime

import pytest
from support.waiting import until

from triplewire.broker.config.connectors import InputConfig
from triplewire.broker.errors import ConfigError, MalformedRequest
from triplewire.broker.update.combined import combine_updates
from triplewire.gates.connectors.conversion.template import MessageToUpdateConverter
from triplewire.gates.connectors.message import InputMessage

ARRIVAL = datetime(2026, 10, 25, 1, 31, tzinfo=UTC)  # in the second of the two hours from 02:00 in Berlin
DECIMAL, TIME = {"datatype": "xsd:decimal"}, {"datatype": "xsd:dateTime"}
FROM_TOPIC = {"name": "$topic.2", "at": "$time"}
EPOCH = "2026-12-26T15:46:40"
# kind: payload, settings, and the expected names, values and times; None stands for the time of arrival
DEVICES = {
    "bare number": ("21.5\n", {"bindings": {**FROM_TOPIC, "t": "$body"}}, [("C180", "21.5", None)]),
    "zigbee2mqtt": (
        '{"temperature":21.5,"humidity":40,"linkquality":90}',
        {"bindings": {**FROM_TOPIC, "t": "temperature"}},
        [("C180", "21.5", None)],
    ),
    "number as text": ('{"t":"21.5"}', {"bindings": FROM_TOPIC}, [("C180", "21.5", None)]),
    "lorawan": (
        '{"end_device_ids":{"device_id":"C300"},"received_at":"2026-12-26T17:00:00.123456789Z",'
        '"uplink_message":{"decoded_payload":{"temperature":21.5}}}',
        {
            "bindings": {
                "name": "end_device_ids.device_id",
                "at": "received_at",
                "t": "uplink_message.decoded_payload.temperature",
            }
        },
        [("C300", "21.5", "2026-12-26T17:00:00.123456789Z")],
    ),
    "tasmota": (
        '{"Time":"2026-12-26T18:00:00","AM2301":{"Temperature":21.5},"TempUnit":"C"}',
        {"zone": "Europe/Berlin", "bindings": {"name": "$topic.2", "at": "Time", "t": "AM2301.Temperature"}},
        [("C180", "21.5", "2026-12-26T17:00:00Z")],
    ),
    "shelly": (
        '{"params":{"ts":1798300000.25,"temperature:0":{"id":0,"tC":21.5}}}',
        {
            "times": "epoch_s",
            "bindings": {"name": "$topic.2", "at": "params.ts", "t": "params.temperature:0.tC"},
        },
        [("C180", "21.5", f"{EPOCH}.25Z")],
    ),
    "thingsboard": (
        '{"ts":1798300000000,"values":{"temperature":21.5}}',
        {"times": "epoch_ms", "bindings": {"name": "$topic.2", "at": "ts", "t": "values.temperature"}},
        [("C180", "21.5", f"{EPOCH}Z")],
    ),
    "senml": (
        '[{"bn":"C180/","n":"temp","u":"Cel","v":21.5},{"n":"flow","v":80}]',
        {"format": "senml", "bindings": {"name": "n", "at": "t", "t": "v"}},
        [("C180/flow", "80", None), ("C180/temp", "21.5", None)],
    ),
    "gateway": (
        '{"timestamp":1798300000000,"values":[{"id":"C180","v":21.5},{"id":"C300","v":22.5}]}',
        {
            "each": "values",
            "times": "epoch_ms",
            "bindings": {"name": "id", "at": "$message.timestamp", "t": "v"},
        },
        [("C180", "21.5", f"{EPOCH}Z"), ("C300", "22.5", f"{EPOCH}Z")],
    ),
    "udmi": (
        '{"timestamp":"2026-12-26T17:00:00Z","points":{"zone_temp":{"present_value":21.5},"flow":{"present_value":80}}}',
        {"each": "points", "bindings": {"name": "$name", "at": "$message.timestamp", "t": "present_value"}},
        [("flow", "80", "2026-12-26T17:00:00Z"), ("zone_temp", "21.5", "2026-12-26T17:00:00Z")],
    ),
}


@pytest.mark.slow
@pytest.mark.parametrize("kind", DEVICES)
async def test_common_device_payload_formats_are_stored_as_triples_using_only_configuration(
    kind, mosquitto, connector, profile, engine
):
    payload, settings, expected = DEVICES[kind]
    update = profile("INSERT DATA { [] <urn:name> ?name ; <urn:t> ?t ; <urn:at> ?at }", name={}, t=DECIMAL, at=TIME)
    async with mosquitto.publisher() as publish:
        await publish("devices/C180", payload, retain=True)
    url = f"mqtt://127.0.0.1:{mosquitto.port}/devices/+"
    async with connector("inputs", url=url, **update, **settings) as health:
        await until(lambda: health()["taken"])
        assert health()["last_refusal"] == ""
    rows = await engine.whole("SELECT ?n ?t ?at { ?s <urn:name> ?n ; <urn:t> ?t ; <urn:at> ?at } ORDER BY ?n")
    stored = [tuple(term.value for term in row) for row in rows]
    assert [row[:2] for row in stored] == [row[:2] for row in expected]
    for (*_, time), (*_, expected_time) in zip(stored, expected, strict=True):
        assert time == expected_time if expected_time else time.endswith("Z")


@pytest.fixture
def template(profile):
    """Build a template that stores ?v, whose path is `path`."""

    def build(path="v", declared=None, sparql="INSERT DATA { _:row <urn:v> ?v }", **settings):
        update = profile(sparql, v=declared or {})
        return MessageToUpdateConverter("inputs.a", InputConfig(bindings={"v": path}, **update, **settings))

    return build


@pytest.fixture
def stored(engine):
    """Apply a message, and return the stored values."""

    async def apply(template, body):
        conversion = template.convert(InputMessage("a/b", body.encode(), ARRIVAL))
        await engine.scheduler.submit(combine_updates(conversion.updates))
        return sorted(row[0].value for row in await engine.whole("SELECT ?v { ?s <urn:v> ?v }"))

    return apply


@pytest.mark.parametrize(
    ("path", "body"),
    [
        *((path, '{"rx": [{"rssi": 7}]}') for path in ("rx.0.rssi", "/rx/0/rssi", "$.rx[0].rssi", "$.rx[-1].rssi")),
        *(
            (path, '{"rx": [{"rssi": 7}]}')
            for path in ("$message.rx.0.rssi", "$message.rx[0].rssi", "$message/rx/0/rssi")
        ),
        *((path, '{"dust": {"PM2": 1, "PM2.5": 7}}') for path in ("dust.PM2.5", "/dust/PM2.5", "$.dust['PM2.5']")),
        ("a.b", '{"a.b": 1, "a": {"b": 7}}'),
        ("a.0", '{"a": {"0": 7}}'),
        ("temp[C]", '{"temp[C]": 7}'),
        ("/a~1b", '{"a/b": 7}'),
        ("/a", '{"/a": 7}'),
        ("0.v", '[{"v": 7}]'),
        ("$[?@.n == 'b'].v", '[{"n": "a", "v": 1}, {"n": "b", "v": 7}]'),
        ("$", "7"),
    ],
)
async def test_dotted_path_json_pointer_or_jsonpath_extracts_the_value_from_a_message(template, stored, path, body):
    assert await stored(template(path), body) == ["7"]


@pytest.mark.parametrize(
    "path",
    [
        *(
            "",
            "a..b",
            "a.",
            "rx[0].rssi",
            "rx[*]",
            "points.*.v",
            'dust."PM2.5"',
            r"dust.PM2\.5",
            "dust['PM2.5']",
        ),
        *("/a/*/b", "/a~2", "$.a[", "$payload", "$message", "$name", "$key", "$topic.0", "$topic.3"),
    ],
)
def test_binding_path_that_can_never_match_raises_config_error(template, path):
    with pytest.raises(ConfigError, match=r"^inputs\.a\.bindings\.v"):
        template(path, url="mqtt://host/$share/group/a/+")


@pytest.mark.parametrize(
    "settings",
    [
        {"each": "values[*]"},
        {"each": "$topic"},
        {"declared": TIME, "zone": "Berlin"},
        {"declared": TIME, "zone": "../etc"},
        {"declared": TIME, "times": ("epoch",)},
        {"declared": TIME, "times": ("HH:mm",)},
        {"times": ("epoch_s",)},
    ],
)
def test_invalid_each_zone_or_times_setting_raises_config_error(template, settings):
    with pytest.raises(ConfigError, match=r"^inputs\.a"):
        template(**settings)


@pytest.mark.parametrize(
    ("value", "settings", "expected"),
    [
        ("1798300000", {"times": ("epoch_s",)}, f"{EPOCH}Z"),
        ('"1798300000500"', {"times": ("epoch_s", "epoch_ms")}, f"{EPOCH}.5Z"),
        ("1798300000000001", {"times": ("epoch_us",)}, f"{EPOCH}.000001Z"),
        ("1798300000123456789", {"times": ("epoch_ns",)}, f"{EPOCH}.123456789Z"),
        ('"2026-07-01 12:00:00"', {"zone": "Europe/Berlin"}, "2026-07-01T10:00:00Z"),
        ('"2026-10-25T02:30:00"', {"zone": "Europe/Berlin"}, "2026-10-25T01:30:00Z"),
        ('"2026-07-01T12:00:00+0100"', {"zone": "Asia/Tokyo"}, "2026-07-01T12:00:00+01:00"),
        ('"01.07.2026 12:00"', {"times": ("dd.MM.yyyy HH:mm",), "zone": "UTC"}, "2026-07-01T12:00:00Z"),
    ],
)
async def test_epoch_and_formatted_timestamps_are_stored_as_iso_date_times(template, stored, value, settings, expected):
    assert await stored(template(declared=TIME, **settings), f'{{"v": {value}}}') == [expected]


@pytest.mark.parametrize(
    ("settings", "body", "reason"),
    [
        ({"declared": TIME}, '{"v": "2026-07-01T12:00:00"}', "inputs.a.zone"),
        ({"declared": TIME}, '{"v": 1798300000}', "epoch_s"),
        ({"declared": TIME, "times": ("epoch_s",)}, '{"v": 1798300000000}', "epoch_ms"),
        ({"declared": TIME, "times": ("epoch_s",)}, '{"v": -1}', "1980"),
        ({"declared": TIME, "zone": "Europe/Berlin"}, '{"v": "2026-03-29T02:30:00"}', "does not exist"),
        *(({"path": "$body", "declared": DECIMAL}, body, "xsd:decimal") for body in ("unavailable", "nan")),
        ({}, '{"v": 1e9999999999999999999999}', "out of range"),
        ({"declared": {"datatype": "xsd:integer"}}, '{"v": 1e999999999}', "out of range"),
        ({"path": "$.a[*]"}, '{"a": [1, 2]}', "matches several"),
        ({"each": "a"}, '{"a": 1}', "no array or object"),
        ({"each": "a"}, '{"a": [{"w": 1}]}', r"\?v needs a value"),
        ({"each": "a", "declared": DECIMAL}, '{"a": [{"v": 1}, {"v": "warm"}]}', "element 1"),
        ({"format": "senml"}, '{"n": "a", "v": 1}', "array of objects"),
        ({"format": "senml"}, '[{"n": "a", "v": "1"}]', "field v"),
        ({"format": "senml"}, '[{"n": "a", "v": 1, "new_": 1}]', "mandatory"),
        ({"format": "senml"}, '[{"bver": 11, "n": "a", "v": 1}]', "version"),
        ({"format": "senml"}, '[{"t": 1798300000000, "v": 1}]', "seconds"),
    ],
)
def test_invalid_message_is_refused(template, settings, body, reason):
    with pytest.raises(MalformedRequest, match=reason):
        template(**settings, receive=True).convert(InputMessage("a/b", body.encode(), ARRIVAL)).raise_if_refused()


@pytest.mark.parametrize("number", ["0.0008333333333333334", "5.551115123125783e-17", "3.4028235e38", "1e-05"])
@pytest.mark.parametrize("binding", [("$", {}), ("$", DECIMAL), ("$body", DECIMAL)])
async def test_very_small_or_large_number_from_a_message_keeps_its_value_in_sparql_sum(
    template, stored, engine, number, binding
):
    await stored(template(*binding), number)
    ((total,),) = await engine.whole("SELECT (SUM(?v) AS ?sum) { ?s <urn:v> ?v }")
    assert float(total.value) == pytest.approx(float(number), abs=1e-18)


@pytest.mark.parametrize(
    ("each", "path", "body"),
    [
        ("$body", "$", "[1, 2]"),
        ("$", "$name", '{"1": null, "2": null}'),
        ("/a", "v", '{"a": [{"v": 1}, {"battery": 80}, "text", {"v": 2}]}'),
        ("$.a[*].b[*]", "v", '{"a": [{"b": [{"v": 1}]}, {"b": [{"v": 2}]}]}'),
    ],
)
async def test_each_setting_stores_one_value_per_element_of_an_array_or_object(template, stored, each, path, body):
    assert await stored(template(path, each=each), body) == ["1", "2"]


@pytest.mark.parametrize(
    "sparql",
    [
        "PREFIX u: <urn:> BASE <urn:x> INSERT DATA { _:row u:v ?v } ; # a comment",
        "INSERT { _:row <urn:v> ?v } WHERE {} ; DELETE WHERE { ?s <urn:other> ?o } # a comment",
    ],
)
async def test_each_setting_stores_all_elements_when_the_update_has_prefixes_or_comments(
    template, stored, engine, sparql
):
    values = [f'_:row }} ; DROP ALL # "{number}' for number in range(300)]
    assert await stored(template("$", sparql=sparql, each="$body"), json.dumps(values)) == sorted(values)
    ((subjects,),) = await engine.whole("SELECT (COUNT(DISTINCT ?s) AS ?n) { ?s <urn:v> ?v }")
    assert subjects.value == "300"


@pytest.mark.parametrize(
    ("field", "expected"),
    [
        ("n", ["urn:dev:a:current", "urn:dev:a:voltage", "urn:dev:b:"]),
        ("u", ["A", "A", "V"]),
        ("v", ["1.2", "11.5", "120.1"]),
        ("t", ["2010-06-08T18:01:11.001Z", "2010-06-08T18:01:16.001Z", "2026-10-25T01:30:00Z"]),
    ],
)
async def test_senml_base_fields_apply_to_later_records(template, stored, field, expected):
    pack = """[{"bn": "urn:dev:a:", "bt": 1.276020076001e+09, "bu": "A", "bver": 5, "n": "voltage", "u": "V",
      "v": 120.1},
               {"n": "current", "t": -5, "v": 1.2},
               {"bn": "urn:dev:b:", "bt": 0, "bv": 10, "t": -60, "v": 1.5}]"""
    assert await stored(template(field, format="senml"), pack) == expected
