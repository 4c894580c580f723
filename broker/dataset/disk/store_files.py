"""The files of an on-disk store, and the position file `store.json`, which says which records they certainly have.

The store's files lag behind the journal by the deltas that were not flushed. After a kill, they can also hold a part of
a later record (writes/batch_writer.py). Records list exactly the quads that were added and removed, so replaying one
completes it, and replaying it twice does no harm.

After a power loss, however, the store may have deltas that the journal has lost. To detect that, the position
file also records the machine's boot ID and whether the broker shut down cleanly.
"""

from __future__ import annotations

import contextlib
import json
import shutil
from collections.abc import Iterable
from dataclasses import asdict, dataclass, replace
from pathlib import Path

from triplewire.broker.dataset.writes.batch_writer import BatchWriter
from triplewire.broker.dataset.writes.delta_writer import translate_write_errors
from triplewire.broker.errors import StoreError
from triplewire.broker.journal.line_states import ABSENT, PRESENT
from triplewire.broker.journal.long_nquads import BYTES_PER_BLOCK
from triplewire.broker.journal.quad_lines import parse_graph_name, parse_quads
from triplewire.broker.journal.record import JournalRecord
from triplewire.broker.journal.recovery import NetDatasetChange
from triplewire.broker.runtime.files import write_atomically
from triplewire.broker.runtime.system import (
    read_boot_time,
)
from triplewire.broker.sparql.oxigraph.store import OxigraphStore

_JOURNAL_POSITION_FILE_NAME = "store.json"
_BYTES_TO_OPEN = 512 * 1024  # for a new manifest, options file and text log
_BOOT_ID_PATH = Path("/proc/sys/kernel/random/boot_id")


def open_store(path: Path) -> OxigraphStore:
    """Open the on-disk store at `path`, and create it if it does not exist.

    Raises:
        StoreError: The store can't be opened.
    """
    try:
        path.mkdir(parents=True, exist_ok=True)
        return OxigraphStore(str(path))
    except OSError as error:
        raise make_store_error(f"the store in {path} can't be opened", error) from error


def check_free_space(path: Path) -> None:
    """Check that the disk has space to open the store, because RocksDB rewrites its logs on opening.

    Raises:
        StoreError: The disk is too full.
    """
    needed_bytes = max((log.stat().st_size for log in path.glob("*.log")), default=0)  # the others wait for reuse
    needed_bytes += _BYTES_TO_OPEN
    if shutil.disk_usage(path).free < needed_bytes:
        raise StoreError(f"No space left on device: opening the store in {path} takes {needed_bytes} bytes")


def measure_tables(path: Path) -> int:
    """Return the size of a store's tables in bytes. They lack the writes since the last flush."""
    return measure_files(path.glob("*.sst"))


def measure_files(files: Iterable[Path]) -> int:
    """Return the size of some files of an open store in bytes."""
    size = 0
    for file in files:
        with contextlib.suppress(FileNotFoundError):  # a compaction has deleted it
            size += file.stat().st_size
    return size


def open_read_only(path: Path) -> OxigraphStore | None:
    """Open the store read-only, which needs no disk space. Return None if it can't be read."""
    try:
        return OxigraphStore.read_only(str(path))
    except (OSError, RuntimeError):
        return None


def is_empty(store: OxigraphStore) -> bool:
    """Return whether a store has neither quads nor named graphs."""
    return next(store.quads_for_pattern(None, None, None), None) is None and next(store.named_graphs(), None) is None


def replay_journal_records(store: OxigraphStore, records: Iterable[JournalRecord]) -> None:
    """Apply journal records, some of which the store may already have. Midway, the store may show any part of them.

    Raises:
        StoreError: The store can't be written.
    """
    writer = BatchWriter(store)
    for record in records:
        writer.write_record(record)


def combine_records(records: Iterable[JournalRecord]) -> NetDatasetChange:
    """Return the combined effect of some records."""
    change = NetDatasetChange()
    for record in records:
        change.apply_record(record)
    return change


def has_change(store: OxigraphStore, change: NetDatasetChange) -> bool:
    """Return whether a store has the whole effect of some records."""
    for state in (PRESENT, ABSENT):
        for chunk in change.lines.iter_chunks(state, BYTES_PER_BLOCK):
            if any((quad in store) != (state == PRESENT) for quad in parse_quads(chunk)):
                return False
    graphs = change.is_present_by_graph.items()
    return all(store.contains_named_graph(parse_graph_name(graph)) == is_present for graph, is_present in graphs)


def complete_change(store: OxigraphStore, change: NetDatasetChange) -> None:
    """Write the effect of some records, unless the store has it already, as is usual after a failure or a kill.

    A replay of the records would take such a store through its earlier states, and a full disk could leave it in one.

    Raises:
        StoreError: The store can't be read or written.
    """
    with translate_write_errors():
        if not has_change(store, change):
            BatchWriter(store).write_change(change)


def make_store_error(summary: str, error: Exception) -> StoreError:
    """Build a `StoreError` from a summary and RocksDB's message, shortened to one line."""
    return StoreError(f"{summary}: {' '.join(str(error).split())[:300]}")


@dataclass(frozen=True, slots=True)
class StoreJournalPosition:
    """The content of `store.json`: the store has every record up to `sequence`. The field names are the file's keys.

    `current_encoding` is missing up to 1.0.0, whose stores `store_encoding.py` must check once. So is
    `knows_long_numbers` up to 1.2.0, and `knows_geometries` up to 2.1.0.
    """

    sequence: int
    boot: str
    ended_well: bool
    current_encoding: bool = False
    knows_long_numbers: bool = False
    knows_geometries: bool = False

    @property
    def is_consistent_with_journal(self) -> bool:
        """Whether the store certainly has no delta that the journal has lost."""
        return self.ended_well or (self.boot != "" and self.boot == read_boot_id())


def read_boot_id() -> str:
    """Return the ID of the machine's current boot, or an empty string if the system has none."""
    try:
        return _BOOT_ID_PATH.read_text(encoding="ascii").strip()
    except OSError:
        return read_boot_time()


def read_journal_position(directory: Path) -> StoreJournalPosition | None:
    """Read from `store.json` up to which journal record the on-disk store is complete. Return None if unreadable."""
    try:
        return StoreJournalPosition(**json.loads((directory / _JOURNAL_POSITION_FILE_NAME).read_bytes()))
    except (OSError, ValueError, TypeError):
        return None


def write_journal_position(directory: Path, sequence: int, *, is_clean_shutdown: bool = False) -> None:
    """Record in `store.json`, atomically and durably, that the on-disk store has all records up to `sequence`.

    Raises:
        OSError: The file can't be written.
    """
    position = StoreJournalPosition(
        sequence,
        read_boot_id(),
        is_clean_shutdown,
        current_encoding=True,
        knows_long_numbers=True,
        knows_geometries=True,
    )
    _write_position(directory, position)


def revoke_clean_shutdown(directory: Path, position: StoreJournalPosition) -> None:
    """Change the position that `store.json` has to that of a running broker. Raise `OSError` if that fails."""
    _write_position(directory, replace(position, boot=read_boot_id(), ended_well=False))


def _write_position(directory: Path, position: StoreJournalPosition) -> None:
    write_atomically(directory / _JOURNAL_POSITION_FILE_NAME, json.dumps(asdict(position)).encode())


def remove_journal_position_file(directory: Path) -> None:
    """Delete `store.json`, so that the next start rebuilds the on-disk store instead of trusting its files."""
    (directory / _JOURNAL_POSITION_FILE_NAME).unlink(missing_ok=True)
