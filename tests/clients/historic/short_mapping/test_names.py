"""Tests of resolving resource names in a short mapping."""

from __future__ import annotations

import pytest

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
from triplewire.clients.historic.short_mapping.units import UNIT_IRI_BY_SYMBOL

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
def test_string_resolves_to_constant_iri_with_last_segment_as_key(text, iri, key):
    assert parse_sensor_name(text) == ResourceIriSpec(ConstantTerm(iri), (key,))


def test_column_name_gives_iri_below_base_and_kind():
    column = SourceFieldReference("station")
    assert parse_sensor_name({"column": "station"}) == ResourceIriSpec(
        StringTemplate((BASE + "sensor/", column)), (column,)
    )


def test_iri_column_is_used_unchanged():
    assert parse_sensor_name({"iri": "s"}) == ResourceIriSpec(
        SourceFieldReference("s"), (SourceFieldReference("s"),)
    )


def test_template_resolves_against_base_or_prefix_with_columns_as_key():
    a, b = SourceFieldReference("a"), SourceFieldReference("b")
    assert parse_sensor_name({"template": "x/{a}-{b}"}) == ResourceIriSpec(
        StringTemplate((BASE + "x/", a, "-", b)), (a, "/", b)
    )
    assert parse_sensor_name({"template": "ex:{a}"}) == ResourceIriSpec(
        StringTemplate((BASE + "vocabulary#", a)), (a,)
    )
    assert parse_sensor_name({"template": "{a}"}) == ResourceIriSpec(StringTemplate((BASE, a)), (a,))


def test_names_table_gives_lookup_with_column_as_key():
    column = SourceFieldReference("kind")
    result = parse_sensor_name({"column": "kind", "names": {"t": "ex:temperature", "rh": "humidity"}})
    table = (("t", BASE + "vocabulary#temperature"), ("rh", BASE + "humidity"))
    assert result == ResourceIriSpec(LookupTableExpression(column, table), (column,))


def test_unit_symbols_resolve_as_constants_and_in_lookups():
    degrees = "http://qudt.org/vocab/unit/DEG_C"
    assert parse_sensor_name("°C", UNIT_IRI_BY_SYMBOL).iri_expression == ConstantTerm(degrees)
    assert parse_sensor_name("unit:DEG_C", UNIT_IRI_BY_SYMBOL).iri_expression == ConstantTerm(degrees)
    result = parse_sensor_name(
        {"column": "u", "names": {"Grad": "unit:DEG_C"}}, UNIT_IRI_BY_SYMBOL
    ).iri_expression
    assert isinstance(result, LookupTableExpression)
    table = dict(result.table)
    assert table["°C"] == table["Grad"] == degrees


@pytest.mark.parametrize(
    ("value", "known", "problem"),
    [
        ("exx:a", None, "the prefix exx: is not known; did you mean ex"),
        ("a b", None, "'https://example.org/a b' is not an IRI"),
        (5, None, "must be a text or a table, and is 5"),
        ({"column": "a", "template": "{b}"}, None, "must have one of column, template and iri"),
        ({}, None, "must have one of column, template and iri"),
        ({"template": "a"}, None, "has no column in it"),
        ({"template": "{a"}, None, "is not a valid template"),
        ("°c", UNIT_IRI_BY_SYMBOL, "'°c' is not known; did you mean"),
    ],
)
def test_invalid_name_raises_problem_with_its_cause(value, known, problem):
    with pytest.raises(MappingProblem, match=problem):
        parse_sensor_name(value, known)


def test_unknown_key_and_invalid_lookup_entry_are_both_recorded():
    with pytest.raises(
        MappingError, match=r"sensor\.colum: is not a valid key; did you mean column"
    ) as raised:
        parse_sensor_name({"column": "a", "colum": "b", "names": {"x": "q:x"}})
    assert "sensor.names.x: the prefix q: is not known" in str(raised.value)


def test_missing_name_is_recorded_and_replaced_by_placeholder():
    problems = MappingProblemCollector("f.toml")
    assert RESOLVER.parse_iri_setting(ConfigTable({}, "", problems), "sensor") is PARSE_ERROR_PLACEHOLDER_IRI
    with pytest.raises(MappingError, match="sensor: is missing"):
        problems.raise_if_any()


def test_json_path_must_select_a_single_value():
    """Several values would give one observation several results."""
    names = ResourceIriResolver(BASE, DEFAULT_PREFIXES, MappingSource("a.json", "a.json", "json", "$[*]"))
    assert names.parse_field_reference("$.a.b") == SourceFieldReference("$.a.b", ("a", "b"))
    with pytest.raises(MappingProblem, match="names several values"):
        names.parse_field_reference("$.a[*]")
    with pytest.raises(MappingProblem, match="is empty"):
        names.parse_field_reference("")
