"""Reconstruction of the dataset at any sequence number, from a snapshot and the journal's records.

Theory of operation. A snapshot holds all records up to `sequence`, and possibly those up to `until` (snapshot.py).
Whether a quad belongs to the dataset after record `target` is decided as follows:

- If records after `sequence` and up to `target` mention the quad, the last of these records decides.
- Otherwise, if records after `target` and up to `until` mention the quad, the first of these records decides. If
  that record inserted the quad, it was absent before; if the record deleted the quad, it was present.
- Otherwise the snapshot decides.

A snapshot therefore serves both later and earlier points in time, as far as the journal's records reach.
"""

from __future__ import annotations

import logging
from bisect import bisect_right
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from itertools import chain
from pathlib import Path

import pyoxigraph

from triplewire.broker.errors import JournalDamaged, StoreError
from triplewire.broker.runtime.memory import require_memory_to_load
from triplewire.broker.runtime.progress import Progress, log_progress
from triplewire.broker.sparql.oxigraph.store import OxigraphStore

from .directory_format import check_format
from .line_states import ABSENT, PRESENT, LineStates, Merge
from .long_nquads import iter_blocks
from .point_in_time import PointInTime, find_sequence_number_at
from .quad_lines import (
    load_with_blank_nodes,
    load_without_blank_nodes,
    parse_graph_name,
    parse_quads,
    partition_lines_by_blank_nodes,
)
from .reader import JournalReader
from .record import JournalRecord
from .segment import list_segment_start_sequences
from .snapshot import SNAPSHOTS_FOLDER, Snapshot, list_snapshot_sequence_numbers
from .write_buffers import MIN_BULK_PORTION_BYTES, WriteBufferLimiter, measure_bulk_portion_bytes

log = logging.getLogger("triplewire.broker.journal.past")

INCOMPLETE_BACKUP_FILE_NAME = "INCOMPLETE-BACKUP"
_BYTES_PER_CHUNK = 1024 * 1024


class NetDatasetChange:
    """Combined effect of many records: whether each quad and graph that they mention is present in the end.

    Quads are compared as unparsed lines, because equal quads are equal lines (quad_lines.py).
    """

    def __init__(self) -> None:
        self.lines = LineStates()
        self.is_present_by_graph: dict[str, bool] = {}

    def apply_record(self, record: JournalRecord) -> None:
        """Apply a record, overriding the effect of earlier records."""
        self.lines.add(record.deleted_nquads, ABSENT, Merge.REPLACE)
        self.lines.add(record.inserted_nquads, PRESENT, Merge.REPLACE)
        for graph in record.dropped_graphs:
            self.is_present_by_graph[graph] = False
        for graph in record.created_or_written_graphs:
            self.is_present_by_graph[graph] = True

    def revert_record(self, record: JournalRecord) -> None:
        """Undo a journal record that is later than the wanted state, for quads and graphs that no earlier one mentions.

        It is unknown whether a graph existed, empty, before its first quad was inserted, so such a graph is kept.
        """
        self.lines.add(record.deleted_nquads, PRESENT, Merge.KEEP)
        self.lines.add(record.inserted_nquads, ABSENT, Merge.KEEP)
        delta = record._replace(deleted_nquads=b"").to_quad_delta()
        for graph in delta.dropped_graphs:
            self.is_present_by_graph.setdefault(graph.value, True)
        for graph in delta.created_graphs:
            self.is_present_by_graph.setdefault(graph.value, False)


@dataclass(frozen=True, slots=True)
class RebuiltDataset:
    """The dataset after record `last_sequence_number`, read lazily from a snapshot and the net change of the records.

    `graphs` lists all named graphs, including empty graphs.
    """

    last_sequence_number: int
    replayed_record_count: int
    graphs: tuple[str, ...]
    base_snapshot: Snapshot | None
    net_change_from_snapshot: NetDatasetChange

    def count_least_quads(self) -> int:
        """Return a number of quads that the dataset has at least, without reading the snapshot."""
        counts = Counter(state for _, state in self.net_change_from_snapshot.lines.iter_states())
        snapshot_count = 0 if self.base_snapshot is None else self.base_snapshot.manifest.quads
        return max(snapshot_count - counts[ABSENT], counts[PRESENT])

    def nquads_chunks(self) -> Iterator[bytes]:
        """Yield the dataset as chunks of N-Quads, each quad exactly once.

        Raises:
            JournalDamaged: The snapshot is damaged.
        """
        changed_lines = self.net_change_from_snapshot.lines
        for part in () if self.base_snapshot is None else self.base_snapshot.nquads_chunks():
            yield from map(changed_lines.exclude_from, iter_blocks(part, _BYTES_PER_CHUNK))
        yield from changed_lines.iter_chunks(PRESENT, _BYTES_PER_CHUNK)


def check_is_readable(directory: Path) -> None:
    """Raise `StoreError` if `directory` has a newer format, or is the target of a backup that has not finished."""
    check_format(directory)
    if (directory / INCOMPLETE_BACKUP_FILE_NAME).exists():
        raise StoreError(f"{directory} is a backup or restore that failed, was interrupted or is still being written")


def rebuild_dataset(directory: Path, up_to: PointInTime | None = None) -> RebuiltDataset:
    """Reconstruct the dataset at a sequence number or time, or the latest dataset if `up_to` is None.

    This only reads, and takes no lock. A damaged snapshot is skipped with a warning, in favor of an older snapshot.

    Raises:
        JournalDamaged: The journal is damaged, or its remains are not enough to rebuild a dataset.
        StoreError: That state is no longer retained, or does not exist yet, or the directory is an incomplete backup.
    """
    check_is_readable(directory)
    target = None if up_to is None else find_sequence_number_at(directory, up_to)
    snapshot = choose_base_snapshot(directory, target)
    sequence, until = (snapshot.manifest.sequence, snapshot.manifest.until) if snapshot else (0, 0)
    net_change = NetDatasetChange()
    record_count = 0
    last_sequence = after = sequence if target is None else min(sequence, target)
    with JournalReader(directory, after) as reader:
        for record in reader:
            if target is None or record.sequence_number <= target:
                net_change.apply_record(record)
            elif record.sequence_number <= until:
                net_change.revert_record(record)
            else:
                break
            record_count += 1
            last_sequence = record.sequence_number
        _check_records_complete(reader, last_sequence, target, until)
    graphs = dict.fromkeys(snapshot.manifest.graphs if snapshot else (), True) | net_change.is_present_by_graph
    named_graphs = tuple(graph for graph, is_present in graphs.items() if is_present)
    return RebuiltDataset(
        last_sequence_number=last_sequence if target is None else target,
        replayed_record_count=record_count,
        graphs=named_graphs,
        base_snapshot=snapshot,
        net_change_from_snapshot=net_change,
    )


def _check_records_complete(reader: JournalReader, last_sequence: int, target: int | None, until: int) -> None:
    """Raise unless the journal was read up to record `target`, and up to the last one that the snapshot may hold."""
    if target is not None and last_sequence == target < until:
        raise StoreError(f"record {target} cannot be restored: the snapshot may already contain later records")
    if last_sequence < until:
        raise reader.make_corruption_error(f"the records up to {until}, which the snapshot depends on")
    if target is not None and last_sequence < target:
        raise StoreError(f"the journal ends with record {last_sequence}; record {target} does not exist yet")


def choose_base_snapshot(directory: Path, target: int | None) -> Snapshot | None:
    """Return the intact snapshot to start from, or None to start from the empty dataset before record 1.

    A snapshot after `target` is better than none: a dataset that began with a load was not empty before record 1, and
    snapshot 0 may have been deleted.

    Raises:
        JournalDamaged: The dataset needs a snapshot, and none is intact.
    """
    sequences = list_snapshot_sequence_numbers(directory)
    count = len(sequences) if target is None else bisect_right(sequences, target)
    for sequence in [*reversed(sequences[:count]), *sequences[count:]]:
        try:
            return Snapshot.open_verified(directory, sequence)
        except JournalDamaged as error:
            log.warning("skipping snapshot %d: %s", sequence, error)
    segment_starts = list_segment_start_sequences(directory)
    if 0 not in sequences and (not sequences or segment_starts[:1] == [1]):
        return None
    reason = f"the journal begins with record {segment_starts[0]}" if segment_starts else "there is no journal"
    raise JournalDamaged(str(directory / SNAPSHOTS_FOLDER), 0, f"an intact snapshot: {reason}")


def recover(
    directory: Path, store: OxigraphStore, up_to: PointInTime | None = None, *, is_on_disk: bool = False
) -> RebuiltDataset:
    """Fill the empty `store` from the newest intact snapshot and the records after it, and return that state.

    `up_to` is a sequence number or a timezone-aware time; by default all records are applied. No file is modified; a
    torn tail is truncated later by `Journal.open`. A store that `is_on_disk` is filled faster, but should be optimized
    afterward.

    Raises:
        JournalDamaged: The stored data is damaged. The store may be partly filled.
        NotEnoughMemory: The dataset does not fit into memory.
        StoreError: That state is no longer retained, or the store failed.
    """
    with log_progress("reading the journal"):
        state = rebuild_dataset(directory, up_to)
    portion_bytes = measure_bulk_portion_bytes()
    # The records after the snapshot make this only an estimate.
    estimate = "" if state.base_snapshot is None else f" of about {state.base_snapshot.manifest.quads:,}"
    try:
        with log_progress("filling the store from the journal", f"quads{estimate}") as progress:
            chunks = _count_lines(state.nquads_chunks(), progress)
            if is_on_disk and portion_bytes >= MIN_BULK_PORTION_BYTES:
                _load_in_bulk(store, chunks, portion_bytes)
            else:
                _load_in_transactions(store, chunks, 0 if is_on_disk else state.count_least_quads())
        for graph in state.graphs:
            store.add_graph(parse_graph_name(graph))
    except (SyntaxError, ValueError, OSError) as error:
        hint = "; if the disk is full, move the outdated folder `store` to another one" if is_on_disk else ""
        raise StoreError(f"the store could not be filled from the journal: {error}{hint}") from error
    return state


def _count_lines(chunks: Iterator[bytes], progress: Progress) -> Iterator[bytes]:
    for chunk in chunks:
        yield chunk
        progress.count += chunk.count(b"\n")


def _load_in_transactions(store: OxigraphStore, chunks: Iterator[bytes], remaining_quads: int) -> None:
    buffer_limiter = WriteBufferLimiter(store)
    for plain, labeled in _prefetch_chunks_on_thread(map(partition_lines_by_blank_nodes, chunks)):
        for text, load in (plain, load_without_blank_nodes), (labeled, load_with_blank_nodes):
            for block in iter_blocks(text):
                require_memory_to_load(len(block), remaining_quads)
                load(store, block)
                remaining_quads -= block.count(b"\n")
        buffer_limiter.record_write(len(plain) + len(labeled))


def _load_in_bulk(store: OxigraphStore, chunks: Iterator[bytes], portion_bytes: float) -> None:
    """Load N-Quads with Oxigraph's bulk loader, in portions that bound its memory."""

    def parse_portion(first_chunk: bytes) -> Iterator[pyoxigraph.Quad]:
        size = 0
        for chunk in chain([first_chunk], chunks):
            yield from parse_quads(chunk)
            size += len(chunk)
            if size >= portion_bytes:
                return

    for chunk in chunks:
        store.bulk_extend(parse_portion(chunk))  # `bulk_load` would relabel the blank nodes


def _prefetch_chunks_on_thread(chunks: Iterator[tuple[bytes, bytes]]) -> Iterator[tuple[bytes, bytes]]:
    """Yield `chunks`, preparing the next chunk on another thread while the caller loads the current chunk."""
    with ThreadPoolExecutor(1, "triplewire-recovery") as pool:
        next_chunk = pool.submit(next, chunks, None)
        while (chunk := next_chunk.result()) is not None:
            next_chunk = pool.submit(next, chunks, None)
            yield chunk
