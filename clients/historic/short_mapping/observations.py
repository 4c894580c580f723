"""Builds the rules for the observations of a short mapping: the SOSA, QUDT and OWL-Time quads of each value column."""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import dataclass, replace
from urllib.parse import quote

from triplewire.broker.values.missing import DEFAULT_MISSING_VALUE_MARKERS
from triplewire.broker.values.namespaces import RDF, XSD
from triplewire.broker.values.scales import format_scale_setting, parse_scale
from triplewire.broker.values.states import format_states_setting, parse_states
from triplewire.broker.values.units import QUDT, UNIT_IRI_BY_SYMBOL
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
    StateFormat,
    StringTemplate,
    TermMap,
    TermType,
    TimeFormat,
    ValueFormat,
    constant_iri_term_map,
    list_field_references,
)
from triplewire.clients.historic.references import parse_template

from .names import (
    OWL_TIME,
    PARSE_ERROR_PLACEHOLDER_IRI,
    IriPathSegments,
    ResourceIriResolver,
    ResourceIriSpec,
)
from .table import ConfigTable

_MISSING_VALUE_POLICIES = ("skip", "reject")
VALUE_DATATYPES = ("double", "decimal", "integer", "boolean", "string")
_SCALE_KEYS = ("factor", "offset")
_ISO_FORMAT = "iso"
_NUMERIC_DATATYPES = VALUE_DATATYPES[:3]
# A valid Spark datetime pattern has only these letters outside of quotes.
_VALID_SPARK_TIME_FORMAT_REGEX = re.compile(r"(?:'(?:[^']|'')*'|[yuMLdHhkKmsSaEXxZzVO]|[^A-Za-z'])+")


@dataclass(frozen=True, slots=True)
class SharedObservationSettings:
    """The time, graph and IRI settings that all `[[observation]]` tables of a TOML mapping share."""

    iri_resolver: ResourceIriResolver
    target_graph_map: TermMap | None
    time_column: SourceFieldReference
    time_format: TimeFormat
    emits_sosa_phenomenon_time: bool


@dataclass(frozen=True, slots=True)
class ObservedSeries:
    """The terms of the observations of one value column. `key` is the part of their IRIs before the time."""

    key: IriPathSegments
    result: TermMap
    sensor: ResourceIriSpec
    property: ResourceIriSpec
    unit: ResourceIriSpec | None = None
    feature: ResourceIriSpec | None = None
    procedure: ResourceIriSpec | None = None
    is_required: bool = False


def parse_shared_settings(document: ConfigTable, resolver: ResourceIriResolver) -> SharedObservationSettings:
    """Parse `graph` and `[time]`. Problems are recorded in the document."""
    time_table = document.get_table("time")
    time_format = _add_zone_column(parse_time_format(time_table), time_table, resolver)
    repeated_hour = (
        time_table.get_choice("repeated_hour", ("first", "second"), "first") if "repeated_hour" in time_table else ""
    )
    shared = SharedObservationSettings(
        resolver,
        _parse_required_iri_setting(document, "graph", resolver).term_map if "graph" in document else None,
        time_table.parse_or_record_problem(
            "column", lambda: _parse_time_column_reference(time_table, resolver), SourceFieldReference("")
        ),
        replace(time_format, repeated_hour=repeated_hour),
        time_table.get_boolean("phenomenon", default=False),
    )
    time_table.reject_unknown_keys()
    return shared


def parse_observation_sections(document: ConfigTable, resolver: ResourceIriResolver) -> list[QuadMappingRule]:
    """Parse the `[[observation]]` tables of a TOML mapping into rules that turn rows into SOSA observations.

    Problems are recorded in the document.
    """
    shared = parse_shared_settings(document, resolver)
    tables = document.get_tables("observation")
    if not tables:
        document.add_validation_problem("observation", "is missing: add an [[observation]] table for each value column")
    rules: list[QuadMappingRule] = []
    paths_by_key: dict[IriPathSegments, str] = {}
    for table in tables:
        series = _parse_observation_section(table, document, resolver)
        key = _ignore_id_flags(series.key)
        if key in paths_by_key:
            table.add_validation_problem(
                "property", f"generates the same IRIs as {paths_by_key[key]}: set `name` in one of the two"
            )
        paths_by_key.setdefault(key, table.key_path)
        rules += build_observation_rules(series, shared)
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
        concatenated_pieces=tuple(part for part in parsed.pieces if not isinstance(part, LookupTableExpression)),
    )


def _parse_observation_section(
    table: ConfigTable, document: ConfigTable, resolver: ResourceIriResolver
) -> ObservedSeries:
    sensor = _parse_required_iri_setting(
        table if "sensor" in table or "sensor" not in document else document, "sensor", resolver
    )
    property_ = _parse_required_iri_setting(table, "property", resolver)
    feature = _parse_iri_setting_or_top_level(table, document, "feature", resolver)
    procedure = _parse_iri_setting_or_top_level(table, document, "procedure", resolver)
    result = parse_result(table, resolver)
    gaps_table = table if "gaps" in table else document
    is_required = gaps_table.get_choice("gaps", _MISSING_VALUE_POLICIES, "skip") == "reject"
    key = (
        *sensor.observation_iri_segments,
        "/",
        *_build_property_iri_segments(table, property_),
        *_build_feature_iri_segments(feature, sensor),
    )
    unit = parse_unit(table, resolver) if "unit" in table else None
    return ObservedSeries(key, result, sensor, property_, unit, feature, procedure, is_required)


def parse_result(table: ConfigTable, resolver: ResourceIriResolver, default_column: str = "") -> TermMap:
    """Parse `value` and the keys that say how to read it, and return the term map of the simple result."""
    text = table.get_string("value", default_column) if default_column else table.get_required("value")
    value = table.parse_or_record_problem(
        "value", lambda: resolver.parse_field_reference(str(text)), SourceFieldReference("")
    )
    markers = (*DEFAULT_MISSING_VALUE_MARKERS, *resolver.mapping_source.nulls)
    datatype, number_format = parse_value_format(table)
    value_format: ValueFormat | None = number_format
    if (state_format := _parse_state_format(table)) is not None:
        datatype, value_format = f"{XSD}boolean", state_format
        markers = tuple(marker for marker in markers if not state_format.states.lists(marker))
    elif number_format is None:
        markers = ()
    markers += table.get_scalars_as_strings("nulls")
    if number_format is not None and number_format.suffix:
        markers += tuple(f"{marker} {number_format.suffix}" for marker in markers)
    value = replace(value, missing_value_markers=tuple(dict.fromkeys(markers)))
    return TermMap(value, TermType.LITERAL, datatype=datatype, value_format=value_format)


def _parse_state_format(table: ConfigTable) -> StateFormat | None:
    lists = []
    for key in ("on", "off"):
        states = format_states_setting(table.get(key)) if key in table else []
        if not isinstance(states, list) or not all(isinstance(state, str) for state in states):
            table.add_validation_problem(key, f"must be a state or a list of states, not {states!r}")
            return None
        lists.append(tuple(states))
    try:
        if parse_states(*lists) is None:
            return None
    except ValueError as error:
        table.add_validation_problem("on", error)
        return None
    if table.get_string("datatype", "boolean") != "boolean" or any(key in table for key in ("unit", *_SCALE_KEYS)):
        table.add_validation_problem("on", "gives booleans, which have no other datatype, unit, factor or offset")
    return StateFormat(*lists)


def build_observation_rules(series: ObservedSeries, shared: SharedObservationSettings) -> list[QuadMappingRule]:
    """Return the rules for the observations of a series."""
    result = series.result
    assert isinstance(result.expression, SourceFieldReference)
    linked_resources = {
        "madeBySensor": series.sensor,
        "observedProperty": series.property,
        "hasFeatureOfInterest": series.feature,
        "usedProcedure": series.procedure,
    }
    rule = QuadMappingRule(
        shared.iri_resolver.mapping_source.name,
        _build_iri_with_timestamp("observation/", series.key, shared),
        constant_iri_term_map(RDF + "type"),
        constant_iri_term_map(SOSA + "Observation"),
        shared.target_graph_map,
        skip_if_null_fields=() if series.is_required else (result.expression,),
        is_reading=True,
    )
    return [
        rule,
        *(
            replace(
                rule,
                predicate=constant_iri_term_map(SOSA + local_name),
                object=entry.term_map,
                rejects_row_on_null_term=local_name == "madeBySensor",
            )
            for local_name, entry in linked_resources.items()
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
            rejects_row_on_null_term=series.is_required,
        ),
        *_build_qudt_quantity_rules(rule, result, series.unit, shared, series.key),
        *(_build_phenomenon_time_rules(rule, shared) if shared.emits_sosa_phenomenon_time else ()),
    ]


def _build_property_iri_segments(table: ConfigTable, property_: ResourceIriSpec) -> IriPathSegments:
    name = table.get_string("name")
    return (quote(name, safe="-._~"),) if name else property_.observation_iri_segments


def _build_feature_iri_segments(feature: ResourceIriSpec | None, sensor: ResourceIriSpec) -> IriPathSegments:
    """Return the path segments that identify the feature of interest in an observation's IRI.

    They are needed if one sensor observes several features at once. A constant feature, or one that is named by the
    same columns as the sensor, has none.
    """
    if (
        feature is None
        or isinstance(feature.iri_expression, ConstantTerm)
        or _ignore_id_flags(feature.observation_iri_segments) == _ignore_id_flags(sensor.observation_iri_segments)
    ):
        return ()
    return ("/", *feature.observation_iri_segments)


def _ignore_id_flags(parts: IriPathSegments) -> IriPathSegments:
    """Return parts that compare equal if they name the same columns, however a column's text is read as an ID."""
    return tuple(
        replace(part, is_id=False, is_trimmed=False) if isinstance(part, SourceFieldReference) else part
        for part in parts
    )


def _build_qudt_quantity_rules(
    rule: QuadMappingRule,
    result: TermMap,
    unit: ResourceIriSpec | None,
    shared: SharedObservationSettings,
    key: IriPathSegments,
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


def _build_phenomenon_time_rules(rule: QuadMappingRule, shared: SharedObservationSettings) -> Iterator[QuadMappingRule]:
    """Yield the rules for the phenomenon time, as an OWL-Time instant with one IRI for each time."""
    instant = _build_iri_with_timestamp("time", (), shared)
    yield replace(rule, predicate=constant_iri_term_map(SOSA + "phenomenonTime"), object=instant)
    rule = replace(rule, subject=instant, is_reading=False)
    yield replace(rule, object=constant_iri_term_map(OWL_TIME + "Instant"))
    yield replace(
        rule,
        predicate=constant_iri_term_map(OWL_TIME + "inXSDDateTimeStamp"),
        object=_build_time_literal(shared, "dateTimeStamp"),
    )


def _build_iri_with_timestamp(kind: str, key: IriPathSegments, shared: SharedObservationSettings) -> TermMap:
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


def _build_time_literal(shared: SharedObservationSettings, datatype: str) -> TermMap:
    return TermMap(shared.time_column, TermType.LITERAL, datatype=XSD + datatype, value_format=shared.time_format)


def parse_unit(table: ConfigTable, resolver: ResourceIriResolver) -> ResourceIriSpec | None:
    """Parse the key `unit`. Problems are recorded in the table."""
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


def parse_time_format(table: ConfigTable, *, is_date: bool = False) -> TimeFormat:
    """Parse the keys `formats` (a list or one string), `first_year` and `zone`, for times without an offset.

    Without `zone`, each time must have an offset, unless only its date is kept.
    """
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
    return TimeFormat(formats, zone, first_year=first_year, needs_offset="zone" not in table and not is_date)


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


def _parse_scale(table: ConfigTable, datatype: str) -> tuple[str, str]:
    """Return the texts of `factor` and `offset`, which are empty if they are missing or invalid."""
    factor, offset = (str(format_scale_setting(table.get(key))) if key in table else "" for key in _SCALE_KEYS)
    key = "offset" if offset and not factor else "factor"
    try:
        scale = parse_scale(factor, offset)
    except ValueError as error:
        table.add_validation_problem(key, error)
        return "", ""
    if scale is not None and datatype not in _NUMERIC_DATATYPES:
        table.add_validation_problem(key, f"applies only to numbers, not to the datatype {datatype}")
    return factor, offset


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
    factor, offset = _parse_scale(table, name)
    if name == "mixed":
        return None, MixedFormat(decimal, grouping, suffix=table.get_string("suffix"))
    if name in _NUMERIC_DATATYPES:
        return XSD + name, NumberFormat(decimal, grouping, factor, table.get_string("suffix"), offset)
    return (XSD + name if name != "string" else None), None
