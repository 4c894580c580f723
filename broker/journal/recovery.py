"""Makes the dataset after any record again, from a snapshot and the records between, and fills a store with it.

Theory of operation.  Let the snapshot lie between `sequence` and `until` (snapshot.py), and let the dataset after
record `at` be wanted.

- Of a quad that records up to `at` name, behind `sequence`, the last of them has the word.
- Of any other quad that records behind `at` name, up to `until`, the first of them has the word: it came with that
  record, so it was not there before; or it went with it, so it was.
- Of a quad that none of these records names, the snapshot has the word.

So a snapshot serves moments after it and moments before it, as far as the journal's records reach.
"""

from __future__ import annotations

import logging
import time
from bisect import bisect_right
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

import pyoxigraph

from triplewire.broker.errors import JournalDamaged, StoreError

from .moment import Moment, sequence_at
from .quad_lines import by_blank_nodes, load_labeled, load_plain, read_graph
from .reader import JournalReader
from .record import Record
from .segment import first_sequences
from .snapshot import FOLDER, Snapshot, snapshot_sequences

log = logging.getLogger("triplewire.broker.journal.past")

_LINES_AT_ONCE = 100_000


class NetChange:
    """What many records come to; `lines` and `graphs` say of each that was named whether it is there.

    Nothing is parsed: equal quads are equal lines (quad_lines.py).
    """

    def __init__(self) -> None:
        self.lines: dict[bytes, bool] = {}
        self.graphs: dict[str, bool] = {}

    def redo(self, record: Record) -> None:
        """Add a later record: its word counts."""
        lines = self.lines
        for line in record.deleted.split(b"\n"):
            lines[line] = False
        for line in record.inserted.split(b"\n"):
            lines[line] = True
        lines.pop(b"", None)
        for graph in record.dropped:
            self.graphs[graph] = False
        for graph in record.graphs:
            self.graphs[graph] = True

    def undo(self, record: Record) -> None:
        """Add a record of after the moment that is looked for: it tells the contrary, of what was not told before.

        Whether a graph was there, empty, before its first quad came is not known: it stays.
        """
        for line in record.deleted.split(b"\n"):
            self.lines.setdefault(line, True)
        for line in record.inserted.split(b"\n"):
            self.lines.setdefault(line, False)
        self.lines.pop(b"", None)
        delta = record.delta()
        for graph in delta.dropped:
            self.graphs.setdefault(graph.value, True)
        for graph in delta.created:
            self.graphs.setdefault(graph.value, False)

    def without_named(self, text: bytes) -> bytes:
        """N-Quads without the quads that have been named, wherever they are to be in the end."""
        if not self.lines:
            return text
        kept = [line for line in text.split(b"\n") if line not in self.lines]
        return b"\n".join(kept)

    def there(self) -> list[bytes]:
        """The lines that are there in the end."""
        return [line for line, is_there in self.lines.items() if is_there]


@dataclass(frozen=True, slots=True)
class Past:
    """The dataset after record `sequence`, not yet read: quads as text, and all named graphs, also empty ones."""

    sequence: int
    records: int
    torn_bytes: int
    graphs: tuple[str, ...]
    snapshot: Snapshot | None
    net: NetChange

    def texts(self) -> Iterator[bytes]:
        """Its quads as N-Quads, each once, in pieces.

        Raises:
            JournalDamaged: the snapshot is not what was written.
        """
        if self.snapshot is not None:
            yield from map(self.net.without_named, self.snapshot.texts())
        there = self.net.there()
        for at in range(0, len(there), _LINES_AT_ONCE):
            yield b"\n".join([*there[at : at + _LINES_AT_ONCE], b""])


def past(directory: Path, up_to: Moment | None = None) -> Past:
    """The dataset as it was after a record or at a time; as it is, where `up_to` is None.

    Changes nothing and needs no lock.  A snapshot that is not whole is passed over for an older one, with a warning.

    Raises:
        JournalDamaged: the journal can't be trusted, or what is left of it does not make a dataset.
        StoreError: that moment is not kept, or has not come.
    """
    at = None if up_to is None else sequence_at(directory, up_to)
    snapshot = _base(directory, at)
    sequence, until = (snapshot.manifest.sequence, snapshot.manifest.until) if snapshot else (0, 0)
    net = NetChange()
    records = 0
    last = after = sequence if at is None else min(sequence, at)
    with JournalReader(directory, after) as reader:
        for record in reader:
            if at is None or record.sequence <= at:
                net.redo(record)
            elif record.sequence <= until:
                net.undo(record)
            else:
                break
            records += 1
            last = record.sequence
        _check_reach(reader, last, at, until)
        torn = reader.torn_bytes
    graphs = dict.fromkeys(snapshot.manifest.graphs if snapshot else (), True) | net.graphs
    named = tuple(graph for graph, is_there in graphs.items() if is_there)
    return Past(last if at is None else at, records, torn, named, snapshot, net)


def _check_reach(reader: JournalReader, last: int, at: int | None, until: int) -> None:
    """The records must reach to what the snapshot may hold, and to the moment asked for."""
    if at is not None and last == at < until:
        raise StoreError(f"there is no journal that leads back to record {at}")
    if last < until:
        raise reader.damaged(f"record {until}, which a snapshot may hold")
    if at is not None and last < at:
        raise StoreError(f"the journal ends with record {last}; record {at} has not come")


def _base(directory: Path, at: int | None) -> Snapshot | None:
    """The whole snapshot to start from; None is the empty dataset before record 1.

    A snapshot behind `at` is better than none: a dataset that began with a load was not empty before record 1, and
    snapshot 0 may be gone.
    """
    sequences = snapshot_sequences(directory)
    count = len(sequences) if at is None else bisect_right(sequences, at)
    for sequence in [*reversed(sequences[:count]), *sequences[count:]]:
        try:
            return Snapshot.checked(directory, sequence)
        except JournalDamaged as error:
            log.warning("snapshot %d is passed over: %s", sequence, error)
    firsts = first_sequences(directory)
    if 0 not in sequences and (not sequences or firsts[:1] == [1]):
        return None
    begin = f"the journal begins with record {firsts[0]}" if firsts else "there is no journal"
    raise JournalDamaged(str(directory / FOLDER), 0, f"a whole snapshot: {begin}")


@dataclass(frozen=True, slots=True)
class Recovered:
    """What the store holds now, and what it took; the torn bytes were left out."""

    sequence: int
    snapshot: int | None
    records: int
    seconds: float
    torn_bytes: int


def recover(directory: Path, store: pyoxigraph.Store, up_to: Moment | None = None) -> Recovered:
    """Fill `store`, which is empty, from the newest whole snapshot and the records behind it.

    `up_to` is a sequence number or a time with its zone; without it, everything that was appended is there.  Changes
    no file: `Journal.open` cuts a torn tail off.

    Raises:
        JournalDamaged: what is kept can't be trusted; the store may hold a part of it.
        StoreError: that moment is not kept, or the store failed.
    """
    began = time.perf_counter()
    found = past(directory, up_to)
    try:
        for plain, labeled in _ahead(map(by_blank_nodes, found.texts())):
            load_plain(store, plain)
            load_labeled(store, labeled)
        for graph in found.graphs:
            store.add_graph(read_graph(graph))
    except (SyntaxError, ValueError, OSError) as error:
        raise StoreError(f"the store could not be filled from the journal: {error}") from error
    return Recovered(
        sequence=found.sequence,
        snapshot=found.snapshot.manifest.sequence if found.snapshot is not None else None,
        records=found.records,
        seconds=time.perf_counter() - began,
        torn_bytes=found.torn_bytes,
    )


def _ahead(texts: Iterator[tuple[bytes, bytes]]) -> Iterator[tuple[bytes, bytes]]:
    """The same, the next one made ready on another thread while the store takes this one."""
    with ThreadPoolExecutor(1, "triplewire-recovery") as pool:
        coming = pool.submit(next, texts, None)
        while (text := coming.result()) is not None:
            coming = pool.submit(next, texts, None)
            yield text
