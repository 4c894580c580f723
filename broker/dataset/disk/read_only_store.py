"""Opening the on-disk store when the broker starts on a full disk.

RocksDB can open its files read-only without writing. But the journal cannot be replayed into a read-only store, so the
broker serves the store only after checking that it already has the journal's records. That is the usual case, because
the store gets each record right after the journal, and a write that fails for lack of space seldom leaves a trace.
"""

from __future__ import annotations

import gc
import shutil
from pathlib import Path

from triplewire.broker.errors import StoreError
from triplewire.broker.journal.journal import Journal
from triplewire.broker.journal.quad_lines import format_graph_name, parse_quads
from triplewire.broker.journal.recovery import rebuild_dataset
from triplewire.broker.sparql.oxigraph.store import OxigraphStore

from .store_files import combine_records, has_change, open_read_only, read_journal_position

# Loading needs temporary files, so a rebuild may take this many times the space of the old files, besides their own.
_REBUILD_SPACE_FACTOR = 2


def open_instead_of_rebuilding(directory: Path) -> OxigraphStore | None:
    """Open a store read-only if it needs a rebuild after a failed write, but the disk may be too full for that.

    Return None in any other case, and if the store differs from the journal's dataset.
    """
    path = directory / "store"
    if read_journal_position(directory) is not None or not (path / "CURRENT").exists():
        return None
    if shutil.disk_usage(path).free > _REBUILD_SPACE_FACTOR * sum(file.stat().st_size for file in path.iterdir()):
        return None
    return _open_if_whole(directory)


def _open_if_whole(directory: Path) -> OxigraphStore | None:
    store = open_read_only(directory / "store")
    return store if store is not None and _has_whole_dataset(store, directory) else None


def open_after_lack_of_space(directory: Path, journal: Journal, write_error: str) -> OxigraphStore:
    """Open a store read-only after the attempt to open it for writing has failed.

    Raises:
        StoreError: The store lacks a record of the journal. The description is `write_error`.
    """
    gc.collect()  # the files of the failed attempt close when the last reference goes
    position = read_journal_position(directory)
    if position is None and (store := _open_if_whole(directory)) is not None:  # its rebuild has not fitted after all
        return store
    if position is None or not journal.first_sequence_number - 1 <= position.sequence <= journal.last_sequence_number:
        raise StoreError(write_error)
    store = open_read_only(directory / "store")
    if store is None or not _has_records_after(store, journal, position.sequence):
        raise StoreError(write_error)
    if not position.is_consistent_with_journal:
        # The store may have deltas that the journal lost. Recovery from this state writes the necessary snapshot.
        journal.block_appending(write_error)
    return store


def _has_whole_dataset(store: OxigraphStore, directory: Path) -> bool:
    dataset = rebuild_dataset(directory)
    quad_count = 0
    for chunk in dataset.nquads_chunks():
        for quad in parse_quads(chunk):
            if quad not in store:
                return False
            quad_count += 1
    return quad_count == len(store) and set(dataset.graphs) == set(map(format_graph_name, store.named_graphs()))


def _has_records_after(store: OxigraphStore, journal: Journal, sequence: int) -> bool:
    with journal.read(sequence) as records:
        return has_change(store, combine_records(records))
