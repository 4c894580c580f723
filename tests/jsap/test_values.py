"""Conversion of RDF terms to Python values."""

from __future__ import annotations

import copy
import json
import pickle
import sqlite3
from contextlib import closing
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal

import numpy as np
import pyoxigraph as ox
import pytest
import yaml
from hypothesis import example, given
from hypothesis import strategies as st

from triplewire.broker.values.namespaces import XSD
from triplewire.jsap.exact_values import ExactFloat, ExactInteger
from triplewire.jsap.lexical import to_lexical_form
from triplewire.jsap.values import Iri, Text, convert_rdflib_or_numpy_value, to_python_value


def literal(text, datatype):
    return ox.Literal(text, datatype=ox.NamedNode(XSD + datatype))


@pytest.mark.parametrize(
    ("term", "value"),
    [
        (literal("21.50", "decimal"), Decimal("21.50")),
        (literal("5", "integer"), 5),
        (literal("5", "unsignedByte"), ExactInteger(5)),
        (literal("1.5", "float"), ExactFloat(1.5)),
        (literal("1", "boolean"), True),
        (literal("2026-12-24T10:00:00", "dateTime"), datetime(2026, 12, 24, 10)),  # noqa: DTZ001
        (literal("2026-12-24T10:00:00.5Z", "dateTime"), datetime(2026, 12, 24, 10, 0, 0, 500_000, UTC)),
        (literal("2026-12-24", "date"), date(2026, 12, 24)),
        (literal("10:30:00", "time"), time(10, 30)),
        (literal("-PT5M0.5S", "dayTimeDuration"), timedelta(seconds=-300.5)),
        (literal("P1DT2H", "dayTimeDuration"), timedelta(days=1, hours=2)),
        (ox.Literal("ciao"), "ciao"),
        (ox.Literal("ciao", language="it"), Text("ciao", "it")),
        (ox.NamedNode("urn:a"), Iri("urn:a")),
    ],
)
def test_term_converts_to_the_matching_python_type(term, value):
    converted = to_python_value(term)
    assert (type(converted), converted) == (type(value), value)


@pytest.mark.parametrize(
    "term",
    [
        literal("warm", "decimal"),
        literal("P1M", "duration"),
        literal("-0044-03-15T12:00:00", "dateTime"),
        literal("2026-12-24T24:00:00", "dateTime"),
        literal("2026", "gYear"),
        ox.BlankNode("b"),
    ],
)
def test_term_without_python_equivalent_is_returned_unchanged(term):
    assert to_python_value(term) == term


@given(
    st.integers(-(2**63), 2**63 - 1)
    | st.floats(allow_nan=False)
    | st.booleans()
    | st.decimals(-(10**20), 10**20, places=6)
    | st.dates()
    | st.datetimes(timezones=st.just(UTC) | st.none())
    | st.times()
    | st.timedeltas()
)
@example(datetime(2400, 1, 1, tzinfo=UTC))
def test_python_value_survives_a_round_trip_through_a_literal(value):
    text, datatype = to_lexical_form(value, None)
    converted = to_python_value(ox.Literal(text, datatype=ox.NamedNode(datatype)))
    assert (type(converted), converted) == (type(value), value)


def test_iri_and_text_equal_strings_and_survive_copying():
    for value in (Iri("urn:a"), Text("ciao", "it")):
        assert value == str(value)
        for other in (copy.deepcopy(value), pickle.loads(pickle.dumps(value))):
            assert (type(other), repr(other)) == (type(value), repr(value))
    assert copy.copy(Text("ciao", "it")).language == "it"


def test_numpy_times_convert_exactly_or_are_rejected():
    assert convert_rdflib_or_numpy_value(np.datetime64("2026-12-24")) == date(2026, 12, 24)
    assert convert_rdflib_or_numpy_value(np.timedelta64(5, "m")) == timedelta(minutes=5)
    for value in (np.datetime64("NaT", "s"), np.timedelta64(1, "ps")):
        with pytest.raises(ValueError, match=r"NaT|nanosecond"):
            convert_rdflib_or_numpy_value(value)


def pass_through_sqlite(value):
    with closing(sqlite3.connect(":memory:")) as database:
        return database.execute("SELECT ?", [value]).fetchone()


@pytest.mark.filterwarnings("ignore:The default date.* adapter is deprecated")
@pytest.mark.parametrize("write", [pass_through_sqlite, json.dumps, yaml.safe_dump, yaml.dump])
@pytest.mark.parametrize(
    ("term", "plain"),
    [
        (literal("7", "int"), 7),
        (literal("1.5", "float"), 1.5),
        (literal("0.1234567890123456789012", "decimal"), Decimal("0.1234567890123456789012")),
        (literal("2024-05-06T07:08:09Z", "dateTimeStamp"), datetime(2024, 5, 6, 7, 8, 9, tzinfo=UTC)),
        (literal("07:08:09.123456789Z", "time"), time(7, 8, 9, 123456, tzinfo=UTC)),
        (literal("2024-05-06+02:00", "date"), date(2024, 5, 6)),
        (literal("P1DT2.5S", "duration"), timedelta(days=1, seconds=2.5)),
        (ox.NamedNode("urn:x"), "urn:x"),
        (ox.Literal("Haus", language="de"), "Haus"),
    ],
)
def test_other_libraries_treat_a_value_like_a_plain_one(write, term, plain):
    value = to_python_value(term)
    assert type(value) is not type(plain)
    try:
        expected = write(plain)
    except (TypeError, sqlite3.ProgrammingError, yaml.YAMLError) as error:
        with pytest.raises(type(error)):
            write(value)
    else:
        assert write(value) == expected
