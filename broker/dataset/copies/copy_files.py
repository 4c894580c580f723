"""The files in which a follower or a broker on Kafka keeps its copy of the dataset, with the evidence of what they are.

::

    DIR/journal-copy/store/        the Oxigraph store
    DIR/journal-copy/checkpoint    the records that the store certainly has
    DIR/journal-copy/mark          the watermark: the last record that the store may have, and the last confirmed one
    DIR/journal-copy/store.json    the position file, which tells whether the system went down (disk/store_files.py)
    DIR/journal-copy.N.aside/      an earlier store, which may have records that the journal has lost

Theory of operation. The store gets each record at once, but is flushed only now and then. After a kill, it therefore
has all records up to the *checkpoint*, and any part of the later ones, up to the *watermark*. The watermark is written
before the store. It has a *witness*, by which the journal's owner can tell whether it still has exactly those records:
an epoch of the leader, or a checksum of the records in Kafka. If so, replaying the records from the checkpoint to at
least the watermark yields a state of the journal, whatever part of them the store had. Otherwise the store must be
replaced.

The files can be the last copy of the dataset. So a replaced store is deleted only if the journal is known to have the
last *confirmed* record, and is otherwise set aside. Only a writer on Kafka marks records that are not confirmed
yet. A running broker that loads a new snapshot sets its store aside by the same rule, if the new dataset lacks any of
its triples. Records that Kafka has pruned are compared only by their numbers.

A start on a full disk cannot replay anything. It opens the store read-only, and serves it if it is exactly the state
after one of the marked records (whole_state.py).

A watermark is not synced, because that would delay each record. If the system goes down, the store can thus be ahead of
the watermark. Only its witness is then reliable, and only if it was written with `sync`.

A rollback, or a difference to a new snapshot, changes the store without a record. It starts a new *revision*, which is
a random name in the watermark. A checkpoint counts only if it names the same revision, so even one that is being
written meanwhile cannot vouch for the changed store.
"""

from __future__ import annotations

import contextlib
import gc
import gzip
import json
import os
import secrets
import shutil
import threading
from collections.abc import Iterator
from dataclasses import asdict, replace
from pathlib import Path

from triplewire.broker.dataset.directory.own_files import check_no_foreign_files, remove_temporary_files
from triplewire.broker.dataset.disk.checkpoint_restore import settle_store_files
from triplewire.broker.dataset.disk.store_aside import AsideStores
from triplewire.broker.dataset.disk.store_draft import DRAFT_PREFIX
from triplewire.broker.dataset.disk.store_encoding import open_migrated_store
from triplewire.broker.dataset.disk.store_files import (
    open_store,
    read_journal_position,
    remove_journal_position_file,
    revoke_clean_shutdown,
    write_journal_position,
)
from triplewire.broker.dataset.disk.store_inventory import StoreInventory
from triplewire.broker.errors import StoreError
from triplewire.broker.journal.copy_folder import COPY_FOLDER, check_may_hold_copy
from triplewire.broker.journal.directory_format import check_format, record_format
from triplewire.broker.journal.lock import DirectoryLock
from triplewire.broker.readers.store_copies import READER_STORE_COPIES_FOLDER, mark_checkpoint_as_kept
from triplewire.broker.runtime.disk_space import is_out_of_space
from triplewire.broker.runtime.file_guard import describe_file_loss
from triplewire.broker.runtime.files import fsync_descriptor, fsync_folder, write_atomically
from triplewire.broker.sparql.oxigraph.store import OxigraphStore

from .copy_evidence import (
    NO_SEQUENCE,
    CopyCheckpoint,
    CopyEvidence,
    CopyWatermark,
    UnprovenCopy,
    blame_content,
    blame_files,
)
from .saved_copy import SavedCopy

_FORMAT_VERSION = 1


class CopyFiles:
    """The folder `journal-copy` of a data directory, which is locked until `close`. Any thread may call the methods.

    Unless its docstring says otherwise, a method raises `StoreError` if the disk fails.

    Attributes:
        checkpoint_revision: The revision of the last checkpoint that this run has written, or an empty string.
        aside_stores: The earlier stores that were kept.
    """

    def __init__(self, directory: Path) -> None:
        """Lock the directory. Raise `StoreError` if it is in use, is not writable, or has a dataset of its own."""
        self.path = directory / COPY_FOLDER
        self.store_path = self.path / "store"
        self.checkpoint_revision = ""
        self.aside_stores = AsideStores(self.path)
        self._watermark = CopyWatermark(secrets.token_hex(8))
        self._watermark_lock = threading.Lock()
        self._checkpoint_lock = threading.Lock()
        self._inventory = StoreInventory()
        self._checkpoint_sequence = 0
        check_format(directory)
        check_may_hold_copy(directory)
        check_no_foreign_files(directory)
        self._directory_lock = DirectoryLock(directory)
        try:
            check_may_hold_copy(directory)  # A single broker may have started and stopped since the first check.
            with self._translate_errors():
                self._record_format()
                remove_temporary_files(directory)
                self._settle_checkpoint()
                for leftover in (*self.path.glob(f"{DRAFT_PREFIX}*"), self.path / READER_STORE_COPIES_FOLDER):
                    shutil.rmtree(leftover, ignore_errors=True)
                self._watermark_descriptor = self._open_watermark_file()
        except BaseException:
            self._directory_lock.release()
            raise

    def _record_format(self) -> None:
        try:
            record_format(self.path.parent)
        except OSError as error:
            if not is_out_of_space(error):  # A full disk must not prevent the start.
                raise

    def _settle_checkpoint(self) -> None:
        """Take back a large write that has failed, or that a kill has interrupted. The replay repeats it if it fits."""
        position = read_journal_position(self.path)
        if position is not None and position.is_consistent_with_journal:  # A power loss can bring back an old one.
            with contextlib.suppress(FileNotFoundError):
                mark_checkpoint_as_kept(self.store_path)
        settle_store_files(self.store_path)

    def _open_watermark_file(self) -> int:
        self.path.mkdir(exist_ok=True)
        fsync_folder(self.path.parent)
        return os.open(self.path / "mark", os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o666)

    @property
    def revision(self) -> str:
        """The name of the present revision."""
        return self._watermark.revision

    def read_evidence(self) -> CopyEvidence:
        """Read the checkpoint and the watermark of an earlier run, whatever the state of its store."""
        checkpoint = watermark = None
        if self.store_path.exists():
            with contextlib.suppress(UnprovenCopy):
                checkpoint, _ = self._read_checkpoint()
            with contextlib.suppress(UnprovenCopy):
                watermark = self._read_watermark()
        return CopyEvidence(checkpoint, watermark)

    def open_saved_copy(self, write_error: str = "") -> SavedCopy | None:
        """Open the store of an earlier run, or return None if there has been none.

        With the `write_error` of an attempt that has found the disk full, the store is opened read-only.

        Raises:
            UnprovenCopy: The files are damaged, or do not tell which records they have.
            StoreError: The disk is full.
        """
        if not self.store_path.exists() and not (self.path / "checkpoint").exists():
            return None
        with blame_files():
            position = read_journal_position(self.path)
            watermark = self._read_watermark()
            if position is None or watermark.sequence == NO_SEQUENCE:
                raise UnprovenCopy("the last run has given the files up, or has ended while it replaced their content")
            checkpoint, inventory = self._read_checkpoint()
            is_watermark_reliable = position.is_consistent_with_journal
            if checkpoint.revision != watermark.revision or (
                is_watermark_reliable and watermark.sequence < checkpoint.sequence
            ):
                raise UnprovenCopy("the files have been changed since their last checkpoint")
            with blame_content():
                damage = inventory.describe_damage(self.store_path)
            if damage:
                raise UnprovenCopy(f"the files are damaged: {damage}")
            if not write_error:
                self.note_writing()
                store = open_migrated_store(self.path)
            elif is_watermark_reliable:
                store = OxigraphStore.read_only(str(self.store_path))
            else:
                raise OSError(write_error)
        self._watermark = watermark
        self._inventory = inventory
        return SavedCopy(
            store,
            self.store_path,
            checkpoint,
            watermark,
            is_watermark_reliable=is_watermark_reliable,
            may_lack_datatypes=not position.knows_long_numbers,
            write_error=write_error,
        )

    def note_writing(self) -> None:
        """Revoke the note of an orderly stop, before the store is opened for writing. Raise `OSError` if that fails."""
        position = read_journal_position(self.path)
        if position is not None and position.ended_well:  # Any other doubt lasts until the next checkpoint.
            revoke_clean_shutdown(self.path, position)

    def forget_missing_tables(self) -> None:
        """Drop the tables of a failed write from the inventory, because RocksDB will use their names again."""
        tables = {name: table for name, table in self._inventory.tables.items() if (self.store_path / name).exists()}
        self._inventory = replace(self._inventory, tables=tables)

    @blame_content()
    def _read_watermark(self) -> CopyWatermark:
        return CopyWatermark.decode((self.path / "mark").read_bytes())

    @blame_content()
    def _read_checkpoint(self) -> tuple[CopyCheckpoint, StoreInventory]:
        header, _, details = gzip.decompress((self.path / "checkpoint").read_bytes()).partition(b"\n")
        fields = json.loads(header)
        if fields.pop("format") != _FORMAT_VERSION:
            raise UnprovenCopy("another version has written the files")
        inventory = StoreInventory.from_json(fields.pop("inventory"))
        return CopyCheckpoint(**fields, details=details), inventory

    def replace_store(self, source: Path, *, is_superseded: bool = False) -> None:
        """Move the closed store `source` into the place of the store, which must be closed.

        The old store is deleted if it `is_superseded`, and otherwise set aside.
        """
        self.checkpoint_revision = ""
        gc.collect()  # the files close when the last reference goes
        with self._translate_errors():
            if not is_superseded:
                self.aside_stores.move_in(self.store_path)
            remove_journal_position_file(self.path)
            (self.path / "checkpoint").unlink(missing_ok=True)
            shutil.rmtree(self.store_path, ignore_errors=True)
            open_store(self.store_path)  # fails if the old store is still open, and so could write into the new one
            shutil.rmtree(self.store_path)
            source.rename(self.store_path)
            fsync_folder(self.path)

    def write_watermark(self, sequence: int, witness: str, *, is_confirmed: bool = True, sync: bool = False) -> None:
        """State that the store may have the records up to `sequence`, and no other changes since its checkpoint."""
        with self._watermark_lock, self._translate_errors():
            confirmed = (sequence, witness)
            if not is_confirmed:
                confirmed = (self._watermark.confirmed_sequence, self._watermark.confirmed_witness)
            self._store_watermark(CopyWatermark(self.revision, sequence, witness, *confirmed))
            if sync:
                fsync_descriptor(self._watermark_descriptor)

    def confirm_watermark(self, sequence: int, witness: str) -> None:
        """State that the journal has confirmed the marked records up to `sequence`."""
        with self._watermark_lock, self._translate_errors():
            self._store_watermark(self._watermark._replace(confirmed_sequence=sequence, confirmed_witness=witness))

    def lower_watermark(self, sequence: int, witness: str) -> None:
        """State that the store has no part of the marked records after `sequence`."""
        with self._watermark_lock, self._translate_errors():
            watermark = self._watermark
            if watermark.sequence > sequence:
                confirmed = min((watermark.confirmed_sequence, watermark.confirmed_witness), (sequence, witness))
                self._store_watermark(CopyWatermark(watermark.revision, sequence, witness, *confirmed))

    def _store_watermark(self, watermark: CopyWatermark) -> None:
        self._watermark = watermark
        os.pwrite(self._watermark_descriptor, watermark.encode(), 0)

    def start_revision(self) -> None:
        """Make the next watermark revoke all checkpoints so far. This does not touch the disk."""
        with self._watermark_lock:
            self._watermark = self._watermark._replace(revision=secrets.token_hex(8), sequence=NO_SEQUENCE, witness="")

    def invalidate(self) -> None:
        """State durably that the store may be no state of the journal. A start then replaces it."""
        self.start_revision()
        self.write_watermark(NO_SEQUENCE, "", is_confirmed=False, sync=True)

    def write_checkpoint(self, checkpoint: CopyCheckpoint) -> None:
        """Store a checkpoint. The store must have been flushed since it had the record `checkpoint.sequence`."""
        with self._checkpoint_lock, self._translate_errors():
            self._inventory = self._inventory.update(self.store_path)
            # The watermark must be durable first, because a start rejects a checkpoint of another revision.
            fsync_descriptor(self._watermark_descriptor)
            self._store_checkpoint(checkpoint)
            write_journal_position(self.path, checkpoint.sequence)
            self.checkpoint_revision = checkpoint.revision
            self._checkpoint_sequence = checkpoint.sequence

    def _store_checkpoint(self, checkpoint: CopyCheckpoint) -> None:
        fields = {"format": _FORMAT_VERSION, **checkpoint._asdict(), "inventory": asdict(self._inventory)}
        details = fields.pop("details")
        write_atomically(self.path / "checkpoint", gzip.compress(json.dumps(fields).encode() + b"\n" + details, 1))

    @contextlib.contextmanager
    def suspend_inventory(self) -> Iterator[None]:
        """Make a start accept any store's files until the next checkpoint, which is due after the block."""
        with self._checkpoint_lock:
            self.checkpoint_revision = ""
            self._inventory = StoreInventory()
            # Without a readable checkpoint, a start replaces the store anyway.
            with self._translate_errors(), contextlib.suppress(UnprovenCopy):
                self._store_checkpoint(self._read_checkpoint()[0])
            yield

    def restore_if_lost(self) -> str:
        """Restore the lock and the watermark if they are gone, make a lost checkpoint due, and describe the loss."""
        loss = self._directory_lock.restore_if_lost()
        with self._watermark_lock, self._translate_errors():
            if watermark_loss := describe_file_loss(self.path / "mark", os.fstat(self._watermark_descriptor)):
                descriptor = self._open_watermark_file()
                os.dup2(descriptor, self._watermark_descriptor, inheritable=False)
                os.close(descriptor)
                os.pwrite(self._watermark_descriptor, self._watermark.encode(), 0)
        for path in (self.path / "checkpoint", self.path / "store.json"):
            if self.checkpoint_revision and not path.exists():
                self.checkpoint_revision = ""
                loss = loss or f"{path} was deleted"
        return loss or watermark_loss

    def close(self, *, is_store_flushed: bool) -> None:
        """Release the directory. If the closed store has been flushed, the watermark stays reliable after a reboot.

        This never raises: without the note, the next start treats the stop like a kill.
        """
        with self._watermark_lock:
            if is_store_flushed and self.checkpoint_revision == self.revision:
                with contextlib.suppress(OSError):
                    fsync_descriptor(self._watermark_descriptor)
                    write_journal_position(self.path, self._checkpoint_sequence, is_clean_shutdown=True)
            os.close(self._watermark_descriptor)
            self._watermark_descriptor = -1
        self._directory_lock.release()

    @contextlib.contextmanager
    def _translate_errors(self) -> Iterator[None]:
        try:
            yield
        except (OSError, ValueError) as error:
            raise StoreError(f"{self.path} can't be written: {error}") from error
