"""Tests of resolving resource names in a short mapping."""

from __future__ import annotations

import pytest

from triplewire.broker.values.units import UNIT_IRI_BY_SYMBOL
from triplewire.clients.historic.errors import MappingError, MappingProblem, MappingProblemCollector
from triplewire.clients.historic.plan import (
    ConstantTerm,
    LookupTableExpression,
    MappingSource,
    SourceFieldReference,
    StringTemplate,
)
from triplewire.clients.historic.short_mapping.names import (
    DEFAULT_PREFIXES,
    PARSE_ERROR_PLACEHOLDER_IRI,
    ResourceIriResolver,
    ResourceIriSpec,
)
from triplewire.clients.historic.short_mapping.table import ConfigTable

BASE = "https://example.org/"
RESOLVER = ResourceIriResolver(
    BASE, DEFAULT_PREFIXES | {"ex": "https://example.org/vocabulary#"}, MappingSource("a.csv", "a.csv", "csv")
)


def parse_sensor_name(value, known=None) -> ResourceIriSpec:
    problems = MappingProblemCollector("f.toml")
    result = RESOLVER.parse_iri_setting(ConfigTable({"sensor": value}, "", problems), "sensor", known)
    problems.raise_if_any()
    return result


@pytest.mark.parametrize(
    ("text", "iri", "key"),
    [
        ("sensor/roof", BASE + "sensor/roof", "roof"),
        ("ex:temperature", BASE + "vocabulary#temperature", "temperature"),
        ("https://other.org/a/b", "https://other.org/a/b", "b"),
        ("urn:sensor:1", "urn:sensor:1", "1"),
        ("unit:DEG_C", "http://qudt.org/vocab/unit/DEG_C", "DEG_C"),
        ("sensor/größe", BASE + "sensor/größe", "gr%C3%B6%C3%9Fe"),
    ],
)
def test_sensor_given_as_string_resolves_to_constant_iri_identified_by_its_last_segment(text, iri, key):
    assert parse_sensor_name(text) == ResourceIriSpec(ConstantTerm(iri), (key,))


def test_sensor_given_as_column_gives_iri_template_of_base_sensor_and_cell_value():
    column = SourceFieldReference("station", is_id=True)
    assert parse_sensor_name({"column": "station"}) == ResourceIriSpec(
        StringTemplate((BASE + "sensor/", column)), (column,)
    )


def test_sensor_given_as_iri_column_uses_the_cell_value_as_its_iri():
    column = SourceFieldReference("s", is_id=True)
    assert parse_sensor_name({"iri": "s"}) == ResourceIriSpec(column, (column,))


def test_sensor_iri_template_is_resolved_against_the_base_iri_or_its_prefix():
    a, b = SourceFieldReference("a", is_id=True), SourceFieldReference("b", is_id=True)
    assert parse_sensor_name({"template": "x/{a}-{b}"}) == ResourceIriSpec(
        StringTemplate((BASE + "x/", a, "-", b)), (a, "/", b)
    )
    assert parse_sensor_name({"template": "ex:{a}"}) == ResourceIriSpec(StringTemplate((BASE + "vocabulary#", a)), (a,))
    assert parse_sensor_name({"template": "{a}"}) == ResourceIriSpec(StringTemplate((BASE, a)), (a,))


def test_names_setting_gives_a_lookup_table_from_cell_values_to_iris():
    column = SourceFieldReference("kind")
    result = parse_sensor_name({"column": "kind", "names": {"t": "ex:temperature", "rh": "humidity"}})
    table = (("t", BASE + "vocabulary#temperature"), ("rh", BASE + "humidity"))
    assert result == ResourceIriSpec(LookupTableExpression(column, table), (column,))


def test_unit_symbol_resolves_to_qudt_iri_both_as_constant_and_as_cell_value():
    degrees = "http://qudt.org/vocab/unit/DEG_C"
    assert parse_sensor_name("°C", UNIT_IRI_BY_SYMBOL).iri_expression == ConstantTerm(degrees)
    assert parse_sensor_name("unit:DEG_C", UNIT_IRI_BY_SYMBOL).iri_expression == ConstantTerm(degrees)
    result = parse_sensor_name({"column": "u", "names": {"Grad": "unit:DEG_C"}}, UNIT_IRI_BY_SYMBOL).iri_expression
    assert isinstance(result, LookupTableExpression)
    table = dict(result.table)
    assert table["°C"] == table["Grad"] == degrees


@pytest.mark.parametrize(
    ("value", "known", "problem"),
    [
        ("exx:a", None, "the prefix exx: is not known; did you mean ex"),
        ("a b", None, "'https://example.org/a b' is not an IRI"),
        (5, None, "must be a string or a table, not 5"),
        ({"column": "a", "template": "{b}"}, None, "must have one of column, template and iri"),
        ({}, None, "must have one of column, template and iri"),
        ({"template": "a"}, None, "refers to no column"),
        ({"template": "{a"}, None, "is not a valid template"),
        ("°c", UNIT_IRI_BY_SYMBOL, "'°c' is not known; did you mean"),
    ],
)
def test_invalid_iri_setting_raises_an_error_with_its_cause(value, known, problem):
    with pytest.raises(MappingProblem, match=problem):
        parse_sensor_name(value, known)


def test_unknown_key_and_invalid_lookup_entry_are_reported_in_one_error():
    with pytest.raises(MappingError, match=r"sensor\.colum: is not a valid key; did you mean column") as raised:
        parse_sensor_name({"column": "a", "colum": "b", "names": {"x": "q:x"}})
    assert "sensor.names.x: the prefix q: is not known" in str(raised.value)


def test_missing_sensor_setting_is_reported_and_parsed_as_a_placeholder_iri():
    problems = MappingProblemCollector("f.toml")
    assert RESOLVER.parse_iri_setting(ConfigTable({}, "", problems), "sensor") is PARSE_ERROR_PLACEHOLDER_IRI
    with pytest.raises(MappingError, match="sensor: is missing"):
        problems.raise_if_any()


def test_json_path_must_select_a_single_value():
    """Several values would give one observation several results."""
    names = ResourceIriResolver(BASE, DEFAULT_PREFIXES, MappingSource("a.json", "a.json", "json", "$[*]"))
    assert names.parse_field_reference("$.a.b") == SourceFieldReference("$.a.b", ("a", "b"))
    with pytest.raises(MappingProblem, match="matches several values"):
        names.parse_field_reference("$.a[*]")
    with pytest.raises(MappingProblem, match="is empty"):
        names.parse_field_reference("")
