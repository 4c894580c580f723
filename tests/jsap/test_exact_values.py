"""Python values that remember the literal from which they were read."""

from __future__ import annotations

import copy
import json
import pickle
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal

import numpy as np
import pandas as pd
import pyoxigraph as ox
import pytest

from triplewire.broker.values.namespaces import XSD
from triplewire.jsap.call_values import encode_call_values
from triplewire.jsap.terms import ForcedBinding, format_term
from triplewire.jsap.values import to_python_value

INSTANT = "2026-12-24T10:00:00.123456789Z"
THIRD = "0." + "3" * 28


def literal(text, datatype):
    return ox.Literal(text, datatype=ox.NamedNode(XSD + datatype))


def format_value(value, datatype=None):
    return format_term(value, ForcedBinding(datatype=datatype and XSD + datatype), {})


@pytest.mark.parametrize(
    ("text", "datatype", "expected"),
    [
        (INSTANT, "dateTime", datetime(2026, 12, 24, 10, 0, 0, 123456, UTC)),
        (
            "2026-12-24T23:59:59.9999999-05:00",
            "dateTimeStamp",
            datetime(2026, 12, 25, 4, 59, 59, 999999, UTC),
        ),
        ("10:00:00.000000001", "time", time(10)),
        ("2026-12-24Z", "date", date(2026, 12, 24)),
        ("2026-12-24-05:00", "date", date(2026, 12, 24)),
        ("-P1DT1M0.123456789S", "dayTimeDuration", -timedelta(days=1, seconds=60, microseconds=123456)),
        ("P1DT2H", "duration", timedelta(days=1, hours=2)),
        (THIRD, "decimal", Decimal(THIRD)),
        ("5", "int", 5),
        ("18446744073709551615", "unsignedLong", 2**64 - 1),
        ("2026-12-24T10:00:00Z", "dateTimeStamp", datetime(2026, 12, 24, 10, tzinfo=UTC)),
    ],
)
def test_value_read_from_a_literal_equals_plain_python_value_and_serializes_losslessly(text, datatype, expected):
    original = literal(text, datatype)
    value = to_python_value(original)
    for each in (value, copy.copy(value), copy.deepcopy(value), pickle.loads(pickle.dumps(value))):
        assert isinstance(each, type(expected))
        assert (each, hash(each)) == (expected, hash(expected))
        assert format_value(each) == format_value(each, datatype) == str(original)
        assert json.loads(encode_call_values({"v": each}))["v"]["datatype"] == original.datatype.value
        assert (each.value, each.datatype) == (original.value, original.datatype)


def test_value_derived_from_a_parsed_time_is_not_serialized_as_the_original_literal():
    """Otherwise a changed time would be bound as the old one."""
    instant, day = (
        to_python_value(literal(INSTANT, "dateTime")),
        to_python_value(literal("2026-12-24Z", "date")),
    )
    for value, text, datatype in [
        (instant + timedelta(hours=1), "2026-12-24T11:00:00.123456Z", "dateTime"),
        (instant.replace(microsecond=0), "2026-12-24T10:00:00Z", "dateTime"),
        (day.replace(day=1), "2026-12-01", "date"),
        (to_python_value(literal("PT1H", "duration")) * 2, "P0DT7200S", "dayTimeDuration"),
    ]:
        assert format_value(value) == format_value(copy.copy(value)) == str(literal(text, datatype))


def test_integer_of_a_derived_datatype_takes_a_declared_datatype_and_computes_as_an_int():
    count = to_python_value(literal("5", "int"))
    assert format_value(count, "long") == str(literal("5", "long"))
    assert format_value(count, "double") == str(literal("5.0", "double"))
    assert format_value(count + 1) == str(literal("6", "integer"))
    assert (str(count), json.dumps(count), pd.Series([count]).dtype) == ("5", "5", np.int64)


def test_nanosecond_datetime_is_serialized_as_the_datatype_that_the_binding_declares():
    """The nanoseconds are kept where the declared datatype has room for them."""
    instant = to_python_value(literal(INSTANT, "dateTime"))
    assert format_value(instant, "dateTimeStamp") == str(literal(INSTANT, "dateTimeStamp"))
    assert format_value(instant, "date") == str(literal("2026-12-24", "date"))


@pytest.mark.parametrize(
    ("value", "text", "datatype"),
    [
        (np.datetime64(INSTANT[:-1]), INSTANT[:-1], "dateTime"),
        (pd.Timestamp(INSTANT), INSTANT, "dateTime"),
        (np.timedelta64(-1_000_000_001, "ns"), "-P0DT1.000000001S", "dayTimeDuration"),
        (pd.Timedelta(-1_000_000_001), "-P0DT1.000000001S", "dayTimeDuration"),
    ],
)
def test_numpy_and_pandas_times_keep_their_nanoseconds_when_serialized_as_literals(value, text, datatype):
    """A cell of a DataFrame can be bound to a variable."""
    assert format_value(value) == str(literal(text, datatype))


def test_datetime_and_duration_read_from_literals_stay_equal_in_a_pandas_series():
    """The attribute `value` does not make pandas take them for its own types."""
    values = [to_python_value(literal(INSTANT, "dateTime")), to_python_value(literal("PT1H", "duration"))]
    assert [pd.Series([value])[0] for value in values] == values
