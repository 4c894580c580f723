"""The resolution of SenML packs, with the cases of RFC 8428, 5.1."""

from __future__ import annotations

import json
from datetime import UTC, datetime
from decimal import Decimal

import pytest

from triplewire.gates.connectors.conversion.senml import resolve_senml_records

ARRIVAL = datetime(2026, 10, 25, 1, 31, tzinfo=UTC)
DEVICE = "urn:dev:ow:10e2073a01080063"


def resolve(pack, *fields):
    records = resolve_senml_records(json.loads(json.dumps(pack), parse_float=Decimal), ARRIVAL, 1000)
    values = [[record.get(name) for name in fields] for _, record in records]
    return [tuple(float(value) if isinstance(value, Decimal) else value for value in row) for row in values]


def test_record_without_a_time_was_measured_on_arrival():
    """5.1.1"""
    pack = [{"n": DEVICE, "u": "Cel", "v": 23.1}]
    assert resolve(pack, "n", "u", "v", "t") == [(DEVICE, "Cel", 23.1, "2026-10-25T01:31:00Z")]


def test_records_are_sorted_by_time_and_otherwise_keep_their_order():
    """5.1.2"""
    pack = [
        {"bn": "d:", "bt": 1.276020076001e9, "bu": "A", "bver": 5, "n": "voltage", "u": "V", "v": 120.1},
        {"n": "current", "t": -5, "v": 1.2},
        {"n": "current", "t": -1, "v": 1.6},
        {"n": "current", "v": 1.7},
    ]
    assert resolve(pack, "n", "u", "v", "t") == [
        ("d:current", "A", 1.2, "2010-06-08T18:01:11.001Z"),
        ("d:current", "A", 1.6, "2010-06-08T18:01:15.001Z"),
        ("d:voltage", "V", 120.1, "2010-06-08T18:01:16.001Z"),
        ("d:current", "A", 1.7, "2010-06-08T18:01:16.001Z"),
    ]


def test_base_name_unit_and_time_apply_to_later_records():
    """5.1.3 and 5.1.4"""
    pack = [
        {"bn": DEVICE, "bt": 1.320067464e9, "bu": "%RH", "v": 20},
        {"u": "lon", "v": 24.30621},
        {"t": 60, "v": 20.3},
        {"u": "%EL", "t": 150, "v": 98},
    ]
    assert resolve(pack, "n", "u", "v", "t") == [
        (DEVICE, "%RH", 20, "2011-10-31T13:24:24Z"),
        (DEVICE, "lon", 24.30621, "2011-10-31T13:24:24Z"),
        (DEVICE, "%RH", 20.3, "2011-10-31T13:25:24Z"),
        (DEVICE, "%EL", 98, "2011-10-31T13:26:54Z"),
    ]


def test_base_value_or_sum_without_its_field_counts_alone():
    """4.5.4"""
    assert resolve([{"bn": "d:", "bv": 20, "n": "a"}, {"n": "b", "v": 1}], "n", "v", "s") == [
        ("d:a", 20, None),
        ("d:b", 21, None),
    ]
    assert resolve([{"bs": 100, "n": "a"}, {"n": "b", "v": 1, "s": 5}], "v", "s") == [(None, 100), (1, 105)]


def test_record_with_another_kind_of_value_gets_no_number():
    """5.1.5"""
    pack = [
        {"bv": 20, "bs": 1, "n": "label", "vs": "Machine Room"},
        {"n": "open", "vb": False},
        {"n": "reader", "vd": "aGkgCg"},
    ]
    assert resolve(pack, "v", "s", "vs", "vb", "vd") == [
        (None, None, "Machine Room", None, None),
        (None, None, None, False, None),
        (None, None, None, None, "aGkgCg"),
    ]


def test_record_with_only_base_fields_is_no_measurement():
    """5.1.7"""
    assert resolve([{"bn": f"{DEVICE}:", "bv": 20}, {"n": "temp", "v": 3.1}], "n", "v") == [(f"{DEVICE}:temp", 23.1)]


@pytest.mark.parametrize(
    ("time", "expected"),
    [(2**28, "1978-07-04T21:24:16Z"), (0.02, "2026-10-25T01:31:00.02Z"), (-60, "2026-10-25T01:30:00Z")],
)
def test_small_times_are_relative(time, expected):
    """4.5.3"""
    assert resolve([{"n": "a", "v": 1, "t": time}], "t") == [(expected,)]


@pytest.mark.parametrize(
    ("pack", "reason"),
    [
        ([{"n": "a", "v": 1, "vs": "1"}], "one value"),
        ([{"n": "a", "vb": "false"}], "field vb"),
        ([{"bver": 5, "n": "a", "v": 1}, {"bver": 6, "n": "a", "v": 1}], "same version"),
        ([{"bver": 0, "n": "a", "v": 1}], "version 0"),
        ([{"n": "a", "v": 1, "t": -(10**11)}], "seconds"),
    ],
)
def test_invalid_pack_is_refused(pack, reason):
    with pytest.raises(ValueError, match=reason):
        resolve(pack)
