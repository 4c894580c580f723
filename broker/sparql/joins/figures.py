"""Figures, which are the statistics of a triple pattern, and the list of the patterns whose figures a query needs."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping, Sequence
from enum import Enum, auto
from typing import NamedTuple, TypeAlias

from triplewire.broker.sparql import tree
from triplewire.broker.sparql.prologue import Prologue
from triplewire.broker.sparql.tree import Constant, PredicatePath, Select
from triplewire.broker.sparql.workarounds.patterns import GroupContext

from .seeds import list_equalities, list_sample_values

_MAX_VALUES_PER_VARIABLE = 6  # each value may cost a read of the store


class Figures(NamedTuple):
    """The statistics of a triple pattern.

    Attributes:
        size: The number of quads that match the pattern.
        per_subject: How many of those quads typically share a subject.
        per_object: How many typically share an object.
        per_graph: How many typically share a graph.
    """

    size: float
    per_subject: float = 1
    per_object: float = 1
    per_graph: float = 1


class Storage(Enum):
    """The engine of the store for which a query is planned."""

    MEMORY = auto()
    DISK = auto()


class UnnamedGraph(Enum):
    """The graphs that a pattern reads if no `GRAPH <iri>` selects its graph."""

    DEFAULT = auto()  # the query's default graph, which can be a merge
    ANY_NAMED = auto()  # as in `GRAPH ?g`


class PatternKey(NamedTuple):
    """A pattern whose figures a plan needs. None stands for a variable. The subject or the object is None."""

    graph: Constant | UnnamedGraph
    subject: Constant | None
    predicate: Constant | None
    object: Constant | None


class PatternText(NamedTuple):
    """A `PatternKey` whose terms are in SPARQL syntax, with absolute IRIs and without placeholders."""

    graph: str | UnnamedGraph
    subject: str | None
    predicate: str | None
    object: str | None


class FigureRequest(NamedTuple):
    """A request for the figures of one query's patterns, with the graphs of its FROM and FROM NAMED clauses.

    With a `count_limit`, the request is only for the sizes, which are then exact up to that limit.
    """

    patterns: list[PatternText]
    default_graphs: list[str]
    named_graphs: list[str]
    count_limit: int = 0


# Returns the figures of each pattern of a request, or None if they are not all known.
FigureSource: TypeAlias = Callable[[FigureRequest], tuple[Figures, ...] | None]


class NeededFigures(NamedTuple):
    """A template of the `FigureRequest` of queries that differ only in their constants, which can be placeholders."""

    keys: tuple[PatternKey, ...]
    default_graphs: Sequence[Constant]
    named_graphs: Sequence[Constant]
    prologue: Prologue

    def build_request(self, constants: Sequence[str]) -> FigureRequest:
        """Build the request of one query, by replacing the placeholders with that query's `constants`."""

        def fill_in(term: Constant) -> str:
            text = term.fill_in(constants)
            return self.prologue.resolve_iri(text) if term.kind is tree.TermKind.IRI else text

        patterns = [
            PatternText(
                fill_in(graph) if isinstance(graph, Constant) else graph,
                None if subject is None else fill_in(subject),
                None if predicate is None else fill_in(predicate),
                None if object_ is None else fill_in(object_),
            )
            for graph, subject, predicate, object_ in self.keys
        ]
        default_graphs = [fill_in(graph) for graph in self.default_graphs]
        named_graphs = [fill_in(graph) for graph in self.named_graphs]
        return FigureRequest(patterns, default_graphs, named_graphs)


def to_graph_key(graph_name: str | Constant | None) -> Constant | UnnamedGraph:
    """Convert the variable name or IRI after GRAPH, or None outside GRAPH, to the graph of a `PatternKey`."""
    if graph_name is None:
        return UnnamedGraph.DEFAULT
    return graph_name if isinstance(graph_name, Constant) else UnnamedGraph.ANY_NAMED


def list_pattern_keys(query: Select, contexts: Mapping[int, GroupContext]) -> tuple[PatternKey, ...]:
    """List the patterns whose figures a query needs. `contexts` has the context of each group, by its offset."""
    values = _find_values_of_variables(query)
    keys: list[PatternKey] = []
    for group in tree.walk(query, services=False):
        if not isinstance(group, tree.GroupGraphPattern):
            continue
        graph = to_graph_key(contexts[group.start_offset].graph_name)
        for block in group.elements:
            if isinstance(block, tree.TriplesBlock):
                for triple in block.triple_patterns:
                    for step in tree.split_sequence_path(triple, tree.unused_blank_nodes()):
                        keys += _list_keys_of_triple(step, graph, values)
    return tuple(dict.fromkeys(keys))


def _list_keys_of_triple(
    triple: tree.Triple, graph: Constant | UnnamedGraph, values: Mapping[str, list[Constant]]
) -> Iterator[PatternKey]:
    """Yield a key for each predicate of a triple pattern, and for each known value of its subject or object."""

    def list_terms(end: tree.SubjectOrObject) -> list[Constant]:
        if isinstance(end, str):
            return values.get(end, [])[:_MAX_VALUES_PER_VARIABLE]
        return [end] if isinstance(end, Constant) else []

    subject, path, object_ = triple
    for predicate in tree.list_predicates(path):
        yield PatternKey(graph, None, predicate, None)
        if isinstance(path, PredicatePath):
            yield from (PatternKey(graph, term, predicate, None) for term in list_terms(subject))
            yield from (PatternKey(graph, None, predicate, term) for term in list_terms(object_))


def _find_values_of_variables(query: Select) -> dict[str, list[Constant]]:
    """Return some of the constants that VALUES, BIND and FILTER give to each variable."""
    values: dict[str, list[Constant]] = defaultdict(list)
    for node in tree.walk(query, services=False):
        match node:
            case tree.Bind(tree.Term(constant), name):
                values[name].append(constant)
            case tree.Values():
                for name in node.always_bound_variables:
                    values[name] += list_sample_values(node, name)
            case tree.Filter(condition):
                for seed in list_equalities(condition):
                    values[seed.variable] += seed.sample_values
    return values
