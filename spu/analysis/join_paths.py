"""Join paths, which lead from a changed quad outward to the keys of the rows that it can change.

The key of `{ ?d a :Device OPTIONAL { ?d :state ?s . ?s :value ?v } }` is ?d. A quad that matches `?s :value
?v` does not contain ?d, but following `?d :state ?s` backward from ?s finds it.

A join path is a chain of edges. Each edge is a triple pattern or property path between two variables, in the
quad's own group or in an enclosing one. The chain can pass from a group to the enclosing group only through a
variable on which the inner solution agrees with the row.

This finds every row that changes. Take such a row in the state, old or new, in which it occurs more often,
and the triples of the outermost group that produce it. If one of those triples was added or removed, that quad finds
the row, and all the other triples existed together with it. If not, they exist in both states, and a solution of a
nested part (OPTIONAL, MINUS, EXISTS, UNION or sub-SELECT) has changed. That solution agrees with the row on the
exported variables, and the same argument applies to it. So all triples of the path existed together, before or after
the update. Searching both states, and ignoring some triples, can find too many keys but never too few.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from heapq import heappop, heappush
from itertools import count
from typing import NamedTuple

from triplewire.broker.sparql.tree import (
    AlternativePath,
    Constant,
    InversePath,
    NegatedPropertySet,
    PredicatePath,
    PropertyPath,
    RepeatedPath,
)

# Pairs of a predicate (None for any) and whether it is followed from object to subject.
DirectedPredicates = tuple[tuple[Constant | None, bool], ...]

# A subject usually has one object for a predicate, but an object often has many subjects.
_SUBJECT_TO_OBJECT_COST, _OBJECT_TO_SUBJECT_COST, _REPEATED_PATH_COST = 1, 3, 3


@dataclass(frozen=True, slots=True)
class GraphContext:
    """The active graph of a pattern: the default graph, one named graph, or each named graph.

    `graph_variable` is the variable of `GRAPH ?g`, if it is the same variable outside the clause.
    """

    kind: str = "default"  # default | one | each
    graph_name: Constant | None = None
    graph_variable: str | None = None


class JoinEdge(NamedTuple):
    """A triple pattern or property path that connects two variables of a query.

    A repeated edge can be followed any number of times.
    """

    source_variable: str
    target_variable: str
    predicates: DirectedPredicates
    is_repeated_path: bool
    graph_context: GraphContext

    def reverse(self) -> JoinEdge:
        """Return the same edge in the opposite direction."""
        predicates = tuple((predicate, not backwards) for predicate, backwards in self.predicates)
        return self._replace(
            source_variable=self.target_variable, target_variable=self.source_variable, predicates=predicates
        )

    @property
    def traversal_cost(self) -> int:
        """An estimate of how many terms following the edge yields."""
        step_cost = max(
            _OBJECT_TO_SUBJECT_COST if backwards else _SUBJECT_TO_OBJECT_COST
            for _, backwards in self.predicates
        )
        return step_cost + _REPEATED_PATH_COST if self.is_repeated_path else step_cost


class JoinScope(NamedTuple):
    """A group graph pattern around a triple pattern, with its links between variables.

    `exported_variables` are the inner variables that are visible in it, or None for all.
    """

    exported_variables: Collection[str] | None
    join_edges: Sequence[JoinEdge]


class JoinPath(NamedTuple):
    """A route through a query's patterns, from one pattern's variable to a variable that identifies result rows."""

    start_variable: str
    edges: tuple[JoinEdge, ...]
    key_variable: str


def property_path_to_join_edges(
    source: object, path: PropertyPath, target: object, context: GraphContext
) -> list[JoinEdge]:
    """Return a list with the edge by which a property path links two variables.

    The list is empty if an end is not a variable or the path is too complex.
    """
    steps = _path_predicates(path)
    if not isinstance(source, str) or not isinstance(target, str) or steps is None:
        return []
    return [JoinEdge(source, target, *steps, context)]


def _path_predicates(path: PropertyPath) -> tuple[DirectedPredicates, bool] | None:
    """Return the predicates that a path follows and whether it repeats, or None if one edge cannot express it."""
    match path:
        case PredicatePath(predicate):
            return ((None if isinstance(predicate, str) else predicate, False),), False
        case NegatedPropertySet(forward, backward):
            return ((None, False),) * forward + ((None, True),) * backward, False
        case InversePath(inner):
            steps = _path_predicates(inner)
            return steps and (tuple((item, not backwards) for item, backwards in steps[0]), steps[1])
        case RepeatedPath(inner):
            steps = _path_predicates(inner)
            return steps and (steps[0], True)
        case AlternativePath(paths):
            parts = [_path_predicates(item) for item in paths]
            if all(part is not None and not part[1] for part in parts):
                return tuple(item for part in parts if part is not None for item in part[0]), False
    return None


def find_join_path(
    starts: Iterable[str], scopes: Sequence[JoinScope], key_costs: Mapping[str, int]
) -> JoinPath | None:
    """Find the cheapest route through a query's patterns from a variable in `starts` to one in `key_costs`.

    The route ends in the outermost scope. This uses Dijkstra's algorithm, and returns None if there is no route.
    """
    tiebreaker = count()
    queue = [(0, next(tiebreaker), 0, start, JoinPath(start, (), start)) for start in starts]
    visited = set[tuple[int, str]]()
    while queue:
        cost, _, level, name, path = heappop(queue)
        if (level, name) in visited:
            continue
        visited.add((level, name))
        if level == len(scopes):
            return path
        if level < len(scopes) - 1:
            exported = scopes[level + 1].exported_variables
            if exported is None or name in exported:
                heappush(queue, (cost, next(tiebreaker), level + 1, name, path))
        elif name in key_costs:
            heappush(
                queue,
                (
                    cost + key_costs[name],
                    next(tiebreaker),
                    len(scopes),
                    name,
                    path._replace(key_variable=name),
                ),
            )
        for edge in scopes[level].join_edges:
            for directed_edge in (edge, edge.reverse()):
                if directed_edge.source_variable == name:
                    extended_path = path._replace(edges=(*path.edges, directed_edge))
                    heappush(
                        queue,
                        (
                            cost + directed_edge.traversal_cost,
                            next(tiebreaker),
                            level,
                            directed_edge.target_variable,
                            extended_path,
                        ),
                    )
    return None
