"""Tests of the text and JSON forms of a mapping report."""

from __future__ import annotations

import json

from triplewire.clients.historic.parts.report import MappingReport, SensorObservationSummary, find_time_jumps


def sensor_coverage(number):
    return SensorObservationSummary(
        f"http://e/s{number}", 1000 - number, None if number else "2020-01-01T00:00:00Z", None
    )


FULL_REPORT = MappingReport(
    rows=12_345,
    quads=60_000,
    observations=12_000,
    rejected=45,
    duplicates=7,
    reasons={"bad number": 40, "impossible time": 6},
    first="2020-01-01T00:00:00Z",
    last="2026-01-01T00:00:00.5Z",
    sensor_count=25,
    sensors=tuple(sensor_coverage(number) for number in range(25)),
    quarantine="out/quarantine",
    parts=3,
    bytes=1_000_000,
)


def test_text_report_aligns_columns_and_lists_at_most_twenty_sensors():
    lines = FULL_REPORT.to_text().splitlines()
    assert lines[:9] == [
        "rows in                12,345",
        "quads out              60,000",
        "observations           12,000",
        "duplicates                  7",
        "rejected rows              45",
        "  bad number               40",
        "  impossible time           6",
        "quarantine     out/quarantine",
        "time           2020-01-01T00:00:00Z to 2026-01-01T00:00:00.5Z",
    ]
    assert lines[9:12] == [
        "sensors                    25",
        "       1,000  2020-01-01T00:00:00Z to -  http://e/s0",
        "         999  - to -  http://e/s1",
    ]
    assert lines[-1] == "  and 5 more"
    assert len(lines) == 10 + 20 + 1


def test_text_report_omits_empty_sections():
    assert MappingReport(1, 2, 0, 0, 0).to_text().splitlines() == [
        "rows in                     1",
        "quads out                   2",
        "observations                0",
        "duplicates                  0",
        "rejected rows               0",
    ]


def test_json_report_has_every_field():
    document = json.loads(FULL_REPORT.to_json())
    assert document == FULL_REPORT.to_dict() | {
        "sensors": list(document["sensors"]),
        "notes": [],
        "doubts": [],
        "unused_columns": [],
        "jumps": [],
        "properties": [],
    }
    assert document["reasons"] == {"bad number": 40, "impossible time": 6}
    assert document["sensors"][0] == {
        "sensor": "http://e/s0",
        "observations": 1000,
        "first": "2020-01-01T00:00:00Z",
        "last": None,
    }
    assert set(document) == set(MappingReport.__slots__)


def test_step_of_a_month_is_a_jump_only_in_denser_data():
    assert find_time_jumps([0, 1, 124, 125]) == (("1970-01-01", "1970-02-01"),)
    assert find_time_jumps([0, 124, 236]) == ()
