"""Tests of the time and value formats of a short mapping."""

from __future__ import annotations

import pytest

from triplewire.clients.historic.errors import MappingError, Problems
from triplewire.clients.historic.plan import Moment, Number
from triplewire.clients.historic.short_mapping.observations import (
    read_moment,
    read_value,
)
from triplewire.clients.historic.short_mapping.table import Table

XSD = "http://www.w3.org/2001/XMLSchema#"


def parse_table(parse, **values):
    problems = Problems("f.toml")
    result = parse(Table(values, "time", problems))
    problems.raise_if_any()
    return result


@pytest.mark.parametrize(
    ("values", "expected"),
    [
        ({}, Moment((), "UTC")),
        ({"formats": "iso"}, Moment((), "UTC")),
        (
            {"formats": "dd.MM.yyyy HH:mm", "zone": "Europe/Berlin"},
            Moment(("dd.MM.yyyy HH:mm",), "Europe/Berlin"),
        ),
        ({"formats": ["epoch_s", "yyyy-MM-dd'T'HH"]}, Moment(("epoch_s", "yyyy-MM-dd'T'HH"), "UTC")),
    ],
)
def test_time_format_defaults_to_iso_8601_in_utc(values, expected):
    assert parse_table(read_moment, **values) == expected


@pytest.mark.parametrize(
    ("values", "problem"),
    [
        ({"zone": "Europe/Atlantis"}, "zone: 'Europe/Atlantis' is not a time zone"),
        ({"zone": "../etc"}, "is not a time zone"),
        ({"formats": "yyyy-MM-ddTHH:mm"}, "formats: .* is not a valid pattern"),
        ({"formats": ""}, "is not a valid pattern"),
        ({"formats": ["iso", "yyyy"]}, "cannot be combined"),
    ],
)
def test_invalid_zone_or_time_pattern_is_reported(values, problem):
    with pytest.raises(MappingError, match=problem):
        parse_table(read_moment, **values)


@pytest.mark.parametrize(
    ("values", "expected"),
    [
        ({}, (XSD + "double", Number())),
        ({"datatype": "decimal", "decimal": ",", "grouping": "."}, (XSD + "decimal", Number(",", "."))),
        ({"datatype": "integer", "grouping": " "}, (XSD + "integer", Number(".", " "))),
        ({"datatype": "boolean"}, (XSD + "boolean", None)),
        ({"datatype": "string"}, (None, None)),
    ],
)
def test_only_numeric_datatypes_get_a_number_format(values, expected):
    assert parse_table(read_value, **values) == expected


@pytest.mark.parametrize(
    ("values", "problem"),
    [
        ({"datatype": "float"}, "datatype: must be one of"),
        ({"decimal": ",,"}, "decimal: must be one separator"),
        ({"decimal": "-"}, "decimal: must be one separator"),
        ({"decimal": ",", "grouping": ","}, "grouping: can't be ','"),
    ],
)
def test_invalid_datatype_or_separator_is_reported_by_key(values, problem):
    with pytest.raises(MappingError, match=problem):
        parse_table(read_value, **values)
