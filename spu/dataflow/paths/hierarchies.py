"""Roots above a hierarchy, whose searches need not be stored.

A folder reaches many documents, but each document has only a few folders above it. So a short search upward finds the
roots of any term, and a changed link concerns only the terms below it whose roots differ. Storing what the roots reach
would cost a start many times its query, and would save an update little.

A few random walks show whether the links form such a hierarchy. A write that finds otherwise has the searches stored.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from random import Random

from triplewire.broker.model import Term
from triplewire.spu.dataflow.rules import Choice, Link, Path, Repetition, list_links, reverse_path
from triplewire.spu.dataflow.run import NEW, OLD

from .reachability import Outgrown
from .search import PathSearch
from .shared import Origin
from .table import PathTable

_MAX_ANCESTORS = 32
_WALK_COUNT = 8


class TooManyAncestors(Outgrown):
    """The links do not form a hierarchy."""


def estimate_reach(table: PathTable, origin: Origin, starts: Sequence[Term]) -> float | None:
    """Estimate how many terms are below `starts`, or return None if the links are no hierarchy. Raises BrokerError."""
    path = table.paths_by_origin[origin.column]
    if not isinstance(path, Repetition) or not _is_one_link(path.path):
        return None
    search, rng, total = table.create_search(origin.graph, NEW), Random(0), 0  # noqa: S311 - no secret depends on it
    for term in rng.choices(starts, k=_WALK_COUNT):
        # Knuth's estimate of a tree's size assumes that each level branches like the term that the walk takes.
        level_size, lowest = 1, term
        for _ in range(_MAX_ANCESTORS):
            if not (children := search.follow(path.path, [lowest])):
                break
            level_size *= len(children)
            total += level_size
            lowest = rng.choice(list(children))
        try:
            _RootFinder(search, path, set()).find(lowest)
        except TooManyAncestors:
            return None
    return len(starts) * total / _WALK_COUNT


def find_changes(table: PathTable, origin: Origin, roots: set[Term]) -> Iterator[tuple[Term, Term, int]]:
    """Yield `(root, term, weight)` for the write in progress. Raises TooManyAncestors and BrokerError."""
    path = table.paths_by_origin[origin.column]
    assert isinstance(path, Repetition)
    old_search, new_search = (table.create_search(origin.graph, state) for state in (OLD, NEW))
    old, new = _RootFinder(old_search, path, roots), _RootFinder(new_search, path, roots)
    seen = {end for link in list_links(path) for _, end, _ in new_search.list_changed_links(link)}
    pending = list(seen)
    while pending:
        term = pending.pop()
        old_roots, new_roots = old.find(term), new.find(term)
        if old_roots != new_roots:
            yield from ((root, term, 1 if root in new_roots else -1) for root in old_roots ^ new_roots)
            children = new_search.follow(path.path, [term]) - seen  # those of the old state are in `seen` already
            seen |= children
            pending += children


def _is_one_link(path: Path) -> bool:
    return isinstance(path, Link) or (isinstance(path, Choice) and all(map(_is_one_link, path.paths)))


class _RootFinder:
    """A finder of the roots above terms, in one state of the links. It reads each link once."""

    def __init__(self, search: PathSearch, path: Repetition, roots: set[Term]) -> None:
        self._search = search
        self._step_upward = reverse_path(path.path)
        self._roots = roots
        self._roots_by_term: dict[Term, frozenset[Term]] = {}
        self._remaining_reads = 0

    def find(self, term: Term) -> frozenset[Term]:
        """Return the roots from which at least one link leads to a term. Raises TooManyAncestors, as for a cycle."""
        self._remaining_reads = _MAX_ANCESTORS
        return self._find(term)

    def _find(self, term: Term) -> frozenset[Term]:
        if term not in self._roots_by_term:
            self._remaining_reads -= 1
            if self._remaining_reads < 0:
                raise TooManyAncestors
            parents = self._search.follow(self._step_upward, [term])
            self._roots_by_term[term] = frozenset(parents & self._roots).union(*map(self._find, parents))
        return self._roots_by_term[term]
