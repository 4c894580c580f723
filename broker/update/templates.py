"""Quad templates and data blocks, which are parsed by Oxigraph's TriG parser and filled in from solutions.

The SPARQL parser writes each block as TriG, with placeholders for its variables (`sparql.update_parser`). So
Oxigraph alone decides what each term means.

A template can also have placeholders for the constants of a shape. It is then parsed once for all texts of
the shape, and `QuadTemplate.bind_constants` fills in the constants of each text.
"""

from __future__ import annotations

import re
from collections.abc import Generator, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import lru_cache, partial
from typing import Any, TypeAlias

import pyoxigraph
from pyoxigraph import BaseDirection, BlankNode, DefaultGraph, Literal, NamedNode, Quad, RdfFormat, Triple

from triplewire.broker.errors import EngineError
from triplewire.broker.model import GraphName, Term
from triplewire.broker.model.derived_graphs import is_derived_graph
from triplewire.broker.sparql import placeholders, tree
from triplewire.broker.sparql.long_texts import CHUNK_CHARS, Utf8TextStream
from triplewire.broker.sparql.prologue import has_scheme
from triplewire.broker.sparql.trig import OMITTED_TERM, has_omitted_term
from triplewire.broker.values.namespaces import XSD

_NUMBER_REGEXES_AND_DATATYPES = (
    (re.compile(r"[+-]?[0-9]+"), NamedNode(f"{XSD}integer")),
    (re.compile(r"[+-]?[0-9]*\.[0-9]+"), NamedNode(f"{XSD}decimal")),
)
_XSD_DOUBLE = NamedNode(f"{XSD}double")
_ESCAPE_SEQUENCE = re.compile(r"\\(.)", re.DOTALL)
_ESCAPED_CHARACTERS = {"t": "\t", "b": "\b", "n": "\n", "r": "\r", "f": "\f", '"': '"', "'": "'", "\\": "\\"}


@dataclass(frozen=True, slots=True)
class TemplateVariable:
    """A variable in a template.

    A blank node is a variable too, with a name that starts with NUL and a new value per solution.
    """

    name: str


@dataclass(frozen=True, slots=True)
class ConstantPlaceholder:
    """A placeholder for the IRI or literal number `constant_index` in the text of a request.

    It also holds the datatype or language tag that follows the constant.
    """

    constant_index: int
    datatype: NamedNode | None = None
    language: str | None = None
    text_direction: BaseDirection | None = None

    def parse_term(self, text: str) -> NamedNode | Literal:
        """Convert the text of the constant into a term.

        Raises:
            ValueError: The constant needs Oxigraph's parser.
        """
        return parse_constant(text, self.datatype, self.language, self.text_direction)


def parse_constant(
    text: str, datatype: NamedNode | None = None, language: str | None = None, direction: BaseDirection | None = None
) -> NamedNode | Literal:
    """Convert an IRI in angle brackets, a quoted string or a number into a term. The other arguments are for a string.

    Raises:
        ValueError: The constant needs Oxigraph's parser.
    """
    first_character = text[0]
    if first_character == "<":
        # Only Oxigraph's parser resolves relative IRIs, dot segments and escapes.
        if not has_scheme(text) or "\\" in text or "/." in text or ":." in text:
            raise ValueError(text)
        return NamedNode(text[1:-1])
    if first_character in "\"'":
        value = _unquote(text)
        if language is not None:
            return Literal(value, language=language, direction=direction)
        return Literal(value, datatype=datatype)
    for number_regex, number_datatype in _NUMBER_REGEXES_AND_DATATYPES:
        if number_regex.fullmatch(text) is not None:
            return Literal(text, datatype=number_datatype)
    return Literal(text, datatype=_XSD_DOUBLE)


def decode_constant_placeholder(node: NamedNode) -> NamedNode | ConstantPlaceholder:
    """Return the placeholder that an IRI encodes, or the IRI itself if it is an ordinary one."""
    index = node.value.removeprefix(placeholders.CONSTANT_IRI_PREFIX)
    return node if len(index) == len(node.value) else ConstantPlaceholder(int(index))


_SUBJECT_TYPES = (NamedNode, BlankNode)
_OBJECT_TYPES = (NamedNode, BlankNode, Literal, Triple)

GraphRef: TypeAlias = NamedNode | DefaultGraph


@dataclass(frozen=True, slots=True)
class _TripleTermTemplate:
    """A triple term that contains variables or placeholders."""

    subject: TemplateTerm
    predicate: TemplateTerm
    object: TemplateTerm


TemplateTerm: TypeAlias = Term | TemplateVariable | ConstantPlaceholder | _TripleTermTemplate | DefaultGraph


@dataclass(frozen=True, slots=True)
class QuadTemplate:
    """The quads of a DELETE or INSERT clause or of a data block, which may contain variables and placeholders."""

    quads: tuple[tuple[TemplateTerm, TemplateTerm, TemplateTerm, TemplateTerm], ...]
    variables: tuple[str, ...]
    blank_node_variables: tuple[str, ...]

    @classmethod
    def from_quad_block(cls, block: tree.QuadBlock, base_iri: str) -> QuadTemplate:
        """Build a template from a block of the SPARQL parser.

        Raises:
            SyntaxError: Oxigraph's parser rejects a term.
        """
        names: dict[str, str] = {}
        variables: dict[str, None] = {}
        quads: list[Any] = list(parse_trig(block.trig_chunks, base_iri))
        if any(OMITTED_TERM in chunk for chunk in block.trig_chunks):
            quads = [quad for quad in quads if not has_omitted_term(quad)]
        # The cache makes equal terms share one object.
        convert = lru_cache(maxsize=256)(partial(_convert_to_template_term, names=names, variables=variables))
        for index, quad in enumerate(quads):
            quads[index] = (
                convert(quad.subject),
                convert(quad.predicate),
                convert(quad.object),
                convert(quad.graph_name),
            )
        return cls(tuple(quads), tuple(variables), tuple(names.values()))

    @classmethod
    def from_pattern_group(cls, group: tree.GroupGraphPattern, base_iri: str) -> QuadTemplate | None:
        """Build a template from a group of plain triple patterns, possibly inside one GRAPH.

        Return None for other groups.
        """
        opening = closing = ""
        match group.elements:
            case [tree.NamedGraphPattern(name, inner)]:
                opening = f"GRAPH {_format_as_trig(name)} {{"
                closing = "}"
                group = inner
        match group.elements:
            case [tree.TriplesBlock(items)] if all(map(tree.is_plain_triple_pattern, items)):
                triples = [
                    f"{_format_as_trig(s)} {_format_as_trig(p.predicate)} {_format_as_trig(o)} . "
                    for s, p, o in items
                    if isinstance(p, tree.PredicatePath)
                ]
                try:
                    return cls.from_quad_block(tree.QuadBlock((opening, *triples, closing)), base_iri)
                except SyntaxError:  # such as a literal subject, which only a pattern may have
                    return None
        return None

    @classmethod
    def from_triples(cls, quads: Iterable[Quad], graph: GraphName) -> QuadTemplate:
        """Build a template that puts the triples of `quads` into `graph`."""
        blank_names: dict[str, str] = {}
        template_quads = [
            (
                *(
                    _convert_to_template_term(term, blank_names, {})
                    for term in (quad.subject, quad.predicate, quad.object)
                ),
                graph,
            )
            for quad in quads
        ]
        return cls(tuple(template_quads), (), tuple(blank_names.values()))  # type: ignore[arg-type]

    def bind_constants(self, constants: Sequence[str]) -> QuadTemplate:
        """Return a copy of the template with its placeholders replaced by the IRIs and literals in `constants`.

        Raises:
            ValueError: A constant needs Oxigraph's parser.
        """
        quads = [
            tuple(
                [
                    _bind_constants(term, constants) if type(term) in _TERM_TYPES_WITH_PLACEHOLDERS else term
                    for term in quad
                ]
            )
            for quad in self.quads
        ]
        return QuadTemplate(tuple(quads), self.variables, self.blank_node_variables)  # type: ignore[arg-type]

    def instantiate_quads(self, solution: Mapping[str, Term | None], default_graph: GraphName) -> Iterator[Quad]:
        """Yield the quads for one solution, omitting those with an unbound or illegal term (SPARQL 1.1 Update, 3.1.3).

        Blank nodes are created fresh, unless `solution` has values for them. A derived graph is an illegal value of
        a variable, because `GRAPH ?g` matches it although no update may write it.
        """
        if self.blank_node_variables:
            solution = {
                **solution,
                **{name: BlankNode() for name in self.blank_node_variables if name not in solution},
            }
        for subject, predicate, object_, graph in self.quads:
            s = _substitute_variables(subject, solution)
            p = _substitute_variables(predicate, solution)
            o = _substitute_variables(object_, solution)
            g = default_graph if isinstance(graph, DefaultGraph) else _substitute_variables(graph, solution)
            if isinstance(s, _SUBJECT_TYPES) and isinstance(p, NamedNode) and isinstance(o, _OBJECT_TYPES):
                if isinstance(g, DefaultGraph):
                    yield Quad(s, p, o)  # passing the default graph explicitly doubles the time
                elif isinstance(g, _SUBJECT_TYPES) and (g is graph or not is_derived_graph(g)):
                    yield Quad(s, p, o, g)

    def to_sparql(self, blank_prefix: str) -> str:
        """Serialize the template as SPARQL, with its blank nodes as variables whose names start with `blank_prefix`."""
        parts = []
        for subject, predicate, object_, graph in self.quads:
            triple = " ".join(serialize_template_term(term, blank_prefix) for term in (subject, predicate, object_))
            parts.append(
                triple + " ."
                if isinstance(graph, DefaultGraph)
                else f"GRAPH {serialize_template_term(graph, blank_prefix)} {{ {triple} }}"
            )
        return " ".join(parts)


def find_variables(terms: Iterable[TemplateTerm]) -> Iterator[str]:
    """Yield the names of the variables and blank nodes in some terms, including those inside triple terms."""
    for term in terms:
        if isinstance(term, TemplateVariable):
            yield term.name
        elif isinstance(term, _TripleTermTemplate):
            yield from find_variables((term.subject, term.predicate, term.object))


def parse_template_term(constant: tree.Constant, base_iri: str) -> TemplateTerm:
    """Convert a constant of the parser's tree into a term or a placeholder. Raise `SyntaxError` if it is invalid."""
    return QuadTemplate.from_quad_block(tree.QuadBlock((f"<urn:s> <urn:p> {constant.text} .",)), base_iri).quads[0][2]


def _format_as_trig(node: tree.SubjectOrObject) -> str:
    if isinstance(node, tree.Constant):
        return node.text
    assert isinstance(node, str), "see is_plain_triple"
    return f"_:b{node.encode().hex()}" if node.startswith("_:") else placeholders.for_variable(node)


def reject_quads_with_placeholders(quads: Iterable[Quad]) -> Iterator[Quad]:
    """Yield quads that are about to be stored, after checking that they contain no internal placeholder.

    Raises:
        EngineError: A quad contains a placeholder. That is a bug in the broker, and must fail the update.
    """
    for quad in quads:
        if placeholders.IRI_NAMESPACE in str(quad):
            raise EngineError("the update was not applied: it would have stored an internal placeholder")
        yield quad


def parse_trig(chunks: Sequence[str], base_iri: str) -> Generator[Quad]:
    """Parse TriG that is given in several chunks. The thread that starts the generator must finish or close it.

    Raises:
        SyntaxError: Oxigraph's parser rejects the text.
    """
    for quad in pyoxigraph.parse(  # noqa: UP028 - unlike `yield from`, this lets other threads run
        "".join(chunks).encode() if sum(map(len, chunks)) <= CHUNK_CHARS else Utf8TextStream(chunks),  # type: ignore[arg-type]  # read() is enough
        format=RdfFormat.TRIG,
        base_iri=base_iri,
        rename_blank_nodes=True,
    ):
        yield quad


def _convert_to_template_term(
    term: Term | DefaultGraph, names: dict[str, str], variables: dict[str, None]
) -> TemplateTerm:
    """Convert a parsed term into a template term, and register its variables and blank nodes."""
    if isinstance(term, NamedNode) and term.value.startswith(placeholders.VARIABLE_IRI_PREFIX):
        name = term.value.removeprefix(placeholders.VARIABLE_IRI_PREFIX)
        variables[name] = None
        return TemplateVariable(name)
    if isinstance(term, NamedNode):
        return decode_constant_placeholder(term)
    if isinstance(term, Literal):
        return _decode_literal_placeholder(term)
    if isinstance(term, BlankNode):
        return TemplateVariable(names.setdefault(term.value, f"\0{len(names)}"))
    if isinstance(term, Triple):
        parts = [
            _convert_to_template_term(part, names, variables) for part in (term.subject, term.predicate, term.object)
        ]
        if any(isinstance(part, TemplateVariable | ConstantPlaceholder | _TripleTermTemplate) for part in parts):
            return _TripleTermTemplate(*parts)
    return term


def _decode_literal_placeholder(term: Literal) -> TemplateTerm:
    text = term.value  # each access copies the string
    if not text.startswith(placeholders.CONSTANT_IRI_PREFIX):
        return term
    index = text.removeprefix(placeholders.CONSTANT_IRI_PREFIX)
    datatype = term.datatype
    if datatype not in _IMPLICIT_LITERAL_DATATYPES and datatype.value.startswith(placeholders.IRI_NAMESPACE):
        # Nothing would fill it in. Shapes exclude this case, and prepared updates rely on that.
        raise EngineError("the update was not applied: a datatype is an internal placeholder")
    if term.language is not None:
        return ConstantPlaceholder(int(index), None, term.language, term.direction)
    return ConstantPlaceholder(int(index), None if datatype in _IMPLICIT_LITERAL_DATATYPES else datatype)


_IMPLICIT_LITERAL_DATATYPES = {
    NamedNode(f"{XSD}string"),
    NamedNode(placeholders.NUMBER_DATATYPE),
}


def _unquote(text: str) -> str:
    quote_length = 3 if text.startswith(('"""', "'''")) else 1
    value = text[quote_length:-quote_length]
    if "\\" not in value:
        return value
    try:
        return _ESCAPE_SEQUENCE.sub(lambda match: _ESCAPED_CHARACTERS[match[1]], value)
    except KeyError:
        raise ValueError(value) from None


_TERM_TYPES_WITH_PLACEHOLDERS = frozenset({ConstantPlaceholder, _TripleTermTemplate})


def _bind_constants(term: TemplateTerm, constants: Sequence[str]) -> TemplateTerm:
    if isinstance(term, ConstantPlaceholder):
        return term.parse_term(constants[term.constant_index])
    if isinstance(term, _TripleTermTemplate):
        parts = [_bind_constants(part, constants) for part in (term.subject, term.predicate, term.object)]
        if any(isinstance(part, TemplateVariable | _TripleTermTemplate) for part in parts):
            return _TripleTermTemplate(*parts)
        return Triple(*parts)  # type: ignore[arg-type]  # it was parsed as a triple, and each constant keeps its kind
    return term


def _substitute_variables(term: TemplateTerm, solution: Mapping[str, Term | None]) -> Term | DefaultGraph | None:
    if isinstance(term, TemplateVariable):
        return solution.get(term.name)
    if isinstance(term, _TripleTermTemplate):
        parts = [_substitute_variables(part, solution) for part in (term.subject, term.predicate, term.object)]
        try:
            return Triple(*parts)  # type: ignore[arg-type]  # its constructor checks
        except TypeError:
            return None
    return term  # type: ignore[return-value]  # a template is bound before it is filled


def serialize_template_term(term: TemplateTerm, blank_prefix: str) -> str:
    """Serialize a term as SPARQL. A blank node becomes a variable whose name starts with `blank_prefix`."""
    if isinstance(term, TemplateVariable):
        return f"?{blank_prefix}{term.name[1:]}" if term.name.startswith("\0") else f"?{term.name}"
    if isinstance(term, _TripleTermTemplate):
        inner = " ".join(
            serialize_template_term(part, blank_prefix) for part in (term.subject, term.predicate, term.object)
        )
        return f"<<( {inner} )>>"
    return f"<<( {term} )>>" if isinstance(term, Triple) else str(term)
