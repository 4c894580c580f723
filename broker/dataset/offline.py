"""Loading files into the data directory of a broker that is not running.

An empty dataset is filled by Oxigraph's bulk loader, and gets one snapshot. On disk, that is written from the same
quads (durability/first_snapshot.py). For any other dataset, a file is first loaded into a staging store. Its new quads
are then written as ordinary deltas, so that the journal has the complete history. Either way, a file that can't be
parsed leaves nothing behind.

The loader does not know the rules of inference. It keeps the inferred triples of a dump with their markers
(`broker/rdf_files/dumps.py`), and the broker's next start corrects them. They then do not count toward its limit on
newly inferred triples. That start also corrects or removes any other derived graph that the bulk loader has copied.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator
from contextlib import contextmanager
from itertools import islice
from pathlib import Path
from typing import IO, Self

import pyoxigraph
from pyoxigraph import BlankNode, DefaultGraph, NamedNode, Quad, RdfFormat

from triplewire.broker.config import JournalConfig, StoreConfig
from triplewire.broker.dataset.directory.epochs import forget_epochs
from triplewire.broker.dataset.directory.own_files import LOADING_FOLDER, check_store_folder, remove_store
from triplewire.broker.dataset.directory.protection_file import (
    Protection,
    build_protection_error,
    read_protections,
    write_protections,
)
from triplewire.broker.dataset.durability.first_snapshot import FirstSnapshot
from triplewire.broker.dataset.writes.delta_writer import write_delta
from triplewire.broker.errors import Forbidden
from triplewire.broker.journal.authors import LOAD_ORIGIN
from triplewire.broker.journal.snapshot import list_snapshot_sequence_numbers
from triplewire.broker.model import QuadDelta
from triplewire.broker.model.derived_graphs import INFERRED_GRAPH, DerivedKind, is_derived_graph
from triplewire.broker.rdf_files.dumps import build_marker
from triplewire.broker.sparql.oxigraph.store import OxigraphStore, move_default_graph

from .opening import open_dataset

_QUADS_PER_JOURNAL_RECORD = 10_000
_REPLACEMENTS_PER_JOURNAL_RECORD = 1000


class OfflineRdfLoader:
    """A context manager that locks a data directory and loads RDF files into it."""

    def __init__(self, directory: Path, engine: str | None = None) -> None:
        """Open the directory. By default, use the engine that it remembers.

        Raises:
            StoreError: A broker is using the directory, shapes protect it, or its files can't be read or written.
            JournalDamaged: The stored data can't be trusted.
        """
        self._directory = directory
        self._dataset = open_dataset(StoreConfig(data=str(directory), engine=engine or "auto"), JournalConfig())
        try:
            self._check_needs_no_shapes()
        except BaseException:
            self._dataset.close()
            raise
        assert self._dataset.persistent_storage is not None
        journal = self._dataset.persistent_storage.journal
        # A dataset without a history needs no records, only a snapshot.
        self._is_initial_load = (
            journal.last_sequence_number == 0
            and not self._dataset.deleted_quad_tracker.current_quad_count
            and not list_snapshot_sequence_numbers(directory)
        )
        self._needs_snapshot = False
        self._quad_count: int | None = None
        self._first_snapshot: FirstSnapshot | None = None  # exists only while it has every quad of the store

    def _check_needs_no_shapes(self) -> None:
        """Raise `StoreError` if the site's shapes refuse invalid data, because the loader does not know them."""
        protections = read_protections(self._directory)
        if protections.get(Protection.SHAPES, bool(DerivedKind.REPORT.list_graphs(self.store))):
            remedy = "start the broker, and repeat the command while it runs"
            raise build_protection_error(self._directory, [Protection.SHAPES], remedy)
        if Protection.SHAPES not in protections:  # or else the report in a loaded dump would look like this site's
            write_protections(self._directory, protections | {Protection.SHAPES: False})

    @property
    def store(self) -> OxigraphStore:
        """The dataset's store, which the caller must only read."""
        return self._dataset.store

    @property
    def is_on_disk(self) -> bool:
        """Whether the dataset uses the disk engine."""
        return self._dataset.is_on_disk

    @property
    def quad_count(self) -> int:
        """The number of quads in the dataset."""
        if self._quad_count is None:
            self._quad_count = len(self._dataset.store)  # this reads all keys
        return self._quad_count

    def load(
        self,
        source: IO[bytes],
        format_: RdfFormat,
        base_iri: str,
        graph: str | None,
        *,
        may_have_markers: bool = True,
        is_plain: bool = False,
    ) -> None:
        """Load one RDF file. Triples without a graph go into `graph`, or into the default graph if that is None.

        Loading can be faster if the caller knows that the file has no derived graphs, and says so with
        `may_have_markers`. Likewise `is_plain` passes on the result of `is_plain_document`.

        Raises:
            SyntaxError: The file can't be parsed. None of it was loaded.
            Forbidden: `graph` is reserved for the broker.
            StoreError, OSError: The data can't be written.
        """
        to_graph = NamedNode(graph) if graph is not None else None
        if is_derived_graph(to_graph):
            raise Forbidden(f"only the broker writes the graph {to_graph}; load into another graph")
        store = self._dataset.store
        if self._is_initial_load:
            forget_epochs(self._directory)
            is_first_file = not self._needs_snapshot
            if (is_first_file and to_graph is None) or not (may_have_markers or _has_markers(store)):
                if is_first_file and self.is_on_disk:
                    self._first_snapshot = FirstSnapshot(self._directory)
                self._bulk_load(source, format_, base_iri, to_graph, is_plain=is_plain)
                self._needs_snapshot = True
                return
        with self._open_temporary_store() as staging:
            # Markers apply to the file's default graph, so that graph must stay apart until they have been read.
            staged_graph = None if may_have_markers and format_.supports_datasets else to_graph
            staging.bulk_load(source, format_, base_iri=base_iri, to_graph=staged_graph, is_plain=is_plain)
            self._write_new_quads(staging, to_graph)

    def _bulk_load(
        self, source: IO[bytes], format_: RdfFormat, base_iri: str, to_graph: NamedNode | None, *, is_plain: bool
    ) -> None:
        self._quad_count = None
        store = self._dataset.store
        if self._first_snapshot is None:
            store.bulk_load(source, format_, base_iri=base_iri, to_graph=to_graph, is_plain=is_plain)
            return
        try:
            quads: Iterator[Quad] = pyoxigraph.parse(source, format_, base_iri=base_iri, rename_blank_nodes=True)
            if to_graph is not None:
                quads = move_default_graph(quads, to_graph)
            store.bulk_extend(self._first_snapshot.record(quads), is_plain=is_plain)
        except BaseException:
            self._discard_first_snapshot()
            raise

    def _discard_first_snapshot(self) -> None:
        if self._first_snapshot is not None:
            self._first_snapshot.discard()
            self._first_snapshot = None

    def replace_quads(self, changes: Iterable[tuple[Collection[Quad], Collection[Quad]]]) -> None:
        """Apply pairs of quads to delete and quads to insert. No pair is split between two journal records.

        Raises:
            StoreError, OSError: The data can't be written.
        """
        store = self._dataset.store
        remaining_changes = iter(changes)
        while batch := list(islice(remaining_changes, _REPLACEMENTS_PER_JOURNAL_RECORD)):
            deleted = {quad for quads, _ in batch for quad in quads if quad in store}
            inserted = {quad for _, quads in batch for quad in quads}
            new_quads = {quad for quad in inserted if quad not in store}
            self._write(QuadDelta(new_quads, deleted - inserted))

    def _write_new_quads(self, staging: OxigraphStore, to_graph: NamedNode | None) -> None:
        store = self._dataset.store
        has_markers = _has_markers(staging) or _has_markers(store)
        quads: Iterator[Quad] = staging.quads_for_pattern(None, None, None)
        if to_graph is not None:
            quads = _move_asserted_triples(staging, to_graph)
        if any(map(is_derived_graph, staging.named_graphs())):
            quads = (quad for quad in quads if not is_derived_graph(quad.graph_name))
        while chunk := list(islice(quads, _QUADS_PER_JOURNAL_RECORD)):
            if has_markers:
                self._write(_build_delta_with_markers(chunk, staging, store))
            else:
                self._write(QuadDelta(frozenset(quad for quad in chunk if quad not in store), frozenset()))
        graphs = frozenset(
            graph
            for graph in staging.named_graphs()
            if not (isinstance(graph, BlankNode) or is_derived_graph(graph) or store.contains_named_graph(graph))
        )
        self._write(QuadDelta(frozenset(), frozenset(), graphs))

    def _write(self, delta: QuadDelta) -> None:
        self._quad_count = None
        if self._is_initial_load:
            self._needs_snapshot = True
            self._discard_first_snapshot()
            write_delta(self._dataset.store, delta)
        elif delta:
            self._dataset.write_delta(delta, LOAD_ORIGIN)

    @contextmanager
    def _open_temporary_store(self) -> Iterator[OxigraphStore]:
        if not self._dataset.is_on_disk:
            yield OxigraphStore()
            return
        path = self._directory / LOADING_FOLDER
        check_store_folder(path)
        remove_store(path)
        try:
            yield OxigraphStore(str(path))
        finally:
            remove_store(path)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        try:
            if self._first_snapshot is not None:
                self._dataset.flush()
                time_ms = int(self._dataset.deletion_clock.read_s() * 1000)
                self._first_snapshot.publish(self.store, self.quad_count, time_ms)
            if self._needs_snapshot:
                self._dataset.write_snapshot()  # this reads the store only if there is no intact snapshot yet
        finally:
            self._discard_first_snapshot()
            self._dataset.close()


def _has_markers(store: OxigraphStore) -> bool:
    return bool(DerivedKind.INFERRED.list_graphs(store))


def _move_asserted_triples(staging: OxigraphStore, to_graph: NamedNode) -> Iterator[Quad]:
    """Yield the staged quads, with the asserted triples of the default graph in `to_graph` and no inferred ones."""
    target_markers = DerivedKind.INFERRED.name_graph(to_graph)
    has_target_markers = staging.contains_named_graph(target_markers)
    for quad in staging.quads_for_pattern(None, None, None):
        if not isinstance(quad.graph_name, DefaultGraph):
            yield quad
        elif Quad(quad.subject, quad.predicate, quad.object, INFERRED_GRAPH) not in staging:
            if has_target_markers:  # the file asserts the triple, even if its own `to_graph` only infers it
                staging.remove(Quad(quad.subject, quad.predicate, quad.object, target_markers))
            yield Quad(quad.subject, quad.predicate, quad.object, to_graph)


def _build_delta_with_markers(quads: list[Quad], staging: OxigraphStore, store: OxigraphStore) -> QuadDelta:
    """Return the delta that adds staged quads. A triple ends up inferred only if neither store asserts it.

    A triple and its marker are in the same delta, so an interrupted load does not leave the triple asserted.
    """
    inserted, deleted = set(), set()
    for quad in quads:
        is_new = quad not in store
        if is_new:
            inserted.add(quad)
        if (marker := build_marker(quad)) is None:
            continue
        if marker not in staging and marker in store:
            deleted.add(marker)
        elif is_new and marker in staging and marker not in store:
            inserted.add(marker)
    return QuadDelta(inserted, deleted)
