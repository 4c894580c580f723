"""Every entrance reads zones, times and their patterns alike."""

from __future__ import annotations

import json
import re
from datetime import UTC, datetime, timedelta
from functools import reduce

import pytest
from click import Context
from support.entrances import (
    EX,
    MIDNIGHT,
    NOON,
    REFUSED,
    TEN,
    assert_meanings,
    build_config,
    run_command,
)
from support.value_histories import get_history, parse_rows

from triplewire.broker.server.parts.connectors import ConnectorsPart
from triplewire.broker.server.settings.checking import check_settings
from triplewire.clients.cli import cli
from triplewire.gates.connectors.message import InputMessage
from triplewire.gates.connectors.outputs.placeholders import TemplateParser

pytestmark = pytest.mark.timeout(600)


ZONES = {"UTC": 0, "Z": 0, "Europe/Berlin": 120, "+01:00": 60, "+0100": 60, "+01": 60, "-05:30": -330, "+15:00": 900}
ZONES |= dict.fromkeys(("Berlin", "+01:60", "+24:00"), REFUSED)
IMPORT_ZONES = ZONES | {"+15:00": REFUSED}

TIMES = {
    "2026-05-04T10:00:00Z": TEN,
    "2026-05-04T12:00:00.000+02:00": TEN,
    "2026-05-04T12:00+0200": TEN,
    "2026-05-04 10:00:00 UTC": TEN,
    "2026/5/4 9:00:00 -01": TEN,
    "20260504T100000Z": TEN,
    "20260504 10:00:00Z": TEN,
    "2026-05-04T12:00:00+02:00[Europe/Rome]": TEN,
    "2026-05-04\u00a010:00:00\u202fUTC": TEN,
    "2026-05-04, 10:00:00Z": TEN,
    "2026-05-04T24:00Z": MIDNIGHT,
    "2026-05-04T10Z": TEN,
    "20260504T1000Z": TEN,
    "2026-W19-1T10:00Z": TEN,
    "2026-124T10:00Z": TEN,
    "2026-02-30T10:00:00Z": REFUSED,
    "04.05.2026 10:00": REFUSED,
}
IMPORT_TIMES = TIMES | dict.fromkeys(
    ("2026-05-04T10Z", "20260504T1000Z", "2026-W19-1T10:00Z", "2026-124T10:00Z"), REFUSED
)

# A format and a value, and the time that an input stores.
PATTERNS = {
    ("dd.MM.yyyy HH:mm", "4.5.2026 10:00"): "2026-05-04T10:00:00Z",
    ("dd.MM.yyyy HH:mm", "04.05.2026 24:00"): "2026-05-05T00:00:00Z",
    ("dd.MM.yyyy HH:mm", "04.05.2026 15:4"): REFUSED,
    ("d MMMM yyyy h:mm a", "4 March 2026 12:30 am"): "2026-03-04T00:30:00Z",
    ("M/d/yyyy, h:mm a", "5/4/2026, 1:30\u202fPM"): "2026-05-04T13:30:00Z",
    ("M/d/yyyy h:mm\u202fa", "5/4/2026\u00a01:30 PM"): "2026-05-04T13:30:00Z",
    ("yyyyMMdd'T'HHmmssZ", "20260504T120000+0200"): "2026-05-04T10:00:00Z",
    ("epoch_ms", "1777888800500"): "2026-05-04T10:00:00.5Z",
    ("dd.MM.yy HH:mm", "04.05.95 10:00"): "1995-05-04T10:00:00Z",
    ("dd.MM.yyyy hh:mm", "04.05.2026 12:30"): "2026-05-04T12:30:00Z",
    ("dd.MM.yyyy hh:mm", "04.05.2026 15:30"): "2026-05-04T15:30:00Z",
    ("dd.MM.yyyy HH:mm a", "04.05.2026 03:30 PM"): "2026-05-04T15:30:00Z",
    ("dd.MM.yyyy HH:mm:ss", "04.05.2026 10:5:00"): "2026-05-04T10:05:00Z",
    ("dd.MM.yyyy HH:mmXXX", "04.05.2026 12:00+0200"): "2026-05-04T10:00:00Z",
    ("dd.MM.yyyy HH:mm", "04.05.2026  10:00"): "2026-05-04T10:00:00Z",
    ("dd.MM.yyyy HH:mm:ss.SSS", "04.05.2026 10:00:00.123456"): "2026-05-04T10:00:00.123456Z",
    ("dd.MM. HH:mm", "04.05. 10:00"): REFUSED,
    ("epoch_s", "1777888800000"): REFUSED,
    ("epoch_ms", "1777888800"): REFUSED,
}
IMPORT_PATTERNS = PATTERNS | {
    ("dd.MM.yy HH:mm", "04.05.95 10:00"): "2095-05-04T10:00:00Z",
    ("dd.MM.yyyy hh:mm", "04.05.2026 12:30"): "2026-05-04T00:30:00Z",
    ("dd.MM.yyyy hh:mm", "04.05.2026 15:30"): REFUSED,
    ("dd.MM.yyyy HH:mm a", "04.05.2026 03:30 PM"): REFUSED,
    ("dd.MM.yyyy HH:mm:ss", "04.05.2026 10:5:00"): REFUSED,
    ("dd.MM.yyyy HH:mmXXX", "04.05.2026 12:00+0200"): REFUSED,
    ("dd.MM.yyyy HH:mm", "04.05.2026  10:00"): REFUSED,
    ("dd.MM.yyyy HH:mm:ss.SSS", "04.05.2026 10:00:00.123456"): REFUSED,
    ("dd.MM. HH:mm", "04.05. 10:00"): "1970-05-04T10:00:00Z",
    ("epoch_s", "1777888800000"): "2026-05-04T10:00:00Z",
    ("epoch_ms", "1777888800"): "1970-01-21T13:51:28.8Z",
}


def find_time(text):
    """Return the last xsd:dateTime in a text."""
    times = re.findall(r"\d{4}-\d\d-\d\dT\d\d:\d\d:[\d.]+(?:Z|[+-]\d\d:\d\d)", text)
    return datetime.fromisoformat(times[-1]) if times else REFUSED


def find_result_time(quads):
    return find_time(" ".join(quad.split(maxsplit=2)[2] for quad in quads if "resultTime>" in quad))


def measure_offset(local_noon):
    """Return the offset in minutes at which `local_noon` is noon."""
    return REFUSED if local_noon == REFUSED else (NOON - local_noon) / timedelta(minutes=1)


def convert_message(text, **settings):
    section = {
        "receive": True,
        "update": "INSERT DATA { <urn:s> <urn:at> ?at }",
        "types": {"at": "xsd:dateTime"},
        "bindings": {"at": "at"},
    }
    converter = check_settings(build_config(inputs={"a": section | settings})).sections[ConnectorsPart]["a"]
    (element,) = converter.convert(InputMessage("", json.dumps({"at": text}).encode(), None)).elements
    return REFUSED if element.update is None else find_time(element.update.sparql)


def test_zone_of_an_input():
    assert_meanings(lambda zone: measure_offset(convert_message("2026-07-01T12:00:00", zone=zone)), ZONES)


def test_zone_of_an_output():
    def format_noon(zone):
        template = TemplateParser("outputs.a", zone, ["at"]).parse("body", "${at|localtime}")
        text = template.fill(lambda each: each.read_text({"at": {"type": "literal", "value": NOON.isoformat()}}))
        return -measure_offset(datetime.fromisoformat(f"{text[:19]}Z"))

    assert_meanings(format_noon, ZONES)


@pytest.mark.slow
def test_zone_of_a_history_request(site):
    def find_start_of_day(zone):
        response = get_history(site, "h", key=f"{EX}noon", every="1d", timezone=zone)
        if response.status_code == 400:
            return REFUSED
        start = find_time(response.text).astimezone(UTC)
        return (NOON - start - timedelta(hours=12)) / timedelta(minutes=1) % 1440

    assert_meanings(find_start_of_day, {zone: each if each == REFUSED else each % 1440 for zone, each in ZONES.items()})


@pytest.mark.slow
def test_zone_option_of_points(site):
    def print_noon(zone):
        time = find_time(
            run_command(site, "points", "h", f"--key={EX}noon", "--format=csv", "--local-times", f"--timezone={zone}")
        )
        return REFUSED if time == REFUSED else time.utcoffset() / timedelta(minutes=1)

    assert_meanings(print_noon, ZONES)


def test_zone_of_a_mapping(run_import):
    def read_noon(zone):
        (quads,) = run_import([("2026-07-01 12:00", "")], time_settings=f'zone = "{zone}"')
        return measure_offset(find_result_time(quads))

    assert_meanings(read_noon, IMPORT_ZONES)


def test_zone_column_of_a_mapping(run_import):
    rows = run_import([("2026-07-01 12:00", zone) for zone in IMPORT_ZONES], time_settings='zone = { column = "zone" }')
    assert dict(zip(IMPORT_ZONES, map(measure_offset, map(find_result_time, rows)), strict=True)) == IMPORT_ZONES


def test_times_of_an_input():
    assert_meanings(convert_message, TIMES)


def test_times_of_a_history_request(site):
    def find_first_point(text):
        response = get_history(site, "h", key=f"{EX}s", from_=text)
        return REFUSED if response.status_code == 400 else find_time(str(parse_rows(response)[0]))

    assert_meanings(find_first_point, TIMES)


@pytest.mark.parametrize("words", ["archive query --from", "restore --at", "journal search --since"])
def test_times_of_options(words):
    *names, option = words.split()
    command = reduce(lambda group, name: group.get_command(Context(group), name), names, cli)
    (parameter,) = (each for each in command.params if option in each.opts)

    def convert(text):
        time = parameter.process_value(Context(command), text)
        return time if isinstance(time, datetime) else datetime.fromtimestamp(time / 1000, UTC)

    assert_meanings(convert, TIMES)


@pytest.mark.slow
def test_times_of_points(site):
    def find_first_point(text):
        output = run_command(site, "points", "h", f"--key={EX}s", "--format=csv", f"--from={text}")
        return REFUSED if output == REFUSED else find_time(output.splitlines()[1])

    assert_meanings(find_first_point, TIMES)


def test_times_of_an_import(run_import):
    rows = run_import([(text, "") for text in IMPORT_TIMES])
    assert dict(zip(IMPORT_TIMES, map(find_result_time, rows), strict=True)) == IMPORT_TIMES


def test_patterns_of_an_input():
    expected = {case: find_time(time) for case, time in PATTERNS.items()}
    assert_meanings(lambda case: convert_message(case[1], times=[case[0]], zone="UTC"), expected)


@pytest.mark.slow
def test_patterns_of_an_import(run_import):
    def read_time(case):
        (quads,) = run_import([(case[1], "")], time_settings=f'formats = ["{case[0]}"]\nzone = "UTC"')
        return find_result_time(quads)

    assert_meanings(read_time, {case: find_time(time) for case, time in IMPORT_PATTERNS.items()})
