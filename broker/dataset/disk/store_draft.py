"""A store that is filled from a journal or another store, before it serves or is compared with the store that does."""

from __future__ import annotations

import contextlib
import gc
import shutil
import tempfile
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import IO

from pyoxigraph import RdfFormat

from triplewire.broker.dataset.writes.batch_writer import BatchWriter
from triplewire.broker.dataset.writes.copying import copy_quads, diff_stores
from triplewire.broker.errors import StoreError
from triplewire.broker.journal.feed import SnapshotStreamHeader, load_snapshot
from triplewire.broker.journal.quad_lines import parse_quads, partition_lines_by_blank_nodes
from triplewire.broker.journal.record import JournalRecord
from triplewire.broker.journal.segment import MAX_SEQUENCE_NUMBER
from triplewire.broker.journal.write_buffers import MIN_BULK_PORTION_BYTES, measure_bulk_portion_bytes
from triplewire.broker.model import QuadDelta
from triplewire.broker.runtime.progress import log_progress
from triplewire.broker.sparql.oxigraph.store import OxigraphStore

from .store_files import make_store_error, open_store, replay_journal_records

DRAFT_PREFIX = "draft-"
_MAX_IN_MEMORY_SNAPSHOT_BYTES = 16 * 1024 * 1024


class StoreDraft:
    """A store in memory that does not serve yet. The methods block, so the event loop calls them in a thread.

    The files of a store close with its last reference. So pass the draft to other threads, and never its `store`.

    Attributes:
        last_wanted_sequence: The last record that the store can take.
        deleted_bytes: The size of the N-Quads that the records so far have deleted.
    """

    def __init__(self, store: OxigraphStore | None = None) -> None:
        self._store: OxigraphStore | None = OxigraphStore() if store is None else store
        self.last_wanted_sequence = MAX_SEQUENCE_NUMBER
        self.deleted_bytes = 0

    @property
    def store(self) -> OxigraphStore:
        """The Oxigraph store. Raises `StoreError` after `close`, which thereby stops a load in another thread."""
        store = self._store
        if store is None:
            raise StoreError("the store is not open")
        return store

    def create_snapshot_file(self) -> IO[bytes]:
        """Create a temporary file for the bytes of a snapshot."""
        return tempfile.SpooledTemporaryFile(max_size=_MAX_IN_MEMORY_SNAPSHOT_BYTES)

    def load_snapshot(self, file: IO[bytes]) -> SnapshotStreamHeader:
        """Load the bytes of a `SnapshotStream` into the empty store, and return the snapshot's header.

        Raises:
            ValueError, SyntaxError: The bytes are not a complete snapshot.
            StoreError, OSError: The store cannot be written.
        """
        return load_snapshot(file, self.store)

    def check_room(self, records: Sequence[JournalRecord]) -> None:
        """Raise `StoreError` if some records should not be begun. A draft that can be discarded just tries them."""

    def apply_records(self, records: Sequence[JournalRecord]) -> None:
        """Apply the next records, of which the store may already have any part. Raise `StoreError` if that fails."""
        replay_journal_records(self.store, records)
        self.deleted_bytes += sum(len(record.deleted_nquads) for record in records)

    def count_quads(self) -> int:
        """Return the number of quads in the store."""
        return len(self.store)

    def compute_delta_from(self, old: OxigraphStore) -> QuadDelta:
        """Return the delta that turns the store `old` into this one. Raise `StoreError` if either cannot be read."""
        with log_progress("comparing the datasets"), _translate_store_errors("the stores cannot be compared"):
            return diff_stores(old, self.store)

    def close(self) -> None:
        """Drop the reference to the store."""
        self._store = None


class DiskStoreDraft(StoreDraft):
    """A draft with files, in a new folder below `parent`. `close` deletes them, unless they have been moved away."""

    def __init__(self, parent: Path) -> None:
        # The name is new each time, because RocksDB refuses a path whose earlier store an exception still refers to.
        with _translate_store_errors(f"{parent} is not writable"):
            self._folder = Path(tempfile.mkdtemp(prefix=DRAFT_PREFIX, dir=parent))
        self.path = self._folder / "store"
        super().__init__(open_store(self.path))
        self._waiting_chunks: list[bytes] = []

    def create_snapshot_file(self) -> IO[bytes]:
        """Create the file beside the store, because the system's temporary directory may be in memory."""
        return tempfile.TemporaryFile(dir=self._folder)

    def load_snapshot(self, file: IO[bytes]) -> SnapshotStreamHeader:
        """Load a snapshot with the bulk loader, in portions that bound its memory."""
        portion_bytes = max(measure_bulk_portion_bytes(), MIN_BULK_PORTION_BYTES)

        def add_chunk(nquads: bytes) -> None:
            self._waiting_chunks.append(nquads)
            progress.count += nquads.count(b"\n")
            if sum(map(len, self._waiting_chunks)) >= portion_bytes:
                self._load_waiting_chunks()

        with (
            log_progress("loading the snapshot", "quads") as progress,
            _translate_store_errors(f"the snapshot cannot be stored in {self.path}"),
        ):
            header = load_snapshot(file, self.store, add_chunk)
            self._load_waiting_chunks()
        return header

    def _load_waiting_chunks(self) -> None:
        nquads = b"".join(self._waiting_chunks)
        self._waiting_chunks.clear()
        plain, labeled = partition_lines_by_blank_nodes(nquads)
        if plain:
            self.store.bulk_load(plain, format=RdfFormat.N_QUADS, lenient=True)
        if labeled:  # `bulk_load` would relabel the blank nodes
            self.store.bulk_extend(parse_quads(labeled))

    def copy_from(self, store: OxigraphStore) -> None:
        """Add all quads and graphs of another store. Raise `StoreError` if that fails."""
        with _translate_store_errors("the store cannot be copied"):
            self.store.bulk_extend(store)
            for graph in store.named_graphs():
                self.store.add_graph(graph)

    def copy_in_portions(self, store: OxigraphStore, check_progress: Callable[[], None]) -> None:
        """Do the same as `copy_from`, but let other threads run. `check_progress` raises to abort.

        The bulk loader would be a little faster, but can hold the GIL for seconds.
        """
        copy_quads(store, self.store, lambda _: check_progress(), BatchWriter(self.store).insert_nquads)

    def merge_files(self) -> None:
        """Merge the store's files, and make them durable. Raise `StoreError` if the disk fails."""
        with _translate_store_errors(f"the store in {self.path} cannot be written"):
            self.store.flush()
            self.store.optimize()

    def close_store(self) -> None:
        """Close the store, but keep its files."""
        super().close()

    def finish(self) -> None:
        """Merge the store's files, make them durable and close them, so that `path` can be moved.

        Raises:
            StoreError: The disk failed.
        """
        with log_progress("merging the store's files"):
            self.merge_files()
        self.close_store()
        gc.collect()

    def close(self) -> None:
        """Close the store, and delete its folder."""
        super().close()
        shutil.rmtree(self._folder, ignore_errors=True)


def create_draft(parent: Path | None) -> StoreDraft:
    """Create an empty draft below `parent`, or in memory if that is None. Raise `StoreError` if that fails."""
    return StoreDraft() if parent is None else DiskStoreDraft(parent)


@contextlib.contextmanager
def _translate_store_errors(summary: str) -> Iterator[None]:
    try:
        yield
    except (OSError, RuntimeError) as error:
        raise make_store_error(summary, error) from error
