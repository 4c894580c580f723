"""Searches along the links of a property path."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass
from typing import Any, TypeAlias

from triplewire.broker.model import Term

from .rules import Chain, Choice, Link, Path, QuadSource, Repetition, reverse_path
from .run import Budget
from .tables import QuadTable

# The graph's name, for a table with that column. Otherwise empty.
Graph: TypeAlias = tuple[Term, ...]


@dataclass(slots=True)
class PathSearch:
    """A search through one graph in one state of the dataset. Its methods raise CannotRunOnCore."""

    tables: Mapping[QuadSource, QuadTable]
    graph: Graph
    state: int
    budget: Budget

    def follow(self, path: Path, starts: Collection[Term]) -> set[Term]:
        """Return the terms to which a path leads from any of `starts`."""
        match path:
            case Link():
                return self._follow_link(path, starts)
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

    def _follow_link(self, link: Link, starts: Collection[Term]) -> set[Term]:
        index, spend = self._get_index(link), self.budget.spend
        ends: set[Term] = set()
        for start in starts:
            bucket = index[(start, *self.graph) if self.graph else start]
            if type(bucket) is tuple and link.source.predicate is not None:
                spend(1 + len(bucket))
                ends.update(bucket)
            else:
                ends.update(self._read_bucket(link, bucket))
        return ends

    def list_link_ends(self, link: Link, start: Term) -> Iterator[Term]:
        """Yield the terms to which a link leads from `start`. Only those that the caller takes count as steps."""
        return self._read_bucket(link, self._get_index(link)[(start, *self.graph) if self.graph else start])

    def _get_index(self, link: Link) -> Mapping[Any, Collection[Any]]:
        table = self.tables[link.source]
        return table.get_views((int(link.is_backwards), *[len(table.fields) - 1] * len(self.graph)))[self.state]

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
