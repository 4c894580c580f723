"""Searches along the links of a property path."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any, TypeAlias

from triplewire.broker.model import Term
from triplewire.spu.dataflow.rules import Chain, Choice, Link, Path, QuadSource, Repetition, reverse_path
from triplewire.spu.dataflow.run import Budget
from triplewire.spu.dataflow.tables import QuadTable

# The graph's name, for a table with that column. Otherwise empty.
Graph: TypeAlias = tuple[Term, ...]

_MAX_TERMS_PER_ADVANCE = 16


@dataclass(slots=True)
class PathSearch:
    """A search through one graph in one state of the dataset. Its methods raise CannotRunOnCore."""

    tables: Mapping[QuadSource, QuadTable]
    graph: Graph
    state: int
    budget: Budget
    _indexes: dict[int, tuple[Link, Mapping[Any, Collection[Any]]]] = field(default_factory=dict)  # by the link's ID

    def follow(self, path: Path, starts: Collection[Term]) -> set[Term]:
        """Return the terms to which a path leads from any of `starts`."""
        match path:
            case Link():
                return set().union(*[self.list_link_ends(path, start) for start in starts])
            case Choice(paths):
                return set().union(*(self.follow(part, starts) for part in paths))
            case Chain(paths):
                for part in paths:
                    starts = self.follow(part, starts)
                return set(starts)
        ends = frontier = self.follow(path.path, starts)
        while path.is_transitive and frontier:
            frontier = self.follow(path.path, frontier) - ends
            ends |= frontier
        return ends.union(starts) if path.allows_zero_length else ends

    def list_link_ends(self, link: Link, start: Term) -> Iterable[Term]:
        """Return the terms to which a link leads from `start`. Of many, only those that the caller takes are steps."""
        if id(link) not in self._indexes:
            table = self.tables[link.source]
            views = table.get_views((int(link.is_backwards), *[len(table.fields) - 1] * len(self.graph)))
            self._indexes[id(link)] = link, views[self.state]  # the link is kept, so that its ID stays unique
        bucket = self._indexes[id(link)][1][(start, *self.graph) if self.graph else start]
        if type(bucket) is not tuple or link.source.predicate is None:
            return self._read_bucket(link, bucket)
        self.budget.spend(1 + len(bucket))
        return bucket

    def _read_bucket(self, link: Link, bucket: Collection[Any]) -> Iterator[Term]:
        self.budget.spend()
        for item in bucket:
            self.budget.spend()
            if link.source.predicate is not None:
                yield item
            elif item[1] not in link.excluded_predicates:
                yield item[0]

    def list_changed_links(self, link: Link) -> Iterator[tuple[Term, Term, int]]:
        """Yield the start, the end and the weight of each quad of a link that the write in progress has changed."""
        changes = self.tables[link.source].changes
        self.budget.spend(len(changes))
        for row, weight in changes:
            is_excluded = link.source.predicate is None and row[2] in link.excluded_predicates
            if not is_excluded and (not self.graph or row[-1:] == self.graph):
                yield row[link.is_backwards], row[not link.is_backwards], weight

    def find_affected_starts(self, path: Path) -> set[Term]:
        """Return the terms from which a path can reach a quad that the write in progress has changed."""
        match path:
            case Link():
                return {start for start, _, _ in self.list_changed_links(path)}
            case Choice(paths):
                return set().union(*map(self.find_affected_starts, paths))
            case Chain(paths):
                starts: set[Term] = set()
                for part in reversed(paths):
                    starts = self.follow(reverse_path(part), starts) | self.find_affected_starts(part)
                return starts
        starts = self.find_affected_starts(path.path)
        if not path.is_transitive:
            return starts
        return self.follow(Repetition(reverse_path(path.path), allows_zero_length=True, is_transitive=True), starts)


class LazyEnds:
    """The terms to which a path leads from one term. They are searched only as far as their readers go.

    Args:
        search: The search.
        path: The path.
        start: The term.
        count_terms: A callback that receives the number of newly stored terms.

    Attributes:
        terms: The terms that have been found so far.
    """

    __slots__ = ("_count_terms", "_found", "_is_transitive", "_next", "_search", "_step", "terms")

    def __init__(self, search: PathSearch, path: Path, start: Term, count_terms: Callable[[int], None]) -> None:
        self._search = search
        self._count_terms = count_terms
        self._is_transitive = isinstance(path, Repetition) and path.is_transitive
        self._step = path.path if isinstance(path, Repetition) else path
        self.terms = {start} if isinstance(path, Repetition) and path.allows_zero_length else set()
        self._found = [start, *self.terms]  # the first is only the start
        self._next = 0  # the position of the first term whose links have not been followed

    @property
    def is_complete(self) -> bool:
        """Whether `terms` has all terms."""
        return self._next >= (len(self._found) if self._is_transitive else 1)

    def advance(self) -> None:
        """Follow the links of a few further terms. After a CannotRunOnCore, the search can still be continued."""
        starts = self._found[self._next : self._next + _MAX_TERMS_PER_ADVANCE] if self._next else self._found[:1]
        end = self._next + len(starts)
        # A rival in a race can advance this search during the next call, so the state is read again after it.
        new_terms = self._search.follow(self._step, starts) - self.terms
        self.terms |= new_terms
        self._found += new_terms
        self._next = max(self._next, end)
        self._count_terms(len(new_terms))

    def __iter__(self) -> Iterator[Term]:
        position = 1
        while position < len(self._found) or not self.is_complete:
            if position == len(self._found):
                self.advance()
            terms = self._found[position : position + _MAX_TERMS_PER_ADVANCE]
            position += len(terms)
            yield from terms
