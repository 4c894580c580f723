"""The joins of all clauses, by the predicate of the fact from which they start.

A pattern such as `?x ?p ?y` matches every triple, but its clause usually has a *guard* such as `?p rdfs:domain ?c`. The
index leaves out the joins whose guards have no match for a predicate. So a reading whose predicate the schema does not
mention costs one dictionary lookup. All graphs share the index, so a guard counts as matched if any graph has a match.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import cached_property
from itertools import chain
from typing import NamedTuple

from pyoxigraph import Quad

from triplewire.broker.model import QuadDelta
from triplewire.broker.model.derived_graphs import GraphSelection
from triplewire.broker.sparql.oxigraph.store import OxigraphStore

from .bulk_starts import FactGroup, SchemaSplit
from .clauses import (
    Asserted,
    Atom,
    Clause,
    Exists,
    Item,
    Total,
    is_variable,
    iter_negated_atoms,
    iter_nested_items,
    list_variables,
    select_atoms,
    select_connected,
)
from .facts import Fact, format_term, is_auxiliary, is_storable, parse_term, to_fact
from .graphs import StoredGraphs
from .joins import Join, Search
from .new_nodes import split_at_new_nodes
from .possible_results import LookupSet
from .rules import RuleSet
from .totals import TotalEvaluator, build_member_clause

# The ranks of one stratum. No chain of derivations that fits into memory is this long.
RANKS_PER_STRATUM = 1 << 32
_FIRST_RANK_OF_GROUPS = RANKS_PER_STRATUM // 2  # within a stratum
_MAX_CACHED_PREDICATES = 10_000
_MAX_QUADS_INVALIDATED_ONE_BY_ONE = 5000


class ClauseJoin:
    """The solutions of a clause's `items` for given values of the terms in `start`, as facts of the clause's head.

    Attributes:
        min_rank: The lowest rank of a fact that the clause derives.
        exact: The join for the solutions that hold.
        relaxed: The join for the solutions that may have held before a negated pattern changed.
        start_object: The object that a fact must have to start the join, or None for any.
    """

    def __init__(self, clause: _PreparedClause, start: Sequence[str], items: Sequence[Item]) -> None:
        self._prepared = clause
        self._start = start
        self._items = items
        self.clause = clause.clause
        self.min_rank = clause.min_rank
        head = self.clause.head
        self.exact = Join(start, items, head, clause.inferable_atoms)
        has_tests = any(isinstance(item, Exists) for item in items)
        self.relaxed = Join(start, items, head, is_relaxed=True) if has_tests else self.exact
        self.start_object = start.object_ if isinstance(start, Atom) and not is_variable(start.object_) else None

    def select_starts(self, facts: list[Fact]) -> list[Fact]:
        """Leave out the facts that have another object than the start. This is far cheaper than to begin the join."""
        return facts if self.start_object is None else [fact for fact in facts if fact[2] == self.start_object]

    def iter_parts(self, group: FactGroup, search: Search) -> Iterator[tuple[ClauseJoin, Iterable[tuple[str, ...]]]]:
        """Yield joins with their starts, which together have the solutions of this join for some facts."""
        if not group.is_bulk:
            starts = self.select_starts(group.facts)
        elif self.lacks_match(search):
            return
        elif self.start_object is not None:
            starts = group.by_object.get(self.start_object, [])
        elif self._split.has_schema:
            starts, rest_starts = self._split.divide(group, search)
            if rest_starts is not None:
                yield self._rest_join, rest_starts
        else:
            starts = group.facts
        if starts:
            yield self, starts

    def lacks_match(self, search: Search) -> bool:
        """Return whether the graph has no fact for one of the join's patterns, as far as that is quick to tell."""
        atoms = [atom for atom in select_atoms(self._items) if not is_variable(atom.predicate)]
        return any(search.graph.has_no_match(atom.to_lookup()) for atom in atoms)

    @cached_property
    def _split(self) -> SchemaSplit:
        return SchemaSplit(Atom(*self._start), self._items)

    @cached_property
    def _rest_join(self) -> ClauseJoin:
        return ClauseJoin(self._prepared, self._split.rest_start, self._split.rest_items)


class NegationWatch:
    """The way from a changed fact that matches a negated pattern to the solutions that the change can concern.

    The fact, joined with the patterns around it, gives values to some of the clause's variables. Those are a *key*.

    Attributes:
        join: The solutions of the clause for given keys.
        start_object: The object of the negated pattern, or None for a variable.
        reads_asserted: Whether the pattern matches only asserted facts.
    """

    def __init__(self, clause: _PreparedClause, atom: Atom, neighbors: Sequence[Atom]) -> None:
        variables = list_variables(clause.clause.items)
        others = select_connected([other for other in neighbors if other != atom], list_variables([atom]))
        key = sorted(list_variables([atom, *others]) & variables)
        # If the fact itself has the whole key, the other patterns need not be joined.
        self._key_join = Join(atom, () if set(key) <= set(atom) else others, [key])
        self.join = ClauseJoin(clause, key, clause.clause.items)
        self.start_object = None if is_variable(atom.object_) else atom.object_
        tests = [item for item in iter_nested_items(clause.clause.items) if isinstance(item, Exists)]
        branches = [branch for test in tests for branch in test.branches if atom in branch]
        self.reads_asserted = all(Asserted(atom) in branch for branch in branches)

    def find_keys(self, facts: Iterable[Fact], search: Search) -> Iterator[tuple[str, ...]]:
        """Yield the keys for some facts, which the graph must contain."""
        for result, rows in self._key_join.solve(facts, search):
            yield from map(result.output_getters[0], rows)


class PredicateJoins(NamedTuple):
    """The joins that start from the facts of one predicate: at a clause's patterns, its head, and its negations."""

    forward: list[ClauseJoin]
    backward: list[ClauseJoin]
    watches: list[NegationWatch]


class _PreparedClause(NamedTuple):
    """A clause, its lowest rank, and the patterns whose facts can raise the rank of a result."""

    clause: Clause
    min_rank: int
    inferable_atoms: list[Atom]


class _Entry(NamedTuple):
    """A join or a watch, the predicate of the pattern at which it starts, and the guards for that predicate."""

    joins: PredicateJoins
    predicate: str
    guards: Sequence[Atom] = ()


def _list_evaluated_parts(clause: Clause) -> list[Clause]:
    """Return the clauses that are evaluated for one, with the auxiliary facts for its members or its new nodes."""
    return [build_member_clause(clause, clause.membership)] if clause.membership else split_at_new_nodes(clause)


class RuleIndex:
    """The joins of some rules, by predicate. Call `invalidate` after every write of the store.

    Attributes:
        stored_graphs: The graphs in `selection`.
        guard_predicates: The predicates of all guards.
        full_joins: For each clause, the join that finds all its solutions.
        totals: The evaluation of each total.
        totals_by_predicate: The total for the predicate of each of its facts.
        totals_by_member_predicate: The total for the predicate of its members.
        recursions_by_link: The recursion for the predicate of each of its links.
        has_asserted_tests: Whether it can matter to a rule that an inferred triple becomes asserted.
    """

    def __init__(self, rules: RuleSet, get_store: Callable[[], OxigraphStore], selection: GraphSelection) -> None:
        self.rules = rules
        atoms = [atom for clause in rules.clauses for atom in (*clause.atoms, *clause.negated_atoms)]
        watched_predicates = frozenset(filter(is_storable, (atom.predicate for atom in atoms)))
        self._watched_terms = frozenset(map(parse_term, watched_predicates))
        self.stored_graphs = StoredGraphs(get_store, selection, watched_predicates, rules.cells)
        self.full_joins: list[ClauseJoin] = []
        self._entries: list[_Entry] = []
        parts = {
            part: rules.strata.get(clause, 0) for clause in rules.clauses for part in _list_evaluated_parts(clause)
        }
        # The rank of a total only orders the groups. Its results need no higher one, because they cannot support it.
        results = LookupSet(atom.to_lookup() for clause in parts for atom in clause.head)
        member_clauses = defaultdict(list)
        for clause, stratum in parts.items():
            inferable = [atom for atom in clause.atoms if results.overlaps(atom.to_lookup())]
            self._add_joins(_PreparedClause(clause, stratum * RANKS_PER_STRATUM + 1, inferable))
            if clause.membership:
                member_clauses[clause.membership.total].append(clause)
        self.totals: dict[Total, TotalEvaluator] = {}
        for total, clauses in member_clauses.items():
            stratum = max(parts[clause] for clause in clauses)
            self.totals[total] = TotalEvaluator(total, clauses, stratum * RANKS_PER_STRATUM + _FIRST_RANK_OF_GROUPS)
        self.totals_by_predicate = {predicate: total for total in self.totals for predicate in total.predicates}
        self.totals_by_member_predicate = {total.member_predicate: total for total in self.totals}
        recursions = rules.dependencies.recursions
        self.recursions_by_link = {predicate: each for each in recursions for predicate in each.link_targets}
        items = (item for clause in rules.clauses for item in iter_nested_items(clause.items))
        self.has_asserted_tests = any(isinstance(item, Asserted) for item in items)
        self.guard_predicates = frozenset(guard.predicate for entry in self._entries for guard in entry.guards)
        self._joins_by_predicate: dict[str, PredicateJoins] = {}

    def _add_joins(self, prepared: _PreparedClause) -> None:
        clause = prepared.clause
        self.full_joins.append(ClauseJoin(prepared, (), clause.items))
        for number, atom in enumerate(clause.items):
            if isinstance(atom, Atom):
                join = ClauseJoin(prepared, atom, clause.items[:number] + clause.items[number + 1 :])
                self._add_entry(PredicateJoins([join], [], []), atom, clause.atoms)
        for atom in clause.head:
            self._add_entry(PredicateJoins([], [ClauseJoin(prepared, atom, clause.items)], []), atom, clause.atoms)
        for atom, neighbors in iter_negated_atoms(clause.items):
            self._add_entry(PredicateJoins([], [], [NegationWatch(prepared, atom, neighbors)]), atom, neighbors)

    def _add_entry(self, joins: PredicateJoins, start: Atom, neighbors: Sequence[Atom]) -> None:
        guards = [
            atom
            for atom in neighbors
            if is_variable(start.predicate)
            and start.predicate in atom
            and (is_storable(atom.predicate) or atom.predicate in self.rules.cells.relations)
        ]
        self._entries.append(_Entry(joins, start.predicate, guards))

    def find_joins(self, predicate: str) -> PredicateJoins:
        """Return the joins that can start from a predicate, given the stored schema."""
        joins = self._joins_by_predicate.get(predicate)
        if joins is None:
            if len(self._joins_by_predicate) >= _MAX_CACHED_PREDICATES:
                self._joins_by_predicate.clear()
            joins = self._joins_by_predicate[predicate] = self.select_joins(predicate, self.stored_graphs)
        return joins

    def is_concerned(self, quad: Quad) -> bool:
        """Check whether a rule can use or produce a quad, judging by its predicate and its object."""
        forward, backward, watches = self.find_joins(str(quad.predicate))
        starts: Iterable[ClauseJoin | NegationWatch] = chain(forward, backward, watches)
        return any(each.start_object is None or each.start_object == format_term(quad.object) for each in starts)

    def select_joins(self, predicate: str, graphs: StoredGraphs | None = None) -> PredicateJoins:
        """Return the joins that can start from a predicate: in `graphs`, or else with any schema."""
        selected = PredicateJoins([], [], [])
        for joins, start, guards in self._entries:
            if start != predicate and (not is_variable(start) or is_auxiliary(predicate)):
                continue
            if graphs is None or all(graphs.has_match(guard.to_lookup({start: predicate})) for guard in guards):
                selected.forward.extend(joins.forward)
                selected.backward.extend(joins.backward)
                selected.watches.extend(joins.watches)
        return selected

    def invalidate(self, delta: QuadDelta) -> None:
        """Drop whatever is cached about the triples that a write has changed."""
        if len(delta.inserted) + len(delta.deleted) > _MAX_QUADS_INVALIDATED_ONE_BY_ONE:
            self.stored_graphs.clear_cache()
            self._joins_by_predicate.clear()
            return
        for quad in chain(delta.inserted, delta.deleted):
            if quad.predicate in self._watched_terms and (graph := self.stored_graphs.get(quad.graph_name)):
                fact = to_fact(quad)
                graph.invalidate(fact)
                # A triple of the schema can name the predicate that it describes as its subject or as its object.
                if fact[1] in self.guard_predicates:
                    self._joins_by_predicate.pop(fact[0], None)
                    self._joins_by_predicate.pop(fact[2], None)


class PendingIndex:
    """A `RuleIndex` that also knows the schema which the computations for one update have added so far."""

    def __init__(self, index: RuleIndex) -> None:
        self.stored = index
        self._newly_described: dict[str, PredicateJoins | None] = {}

    def add(self, predicate: str, facts: Iterable[Fact]) -> None:
        """Note new facts of a predicate, which may be part of the schema."""
        if predicate in self.stored.guard_predicates:
            for subject, _, object_ in facts:
                self._newly_described.setdefault(subject)
                self._newly_described.setdefault(object_)

    def find_joins(self, predicate: str) -> PredicateJoins:
        """Return the joins that can start from a predicate."""
        if predicate not in self._newly_described:
            return self.stored.find_joins(predicate)
        joins = self._newly_described[predicate]
        if joins is None:
            # The store does not have the new schema yet, so the guards are not tested.
            joins = self._newly_described[predicate] = self.stored.select_joins(predicate)
        return joins
