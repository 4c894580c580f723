"""Writing of snapshots from a store that is being updated, and deletion of the files that become obsolete."""

from __future__ import annotations

import hashlib
import shutil
import time
import zlib
from bisect import bisect_right
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, replace
from pathlib import Path

from pyoxigraph import BlankNode, NamedNode, RdfFormat

from triplewire.broker.config import JournalConfig
from triplewire.broker.errors import JournalDamaged, StoreError
from triplewire.broker.runtime.files import fsync_folder, set_aside, write_and_fsync
from triplewire.broker.sparql.oxigraph.store import OxigraphStore

from .journal import Journal
from .quad_lines import format_graph_name
from .snapshot import (
    GZIP_WBITS,
    MANIFEST_NAME,
    SNAPSHOT_DRAFT_GLOB,
    SNAPSHOTS_FOLDER,
    Snapshot,
    SnapshotManifest,
    SnapshotPartFile,
    list_snapshot_sequence_numbers,
    remove_snapshot,
    snapshot_path,
)

# A part is loaded in one call, so it must be large enough for the loader's speed and small enough for memory.
_UNCOMPRESSED_BYTES_PER_PART_FILE = 16 * 1024 * 1024
# Oxigraph writes 8 KiB at a time. Processing each such write in Python would hold up the other threads.
_COMPRESSION_BUFFER_BYTES = 1024 * 1024
_GZIP_LEVEL = 1
_RECORD_COMMIT_TIMEOUT_S = 60.0


@dataclass(frozen=True, slots=True)
class SnapshotDraft:
    """A snapshot whose data files are written, but which readers ignore because it has no manifest yet."""

    data_directory: Path
    path: Path
    sequence_number: int
    graph_names: tuple[str, ...]
    part_files: tuple[SnapshotPartFile, ...]

    @property
    def quad_count(self) -> int:
        """The number of lines in all data files."""
        return sum(part.quads for part in self.part_files)

    def read_lines(self, part: SnapshotPartFile) -> list[bytes]:
        """Return the lines of a data file, with their line ends. Raise `StoreError` if it cannot be read."""
        with _translate_errors(self.path):
            return zlib.decompress((self.path / part.name).read_bytes(), GZIP_WBITS).splitlines(keepends=True)

    def filter_lines(self, is_kept: Callable[[bytes], bool]) -> SnapshotDraft:
        """Remove lines from the data files, and return the draft that replaces this one. Raises `StoreError`."""
        parts = []
        for part in self.part_files:
            lines = list(filter(is_kept, self.read_lines(part)))
            if len(lines) == part.quads:
                parts.append(part)
                continue
            with _translate_errors(self.path):
                (self.path / part.name).unlink()
            if lines:
                data = zlib.compress(b"".join(lines), _GZIP_LEVEL, GZIP_WBITS)
                parts.append(_write_part_file(self.path / part.name, data, len(lines)))
        return replace(self, part_files=tuple(parts))

    def publish(self, until: int, time_ms: int) -> Snapshot:
        """Write the manifest and move the draft to its final name, replacing a snapshot with the same number.

        Raises:
            StoreError: The snapshot cannot be written.
        """
        manifest = SnapshotManifest(
            sequence=self.sequence_number,
            until=until,
            time_ms=time_ms,
            quads=self.quad_count,
            graphs=self.graph_names,
            parts=self.part_files,
        )
        path = snapshot_path(self.data_directory, self.sequence_number)
        with _translate_errors(path):
            write_and_fsync(self.path / MANIFEST_NAME, manifest.encode())
            fsync_folder(self.path)
            replaced_path = set_aside(path) if path.exists() else None  # It may be the only snapshot.
            self.path.rename(path)
            fsync_folder(path.parent)
        if replaced_path is not None:
            shutil.rmtree(replaced_path, ignore_errors=True)
        return Snapshot(path, manifest)

    def discard(self) -> None:
        """Delete the draft's files."""
        shutil.rmtree(self.path, ignore_errors=True)


def write_snapshot_draft(
    directory: Path, store: OxigraphStore, sequence: int, check_canceled: Callable[[], None] = lambda: None
) -> SnapshotDraft:
    """Write the data files of a snapshot of `store`, which holds every record up to `sequence`, but no manifest.

    `check_canceled` is called for each block of quads, and can end the work by raising `StoreError`.

    Raises:
        StoreError: The draft cannot be written. No files are left behind.
    """
    writer = SnapshotDraftWriter(directory, sequence, check_canceled)
    try:
        with _translate_errors(writer.path):
            graphs = list(store.named_graphs())
            store.dump(writer, format=RdfFormat.N_QUADS)  # type: ignore[arg-type]  # Oxigraph needs only write() and flush()
        return writer.finish(graphs)
    except StoreError:
        writer.discard()
        raise


class SnapshotDraftWriter:
    """A file-like object that splits N-Quads at line ends into the gzipped files of a new draft.

    It replaces any other draft. Its methods raise `StoreError` if a file cannot be written.
    """

    def __init__(self, directory: Path, sequence: int, check_canceled: Callable[[], None] = lambda: None) -> None:
        folder = directory / SNAPSHOTS_FOLDER
        self.path = folder / f"{sequence:020}.draft"
        self._directory = directory
        self._sequence = sequence
        self._check_canceled = check_canceled
        self._written_parts: list[SnapshotPartFile] = []
        self._uncompressed_chunks: list[bytes] = []
        self._buffered_byte_count = 0
        self._compressed_chunks: list[bytes] = []
        self._uncompressed_part_bytes = 0
        self._quad_count = 0
        self._compressor = zlib.compressobj(_GZIP_LEVEL, zlib.DEFLATED, GZIP_WBITS)
        with _translate_errors(self.path):
            folder.mkdir(parents=True, exist_ok=True)
            for stale_draft in folder.glob(SNAPSHOT_DRAFT_GLOB):
                shutil.rmtree(stale_draft)
            self.path.mkdir()

    def write(self, data: bytes) -> int:
        """Buffer `data`, and compress the buffer once it holds a full block."""
        self._uncompressed_chunks.append(data)
        self._buffered_byte_count += len(data)
        if self._buffered_byte_count >= _COMPRESSION_BUFFER_BYTES:
            self._compress_buffer()
        return len(data)

    def flush(self) -> None:
        """Do nothing, because each snapshot file is written only when it is complete."""

    def finish(self, named_graphs: Iterable[NamedNode | BlankNode]) -> SnapshotDraft:
        """Write the remaining buffered quads as the last data file, and return the draft."""
        self._compress_buffer()
        if self._uncompressed_part_bytes:
            self._write_part()
        graphs = tuple(sorted(map(format_graph_name, named_graphs)))
        return SnapshotDraft(self._directory, self.path, self._sequence, graphs, tuple(self._written_parts))

    def discard(self) -> None:
        """Delete the files of the draft, unless it is published."""
        shutil.rmtree(self.path, ignore_errors=True)

    def _compress_buffer(self) -> None:
        self._check_canceled()
        text = b"".join(self._uncompressed_chunks)
        is_full = self._uncompressed_part_bytes + len(text) >= _UNCOMPRESSED_BYTES_PER_PART_FILE
        end = text.rfind(b"\n") + 1 if is_full else 0
        block, remainder = (text[:end], text[end:]) if end else (text, b"")
        self._uncompressed_chunks = [remainder]
        self._buffered_byte_count = len(remainder)
        self._compressed_chunks.append(self._compressor.compress(block))
        self._uncompressed_part_bytes += len(block)
        self._quad_count += block.count(b"\n")
        if end:
            self._write_part()

    def _write_part(self) -> None:
        self._compressed_chunks.append(self._compressor.flush())
        data = b"".join(self._compressed_chunks)
        path = self.path / f"part-{len(self._written_parts):05}.nq.gz"
        self._written_parts.append(_write_part_file(path, data, self._quad_count))
        self._compressed_chunks.clear()
        self._uncompressed_part_bytes = self._quad_count = 0
        self._compressor = zlib.compressobj(_GZIP_LEVEL, zlib.DEFLATED, GZIP_WBITS)


def _write_part_file(path: Path, data: bytes, quad_count: int) -> SnapshotPartFile:
    with _translate_errors(path.parent):
        write_and_fsync(path, data)
    return SnapshotPartFile(path.name, len(data), hashlib.sha256(data).hexdigest(), quad_count)


@contextmanager
def _translate_errors(path: Path) -> Iterator[None]:
    try:
        yield
    except OSError as error:
        raise StoreError(f"a snapshot can't be written: {error} ({path})") from error


def take_snapshot(
    journal: Journal,
    store: OxigraphStore,
    config: JournalConfig,
    now: float,
    create_draft: Callable[[Path, OxigraphStore, int], SnapshotDraft] = write_snapshot_draft,
    *,
    store_may_differ: bool = False,
) -> Snapshot:
    """Write a snapshot, then delete the oldest snapshots and the segments that are no longer needed.

    Updates continue meanwhile. Run only one call at a time, on any thread except the writer's. `create_draft` is
    `write_snapshot_draft` or an equivalent function. An intact snapshot of the last record is kept, unless the
    `store_may_differ` from the journal.

    Raises:
        StoreError: The snapshot cannot be written. The existing snapshots and segments are unchanged.
    """
    appended_bytes = journal.appended_bytes
    sequence = journal.committed_sequence_number
    try:
        snapshot = None if store_may_differ else Snapshot.open_verified(journal.directory, sequence)
    except JournalDamaged:  # no intact snapshot with this number exists yet
        snapshot = None
    snapshot = snapshot or _publish_draft(journal, create_draft(journal.directory, store, sequence), now)
    for old_sequence in _list_surplus_snapshots(journal, config, now):
        remove_snapshot(journal.directory, old_sequence)
    journal.mark_snapshot_taken(appended_bytes, snapshot.manifest.quads)
    journal.apply_retention(now)
    return snapshot


def prune(journal: Journal, config: JournalConfig, now: float, last_deletable: int) -> None:
    """Delete the snapshots and segments that the settings do not keep, without writing anything.

    The records after `last_deletable` are always kept. This function must not run concurrently with `take_snapshot`.

    Raises:
        JournalDamaged: The newest snapshot is damaged, so that the older files are needed. Nothing was deleted.
        OSError: A file cannot be deleted.
    """
    directory = journal.directory
    surplus = _list_surplus_snapshots(journal, config, now)
    if not (surplus or journal.count_deletable_segments(now, last_deletable)):
        return
    Snapshot.open_verified(directory, max(list_snapshot_sequence_numbers(directory), default=0))
    for sequence in surplus:
        remove_snapshot(directory, sequence)
    journal.apply_retention(now, last_deletable)


def _list_surplus_snapshots(journal: Journal, config: JournalConfig, now: float) -> list[int]:
    """Return the snapshots beyond `snapshots_kept`, and those that only expired records separate from a newer one."""
    sequences = list_snapshot_sequence_numbers(journal.directory)
    expired_count = bisect_right(sequences, journal.find_last_expired_record(now))
    return sequences[: max(len(sequences) - max(config.snapshots_kept, 1), expired_count - 1, 0)]


def _publish_draft(journal: Journal, draft: SnapshotDraft, now: float) -> Snapshot:
    try:
        until = _wait_for_last_record_in_snapshot(journal)
        journal.sync()  # every record that the snapshot may contain must be durable in the journal
        return draft.publish(until, max(int(now * 1000), journal.last_record_time_ms))
    except StoreError:
        draft.discard()
        raise


def _wait_for_last_record_in_snapshot(journal: Journal) -> int:
    """Return the last sequence number that a new snapshot may hold, once that record is committed or undone."""
    until = journal.last_sequence_number
    deadline = time.monotonic() + _RECORD_COMMIT_TIMEOUT_S
    while journal.committed_sequence_number < until <= journal.last_sequence_number:
        if time.monotonic() > deadline:
            raise StoreError(
                f"record {until} of the journal was not committed within {_RECORD_COMMIT_TIMEOUT_S:.0f} s; "
                "no snapshot is made"
            )
        time.sleep(0.001)
    return min(until, journal.committed_sequence_number)
