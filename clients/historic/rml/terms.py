"""Converts the term maps of RML and R2RML to those of a plan, applying the defaults of R2RML 6 and 7."""

from __future__ import annotations

import re
from contextlib import suppress
from dataclasses import dataclass, replace

from pyoxigraph import BlankNode, Literal, NamedNode

from triplewire.broker.values.namespaces import RDF, XSD
from triplewire.broker.values.xsd import FLOAT_DATATYPES, INTEGER_DATATYPES
from triplewire.clients.historic.errors import MappingProblem, format_did_you_mean
from triplewire.clients.historic.lexical import IRI_PATTERN, LANGUAGE_TAG_PATTERN
from triplewire.clients.historic.plan import (
    ConstantTerm,
    MappingExpression,
    MappingSource,
    NumberFormat,
    PercentEncoding,
    SourceFieldReference,
    StringTemplate,
    TermMap,
    TermType,
    TimeFormat,
    ValueFormat,
)
from triplewire.clients.historic.references import parse_json_path, parse_template

from .document import RmlNode
from .sources import unquote_sql_identifier
from .vocabulary import RmlTerm, rml_local_name

_RML_EXPRESSION_PROPERTIES = ("reference", "column", "template", "constant")
_TYPE_AND_ENCODING_BY_RML_NAME: dict[str, tuple[TermType, PercentEncoding]] = {
    "IRI": (TermType.IRI, PercentEncoding.IRI),
    "URI": (TermType.IRI, PercentEncoding.URI),
    "UnsafeIRI": (TermType.IRI, PercentEncoding.NONE),
    "UnsafeURI": (TermType.IRI, PercentEncoding.NONE),
    "BlankNode": (TermType.BLANK, PercentEncoding.IRI),
    "Literal": (TermType.LITERAL, PercentEncoding.IRI),
}
# The term types that are valid in each position (RDF 1.1 Concepts 3.1, 4).
_TERM_TYPES_BY_MAP_KIND: dict[str, tuple[TermType, ...]] = {
    "subject map": (TermType.IRI, TermType.BLANK),
    "predicate map": (TermType.IRI,),
    "object map": (TermType.IRI, TermType.BLANK, TermType.LITERAL),
    "graph map": (TermType.IRI, TermType.BLANK),
    "language map": (TermType.LITERAL,),
    "datatype map": (TermType.IRI,),
}
_NUMERIC_DATATYPES = INTEGER_DATATYPES | FLOAT_DATATYPES | {XSD + "decimal"}
_DATE_TIME_DATATYPES = {XSD + "dateTime", XSD + "dateTimeStamp"}
_TERM_TYPE_LABELS = {TermType.IRI: "an IRI", TermType.BLANK: "a blank node", TermType.LITERAL: "a literal"}


@dataclass(frozen=True, slots=True)
class TermMapParser:
    """Parses the term maps of one triples map over `source`. R2RML column names are quoted as SQL identifiers."""

    source: MappingSource
    base_iri: str | None = None
    column_names_use_sql_quoting: bool = False

    def parse(self, node: RmlNode) -> TermMap:
        """Parse a term map node: its expression, its term type, and its datatype or language.

        Raises:
            MappingProblem: The node does not have exactly one expression, or has an invalid term type, IRI,
                language tag, path or template.
        """
        name = self._find_expression_property(node)
        if name == "constant":
            term = node.get_single_property_value("constant")
            assert term is not None, "the node has this property"
            return self._parse_constant_term_map(node, term)
        type_, encoding = self._parse_term_type(node, name)
        term_map = TermMap(self._parse_expression(node, name), type_, base_iri=self.base_iri, percent_encoding=encoding)
        return self._add_datatype_or_language(node, term_map) if node.role_in_mapping == "object map" else term_map

    def parse_constant(self, term: RmlTerm, role: str) -> TermMap:
        """Return a term map that always produces `term`, which must be allowed in a `role` such as `subject map`.

        Raises:
            MappingProblem: The constant is a blank node, or is not allowed in the role.
        """
        if isinstance(term, BlankNode):
            raise MappingProblem(f"{role}: a constant can't be a blank node")
        if TermType.LITERAL not in _TERM_TYPES_BY_MAP_KIND[role]:
            term = unquote_iri(term)
        type_ = TermType.IRI if isinstance(term, NamedNode) else TermType.LITERAL
        if type_ not in _TERM_TYPES_BY_MAP_KIND[role]:
            raise MappingProblem(f"{role}: {term} is {_TERM_TYPE_LABELS[type_]}, which is not allowed there")
        if isinstance(term, NamedNode):
            return TermMap(ConstantTerm(term.value), type_)
        language = ConstantTerm(term.language) if term.language else None
        datatype = None if language or term.datatype.value == XSD + "string" else term.datatype.value
        return TermMap(ConstantTerm(term.value), type_, datatype=datatype, language=language)

    def parse_join_key(self, node: RmlNode, shortcut_name: str, map_name: str) -> MappingExpression:
        """Parse the expression that one side, child or parent, of an RML join condition compares.

        It is given either as a field name (`child`) or as a term map (`childMap`).

        Raises:
            MappingProblem: The side is missing or occurs twice.
        """
        maps = node.get_children(map_name, "join map")
        text = node.get_property_text(shortcut_name)
        if len(maps) + (text is not None) != 1:
            raise MappingProblem(f"join condition: there must be one {shortcut_name}")
        if text is not None:
            return self.parse_reference(text)
        return self.parse_expression(maps[0])

    def parse_expression(self, node: RmlNode) -> MappingExpression:
        """Parse the reference, template or constant of a node.

        Raises:
            MappingProblem: The node does not have exactly one expression, or has an invalid one.
        """
        return self._parse_expression(node, self._find_expression_property(node))

    def parse_reference(self, text: str) -> SourceFieldReference:
        """Parse a column name, or a JSONPath if the source is JSON.

        Raises:
            MappingProblem: The JSONPath is invalid.
        """
        if self.source.format in ("json", "jsonl"):
            return SourceFieldReference(text, parse_json_path(text))
        return SourceFieldReference(unquote_sql_identifier(text) if self.column_names_use_sql_quoting else text)

    def _find_expression_property(self, node: RmlNode) -> str:
        names = [name for name in _RML_EXPRESSION_PROPERTIES for _ in node.get_property_values(name)]
        if len(names) > 1:
            raise MappingProblem(f"{node.role_in_mapping}: {' and '.join(names)} exclude each other")
        if not names:
            blank_node_hint = (
                ", also for a blank node, so that loading twice changes nothing"
                if node.get_property_values("termType")
                else ""
            )
            raise MappingProblem(
                f"{node.role_in_mapping}: there must be a reference, a template or a constant{blank_node_hint}"
            )
        return names[0]

    def _parse_expression(self, node: RmlNode, name: str) -> MappingExpression:
        text = node.get_property_text(name) or ""
        if name == "constant":
            return ConstantTerm(text)
        if name == "template":
            return parse_template(text, self.parse_reference)
        return self.parse_reference(text)

    def _parse_term_type(self, node: RmlNode, name: str) -> tuple[TermType, PercentEncoding]:
        """Return the kind of RDF term that a term map produces (IRI, blank node, literal), and its percent-encoding.

        Without a declared type, R2RML 7.4 applies: a literal for column or typed objects, and otherwise an IRI.
        """
        declared_type = node.get_single_property_value("termType")
        if declared_type is None:
            is_typed = bool(node.get_property_values("datatype", "datatypeMap", "language", "languageMap"))
            is_literal = node.role_in_mapping == "object map" and (name != "template" or is_typed)
            is_literal = is_literal or node.role_in_mapping == "language map"
            return (TermType.LITERAL if is_literal else TermType.IRI), PercentEncoding.IRI
        type_and_encoding = _TYPE_AND_ENCODING_BY_RML_NAME.get(rml_local_name(declared_type.value) or "")
        if type_and_encoding is None:
            raise MappingProblem(
                f"{node.role_in_mapping}: {declared_type.value} "
                f"is not a term type{format_did_you_mean(declared_type.value, _TYPE_AND_ENCODING_BY_RML_NAME)}"
            )
        if type_and_encoding[0] not in _TERM_TYPES_BY_MAP_KIND[node.role_in_mapping]:
            raise MappingProblem(f"{node.role_in_mapping}: the term can't be {_TERM_TYPE_LABELS[type_and_encoding[0]]}")
        return type_and_encoding

    def _parse_constant_term_map(self, node: RmlNode, term: RmlTerm) -> TermMap:
        declared_type = self._parse_term_type(node, "constant")[0] if node.get_property_values("termType") else None
        if declared_type is TermType.IRI and isinstance(term, Literal):
            term = unquote_iri(term)
        term_map = self.parse_constant(term, node.role_in_mapping)
        if declared_type not in (None, term_map.type):
            raise MappingProblem(
                f"{node.role_in_mapping}: the constant {term} is {_TERM_TYPE_LABELS[term_map.type]}, "
                "but the term type is different"
            )
        return self._add_datatype_or_language(node, term_map) if node.role_in_mapping == "object map" else term_map

    def _add_datatype_or_language(self, node: RmlNode, term_map: TermMap) -> TermMap:
        languages: list[MappingExpression] = [
            *(ConstantTerm(term.value) for term in node.get_property_values("language")),
            *(self.parse(child).expression for child in node.get_children("languageMap", "language map")),
        ]
        datatypes = [
            *(
                self._extract_datatype(self.parse_constant(term, "datatype map"))
                for term in node.get_property_values("datatype")
            ),
            *(self._extract_datatype(self.parse(child)) for child in node.get_children("datatypeMap", "datatype map")),
        ]
        if not languages and not datatypes:
            return term_map
        if len(languages) + len(datatypes) > 1:
            raise MappingProblem("object map: there may be one datatype or one language, and not both (R2RML 7.5, 7.6)")
        if term_map.type is not TermType.LITERAL:
            raise MappingProblem(
                f"object map: it generates {_TERM_TYPE_LABELS[term_map.type]}, which can't have a datatype or language"
            )
        if languages:
            (language,) = languages
            if isinstance(language, ConstantTerm) and not re.fullmatch(LANGUAGE_TAG_PATTERN, language.value):
                raise MappingProblem(f"object map: {language.value!r} is not a language tag (BCP 47)")
            return replace(term_map, language=language)
        return replace(
            term_map,
            datatype=datatypes[0],
            value_format=_value_format_for_datatype(term_map.expression, datatypes[0]),
        )

    def _extract_datatype(self, term_map: TermMap) -> str | SourceFieldReference | StringTemplate | None:
        if not isinstance(term_map.expression, ConstantTerm):
            assert isinstance(term_map.expression, SourceFieldReference | StringTemplate), "RML has no lookups"
            return term_map.expression
        if not re.fullmatch(IRI_PATTERN, term_map.expression.value) and self.base_iri is None:
            raise MappingProblem(f"object map: the datatype {term_map.expression.value!r} is not an IRI")
        if term_map.expression.value == RDF + "langString":
            raise MappingProblem("object map: rdf:langString needs a language, not a datatype")
        return term_map.expression.value


def unquote_iri(term: NamedNode | Literal) -> NamedNode | Literal:
    """Convert a string that is an absolute IRI to that IRI, and return any other term unchanged.

    R2RML 7.1 forbids the quotes, but yarrrml-parser writes constant subjects and graphs with them.
    """
    if isinstance(term, Literal) and term.datatype.value == XSD + "string":
        with suppress(ValueError):
            return NamedNode(term.value)
    return term


def _value_format_for_datatype(
    expression: MappingExpression, datatype: str | SourceFieldReference | StringTemplate | None
) -> ValueFormat | None:
    """Return the number or time format with which to parse a source field of `datatype`, or None for other types.

    Parsing rejects ill-typed values (R2RML 10.3). A time without a zone stays without one.
    """
    if not isinstance(expression, SourceFieldReference) or not isinstance(datatype, str):
        return None
    if datatype in _NUMERIC_DATATYPES:
        return NumberFormat()
    return TimeFormat(zone="") if datatype in _DATE_TIME_DATATYPES else None


def create_term_parser(node: RmlNode, source: MappingSource) -> TermMapParser:
    """Create the parser for the term maps of a triples map.

    Raises:
        MappingProblem: The triples map's base is not an IRI.
    """
    base = node.get_property_text("baseIRI")
    if base is not None and not re.fullmatch(IRI_PATTERN, base):
        raise MappingProblem(f"the baseIRI {base!r} is not an IRI")
    return TermMapParser(source, base, bool(node.get_property_values("logicalTable")))
