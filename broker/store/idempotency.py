"""Idempotency keys: a request with a key is applied once, however often its sender repeats it.

The core thread handles one request at a time. Before it plans a request, it looks the key up among the receipts
(`receipt_table.py`), so a retry that overlaps the first attempt waits in the queue and then finds the receipt. A
request that fails leaves no receipt, and may be sent again. The receipt of a successful request goes into the journal
record of its change (`broker/journal/receipts.py`); a request that changes nothing gets an empty record for that
purpose.

An update that has exceeded `limits.update_s` is refused again, without running, if it is repeated soon. Its sender has
usually given up waiting just before the error, and each further attempt would hold up all other updates for as long.
"""

from __future__ import annotations

import logging
import math
import threading
import time
from collections.abc import Iterable
from typing import NamedTuple

from triplewire.broker.config import IdempotencyConfig
from triplewire.broker.dataset.dataset import Dataset
from triplewire.broker.dataset.durability.persistence import PersistentStorage
from triplewire.broker.errors import (
    IdempotencyKeyOutOfOrder,
    IdempotencyKeyReused,
    JournalDamaged,
    StoreError,
    UpdateAlreadyApplied,
    UpdateTimedOut,
)
from triplewire.broker.journal.receipts import (
    RECEIPT_CHECKPOINT_FILE_NAME,
    decode_receipt_from_record,
    encode_receipt_for_record,
    read_checkpoint_sequence_number,
    read_receipt_checkpoint,
    write_receipt_checkpoint,
)
from triplewire.broker.journal.record import read_receipt_and_client
from triplewire.broker.journal.snapshot import list_snapshot_sequence_numbers
from triplewire.broker.model import (
    GraphStoreWrite,
    IdempotencyReceipt,
    JournalReplayRequest,
    QuadDelta,
    Splitting,
    Update,
)
from triplewire.broker.model.key_owners import format_key_owner, split_key_owner
from triplewire.broker.readings.portion_keys import Progress, find_portion_name, read_progress
from triplewire.broker.rights import strip_issuer
from triplewire.broker.runtime.file_guard import guard_file

from .receipt_table import IdempotencyReceiptTable

log = logging.getLogger("triplewire.broker.dataset")

MAX_RECORDS_BETWEEN_CHECKPOINTS = 50_000  # bounds the number of records that a start reads for their receipts
MIN_RECORDS_FOR_CHECKPOINT_AT_STOP = 1000
_CHECKPOINT_RETRY_S = 5.0
_REMEMBER_TIMEOUT_S = 120.0  # longer than the clients' delays between two attempts
_MAX_GRAPH_NAME_CHARS = 512  # the names that the Graph Store generates are shorter


class _Timeout(NamedTuple):
    """The description of an update's timeout, and the `time.monotonic()` until which a retry gets the same error."""

    description: str
    expires_at: float


def _identify(request: Update | GraphStoreWrite) -> tuple[str, str, str]:
    return request.sender_client_id, request.idempotency_key, request.request_digest


class IdempotencyTracker:
    """A record of the idempotency keys of applied requests, so that a retry is not applied twice.

    Only the core thread calls a method, unless its docstring says otherwise.
    """

    def __init__(self, dataset: Dataset, config: IdempotencyConfig) -> None:
        """Create the tracker, and load the idempotency keys of earlier requests if the dataset is persistent.

        Raises:
            JournalDamaged, StoreError: The journal can't be read, or the checkpoint can't be corrected.
        """
        self._dataset = dataset
        self._receipts = IdempotencyReceiptTable(config, dataset.deletion_clock.read_s)
        self._checkpoint_sequence_number: int | None = None  # None until a request has a key
        self._journal_bytes_at_checkpoint = 0  # the journal's `appended_bytes` at the checkpoint
        self._next_checkpoint_retry_at = 0.0
        self._checkpoint_lock = threading.Lock()  # the maintenance thread may still run during a stop
        self._first_own_sequence_number = math.inf  # of the first receipt that this process has written
        self._timeouts: dict[tuple[str, str, str], _Timeout] = {}
        if dataset.persistent_storage is not None:
            self._load_receipts(dataset.persistent_storage)
            guard_file(self)

    def check_not_already_applied(self, request: Update | GraphStoreWrite) -> None:
        """Check that a request with an idempotency key has not been applied yet.

        Raises:
            UpdateAlreadyApplied: The same request was applied before.
            IdempotencyKeyReused, IdempotencyKeyOutOfOrder: The request must not be applied under this key.
            UpdateTimedOut: The same request has just taken too long.
        """
        receipt = self._receipts.find(request.sender_client_id, request.idempotency_key, request.request_digest)
        receipt = receipt or self._find_receipt_without_issuer(request)
        if receipt is not None:
            raise UpdateAlreadyApplied(
                receipt.journal_sequence_number if receipt.has_changed_dataset else None,
                receipt.was_graph_created,
                receipt.created_graph_iri,
                receipt.quad_counts,
            )
        timeout = self._timeouts.get(_identify(request)) if self._timeouts else None
        if timeout is not None and time.monotonic() < timeout.expires_at:
            raise UpdateTimedOut(timeout.description)

    def remember_timeout(self, update: Update, error: UpdateTimedOut) -> None:
        """Make a client's retries of an update fail at once for a while."""
        # Without a fingerprint, the broker made the key itself, and a person decides about a retry.
        if not (update.idempotency_key and update.request_digest):
            return
        now = time.monotonic()
        self._timeouts = {key: timeout for key, timeout in self._timeouts.items() if now < timeout.expires_at}
        self._timeouts[_identify(update)] = _Timeout(error.description, now + _REMEMBER_TIMEOUT_S)

    def find_progress(self, update: Update) -> Progress | None:
        """Return how far the portions of an input's update had got when they were interrupted, or None."""
        elements = update.elements
        if elements is None or not elements.times or elements.splitting is Splitting.NEVER:
            return None
        last_portion = (
            self._receipts.find_last_portion(find_portion_name(update)) if self._receipts.has_portions else None
        )
        return None if last_portion is None else read_progress(last_portion, elements)

    def _find_receipt_without_issuer(self, request: Update | GraphStoreWrite) -> IdempotencyReceipt | None:
        """Return the receipt of the same request from version 0.3.0, which stored a sender without its issuer."""
        client_id, user_tag = split_key_owner(request.sender_client_id)
        name = strip_issuer(client_id)
        if name == client_id:
            return None
        try:
            receipt = self._receipts.find(
                format_key_owner(name, user_tag), request.idempotency_key, request.request_digest
            )
        except (IdempotencyKeyReused, IdempotencyKeyOutOfOrder):  # the key of another issuer's client
            return None
        if receipt is None or receipt.journal_sequence_number >= self._first_own_sequence_number:
            return None
        return receipt

    def write_with_receipt(
        self, delta: QuadDelta, request: Update | GraphStoreWrite, created_graph: str | None
    ) -> None:
        """Write a request's delta, and store its idempotency key and outcome so that a retry is recognized.

        Raises:
            BrokerError: As `Dataset.write` does. Nothing has changed.
        """
        dataset = self._dataset
        receipt = IdempotencyReceipt(
            request.sender_client_id,
            request.idempotency_key,
            request.request_digest,
            dataset.last_sequence_number + 1,
            self._read_time_ms(),
            has_changed_dataset=bool(delta or delta.displaced),
            was_graph_created=created_graph is not None,
            created_graph_iri=created_graph if created_graph and len(created_graph) <= _MAX_GRAPH_NAME_CHARS else "",
            quad_counts=delta.count_quads(request.rights.readable_graphs) if isinstance(request, Update) else None,
        )
        if dataset.persistent_storage is None and dataset.shared_journal_queue is None:
            if delta:
                dataset.write_delta(delta)
        # Without a fingerprint, the broker made the key itself, and does not repeat it after a response.
        elif delta or delta.displaced or request.request_digest:
            if dataset.persistent_storage is not None and self._checkpoint_sequence_number is None:
                self._write_checkpoint(dataset.persistent_storage, dataset.last_sequence_number, [])
            dataset.write_delta(delta, encode_receipt_for_record(receipt, request.author))
        self._receipts.add(receipt)
        self._first_own_sequence_number = min(self._first_own_sequence_number, receipt.journal_sequence_number)

    def apply_replicated_receipt(self, change: JournalReplayRequest) -> None:
        """Remember the idempotency key of a change that another broker made, or forget it if the change is undone."""
        receipt = decode_receipt_from_record(change.origin_client_id, change.sequence_number, self._read_time_ms())
        if receipt is not None:
            (self._receipts.remove if change.is_rollback else self._receipts.add)(receipt)

    def restore_receipts(self, receipts: Iterable[IdempotencyReceipt | None]) -> None:
        """Remember the idempotency keys and outcomes of earlier requests, as read from a journal or a snapshot.

        Any thread may call this while the core handles no write.
        """
        for receipt in receipts:
            if receipt is not None:
                self._receipts.add(receipt)

    def export_receipts(self) -> tuple[int, list[IdempotencyReceipt]]:
        """Return the last journal sequence number, and the idempotency keys and outcomes of the requests up to it.

        This waits for the store lock, so the core thread must not call it.
        """
        with self._dataset.store_lock:
            return self._dataset.last_sequence_number, self._receipts.list_receipts()

    def is_checkpoint_due(self) -> bool:
        """Return whether the journal has grown or aged enough to save the keys again. Any thread may call this."""
        storage = self._dataset.persistent_storage
        if (
            storage is None
            or self._checkpoint_sequence_number is None
            or time.monotonic() < self._next_checkpoint_retry_at
        ):
            return False
        # The journal retains the records after the checkpoint, so the checkpoint must keep up with its segments
        return (
            self._dataset.last_sequence_number - self._checkpoint_sequence_number >= MAX_RECORDS_BETWEEN_CHECKPOINTS
            or storage.journal.appended_bytes - self._journal_bytes_at_checkpoint >= storage.config.segment_bytes
            or storage.journal.find_last_expired_record(self._dataset.deletion_clock.read_s())
            > self._checkpoint_sequence_number
        )

    def checkpoint_if_due(self) -> None:
        """Save all idempotency keys to their checkpoint file, if the journal has grown enough since the last save.

        This runs on the maintenance thread. A failure loses nothing; it is logged, and retried later.
        """
        storage = self._dataset.persistent_storage
        if storage is not None and self.is_checkpoint_due():
            self._checkpoint(storage)

    def checkpoint_before_stop(self) -> None:
        """Save all idempotency keys if the next start would otherwise read many records for them."""
        storage, sequence = self._dataset.persistent_storage, self._checkpoint_sequence_number
        if (
            storage is not None
            and sequence is not None
            and self._dataset.last_sequence_number - sequence >= MIN_RECORDS_FOR_CHECKPOINT_AT_STOP
            and not self._dataset.store_lock.locked()  # a request that hangs must not hold up the stop
        ):
            self._checkpoint(storage)

    def restore_if_lost(self) -> str:
        """Implement `GuardedFile`: save all idempotency keys if the checkpoint, or records after it, are gone."""
        storage = self._dataset.persistent_storage
        with self._checkpoint_lock:
            sequence = self._checkpoint_sequence_number
            if storage is None or sequence is None:
                return ""
            is_file_lost = read_checkpoint_sequence_number(storage.directory) != sequence
        if is_file_lost or storage.journal.first_sequence_number > sequence + 1:
            self._checkpoint(storage)
        return f"{storage.directory / RECEIPT_CHECKPOINT_FILE_NAME} was deleted or replaced" if is_file_lost else ""

    def _checkpoint(self, storage: PersistentStorage) -> None:
        try:
            with self._checkpoint_lock:
                sequence, receipts = self.export_receipts()
                # After a power failure, a receipt without its record would acknowledge a lost update
                storage.journal.sync()
                self._write_checkpoint(storage, sequence, receipts)
        except StoreError as error:
            log.warning("saving the idempotency keys failed: %s", error.description)
            self._next_checkpoint_retry_at = time.monotonic() + _CHECKPOINT_RETRY_S

    def _read_time_ms(self) -> int:
        """Return the time for a new receipt, which must not expire when a clock that is behind is corrected."""
        return int(self._dataset.deletion_clock.read_latest_s() * 1000)

    def _write_checkpoint(self, storage: PersistentStorage, sequence: int, receipts: list[IdempotencyReceipt]) -> None:
        try:
            write_receipt_checkpoint(storage.directory, sequence, receipts)
        except OSError as error:
            path = storage.directory / RECEIPT_CHECKPOINT_FILE_NAME
            raise StoreError(f"{path} can't be written: {error.strerror}") from error
        self._checkpoint_sequence_number = sequence
        self._journal_bytes_at_checkpoint = storage.journal.appended_bytes

    def _load_receipts(self, storage: PersistentStorage) -> None:
        try:
            sequence, receipts = read_receipt_checkpoint(storage.directory)
        except FileNotFoundError:
            return
        except (OSError, ValueError) as error:
            path = storage.directory / RECEIPT_CHECKPOINT_FILE_NAME
            log.warning("%s can't be read, so only the keys in the journal are known: %s", path, error)
            sequence = 0
            receipts = []
        journal = storage.journal
        last_sequence = journal.last_sequence_number
        # A repair may have cut records off the journal. Their requests count as not applied.
        self.restore_receipts(
            receipt
            for receipt in receipts
            if not receipt.has_changed_dataset or receipt.journal_sequence_number <= last_sequence
        )
        self._checkpoint_sequence_number = sequence
        if sequence > last_sequence:
            self._write_checkpoint(storage, last_sequence, self._receipts.list_receipts())
            return
        try:
            self._read_receipts_from_journal(storage, max(sequence, journal.first_sequence_number - 1))
        except JournalDamaged as error:
            # The dataset has opened, so it needs none of the damaged records
            log.warning("idempotency keys from before the newest snapshot may be lost: %s", error)
            self._read_receipts_from_journal(
                storage, max([sequence, *list_snapshot_sequence_numbers(storage.directory)])
            )

    def _read_receipts_from_journal(self, storage: PersistentStorage, after: int) -> None:
        with storage.journal.read(after) as reader:
            for frame in reader.iter_record_frames():
                self._journal_bytes_at_checkpoint -= len(frame.payload)  # `appended_bytes` starts at 0 in each run
                self.restore_receipts(
                    [decode_receipt_from_record(read_receipt_and_client(frame), frame.sequence_number, frame.time_ms)]
                )
