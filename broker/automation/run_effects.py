"""Predicting whether a trigger's run removes its own solution, before the run is written.

Most triggers remove their own solution. They delete a triple that the WHERE clause requires, or insert triples that a
`FILTER NOT EXISTS` forbids. Such a run needs no mark (`marks.py`). For any other run, the mark is written, and is
deleted by a further write if the solution turns out to be gone. So this module only saves writes, and it gives up on
every pattern that is not plain.
"""

from __future__ import annotations

from collections.abc import Collection, Container, Iterator, Sequence
from typing import Any, TypeAlias

from pyoxigraph import DefaultGraph, NamedNode, Quad

from triplewire.broker.sparql import tree
from triplewire.broker.update.plan import Solution
from triplewire.spu.analysis.occurrence import UnsupportedQuery, parse_canonical_term

# A subject, a predicate, an object and a graph. Each is a term, or the name of a variable or of a blank node.
_Pattern: TypeAlias = tuple[Any, Any, Any, Any]
_Graph: TypeAlias = NamedNode | DefaultGraph | str | None  # None if it is not one known graph

_MAX_GUARD_STEPS = 1000


class SolutionConditions:
    """The quads that each solution of a WHERE clause requires, and the groups of quads that it forbids.

    Args:
        where: The clause.
        base_iri: The base of its relative IRIs.
        default_graph: The graph that it reads outside of GRAPH, or None if that is a union of graphs.
        sees_named_graphs: Whether GRAPH can match every graph of the dataset.
    """

    def __init__(
        self,
        where: tree.GroupGraphPattern,
        base_iri: str,
        default_graph: NamedNode | DefaultGraph | None,
        *,
        sees_named_graphs: bool,
    ) -> None:
        self._base_iri = base_iri
        self._sees_named_graphs = sees_named_graphs
        self._required: list[_Pattern] = []
        self._guards: list[list[_Pattern]] = []
        for element, graph in self._flatten(where, default_graph):
            match element:
                case tree.TriplesBlock(triples):
                    self._required += filter(None, (self._convert(triple, graph) for triple in triples))
                case tree.Filter(tree.Exists(group, is_negated=True)):
                    if guard := self._convert_guard(group, graph):
                        self._guards.append(guard)

    def is_broken_by_deletion(self, solution: Solution, deleted: Collection[Quad], lost: Container[Quad]) -> bool:
        """Check whether a solution requires one of the `deleted` quads, and the dataset has really `lost` that quad."""
        required = {
            tuple(solution.get(term) if isinstance(term, str) else term for term in pattern)
            for pattern in self._required
        }
        return any(tuple(quad) in required and quad in lost for quad in deleted)

    def is_broken_by_insertion(self, solution: Solution, inserted: Collection[Quad]) -> bool:
        """Check whether some canonical quads alone match a `FILTER NOT EXISTS` for a solution."""
        return any(_has_match(guard, solution, inserted) for guard in self._guards)

    def _flatten(self, group: tree.GroupGraphPattern, graph: _Graph) -> Iterator[tuple[tree.GroupElement, _Graph]]:
        """Yield the elements that each solution of a group must satisfy, with the graph that they read."""
        for element in group.elements:
            match element:
                case tree.GroupGraphPattern():
                    yield from self._flatten(element, graph)
                case tree.NamedGraphPattern(name, inner) if self._sees_named_graphs and _is_joined(inner):
                    yield from self._flatten(inner, self._convert_term(name))
                case _:
                    yield element, graph

    def _convert_guard(self, group: tree.GroupGraphPattern, graph: _Graph) -> list[_Pattern] | None:
        patterns = []
        for element, element_graph in self._flatten(group, graph):
            if not isinstance(element, tree.TriplesBlock):
                return None
            for triple in element.triple_patterns:
                if (pattern := self._convert(triple, element_graph)) is None:
                    return None
                patterns.append(pattern)
        return patterns

    def _convert(self, triple: tree.Triple, graph: _Graph) -> _Pattern | None:
        subject, path, object_ = triple
        if not isinstance(path, tree.PredicatePath):
            return None
        pattern = self._convert_term(subject), self._convert_term(path.predicate), self._convert_term(object_), graph
        return None if any(term is None for term in pattern) else pattern

    def _convert_term(self, term: tree.SubjectOrObject) -> Any:
        if not isinstance(term, tree.Constant):
            return term if isinstance(term, str) else None
        try:
            return parse_canonical_term(term.text, self._base_iri)
        except UnsupportedQuery:
            return None


def _is_joined(group: tree.GroupGraphPattern) -> bool:
    """Check that a group has a triple pattern of its own. Otherwise GRAPH also asks whether the graph exists."""
    return any(isinstance(element, tree.TriplesBlock) for element in group.elements)


def _has_match(patterns: Sequence[_Pattern], solution: Solution, quads: Collection[Quad]) -> bool:
    """Search for values of the unbound variables with which each pattern is among the quads."""
    candidates = [(0, solution)]
    for _ in range(_MAX_GUARD_STEPS):
        if not candidates:
            break
        matched_count, values = candidates.pop()
        if matched_count == len(patterns):
            return True
        matches = (_match(patterns[matched_count], quad, values) for quad in quads)
        candidates += [(matched_count + 1, extended) for extended in matches if extended is not None]
    return False


def _match(pattern: _Pattern, quad: Quad, values: Solution) -> Solution | None:
    extended = dict(values)
    term: Any
    for expected, term in zip(pattern, quad, strict=True):
        if not isinstance(expected, str):
            if expected != term:
                return None
        elif extended.get(expected) is None and not isinstance(term, DefaultGraph):
            extended[expected] = term
        elif extended.get(expected) != term:
            return None
    return extended
