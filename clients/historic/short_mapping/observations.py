"""Builds the rules for the observations of a short mapping: the SOSA, QUDT and OWL-Time quads of each value column."""

from __future__ import annotations

import math
import re
import zoneinfo
from collections.abc import Iterator
from dataclasses import dataclass, replace
from decimal import Decimal
from typing import Any
from urllib.parse import quote

from triplewire.clients.historic.errors import Problem
from triplewire.clients.historic.execution.time_patterns import EPOCHS
from triplewire.clients.historic.lexical import RDF, SOSA, XSD
from triplewire.clients.historic.plan import (
    Constant,
    Lookup,
    Moment,
    Number,
    Reference,
    Rule,
    Template,
    TermMap,
    TermType,
    constant_iri,
)
from triplewire.clients.historic.references import template
from triplewire.clients.historic.sources.missing import NO_NUMBERS

from .names import NOTHING, QUDT, TIME, Key, Name, Names
from .table import Table
from .units import SYMBOLS

_GAP_POLICIES = ("skip", "reject")
VALUE_DATATYPES = ("double", "decimal", "integer", "boolean", "string")
_ISO_FORMAT = "iso"
_NUMBERS = VALUE_DATATYPES[:3]
# A valid Spark datetime pattern has only these letters outside of quotes.
_DATETIME_PATTERN = re.compile(r"(?:'(?:[^']|'')*'|[yuMLdHhkKmsSaEXxZzVO]|[^A-Za-z'])+")


@dataclass(frozen=True, slots=True)
class _SharedObservationSettings:
    """The settings that all observations of a short mapping share."""

    names: Names
    graph: TermMap | None
    time: Reference
    moment: Moment
    has_phenomenon_time: bool


def read_observations(document: Table, resolver: Names) -> list[Rule]:
    """Return the rules of all `[[observation]]` tables. Problems are recorded in the document."""
    time_table = document.table("time")
    shared = _SharedObservationSettings(
        resolver,
        _parse_required_name(document, "graph", resolver).term if "graph" in document else None,
        time_table.read("column", lambda: _parse_time_reference(time_table, resolver), Reference("")),
        read_moment(time_table),
        time_table.flag("phenomenon", default=False),
    )
    time_table.end()
    tables = document.tables("observation")
    if not tables:
        document.problem("observation", "is missing: each value column has one, [[observation]]")
    rules: list[Rule] = []
    paths_by_key: dict[Key, str] = {}
    for table in tables:
        observation_rules, key = _parse_observation(table, document, shared)
        if key in paths_by_key:
            table.problem(
                "property", f"gives the IRIs that {paths_by_key[key]} gives: set `name` in one of the two"
            )
        paths_by_key.setdefault(key, table.path)
        rules += observation_rules
        table.end()
    # These top-level keys are valid even if every observation overrides them.
    for name in ("sensor", "feature", "procedure", "gaps"):
        document.value(name)
    return rules


def _parse_time_reference(time: Table, resolver: Names) -> Reference:
    """Parse the time's `column`, or a `template` of several columns such as `"{day} {hour}"`."""
    column, text = time.text("column"), time.text("template")
    if bool(column) == bool(text):
        raise Problem("there must be a column, or a template of several")
    if column:
        return resolver.reference(column)
    parsed = template(text, resolver.reference)
    if isinstance(parsed, Constant):
        raise Problem(f"the template {text!r} has no column in it")
    return Reference(text, joined=tuple(part for part in parsed.parts if not isinstance(part, Lookup)))


def _parse_observation(
    table: Table, document: Table, shared: _SharedObservationSettings
) -> tuple[list[Rule], Key]:
    resolver = shared.names
    sensor = _parse_required_name(
        table if "sensor" in table or "sensor" not in document else document, "sensor", resolver
    )
    property_ = _parse_required_name(table, "property", resolver)
    feature = _parse_inherited_name(table, document, "feature", resolver)
    procedure = _parse_inherited_name(table, document, "procedure", resolver)
    text = table.required("value")
    value = table.read("value", lambda: resolver.reference(str(text)), Reference(""))
    datatype, number_format = read_value(table)
    missing_markers = (*NO_NUMBERS, *resolver.source.nulls) if number_format is not None else ()
    value = replace(value, missing=tuple(dict.fromkeys((*missing_markers, *table.marks("nulls")))))
    gaps_table = table if "gaps" in table else document
    is_required = gaps_table.choice("gaps", _GAP_POLICIES, "skip") == "reject"
    key = (*sensor.key, "/", *_property_key(table, property_), *_feature_key(feature, sensor))
    unit = _parse_unit(table, resolver) if "unit" in table else None
    subject = _build_timed_iri("observation/", key, shared)
    result = TermMap(value, TermType.LITERAL, datatype=datatype, reading=number_format)
    linked_resources = {
        "madeBySensor": sensor,
        "observedProperty": property_,
        "hasFeatureOfInterest": feature,
    }
    rule = Rule(
        resolver.source.name,
        subject,
        constant_iri(RDF + "type"),
        constant_iri(SOSA + "Observation"),
        shared.graph,
    )
    rules = [
        rule,
        *(
            replace(
                rule,
                predicate=constant_iri(SOSA + local_name),
                object=entry.term,
                required=local_name == "madeBySensor",
            )
            for local_name, entry in (linked_resources | {"usedProcedure": procedure}).items()
            if entry is not None
        ),
        replace(
            rule,
            predicate=constant_iri(SOSA + "resultTime"),
            object=_build_time_literal(shared, "dateTime"),
            required=True,
        ),
        replace(rule, predicate=constant_iri(SOSA + "hasSimpleResult"), object=result, required=is_required),
        *_build_quantity_rules(rule, result, unit, shared, key),
        *(_build_phenomenon_time_rules(rule, shared) if shared.has_phenomenon_time else ()),
    ]
    preconditions = () if is_required else (value,)
    return [replace(entry, given=preconditions) for entry in rules], key


def _property_key(table: Table, property_: Name) -> Key:
    name = table.text("name")
    return (quote(name, safe="-._~"),) if name else property_.key


def _feature_key(feature: Name | None, sensor: Name) -> Key:
    """Return the feature's part of the observation IRI. It is needed if one sensor observes several features at once."""
    if feature is None or isinstance(feature.expression, Constant) or feature.key == sensor.key:
        return ()
    return ("/", *feature.key)


def _build_quantity_rules(
    rule: Rule, result: TermMap, unit: Name | None, shared: _SharedObservationSettings, key: Key
) -> Iterator[Rule]:
    """Yield the rules for a QUDT quantity with its unit. The simple result is also written, because it is easier to query."""
    if unit is None:
        return
    node = _build_timed_iri("result/", key, shared)
    yield replace(rule, predicate=constant_iri(SOSA + "hasResult"), object=node)
    rule = replace(rule, subject=node)
    yield replace(rule, object=constant_iri(QUDT + "QuantityValue"))
    yield replace(rule, predicate=constant_iri(QUDT + "numericValue"), object=result)
    yield replace(rule, predicate=constant_iri(QUDT + "unit"), object=unit.term, required=True)


def _build_phenomenon_time_rules(rule: Rule, shared: _SharedObservationSettings) -> Iterator[Rule]:
    """Yield the rules for the phenomenon time, as an OWL-Time instant with one IRI for each time."""
    instant = _build_timed_iri("time", (), shared)
    yield replace(rule, predicate=constant_iri(SOSA + "phenomenonTime"), object=instant)
    rule = replace(rule, subject=instant)
    yield replace(rule, object=constant_iri(TIME + "Instant"))
    yield replace(
        rule,
        predicate=constant_iri(TIME + "inXSDDateTimeStamp"),
        object=_build_time_literal(shared, "dateTimeStamp"),
    )


def _build_timed_iri(kind: str, key: Key, shared: _SharedObservationSettings) -> TermMap:
    """Return the term map for an IRI of the base, `kind`, `key` and the time, which is in UTC so that it is unique."""
    parts: list[str | Reference | Lookup] = []
    for part in (f"{shared.names.base}{kind}", *key, "/", replace(shared.time, reading=shared.moment)):
        if isinstance(part, str) and parts and isinstance(parts[-1], str):
            parts[-1] += part
        else:
            parts.append(part)
    return TermMap(Template(tuple(parts)), TermType.IRI)


def _build_time_literal(shared: _SharedObservationSettings, datatype: str) -> TermMap:
    return TermMap(shared.time, TermType.LITERAL, datatype=XSD + datatype, reading=shared.moment)


def _parse_unit(table: Table, resolver: Names) -> Name | None:
    if table.text("datatype", "double") in ("boolean", "string"):
        table.problem("unit", f"a {table.text('datatype')} has no unit")
    return table.read("unit", lambda: resolver.of(table, "unit", SYMBOLS), NOTHING)


def _parse_inherited_name(table: Table, document: Table, name: str, resolver: Names) -> Name | None:
    for scope in (table, document):
        if name in scope:
            return _parse_required_name(scope, name, resolver)
    return None


def _parse_required_name(table: Table, name: str, resolver: Names) -> Name:
    return table.read(name, lambda: resolver.of(table, name), NOTHING)


def read_moment(table: Table) -> Moment:
    """Parse the keys `formats` (a list or one string) and `zone`, which applies to times without an offset."""
    formats = table.texts("formats")
    zone = table.text("zone", "UTC")
    if formats == (_ISO_FORMAT,):
        formats = ()
    if _ISO_FORMAT in formats:
        table.problem("formats", f'"{_ISO_FORMAT}" cannot be combined with other formats; it is the default')
    for format_ in formats:
        if format_ not in (*EPOCHS, _ISO_FORMAT) and not _DATETIME_PATTERN.fullmatch(format_):
            table.problem("formats", f"{format_!r} is not a valid pattern: put literal letters in '..'")
    try:
        zoneinfo.ZoneInfo(zone)
    except (zoneinfo.ZoneInfoNotFoundError, ValueError, OSError):
        table.problem("zone", f"{zone!r} is not a time zone: write a name such as Europe/Berlin or UTC")
    return Moment(formats, zone)


def _is_valid_factor(value: Any) -> bool:
    return (
        isinstance(value, int | float) and not isinstance(value, bool) and math.isfinite(value) and value != 0
    )


def read_value(table: Table) -> tuple[str | None, Number | None]:
    """Return the datatype of a value column and, for a numeric datatype, its number format. Other values are not parsed."""
    name = table.choice("datatype", VALUE_DATATYPES, "double")
    decimal = table.text("decimal", ".")
    grouping = table.text("grouping")
    for key, text in (("decimal", decimal), ("grouping", grouping or " ")):
        if len(text) != 1 or text.isalnum() or text in "+-":
            table.problem(key, f"must be one separator character, and is {text!r}")
    if decimal == grouping:
        table.problem("grouping", f"can't be {grouping!r}, which is the decimal mark")
    factor = table.value("factor")
    if factor is not None and (name not in _NUMBERS or not _is_valid_factor(factor)):
        table.problem(
            "factor", f"must be a number other than 0, for values that are numbers, and is {factor!r}"
        )
        factor = None
    if name in _NUMBERS:
        return XSD + name, Number(decimal, grouping, "" if factor is None else f"{Decimal(str(factor)):f}")
    return (XSD + name if name != "string" else None), None
