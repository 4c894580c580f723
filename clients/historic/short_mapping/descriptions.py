"""Builds the rules for the `[[description]]` tables of a short mapping: facts about sensors, stations or other things.

    sensor = { column = "id" }       # named as in observations; or feature, property, procedure, thing
    type = "sosa:Sensor"
    label = "name"                   # a column, or { text = "Roof" }
    latitude = "lat"                 # a column, or a number
    longitude = "lon"
    properties = { capacity = { column = "docks", datatype = "integer" }, area = { thing = { template = "area/{a}" } } }

In a register, an invalid value drops only its own fact. Beside observations it drops the row's untyped facts too.
"""

from __future__ import annotations

import re
from dataclasses import dataclass, replace
from decimal import Decimal
from functools import partial
from typing import Final

from triplewire.broker.values.missing import DEFAULT_MISSING_VALUE_MARKERS
from triplewire.broker.values.namespaces import RDF, RDFS, XSD
from triplewire.clients.historic.geometries import GEOSPARQL
from triplewire.clients.historic.lexical import LANGUAGE_TAG_PATTERN
from triplewire.clients.historic.plan import (
    ConstantTerm,
    GeometryFormat,
    LookupTableExpression,
    MappingExpression,
    NumberFormat,
    QuadMappingRule,
    SourceFieldReference,
    StringTemplate,
    TermMap,
    TermType,
    constant_iri_term_map,
    list_field_references,
)
from triplewire.clients.historic.register import IN_REGISTER, REGISTER_CLASS, REGISTER_PROPERTY

from .names import PARSE_ERROR_PLACEHOLDER_IRI, WGS84_GEO_NAMESPACE, ResourceIriResolver
from .observations import VALUE_DATATYPES, parse_time_format, parse_value_format
from .table import ConfigTable

TIME_DATATYPES: Final = ("date", "dateTime")
BOOLEAN_BY_TEXT: Final = {
    spelling: value
    for value, words in (("true", "true yes y t 1 ja oui wahr"), ("false", "false no n f 0 nein non falsch"))
    for word in words.split()
    for spelling in (word, word.title(), word.upper())
}
_SUBJECT_KEYS: Final = ("sensor", "feature", "property", "procedure", "thing")
_TEXT_PREDICATE_BY_KEY: Final = {"label": RDFS + "label", "comment": RDFS + "comment"}
_NUMERIC_PREDICATE_BY_KEY: Final = {
    "latitude": WGS84_GEO_NAMESPACE + "lat",
    "longitude": WGS84_GEO_NAMESPACE + "long",
    "altitude": WGS84_GEO_NAMESPACE + "alt",
}
_RDF_TYPE: Final = RDF + "type"
_AS_WKT: Final = GEOSPARQL + "asWKT"
_WKT_LITERAL: Final = GEOSPARQL + "wktLiteral"


@dataclass(frozen=True, slots=True)
class _Fact:
    """A predicate and its object. Facts with the same `inputs` are rejected together."""

    predicate: str
    object: TermMap
    inputs: tuple[SourceFieldReference, ...] = ()
    is_required: bool = False

    def isolate(self) -> _Fact:
        """Return the fact with its own columns as inputs, unless it has inputs."""
        return replace(self, inputs=self.inputs or tuple(list_field_references(self.object.expression)))


def parse_description_section(
    table: ConfigTable, resolver: ResourceIriResolver, register_iri: str | None, *, requires_subject: bool
) -> list[QuadMappingRule]:
    """Parse one `[[description]]`, and record its problems in the table.

    `requires_subject` makes a register reject a row that has values but no ID.
    """
    kinds = [name for name in _SUBJECT_KEYS if name in table]
    if len(kinds) != 1:
        table.add_validation_problem(
            "", f"must describe one of {', '.join(_SUBJECT_KEYS)}, but has {len(kinds)} of them"
        )
    subject = _parse_name(table, kinds[0] if kinds else _SUBJECT_KEYS[0], resolver)
    facts = _parse_facts(table, resolver, is_register=register_iri is not None)
    if not facts:
        keys = ", ".join((*_TEXT_PREDICATE_BY_KEY, *_NUMERIC_PREDICATE_BY_KEY))
        table.add_validation_problem("", f"has no facts: use type, {keys}, geometry and properties")
    build_rule = partial(_build_rule, resolver.mapping_source.name)
    if register_iri is None:
        return [build_rule(subject, fact) for fact in facts]
    register = constant_iri_term_map(register_iri)
    facts = [replace(fact, object=_treat_empty_as_null(fact.object)).isolate() for fact in facts]
    if requires_subject:
        facts = [replace(fact, is_required=bool(fact.inputs)) for fact in facts]
    ownership = [
        _Fact(REGISTER_CLASS, fact.object)
        if fact.predicate == _RDF_TYPE
        else _Fact(REGISTER_PROPERTY, constant_iri_term_map(fact.predicate))
        for fact in facts
    ]
    return [
        *(build_rule(_treat_empty_as_null(subject), fact) for fact in (*facts, _Fact(IN_REGISTER, register))),
        *(build_rule(register, fact) for fact in ownership),
    ]


def _build_rule(source_name: str, subject: TermMap, fact: _Fact) -> QuadMappingRule:
    return QuadMappingRule(
        source_name,
        subject,
        constant_iri_term_map(fact.predicate),
        fact.object,
        rejects_row_on_null_term=fact.is_required,
        skip_if_null_fields=fact.inputs,
    )


def _parse_name(table: ConfigTable, key: str, resolver: ResourceIriResolver) -> TermMap:
    parse = partial(resolver.parse_iri_setting, table, key)
    return table.parse_or_record_problem(key, parse, PARSE_ERROR_PLACEHOLDER_IRI).term_map


def _treat_empty_as_null(term: TermMap) -> TermMap:
    """Return a term map that gives no term for an empty string, which JSON has in place of an empty cell."""
    expression = term.expression
    if isinstance(expression, SourceFieldReference) and not expression.concatenated_pieces:
        return replace(
            term, expression=replace(expression, missing_value_markers=expression.missing_value_markers or ("",))
        )
    if not isinstance(expression, StringTemplate):
        return term
    parts = tuple(
        replace(part, missing_value_markers=("",)) if isinstance(part, SourceFieldReference) else part
        for part in expression.pieces
    )
    return replace(term, expression=StringTemplate(parts))


def _parse_facts(table: ConfigTable, resolver: ResourceIriResolver, *, is_register: bool) -> list[_Fact]:
    language = table.get_string("language")
    if language and not re.fullmatch(LANGUAGE_TAG_PATTERN, language):
        table.add_validation_problem("language", f"{language!r} is not a language tag (BCP 47)")
    types = [
        table.parse_or_record_problem("type", partial(resolver.resolve_iri, text), "")
        for text in table.get_strings("type")
    ]
    facts = [_Fact(_RDF_TYPE, constant_iri_term_map(type_)) for type_ in types]
    facts += [
        _Fact(iri, _parse_text(table, key, resolver, language))
        for key, iri in _TEXT_PREDICATE_BY_KEY.items()
        if key in table
    ]
    facts += _parse_place(table, resolver, is_register=is_register)
    properties = table.get_table("properties")
    for key in properties.list_keys_and_mark_valid():
        predicate = properties.parse_or_record_problem(key, partial(resolver.resolve_iri, key), "")
        value = properties.get(key)
        if isinstance(value, dict) and "text" not in value:
            facts.append(_Fact(predicate, _parse_typed_value(properties.get_table(key), resolver)).isolate())
        else:
            facts.append(_Fact(predicate, _parse_text(properties, key, resolver, "")))
    return facts


def _parse_column(table: ConfigTable, key: str, resolver: ResourceIriResolver) -> SourceFieldReference:
    parse = partial(resolver.parse_field_reference, table.get_string(key))
    return table.parse_or_record_problem(key, parse, SourceFieldReference(""))


def _parse_text(table: ConfigTable, name: str, resolver: ResourceIriResolver, language: str) -> TermMap:
    """Parse a string property, which is a column name or a constant `{ text = ".." }`."""
    expression: MappingExpression
    if isinstance(table.get(name), dict):
        inner = table.get_table(name)
        expression = ConstantTerm(inner.get_string("text"))
        inner.get_required("text")
        inner.reject_unknown_keys()
    else:
        expression = _parse_column(table, name, resolver)
    return TermMap(expression, TermType.LITERAL, language=ConstantTerm(language) if language else None)


def _parse_typed_value(table: ConfigTable, resolver: ResourceIriResolver) -> TermMap:
    """Parse a link such as `{ thing = NAME }`, or a literal such as `{ column = "n", datatype = "integer" }`."""
    link_key = next((key for key in _SUBJECT_KEYS if key in table), None)
    if link_key is not None:
        term = _treat_empty_as_null(_parse_name(table, link_key, resolver))
    elif "column" in table:
        datatype = table.get_choice("datatype", (*VALUE_DATATYPES, *TIME_DATATYPES), "string")
        term = _parse_literal(table, resolver, datatype)
    else:
        table.add_validation_problem("", "must have `column`, `text`, or a link such as `thing`")
        return PARSE_ERROR_PLACEHOLDER_IRI.term_map
    table.reject_unknown_keys()
    return term


def _parse_literal(table: ConfigTable, resolver: ResourceIriResolver, datatype: str) -> TermMap:
    markers = ("",) if datatype == "string" else (*DEFAULT_MISSING_VALUE_MARKERS, *resolver.mapping_source.nulls)
    column = replace(
        _parse_column(table, "column", resolver),
        missing_value_markers=tuple(dict.fromkeys((*markers, *table.get_scalars_as_strings("nulls")))),
    )
    term = TermMap(column, TermType.LITERAL, datatype=XSD + datatype)
    if datatype == "string":
        return term
    if datatype == "boolean":
        return replace(term, expression=LookupTableExpression(column, tuple(BOOLEAN_BY_TEXT.items())))
    if datatype in TIME_DATATYPES:
        if "zone" in table and (datatype == "date" or isinstance(table.get("zone"), dict)):
            table.add_validation_problem("zone", "must be the name of a zone, and applies only to a dateTime")
        return replace(term, value_format=parse_time_format(table, is_date=datatype == "date"))
    return replace(term, value_format=parse_value_format(table, datatype)[1])


def _parse_coordinate(table: ConfigTable, key: str, resolver: ResourceIriResolver, *, is_register: bool) -> TermMap:
    """Parse a constant number, a column name, or a column with its format such as `{ column = "y", decimal = "," }`."""
    value = table.get(key)
    if isinstance(value, int | float) and not isinstance(value, bool):
        return TermMap(ConstantTerm(f"{Decimal(str(value)):f}"), TermType.LITERAL, datatype=XSD + "decimal")
    if isinstance(value, dict):
        inner = table.get_table(key)
        term = _parse_literal(inner, resolver, "decimal")
        inner.reject_unknown_keys()
        return term
    column = _parse_column(table, key, resolver)
    if is_register:
        column = replace(column, missing_value_markers=(*DEFAULT_MISSING_VALUE_MARKERS, *resolver.mapping_source.nulls))
    return TermMap(column, TermType.LITERAL, datatype=XSD + "decimal", value_format=NumberFormat())


def _parse_place(table: ConfigTable, resolver: ResourceIriResolver, *, is_register: bool) -> list[_Fact]:
    """Parse the coordinates and the geometry. In a register, the coordinates are also the default geometry."""
    facts = {
        key: _Fact(iri, _parse_coordinate(table, key, resolver, is_register=is_register))
        for key, iri in _NUMERIC_PREDICATE_BY_KEY.items()
        if key in table
    }
    if "geometry" in table:
        return [*facts.values(), _Fact(_AS_WKT, _parse_geometry(table, resolver)).isolate()]
    if not is_register or facts.keys().isdisjoint(("latitude", "longitude")):
        return list(facts.values())
    if not {"latitude", "longitude"} <= facts.keys():
        table.add_validation_problem("", "must have both latitude and longitude, or neither")
        return list(facts.values())
    position = _build_position_facts(facts.pop("latitude"), facts.pop("longitude"))
    return [*position, *facts.values()]


def _parse_geometry(table: ConfigTable, resolver: ResourceIriResolver) -> TermMap:
    """Parse a column of WKT or GeoJSON, or a column of pairs such as `{ column = "place", first = "latitude" }`."""
    first_axis = ""
    if isinstance(table.get("geometry"), dict):
        inner = table.get_table("geometry")
        column = _parse_column(inner, "column", resolver)
        if "first" in inner:
            first_axis = inner.get_choice("first", ("latitude", "longitude"), "latitude")
        inner.reject_unknown_keys()
    else:
        column = _parse_column(table, "geometry", resolver)
    column = replace(column, missing_value_markers=DEFAULT_MISSING_VALUE_MARKERS)
    return TermMap(column, TermType.LITERAL, datatype=_WKT_LITERAL, value_format=GeometryFormat(first_axis))


def _build_position_facts(latitude: _Fact, longitude: _Fact) -> list[_Fact]:
    """Return the facts for both coordinates and their point, which are written together or not at all."""
    columns = [column for fact in (latitude, longitude) for column in list_field_references(fact.object.expression)]
    latitude_part, longitude_part = (
        term.expression.value
        if isinstance(term.expression, ConstantTerm)
        else replace(list_field_references(term.expression)[0], value_format=term.value_format)
        for term in (latitude.object, longitude.object)
    )
    pair = SourceFieldReference(
        " and ".join(column.name for column in columns) or "latitude and longitude",
        concatenated_pieces=(latitude_part, ", ", longitude_part),
    )
    point = TermMap(pair, TermType.LITERAL, datatype=_WKT_LITERAL, value_format=GeometryFormat("latitude"))
    groups: list[tuple[SourceFieldReference, ...]] = [(column,) for column in columns]
    # The facts are repeated for each column, so that either coordinate without the other is rejected.
    return [
        fact
        for inputs in groups or [()]
        for fact in (
            replace(latitude, inputs=inputs, is_required=bool(inputs)),
            replace(longitude, inputs=inputs, is_required=bool(inputs)),
            _Fact(_AS_WKT, point, inputs),
        )
    ]
