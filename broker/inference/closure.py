"""Computing how the inferred facts of one graph change when its asserted facts change.

Theory of operation. Each fact has a *rank*. An asserted fact has rank 0, and an inferred fact has a derivation whose
premises all have lower ranks. Following those derivations always ends at asserted facts, so a cycle cannot keep itself
alive. The ranks of a clause with a negation begin above those of everything that the negation can match (`strata.py`).

The work waits in an agenda, and is done in the order of rank. When a rank's turn comes, all lower ones are final:

- A *suspect* is a fact that may have lost its derivation. It stays if it has another from lower ranks, and nothing
  behind it is visited. Otherwise it is removed, and its consequences of higher ranks become suspects.
- A *candidate* is a missing fact with a derivation from higher ranks, whose premises may still be removed. It is added
  when the turn of that derivation comes, if it has one then.
- A new fact is joined with the graph, and its consequences are added.
- A new or removed fact that matches a negated pattern yields *keys* (`NegationWatch`). The solutions for those keys may
  have ended, so their results become suspects. Others may have begun, so their results are added.
- A change among the members of a total lets their group wait (`pending_groups.py`). When its turn comes, the group is
  evaluated again, and its facts are replaced.

So a change costs as much as the facts that it adds, and those that depended on what it removes. The order only saves
work: if a schema lets a result reach a negation that has had its turn, the agenda goes back. It ends when each fact has
a derivation and each derivation has its fact. Without a cycle through a negation, only one set of facts is like that.

The ranks are a cache. A start may leave them unknown (`UNKNOWN_RANK`). Such facts cannot support each other, so all
that follow from a removed fact are removed too, and are then derived again. The computation only reads the store and
the ranks. There is therefore nothing to repair after a failed write, a crash, or a change of the writer.
"""

from __future__ import annotations

import math
from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator
from collections.abc import Set as AbstractSet
from functools import partial
from heapq import heappop, heappush
from itertools import chain, filterfalse
from typing import NamedTuple

from triplewire.broker.errors import Conflict
from triplewire.broker.journal.line_sets import split_into_batches

from .budget import Budget
from .bulk_starts import FactGroup
from .clauses import Atom, Clause, Total, can_unify, is_variable
from .facts import Fact, Lookup, group_by_predicate, is_auxiliary, is_legal, is_storable
from .graphs import FIRST_PAGE_FACTS, UNKNOWN_RANK, FactSource
from .index import RANKS_PER_STRATUM, ClauseJoin, PendingIndex
from .joins import Result, Row, Search
from .pending_graph import PendingGraph
from .pending_groups import CyclicTotalError, PendingGroups
from .possible_results import omit_instances
from .recursions import CycleError
from .transitivity import count_connected_pairs, find_guards

_MIN_FACTS_FOR_FULL_JOINS = 500
_MIN_FACTS_TO_COUNT_PAIRS = 500
_PAIR_COUNT_GROWTH_FACTOR = 8


class FactChange(NamedTuple):
    """The facts that a set of facts gains and loses."""

    inserted: set[Fact]
    deleted: set[Fact]


class InferredChange(NamedTuple):
    """The change of a graph's inferred facts. `ranks` has each new rank, which is 0 for a fact that has none now."""

    inserted: list[Fact]
    deleted: list[Fact]
    ranks: dict[Fact, int]


class _Tasks:
    """The work for one rank."""

    __slots__ = ("candidates", "keys", "new_facts", "starts", "suspects")

    def __init__(self) -> None:
        self.keys: dict[ClauseJoin, set[tuple[str, ...]]] = {}
        self.suspects: set[Fact] = set()
        self.new_facts: dict[str, list[Fact]] = {}  # by predicate
        self.starts: dict[ClauseJoin, list[tuple[str, ...]]] = {}
        self.candidates: list[tuple[Fact, list[Fact]]] = []  # with the premises without which no check is needed


def _get_rank(new_ranks: dict[Fact, int], get_stored_rank: Callable[[Fact], int], fact: Fact) -> int:
    rank = new_ranks.get(fact)
    return get_stored_rank(fact) if rank is None else rank


class ClosureComputation:
    """One computation on the facts in `base`. Call one of its methods, once.

    Args:
        base: The asserted and the inferred facts before the computation.
        get_stored_rank: Returns the rank of a fact in `base`.
        index: The rules.
        budget: The limits.

    Attributes:
        graph: The asserted and the inferred facts after the computation.

    Raises:
        Conflict: The graph's schema closes a cycle through a negation, or a total rests on itself.
        BrokerError, CannotRunInline: The budget has ended the computation.
    """

    def __init__(
        self, base: FactSource, get_stored_rank: Callable[[Fact], int], index: PendingIndex, budget: Budget
    ) -> None:
        self.graph = PendingGraph(base, budget.count_steps)
        self._get_stored_rank = get_stored_rank
        self._index = index
        self._dependencies = index.stored.rules.dependencies
        self._budget = budget
        self._ranks: dict[Fact, int] = {}  # those that have changed
        # A bound method would be a reference cycle, and the facts would stay in memory until the next collection.
        self._get_rank = partial(_get_rank, self._ranks, get_stored_rank)
        self._search = Search(self.graph, self._get_rank, budget.count_steps)
        self._totals_by_predicate = index.stored.totals_by_predicate
        self._groups = None
        if index.stored.totals:
            self._groups = PendingGroups(index.stored.totals, self._dependencies.recursions, self._search)
        self._inferred_before: set[Fact] = set()  # as far as they are in `_ranks`, or are to be replaced
        self._missing: set[Fact] = set()  # the facts that were removed, and have not returned
        self._agenda: dict[int, _Tasks] = {}
        self._agenda_heap: list[int] = []
        self._doubtful_ranks: set[int] = set()  # those whose tasks can remove a fact
        self._waiting_clauses: set[Clause] = set()  # those whose full join is still to come
        self._next_pair_counts: dict[str, int] = {}  # for a predicate, at how many added facts to count again
        self._has_new_schema = False

    def apply_change(self, change: FactChange) -> InferredChange:
        """Compute the consequences of a change of the asserted facts. `base` has all earlier consequences."""
        # The insertions come first, so that a replaced value keeps whatever follows from both the old and the new one.
        self._insert(change.inserted)
        self._remove(change.deleted, 0)
        if self._groups is not None:  # a named graph may have to mask or replace the default graph's totals
            for group, predicate, _ in chain(*change):
                if total := self._totals_by_predicate.get(predicate):
                    self._groups.add(total, [group])
        for fact in change.deleted:
            self._budget.count_steps(1)
            if self._index.find_joins(fact[1]).backward:  # it may follow from what is left
                self._get_tasks(1).candidates.append((fact, []))
        return self._finish()

    def recompute(self, inferred: set[Fact], hidden: AbstractSet[Fact]) -> InferredChange:
        """Compute all consequences of `base` without its facts in `hidden`, to replace those in `inferred`."""
        self._inferred_before = inferred
        self.graph.removed.update(hidden)
        self._has_new_schema = True
        for join in self._index.stored.full_joins:
            self._schedule_full_join(join)
        return self._finish()

    def extend(self, asserted: Iterable[Fact], inferred: set[Fact]) -> InferredChange:
        """Compute what follows from `asserted` in addition to `base`, to replace the facts in `inferred`.

        `base` has all its own consequences, so each new derivation depends on one of the other facts.
        """
        self._inferred_before = inferred
        new_facts = []
        for fact in asserted:
            self._budget.count_steps(1)
            if fact not in self.graph:
                new_facts.append(fact)
        self._add_asserted(new_facts)
        return self._finish()

    # --- the agenda -------------------------------------------------------------------------------------------------

    def _get_tasks(self, rank: int) -> _Tasks:
        tasks = self._agenda.get(rank)
        if tasks is None:
            tasks = self._agenda[rank] = _Tasks()
            heappush(self._agenda_heap, rank)
        return tasks

    def _schedule_full_join(self, join: ClauseJoin) -> None:
        self._waiting_clauses.add(join.clause)
        self._get_tasks(join.min_rank).starts[join] = [()]

    def _finish(self) -> InferredChange:
        while self._take_turn():
            pass
        ranks, inferred_before = self._ranks, self._inferred_before
        inserted = [fact for fact, rank in ranks.items() if rank and fact not in inferred_before]
        # A fact is gone if its rank is 0, or if it was to be replaced and no derivation has given it a rank.
        deleted = list(filterfalse(ranks.get, inferred_before))
        ranks.update(dict.fromkeys(deleted, 0))
        return InferredChange(inserted, deleted, ranks)

    def _take_turn(self) -> bool:
        """Do the work of the lowest rank. Return False if none is left."""
        groups, heap = self._groups, self._agenda_heap
        if heap and (groups is None or heap[0] <= groups.next_rank):
            rank = heappop(heap)
            if rank > RANKS_PER_STRATUM:  # with a cycle through a negation, the work from here on might never end
                self._check_schema()
            self._doubtful_ranks.discard(rank)
            self._do_tasks(self._agenda.pop(rank), rank)
            return True
        self._check_schema()
        if groups is None:
            return False
        if groups.next_rank < math.inf:
            rank, groups_by_total = groups.take_next()
            for total, due_groups in groups_by_total.items():
                self._evaluate_groups(total, due_groups, rank)
            return True
        try:
            return groups.release_held_groups()
        except CyclicTotalError as error:
            location = error.location + self._budget.graph_location
            route = f", along the cycle {error.describe_route()}" if self._budget.may_name_resources else ""
            raise Conflict(
                f"a total of the rule at {location} would depend on itself{route}: nothing has changed"
            ) from None

    def _do_tasks(self, tasks: _Tasks, rank: int) -> None:
        for join, keys in tasks.keys.items():
            self._suspect_results(join, keys, join.min_rank)
        # Removals come before additions, so that no new fact rests on a premise that this turn removes.
        if tasks.suspects:
            self._check_suspects(tasks.suspects, rank)
        for join, keys in tasks.keys.items():
            self._add_results(join, keys, rank)
        if tasks.new_facts:
            self._follow_new_facts(tasks.new_facts, rank)
        for join, starts in tasks.starts.items():
            self._waiting_clauses.discard(join.clause)
            if starts != [()] or not join.lacks_match(self._search):  # a full join could read much to find that out
                self._add_results(join, [start for start in starts if start not in self._missing], rank)
        if tasks.candidates:
            self._check_candidates(tasks.candidates, rank)

    def _check_schema(self) -> None:
        if not (self._has_new_schema and self._dependencies.schema_atoms):
            return
        self._has_new_schema = False
        try:
            self._dependencies.check_schema(self._iter_matches)
        except CycleError as error:
            raise Conflict(
                f"with this schema{self._budget.graph_location}, the rules would have no meaning: {error}; "
                "leave out the triple of the schema that links them: nothing has changed"
            ) from None

    def _iter_matches(self, lookup: Lookup) -> Iterator[Fact]:
        self._budget.count_steps(1)
        facts = self.graph.find(lookup, FIRST_PAGE_FACTS)
        for page in self.graph.iter_pages(lookup) if facts is None else [facts]:
            self._budget.count_steps(len(page))
            yield from page

    def _extends_schema(self, atom: Atom, facts: list[Fact]) -> bool:
        """Check whether facts that the graph is about to gain tell a pattern of the schema anything new."""
        pattern = atom.to_lookup()
        lookups = {omit_instances(atom, fact) for fact in facts if can_unify(pattern, fact)}
        return any(None not in lookup or self.graph.has_no_match(lookup) for lookup in lookups)

    # --- ranks and derivations --------------------------------------------------------------------------------------

    def _set_rank(self, fact: Fact, rank: int) -> None:
        """Change the rank of a fact that is inferred now."""
        # Without an entry the fact has its stored rank, so an earlier computation has inferred it.
        if fact not in self._ranks:
            self._inferred_before.add(fact)
        self._ranks[fact] = rank

    def _rank_premises(self, premises: list[Fact], min_rank: int) -> int:
        """Return the rank that a derivation gives its result."""
        rank = min_rank
        for premise in premises:
            if (premise_rank := self._get_rank(premise)) >= rank:
                rank = premise_rank + 1
        return rank

    def _derive(self, facts: Iterable[Fact], max_rank: int) -> dict[Fact, int]:
        """Return those facts that have a derivation of at most `max_rank`, with its rank.

        The others become candidates, for each of their derivations.
        """
        ranks: dict[Fact, int] = {}
        later: list[tuple[int, Fact, list[Fact]]] = []

        def accept(min_rank: int, fact: Fact, result: Result, row: Row) -> bool:
            premises = result.list_premises(row)
            rank = self._rank_premises(premises, min_rank)
            if rank <= max_rank:
                ranks[fact] = rank
            else:
                later.append((rank, fact, premises))
            return rank <= max_rank

        facts_by_join: dict[ClauseJoin, list[Fact]] = {}
        for predicate, group in group_by_predicate(facts).items():
            for join in self._index.find_joins(predicate).backward:
                facts_by_join.setdefault(join, []).extend(join.select_starts(group))
        for join, group in facts_by_join.items():
            if remaining := list(filterfalse(ranks.__contains__, group)):
                self._budget.clause = join.clause
                join.exact.select_unsolved(remaining, self._search, partial(accept, join.min_rank))
        for rank, fact, premises in later:
            if fact not in ranks:
                self._get_tasks(rank).candidates.append((fact, premises))
        return ranks

    # --- additions --------------------------------------------------------------------------------------------------

    def _insert(self, inserted: Iterable[Fact]) -> None:
        """Make facts asserted, of which some may have been inferred."""
        new_facts, confirmed_facts = [], []
        for predicate, facts in group_by_predicate(inserted).items():
            if not self._index.stored.find_joins(predicate).backward and predicate not in self._totals_by_predicate:
                new_facts += facts  # no rule has inferred any of them
                continue
            for fact in facts:
                self._budget.count_steps(1)
                if self._get_stored_rank(fact):
                    self._set_rank(fact, 0)
                    confirmed_facts.append(fact)
                else:
                    new_facts.append(fact)
        self._add_asserted(new_facts)
        if confirmed_facts and self._index.stored.has_asserted_tests:  # to those, such facts are new
            self._watch_negations(confirmed_facts, are_asserted=True)
            for predicate, facts in group_by_predicate(confirmed_facts).items():
                self._get_tasks(1).new_facts.setdefault(predicate, []).extend(facts)

    def _add_asserted(self, facts: list[Fact]) -> None:
        if len(facts) >= _MIN_FACTS_FOR_FULL_JOINS:
            # If a pattern has had no match, all solutions of its clause are new. One join then finds each only once.
            for join in self._index.stored.full_joins:
                if any(self.graph.has_no_match(atom.to_lookup()) for atom in join.clause.atoms):
                    self._schedule_full_join(join)
        for predicate, group in group_by_predicate(facts).items():
            for batch in split_into_batches(group):
                self._budget.count_steps(len(batch))
                self._add(predicate, batch, 0)
        self._watch_negations(facts, are_asserted=True)

    def _add_inferred(self, ranks: dict[Fact, int]) -> None:
        facts_by_rank = defaultdict(list)
        for fact, rank in ranks.items():
            facts_by_rank[fact[1], rank].append(fact)
        for (predicate, rank), facts in facts_by_rank.items():
            self._add(predicate, facts, rank)
        self._ranks.update(ranks)
        if self._missing:
            self._missing.difference_update(ranks)
        self._watch_negations(ranks, are_asserted=False)

    def _add(self, predicate: str, facts: list[Fact], rank: int) -> None:
        if not self._has_new_schema and (atoms := self._dependencies.schema_atoms.get(predicate)):
            self._has_new_schema = any(self._extends_schema(atom, facts) for atom in atoms)
        self.graph.add(predicate, facts)
        self._index.add(predicate, facts)
        if self._index.find_joins(predicate).forward:  # a schema that comes later finds these facts in the graph
            self._get_tasks(rank + 1).new_facts.setdefault(predicate, []).extend(facts)
        if self._groups is not None:
            self._watch_members(predicate, facts)
            if recursion := self._index.stored.recursions_by_link.get(predicate):
                self._groups.add_links(recursion, facts)

    def _watch_negations(self, changed: Iterable[Fact], *, are_asserted: bool) -> None:
        """Schedule the keys for facts that have just been added or are about to be removed."""
        if not self._dependencies.strata:
            return
        for predicate, facts in group_by_predicate(changed).items():
            for watch in self._index.find_joins(predicate).watches:
                join = watch.join
                if join.clause in self._waiting_clauses or (watch.reads_asserted and not are_asserted):
                    continue
                if keys := set(watch.find_keys(facts, self._search)):
                    self._get_tasks(join.min_rank).keys.setdefault(join, set()).update(keys)
                    self._doubtful_ranks.add(join.min_rank)

    def _follow_new_facts(self, groups: dict[str, list[Fact]], rank: int) -> None:
        for predicate, facts in groups.items():
            if len(facts) >= _MIN_FACTS_TO_COUNT_PAIRS:
                self._refuse_if_closure_is_too_large(predicate)
            # A new fact can have been removed again while it waited for its turn.
            group = FactGroup([fact for fact in facts if fact not in self._missing] if self._missing else facts)
            for join in self._index.find_joins(predicate).forward:
                # A full join that is still to come finds the consequences of these facts too.
                if join.clause in self._waiting_clauses:
                    continue
                if join.min_rank <= rank:
                    for part, starts in join.iter_parts(group, self._search):
                        self._add_results(part, starts, rank)
                elif later_starts := join.select_starts(group.facts):
                    self._get_tasks(join.min_rank).starts.setdefault(join, []).extend(later_starts)

    def _refuse_if_closure_is_too_large(self, predicate: str) -> None:
        """Raise now if a predicate is transitive, and its facts so far imply more than the budget allows."""
        added_count = len(self.graph.added.find((None, predicate, None)))
        if self._doubtful_ranks or added_count < self._next_pair_counts.get(predicate, 0) or not is_storable(predicate):
            return

        def is_final(fact: Fact) -> bool:
            return self._get_rank(fact) <= RANKS_PER_STRATUM  # no negation can take it back

        for join in self._index.find_joins(predicate).forward:
            guards = find_guards(join.clause, predicate)
            if guards is not None and all(guard in self.graph and is_final(guard) for guard in guards):
                self._budget.clause = join.clause
                break
        else:
            return
        # Both limits keep the counting cheap beside the inference itself.
        max_fact_count = self._next_pair_counts[predicate] = added_count * _PAIR_COUNT_GROWTH_FACTOR
        facts = self.graph.read_predicate(predicate, max_fact_count, self._budget.count_steps)
        if facts is not None:
            max_count = self._budget.remaining_triples + len(facts) + len(self._inferred_before)
            if count_connected_pairs(filter(is_final, facts), max_count, self._budget.count_steps) > max_count:
                self._budget.refuse_triples()

    def _add_results(self, join: ClauseJoin, starts: Iterable[tuple[str, ...]], current_rank: int) -> None:
        """Add the missing results of a join, or make them candidates if their premises may still be removed."""
        self._budget.clause = join.clause
        ranks: dict[Fact, int] = {}
        for result, rows in join.exact.solve(starts, self._search):
            for atom, get_fact in zip(join.clause.head, result.output_getters, strict=True):
                new_facts = []
                rows_by_fact = dict(zip(map(get_fact, rows), rows, strict=True))
                predicate = None if is_variable(atom.predicate) else atom.predicate
                for fact in filterfalse(ranks.__contains__, self.graph.select_missing(predicate, rows_by_fact)):
                    rank = self._rank_premises(result.list_premises(rows_by_fact[fact]), join.min_rank)
                    if rank > current_rank and self._doubtful_ranks:
                        # It is checked even if these premises go, because it may have other rows in this batch.
                        self._get_tasks(rank).candidates.append((fact, []))
                    else:
                        ranks[fact] = rank
                        new_facts.append(fact)
                if new_facts:
                    self._count_new_facts(new_facts, atom.predicate)
        if ranks:
            self._add_inferred(ranks)

    def _check_candidates(self, candidates: Iterable[tuple[Fact, list[Fact]]], rank: int) -> None:
        # If a premise is missing and returns, its own join finds the fact.
        facts = {fact for fact, premises in candidates if self._missing.isdisjoint(premises)}
        self._budget.count_steps(len(facts))
        if ranks := self._derive([fact for fact in facts if fact not in self.graph], rank):
            for predicate, group in group_by_predicate(ranks).items():
                self._count_new_facts(group, predicate)
            self._add_inferred(ranks)

    def _count_new_facts(self, facts: list[Fact], predicate: str) -> None:
        if is_auxiliary(predicate):
            self._budget.count_pairs(len(facts))
        else:
            self._budget.count_triples([fact for fact in facts if fact not in self._inferred_before])

    # --- totals -----------------------------------------------------------------------------------------------------

    def _watch_members(self, predicate: str, facts: Iterable[Fact]) -> None:
        """Let the groups of some facts wait, if the facts are members."""
        if self._groups is not None and (total := self._index.stored.totals_by_member_predicate.get(predicate)):
            self._groups.add(total, [fact[0] for fact in facts])

    def _evaluate_groups(self, total: Total, groups: list[str], rank: int) -> None:
        """Replace the facts of some groups with those that their members give them now."""
        evaluator = self._index.stored.totals[total]
        self._budget.clause = evaluator.clauses[0]
        old_facts, new_facts = evaluator.compare_facts(groups, self._search)
        for fact in old_facts & new_facts:
            if self._get_rank(fact) != rank:
                self._set_rank(fact, rank)
        # What follows from a total may have a lower rank than the total, which therefore comes and goes with rank 1.
        self._remove(old_facts - new_facts, 1)
        added_facts = new_facts - old_facts
        self._budget.count_pairs(len(added_facts))
        self._add_inferred(dict.fromkeys(added_facts, 1))
        self._ranks.update(dict.fromkeys(added_facts, rank))

    # --- removals ---------------------------------------------------------------------------------------------------

    def _suspect_results(self, join: ClauseJoin, starts: Iterable[tuple[str, ...]], min_rank: int) -> None:
        """Make suspects of a join's results from `min_rank` on. Those below it rest on other derivations."""
        self._budget.clause = join.clause
        for result, rows in join.relaxed.solve(starts, self._search):
            for get_fact in result.output_getters:
                for fact in filter(is_legal, set(map(get_fact, rows))):
                    if (rank := self._get_rank(fact)) >= min_rank:
                        self._get_tasks(rank).suspects.add(fact)
                        self._doubtful_ranks.add(rank)
                    elif join.clause.membership:  # a named graph cannot remove it from the default graph
                        self._watch_members(fact[1], [fact])

    def _check_suspects(self, suspects: Collection[Fact], rank: int) -> None:
        self._budget.count_steps(len(suspects))
        facts = [fact for fact in suspects if self._get_rank(fact) == rank]  # the others have been removed before
        new_ranks = self._derive(facts, rank)
        # A fact that stays gets the rank of its derivation, and can then support others.
        if rank == UNKNOWN_RANK:
            for fact, new_rank in new_ranks.items():
                self._set_rank(fact, new_rank)
        if len(new_ranks) < len(facts):
            self._remove([fact for fact in facts if fact not in new_ranks], rank)

    def _remove(self, facts: Collection[Fact], rank: int) -> None:
        """Remove facts of one rank, and make suspects of what may have depended on them."""
        groups = group_by_predicate(facts)
        for predicate, group in groups.items():
            fact_group = FactGroup(group)
            for join in self._index.find_joins(predicate).forward:
                for part, starts in join.iter_parts(fact_group, self._search):
                    # Facts of unknown rank share one number, although they can follow from each other.
                    self._suspect_results(part, starts, rank if rank == UNKNOWN_RANK else rank + 1)
            if is_auxiliary(predicate):
                self._budget.pair_count -= len(group)
                self._watch_members(predicate, group)
        self._watch_negations(facts, are_asserted=not rank)
        # Only now, because a derivation can have several of these facts as its premises.
        for predicate, group in groups.items():
            self.graph.remove(predicate, group)
        # Facts of rank 0 were asserted, and must not count as inferred before.
        for fact in facts if rank else ():
            self._set_rank(fact, 0)
        self._missing.update(facts)
