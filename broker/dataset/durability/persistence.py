"""The durability of a dataset that has a data directory: journaled writes, snapshots, and recovery from disk failures.

A delta goes into the journal first and into the store second. If the store rejects the delta, its record is removed
from the journal again, so a write is all or nothing.

A large insertion into memory goes the other way round. It may turn out not to fit, and a kill before its record has
been removed would then leave a journal that no start can replay.
"""

from __future__ import annotations

import logging
import shutil
import time
from dataclasses import dataclass
from pathlib import Path

from triplewire.broker.config import JournalConfig
from triplewire.broker.dataset.current_store import OxigraphStoreHolder
from triplewire.broker.dataset.directory.epochs import JournalEpochHistory
from triplewire.broker.dataset.directory.quad_count import QuadCount
from triplewire.broker.errors import JournalDamaged, StoreError
from triplewire.broker.journal.journal import Journal
from triplewire.broker.journal.segment import MAX_SEQUENCE_NUMBER
from triplewire.broker.journal.snapshot import Snapshot, list_snapshot_sequence_numbers
from triplewire.broker.journal.snapshot_writer import prune, take_snapshot
from triplewire.broker.model import QuadDelta
from triplewire.broker.runtime.deletion_clock import DeletionClock

from .disk_engine import DiskStoreManager

log = logging.getLogger("triplewire.broker.dataset")

# After a failure, a trial write of this size shows whether the disk has space again.
_DISK_SPACE_PROBE_BYTES = 1024 * 1024
# A sync that is this much overdue is stuck, not merely queued.
_MAX_FSYNC_OVERDUE_S = 5.0
# A clock that is this far behind the last record is wrong, not merely being adjusted.
_MAX_CLOCK_BEHIND_JOURNAL_S = 5.0
_SOLE_SNAPSHOT_CHECK_INTERVAL_S = 86_400.0
# A start replays less than this in a twentieth of a second.
MIN_JOURNAL_BYTES_FOR_SNAPSHOT_AT_STOP = 4 * 1024 * 1024
# Replaying this much of the journal takes about as long as writing one quad to a snapshot.
_JOURNAL_BYTES_PER_SNAPSHOT_QUAD = 100


@dataclass(frozen=True, slots=True)
class PersistentStorage:
    """The data directory of a persistent dataset, with its journal.

    `flush_interval_s` is the interval between flushes of an on-disk store, or None if the store is in memory.
    `continued_epoch_id` is the previous epoch, if the dataset is certainly a state that it had in that epoch.
    """

    directory: Path
    journal: Journal
    journal_epochs: JournalEpochHistory
    config: JournalConfig
    flush_interval_s: float | None = None
    continued_epoch_id: str | None = None

    def free_bytes(self) -> int | None:
        """Return the free space on the directory's disk, or None if the system does not report it."""
        try:
            return shutil.disk_usage(self.directory).free
        except OSError:
            return None


class DurableWriter:
    """Writer of a dataset's journal and snapshots, which also recovers them after a disk failure."""

    def __init__(
        self, store_holder: OxigraphStoreHolder, storage: PersistentStorage, quad_count: int, clock: DeletionClock
    ) -> None:
        self._store_holder = store_holder
        self._deletion_clock = clock
        self.storage = storage
        self._journal = storage.journal
        count = QuadCount(storage.journal_epochs.current_epoch_id, storage.journal.last_sequence_number, quad_count)
        self.disk_store_manager = (
            None
            if storage.flush_interval_s is None
            else DiskStoreManager(store_holder, storage.directory, storage.journal, count)
        )
        self._last_write_error_message = ""  # why the last update could not be written
        self._unreported_loss = ""
        self._must_replace_journal_files = False
        self._snapshot_checked_at_s = clock.read_s()

    def write(self, delta: QuadDelta, client: str) -> int:
        """Write a delta to the journal and the store, and return its sequence number. The caller holds `write_lock`.

        Raises:
            MalformedRequest, RequestTooLarge, StoreError: The delta can't be written. Nothing has changed.
        """
        journal = self._journal
        try:
            self.storage.journal_epochs.save(self.storage.directory)
            # A reverted insertion leaves dead quads, so a failing disk must refuse the next one first.
            if self._store_holder.may_refuse_midway(delta) and not self.has_write_failure:
                self._write_store_first(delta, client)
            else:
                self._write_journal_first(delta, client)
            journal.commit_last_record()
            if self.disk_store_manager is not None:
                self.disk_store_manager.count_committed_quads(delta)
        except StoreError as error:
            self._last_write_error_message = error.description
            raise
        self._last_write_error_message = ""
        return journal.last_sequence_number

    def _write_journal_first(self, delta: QuadDelta, client: str) -> None:
        self._journal.append(delta, client, time.time())
        try:
            if self._store_holder.needs_batches(delta):
                self._journal.sync()  # otherwise a power loss could leave a part in the store that nothing completes
            if self.disk_store_manager is None:
                self._store_holder.apply_delta(delta)
            else:
                self.disk_store_manager.write(delta)
        except BaseException:  # includes a panic inside Oxigraph
            self._journal.undo_last_record()
            raise

    def _write_store_first(self, delta: QuadDelta, client: str) -> None:
        self._store_holder.apply_delta(delta)
        try:
            self._journal.append(delta, client, time.time())
        except BaseException:
            self._store_holder.revert_delta(delta)
            raise

    @property
    def has_write_failure(self) -> bool:
        """Whether the last update could not be written, or the next update is bound to fail."""
        needs_reopening = self.disk_store_manager is not None and self.disk_store_manager.needs_reopening
        has_error = bool(self._last_write_error_message or self._journal.write_error_message)
        return has_error or needs_reopening or not self.storage.journal_epochs.is_saved

    @property
    def is_directory_in_doubt(self) -> bool:
        """Whether files were lost and are not restored yet, so that the directory may be another broker's."""
        return self._must_replace_journal_files

    def recover_from_write_failure(self) -> None:
        """Try to make the journal and the store writable again. `has_write_failure` shows the outcome."""
        try:
            if self._journal.write_error_message:
                self._restart_journal()
            with self._store_holder.store_lock, self._store_holder.write_lock:
                self.storage.journal_epochs.save(self.storage.directory)
                self._journal.check_free_space(_DISK_SPACE_PROBE_BYTES)
                if self.disk_store_manager is not None and self.disk_store_manager.needs_reopening:
                    self.disk_store_manager.reopen()
        except StoreError as error:
            self._last_write_error_message = error.description
        else:
            self._last_write_error_message = ""

    def _restart_journal(self) -> None:
        """Write a snapshot and start a new segment, because a failed journal's content on disk is unknown."""
        current, journal = self._store_holder, self._journal
        if self._must_replace_journal_files:
            journal.restore_lock()
        with current.store_lock:  # waits for the write in progress; the failed journal accepts no others
            sequence = journal.committed_sequence_number
        draft = current.write_snapshot_draft(self.storage.directory, current.require_store(), sequence)
        try:
            draft.publish(sequence, max(int(time.time() * 1000), journal.last_record_time_ms))
        except StoreError:
            draft.discard()
            raise
        with current.write_lock:
            if self._must_replace_journal_files:
                try:
                    journal.rely_on_new_snapshot(sequence)
                except OSError as error:
                    raise StoreError(f"the journal's old files cannot be set aside: {error}") from error
                self._must_replace_journal_files = False
            journal.resume_after_failure()
        log.warning("the journal continues after a snapshot of record %d", sequence)

    def may_have_lost_files(self) -> bool:
        """Return whether `restore_lost_files` may have work. This does not wait for maintenance tasks."""
        try:
            self._unreported_loss = self._journal.restore_lock() or self._unreported_loss
        except StoreError:
            return True
        disk = self.disk_store_manager
        if self._unreported_loss or (disk is not None and disk.describe_loss()):
            return True
        if self._journal.find_loss() is None:
            return False
        with self._store_holder.write_lock:  # an append during the first check looks like a changed segment
            return self._journal.find_loss() is not None

    def restore_lost_files(self) -> str:
        """Save the dataset again if files were deleted or replaced, and describe them. No other task may be running.

        If the next start would lack updates, new ones are refused until a snapshot has been written.

        Raises:
            StoreError, OSError: The dataset cannot be saved at the moment.
        """
        journal = self._journal
        try:
            self._unreported_loss = journal.restore_lock() or self._unreported_loss
        except StoreError as error:
            with self._store_holder.write_lock:
                self._refuse_writes_until_saved(error.description)
            raise
        with self._store_holder.write_lock:
            if self.disk_store_manager is not None and (description := self.disk_store_manager.describe_loss()):
                self._unreported_loss = self._unreported_loss or description
                self.disk_store_manager.needs_reopening = True
            if (loss := journal.find_loss()) is not None:
                self._unreported_loss = self._unreported_loss or loss.description
                if loss.endangers_dataset or self._must_replace_journal_files:
                    self._refuse_writes_until_saved(loss.description)
                else:
                    journal.forget_lost_segments()
        if self._unreported_loss and self.has_write_failure:
            self.recover_from_write_failure()
            if self.has_write_failure:
                raise StoreError(
                    f"{self._unreported_loss}, and the dataset cannot be saved: {self._last_write_error_message}; "
                    "do not stop the broker before you have corrected that, or made a dump"
                )
        description = self._unreported_loss
        self._unreported_loss = ""
        return description

    def _refuse_writes_until_saved(self, loss: str) -> None:
        self._unreported_loss = self._unreported_loss or loss
        self._must_replace_journal_files = True
        self._journal.block_appending(f"{loss}; updates are refused until the dataset has been saved again")

    def flush_store(self) -> None:
        """Make the files of an on-disk store durable. Do nothing for an in-memory store."""
        if self.disk_store_manager is not None:
            self.disk_store_manager.flush()

    def write_snapshot(self) -> int:
        """Write a snapshot, delete the journal segments that it makes obsolete, and return its sequence number."""
        self.flush_store()  # the store's files must have every record that the journal is about to delete
        current = self._store_holder
        config = self.storage.config
        snapshot = take_snapshot(
            self._journal, current.require_store(), config, self._deletion_clock.read_s(), current.write_snapshot_draft
        )
        return snapshot.manifest.sequence

    def prune_journal(self) -> None:
        """Delete the files that the settings do not keep. This needs neither updates nor free space.

        Raises:
            JournalDamaged: The newest snapshot is damaged. A new one is now due.
            StoreError, OSError: A file cannot be written or deleted.
        """
        disk = self.disk_store_manager
        last_deletable = MAX_SEQUENCE_NUMBER if disk is None else disk.read_durable_sequence_number()
        try:
            prune(self._journal, self.storage.config, self._deletion_clock.read_s(), last_deletable)
            self._check_sole_snapshot()
        except JournalDamaged:
            self._journal.require_snapshot()
            raise
        with self._store_holder.write_lock:
            if not self.has_write_failure:
                self._journal.prepare_pruning_by_age(self._deletion_clock.read_s())

    def _check_sole_snapshot(self) -> None:
        """Verify a snapshot without a spare once a day, because an idle site relies on it for good."""
        now_s = self._deletion_clock.read_s()
        if now_s < self._snapshot_checked_at_s + _SOLE_SNAPSHOT_CHECK_INTERVAL_S:
            return
        sequences = list_snapshot_sequence_numbers(self.storage.directory)
        if len(sequences) == 1:
            Snapshot.open_verified(self.storage.directory, sequences[0])
        self._snapshot_checked_at_s = now_s

    def list_health_problems(self) -> dict[str, str]:
        """Return a description of each current durability problem, by its name in the health report."""
        journal = self._journal
        config = self.storage.config
        problems = {}
        if self.has_write_failure:
            problems["updates"] = (
                self._last_write_error_message or journal.write_error_message or "the store is not writable yet"
            )
        unsynced_s = journal.unsynced_duration_s
        if config.fsync != "never" and unsynced_s > config.fsync_s + _MAX_FSYNC_OVERDUE_S:
            problems["syncing"] = f"a power loss would lose updates that were written {unsynced_s:.0f} s ago"
        clock_lag_s = journal.last_record_time_ms / 1000 - time.time()
        if clock_lag_s > _MAX_CLOCK_BEHIND_JOURNAL_S:
            problems["clock"] = (
                f"the clock is {clock_lag_s:.0f} s behind the journal's last record; "
                "new records get that record's time until the clock catches up"
            )
        return problems

    def write_snapshot_before_stop(self, quad_count: int) -> None:
        """Write a snapshot if that takes less time than the next start would need to replay the journal.

        A large dataset therefore stops at once, because its regular snapshots are as frequent. So does an on-disk
        store, which replays nothing after a clean stop. A failure loses nothing, and is only logged.
        """
        journal, store = self._journal, self._store_holder.store
        min_bytes = max(MIN_JOURNAL_BYTES_FOR_SNAPSHOT_AT_STOP, quad_count * _JOURNAL_BYTES_PER_SNAPSHOT_QUAD)
        if (
            store is None
            or self.disk_store_manager is not None
            or self.has_write_failure
            or self._store_holder.store_lock.locked()  # a request hangs
            or journal.statistics().bytes_since_snapshot < min_bytes
        ):
            return
        try:
            journal.sync()  # the process may be killed for taking too long
            # Retention runs too, because a broker that is restarted often would never get to a regular snapshot.
            take_snapshot(journal, store, self.storage.config, self._deletion_clock.read_s())
        except (StoreError, OSError) as error:
            log.warning("the next start will replay the journal: %s", error)

    def close(self) -> None:
        """Make all writes durable, and close the store's files and the journal."""
        try:
            # A failed store needs no flush, because the journal has every record that it lacks.
            has_store_failed = self.disk_store_manager is not None and self.disk_store_manager.needs_reopening
            if self._store_holder.store is not None and not has_store_failed:
                self.flush_store()
        finally:
            # Oxigraph has no `close`: the files close with the last reference.
            self._store_holder.store = None
            self._journal.close()
            if self.disk_store_manager is not None:
                self.disk_store_manager.record_clean_shutdown()
