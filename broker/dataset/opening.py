"""Opening a data directory, which restores the dataset after a clean shutdown, a crash or a power loss.

The journal and its snapshots are the source of truth. An in-memory store is filled from them. An on-disk
store (`DIR/store`) is brought up to date, or rebuilt if it is too old or incomplete. Store files that arrive
without a journal are trusted as they are, and a snapshot of them is written first.

A broker also starts on a full disk, to answer queries and to prune the journal. Its dataset then begins in the state
that follows a failed write, and `DurableWriter` recovers it in the usual way.
"""

from __future__ import annotations

import contextlib
import logging
import time
from pathlib import Path

from triplewire.broker.config import JournalConfig, StoreConfig
from triplewire.broker.dataset.copies.copy_files import CopyFiles
from triplewire.broker.dataset.costs.churn import DeletedQuadTracker
from triplewire.broker.dataset.directory.engine_file import choose_engine, has_disk_store, remember_engine
from triplewire.broker.dataset.directory.epochs import JournalEpochHistory, forget_epochs, read_sequence_at_last_opening
from triplewire.broker.dataset.directory.own_files import (
    LOADING_FOLDER,
    check_no_foreign_files,
    check_store_folder,
    move_store,
    remove_store,
    remove_temporary_files,
)
from triplewire.broker.dataset.directory.quad_count import find_quad_count, read_counted_sequence
from triplewire.broker.dataset.directory.reserved_graphs import check_reserved_graphs
from triplewire.broker.dataset.disk.checkpoint_restore import settle_store_files
from triplewire.broker.dataset.disk.read_only_store import open_after_lack_of_space, open_instead_of_rebuilding
from triplewire.broker.dataset.disk.store_aside import AsideStores
from triplewire.broker.dataset.disk.store_encoding import open_migrated_store
from triplewire.broker.dataset.disk.store_files import (
    combine_records,
    complete_change,
    is_empty,
    open_store,
    read_journal_position,
    remove_journal_position_file,
    write_journal_position,
)
from triplewire.broker.dataset.durability.disk_engine import DiskStoreManager
from triplewire.broker.dataset.durability.persistence import PersistentStorage
from triplewire.broker.dataset.durability.shared_journal_queue import SharedJournalQueue
from triplewire.broker.dataset.writes.copying import copy_store
from triplewire.broker.errors import JournalDamaged, StoreError
from triplewire.broker.journal.directory_format import FORMAT_WITHOUT_FILE, check_format, record_format
from triplewire.broker.journal.journal import Journal
from triplewire.broker.journal.reader import JournalReader
from triplewire.broker.journal.receipts import read_checkpoint_sequence_number
from triplewire.broker.journal.recovery import check_is_readable, recover
from triplewire.broker.journal.segment import SEGMENTS_FOLDER, list_segment_start_sequences
from triplewire.broker.journal.snapshot import Snapshot, list_snapshot_sequence_numbers, snapshot_path
from triplewire.broker.journal.snapshot_writer import take_snapshot, write_snapshot_draft
from triplewire.broker.runtime.deletion_clock import ClockState, DeletionClock, load_clock_state, save_clock_state
from triplewire.broker.runtime.disk_space import is_out_of_space
from triplewire.broker.runtime.files import set_aside
from triplewire.broker.runtime.progress import log_progress
from triplewire.broker.sparql.oxigraph.store import OxigraphStore

from .dataset import Dataset

log = logging.getLogger("triplewire.broker.dataset")


def open_dataset(
    config: StoreConfig,
    journal_config: JournalConfig,
    clock: DeletionClock | None = None,
    *,
    allows_full_disk: bool = False,
    is_follower: bool = False,
) -> Dataset:
    """Open the dataset that the settings describe, with every update that was acknowledged before.

    With `allows_full_disk`, the dataset is opened even if it cannot be written for lack of space. The dataset of a
    follower or a broker on Kafka is empty until replication gives it a store.

    Raises:
        StoreError: Another process is using the directory, it has a newer format, or its files can't be used.
        JournalDamaged: The stored data can't be trusted.
    """
    clock = clock or DeletionClock()
    if journal_config.kafka or is_follower or not config.data:
        queue = SharedJournalQueue(clock) if journal_config.kafka else None
        copy_files = CopyFiles(Path(config.data)) if config.data else None
        return Dataset(OxigraphStore(), DeletedQuadTracker(0), None, queue, clock, copy_files=copy_files)
    directory = Path(config.data)
    check_is_readable(directory)
    check_no_foreign_files(directory)
    started_at = time.perf_counter()
    journal = Journal.open(directory, journal_config)
    try:
        check_format(directory)  # A newer broker may have started and stopped since the first check.
        remove_temporary_files(directory)
        settle_store_files(directory / "store")
        _resume_clock(clock, directory, journal)
        engine = choose_engine(config)
        is_on_disk = engine == "disk"
        if not is_on_disk and has_disk_store(directory):
            log.warning(
                "%s is unused with the memory engine; delete it once the broker has started", directory / "store"
            )
        is_state_certain = not is_on_disk or _is_disk_store_within_journal(directory, journal)
        position = read_journal_position(directory) if is_on_disk else None
        if position is not None and not position.is_consistent_with_journal:
            forget_epochs(directory)  # The store may keep deltas whose records are lost, which no follower would get.
        if is_on_disk and allows_full_disk:
            store, is_read_only = _restore_or_read_disk_store(directory, journal, journal_config, clock.read_s())
        else:
            restore_store = _restore_disk_store if is_on_disk else _restore_memory_store
            store = restore_store(directory, journal, journal_config, clock.read_s())
            is_read_only = False
        epochs = JournalEpochHistory.plan_new_epoch(directory, journal.last_sequence_number)
        _record_opening(directory, store, engine, epochs, allows_full_disk=allows_full_disk)
        continued_epoch_id = epochs.previous_epoch_id if is_state_certain else None
        quad_count = find_quad_count(journal, continued_epoch_id) if is_on_disk and is_state_certain else None
        if quad_count is None:
            with log_progress("counting the quads"):
                quad_count = len(store)
    except BaseException:
        journal.close()
        raise
    log.info(
        "opened %s: %d quads, record %d of the journal, in %.1f s%s",
        directory,
        quad_count,
        journal.last_sequence_number,
        time.perf_counter() - started_at,
        f"; {journal.incomplete_tail_bytes} bytes of a record that was never acknowledged were cut off"
        if journal.incomplete_tail_bytes
        else "",
    )
    flush_s = config.flush_s if is_on_disk else None
    storage = PersistentStorage(directory, journal, epochs, journal_config, flush_s, continued_epoch_id)
    dataset = Dataset(store, DeletedQuadTracker(quad_count), storage, deletion_clock=clock)
    if isinstance(dataset.disk_store_manager, DiskStoreManager):
        dataset.disk_store_manager.needs_reopening = is_read_only
    return dataset


def describe_missing_journal(directory: Path) -> str:
    """Describe a journal that is gone although other files show that it had records, or return an empty string."""
    sequence = max(read_sequence_at_last_opening(directory), read_checkpoint_sequence_number(directory) or 0)
    if (
        not sequence
        or list_segment_start_sequences(directory)
        or sequence <= max(list_snapshot_sequence_numbers(directory), default=0)
        or has_disk_store(directory)
    ):
        return ""
    return f"{directory / SEGMENTS_FOLDER} is missing or empty, but had records up to number {sequence} at least"


def _record_opening(
    directory: Path, store: OxigraphStore, engine: str, epochs: JournalEpochHistory, *, allows_full_disk: bool
) -> None:
    """Persist the format, the engine and the new epoch. Raise `StoreError` if the dataset must not be served."""
    if check_format(directory) == FORMAT_WITHOUT_FILE:
        check_reserved_graphs(store, directory)  # before the format is recorded, so that each attempt checks again
    try:
        epochs.save(directory)
        record_format(directory)
        remember_engine(directory, engine)
    except (StoreError, OSError) as error:
        if not (allows_full_disk and is_out_of_space(error)):
            raise


def _resume_clock(clock: DeletionClock, directory: Path, journal: Journal) -> None:
    """Continue with the saved state of the clock, or else from the last write, as in a backup."""
    if (state := load_clock_state(directory)) is not None:
        clock.resume(state)
        return
    written_at_ms = journal.last_record_time_ms
    for sequence in list_snapshot_sequence_numbers(directory)[-1:]:
        with contextlib.suppress(JournalDamaged):
            written_at_ms = max(written_at_ms, Snapshot.open(directory, sequence).manifest.time_ms)
    if written_at_ms:
        clock.resume(ClockState(written_at_ms / 1000))
    save_clock_state(directory, clock)  # before a record gets a time that may be wrong


def _is_disk_store_within_journal(directory: Path, journal: Journal) -> bool:
    """Check whether the on-disk store is known to have nothing that the journal and its snapshots lack."""
    position = read_journal_position(directory)
    return (
        position is not None
        and position.is_consistent_with_journal
        and position.sequence <= journal.last_sequence_number
        and _has_journal_records_or_snapshots(directory, journal)
    )


def _has_journal_records_or_snapshots(directory: Path, journal: Journal) -> bool:
    return journal.last_sequence_number > 0 or bool(list_snapshot_sequence_numbers(directory))


def _restore_memory_store(directory: Path, journal: Journal, config: JournalConfig, now: float) -> OxigraphStore:
    path = directory / "store"
    if not _has_journal_records_or_snapshots(directory, journal) and path.is_dir():
        log.info("store at %s has no journal; reading it into memory", path)
        store = copy_store(open_store(path), lambda _: None)
        if len(store):
            take_snapshot(journal, store, config, now)
        return store
    store = OxigraphStore()
    recover(directory, store)
    return store


def _restore_or_read_disk_store(
    directory: Path, journal: Journal, config: JournalConfig, now: float
) -> tuple[OxigraphStore, bool]:
    """Return the on-disk store, and whether it is read-only because the disk has no space."""
    if _has_journal_records_or_snapshots(directory, journal):
        store = open_instead_of_rebuilding(directory)
        if store is not None:
            return store, True
    try:
        return _restore_disk_store(directory, journal, config, now), False
    except (StoreError, OSError) as error:
        if not is_out_of_space(error):
            raise
        write_error = str(error)
    # This is outside `except` because the exception refers to the store, which keeps its files open.
    return open_after_lack_of_space(directory, journal, write_error), True


def _restore_disk_store(directory: Path, journal: Journal, config: JournalConfig, now: float) -> OxigraphStore:
    path = directory / "store"
    position = read_journal_position(directory)
    if not _has_journal_records_or_snapshots(directory, journal) and (position is None or position.sequence == 0):
        remove_journal_position_file(directory)
        store = open_migrated_store(directory)
        if not is_empty(store):
            take_snapshot(journal, store, config, now)
        write_journal_position(directory, journal.last_sequence_number)
        return store
    if position is None or not (path / "CURRENT").exists() or position.sequence < journal.first_sequence_number - 1:
        return _rebuild_disk_store(directory, path, journal)
    if position.sequence > journal.last_sequence_number:
        return _restart_journal_from_store(directory, position.sequence, journal)
    # The first load writes a snapshot and no record. If the memory engine made it, position 0 does not include it.
    if position.sequence == 0 and list_snapshot_sequence_numbers(directory) and is_empty(open_store(path)):
        return _rebuild_disk_store(directory, path, journal)
    store = open_migrated_store(directory)
    record_count = journal.last_sequence_number - position.sequence
    with (
        JournalReader(directory, position.sequence) as reader,
        log_progress("replaying the journal", "records", record_count) as progress,
    ):
        complete_change(store, combine_records(progress.track(reader)))
    if not position.is_consistent_with_journal:
        # The machine lost power, so the store may have deltas that the journal lost. The store's content prevails.
        with log_progress("writing a snapshot"):
            take_snapshot(journal, store, config, now, store_may_differ=True)
    return store


def _restart_journal_from_store(directory: Path, sequence: int, journal: Journal) -> OxigraphStore:
    """Open an on-disk store that is ahead of its journal, snapshot it, and start an empty journal from there.

    This happens if the end of the old journal was lost or set aside.
    """
    log.warning(
        "the store is at record %d but its journal ends at %d; continuing from the store",
        sequence,
        journal.last_sequence_number,
    )
    store = open_migrated_store(directory)
    with log_progress("writing a snapshot"):
        draft = write_snapshot_draft(directory, store, sequence)
    draft.publish(sequence, max(int(time.time() * 1000), journal.last_record_time_ms))
    for snapshot_sequence in list_snapshot_sequence_numbers(directory):
        if snapshot_sequence != sequence:
            set_aside(snapshot_path(directory, snapshot_sequence))  # with the segments, for which it is the base
    journal.restart_empty_after_snapshot(sequence)
    return store


def _rebuild_disk_store(directory: Path, path: Path, journal: Journal) -> OxigraphStore:
    """Build a new store beside the old one, which stays until the journal has proved to be complete and to fit."""
    log.info("store at %s does not match the journal; rebuilding it, which needs room for a second store", path)
    draft = directory / LOADING_FOLDER
    check_store_folder(draft)
    try:
        sequence = _fill_from_journal(directory, draft)
        if sequence < max(read_counted_sequence(directory), read_sequence_at_last_opening(directory)):
            AsideStores(path).move_in(path)  # The journal has lost records that the old store may have.
        remove_journal_position_file(directory)
        move_store(draft, path)
    finally:
        remove_store(draft)
    write_journal_position(directory, min(sequence, journal.last_sequence_number))
    return open_store(path)


def _fill_from_journal(directory: Path, path: Path) -> int:
    """Write the journal's dataset into a new store, close that store, and return the number of its last record."""
    store = open_store(path)
    sequence = recover(directory, store, is_on_disk=True).last_sequence_number
    with log_progress("merging the store's files"):
        store.optimize()
    store.flush()
    return sequence
