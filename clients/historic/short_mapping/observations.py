"""Builds the rules for the observations of a short mapping: the SOSA, QUDT and OWL-Time quads of each value column."""

from __future__ import annotations

import math
import re
from collections.abc import Iterator
from dataclasses import dataclass, replace
from decimal import Decimal
from typing import Any
from urllib.parse import quote

from triplewire.broker.values.namespaces import RDF, XSD
from triplewire.broker.values.zones import MAX_XSD_OFFSET, parse_zone
from triplewire.clients.historic.errors import MappingProblem
from triplewire.clients.historic.execution.time_patterns import UNIT_EXPONENT_BY_EPOCH_FORMAT
from triplewire.clients.historic.lexical import SOSA
from triplewire.clients.historic.plan import (
    ConstantTerm,
    LookupTableExpression,
    MixedFormat,
    NumberFormat,
    QuadMappingRule,
    SourceFieldReference,
    StringTemplate,
    TermMap,
    TermType,
    TimeFormat,
    constant_iri_term_map,
    list_field_references,
)
from triplewire.clients.historic.references import parse_template
from triplewire.clients.historic.sources.missing import DEFAULT_MISSING_VALUE_MARKERS

from .names import (
    OWL_TIME,
    PARSE_ERROR_PLACEHOLDER_IRI,
    QUDT,
    IriPathParts,
    ResourceIriResolver,
    ResourceIriSpec,
)
from .table import ConfigTable
from .units import UNIT_IRI_BY_SYMBOL

_MISSING_VALUE_POLICIES = ("skip", "reject")
VALUE_DATATYPES = ("double", "decimal", "integer", "boolean", "string")
_ISO_FORMAT = "iso"
_NUMERIC_DATATYPES = VALUE_DATATYPES[:3]
# A valid Spark datetime pattern has only these letters outside of quotes.
_VALID_SPARK_TIME_FORMAT_REGEX = re.compile(r"(?:'(?:[^']|'')*'|[yuMLdHhkKmsSaEXxZzVO]|[^A-Za-z'])+")


@dataclass(frozen=True, slots=True)
class _SharedObservationSettings:
    """The time, graph and IRI settings that all `[[observation]]` tables of a TOML mapping share."""

    iri_resolver: ResourceIriResolver
    target_graph_map: TermMap | None
    time_column: SourceFieldReference
    time_format: TimeFormat
    emits_sosa_phenomenon_time: bool


def parse_observation_sections(document: ConfigTable, resolver: ResourceIriResolver) -> list[QuadMappingRule]:
    """Parse the `[[observation]]` tables of a TOML mapping into rules that turn rows into SOSA observations.

    Problems are recorded in the document.
    """
    time_table = document.get_table("time")
    shared = _SharedObservationSettings(
        resolver,
        _parse_required_iri_setting(document, "graph", resolver).term_map if "graph" in document else None,
        time_table.parse_or_record_problem(
            "column", lambda: _parse_time_column_reference(time_table, resolver), SourceFieldReference("")
        ),
        _add_zone_column(parse_time_format(time_table), time_table, resolver),
        time_table.get_boolean("phenomenon", default=False),
    )
    time_table.reject_unknown_keys()
    tables = document.get_tables("observation")
    if not tables:
        document.add_validation_problem("observation", "is missing: add an [[observation]] table for each value column")
    rules: list[QuadMappingRule] = []
    paths_by_key: dict[IriPathParts, str] = {}
    for table in tables:
        observation_rules, key = _parse_observation_section(table, document, shared)
        if key in paths_by_key:
            table.add_validation_problem(
                "property", f"generates the same IRIs as {paths_by_key[key]}: set `name` in one of the two"
            )
        paths_by_key.setdefault(key, table.key_path)
        rules += observation_rules
        table.reject_unknown_keys()
    # These top-level keys are valid even if every observation overrides them.
    for name in ("sensor", "feature", "procedure", "gaps"):
        document.get(name)
    return rules


def _parse_time_column_reference(time: ConfigTable, resolver: ResourceIriResolver) -> SourceFieldReference:
    """Parse the time's `column`, or a `template` of several columns such as `"{day} {hour}"`."""
    column, text = time.get_string("column"), time.get_string("template")
    if bool(column) == bool(text):
        raise MappingProblem("exactly one of `column` and `template` must be set")
    if column:
        return resolver.parse_field_reference(column)
    parsed = parse_template(text, resolver.parse_field_reference)
    if isinstance(parsed, ConstantTerm):
        raise MappingProblem(f"the template {text!r} refers to no column")
    return SourceFieldReference(
        text,
        concatenated_parts=tuple(part for part in parsed.parts if not isinstance(part, LookupTableExpression)),
    )


def _parse_observation_section(
    table: ConfigTable, document: ConfigTable, shared: _SharedObservationSettings
) -> tuple[list[QuadMappingRule], IriPathParts]:
    resolver = shared.iri_resolver
    sensor = _parse_required_iri_setting(
        table if "sensor" in table or "sensor" not in document else document, "sensor", resolver
    )
    property_ = _parse_required_iri_setting(table, "property", resolver)
    feature = _parse_iri_setting_or_top_level(table, document, "feature", resolver)
    procedure = _parse_iri_setting_or_top_level(table, document, "procedure", resolver)
    text = table.get_required("value")
    value = table.parse_or_record_problem(
        "value", lambda: resolver.parse_field_reference(str(text)), SourceFieldReference("")
    )
    datatype, number_format = parse_value_format(table)
    missing_markers: tuple[str, ...] = (
        (*DEFAULT_MISSING_VALUE_MARKERS, *resolver.mapping_source.nulls) if number_format is not None else ()
    )
    missing_markers += table.get_scalars_as_strings("nulls")
    if number_format is not None and number_format.suffix:
        missing_markers += tuple(f"{marker} {number_format.suffix}" for marker in missing_markers)
    value = replace(value, missing_value_markers=tuple(dict.fromkeys(missing_markers)))
    gaps_table = table if "gaps" in table else document
    is_required = gaps_table.get_choice("gaps", _MISSING_VALUE_POLICIES, "skip") == "reject"
    key = (
        *sensor.observation_iri_parts,
        "/",
        *_property_iri_path_parts(table, property_),
        *_feature_iri_path_parts(feature, sensor),
    )
    unit = _parse_unit(table, resolver) if "unit" in table else None
    subject = _build_iri_with_timestamp("observation/", key, shared)
    result = TermMap(value, TermType.LITERAL, datatype=datatype, value_format=number_format)
    linked_resources = {
        "madeBySensor": sensor,
        "observedProperty": property_,
        "hasFeatureOfInterest": feature,
    }
    rule = QuadMappingRule(
        resolver.mapping_source.name,
        subject,
        constant_iri_term_map(RDF + "type"),
        constant_iri_term_map(SOSA + "Observation"),
        shared.target_graph_map,
        skip_if_null_fields=() if is_required else (value,),
    )
    rules = [
        rule,
        *(
            replace(
                rule,
                predicate=constant_iri_term_map(SOSA + local_name),
                object=entry.term_map,
                rejects_row_on_null_term=local_name == "madeBySensor",
            )
            for local_name, entry in (linked_resources | {"usedProcedure": procedure}).items()
            if entry is not None
        ),
        replace(
            rule,
            predicate=constant_iri_term_map(SOSA + "resultTime"),
            object=_build_time_literal(shared, "dateTime"),
            rejects_row_on_null_term=True,
        ),
        replace(
            rule,
            predicate=constant_iri_term_map(SOSA + "hasSimpleResult"),
            object=result,
            rejects_row_on_null_term=is_required,
        ),
        *_build_qudt_quantity_rules(rule, result, unit, shared, key),
        *(_build_phenomenon_time_rules(rule, shared) if shared.emits_sosa_phenomenon_time else ()),
    ]
    return rules, key


def _property_iri_path_parts(table: ConfigTable, property_: ResourceIriSpec) -> IriPathParts:
    name = table.get_string("name")
    return (quote(name, safe="-._~"),) if name else property_.observation_iri_parts


def _feature_iri_path_parts(feature: ResourceIriSpec | None, sensor: ResourceIriSpec) -> IriPathParts:
    """Return the path segments that identify the feature of interest in an observation's IRI.

    They are needed if one sensor observes several features at once. A constant feature, or one that is named by the
    same columns as the sensor, has none.
    """
    if (
        feature is None
        or isinstance(feature.iri_expression, ConstantTerm)
        or feature.observation_iri_parts == sensor.observation_iri_parts
    ):
        return ()
    return ("/", *feature.observation_iri_parts)


def _build_qudt_quantity_rules(
    rule: QuadMappingRule,
    result: TermMap,
    unit: ResourceIriSpec | None,
    shared: _SharedObservationSettings,
    key: IriPathParts,
) -> Iterator[QuadMappingRule]:
    """Yield the mapping rules that give an observation a qudt:QuantityValue result, if it has a unit.

    The simple result is also written, because it is easier to query.
    """
    if unit is None:
        return
    if isinstance(result.value_format, MixedFormat):
        # The rows with texts have no unit, which must not reject them.
        unit_fields = [
            replace(field, missing_value_markers=DEFAULT_MISSING_VALUE_MARKERS)
            for field in list_field_references(unit.iri_expression)
        ]
        rule = replace(rule, skip_if_null_fields=(*rule.skip_if_null_fields, *unit_fields))
    node = _build_iri_with_timestamp("result/", key, shared)
    yield replace(rule, predicate=constant_iri_term_map(SOSA + "hasResult"), object=node)
    rule = replace(rule, subject=node)
    yield replace(rule, object=constant_iri_term_map(QUDT + "QuantityValue"))
    yield replace(rule, predicate=constant_iri_term_map(QUDT + "numericValue"), object=result)
    yield replace(
        rule,
        predicate=constant_iri_term_map(QUDT + "unit"),
        object=unit.term_map,
        rejects_row_on_null_term=True,
    )


def _build_phenomenon_time_rules(
    rule: QuadMappingRule, shared: _SharedObservationSettings
) -> Iterator[QuadMappingRule]:
    """Yield the rules for the phenomenon time, as an OWL-Time instant with one IRI for each time."""
    instant = _build_iri_with_timestamp("time", (), shared)
    yield replace(rule, predicate=constant_iri_term_map(SOSA + "phenomenonTime"), object=instant)
    rule = replace(rule, subject=instant)
    yield replace(rule, object=constant_iri_term_map(OWL_TIME + "Instant"))
    yield replace(
        rule,
        predicate=constant_iri_term_map(OWL_TIME + "inXSDDateTimeStamp"),
        object=_build_time_literal(shared, "dateTimeStamp"),
    )


def _build_iri_with_timestamp(kind: str, key: IriPathParts, shared: _SharedObservationSettings) -> TermMap:
    """Return a term map for IRIs that concatenate the base IRI, `kind`, the segments in `key`, and the row's time.

    The time is in UTC, so that each instant has only one IRI.
    """
    parts: list[str | SourceFieldReference | LookupTableExpression] = []
    for part in (
        f"{shared.iri_resolver.base_iri}{kind}",
        *key,
        "/",
        replace(shared.time_column, value_format=shared.time_format),
    ):
        if isinstance(part, str) and parts and isinstance(parts[-1], str):
            parts[-1] += part
        else:
            parts.append(part)
    return TermMap(StringTemplate(tuple(parts)), TermType.IRI)


def _build_time_literal(shared: _SharedObservationSettings, datatype: str) -> TermMap:
    return TermMap(shared.time_column, TermType.LITERAL, datatype=XSD + datatype, value_format=shared.time_format)


def _parse_unit(table: ConfigTable, resolver: ResourceIriResolver) -> ResourceIriSpec | None:
    if table.get_string("datatype", "double") in ("boolean", "string"):
        table.add_validation_problem("unit", f"a {table.get_string('datatype')} has no unit")
    return table.parse_or_record_problem(
        "unit",
        lambda: resolver.parse_iri_setting(table, "unit", UNIT_IRI_BY_SYMBOL),
        PARSE_ERROR_PLACEHOLDER_IRI,
    )


def _parse_iri_setting_or_top_level(
    table: ConfigTable, document: ConfigTable, name: str, resolver: ResourceIriResolver
) -> ResourceIriSpec | None:
    for scope in (table, document):
        if name in scope:
            return _parse_required_iri_setting(scope, name, resolver)
    return None


def _parse_required_iri_setting(table: ConfigTable, name: str, resolver: ResourceIriResolver) -> ResourceIriSpec:
    return table.parse_or_record_problem(
        name, lambda: resolver.parse_iri_setting(table, name), PARSE_ERROR_PLACEHOLDER_IRI
    )


def parse_time_format(table: ConfigTable) -> TimeFormat:
    """Parse the keys `formats` (a list or one string), `first_year` and `zone`, for times without an offset."""
    formats = table.get_strings("formats")
    zone = "UTC" if isinstance(table.get("zone"), dict) else table.get_string("zone", "UTC")
    if formats == (_ISO_FORMAT,):
        formats = ()
    if _ISO_FORMAT in formats:
        table.add_validation_problem(
            "formats", f'"{_ISO_FORMAT}" cannot be combined with other formats; it is the default'
        )
    for format_ in formats:
        if format_ not in (
            *UNIT_EXPONENT_BY_EPOCH_FORMAT,
            _ISO_FORMAT,
        ) and not _VALID_SPARK_TIME_FORMAT_REGEX.fullmatch(format_):
            table.add_validation_problem("formats", f"{format_!r} is not a valid pattern: put literal letters in '..'")
    _check_zone(table, "zone", zone)
    first_year = table.get("first_year") if "first_year" in table else 2000
    if not isinstance(first_year, int) or not 1901 <= first_year <= 2000:
        table.add_validation_problem("first_year", f"must be a year from 1901 to 2000, not {first_year!r}")
        first_year = 2000
    return TimeFormat(formats, zone, first_year=first_year)


def _check_zone(table: ConfigTable, key: str, zone: str) -> None:
    try:
        parse_zone(zone, MAX_XSD_OFFSET)
    except ValueError as error:
        table.add_validation_problem(key, str(error))


def _add_zone_column(time_format: TimeFormat, time: ConfigTable, resolver: ResourceIriResolver) -> TimeFormat:
    """Return the format with the setting `zone = { column = "tz", names = { EST = "-05:00" } }`, if there is one."""
    if not isinstance(time.get("zone"), dict):
        return time_format
    table = time.get_table("zone")
    field = table.parse_or_record_problem(
        "column", lambda: resolver.parse_field_reference(table.get_string("column")), None
    )
    names = table.get_table("names")
    zones = {name: names.get_string(name) for name in names.list_keys_and_mark_valid()}
    for name, zone in zones.items():
        _check_zone(names, name, zone)
    table.reject_unknown_keys()
    return replace(time_format, zone_field=field, zone_names=tuple(zones.items()))


def _is_valid_scale_factor(value: Any) -> bool:
    return isinstance(value, int | float) and not isinstance(value, bool) and math.isfinite(value) and value != 0


def parse_value_format(table: ConfigTable, datatype: str = "") -> tuple[str | None, NumberFormat | None]:
    """Return the datatype of a value column and, if it can have numbers, their format.

    Other values are not parsed. `datatype` replaces the table's key of that name.
    """
    name = datatype or table.get_choice("datatype", (*VALUE_DATATYPES, "mixed"), "double")
    decimal = table.get_string("decimal", ".")
    grouping = table.get_string("grouping")
    for key, text in (("decimal", decimal), ("grouping", grouping or " ")):
        if len(text) != 1 or text.isalnum() or text in "+-":
            table.add_validation_problem(key, f"must be one separator character, not {text!r}")
    if decimal == grouping:
        table.add_validation_problem("grouping", f"can't be {grouping!r}, which is the decimal mark")
    factor = table.get("factor")
    if factor is not None and (name not in _NUMERIC_DATATYPES or not _is_valid_scale_factor(factor)):
        table.add_validation_problem(
            "factor", f"must be a nonzero number, and applies only to numeric values; got {factor!r}"
        )
        factor = None
    if name == "mixed":
        return None, MixedFormat(decimal, grouping, suffix=table.get_string("suffix"))
    if name in _NUMERIC_DATATYPES:
        return XSD + name, NumberFormat(
            decimal,
            grouping,
            "" if factor is None else f"{Decimal(str(factor)):f}",
            table.get_string("suffix"),
        )
    return (XSD + name if name != "string" else None), None
