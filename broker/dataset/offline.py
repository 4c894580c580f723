"""Loading files into the data directory of a broker that is not running.

An empty dataset is filled by Oxigraph's bulk loader, and one snapshot is written at the end. For any other
dataset, a file is first loaded into a staging store. Its new quads are then written as ordinary deltas, so
that the journal has the complete history. Either way, a file that can't be parsed leaves nothing behind.
"""

from __future__ import annotations

import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from itertools import islice
from pathlib import Path
from typing import IO, Self

import pyoxigraph
from pyoxigraph import BlankNode, NamedNode, RdfFormat

from triplewire.broker.config import JournalConfig, StoreConfig
from triplewire.broker.model import QuadDelta

from .opening import open_dataset

JOURNAL_CLIENT_NAME = "load"
_QUADS_PER_JOURNAL_RECORD = 10_000


class OfflineRdfLoader:
    """A context manager that locks a data directory and loads RDF files into it."""

    def __init__(self, directory: Path, engine: str | None = None) -> None:
        """Open the directory. By default, use the disk engine if its files exist, and the memory engine otherwise.

        Raises:
            StoreError: A broker is using the directory, or its files can't be read or written.
            JournalDamaged: The stored data can't be trusted.
        """
        self._directory = directory
        engine = engine or ("disk" if (directory / "store").is_dir() else "memory")
        self._dataset = open_dataset(StoreConfig(data=str(directory), engine=engine), JournalConfig())
        assert self._dataset.persistent_storage is not None
        journal = self._dataset.persistent_storage.journal
        # A dataset without a history needs no records, only a snapshot.
        self._is_initial_load = (
            journal.last_sequence_number == 0 and not self._dataset.deleted_quad_tracker.current_quad_count
        )
        self._needs_snapshot = False

    def load(self, source: IO[bytes], format_: RdfFormat, base_iri: str, graph: str | None) -> None:
        """Load one RDF file. Triples without a graph go into `graph`, or into the default graph if that is None.

        Raises:
            SyntaxError: The file can't be parsed. None of it was loaded.
            StoreError, OSError: The data can't be written.
        """
        to_graph = NamedNode(graph) if graph is not None else None
        if self._is_initial_load:
            self._dataset.store.bulk_load(source, format_, base_iri=base_iri, to_graph=to_graph, lenient=False)
            self._needs_snapshot = True
            return
        with self._open_temporary_store() as staging:
            staging.bulk_load(source, format_, base_iri=base_iri, to_graph=to_graph, lenient=False)
            self._write_new_quads(staging)

    def _write_new_quads(self, staging: pyoxigraph.Store) -> None:
        store = self._dataset.store
        quads = staging.quads_for_pattern(None, None, None)
        while chunk := list(islice(quads, _QUADS_PER_JOURNAL_RECORD)):
            new_quads = frozenset(quad for quad in chunk if quad not in store)
            if new_quads:
                self._dataset.write_delta(QuadDelta(new_quads, frozenset()), JOURNAL_CLIENT_NAME)
        graphs = frozenset(
            graph
            for graph in staging.named_graphs()
            if not isinstance(graph, BlankNode) and not store.contains_named_graph(graph)
        )
        if graphs:
            self._dataset.write_delta(QuadDelta(frozenset(), frozenset(), graphs), JOURNAL_CLIENT_NAME)

    @contextmanager
    def _open_temporary_store(self) -> Iterator[pyoxigraph.Store]:
        if not self._dataset.is_on_disk:
            yield pyoxigraph.Store()
            return
        path = self._directory / "loading"
        shutil.rmtree(path, ignore_errors=True)
        try:
            yield pyoxigraph.Store(str(path))
        finally:
            shutil.rmtree(path, ignore_errors=True)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        try:
            if self._needs_snapshot:
                self._dataset.write_snapshot()
        finally:
            self._dataset.close()
