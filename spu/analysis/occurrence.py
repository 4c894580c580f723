"""The triple patterns of an analyzed query, with canonical constants, and the quads that they match."""

from __future__ import annotations

import re
from dataclasses import dataclass
from functools import lru_cache
from typing import NamedTuple, TypeAlias

from pyoxigraph import BlankNode, DefaultGraph, Literal, NamedNode, Quad, Variable

from triplewire.broker.model import GraphName, Term
from triplewire.broker.sparql.oxigraph.results import Solutions
from triplewire.broker.sparql.oxigraph.store import OxigraphStore
from triplewire.broker.sparql.shapes import MAX_CACHEABLE_TEXT_CHARS
from triplewire.broker.sparql.workarounds.operands import spell_constant

# None matches any term without binding it. It represents blank nodes and the inner nodes of a path.
TriplePatternTerm: TypeAlias = "Term | Variable | None"
_UNESCAPED_IRI_PATTERN = re.compile(r"<[A-Za-z][A-Za-z0-9+.-]*:[^\\]*>")
_UNESCAPED_STRING_PATTERN = re.compile(r'"[^"\\]*"')
_TERM_PARSING_STORE = OxigraphStore()
_PLACEHOLDER_IRI = NamedNode("urn:x-triplewire:any")


class UnsupportedQuery(Exception):
    """The analysis or the dataflow's planner cannot handle a query. The message is the reason.

    The query then needs full evaluation. If the analysis has failed, every write also counts as affecting the query.
    """


@dataclass(frozen=True, slots=True)
class GraphSet:
    """The graphs in which a pattern is matched.

    Attributes:
        named_graphs: The named graphs, or None for all of them.
        includes_default_graph: Whether the unnamed default graph is included.
        graph_variable: The variable of `GRAPH ?g`, if it is the same variable outside the clause.
    """

    named_graphs: frozenset[NamedNode] | None
    includes_default_graph: bool = False
    graph_variable: Variable | None = None

    @property
    def is_single_graph(self) -> bool:
        """Whether the set is one fixed graph."""
        if self.graph_variable is not None or self.named_graphs is None:
            return False
        return len(self.named_graphs) + self.includes_default_graph == 1

    @property
    def single_graph(self) -> GraphName | None:
        """The graph if the set is one fixed graph, or else None."""
        if not self.is_single_graph:
            return None
        return DefaultGraph() if self.includes_default_graph else next(iter(self.named_graphs or ()))

    def __contains__(self, graph: NamedNode | BlankNode | DefaultGraph) -> bool:
        if isinstance(graph, DefaultGraph):
            return self.includes_default_graph
        return self.named_graphs is None or graph in self.named_graphs


class Hop(NamedTuple):
    """One hop through the RDF data, from a term to the terms that certain predicates link it to.

    Attributes:
        predicates: Pairs of a predicate (None for any) and whether to follow it backward, from object to subject.
        is_repeated_path: Whether the hop is taken any number of times, including zero.
        graph: The graph to search, or None for any.
    """

    predicates: tuple[tuple[NamedNode | None, bool], ...]
    is_repeated_path: bool
    graph: GraphName | None


class QuadRoute(NamedTuple):
    """Hops through the data that start at the term of a changed quad at `start_position`, where 0 is the subject."""

    start_position: int
    hops: tuple[Hop, ...]


class Anchor(NamedTuple):
    """A constant of a query, and the route by which a changed quad must reach it to affect the results."""

    route: QuadRoute
    constant: Term


@dataclass(frozen=True, slots=True)
class AnalyzedTriplePattern:
    """A triple pattern of a query, with the key variables that identify the rows a matching quad can change.

    Every row that a matching quad changes agrees with the quad on `key_variables`. Without any, any row can change.
    Triggers use these variables to find the runs that cannot affect each other.
    """

    subject: TriplePatternTerm
    predicate: TriplePatternTerm
    object: TriplePatternTerm
    graphs: GraphSet
    key_variables: tuple[Variable, ...] = ()
    # Creating or dropping even an empty graph can change the results.
    depends_on_graph_existence: bool = False
    has_blank_subject: bool = False  # only blank subjects match; DESCRIBE follows those

    def match_quad(self, quad: Quad) -> dict[Variable, Term] | None:
        """Return the values that a quad gives the pattern's variables, or None if the quad does not match."""
        if quad.graph_name not in self.graphs:
            return None
        if self.has_blank_subject and not isinstance(quad.subject, BlankNode):
            return None
        bindings: dict[Variable, Term] = {}
        pairs = ((self.subject, quad.subject), (self.predicate, quad.predicate), (self.object, quad.object))
        for pattern_term, term in pairs:
            if isinstance(pattern_term, Variable):
                if bindings.setdefault(pattern_term, term) != term:
                    return None
            elif pattern_term is not None and pattern_term != term:
                return None
        if self.graphs.graph_variable is not None:
            bindings[self.graphs.graph_variable] = quad.graph_name  # type: ignore[assignment]  # `GRAPH ?g` never matches the default graph
        return bindings

    def depends_on_existence_of(self, graph: NamedNode) -> bool:
        """Check whether creating or dropping this graph, even without quads, can change the results."""
        return self.depends_on_graph_existence and graph in self.graphs

    def match_created_or_dropped_graph(self, graph: NamedNode) -> dict[Variable, Term] | None:
        """Return the bindings for a graph that is created or dropped, or None if that cannot change the results."""
        if not self.depends_on_existence_of(graph):
            return None
        return {} if self.graphs.graph_variable is None else {self.graphs.graph_variable: graph}


def constant_or_none(term: TriplePatternTerm) -> Term | None:
    """Return a term of a triple pattern if it is a constant, or else None."""
    return None if isinstance(term, Variable) else term


def parse_canonical_term(text: str, base_iri: str | None) -> Term:
    """Parse an RDF term and normalize it as the store would, so that `1.50` becomes `1.5`.

    The text must not contain prefixed names.

    Raises:
        UnsupportedQuery: The text is not a term.
    """
    if _UNESCAPED_IRI_PATTERN.fullmatch(text):
        return NamedNode(text[1:-1])
    if _UNESCAPED_STRING_PATTERN.fullmatch(text):
        return Literal(text[1:-1])
    if len(text) > MAX_CACHEABLE_TEXT_CHARS:
        return _canonicalize_in_store.__wrapped__(text, base_iri)
    return _canonicalize_in_store(text, base_iri)


@lru_cache(maxsize=4096)
def _canonicalize_in_store(text: str, base_iri: str | None) -> Term:
    try:
        solutions = _TERM_PARSING_STORE.query(f"SELECT ({spell_constant(text)} AS ?term) {{}}", base_iri=base_iri)
    except (SyntaxError, ValueError, RuntimeError) as error:
        raise UnsupportedQuery(f"{text!r:.80} is not a term") from error
    assert isinstance(solutions, Solutions), "the query is a SELECT"
    term: Term | None = next(iter(solutions))[0]
    if term is None:
        raise UnsupportedQuery(f"{text!r:.80} has no value")
    if isinstance(term, NamedNode):
        return term
    store = OxigraphStore()
    store.add(Quad(_PLACEHOLDER_IRI, _PLACEHOLDER_IRI, term))
    canonical_term: Term = next(iter(store)).object
    return canonical_term
