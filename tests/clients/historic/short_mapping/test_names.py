"""Tests of resolving resource names in a short mapping."""

from __future__ import annotations

import pytest

from triplewire.clients.historic.errors import MappingError, Problem, Problems
from triplewire.clients.historic.plan import Constant, Lookup, Reference, Source, Template
from triplewire.clients.historic.short_mapping.names import (
    NOTHING,
    PREFIXES,
    Name,
    Names,
)
from triplewire.clients.historic.short_mapping.table import Table
from triplewire.clients.historic.short_mapping.units import SYMBOLS

BASE = "https://example.org/"
RESOLVER = Names(BASE, PREFIXES | {"ex": "https://example.org/vocabulary#"}, Source("a.csv", "a.csv", "csv"))


def parse_sensor_name(value, known=None) -> Name:
    problems = Problems("f.toml")
    result = RESOLVER.of(Table({"sensor": value}, "", problems), "sensor", known)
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
    assert parse_sensor_name(text) == Name(Constant(iri), (key,))


def test_column_name_gives_iri_below_base_and_kind():
    column = Reference("station")
    assert parse_sensor_name({"column": "station"}) == Name(Template((BASE + "sensor/", column)), (column,))


def test_iri_column_is_used_unchanged():
    assert parse_sensor_name({"iri": "s"}) == Name(Reference("s"), (Reference("s"),))


def test_template_resolves_against_base_or_prefix_with_columns_as_key():
    a, b = Reference("a"), Reference("b")
    assert parse_sensor_name({"template": "x/{a}-{b}"}) == Name(
        Template((BASE + "x/", a, "-", b)), (a, "/", b)
    )
    assert parse_sensor_name({"template": "ex:{a}"}) == Name(Template((BASE + "vocabulary#", a)), (a,))
    assert parse_sensor_name({"template": "{a}"}) == Name(Template((BASE, a)), (a,))


def test_names_table_gives_lookup_with_column_as_key():
    column = Reference("kind")
    result = parse_sensor_name({"column": "kind", "names": {"t": "ex:temperature", "rh": "humidity"}})
    table = (("t", BASE + "vocabulary#temperature"), ("rh", BASE + "humidity"))
    assert result == Name(Lookup(column, table), (column,))


def test_unit_symbols_resolve_as_constants_and_in_lookups():
    degrees = "http://qudt.org/vocab/unit/DEG_C"
    assert parse_sensor_name("°C", SYMBOLS).expression == Constant(degrees)
    assert parse_sensor_name("unit:DEG_C", SYMBOLS).expression == Constant(degrees)
    result = parse_sensor_name({"column": "u", "names": {"Grad": "unit:DEG_C"}}, SYMBOLS).expression
    assert isinstance(result, Lookup)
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
        ("°c", SYMBOLS, "'°c' is not known; did you mean"),
    ],
)
def test_invalid_name_raises_problem_with_its_cause(value, known, problem):
    with pytest.raises(Problem, match=problem):
        parse_sensor_name(value, known)


def test_unknown_key_and_invalid_lookup_entry_are_both_recorded():
    with pytest.raises(
        MappingError, match=r"sensor\.colum: is not a valid key; did you mean column"
    ) as raised:
        parse_sensor_name({"column": "a", "colum": "b", "names": {"x": "q:x"}})
    assert "sensor.names.x: the prefix q: is not known" in str(raised.value)


def test_missing_name_is_recorded_and_replaced_by_placeholder():
    problems = Problems("f.toml")
    assert RESOLVER.of(Table({}, "", problems), "sensor") is NOTHING
    with pytest.raises(MappingError, match="sensor: is missing"):
        problems.raise_if_any()


def test_json_path_must_select_a_single_value():
    """Several values would give one observation several results."""
    names = Names(BASE, PREFIXES, Source("a.json", "a.json", "json", "$[*]"))
    assert names.reference("$.a.b") == Reference("$.a.b", ("a", "b"))
    with pytest.raises(Problem, match="names several values"):
        names.reference("$.a[*]")
    with pytest.raises(Problem, match="is empty"):
        names.reference("")
