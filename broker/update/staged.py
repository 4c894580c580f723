"""A view of the store with the changes that a request has computed, but that are not written yet."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from itertools import islice

import pyoxigraph
from pyoxigraph import BlankNode, NamedNode, Quad

from triplewire.broker.derived_graphs import refuse_derived_graphs
from triplewire.broker.errors import Forbidden
from triplewire.broker.model import GraphName, QuadDelta
from triplewire.broker.rights import ALL_RIGHTS, Rights, graph_name_for_rights

from .canonical import canonicalize_quads
from .effects import Effect
from .quad_sets import CompressedQuadSet, ShardedQuadSet
from .templates import GraphRef

_QUADS_PER_BATCH = 1024
_MAX_QUADS_IN_BUILTIN_SET = 50_000  # these take 25 MB


class PendingQuadChanges:
    """The net changes that a request has staged: collected on top of a store, but not written to it yet.

    A quad that is deleted and inserted again is no change.

    Inserting or deleting a quad that `rights` do not permit raises `Forbidden`, even if it would change
    nothing, so that errors do not reveal a graph's content. `yield_gil` is called between batches of quads, to
    let other threads use the store. If the caller sets `effect`, each deleted and inserted quad is added to it.
    """

    def __init__(
        self, store: pyoxigraph.Store, rights: Rights = ALL_RIGHTS, yield_gil: Callable[[], None] | None = None
    ) -> None:
        self.effect: Effect | None = None
        self._store = store
        self._rights = rights
        self._yield_gil = yield_gil
        self._inserted_quads: set[Quad] | CompressedQuadSet = set()
        self._deleted_quads: set[Quad] | ShardedQuadSet = set()
        self._created_graphs: set[NamedNode] = set()
        self._dropped_graphs: set[NamedNode] = set()
        self._emptied_graphs: set[GraphName] = set()

    @property
    def is_empty(self) -> bool:
        """Whether the staged changes leave the store as it is."""
        return not (self._inserted_quads or self._deleted_quads or self._created_graphs or self._dropped_graphs)

    def insert(self, quads: Iterable[Quad]) -> None:
        """Stage the insertion of quads, and the creation of their graphs."""
        for batch in self._split_into_batches(quads):
            canonical_quads = canonicalize_quads(batch)
            if self._rights is not ALL_RIGHTS:
                _check_quad_permissions(canonical_quads, self._rights.may_append, "add to")
            if self.effect is not None:
                self.effect.inserted.update(canonical_quads)
            self._inserted_quads.update([quad for quad in canonical_quads if quad not in self._store])
            if self._deleted_quads:
                self._deleted_quads.difference_update(canonical_quads)
            graphs = {quad.graph_name for quad in canonical_quads}
            self._emptied_graphs -= graphs
            for graph in graphs:
                if isinstance(graph, NamedNode):
                    self.create_graph(graph)
            if isinstance(self._inserted_quads, set) and len(self._inserted_quads) > _MAX_QUADS_IN_BUILTIN_SET:
                plain_set = self._inserted_quads
                self._inserted_quads = CompressedQuadSet()
                for packed_batch in self._split_into_batches(plain_set.pop() for _ in range(len(plain_set))):
                    self._inserted_quads.update(packed_batch)

    def delete(self, quads: Iterable[Quad]) -> None:
        """Stage the deletion of quads. Their graphs remain even if they become empty, as in Oxigraph."""
        for batch in self._split_into_batches(quads):
            canonical_quads = canonicalize_quads(batch)
            if self._rights is not ALL_RIGHTS:
                _check_quad_permissions(canonical_quads, self._rights.may_write, "delete from")
            self._log_deletion(canonical_quads)
            self._mark_deleted([quad for quad in canonical_quads if quad in self._store])
            if self._inserted_quads:
                self._inserted_quads.difference_update(canonical_quads)

    def clear_graph(self, graph: GraphName) -> None:
        """Stage the deletion of all quads of a graph."""
        stored_quads = self._store.quads_for_pattern(None, None, None, graph)
        for batch in self._split_into_batches(stored_quads):
            if self._rights is not ALL_RIGHTS:
                _check_quad_permissions(batch, self._rights.may_write, "delete from")
            self._log_deletion(batch)
            self._mark_deleted(batch)
        if self._inserted_quads:
            staged_quads = [quad for quad in self._inserted_quads if quad.graph_name == graph]
            self._log_deletion(staged_quads)
            self._inserted_quads.difference_update(staged_quads)
        if not isinstance(graph, BlankNode):
            self._emptied_graphs.add(graph)

    def _log_deletion(self, quads: Iterable[Quad]) -> None:
        if self.effect is not None:
            self.effect.deleted.update(quads)

    def _mark_deleted(self, stored_quads: list[Quad]) -> None:
        self._deleted_quads.update(stored_quads)
        if isinstance(self._deleted_quads, set) and len(self._deleted_quads) > _MAX_QUADS_IN_BUILTIN_SET:
            plain_set = self._deleted_quads
            self._deleted_quads = ShardedQuadSet()
            self._deleted_quads.update(plain_set)

    def list_quads(self, graph: GraphName, *, is_asserted_only: bool = False) -> list[Quad]:
        """Return the quads that a graph has after the staged changes, with or without the inferred ones."""
        matches: list[Quad] = []
        for batch in self._split_into_batches(self._store.quads_for_pattern(None, None, None, graph)):
            stored = [quad for quad in batch if quad in self._store] if is_asserted_only else batch
            matches += [quad for quad in stored if quad not in self._deleted_quads] if self._deleted_quads else stored
        return matches + [quad for quad in self._inserted_quads if quad.graph_name == graph]

    def _split_into_batches(self, quads: Iterable[Quad]) -> Iterator[list[Quad]]:
        """Yield the quads in batches.

        The inner generator lets other threads take the GIL, which `list` alone would not.
        """
        remaining = (quad for quad in quads)
        while batch := list(islice(remaining, _QUADS_PER_BATCH)):
            yield batch
            if len(batch) < _QUADS_PER_BATCH:
                return
            if self._yield_gil is not None:
                self._yield_gil()

    def has_graph(self, graph: GraphRef) -> bool:
        """Return whether a graph exists after the staged changes. The default graph always exists."""
        if not isinstance(graph, NamedNode) or graph in self._created_graphs:
            return True
        return graph not in self._dropped_graphs and self._store.contains_named_graph(graph)

    def create_graph(self, graph: NamedNode) -> None:
        """Stage the creation of a named graph, unless it exists. Raise `Forbidden` for a derived graph, even then."""
        refuse_derived_graphs([graph])
        if graph in self._dropped_graphs:
            self._dropped_graphs.discard(graph)
        elif graph not in self._created_graphs and not self._store.contains_named_graph(graph):
            self._created_graphs.add(graph)

    def drop_graph(self, graph: GraphRef) -> None:
        """Stage the removal of a graph and of all its quads."""
        self.clear_graph(graph)
        if not isinstance(graph, NamedNode):
            return
        if graph in self._created_graphs:
            self._created_graphs.discard(graph)
        elif self._store.contains_named_graph(graph):
            self._dropped_graphs.add(graph)

    def named_graphs(self) -> list[NamedNode | BlankNode]:
        """Return the named graphs that exist after the staged changes."""
        stored_graphs = [graph for graph in self._store.named_graphs() if graph not in self._dropped_graphs]
        return stored_graphs + list(self._created_graphs)

    def build_delta(self) -> QuadDelta:
        """Return the net changes as a `QuadDelta`.

        Make no more changes afterwards: the delta shares this object's sets.

        A graph that is created by its first quad is listed as implied, not as created.
        """
        implied = {quad.graph_name for quad in self._inserted_quads} if self._created_graphs else set()
        return QuadDelta(
            inserted=self._inserted_quads,
            deleted=self._deleted_quads,
            created_graphs=frozenset(self._created_graphs - implied),
            dropped_graphs=frozenset(self._dropped_graphs),
            emptied_graphs=frozenset(self._emptied_graphs),
            implicitly_created_graphs=frozenset(self._created_graphs & implied),
        )


def _check_quad_permissions(quads: Iterable[Quad], is_permitted: Callable[[str], bool], action: str) -> None:
    for graph in {quad.graph_name for quad in quads}:
        name = graph_name_for_rights(graph)
        if not is_permitted(name):
            graph_description = f"the graph <{name}>" if name else "the default graph"
            raise Forbidden(f"this client may not {action} {graph_description}")
