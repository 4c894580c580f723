"""The terms that a property path reaches from some terms, the *roots*, kept up to date as links change.

The path is translated into an automaton whose transitions are links. A *position* is a state of the automaton together
with a term. A root reaches a term if it reaches a position with that term and an accepting state.

For each root, every reached position has a *rank*. The root's own position has rank 0, and any other has a *support*:
a reached predecessor with a lower rank. Following supports always ends at the root, so a cycle cannot keep itself
reached. A write is applied as follows:

1. A position behind a removed link is *lost* unless it has another support. Its successors are then tested too. The
   tests run in the order of rank, so a support that passes cannot be lost afterward.
2. A lost position with any reached predecessor is reached again, and so is the position behind a new link.
3. The search continues from those positions.

An added link thus costs as much as it adds to the results, and a removed link as much as depended on it alone. Each
step handles all roots of a position together, so that the links of a popular term are not read again for each root.

A *merged* search has the single root `MERGED_ROOT`, which starts at several terms, its *sources*. Those need no
support. A source that is added or removed costs only as much as it changes, like a link.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from functools import lru_cache
from heapq import heappop, heappush
from itertools import tee
from typing import NamedTuple, TypeAlias, TypeVar

from pyoxigraph import BlankNode

from triplewire.broker.model import Term
from triplewire.spu.dataflow.rules import Chain, Choice, Link, Path
from triplewire.spu.dataflow.run import NEW, OLD

from .search import PathSearch

MERGED_ROOT = BlankNode()

_Position: TypeAlias = tuple[int, Term]
_Ranks: TypeAlias = dict[Term, int]  # of one position, by root
_Transitions: TypeAlias = list[list[tuple[Link, int]]]
_INITIAL_STATE = 0
_K = TypeVar("_K")


class Outgrown(Exception):
    """A search has exceeded its size, or a merged search its number of sources."""


class SourceChanges(NamedTuple):
    """The sources that a write adds to a merged search, and those that it removes."""

    added: Sequence[Term] = ()
    removed: Sequence[Term] = ()


class _Automaton(NamedTuple):
    """For each state, the links that leave it with their targets, and the reversed links that lead to it."""

    forward: _Transitions
    backward: _Transitions
    accepting_states: frozenset[int]


@lru_cache(maxsize=256)
def _build_automaton(path: Path) -> _Automaton:
    """Build Glushkov's automaton, which has a state after each link, and merge the states that behave alike."""
    links: dict[int, Link] = {}
    followers: list[set[int]] = [set()]

    def add_path(part: Path, before: set[int]) -> tuple[set[int], set[int], bool]:
        """Add a part after the states `before`. Return its first and last states, and whether it can be empty."""
        if isinstance(part, Link):
            links[state := len(followers)] = part
            followers.append(set())
            first, last, can_be_empty = {state}, {state}, False
        elif isinstance(part, Choice):
            firsts, lasts, empties = zip(*(add_path(inner, set()) for inner in part.paths), strict=True)
            first, last, can_be_empty = set().union(*firsts), set().union(*lasts), any(empties)
        elif isinstance(part, Chain):
            first, last, can_be_empty = set(), set(), True
            for inner in part.paths:
                inner_first, inner_last, is_optional = add_path(inner, last)
                first = first | inner_first if can_be_empty else first
                last = last | inner_last if is_optional else inner_last
                can_be_empty &= is_optional
        else:
            first, last, can_be_empty = add_path(part.path, set())
            can_be_empty |= part.allows_zero_length
            # A repetition can start again after its own last states.
            before = before | last if part.is_transitive else before
        for state in before:
            followers[state] |= first
        return first, last, can_be_empty

    _, last, can_be_empty = add_path(path, {_INITIAL_STATE})
    accepting = last | {_INITIAL_STATE} if can_be_empty else last
    behaviors = [(frozenset(states), state in accepting) for state, states in enumerate(followers)]
    numbers = {behavior: number for number, behavior in enumerate(dict.fromkeys(behaviors))}
    forward = [[(links[state], numbers[behaviors[state]]) for state in sorted(states)] for states, _ in numbers]
    backward: _Transitions = [[] for _ in forward]
    for source, transitions in enumerate(forward):
        for link, target in transitions:
            backward[target].append((replace(link, is_backwards=not link.is_backwards), source))
    return _Automaton(forward, backward, frozenset(numbers[behaviors[state]] for state in accepting))


class Reachability:
    """The terms that a path reaches from each root, in one graph. Call `finish_search` before anything else.

    Args:
        path: The path.
        roots: The roots, or for a merged search its sources.
        is_merged: Whether this is a merged search.

    Attributes:
        roots: The roots.
        size: The number of stored ranks.
        max_size: The size up to which the owner lets the search grow.
        is_open: Whether a write has begun, and has not been committed.
        changes: For each term, the roots that have gained it (1) or lost it (-1) in that write.
    """

    def __init__(self, path: Path, roots: Iterable[Term], *, is_merged: bool = False) -> None:
        self.roots: set[Term] = {MERGED_ROOT} if is_merged else set(roots)
        self.size = 0
        self.max_size = 0
        self.is_open = False
        self.changes: dict[Term, dict[Term, int]] = {}
        self._automaton = _build_automaton(path)
        self._ranks: dict[_Position, _Ranks] = {}
        self._old_roots: dict[Term, set[Term]] = {}  # of the terms that the write has touched, until it is finished
        self._level: list[tuple[_Position, _Ranks]] = []  # the new ranks whose successors are next
        self._frontier: dict[_Position, _Ranks] = {}  # those that follow after them
        self._sources: set[_Position] = set()
        self._source_rank = 0
        if is_merged:
            self._add_sources(roots)
        for root in () if is_merged else self.roots:
            self._reach((_INITIAL_STATE, root), {root: -1})  # `_reach` adds 1, so the root's own position gets rank 0

    def list_pending_terms(self) -> list[Term]:
        """List the terms whose links `finish_search` has yet to follow."""
        return [*(term for (_, term), _ in self._level), *(term for _, term in self._frontier)]

    def find_roots(self, term: Term, state: int) -> Collection[Term]:
        """Return the roots that reach a term, in the old or the new state."""
        roots: Collection[Term] = ()
        for accepting_state in self._automaton.accepting_states:
            if ranks := self._ranks.get((accepting_state, term)):
                roots = {*roots, *ranks} if roots else ranks
        return self.changes[term].keys() ^ roots if state == OLD and term in self.changes else roots

    def list_terms(self) -> set[Term]:
        """Return all terms that a root can reach in the old or the new state."""
        return {term for _, term in self._ranks}.union(self.changes)

    def finish_search(self, search: PathSearch, max_size: float) -> None:
        """Search breadth first from the new roots, or from what `begin_write` has reached.

        Raises:
            Outgrown: The search exceeds `max_size`.
            CannotRunOnCore: The budget is used up. A further call continues the search.
        """
        forward, spend, reach = self._automaton.forward, search.budget.spend, self._reach
        all_ranks, has_many_roots = self._ranks, len(self.roots) > 1
        while self._level or self._frontier:
            if not self._level:
                self._level, self._frontier = list(self._frontier.items()), {}
            (state, term), ranks = self._level[-1]
            further_steps = len(ranks) - 1
            for link, target in forward[state]:
                for neighbor in search.list_link_ends(link, term):
                    known = all_ranks.get(position := (target, neighbor))
                    if known is None or (has_many_roots and not ranks.keys() <= known.keys()):
                        reach(position, ranks)
                    if further_steps:
                        spend(further_steps)
            self._level.pop()  # only now, because a position can safely be handled again
            if self.size > max_size:
                raise Outgrown
        old_roots, self._old_roots = self._old_roots, {}
        for term, roots in old_roots.items():
            if changed_roots := roots.symmetric_difference(self.find_roots(term, NEW)):
                self.changes[term] = {root: -1 if root in roots else 1 for root in changed_roots}

    # --- roots --------------------------------------------------------------------------------------------------

    def _add_sources(self, terms: Iterable[Term]) -> None:
        # A later source has a lower rank. So it supports an earlier one that it leads to, like a list's new head.
        self._source_rank -= 1
        for term in terms:
            self._sources.add((_INITIAL_STATE, term))
            self._reach((_INITIAL_STATE, term), {MERGED_ROOT: self._source_rank})

    def merge(self, other: Reachability) -> None:
        """Take over the further roots of an object for the same path and links, which must not be used again."""
        new_roots = other.roots - self.roots
        if new_roots != other.roots:
            other.keep_roots(new_roots)
        # The larger mapping stays in place, and the loop reads only the smaller one.
        if other.size > self.size:
            self._ranks, other._ranks = other._ranks, self._ranks
        for position, ranks in other._ranks.items():
            if (own_ranks := self._ranks.setdefault(position, ranks)) is not ranks:
                own_ranks.update(ranks)
        for term, weights in other.changes.items():
            self.changes.setdefault(term, {}).update(weights)
        self.roots |= new_roots
        self.size += other.size

    def keep_roots(self, roots: set[Term]) -> None:
        """Forget all roots except these."""
        self.roots = roots
        self._ranks, self.changes = _select_roots(self._ranks, roots), _select_roots(self.changes, roots)
        self.size = sum(map(len, self._ranks.values()))

    # --- writes -------------------------------------------------------------------------------------------------

    def begin_write(self, search: PathSearch, sources: SourceChanges) -> None:
        """Apply the changed links and sources, up to the search that `finish_search` must make next.

        `search` must show the new state. Until `commit`, `find_roots` can still show the old one. After a
        CannotRunOnCore, the object must be discarded.
        """
        self.is_open = True
        # A link from a position that no root reaches is left out. If the search gets there, it reads the link.
        changes = [
            ((source, start), (target, end), weight)
            for source, transitions in enumerate(self._automaton.forward)
            for link, target in transitions
            for start, end, weight in search.list_changed_links(link)
            if (source, start) in self._ranks
        ]
        suspects = _Suspects()
        for start, end, weight in changes:
            if weight < 0:
                search.budget.spend(len(self._ranks[start]))
                suspects.add(end, self._ranks.get(end, {}), self._ranks[start])
        for term in sources.removed:
            self._sources.remove(position := (_INITIAL_STATE, term))
            suspects.add(position, self._ranks[position], {MERGED_ROOT: self._source_rank - 1})
        if sources.added:
            self._add_sources(sources.added)
        predecessors = _Predecessors(self._automaton.backward, self._ranks, search)
        for position, roots in self._remove_unsupported(suspects, predecessors, search).items():
            self._reach_again(position, roots, predecessors)
        for start, end, weight in changes:
            # The start may have been lost above. If it is reached again later, the search follows the link.
            if weight > 0 and start in self._ranks:
                search.budget.spend(len(self._ranks[start]))
                self._reach(end, self._ranks[start])

    def commit(self) -> None:
        """Forget the old state."""
        self.is_open, self.changes = False, {}

    def _remove_unsupported(
        self, suspects: _Suspects, predecessors: _Predecessors, search: PathSearch
    ) -> dict[_Position, set[Term]]:
        """Remove the positions that have lost their last support, and return the roots that each has lost."""
        lost: dict[_Position, set[Term]] = {}
        for rank, position, roots in suspects.pop_in_order():
            if position in self._sources:
                continue
            for ranks in predecessors.list_ranks(position):
                roots.difference_update([root for root in ranks.keys() & roots if ranks[root] < rank])
                if not roots:
                    break
            else:
                # No predecessor supports the remaining roots.
                lost_ranks = self._remove_ranks(position, roots)
                lost.setdefault(position, set()).update(roots)
                for successor in _list_neighbors(self._automaton.forward, position, search):
                    search.budget.spend(len(roots))
                    suspects.add(successor, self._ranks.get(successor, {}), lost_ranks)
        return lost

    def _reach_again(self, position: _Position, lost_roots: set[Term], predecessors: _Predecessors) -> None:
        for ranks in predecessors.list_ranks(position):
            if supported := ranks.keys() & lost_roots:
                self._reach(position, {root: ranks[root] for root in supported})
                lost_roots.difference_update(supported)
            if not lost_roots:
                break

    def _remove_ranks(self, position: _Position, roots: set[Term]) -> _Ranks:
        self._remember_old_roots(position)
        ranks = self._ranks[position]
        removed = {root: ranks.pop(root) for root in roots}
        self.size -= len(removed)
        if not ranks:
            del self._ranks[position]
        return removed

    def _reach(self, position: _Position, supports: _Ranks) -> None:
        """Let the roots of a predecessor reach a position, and add the ranks that are new to the frontier."""
        ranks = self._ranks.get(position)
        if not (new_ranks := {root: rank + 1 for root, rank in supports.items() if not ranks or root not in ranks}):
            return
        if self.is_open:
            self._remember_old_roots(position)
        self.size += len(new_ranks)
        if ranks is None:
            self._ranks[position], self._frontier[position] = new_ranks.copy(), new_ranks
        else:
            ranks.update(new_ranks)
            self._frontier.setdefault(position, {}).update(new_ranks)

    def _remember_old_roots(self, position: _Position) -> None:
        """Record the roots that reach a position's term, before the write in progress first changes them."""
        state, term = position
        if state in self._automaton.accepting_states and term not in self._old_roots:
            self._old_roots[term] = set(self.find_roots(term, NEW))


class _Suspects:
    """The positions that may have lost their support, with the roots for which they may have, by rank."""

    def __init__(self) -> None:
        self._by_rank: dict[int, dict[_Position, set[Term]]] = {}
        self._rank_heap: list[int] = []

    def add(self, position: _Position, ranks: _Ranks, former_predecessor: _Ranks) -> None:
        """Add a position with its `ranks`, for the roots for which a former predecessor can have been its support."""
        for root in ranks.keys() & former_predecessor.keys():
            if (rank := ranks[root]) > former_predecessor[root]:
                if rank not in self._by_rank:
                    self._by_rank[rank] = {}
                    heappush(self._rank_heap, rank)
                self._by_rank[rank].setdefault(position, set()).add(root)

    def pop_in_order(self) -> Iterator[tuple[int, _Position, set[Term]]]:
        """Yield the suspects from the lowest rank on. Meanwhile, the caller may add suspects of higher ranks."""
        while self._rank_heap:
            rank = heappop(self._rank_heap)
            for position, roots in self._by_rank.pop(rank).items():
                yield rank, position, roots


class _Predecessors:
    """The predecessors of positions, for one write. Each link is read from its table at most once."""

    def __init__(self, transitions: _Transitions, ranks: Mapping[_Position, _Ranks], search: PathSearch) -> None:
        self._transitions = transitions
        self._ranks = ranks
        self._search = search
        self._readers: dict[_Position, Iterator[_Position]] = {}

    def list_ranks(self, position: _Position) -> Iterator[_Ranks]:
        """Yield the current ranks of each predecessor that has had some ever since the first call for this position."""
        reader = self._readers.get(position)
        if reader is None:
            reader = filter(self._ranks.__contains__, _list_neighbors(self._transitions, position, self._search))
        # The stored copy is never advanced. A later call thus starts with the links that were read already.
        self._readers[position], predecessors = tee(reader)
        for predecessor in predecessors:
            self._search.budget.spend()
            if (ranks := self._ranks.get(predecessor)) is not None:
                yield ranks


def _select_roots(values_by_key: dict[_K, dict[Term, int]], roots: set[Term]) -> dict[_K, dict[Term, int]]:
    selected = {}
    for key, values in values_by_key.items() if roots else ():
        if kept := {root: value for root, value in values.items() if root in roots}:
            selected[key] = kept
    return selected


def _list_neighbors(transitions: _Transitions, position: _Position, search: PathSearch) -> Iterator[_Position]:
    state, term = position
    for link, target in transitions[state]:
        for neighbor in search.list_link_ends(link, term):
            yield target, neighbor
