"""The searches of one path, which all plans that have the path share.

A search from a root is made once, however many instances and plans have that root. Each index (`index`) lists the roots
that it needs. The others stay until they are the majority, because removing any number of roots reads a whole search.

A search that fails or outgrows its limit is discarded. The indexes that need it become *stale*, and their plans load
them again before the rules next run.
"""

from __future__ import annotations

from collections.abc import Hashable, Iterable
from typing import NamedTuple, Protocol, TypeAlias

from triplewire.broker.errors import BrokerError
from triplewire.broker.model import Term
from triplewire.spu.dataflow.run import NEW

from .reachability import Outgrown, Reachability, SourceChanges
from .search import Graph
from .table import PathTable

# Roots are chosen again when a search has grown by this factor, and by these rows, since they were chosen.
_GROWTH_FACTOR, _FREE_GROWTH = 2, 1000


def compute_size_limit(size: int) -> int:
    """Return the size at which roots are chosen again, given the size that they have had when they were chosen."""
    return _GROWTH_FACTOR * size + _FREE_GROWTH


class Origin(NamedTuple):
    """The column from which a path is searched, the graph, and for a merged search the key of its sources."""

    column: int
    graph: Graph
    sources: Hashable = None


Reachabilities: TypeAlias = dict[Origin, Reachability]


class SearchUser(Protocol):
    """An index, with the roots that it needs."""

    roots: dict[Origin, set[Term]]
    is_stale: bool


class SharedSearches:
    """The searches through the links of a table.

    Attributes:
        table: The table.
        reachabilities: The search for each origin. A background task may look a root up in it.
        users: The indexes that read the searches.
        counted_size: The part of the network's total of stored rows that stands for these searches.
    """

    def __init__(self, table: PathTable) -> None:
        self.table = table
        self.reachabilities: Reachabilities = {}
        self.users: set[SearchUser] = set()
        self.counted_size = 0
        # A write must not visit the searches of all other graphs.
        self._origins_by_graph: dict[Graph, set[Origin]] = {}
        self._open_origins: set[Origin] = set()

    @property
    def size(self) -> int:
        """The number of stored rows."""
        return sum([reachability.size for reachability in self.reachabilities.values()])

    def list_missing(self, origin: Origin, roots: set[Term]) -> set[Term]:
        """Return those of some roots that have not been searched."""
        reachability = self.reachabilities.get(origin)
        return roots if reachability is None else {root for root in roots if root not in reachability.roots}

    def find_room(self, origin: Origin) -> float:
        """Return the rows by which a search may grow before its roots are chosen again."""
        reachability = self.reachabilities.get(origin)
        return _FREE_GROWTH if reachability is None else reachability.max_size - reachability.size

    def merge(self, origin: Origin, reachability: Reachability, *, is_chosen: bool) -> None:
        """Take over a search that is up to date. If its roots were just chosen, it raises the limit on growth."""
        own = self.reachabilities.get(origin)
        if own is not None and reachability.is_open and not own.is_open:
            self._discard(origin)  # a merged search, whose plan has yet to apply the write
        if (own := self.reachabilities.setdefault(origin, reachability)) is reachability:
            own.max_size, old_size = _FREE_GROWTH, 0
            self._origins_by_graph.setdefault(origin.graph, set()).add(origin)
            if own.is_open:
                self._open_origins.add(origin)
        else:
            old_size = own.size
            own.merge(reachability)
        if is_chosen:
            own.max_size += _GROWTH_FACTOR * (own.size - old_size)

    def apply_links(self, max_growth: float) -> None:
        """Apply the write in progress to all searches that are not merged. Raises BrokerError."""
        for origin in self._list_changed_origins():
            if origin.sources is None:
                self.apply_write(origin, SourceChanges(), max_growth)

    def _list_changed_origins(self) -> list[Origin]:
        graphs = self.table.list_changed_graphs()
        return [origin for graph in graphs for origin in self._origins_by_graph.get(graph, ())]

    def apply_write(self, origin: Origin, sources: SourceChanges, max_growth: float) -> None:
        """Apply the write in progress to one search, unless another plan has done so. Raises BrokerError."""
        reachability = self.reachabilities[origin]
        if reachability.is_open:
            return
        self._open_origins.add(origin)
        search = self.table.create_search(origin.graph, NEW)
        try:
            reachability.begin_write(search, sources)
            reachability.finish_search(search, min(reachability.max_size, reachability.size + max_growth))
        except (BrokerError, Outgrown) as error:
            self._discard(origin)  # it is right neither before nor after the write
            if isinstance(error, BrokerError):
                raise

    def close(self) -> None:
        """Forget the old state at the end of a write, and discard the searches that have missed a changed link."""
        for origin in self._list_changed_origins():
            if origin not in self._open_origins:
                self._discard(origin)
        while self._open_origins:
            self.reachabilities[self._open_origins.pop()].commit()

    def take_all(self) -> Reachabilities:
        """End the write in progress, and hand all searches over to the caller."""
        self.close()
        reachabilities, self.reachabilities = self.reachabilities, {}
        self._origins_by_graph.clear()
        return reachabilities

    def _remove(self, origin: Origin) -> None:
        del self.reachabilities[origin]
        self._open_origins.discard(origin)
        self._origins_by_graph[origin.graph].remove(origin)
        if not self._origins_by_graph[origin.graph]:
            del self._origins_by_graph[origin.graph]

    def _discard(self, origin: Origin) -> None:
        self._remove(origin)
        for user in self.users:
            user.is_stale |= origin in user.roots

    def drop_unused_roots(self, origins: Iterable[Origin] | None = None) -> None:
        """Forget the roots that no index needs, for some origins or for all."""
        for origin in self.reachabilities.keys() & (origins or self.reachabilities):
            reachability = self.reachabilities[origin]
            roots = reachability.roots & set().union(*(user.roots.get(origin, ()) for user in self.users))
            if not roots:
                self._remove(origin)
            elif len(roots) < len(reachability.roots):
                reachability.keep_roots(roots)
                reachability.max_size = compute_size_limit(reachability.size)
