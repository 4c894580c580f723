"""Quad templates and data blocks: read by Oxigraph's TriG reader, and filled in from solutions.

The parser writes each block as TriG, with placeholders for its variables (`sparql.update_parser`). So Oxigraph alone decides
what each term is.

A template can also have placeholders for the constants of a shape. It is then read once for all texts of the shape, and
`Template.bind` puts in the constants of each.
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
from triplewire.broker.sparql import placeholders, tree
from triplewire.broker.sparql.long_texts import PIECE, Encoded
from triplewire.broker.sparql.prologue import has_scheme

_NUMBERS = (
    (re.compile(r"[+-]?[0-9]+"), NamedNode("http://www.w3.org/2001/XMLSchema#integer")),
    (re.compile(r"[+-]?[0-9]*\.[0-9]+"), NamedNode("http://www.w3.org/2001/XMLSchema#decimal")),
)
_DOUBLE = NamedNode("http://www.w3.org/2001/XMLSchema#double")
_ESCAPE = re.compile(r"\\(.)", re.DOTALL)
_ESCAPED = {"t": "\t", "b": "\b", "n": "\n", "r": "\r", "f": "\f", '"': '"', "'": "'", "\\": "\\"}


@dataclass(frozen=True, slots=True)
class Variable:
    """A place in a template; blank nodes of an INSERT template are places too, filled anew for each solution."""

    name: str


@dataclass(frozen=True, slots=True)
class Constant:
    """A place for a constant of the text, by its number; what stands behind a string in the text is here."""

    number: int
    datatype: NamedNode | None = None
    language: str | None = None
    direction: BaseDirection | None = None

    def term(self, text: str) -> NamedNode | Literal:
        """The constant `text` as a term.

        Raises:
            ValueError: Oxigraph's reader alone can tell.
        """
        first = text[0]
        if first == "<":
            # Only Oxigraph's reader resolves relative IRIs, dot segments and escapes.
            if not has_scheme(text) or "\\" in text or "/." in text or ":." in text:
                raise ValueError(text)
            return NamedNode(text[1:-1])
        if first in "\"'":
            value = _unquoted(text)
            if self.language is not None:
                return Literal(value, language=self.language, direction=self.direction)
            return Literal(value, datatype=self.datatype)
        for number, datatype in _NUMBERS:
            if number.fullmatch(text) is not None:
                return Literal(text, datatype=datatype)
        return Literal(text, datatype=_DOUBLE)


def constant_node(node: NamedNode) -> NamedNode | Constant:
    """A node, or the place that it marks."""
    number = node.value.removeprefix(placeholders.CONSTANT)
    return node if len(number) == len(node.value) else Constant(int(number))


_SUBJECTS = (NamedNode, BlankNode)
_OBJECTS = (NamedNode, BlankNode, Literal, Triple)

GraphRef: TypeAlias = NamedNode | DefaultGraph
Place: TypeAlias = "Term | Variable | Constant | _Composed | DefaultGraph"


@dataclass(frozen=True, slots=True)
class _Composed:
    """A triple term with places in it."""

    subject: Place
    predicate: Place
    object: Place


@dataclass(frozen=True, slots=True)
class Template:
    """Quads with places: what one DELETE or INSERT clause names."""

    quads: tuple[tuple[Place, Place, Place, Place], ...]
    variables: tuple[str, ...]
    blanks: tuple[str, ...]

    @classmethod
    def read(cls, block: tree.QuadBlock, base_iri: str) -> Template:
        """Read a block of the parser.

        Raises:
            SyntaxError: Oxigraph's reader refuses a term.
        """
        names: dict[str, str] = {}
        variables: dict[str, None] = {}
        found: list[Any] = list(parsed_quads(block.chunks, base_iri))
        # Equal terms are kept once
        place = lru_cache(maxsize=256)(partial(_place, names=names, variables=variables))
        for number, quad in enumerate(found):
            found[number] = (
                place(quad.subject),
                place(quad.predicate),
                place(quad.object),
                place(quad.graph_name),
            )
        return cls(tuple(found), tuple(variables), tuple(names.values()))

    @classmethod
    def of_pattern(cls, group: tree.Group, base_iri: str) -> Template | None:
        """Read a group of plain triple patterns, which may be inside one GRAPH. Return None for any other group."""
        opening = closing = ""
        match group.elements:
            case [tree.InGraph(name, inner)]:
                opening, closing, group = f"GRAPH {_as_trig(name)} {{", "}", inner
        match group.elements:
            case [tree.Triples(items)] if all(map(tree.is_plain_triple, items)):
                triples = [
                    f"{_as_trig(s)} {_as_trig(p.predicate)} {_as_trig(o)} . "
                    for s, p, o in items
                    if isinstance(p, tree.Link)
                ]
                try:
                    return cls.read(tree.QuadBlock((opening, *triples, closing)), base_iri)
                except SyntaxError:  # such as a literal subject, which only a pattern may have
                    return None
        return None

    @classmethod
    def of(cls, quads: Iterable[Quad], graph: GraphName) -> Template:
        """Given triples, in one graph."""
        names: dict[str, str] = {}
        found = [
            (*(_place(term, names, {}) for term in (quad.subject, quad.predicate, quad.object)), graph)
            for quad in quads
        ]
        return cls(tuple(found), (), tuple(names.values()))  # type: ignore[arg-type]

    def bind(self, constants: Sequence[str]) -> Template:
        """The template with the constants of a text in their places.

        Raises:
            ValueError: Oxigraph's reader alone can tell what one of them is.
        """
        quads = [
            tuple([_bound(place, constants) if type(place) in _HOLDERS else place for place in quad])
            for quad in self.quads
        ]
        return Template(tuple(quads), self.variables, self.blanks)  # type: ignore[arg-type]

    def fill(self, values: Mapping[str, Term | None], default: GraphName) -> Iterator[Quad]:
        """The quads of one solution; one that is ill-formed or has an unbound place is left out (Update, 3.1.3).

        Blank nodes are new ones, unless `values` has them.
        """
        if self.blanks:
            values = {**values, **{name: BlankNode() for name in self.blanks if name not in values}}
        for subject, predicate, object_, graph in self.quads:
            s, p, o = _filled(subject, values), _filled(predicate, values), _filled(object_, values)
            g = default if isinstance(graph, DefaultGraph) else _filled(graph, values)
            if isinstance(s, _SUBJECTS) and isinstance(p, NamedNode) and isinstance(o, _OBJECTS):
                if isinstance(g, DefaultGraph):
                    yield Quad(s, p, o)  # half the time of telling it
                elif isinstance(g, _SUBJECTS):
                    yield Quad(s, p, o, g)

    def text(self, blank_as: str) -> str:
        """The template as SPARQL again, its blank nodes as variables that begin with `blank_as`."""
        parts = []
        for subject, predicate, object_, graph in self.quads:
            triple = " ".join(_written(place, blank_as) for place in (subject, predicate, object_))
            parts.append(
                triple + " ."
                if isinstance(graph, DefaultGraph)
                else f"GRAPH {_written(graph, blank_as)} {{ {triple} }}"
            )
        return " ".join(parts)


def _as_trig(node: tree.Node) -> str:
    if isinstance(node, tree.Constant):
        return node.text
    assert isinstance(node, str), "see is_plain_triple"
    return f"_:b{node.encode().hex()}" if node.startswith("_:") else placeholders.for_variable(node)


def without_placeholders(quads: Iterable[Quad]) -> Iterator[Quad]:
    """Pass quads on that are about to be stored.

    Raises:
        EngineError: One has a placeholder in it. That is a fault of the broker, and must fail the update.
    """
    for quad in quads:
        if placeholders.NAMESPACE in str(quad):
            raise EngineError("the update was not applied: it would have stored an internal placeholder")
        yield quad


def parsed_quads(texts: Sequence[str], base_iri: str) -> Generator[Quad]:
    """Read TriG that is given in several pieces. The thread that starts the generator must finish or close it.

    Raises:
        SyntaxError: Oxigraph's reader refuses the text.
    """
    for quad in pyoxigraph.parse(  # noqa: UP028 - unlike `yield from`, this lets other threads run
        "".join(texts).encode() if sum(map(len, texts)) <= PIECE else Encoded(texts),  # type: ignore[arg-type]  # read() is enough
        format=RdfFormat.TRIG,
        base_iri=base_iri,
        rename_blank_nodes=True,
    ):
        yield quad


def _place(term: Term | DefaultGraph, names: dict[str, str], variables: dict[str, None]) -> Place:
    if isinstance(term, NamedNode) and term.value.startswith(placeholders.VARIABLE):
        name = term.value.removeprefix(placeholders.VARIABLE)
        variables[name] = None
        return Variable(name)
    if isinstance(term, NamedNode):
        return constant_node(term)
    if isinstance(term, Literal):
        return _literal(term)
    if isinstance(term, BlankNode):
        return Variable(names.setdefault(term.value, f"\0{len(names)}"))
    if isinstance(term, Triple):
        parts = [_place(part, names, variables) for part in (term.subject, term.predicate, term.object)]
        if any(isinstance(part, Variable | Constant | _Composed) for part in parts):
            return _Composed(*parts)
    return term


def _literal(term: Literal) -> Place:
    text = term.value  # each look is a copy
    if not text.startswith(placeholders.CONSTANT):
        return term
    number, datatype = text.removeprefix(placeholders.CONSTANT), term.datatype
    if datatype not in _IMPLIED and datatype.value.startswith(placeholders.NAMESPACE):
        # Nothing would fill it in. Shapes exclude this case, and prepared updates rely on that.
        raise EngineError("the update was not applied: a datatype is an internal placeholder")
    if term.language is not None:
        return Constant(int(number), None, term.language, term.direction)
    return Constant(int(number), None if datatype in _IMPLIED else datatype)


_IMPLIED = {NamedNode("http://www.w3.org/2001/XMLSchema#string"), NamedNode(placeholders.NUMBER_DATATYPE)}


def _unquoted(text: str) -> str:
    marks = 3 if text.startswith(('"""', "'''")) else 1
    value = text[marks:-marks]
    if "\\" not in value:
        return value
    try:
        return _ESCAPE.sub(lambda found: _ESCAPED[found[1]], value)
    except KeyError:
        raise ValueError(value) from None


_HOLDERS = frozenset({Constant, _Composed})


def _bound(place: Place, constants: Sequence[str]) -> Place:
    if isinstance(place, Constant):
        return place.term(constants[place.number])
    if isinstance(place, _Composed):
        parts = [_bound(part, constants) for part in (place.subject, place.predicate, place.object)]
        if any(isinstance(part, Variable | _Composed) for part in parts):
            return _Composed(*parts)
        return Triple(*parts)  # type: ignore[arg-type]  # read as one, and each constant is of its kind
    return place


def _filled(place: Place, values: Mapping[str, Term | None]) -> Term | DefaultGraph | None:
    if isinstance(place, Variable):
        return values.get(place.name)
    if isinstance(place, _Composed):
        parts = [_filled(part, values) for part in (place.subject, place.predicate, place.object)]
        try:
            return Triple(*parts)  # type: ignore[arg-type]  # its constructor checks
        except TypeError:
            return None
    return place  # type: ignore[return-value]  # a template is bound before it is filled


def _written(place: Place, blank_as: str) -> str:
    if isinstance(place, Variable):
        return f"?{blank_as}{place.name[1:]}" if place.name.startswith("\0") else f"?{place.name}"
    if isinstance(place, _Composed):
        inner = " ".join(_written(part, blank_as) for part in (place.subject, place.predicate, place.object))
        return f"<<( {inner} )>>"
    return str(place)
