"""The rules of a form's observations: what each value column becomes in SOSA, QUDT and OWL-Time."""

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

_GAPS = ("skip", "reject")
DATATYPES = ("double", "decimal", "integer", "boolean", "string")
_ISO = "iso"
_NUMBERS = DATATYPES[:3]
# Spark's letters that say something of a moment; the rest, quoted, is text.
_PATTERN = re.compile(r"(?:'(?:[^']|'')*'|[yuMLdHhkKmsSaEXxZzVO]|[^A-Za-z'])+")


@dataclass(frozen=True, slots=True)
class _Common:
    """What a form's observations share, where they don't say it themselves."""

    names: Names
    graph: TermMap | None
    time: Reference
    moment: Moment
    has_phenomenon_time: bool


def read_observations(document: Table, names: Names) -> list[Rule]:
    """The rules of all `[[observation]]`s; what is wrong is kept by the document."""
    time = document.table("time")
    common = _Common(
        names,
        _name(document, "graph", names).term if "graph" in document else None,
        time.read("column", lambda: _when(time, names), Reference("")),
        read_moment(time),
        time.flag("phenomenon", default=False),
    )
    time.end()
    listed = document.tables("observation")
    if not listed:
        document.problem("observation", "is missing: each value column has one, [[observation]]")
    rules: list[Rule] = []
    seen: dict[Key, str] = {}
    for table in listed:
        made, key = _observation(table, document, common)
        if key in seen:
            table.problem("property", f"gives the IRIs that {seen[key]} gives: set `name` in one of the two")
        seen.setdefault(key, table.path)
        rules += made
        table.end()
    # They may stand in the document for observations that all have their own.
    for name in ("sensor", "feature", "procedure", "gaps"):
        document.value(name)
    return rules


def _when(time: Table, names: Names) -> Reference:
    """The moment's column, or several: `template = "{day} {hour}"`."""
    column, text = time.text("column"), time.text("template")
    if bool(column) == bool(text):
        raise Problem("there must be a column, or a template of several")
    if column:
        return names.reference(column)
    found = template(text, names.reference)
    if isinstance(found, Constant):
        raise Problem(f"the template {text!r} has no column in it")
    return Reference(text, joined=tuple(part for part in found.parts if not isinstance(part, Lookup)))


def _observation(table: Table, document: Table, common: _Common) -> tuple[list[Rule], Key]:
    names = common.names
    sensor = _name(table if "sensor" in table or "sensor" not in document else document, "sensor", names)
    property_ = _name(table, "property", names)
    feature = _optional(table, document, "feature", names)
    procedure = _optional(table, document, "procedure", names)
    text = table.required("value")
    value = table.read("value", lambda: names.reference(str(text)), Reference(""))
    datatype, reading = read_value(table)
    codes = (*NO_NUMBERS, *names.source.nulls) if reading is not None else ()
    value = replace(value, missing=tuple(dict.fromkeys((*codes, *table.marks("nulls")))))
    gaps_at = table if "gaps" in table else document
    is_required = gaps_at.choice("gaps", _GAPS, "skip") == "reject"
    key = (*sensor.key, "/", *_own_key(table, property_), *_feature_key(feature, sensor))
    unit = _unit(table, names) if "unit" in table else None
    subject = _below("observation/", key, common)
    result = TermMap(value, TermType.LITERAL, datatype=datatype, reading=reading)
    about = {"madeBySensor": sensor, "observedProperty": property_, "hasFeatureOfInterest": feature}
    rule = Rule(
        names.source.name,
        subject,
        constant_iri(RDF + "type"),
        constant_iri(SOSA + "Observation"),
        common.graph,
    )
    rules = [
        rule,
        *(
            replace(
                rule, predicate=constant_iri(SOSA + word), object=found.term, required=word == "madeBySensor"
            )
            for word, found in (about | {"usedProcedure": procedure}).items()
            if found is not None
        ),
        replace(
            rule,
            predicate=constant_iri(SOSA + "resultTime"),
            object=_moment(common, "dateTime"),
            required=True,
        ),
        replace(rule, predicate=constant_iri(SOSA + "hasSimpleResult"), object=result, required=is_required),
        *_quantity(rule, result, unit, common, key),
        *(_phenomenon(rule, common) if common.has_phenomenon_time else ()),
    ]
    given = () if is_required else (value,)
    return [replace(found, given=given) for found in rules], key


def _own_key(table: Table, property_: Name) -> Key:
    name = table.text("name")
    return (quote(name, safe="-._~"),) if name else property_.key


def _feature_key(feature: Name | None, sensor: Name) -> Key:
    """One sensor may look at several things at once: those of the row are part of the observation's IRI."""
    if feature is None or isinstance(feature.expression, Constant) or feature.key == sensor.key:
        return ()
    return ("/", *feature.key)


def _quantity(rule: Rule, result: TermMap, unit: Name | None, common: _Common, key: Key) -> Iterator[Rule]:
    """The value with its unit (QUDT); the simple result is there as well, for queries."""
    if unit is None:
        return
    node = _below("result/", key, common)
    yield replace(rule, predicate=constant_iri(SOSA + "hasResult"), object=node)
    rule = replace(rule, subject=node)
    yield replace(rule, object=constant_iri(QUDT + "QuantityValue"))
    yield replace(rule, predicate=constant_iri(QUDT + "numericValue"), object=result)
    yield replace(rule, predicate=constant_iri(QUDT + "unit"), object=unit.term, required=True)


def _phenomenon(rule: Rule, common: _Common) -> Iterator[Rule]:
    """When the result applies, as an instant of OWL-Time; each has one IRI."""
    instant = _below("time", (), common)
    yield replace(rule, predicate=constant_iri(SOSA + "phenomenonTime"), object=instant)
    rule = replace(rule, subject=instant)
    yield replace(rule, object=constant_iri(TIME + "Instant"))
    yield replace(
        rule, predicate=constant_iri(TIME + "inXSDDateTimeStamp"), object=_moment(common, "dateTimeStamp")
    )


def _below(kind: str, key: Key, common: _Common) -> TermMap:
    """An IRI of the base, a key and the moment, which is written in UTC so that it has one spelling."""
    parts: list[str | Reference | Lookup] = []
    for part in (f"{common.names.base}{kind}", *key, "/", replace(common.time, reading=common.moment)):
        if isinstance(part, str) and parts and isinstance(parts[-1], str):
            parts[-1] += part
        else:
            parts.append(part)
    return TermMap(Template(tuple(parts)), TermType.IRI)


def _moment(common: _Common, datatype: str) -> TermMap:
    return TermMap(common.time, TermType.LITERAL, datatype=XSD + datatype, reading=common.moment)


def _unit(table: Table, names: Names) -> Name | None:
    if table.text("datatype", "double") in ("boolean", "string"):
        table.problem("unit", f"a {table.text('datatype')} has no unit")
    return table.read("unit", lambda: names.of(table, "unit", SYMBOLS), NOTHING)


def _optional(table: Table, document: Table, name: str, names: Names) -> Name | None:
    for place in (table, document):
        if name in place:
            return _name(place, name, names)
    return None


def _name(table: Table, name: str, names: Names) -> Name:
    return table.read(name, lambda: names.of(table, name), NOTHING)


def read_moment(table: Table) -> Moment:
    """`formats` (or one), and the `zone` of texts without an offset."""
    formats = table.texts("formats")
    zone = table.text("zone", "UTC")
    if formats == (_ISO,):
        formats = ()
    if _ISO in formats:
        table.problem("formats", f'"{_ISO}" stands alone: it is what is read where there are no formats')
    for format_ in formats:
        if format_ not in (*EPOCHS, _ISO) and not _PATTERN.fullmatch(format_):
            table.problem("formats", f"{format_!r} is no pattern: letters that are text stand in '..'")
    try:
        zoneinfo.ZoneInfo(zone)
    except (zoneinfo.ZoneInfoNotFoundError, ValueError, OSError):
        table.problem("zone", f"{zone!r} is no time zone: write it as Europe/Berlin, or UTC")
    return Moment(formats, zone)


def _is_factor(value: Any) -> bool:
    return (
        isinstance(value, int | float) and not isinstance(value, bool) and math.isfinite(value) and value != 0
    )


def read_value(table: Table) -> tuple[str | None, Number | None]:
    """The datatype of values and how they are read: numbers are, other texts are taken as they are."""
    name = table.choice("datatype", DATATYPES, "double")
    decimal = table.text("decimal", ".")
    grouping = table.text("grouping")
    for key, text in (("decimal", decimal), ("grouping", grouping or " ")):
        if len(text) != 1 or text.isalnum() or text in "+-":
            table.problem(key, f"must be one mark, and is {text!r}")
    if decimal == grouping:
        table.problem("grouping", f"can't be {grouping!r}, as the decimal mark is")
    factor = table.value("factor")
    if factor is not None and (name not in _NUMBERS or not _is_factor(factor)):
        table.problem(
            "factor", f"must be a number other than 0, for values that are numbers, and is {factor!r}"
        )
        factor = None
    if name in _NUMBERS:
        return XSD + name, Number(decimal, grouping, "" if factor is None else f"{Decimal(str(factor)):f}")
    return (XSD + name if name != "string" else None), None
