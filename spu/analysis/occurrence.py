"""A triple pattern at one place of a query, with its constants as the store holds them, and which quads it meets."""

from __future__ import annotations

import re
from dataclasses import dataclass
from functools import lru_cache
from typing import NamedTuple, TypeAlias

from pyoxigraph import BlankNode, DefaultGraph, Literal, NamedNode, Quad, QuerySolutions, Store, Variable

from triplewire.broker.model import GraphName, Term

# None: anything, and nobody asks what; blank nodes of a pattern and the inner nodes of a path are so.
Place: TypeAlias = "Term | Variable | None"
_SIMPLE_IRI = re.compile(r"<[A-Za-z][A-Za-z0-9+.-]*:[^\\]*>")
_SIMPLE_STRING = re.compile(r'"[^"\\]*"')
_EMPTY = Store()
_ANY = NamedNode("urn:x-triplewire:any")


class NotUnderstood(Exception):
    """The query uses something that the analysis does not support, so any update may affect it."""


@dataclass(frozen=True, slots=True)
class Graphs:
    """The graphs that a pattern looks into: some by name, or all (None); and the unnamed one.

    `variable` is that of `GRAPH ?g`, where it is the same variable outside.
    """

    named: frozenset[NamedNode] | None
    unnamed: bool = False
    variable: Variable | None = None

    @property
    def is_one(self) -> bool:
        """Whether it is one graph, always the same."""
        if self.variable is not None or self.named is None:
            return False
        return len(self.named) + self.unnamed == 1

    @property
    def only(self) -> GraphName | None:
        """The one graph, where it is one."""
        if not self.is_one:
            return None
        return DefaultGraph() if self.unnamed else next(iter(self.named or ()))

    @property
    def is_each(self) -> bool:
        """Whether it is each named graph, one by one."""
        return self.variable is not None and not self.unnamed

    def __contains__(self, graph: NamedNode | BlankNode | DefaultGraph) -> bool:
        if isinstance(graph, DefaultGraph):
            return self.unnamed
        return self.named is None or graph in self.named


class Hop(NamedTuple):
    """From a term to those that are its objects by some predicates, or its subjects where that is said (`backwards`).

    A predicate that is None is any, and so is a graph; `repeated`: to itself, and as far as it goes.
    """

    predicates: tuple[tuple[NamedNode | None, bool], ...]
    repeated: bool
    graph: GraphName | None


class Walk(NamedTuple):
    """How a quad leads to a key: the place where it starts, 0 being the subject, and the hops; see `outwards`."""

    place: int
    hops: tuple[Hop, ...]
    key: Variable


@dataclass(frozen=True, slots=True)
class Occurrence:
    """A triple pattern at one place of a query.

    All rows that change by a quad agree with its `bindings` on `keys`, and with one of the terms that its `walk` leads to.
    Without either any row can change.
    """

    subject: Place
    predicate: Place
    object: Place
    graphs: Graphs
    keys: tuple[Variable, ...] = ()
    # It is in what `*`, `+` or `?` repeat, or stands for the nodes that a path of no length meets
    closure: bool = False
    existence: bool = False  # that a graph is there, with or without quads, makes a difference
    blank_subject: bool = False  # the subject is a blank node: what DESCRIBE follows
    walk: Walk | None = None

    @property
    def columns(self) -> tuple[Variable, ...]:
        """The variables by which all rows that it can change are found; none means: evaluate fully."""
        return self.keys if self.walk is None else (*self.keys, self.walk.key)

    @property
    def is_any(self) -> bool:
        """Whether each quad of its graphs meets it, and any row can change then."""
        return not self.columns and self.subject is self.predicate is self.object is None

    def bindings(self, quad: Quad) -> dict[Variable, Term] | None:
        """What the quad stands for by the pattern's variables; None where it does not match."""
        if quad.graph_name not in self.graphs:
            return None
        if self.blank_subject and not isinstance(quad.subject, BlankNode):
            return None
        found: dict[Variable, Term] = {}
        pairs = ((self.subject, quad.subject), (self.predicate, quad.predicate), (self.object, quad.object))
        for place, term in pairs:
            if isinstance(place, Variable):
                if found.setdefault(place, term) != term:
                    return None
            elif place is not None and place != term:
                return None
        if self.graphs.variable is not None:
            found[self.graphs.variable] = quad.graph_name  # type: ignore[assignment]  # the unnamed graph is not in `GRAPH ?g`
        return found

    def matches_graph(self, graph: NamedNode) -> bool:
        """Whether it makes a difference that this graph comes or goes, be it without a quad."""
        return self.existence and graph in self.graphs

    def graph_bindings(self, graph: NamedNode) -> dict[Variable, Term] | None:
        """Like `bindings`, for a graph that comes or goes."""
        if not self.matches_graph(graph):
            return None
        return {} if self.graphs.variable is None else {self.graphs.variable: graph}


def stored_term(text: str, base_iri: str | None) -> Term:
    """Read a term without prefixed names, in the form that the store keeps: `1.50` becomes `1.5`.

    Raises:
        NotUnderstood: it is none.
    """
    if _SIMPLE_IRI.fullmatch(text):
        return NamedNode(text[1:-1])
    if _SIMPLE_STRING.fullmatch(text):
        return Literal(text[1:-1])
    return _held(text, base_iri)


@lru_cache(maxsize=4096)
def _held(text: str, base_iri: str | None) -> Term:
    try:
        answer = _EMPTY.query(f"SELECT ({text} AS ?term) {{}}", base_iri=base_iri)
    except (SyntaxError, ValueError, RuntimeError) as error:
        raise NotUnderstood(f"{text!r:.80} is no term") from error
    assert isinstance(answer, QuerySolutions), "it is a SELECT"
    found: Term | None = next(iter(answer))["term"]
    if found is None:
        raise NotUnderstood(f"{text!r:.80} has no value")
    if isinstance(found, NamedNode):
        return found
    store = Store()
    store.add(Quad(_ANY, _ANY, found))
    held: Term = next(iter(store)).object
    return held
