"""The terms that a property path reaches from some fixed terms, the *roots*, kept up to date as links change.

The path is translated into an automaton whose transitions are links. A *position* is a state of the automaton together
with a term. A root reaches a term if it reaches a position with that term and an accepting state.

For each root, every reached position has a *rank*. The root's own position has rank 0, and any other has a *support*:
a reached predecessor with a lower rank. Following supports always ends at the root, so a cycle cannot keep itself
reached. A write is applied as follows:

1. A position behind a removed link is *lost* unless it has another support. Its successors are then tested too. The
   tests run in the order of rank, so a support that passes cannot be lost afterward.
2. A lost position with any reached predecessor is reached again, and so is the position behind a new link.
3. The search continues from those positions.

An added link thus costs as much as it adds to the results, and a removed link as much as depended on it alone.

The positions from which the search has yet to continue wait in a queue. Steps 1 and 2 are also right while the queue is
not empty, so a large search can be spread over several writes.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator
from dataclasses import replace
from functools import lru_cache
from heapq import heappop, heappush
from itertools import count
from typing import NamedTuple, TypeAlias

from triplewire.broker.model import Term

from .path_search import PathSearch
from .rules import Chain, Choice, Link, Path

_Position: TypeAlias = tuple[int, Term]
_Transitions: TypeAlias = list[list[tuple[Link, int]]]
_INITIAL_STATE = 0
_CACHED_TERMS_PER_RANK = 2  # a rank takes about twice the memory of a term in a bucket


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
    """The terms that a path reaches from each root, in one graph. A method that takes a search raises CannotRunOnCore.

    Attributes:
        roots: The roots. Some may have been added for queries that have since ended.
    """

    def __init__(self, path: Path) -> None:
        self.roots: set[Term] = set()
        self._automaton = _build_automaton(path)
        self._ranks: dict[_Position, dict[Term, int]] = {}
        self._queue: deque[tuple[Term, _Position]] = deque()
        self._last_roots: frozenset[Term] = frozenset()
        self._was_reached: dict[tuple[Term, Term], bool] | None = None  # the old results, while a write is applied
        self._new_rank_count = 0

    @property
    def is_complete(self) -> bool:
        """Whether the search has finished, so that `find_roots` omits no root."""
        return not self._queue

    def measure(self) -> int:
        """Return the memory that is in use, as a number of cached terms."""
        return _CACHED_TERMS_PER_RANK * sum(map(len, self._ranks.values()))

    def take_growth(self) -> int:
        """Return the memory that has been allocated since the last call, as a number of cached terms."""
        growth, self._new_rank_count = _CACHED_TERMS_PER_RANK * self._new_rank_count, 0
        return growth

    def set_roots(self, roots: frozenset[Term]) -> None:
        """Add the roots that are new. Start from the beginning if most of the present roots are no longer needed."""
        if roots is self._last_roots:
            return
        self._last_roots = roots
        if len(self.roots - roots) > len(roots):
            self.roots, self._ranks, self._queue = set(), {}, deque()
        for root in roots - self.roots:
            self._reach(root, (_INITIAL_STATE, root), 0)
        self.roots |= roots

    def merge(self, other: Reachability) -> None:
        """Take over the roots of another object for the same path and dataset, unless this one has any of them."""
        if self.roots.isdisjoint(other.roots):
            self.roots |= other.roots
            self._queue += other._queue
            self._new_rank_count += other._new_rank_count
            for position, ranks in other._ranks.items():
                if (own_ranks := self._ranks.setdefault(position, ranks)) is not ranks:
                    own_ranks.update(ranks)

    def find_roots(self, term: Term) -> set[Term]:
        """Return the roots that reach a term."""
        return {root for state in self._automaton.accepting_states for root in self._ranks.get((state, term), ())}

    def complete(self, search: PathSearch) -> Reachability:
        """Finish the search, and return this object. After an error, a later call continues the search."""
        while self._queue:
            root, position = self._queue[0]
            if (rank := self._get_rank(root, position)) is not None:
                for successor in _list_neighbors(self._automaton.forward, position, search):
                    self._reach(root, successor, rank + 1)
            self._queue.popleft()
        return self

    def apply_write(self, search: PathSearch) -> list[tuple[Term, Term, int]]:
        """Apply the changed links to a complete search, and return the changed results as `(root, term, weight)`.

        `search` must show the new state. After an error, this object must be discarded.
        """
        was_reached: dict[tuple[Term, Term], bool] = {}
        self._was_reached = was_reached
        self.apply_links(search)
        self.complete(search)
        self._was_reached = None
        return [(*pair, -1 if was else 1) for pair, was in was_reached.items() if was != self._is_reached(*pair)]

    def apply_links(self, search: PathSearch) -> None:
        """Apply the changed links like `apply_write`, but leave the search from newly reached positions for later."""
        changes = [
            ((source, start), (target, end), weight)
            for source, transitions in enumerate(self._automaton.forward)
            for link, target in transitions
            for start, end, weight in search.list_changed_links(link)
            if (source, start) in self._ranks
        ]
        for root, position in self._remove_unsupported([change[:2] for change in changes if change[2] < 0], search):
            if ranks := list(self._list_predecessor_ranks(root, position, search)):
                self._reach(root, position, min(ranks) + 1)
        for start, end, weight in changes:
            for root, rank in list(self._ranks.get(start, {}).items()) if weight > 0 else ():
                search.budget.spend()
                self._reach(root, end, rank + 1)

    def _remove_unsupported(
        self, removed_links: list[tuple[_Position, _Position]], search: PathSearch
    ) -> list[tuple[Term, _Position]]:
        """Remove the positions that have lost their last support, and return them with their roots."""
        suspects: list[tuple[int, int, Term, _Position]] = []
        tiebreakers = count()

        def suspect(root: Term, position: _Position, predecessor_rank: int) -> None:
            search.budget.spend()
            if (rank := self._get_rank(root, position)) is not None and rank > predecessor_rank:
                heappush(suspects, (rank, next(tiebreakers), root, position))

        for start, end in removed_links:
            for root, rank in self._ranks[start].items():
                suspect(root, end, rank)
        lost = []
        while suspects:
            rank, _, root, position = heappop(suspects)
            if self._get_rank(root, position) is None:
                continue
            if any(other < rank for other in self._list_predecessor_ranks(root, position, search)):
                continue
            self._remember_result(root, position)
            del self._ranks[position][root]
            if not self._ranks[position]:
                del self._ranks[position]
            lost.append((root, position))
            for successor in _list_neighbors(self._automaton.forward, position, search):
                suspect(root, successor, rank)
        return lost

    def _list_predecessor_ranks(self, root: Term, position: _Position, search: PathSearch) -> Iterator[int]:
        for predecessor in _list_neighbors(self._automaton.backward, position, search):
            if (rank := self._get_rank(root, predecessor)) is not None:
                yield rank

    def _get_rank(self, root: Term, position: _Position) -> int | None:
        ranks = self._ranks.get(position)
        return None if ranks is None else ranks.get(root)

    def _is_reached(self, root: Term, term: Term) -> bool:
        return any(root in self._ranks.get((state, term), ()) for state in self._automaton.accepting_states)

    def _reach(self, root: Term, position: _Position, rank: int) -> None:
        ranks = self._ranks.setdefault(position, {})
        if root not in ranks:
            self._remember_result(root, position)
            ranks[root] = rank
            self._new_rank_count += 1
            self._queue.append((root, position))

    def _remember_result(self, root: Term, position: _Position) -> None:
        """Record whether a root reaches a position's term, before the write in progress first changes that."""
        state, term = position
        if self._was_reached is not None and state in self._automaton.accepting_states:
            self._was_reached.setdefault((root, term), self._is_reached(root, term))


def _list_neighbors(transitions: _Transitions, position: _Position, search: PathSearch) -> Iterator[_Position]:
    state, term = position
    for link, target in transitions[state]:
        for neighbor in search.list_link_ends(link, term):
            yield target, neighbor
