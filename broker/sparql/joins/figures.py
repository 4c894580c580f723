"""Figures, which are the statistics of a triple pattern, and the list of the patterns whose figures a query needs."""

from __future__ import annotations

import math
from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping, Sequence
from enum import Enum, auto
from typing import NamedTuple, TypeAlias

from triplewire.broker.sparql import tree
from triplewire.broker.sparql.prologue import Prologue
from triplewire.broker.sparql.tree import Constant, PredicatePath, PropertyPath, RepeatedPath, Select
from triplewire.broker.sparql.workarounds.patterns import GroupContext, format_path

from .seeds import list_equalities, list_sample_values

_MAX_VALUES_PER_VARIABLE = 6  # each value may cost a read of the store
_MAX_WANTED_ROWS = 1e6


class Figures(NamedTuple):
    """The statistics of a triple pattern.

    For a path with `*` or `+`, `size` counts its single hops. `per_subject` and `per_object` count the nodes that a
    search typically reaches from a subject and from an object. With a constant end, `size` counts those from that end.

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
    predicate: Constant | RepeatedPath | None
    object: Constant | None


class PatternText(NamedTuple):
    """A `PatternKey` whose terms are in SPARQL syntax, with absolute IRIs and without placeholders.

    For a repeated path, `predicate` is one hop in brackets, and `hop_predicates` has the predicates of that hop.
    """

    graph: str | UnnamedGraph
    subject: str | None
    predicate: str | None
    object: str | None
    hop_predicates: tuple[str | None, ...] = ()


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
    limit_and_offset: Sequence[Constant] = ()

    def count_wanted_rows(self, constants: Sequence[str]) -> float:
        """Return after how many rows one query ends, rounded up."""
        if not self.limit_and_offset:
            return math.inf
        count = sum(float(number.fill_in(constants)) for number in self.limit_and_offset)
        return round_up_rows(count)

    def build_request(self, constants: Sequence[str]) -> FigureRequest:
        """Build the request of one query, by replacing the placeholders with that query's `constants`."""

        def fill_in(term: Constant) -> str:
            text = term.fill_in(constants)
            return self.prologue.resolve_iri(text) if term.kind is tree.TermKind.IRI else text

        patterns = []
        for graph, subject, predicate, object_ in self.keys:
            hop_predicates: tuple[str | None, ...] = ()
            if isinstance(predicate, RepeatedPath):
                predicate_text: str | None = f"( {format_path(predicate.path, fill_in)} )"
                iris = (None if iri is None else fill_in(iri) for iri in tree.list_predicates(predicate))
                hop_predicates = tuple(dict.fromkeys(iris))
            else:
                predicate_text = None if predicate is None else fill_in(predicate)
            pattern = PatternText(
                fill_in(graph) if isinstance(graph, Constant) else graph,
                None if subject is None else fill_in(subject),
                predicate_text,
                None if object_ is None else fill_in(object_),
                hop_predicates,
            )
            patterns.append(pattern)
        default_graphs = [fill_in(graph) for graph in self.default_graphs]
        named_graphs = [fill_in(graph) for graph in self.named_graphs]
        return FigureRequest(patterns, default_graphs, named_graphs)


def round_up_rows(count: float) -> float:
    """Round a number of wanted rows up to a power of four, so that similar numbers share a cached plan."""
    return math.pow(4, math.ceil(math.log(max(count, 1), 4))) if count < _MAX_WANTED_ROWS else math.inf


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
    """Yield a key for each predicate and search of a triple pattern, and for each known value of its ends."""

    def list_terms(end: tree.SubjectOrObject) -> list[Constant]:
        if isinstance(end, str):
            return values.get(end, [])[:_MAX_VALUES_PER_VARIABLE]
        return [end] if isinstance(end, Constant) else []

    subject, path, object_ = triple
    for predicate in (*tree.list_predicates(path), *_list_searches(path)):
        yield PatternKey(graph, None, predicate, None)
        if isinstance(path, PredicatePath) or predicate is path:
            yield from (PatternKey(graph, term, predicate, None) for term in list_terms(subject))
            yield from (PatternKey(graph, None, predicate, term) for term in list_terms(object_))


def _list_searches(path: PropertyPath) -> Iterator[RepeatedPath]:
    """Yield the parts of a path that have `*` or `+`, except those whose single hop a probe could not bound."""
    match path:
        case RepeatedPath(inner) if path.is_transitive and not tree.is_transitive_path(inner):
            yield path
        case RepeatedPath(inner) | tree.InversePath(inner):
            yield from _list_searches(inner)
        case tree.SequencePath(parts) | tree.AlternativePath(parts):
            for part in parts:
                yield from _list_searches(part)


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
