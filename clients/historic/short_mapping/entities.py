"""Builds the rules for the table `[entities]`, which says for each name in a column what its rows measure.

    [entities]
    column = "entity_id"
    value = "state"

    [entities.names]
    "sensor.relay_energy" = { sensor = "Relay 1", property = "energy", unit = "kWh", factor = 0.001 }
    "binary_sensor.door" = { sensor = "Door", property = "open", on = "on", off = "off" }

The entities whose values are read alike share one group of rules, which looks up the sensor and the property. So
Spark's plan grows with the kinds of values, and not with the entities.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Mapping
from dataclasses import replace
from functools import partial
from typing import NamedTuple

from triplewire.broker.values.iri_encoding import encode_iri_component
from triplewire.clients.historic.plan import (
    ConstantTerm,
    FilteredField,
    LookupTableExpression,
    MappingSource,
    QuadMappingRule,
    SourceFieldReference,
    TermMap,
)

from .names import PARSE_ERROR_PLACEHOLDER_IRI, ResourceIriResolver, ResourceIriSpec
from .observations import ObservedSeries, build_observation_rules, parse_result, parse_shared_settings, parse_unit
from .table import ConfigTable


class _Resource(NamedTuple):
    """The IRI of a sensor, property or unit, and the text that stands for it in the IRI of an observation."""

    iri: str
    key: str


class _Line(NamedTuple):
    sensor: _Resource
    property: _Resource
    unit: _Resource | None


def parse_entities_section(
    document: ConfigTable, resolver: ResourceIriResolver
) -> tuple[MappingSource, list[QuadMappingRule]]:
    """Return the source without the rows of unlisted entities, and the rules. Problems are recorded in the document."""
    shared = parse_shared_settings(document, resolver)
    section = document.get_table("entities")
    column = section.parse_or_record_problem(
        "column", partial(resolver.parse_field_reference, section.get_string("column")), SourceFieldReference("")
    )
    default_value = section.get_string("value")
    names = section.get_table("names")
    section.reject_unknown_keys()
    entities = names.list_keys_and_mark_valid()
    if not entities:
        section.add_validation_problem("names", "is missing: add a line for each entity")
    groups: defaultdict[tuple[TermMap, bool], dict[str, _Line]] = defaultdict(dict)
    for entity, table in _iter_lines(names):
        result = parse_result(table, resolver, default_value)
        line = _parse_line(table, resolver)
        table.reject_unknown_keys()
        if groups[result, line.unit is None].setdefault(entity, line) is not line:
            table.add_validation_problem("value", "is read by an earlier table of this entity")
    rules = []
    for (result, _), lines in groups.items():
        rules += build_observation_rules(_build_series(column, result, lines), shared)
    source = resolver.mapping_source
    return replace(source, keep=(*source.keep, (column, tuple(entities)))), rules


def _iter_lines(names: ConfigTable) -> Iterator[tuple[str, ConfigTable]]:
    """Yield each entity with its table. An entity with several columns of values has a list of tables."""
    for entity in names.list_keys_and_mark_valid():
        tables = names.get_tables(entity) if isinstance(names.get(entity), list) else [names.get_table(entity)]
        for table in tables:
            yield entity, table


def _parse_line(table: ConfigTable, resolver: ResourceIriResolver) -> _Line:
    unit = None
    if "unit" in table:
        expression = (parse_unit(table, resolver) or PARSE_ERROR_PLACEHOLDER_IRI).iri_expression
        if isinstance(expression, ConstantTerm):
            unit = _Resource(expression.value, "")
        else:
            table.add_validation_problem("unit", "must be a symbol or an IRI")
    return _Line(_parse_id(table, "sensor", "sensor/", resolver), _parse_id(table, "property", "", resolver), unit)


def _parse_id(table: ConfigTable, key: str, path: str, resolver: ResourceIriResolver) -> _Resource:
    """Parse an ID, which becomes the same IRI as in an input, or an IRI in angle brackets."""
    text = table.get_string(key)
    if not text.strip():
        table.add_validation_problem(key, "is missing")
    if text.startswith("<") and text.endswith(">"):
        iri = table.parse_or_record_problem(key, partial(resolver.resolve_iri, text), "")
        return _Resource(iri, iri)
    return _Resource(resolver.base_iri + path + encode_iri_component(text), text)


def _build_series(column: SourceFieldReference, result: TermMap, lines: Mapping[str, _Line]) -> ObservedSeries:
    value = result.expression
    assert isinstance(value, SourceFieldReference)
    field = FilteredField(
        value.name,
        value.json_path_segments,
        missing_value_markers=value.missing_value_markers,
        key=column,
        names=tuple(lines),
    )
    sensor = _look_up(column, {entity: line.sensor for entity, line in lines.items()})
    property_ = _look_up(column, {entity: line.property for entity, line in lines.items()})
    units = {entity: line.unit for entity, line in lines.items() if line.unit is not None}
    return ObservedSeries(
        key=(*sensor.observation_iri_segments, "/", *property_.observation_iri_segments),
        result=replace(result, expression=field),
        sensor=sensor,
        property=property_,
        unit=_look_up(column, units) if units else None,
    )


def _look_up(column: SourceFieldReference, resources: Mapping[str, _Resource]) -> ResourceIriSpec:
    iris = tuple((entity, resource.iri) for entity, resource in resources.items())
    keys = tuple((entity, resource.key) for entity, resource in resources.items())
    return ResourceIriSpec(LookupTableExpression(column, iris), (LookupTableExpression(column, keys),))
