"""Tests of the time and value formats of a short mapping."""

from __future__ import annotations

import pytest

from triplewire.clients.historic.errors import MappingError, MappingProblemCollector
from triplewire.clients.historic.plan import NumberFormat, TimeFormat
from triplewire.clients.historic.short_mapping.observations import parse_time_format, parse_value_format
from triplewire.clients.historic.short_mapping.table import ConfigTable

XSD = "http://www.w3.org/2001/XMLSchema#"


def parse_table(parse, **values):
    problems = MappingProblemCollector("f.toml")
    result = parse(ConfigTable(values, "time", problems))
    problems.raise_if_any()
    return result


@pytest.mark.parametrize(
    ("values", "expected"),
    [
        ({}, TimeFormat(needs_offset=True)),
        ({"formats": "iso", "zone": "UTC"}, TimeFormat((), "UTC")),
        (
            {"formats": "dd.MM.yyyy HH:mm", "zone": "Europe/Berlin"},
            TimeFormat(("dd.MM.yyyy HH:mm",), "Europe/Berlin"),
        ),
        ({"formats": ["epoch_s", "yyyy-MM-dd'T'HH"]}, TimeFormat(("epoch_s", "yyyy-MM-dd'T'HH"), needs_offset=True)),
    ],
)
def test_time_format_defaults_to_iso_8601_with_an_offset(values, expected):
    assert parse_table(parse_time_format, **values) == expected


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
        parse_table(parse_time_format, **values)


@pytest.mark.parametrize(
    ("values", "expected"),
    [
        ({}, (XSD + "double", NumberFormat())),
        ({"datatype": "decimal", "decimal": ",", "grouping": "."}, (XSD + "decimal", NumberFormat(",", "."))),
        ({"datatype": "integer", "grouping": " "}, (XSD + "integer", NumberFormat(".", " "))),
        ({"datatype": "boolean"}, (XSD + "boolean", None)),
        ({"datatype": "string"}, (None, None)),
    ],
)
def test_only_numeric_datatypes_get_a_number_format(values, expected):
    assert parse_table(parse_value_format, **values) == expected


@pytest.mark.parametrize(
    ("values", "problem"),
    [
        ({"datatype": "float"}, "datatype: must be one of"),
        ({"decimal": ",,"}, "decimal: must be one separator"),
        ({"decimal": "-"}, "decimal: must be one separator"),
        ({"decimal": ",", "grouping": ","}, "grouping: can't be ','"),
    ],
)
def test_invalid_datatype_or_separator_raises_mapping_error_that_names_its_key(values, problem):
    with pytest.raises(MappingError, match=problem):
        parse_table(parse_value_format, **values)
