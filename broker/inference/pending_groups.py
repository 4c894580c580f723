"""The groups that one computation has yet to evaluate, their order, and the search for a total that rests on itself.

Theory of operation. The groups of a stratum wait until its other work is done, and are then evaluated in the order of
their ranks. A group should come after those on which it rests, so that it is evaluated only once. Any order gives the
same result, because the groups have no cycle. The ranks come from three sources:

- A group keeps the rank of its facts.
- A group that the evaluation of another has changed comes after that one.
- New links (`recursions.py`) start a search along everything that rests on them. It finds any new cycle, and numbers
  the groups on its way. So the first inference evaluates each group once too, however deep the hierarchy is.

A link can itself rest on a negation whose turn is still to come. So the groups of a recursion with a cycle are held
back at first, and the update is refused only if the cycle is still there when all other work is done.
"""

from __future__ import annotations

import math
from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping
from functools import cache
from heapq import heappop, heappush
from itertools import chain
from typing import TypeAlias

from .clauses import PACK_SEPARATOR, Total
from .components import find_cycle, list_components
from .facts import Fact
from .joins import Search
from .recursions import Kind, Recursion
from .totals import TotalEvaluator, find_group_facts

_Place: TypeAlias = tuple[Kind, str]  # what a resource has in a recursion

_MAX_NAMED_RESOURCES = 20


class CyclicTotalError(Exception):
    """A total of the rule at `location` that rests on itself, through the places in `cycle`."""

    def __init__(self, location: str, cycle: list[_Place]) -> None:
        self.location = location
        self._cycle = cycle

    def describe_route(self) -> str:
        """Name the resources of the cycle, each before the one on which it rests."""
        start, *others = dict.fromkeys(resource or "(all)" for _, resource in self._cycle)
        names = [start, *reversed(others), start]  # the links lead from the members to their totals
        if len(names) > _MAX_NAMED_RESOURCES:
            half = _MAX_NAMED_RESOURCES // 2
            names[half:-half] = [f"{len(names) - 2 * half} others"]
        return " -> ".join(names)


class PendingGroups:
    """The waiting groups of `totals`, in the graph of `search`."""

    def __init__(self, totals: Mapping[Total, TotalEvaluator], recursions: Iterable[Recursion], search: Search) -> None:
        self._totals = totals
        self._recursions = recursions
        self._search = search
        self._groups: dict[Total, set[str]] = defaultdict(set)
        self._groups_by_rank: dict[int, dict[Total, list[str]]] = {}
        self._rank_heap: list[int] = []
        self._next_ranks: dict[int, int] = {}  # for the first rank of a stratum's groups, the first that is to come
        self._min_ranks: dict[_Place, int] = {}
        self._new_links: dict[Recursion, list[Fact]] = defaultdict(list)
        self._held_groups: dict[Recursion, list[tuple[Total, list[str]]]] = {}

    @property
    def next_rank(self) -> float:
        """The rank of the groups that `take_next` returns, which is infinite if none wait."""
        return self._rank_heap[0] if self._rank_heap else math.inf

    def add(self, total: Total, groups: Iterable[str]) -> None:
        """Let some groups wait whose members may have changed."""
        first_rank = self._totals[total].min_rank
        min_rank = self._next_ranks.get(first_rank, first_rank)
        waiting = self._groups[total]
        for group in groups:
            if group not in waiting:
                waiting.add(group)
                self._schedule(total, group, max(min_rank, self._get_rank(total, group)))

    def add_links(self, recursion: Recursion, links: Iterable[Fact]) -> None:
        """Note new links, which may close a cycle."""
        self._new_links[recursion] += links

    def take_next(self) -> tuple[int, dict[Total, list[str]]]:
        """Return the next rank, and those of its groups that are to be evaluated now."""
        rank = heappop(self._rank_heap)
        due_groups: dict[Total, list[str]] = defaultdict(list)
        for total, groups in self._groups_by_rank.pop(rank).items():
            self._next_ranks[self._totals[total].min_rank] = rank + 1
            if (recursion := self._find_cyclic_recursion(total)) is not None:
                self._held_groups[recursion].append((total, groups))
                continue
            for group in groups:
                if (min_rank := self._min_ranks.get((total, total.get_anchor(group)), 0)) > rank:
                    self._schedule(total, group, min_rank)
                else:
                    self._groups[total].remove(group)
                    due_groups[total].append(group)
        return rank, due_groups

    def release_held_groups(self) -> bool:
        """Check the remaining links, when no other work is left. Return whether that has released any groups.

        Raises:
            CyclicTotalError: A total rests on itself.
        """
        error = None
        for recursion in list(self._new_links):
            if own_error := self._follow_links(recursion):
                error = own_error
                continue
            for total, groups in self._held_groups.pop(recursion, ()):
                self._groups[total].difference_update(groups)
                self.add(total, groups)
        if error and not self._rank_heap:
            raise error
        return bool(self._rank_heap)

    def _schedule(self, total: Total, group: str, rank: int) -> None:
        if rank not in self._groups_by_rank:
            self._groups_by_rank[rank] = defaultdict(list)
            heappush(self._rank_heap, rank)
        self._groups_by_rank[rank][total].append(group)

    def _get_rank(self, total: Total, group: str) -> int:
        return max(map(self._search.get_rank, find_group_facts(group, total.predicates[0], self._search)), default=0)

    def _find_cyclic_recursion(self, total: Total) -> Recursion | None:
        """Return the recursion of a total if that has a cycle, or had one earlier in this computation."""
        for recursion in self._recursions:
            is_unchecked = total in recursion.totals and recursion in self._new_links
            if is_unchecked and (recursion in self._held_groups or self._follow_links(recursion)):
                self._held_groups.setdefault(recursion, [])
                return recursion
        return None

    def _follow_links(self, recursion: Recursion) -> CyclicTotalError | None:
        """Number the groups that rest on the new links. If they have a cycle, return the error for it."""

        @cache
        def list_successors(place: _Place) -> list[_Place]:
            kind, resource = place
            successors = []
            for predicate, target in recursion.steps.get(kind, ()):
                if predicate is None:
                    successors.append((target, resource))
                else:
                    links = chain.from_iterable(self._search.graph.iter_pages((resource, predicate, None)))
                    successors += [(target, link[2].partition(PACK_SEPARATOR)[0]) for link in links]
            self._search.count_steps(1 + len(successors))
            return successors

        ranks = self._rank_link_targets(recursion, self._new_links[recursion])
        for component in list_components(list(ranks), list_successors):
            rank = max(ranks.get(place, 0) for place in component)
            totals = [place for place in component if isinstance(place[0], Total)]
            if totals:
                start = min(totals, key=lambda place: place[1])
                if cycle := find_cycle(start, component, list_successors):
                    return CyclicTotalError(recursion.totals[start[0]], cycle)  # type: ignore[index]
                self._min_ranks[start] = rank
                rank += 1
            for successor in chain.from_iterable(map(list_successors, component)):
                ranks[successor] = max(ranks.get(successor, 0), rank)
        del self._new_links[recursion]
        return None

    def _rank_link_targets(self, recursion: Recursion, links: Collection[Fact]) -> dict[_Place, int]:
        """Return the places that some links lead to, each with a rank above the groups at the links' other ends."""
        first_rank = min(self._totals[total].min_rank for total in recursion.totals)

        @cache
        def rank_source(resource: str) -> int:
            return max(first_rank, *(self._get_rank(total, resource) + 1 for total in recursion.totals))

        ranks: dict[_Place, int] = {}
        self._search.count_steps(len(links))
        for source, predicate, target in links:
            place = recursion.link_targets[predicate], target.partition(PACK_SEPARATOR)[0]
            ranks[place] = max(ranks.get(place, 0), rank_source(source))
        return ranks
