"""A view of the store with the changes that a request has computed, but that are not written yet.

The changes are built-in sets of quads at first. When they grow, or when a large graph or document is involved, they
become sets of lines (`broker/journal/line_sets.py`). Whole graphs are then read and compared as text.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator
from itertools import islice

from pyoxigraph import BlankNode, NamedNode, Quad

from triplewire.broker.errors import Forbidden
from triplewire.broker.journal.line_sets import QuadLines, parse_if_small, parse_lines, split_into_batches
from triplewire.broker.model import GraphName, QuadDelta
from triplewire.broker.model.derived_graphs import refuse_derived_graphs
from triplewire.broker.model.quad_sets import BYTES_PER_QUAD, list_graphs
from triplewire.broker.rights import ALL_RIGHTS, Rights, graph_name_for_rights
from triplewire.broker.runtime.memory import MAX_UNCHECKED_TEXT_BYTES, check_memory_during, require_memory
from triplewire.broker.sparql.oxigraph.store import OxigraphStore

from .canonical import canonicalize_quads
from .effects import Effect
from .graph_lines import dump_graph, is_unchanged_small_graph, read_asserted_lines, read_inferred_lines
from .templates import GraphRef

_QUADS_PER_BATCH = 1024
_BYTES_PER_BATCH = 1024 * 1024
_COPIES_OF_BATCH = 4  # to normalize and to serialize it
_MAX_CHECKED_PREDICATES = 8  # in one batch
_MAX_QUADS_IN_BUILTIN_SET = 50_000  # these take 25 MB
_MAX_GRAPH_SIZE_READ_AS_QUADS = 2000


class PendingQuadChanges:
    """The net changes that a request has staged: collected on top of a store, but not written to it yet.

    A quad that is deleted and inserted again is no change.

    Inserting or deleting a quad that `rights` do not permit raises `Forbidden`, even if it would change
    nothing, so that errors do not reveal a graph's content. `yield_gil` is called between batches of quads, to
    let other threads use the store. If the caller sets `effect`, each deleted and inserted quad is added to it.
    Changes that do not fit into memory raise `NotEnoughMemory`.
    """

    def __init__(
        self, store: OxigraphStore, rights: Rights = ALL_RIGHTS, yield_gil: Callable[[], None] | None = None
    ) -> None:
        self.effect: Effect | None = None
        self._store = store
        self._batched_bytes = 0
        self._rights = rights
        self._yield_gil = yield_gil or (lambda: None)
        self._inserted_quads: set[Quad] | QuadLines = set()
        self._deleted_quads: set[Quad] | QuadLines = set()
        self._graphs_cleared_as_lines: set[GraphName] = set()
        self._created_graphs: set[NamedNode] = set()
        self._dropped_graphs: set[NamedNode] = set()
        self._is_new_by_predicate: dict[NamedNode, bool] = {}
        self._emptied_graphs: set[GraphName] = set()

    @property
    def is_empty(self) -> bool:
        """Whether the staged changes leave the store as it is."""
        return not (self._inserted_quads or self._deleted_quads or self._created_graphs or self._dropped_graphs)

    def insert(self, quads: Iterable[Quad]) -> None:
        """Stage the insertion of quads, and the creation of their graphs."""
        for batch in self._split_into_batches(quads):
            canonical_quads = canonicalize_quads(batch)
            graphs = {quad.graph_name for quad in canonical_quads}
            self._prepare_insertion(graphs)
            if self.effect is not None:
                self.effect.inserted.update(canonical_quads)
            self._inserted_quads.update(self._select_missing(canonical_quads))
            if self._deleted_quads:
                self._deleted_quads.difference_update(canonical_quads)
            if len(self._inserted_quads) > _MAX_QUADS_IN_BUILTIN_SET:
                self._switch_to_lines()

    def _select_missing(self, quads: Collection[Quad]) -> Collection[Quad]:
        """Return the quads that the store lacks. Many quads of a new predicate, as from a renaming, need no lookups."""
        if len(self._inserted_quads) > _MAX_QUADS_IN_BUILTIN_SET:
            predicates = {quad.predicate for quad in quads}
            if len(predicates) <= _MAX_CHECKED_PREDICATES and all(map(self._is_new_predicate, predicates)):
                return quads
        return [quad for quad in quads if quad not in self._store]

    def _is_new_predicate(self, predicate: NamedNode) -> bool:
        if predicate not in self._is_new_by_predicate:
            matches = self._store.quads_for_pattern(None, predicate, None, None)
            self._is_new_by_predicate[predicate] = next(iter(matches), None) is None
        return self._is_new_by_predicate[predicate]

    def insert_lines(self, graph: GraphName, lines: Iterable[bytes]) -> None:
        """Stage the insertion of canonical lines into a graph, and its creation. This does not add to `effect`."""
        inserted, deleted = self._switch_to_lines()
        for batch in split_into_batches(lines):
            self._prepare_insertion({graph})
            inserted.add_lines(graph, batch if graph in self._created_graphs else self._select_unasserted(graph, batch))
            deleted.remove_lines(graph, batch)
            self._yield_gil()

    def replace_lines(self, graph: GraphName, lines: Collection[bytes]) -> None:
        """Do what `clear_graph` and `insert_lines` would, by comparing a dump of the graph with the new lines."""
        if not lines:
            self.clear_graph(graph)
            return
        inserted, deleted = self._switch_to_lines()
        self._prepare_insertion({graph})
        inserted.remove_graph(graph)
        deleted.remove_graph(graph)
        if is_unchanged_small_graph(self._store, graph, lines):
            _check_permissions([graph], self._rights.may_write, "delete from")
            self._yield_gil()
            return
        inserted.add_lines(graph, lines)

        def compare(stored_lines: list[bytes]) -> None:
            _check_permissions([graph], self._rights.may_write, "delete from")
            deleted.add_lines(graph, inserted.remove_lines(graph, stored_lines))

        read_asserted_lines(self._store, graph, compare, self._yield_gil)

    def _prepare_insertion(self, graphs: set[GraphName]) -> None:
        if self._rights is not ALL_RIGHTS:
            _check_permissions(graphs, self._rights.may_append, "add to")
        self._emptied_graphs -= graphs
        for graph in graphs:
            if isinstance(graph, NamedNode):
                self.create_graph(graph)

    def _select_unasserted(self, graph: GraphName, lines: list[bytes]) -> list[bytes]:
        """Return the `lines` that are missing from a stored graph, or that the graph has only as inferred triples."""
        return [line for line, quad in zip(lines, parse_lines(graph, lines), strict=True) if quad not in self._store]

    def _switch_to_lines(self) -> tuple[QuadLines, QuadLines]:
        """Hold the changes as lines from now on, and return the inserted and the deleted ones."""
        if not isinstance(self._inserted_quads, QuadLines):
            self._inserted_quads = QuadLines(self._inserted_quads)
        if not isinstance(self._deleted_quads, QuadLines):
            self._deleted_quads = QuadLines(self._deleted_quads)
        return self._inserted_quads, self._deleted_quads

    def delete(self, quads: Iterable[Quad]) -> None:
        """Stage the deletion of quads. Their graphs remain even if they become empty, as in Oxigraph."""
        for batch in self._split_into_batches(quads):
            canonical_quads = canonicalize_quads(batch)
            if self._rights is not ALL_RIGHTS:
                _check_permissions(list_graphs(canonical_quads), self._rights.may_write, "delete from")
            self._log_deletion(canonical_quads)
            self._mark_deleted([quad for quad in canonical_quads if quad in self._store])
            if self._inserted_quads:
                self._inserted_quads.difference_update(canonical_quads)

    def clear_graph(self, graph: GraphName) -> None:
        """Stage the deletion of all quads of a graph."""
        stored_quads = self._read_small_graph(graph)
        if stored_quads is None:
            self._clear_lines(graph)
        else:
            self._clear_quads(graph, stored_quads)
        if not isinstance(graph, BlankNode):
            self._emptied_graphs.add(graph)

    def _read_small_graph(self, graph: GraphName) -> Iterable[Quad] | None:
        """Return the stored quads of a graph, or None if it is better read as lines."""
        if self.effect is not None:  # an effect needs every quad as an object
            return self._store.quads_for_pattern(None, None, None, graph)
        if isinstance(self._inserted_quads, QuadLines):
            return None
        quads = list(islice(self._store.quads_for_pattern(None, None, None, graph), _MAX_GRAPH_SIZE_READ_AS_QUADS + 1))
        return quads if len(quads) <= _MAX_GRAPH_SIZE_READ_AS_QUADS else None

    def _clear_quads(self, graph: GraphName, stored_quads: Iterable[Quad]) -> None:
        for batch in self._split_into_batches(stored_quads):
            _check_permissions([graph], self._rights.may_write, "delete from")
            self._log_deletion(batch)
            self._mark_deleted(batch)
        if self._inserted_quads:
            staged_quads = [quad for quad in self._inserted_quads if quad.graph_name == graph]
            self._log_deletion(staged_quads)
            self._inserted_quads.difference_update(staged_quads)

    def _clear_lines(self, graph: GraphName) -> None:
        inserted, deleted = self._switch_to_lines()
        if stored_lines := dump_graph(self._store, graph, self._yield_gil):
            _check_permissions([graph], self._rights.may_write, "delete from")
            deleted.remove_graph(graph)
            deleted.add_lines(graph, stored_lines)
        inserted.remove_graph(graph)
        self._graphs_cleared_as_lines.add(graph)

    def _log_deletion(self, quads: Iterable[Quad]) -> None:
        if self.effect is not None:
            self.effect.deleted.update(quads)

    def _mark_deleted(self, stored_quads: list[Quad]) -> None:
        self._deleted_quads.update(stored_quads)
        if len(self._deleted_quads) > _MAX_QUADS_IN_BUILTIN_SET:
            self._switch_to_lines()

    def copy_graph(self, source: GraphRef, target: GraphRef, *, replaces_target: bool, is_asserted_only: bool) -> None:
        """Stage the insertion into another graph of the triples that `source` has after the staged changes.

        With `is_asserted_only`, the inferred triples of `source` are left out.
        """
        if self._read_small_graph(source) is None:
            lines = self._list_lines(source, is_asserted_only=is_asserted_only)
            (self.replace_lines if replaces_target else self.insert_lines)(target, lines)
            return
        quads = self.list_quads(source, is_asserted_only=is_asserted_only)
        if replaces_target:
            self.clear_graph(target)
        self.insert(Quad(quad.subject, quad.predicate, quad.object, target) for quad in quads)

    def list_quads(self, graph: GraphName, *, is_asserted_only: bool = False) -> list[Quad]:
        """Return the quads that a graph has after the staged changes, with or without the inferred ones."""
        matches: list[Quad] = []
        for batch in self._split_into_batches(self._store.quads_for_pattern(None, None, None, graph)):
            stored = [quad for quad in batch if quad in self._store] if is_asserted_only else batch
            matches += [quad for quad in stored if quad not in self._deleted_quads] if self._deleted_quads else stored
        return matches + [quad for quad in self._inserted_quads if quad.graph_name == graph]

    def _list_lines(self, graph: GraphName, *, is_asserted_only: bool) -> Collection[bytes]:
        """Return the lines that a graph has after the staged changes, with or without the inferred ones."""
        inserted, deleted = self._switch_to_lines()
        excluded_lines = set(check_memory_during(deleted.get_lines(graph)))
        if is_asserted_only:
            excluded_lines |= read_inferred_lines(self._store, graph, self._yield_gil)
        stored_lines = dump_graph(self._store, graph, self._yield_gil)
        if not (excluded_lines or inserted.get_lines(graph)):
            return stored_lines
        lines = [line for line in check_memory_during(stored_lines) if line not in excluded_lines]
        lines += inserted.get_lines(graph)
        return lines

    def _split_into_batches(self, quads: Iterable[Quad]) -> Iterator[list[Quad]]:
        """Yield the quads in batches of limited number and length, and check the memory once there are many."""
        batch: list[Quad] = []
        batch_bytes = 0
        for quad in quads:  # unlike `list`, a loop lets other threads take the GIL
            batch.append(quad)
            batch_bytes += len(str(quad))
            if len(batch) == _QUADS_PER_BATCH or batch_bytes > _BYTES_PER_BATCH:
                self._batched_bytes += max(batch_bytes, len(batch) * BYTES_PER_QUAD)
                if self._batched_bytes > MAX_UNCHECKED_TEXT_BYTES:
                    require_memory(batch_bytes * _COPIES_OF_BATCH)
                yield batch
                self._yield_gil()
                batch = []
                batch_bytes = 0
        if batch:
            yield batch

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
        if self._graphs_cleared_as_lines:
            self._spare_inferred_lines()
        implied = list_graphs(self._inserted_quads) if self._created_graphs else set()
        return QuadDelta(
            inserted=parse_if_small(self._inserted_quads),
            deleted=parse_if_small(self._deleted_quads),
            created_graphs=frozenset(self._created_graphs - implied),
            dropped_graphs=frozenset(self._dropped_graphs),
            emptied_graphs=frozenset(self._emptied_graphs),
            implicitly_created_graphs=frozenset(self._created_graphs & implied),
        )

    def _spare_inferred_lines(self) -> None:
        """Keep the inferred triples of the graphs that were cleared and filled again, so that the delta stays small.

        The reasoner deletes those that no longer follow.
        """
        _, deleted = self._switch_to_lines()
        for graph in self._graphs_cleared_as_lines - self._emptied_graphs:
            if inferred_lines := read_inferred_lines(self._store, graph, self._yield_gil):
                deleted.remove_lines(graph, inferred_lines)


def _check_permissions(graphs: Iterable[GraphName], is_permitted: Callable[[str], bool], action: str) -> None:
    for graph in graphs:
        name = graph_name_for_rights(graph)
        if not is_permitted(name):
            graph_description = f"the graph <{name}>" if name else "the default graph"
            raise Forbidden(f"this client may not {action} {graph_description}")
