"""Finds the key values of a delta, by following the join paths of `spu/analysis/join_paths.py` through the data.

Lookups run before the write, and see the stored quads together with the inserted ones.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator

from pyoxigraph import Literal, NamedNode, Quad, Triple, Variable

from triplewire.broker.errors import TimeBudgetExceeded
from triplewire.broker.model import DatasetView, GraphName, QuadDelta, QuadMatcher, Row, Term
from triplewire.spu.analysis.analysis import QueryAnalysis
from triplewire.spu.analysis.occurrence import GraphTraversalStep, KeyVariableLookup

from .unit import EvaluationStrategy

_INVALID_SUBJECT_TERM_TYPES = (Literal, Triple)
_MAX_VISITED_TERMS = 200_000  # takes about a tenth of a second


class LookupLimitExceeded(Exception):
    """The search from the changed quads to the affected result rows would visit too many RDF terms."""


def find_affected_key_values(
    analysis: QueryAnalysis, delta: QuadDelta, match: QuadMatcher, max_terms: int
) -> Iterator[dict[Variable, Term]]:
    """Yield variable bindings that select the result rows a write can change. An empty mapping selects all rows.

    Raises:
        LookupLimitExceeded: The lookups would visit more than `max_terms` terms.
    """
    walker = KeyValueGraphWalker(delta, match, max_terms)
    for occurrence, quad, keys in analysis.match_changed_quads(delta):
        if occurrence.key_variable_lookup is None or quad is None:
            yield keys
        else:
            for term in walker.find_key_values_from_quad(quad, occurrence.key_variable_lookup):
                yield {**keys, occurrence.key_variable_lookup.key_variable: term}


class AffectedKeyFinder:
    """Finder of the values of one variable (the key) that identify the result rows a write can change.

    It reports each value as an added row.
    """

    evaluation_strategy = EvaluationStrategy.KEYED
    strategy_description = "found by lookup"

    def __init__(self, analysis: QueryAnalysis, key: Variable) -> None:
        self._query_analysis = analysis
        self._affected_key_values: Counter[Row] = Counter()
        self.column_indexes = {key.value: 0}

    def before_write(self, delta: QuadDelta | None, dataset: DatasetView) -> None:
        """Find the values of the key variable whose rows `delta` can change.

        Raises TimeBudgetExceeded if the search would take too long.
        """
        self._affected_key_values = Counter()
        if delta is None:
            return  # any key can be affected, so `AggregateQuerySpu` evaluates all groups
        try:
            key_values = find_affected_key_values(
                self._query_analysis, delta, dataset.match_quads, _MAX_VISITED_TERMS
            )
            self._affected_key_values = Counter(
                dict.fromkeys((tuple(keys.values()) for keys in key_values), 1)
            )
        except LookupLimitExceeded as error:
            raise TimeBudgetExceeded("more rows may have changed than the core has time for") from error

    def after_write(self, delta: QuadDelta | None, dataset: DatasetView) -> tuple[Counter[Row], Counter[Row]]:  # noqa: ARG002 - the key values were found before the write
        """Return the variable values that `before_write` found as added one-column rows, and no removed rows."""
        return self._affected_key_values, Counter()


class KeyValueGraphWalker:
    """Traversal of the RDF graph from a changed quad to the variable values that identify the affected rows.

    It serves one write, and sees the stored quads together with the inserted ones.
    """

    def __init__(self, delta: QuadDelta, match: QuadMatcher, max_terms: int) -> None:
        """Create a walker that visits at most `max_terms` terms in total."""
        self._match_quads = match
        self._remaining_visit_budget = max_terms
        self._traversal_step_cache: dict[tuple[GraphTraversalStep, Term], tuple[Term, ...]] = {}
        self._quad_delta = delta
        # Built on first use, because most deltas need no lookup.
        self._inserted_quads_by_subject: dict[Term, list[Quad]] = {}
        self._inserted_quads_by_object: dict[Term, list[Quad]] = {}

    def find_key_values_from_quad(self, quad: Quad, lookup: KeyVariableLookup) -> Iterable[Term]:
        """Follow the steps of `lookup` through the data from a changed quad, and return the terms at their end.

        Raises:
            LookupLimitExceeded: The lookup visits too many terms.
        """
        if not self._inserted_quads_by_subject:
            for item in self._quad_delta.inserted:
                self._inserted_quads_by_subject.setdefault(item.subject, []).append(item)
                self._inserted_quads_by_object.setdefault(item.object, []).append(item)
        start = (quad.subject, quad.predicate, quad.object)[lookup.start_position_in_quad]
        terms: dict[Term, None] = {start: None}
        for hop in lookup.traversal_steps:
            terms = dict.fromkeys(term for item in terms for term in self._follow_traversal_step(hop, item))
        return terms

    def _follow_traversal_step(self, hop: GraphTraversalStep, term: Term) -> Iterable[Term]:
        terms = self._traversal_step_cache.get((hop, term))
        if terms is None:
            terms = self._traversal_step_cache[hop, term] = tuple(
                self._transitively_linked_terms(hop, term)
                if hop.is_repeated_path
                else self._terms_linked_by_predicates(hop, term)
            )
        return terms

    def _transitively_linked_terms(self, hop: GraphTraversalStep, term: Term) -> Iterable[Term]:
        """Return `term` and all terms reachable from it by following the predicates of `hop` any number of times."""
        visited = {term: None}
        pending = [term]
        while pending:
            for neighbor in self._terms_linked_by_predicates(hop, pending.pop()):
                if neighbor not in visited:
                    visited[neighbor] = None
                    pending.append(neighbor)
        return visited

    def _terms_linked_by_predicates(self, hop: GraphTraversalStep, term: Term) -> Iterator[Term]:
        for predicate, backwards in hop.predicates:
            for quad in self._quads_linked_to_term(term, predicate, hop.graph, backwards=backwards):
                self._remaining_visit_budget -= 1
                if self._remaining_visit_budget < 0:
                    raise LookupLimitExceeded
                yield quad.subject if backwards else quad.object

    def _quads_linked_to_term(
        self, term: Term, predicate: NamedNode | None, graph: GraphName | None, *, backwards: bool
    ) -> Iterator[Quad]:
        if backwards:
            yield from self._match_quads(None, predicate, term, graph)
        elif not isinstance(term, _INVALID_SUBJECT_TERM_TYPES):
            yield from self._match_quads(term, predicate, None, graph)
        for quad in (self._inserted_quads_by_object if backwards else self._inserted_quads_by_subject).get(
            term, ()
        ):
            if predicate in {None, quad.predicate} and graph in {None, quad.graph_name}:
                yield quad
