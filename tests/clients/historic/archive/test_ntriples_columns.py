"""Tests of parsing N-Triples terms in Spark columns."""

from __future__ import annotations

from datetime import UTC, datetime

import pytest
from pyspark.sql import functions as F

from triplewire.clients.historic.archive.slices import (
    format_iri_term,
    parse_number_literal,
    parse_time_literal,
)

XSD = "http://www.w3.org/2001/XMLSchema#"
NUMBERS = {
    f'"21.5"^^<{XSD}double>': 21.5,
    f'"-.5E1"^^<{XSD}decimal>': -5.0,
    '"7"': 7.0,
    f'"7."^^<{XSD}decimal>': 7.0,
    '"7"@en': None,
    '"7d"': None,
    '"0x7"': None,
    '" 7"': None,
    '"1e999"': None,
    f'"INF"^^<{XSD}double>': None,
    "<http://example.org/7>": None,
    "_:b7": None,
}
TIMESTAMPS = {
    f'"2026-05-04T10:00:00Z"^^<{XSD}dateTime>': datetime(2026, 5, 4, 10, tzinfo=UTC),
    f'"2026-05-04T10:00:00+05:30"^^<{XSD}dateTimeStamp>': datetime(2026, 5, 4, 4, 30, tzinfo=UTC),
    f'"2026-05-04T10:00:00"^^<{XSD}dateTime>': datetime(2026, 5, 4, 10, tzinfo=UTC),
    f'"2026-05-04T10:00:00.1234567Z"^^<{XSD}dateTime>': datetime(2026, 5, 4, 10, 0, 0, 123456, tzinfo=UTC),
    f'"2026-02-30T10:00:00Z"^^<{XSD}dateTime>': None,
    f'"-2026-05-04T10:00:00Z"^^<{XSD}dateTime>': None,
    f'"2026-05-04"^^<{XSD}date>': None,
    '"2026-05-04T10:00:00Z"': None,
}


def test_only_valid_xsd_numbers_and_times_are_parsed(spark):
    rows = [(term,) for term in [*NUMBERS, *TIMESTAMPS]]
    frame = spark.createDataFrame(rows, "term string")
    term = F.col("term")
    result = frame.select(
        "term", parse_number_literal(term).alias("number"), parse_time_literal(term).alias("moment")
    ).collect()
    assert {row.term: row.number for row in result if row.term in NUMBERS} == NUMBERS
    moments = {row.term: row.moment and row.moment.astimezone(UTC) for row in result if row.term in TIMESTAMPS}
    assert moments == TIMESTAMPS


@pytest.mark.parametrize("iri", ["a b", "relative", "http://x/>", "http://x/\n", ""])
def test_invalid_iri_is_rejected(iri):
    with pytest.raises(ValueError, match="absolute IRI"):
        format_iri_term(iri)


def test_iri_term_has_angle_brackets():
    assert format_iri_term("urn:x") == "<urn:x>"
