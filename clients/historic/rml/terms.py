"""Converts the term maps of RML and R2RML to those of a plan, applying the defaults of R2RML 6 and 7."""

from __future__ import annotations

import re
from dataclasses import dataclass, replace

from pyoxigraph import BlankNode, NamedNode

from triplewire.clients.historic.errors import Problem, near
from triplewire.clients.historic.lexical import IRI, LANGUAGE_TAG, RDF, XSD
from triplewire.clients.historic.plan import (
    Constant,
    Encoding,
    Expression,
    Moment,
    Number,
    Reading,
    Reference,
    Source,
    Template,
    TermMap,
    TermType,
)
from triplewire.clients.historic.references import json_path, template

from .document import Node
from .sources import unquoted
from .vocabulary import Term, word

_EXPRESSION_PROPERTIES = ("reference", "column", "template", "constant")
_TERM_TYPES: dict[str, tuple[TermType, Encoding]] = {
    "IRI": (TermType.IRI, Encoding.IRI),
    "URI": (TermType.IRI, Encoding.URI),
    "UnsafeIRI": (TermType.IRI, Encoding.NONE),
    "UnsafeURI": (TermType.IRI, Encoding.NONE),
    "BlankNode": (TermType.BLANK, Encoding.IRI),
    "Literal": (TermType.LITERAL, Encoding.IRI),
}
# The term types that are valid in each position (RDF 1.1 Concepts 3.1, 4).
_ALLOWED_TYPES_BY_ROLE: dict[str, tuple[TermType, ...]] = {
    "subject map": (TermType.IRI, TermType.BLANK),
    "predicate map": (TermType.IRI,),
    "object map": (TermType.IRI, TermType.BLANK, TermType.LITERAL),
    "graph map": (TermType.IRI, TermType.BLANK),
    "language map": (TermType.LITERAL,),
    "datatype map": (TermType.IRI,),
}
_NUMBERS = {
    XSD + name
    for name in (
        *("integer", "decimal", "double", "float", "long", "int", "short", "byte", "nonNegativeInteger"),
        *("positiveInteger", "nonPositiveInteger", "negativeInteger"),
        *("unsignedLong", "unsignedInt", "unsignedShort", "unsignedByte"),
    )
}
_DATE_TIME_DATATYPES = {XSD + "dateTime", XSD + "dateTimeStamp"}
_TERM_TYPE_LABELS = {TermType.IRI: "an IRI", TermType.BLANK: "a blank node", TermType.LITERAL: "a literal"}


@dataclass(frozen=True, slots=True)
class Terms:
    """Parses the term maps of one triples map over `source`. R2RML column names are quoted as SQL identifiers."""

    source: Source
    base: str | None = None
    quoted: bool = False

    def of(self, node: Node) -> TermMap:
        """Parse a term map node: its expression, its term type, and its datatype or language.

        Raises:
            MappingProblem: The node does not have exactly one expression, or has an invalid term type, IRI,
                language tag, path or template.
        """
        name = self._find_expression_property(node)
        if name == "constant":
            term = node.term_of("constant")
            assert term is not None, "the node has this property"
            return self._parse_constant_map(node, term)
        type_, encoding = self._parse_term_type(node, name)
        term_map = TermMap(self._parse_expression(node, name), type_, base=self.base, encoding=encoding)
        return self._add_datatype_or_language(node, term_map) if node.part == "object map" else term_map

    def constant(self, term: Term, role: str) -> TermMap:
        """Return the term map for a constant or a constant shortcut in the given role.

        Raises:
            MappingProblem: The constant is a blank node, or is not allowed in the role.
        """
        if isinstance(term, BlankNode):
            raise Problem(f"{role}: a constant can't be a blank node")
        type_ = TermType.IRI if isinstance(term, NamedNode) else TermType.LITERAL
        if type_ not in _ALLOWED_TYPES_BY_ROLE[role]:
            raise Problem(f"{role}: {term} is {_TERM_TYPE_LABELS[type_]}, which is not allowed there")
        if isinstance(term, NamedNode):
            return TermMap(Constant(term.value), type_)
        language = Constant(term.language) if term.language else None
        datatype = None if language or term.datatype.value == XSD + "string" else term.datatype.value
        return TermMap(Constant(term.value), type_, datatype=datatype, language=language)

    def join_side(self, node: Node, shortcut_name: str, map_name: str) -> Expression:
        """Parse one side of a join condition, such as `child` or `childMap`. The shortcut is a reference.

        Raises:
            MappingProblem: The side is missing or occurs twice.
        """
        maps = node.nodes(map_name, "join map")
        text = node.text(shortcut_name)
        if len(maps) + (text is not None) != 1:
            raise Problem(f"join condition: there must be one {shortcut_name}")
        if text is not None:
            return self.reference(text)
        return self._parse_expression(maps[0], self._find_expression_property(maps[0]))

    def reference(self, text: str) -> Reference:
        """Parse a column name, or a JSONPath if the source is JSON.

        Raises:
            MappingProblem: The JSONPath is invalid.
        """
        if self.source.format in ("json", "jsonl"):
            return Reference(text, json_path(text))
        return Reference(unquoted(text) if self.quoted else text)

    def _find_expression_property(self, node: Node) -> str:
        names = [name for name in _EXPRESSION_PROPERTIES for _ in node.terms(name)]
        if len(names) > 1:
            raise Problem(f"{node.part}: {' and '.join(names)} exclude each other")
        if not names:
            blank_node_hint = (
                ", also for a blank node, so that loading twice changes nothing"
                if node.terms("termType")
                else ""
            )
            raise Problem(
                f"{node.part}: there must be a reference, a template or a constant{blank_node_hint}"
            )
        return names[0]

    def _parse_expression(self, node: Node, name: str) -> Expression:
        text = node.text(name) or ""
        if name == "constant":
            return Constant(text)
        if name == "template":
            return template(text, self.reference)
        return self.reference(text)

    def _parse_term_type(self, node: Node, name: str) -> tuple[TermType, Encoding]:
        """Return the declared term type, or the default of R2RML 7.4: a literal for column or typed objects, and otherwise an IRI."""
        declared_type = node.term_of("termType")
        if declared_type is None:
            is_typed = bool(node.terms("datatype", "datatypeMap", "language", "languageMap"))
            is_literal = node.part == "object map" and (name != "template" or is_typed)
            is_literal = is_literal or node.part == "language map"
            return (TermType.LITERAL if is_literal else TermType.IRI), Encoding.IRI
        type_and_encoding = _TERM_TYPES.get(word(declared_type.value) or "")
        if type_and_encoding is None:
            raise Problem(
                f"{node.part}: {declared_type.value} is not a term type{near(declared_type.value, _TERM_TYPES)}"
            )
        if type_and_encoding[0] not in _ALLOWED_TYPES_BY_ROLE[node.part]:
            raise Problem(f"{node.part}: it can't be {_TERM_TYPE_LABELS[type_and_encoding[0]]}")
        return type_and_encoding

    def _parse_constant_map(self, node: Node, term: Term) -> TermMap:
        term_map = self.constant(term, node.part)
        declared_type = node.term_of("termType")
        if (
            declared_type is not None
            and _TERM_TYPES.get(word(declared_type.value) or "", (None,))[0] is not term_map.type
        ):
            raise Problem(
                f"{node.part}: the constant {term} is {_TERM_TYPE_LABELS[term_map.type]}, but the term type is different"
            )
        return self._add_datatype_or_language(node, term_map) if node.part == "object map" else term_map

    def _add_datatype_or_language(self, node: Node, term_map: TermMap) -> TermMap:
        languages: list[Expression] = [
            *(Constant(term.value) for term in node.terms("language")),
            *(self.of(child).expression for child in node.nodes("languageMap", "language map")),
        ]
        datatypes = [
            *(self._extract_datatype(self.constant(term, "datatype map")) for term in node.terms("datatype")),
            *(self._extract_datatype(self.of(child)) for child in node.nodes("datatypeMap", "datatype map")),
        ]
        if not languages and not datatypes:
            return term_map
        if len(languages) + len(datatypes) > 1:
            raise Problem(
                "object map: there may be one datatype or one language, and not both (R2RML 7.5, 7.6)"
            )
        if term_map.type is not TermType.LITERAL:
            raise Problem(
                f"object map: it makes {_TERM_TYPE_LABELS[term_map.type]}, which has no datatype and no language"
            )
        if languages:
            (language,) = languages
            if isinstance(language, Constant) and not re.fullmatch(LANGUAGE_TAG, language.value):
                raise Problem(f"object map: {language.value!r} is not a language tag (BCP 47)")
            return replace(term_map, language=language)
        return replace(
            term_map,
            datatype=datatypes[0],
            reading=_value_format_for_datatype(term_map.expression, datatypes[0]),
        )

    def _extract_datatype(self, term_map: TermMap) -> str | Reference | Template | None:
        if not isinstance(term_map.expression, Constant):
            assert isinstance(term_map.expression, Reference | Template), "RML has no lookups"
            return term_map.expression
        if not re.fullmatch(IRI, term_map.expression.value) and self.base is None:
            raise Problem(f"object map: the datatype {term_map.expression.value!r} is not an IRI")
        if term_map.expression.value == RDF + "langString":
            raise Problem("object map: rdf:langString needs a language, not a datatype")
        return term_map.expression.value


def _value_format_for_datatype(
    expression: Expression, datatype: str | Reference | Template | None
) -> Reading | None:
    """Return the format that rejects ill-typed numbers and times (R2RML 10.3). A time without a zone stays without one."""
    if not isinstance(expression, Reference) or not isinstance(datatype, str):
        return None
    if datatype in _NUMBERS:
        return Number()
    return Moment(zone="") if datatype in _DATE_TIME_DATATYPES else None


def terms_of(node: Node, source: Source) -> Terms:
    """Create the parser for the term maps of a triples map.

    Raises:
        MappingProblem: The triples map's base is not an IRI.
    """
    base = node.text("baseIRI")
    if base is not None and not re.fullmatch(IRI, base):
        raise Problem(f"the baseIRI {base!r} is not an IRI")
    return Terms(source, base, bool(node.terms("logicalTable")))
