"""Join paths, which lead from a triple pattern through the query's other patterns to a constant, its *anchor*.

In `{ ?o :by :s1 ; :value ?v }`, a quad that matches `?o :value ?v` matters only if following `:by` from its subject
leads to :s1. `spu/query_index.py` uses this to skip the full evaluation of queries that a write cannot affect.

A join path is a chain of edges. Each edge is a triple pattern or property path, in the pattern's own group or in an
enclosing one. The chain can pass from a group to the enclosing group only through a variable that the inner group
*exports*: one on which each inner solution agrees with the outer solutions that it affects. The chain may end in any
group, because a quad that changes no solution of a group changes nothing outside that group either.

No affected query is missed. Take a solution that changes, in the state, old or new, in which it occurs more often, and
the triples of the outermost group that produce it. If one of those triples was added or removed, all the others existed
together with it. If not, they exist in both states, and a solution of a nested part (OPTIONAL, MINUS, EXISTS, UNION or
sub-SELECT) has changed. That solution agrees with the outer one on the exported variables, and the same argument
applies to it. So for some changed quad, all triples of its path existed together, before or after the update. Searching
both states, and ignoring some patterns, can reach too many anchors but never too few.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass
from heapq import heappop, heappush
from itertools import chain, count, pairwise
from operator import itemgetter
from typing import NamedTuple

from triplewire.broker.sparql.tree import (
    RDF_TYPE,
    AlternativePath,
    Constant,
    InversePath,
    NegatedPropertySet,
    PredicatePath,
    PropertyPath,
    RepeatedPath,
    SequencePath,
)

# Pairs of a predicate (None for any) and whether it is followed from object to subject.
DirectedPredicates = tuple[tuple[Constant | None, bool], ...]

# A subject usually has one object for a predicate, but an object often has many subjects.
_SUBJECT_TO_OBJECT_COST, _OBJECT_TO_SUBJECT_COST, _REPEATED_PATH_COST = 1, 3, 3
# A class is a poor anchor, because many subjects have it.
_CLASS_ANCHOR_COST = 20
_inner_node_numbers = count()


@dataclass(frozen=True, slots=True)
class GraphContext:
    """The active graph of a pattern: the default graph, one named graph, or each named graph.

    `graph_variable` is the variable of `GRAPH ?g`, if it is the same variable outside the clause.
    """

    kind: str = "default"  # default | one | each
    graph_name: Constant | None = None
    graph_variable: str | None = None


class JoinEdge(NamedTuple):
    """A triple pattern or property path that connects a variable of a query with another variable or a constant.

    A repeated edge can be followed any number of times.
    """

    source: str | Constant
    target: str | Constant
    predicates: DirectedPredicates
    is_repeated_path: bool
    graph_context: GraphContext

    def reverse(self) -> JoinEdge:
        """Return the same edge in the opposite direction."""
        return self._replace(source=self.target, target=self.source, predicates=_reverse(self.predicates))

    @property
    def follows_rdf_type(self) -> bool:
        """Whether the edge links subjects with their classes."""
        return any(predicate is not None and predicate.text == RDF_TYPE for predicate, _ in self.predicates)

    @property
    def traversal_cost(self) -> int:
        """An estimate of how many terms following the edge yields."""
        hop_cost = max(
            _OBJECT_TO_SUBJECT_COST if backwards else _SUBJECT_TO_OBJECT_COST for _, backwards in self.predicates
        )
        return hop_cost + _REPEATED_PATH_COST if self.is_repeated_path else hop_cost


class JoinScope(NamedTuple):
    """A group graph pattern around a triple pattern, with its links between variables.

    `exported_variables` are the inner variables that are visible in it, or None for all.
    """

    exported_variables: Collection[str] | None
    join_edges: Sequence[JoinEdge]


class JoinPath(NamedTuple):
    """A route through a query's patterns, from one pattern's variable to a constant, or to a variable on the way."""

    start_variable: str
    edges: tuple[JoinEdge, ...]
    end: str | Constant


def property_path_to_join_edges(
    source: object, path: PropertyPath, target: object, context: GraphContext
) -> list[JoinEdge]:
    """Return the chain of edges by which a property path links two variables or constants.

    The chain may link more terms than the path does. It is empty if an end is a triple term or the path is too complex.
    """
    hops = _approximate_hops(path)
    if not isinstance(source, str | Constant) or not isinstance(target, str | Constant) or not hops:
        return []
    nodes = [source, *(f"_:|{next(_inner_node_numbers)}" for _ in hops[1:]), target]
    return [JoinEdge(*ends, *hop, context) for ends, hop in zip(pairwise(nodes), hops, strict=True)]


def _approximate_hops(path: PropertyPath) -> list[tuple[DirectedPredicates, bool]]:
    """Return the predicates of each hop that a path takes, and whether the hop repeats. Return [] if that varies."""
    match path:
        case PredicatePath(predicate):
            return [(((None if isinstance(predicate, str) else predicate, False),), False)]
        case NegatedPropertySet(forward, backward):
            return [(((None, False),) * bool(forward) + ((None, True),) * bool(backward), False)]
        case InversePath(inner):
            return [(_reverse(predicates), repeats) for predicates, repeats in reversed(_approximate_hops(inner))]
        case RepeatedPath(inner):
            hops = _approximate_hops(inner)
            return [(hops[0][0], True)] if len(hops) == 1 else []
        case SequencePath(paths):
            parts = list(map(_approximate_hops, paths))
            return list(chain(*parts)) if all(parts) else []
        case AlternativePath(paths):  # `a/b|c/d` becomes `(a|c)/(b|d)`
            parts = list(map(_approximate_hops, paths))
            if len(set(map(len, parts))) > 1 or any(repeats for _, repeats in chain(*parts)):
                return []
            return [(tuple(chain(*(predicates for predicates, _ in hop))), False) for hop in zip(*parts, strict=True)]


def _reverse(predicates: DirectedPredicates) -> DirectedPredicates:
    return tuple((predicate, not backwards) for predicate, backwards in predicates)


def find_anchor_path(starts: Iterable[str], scopes: Sequence[JoinScope]) -> JoinPath | None:
    """Find the cheapest route through a query's patterns from a variable in `starts` to a constant, if there is one."""
    candidates = [
        (cost + _CLASS_ANCHOR_COST * any(edge.follows_rdf_type for edge in path.edges), path)
        for cost, path in _iter_cheapest_join_paths(starts, scopes)
        if isinstance(path.end, Constant)
    ]
    return min(candidates, key=itemgetter(0))[1] if candidates else None


def _iter_cheapest_join_paths(starts: Iterable[str], scopes: Sequence[JoinScope]) -> Iterator[tuple[int, JoinPath]]:
    """Yield the cheapest route to each variable and constant in each scope, by Dijkstra's algorithm.

    Each route comes after its cost.
    """
    tiebreaker = count()
    queue = [(0, next(tiebreaker), 0, JoinPath(start, (), start)) for start in starts]
    visited = set[tuple[int, str | Constant]]()
    while queue:
        cost, _, level, path = heappop(queue)
        if (level, path.end) in visited:
            continue
        visited.add((level, path.end))
        yield cost, path
        if isinstance(path.end, Constant):
            continue
        if level < len(scopes) - 1:
            exported = scopes[level + 1].exported_variables
            if exported is None or path.end in exported:
                heappush(queue, (cost, next(tiebreaker), level + 1, path))
        for edge in scopes[level].join_edges:
            if path.end in (edge.source, edge.target):
                hop = edge if edge.source == path.end else edge.reverse()
                longer_path = JoinPath(path.start_variable, (*path.edges, hop), hop.target)
                heappush(queue, (cost + hop.traversal_cost, next(tiebreaker), level, longer_path))
