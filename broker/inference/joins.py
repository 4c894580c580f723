"""Applying rules to one triple: forward to find its consequences, and backward to find out whether it is implied.

Each pattern of a rule is compiled to a join that starts from a triple which matches that pattern. A pattern such as
`?x ?p ?y` matches every triple, but its rule usually has a *guard* such as `?p rdfs:domain ?c`. The index leaves
out the joins whose guards have no match for a predicate. So a reading whose predicate the schema does not mention
costs one dictionary lookup. All graphs share the index, so a guard counts as matched if any of them has a match.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from itertools import chain
from operator import itemgetter
from typing import Any, NamedTuple

from triplewire.broker.model import QuadDelta, Term
from triplewire.broker.model.derived_graphs import GraphSelection
from triplewire.broker.sparql.oxigraph.store import OxigraphStore

from .graphs import Fact, PendingGraph, StoredGraphs, is_legal, to_fact
from .rules import Pattern, Rule

_MAX_CACHED_PREDICATES = 10_000
_MAX_QUADS_INVALIDATED_ONE_BY_ONE = 5000


class _Step(NamedTuple):
    """One pattern of a join. Its terms are *slots*: indexes into a list of the rule's constants and variables."""

    build_lookup: Callable[[list[Any]], Fact]
    assignments: tuple[tuple[int, int], ...]  # the position and slot of each variable that gets its value here
    comparisons: tuple[tuple[int, int], ...]  # the same for terms that no lookup has checked

    def bind(self, fact: Fact, values: list[Any]) -> bool:
        """Copy a triple's terms into `values`, and return whether the triple matches the pattern."""
        for position, slot in self.assignments:
            values[slot] = fact[position]
        return not self.comparisons or all(values[slot] == fact[position] for position, slot in self.comparisons)


class RuleJoin:
    """The evaluation of `patterns` of a rule, given a triple that matches the pattern `start`, if there is one."""

    def __init__(self, rule: Rule, start: Pattern | None, patterns: Sequence[Pattern]) -> None:
        self.rule = rule
        self._predicate = None if start is None else start[1]
        self._guards = [
            pattern for pattern in patterns if self._predicate in pattern and not isinstance(pattern[1], str)
        ]
        # Slot 0 is always None, for the open positions of lookups.
        terms = [None, *dict.fromkeys(chain(*rule.body, *rule.head))]
        self._slots = {term: slot for slot, term in enumerate(terms)}
        self._initial_values = [None if isinstance(term, str) else term for term in terms]
        self._head_builders = [itemgetter(*map(self._slots.__getitem__, pattern)) for pattern in rule.head]
        known = {term for term in terms if not isinstance(term, str)}
        self._start = None if start is None else self._compile_step(start, known, is_looked_up=False)
        self._steps: list[_Step] = []
        remaining = list(patterns)
        while remaining:
            best = max(remaining, key=lambda pattern: _rank_pattern(pattern, known))
            remaining.remove(best)
            self._steps.append(self._compile_step(best, known, is_looked_up=True))

    def _compile_step(self, pattern: Pattern, known: set[Any], *, is_looked_up: bool) -> _Step:
        """Compile a pattern, and add its variables to `known`."""
        lookup_slots = [self._slots[term] if term in known else 0 for term in pattern]
        assignments, comparisons = [], []
        for position, term in enumerate(pattern):
            if term not in known:
                known.add(term)
                assignments.append((position, self._slots[term]))
            elif not (is_looked_up and lookup_slots[position]):
                comparisons.append((position, self._slots[term]))
        return _Step(itemgetter(*lookup_slots), tuple(assignments), tuple(comparisons))

    def can_start_from(self, predicate: Term, graphs: StoredGraphs | None) -> bool:
        """Return whether a triple with this predicate can have solutions: in `graphs`, or else with any schema."""
        if not isinstance(self._predicate, str):
            return self._predicate == predicate

        def resolve(term: Term | str) -> Term | None:
            return predicate if term == self._predicate else None if isinstance(term, str) else term

        return graphs is None or all(
            graphs.has_match((resolve(guard[0]), guard[1], resolve(guard[2]))) for guard in self._guards
        )

    def derive(self, fact: Fact | None, graph: PendingGraph) -> Iterator[Fact]:
        """Yield the triples of the rule's head for each solution that starts from `fact`, or for all solutions."""
        values = self._initial_values.copy()
        if fact is not None and self._start is not None and not self._start.bind(fact, values):
            return
        for _ in self._solve(0, values, graph) if self._steps else (None,):
            for build_fact in self._head_builders:
                if is_legal(derived := build_fact(values)):
                    yield derived

    def _solve(self, depth: int, values: list[Any], graph: PendingGraph) -> Iterator[None]:
        """Yield once for each solution of the steps from `depth` on, while `values` holds that solution."""
        step = self._steps[depth]
        is_last = depth + 1 == len(self._steps)
        for fact in graph.find(step.build_lookup(values)):
            if not step.bind(fact, values):
                continue
            if is_last:
                yield
            else:
                yield from self._solve(depth + 1, values, graph)


def _rank_pattern(pattern: Pattern, known: set[Any]) -> tuple[bool, int, bool, bool]:
    """Rank a pattern by how few matches it is likely to have. A known subject has fewer than a known object."""
    is_known = [term in known for term in pattern]
    is_connected = any(isinstance(term, str) and term in known for term in pattern)
    return is_connected or all(is_known), sum(is_known), is_known[0], is_known[2]


class PredicateJoins(NamedTuple):
    """The joins that start from the triples of one predicate: at a pattern of a rule's body, and of its head."""

    forward: list[RuleJoin]
    backward: list[RuleJoin]


class RuleIndex:
    """The joins of all rules, by predicate. Call `invalidate` after every write of the store.

    Attributes:
        stored_graphs: The graphs in `selection`.
        named_predicates: The predicates that the bodies of rules name.
        full_joins: For each rule, the join that finds all its solutions.
    """

    def __init__(
        self, rules: Sequence[Rule], get_store: Callable[[], OxigraphStore], selection: GraphSelection
    ) -> None:
        self.named_predicates = frozenset(
            predicate for rule in rules for _, predicate, _ in rule.body if not isinstance(predicate, str)
        )
        self.stored_graphs = StoredGraphs(get_store, selection, self.named_predicates)
        self.full_joins = [RuleJoin(rule, None, rule.body) for rule in rules]
        self._all_joins = PredicateJoins(
            [
                RuleJoin(rule, pattern, rule.body[:number] + rule.body[number + 1 :])
                for rule in rules
                for number, pattern in enumerate(rule.body)
            ],
            [RuleJoin(rule, pattern, rule.body) for rule in rules for pattern in rule.head],
        )
        self._joins_by_predicate: dict[Term, PredicateJoins] = {}

    def find_joins(self, predicate: Term) -> PredicateJoins:
        """Return the joins that can start from a predicate, given the stored schema."""
        joins = self._joins_by_predicate.get(predicate)
        if joins is None:
            if len(self._joins_by_predicate) >= _MAX_CACHED_PREDICATES:
                self._joins_by_predicate.clear()
            joins = self._joins_by_predicate[predicate] = self.select_joins(predicate, self.stored_graphs)
        return joins

    def select_joins(self, predicate: Term, graphs: StoredGraphs | None = None) -> PredicateJoins:
        """Return the joins that can start from a predicate: in `graphs`, or else with any schema."""
        return PredicateJoins(
            *([join for join in joins if join.can_start_from(predicate, graphs)] for joins in self._all_joins)
        )

    def invalidate(self, delta: QuadDelta) -> None:
        """Drop whatever is cached about the triples that a write has changed."""
        if len(delta.inserted) + len(delta.deleted) > _MAX_QUADS_INVALIDATED_ONE_BY_ONE:
            self.stored_graphs.clear_caches()
            self._joins_by_predicate.clear()
            return
        for quad in chain(delta.inserted, delta.deleted):
            if quad.predicate in self.named_predicates and (graph := self.stored_graphs.get(quad.graph_name)):
                fact = to_fact(quad)
                graph.invalidate(fact)
                self._joins_by_predicate.pop(fact[0], None)
                self._joins_by_predicate.pop(fact[2], None)
