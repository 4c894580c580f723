"""Idempotency keys: a request with a key is applied once, however often its sender repeats it.

The core thread handles one request at a time. Before it plans a request, it looks the key up among the receipts
(`receipt_table.py`), so a retry that overlaps the first attempt waits in the queue and then finds the receipt. A request
that fails leaves no receipt, and may be sent again. The receipt of a successful request goes into the journal record of
its change (`broker/journal/receipts.py`); a request that changes nothing gets an empty record for that purpose.
"""

from __future__ import annotations

import logging
import time
from collections.abc import Iterable

from triplewire.broker.config import IdempotencyConfig
from triplewire.broker.dataset.dataset import Dataset
from triplewire.broker.dataset.persistence import PersistentStorage
from triplewire.broker.errors import AlreadyApplied, JournalDamaged, StoreError
from triplewire.broker.journal.receipts import (
    CHECKPOINT_NAME,
    decode_origin,
    encode_origin,
    read_checkpoint,
    write_checkpoint,
)
from triplewire.broker.journal.record import read_origin
from triplewire.broker.journal.snapshot import snapshot_sequences
from triplewire.broker.model import GraphWrite, QuadDelta, Receipt, ReplayRequest, Update

from .receipt_table import ReceiptTable

log = logging.getLogger("triplewire.broker.dataset")

CHECKPOINT_RECORDS = 50_000  # bounds the number of records that a start reads for their receipts
_CHECKPOINT_RETRY_S = 5.0
_MAX_GRAPH_NAME_CHARS = 512  # the names that the Graph Store generates are shorter


class IdempotencyTracker:
    """The receipts of the requests that a dataset has applied. Only the core thread calls a method, unless it says otherwise."""

    def __init__(self, dataset: Dataset, config: IdempotencyConfig) -> None:
        """Load the receipts of a persistent dataset.

        Raises:
            JournalDamaged, StoreError: The journal can't be read, or the checkpoint can't be corrected.
        """
        self._dataset = dataset
        self._receipts = ReceiptTable(config)
        self._checkpoint_sequence: int | None = None  # None until a request has a key
        self._checkpoint_bytes = 0  # the journal's `appended_bytes` at the checkpoint
        self._next_checkpoint_retry_at = 0.0
        if dataset.storage is not None:
            self._load_receipts(dataset.storage)

    def check_is_new(self, request: Update | GraphWrite) -> None:
        """Check that a request with an idempotency key has not been applied yet.

        Raises:
            AlreadyApplied: The same request was applied before.
            KeyReused, KeyOutOfOrder: The request must not be applied under this key.
        """
        receipt = self._receipts.find(request.sender, request.key, request.fingerprint)
        if receipt is not None:
            raise AlreadyApplied(
                receipt.sequence if receipt.changed else None, receipt.created, receipt.graph
            )

    def write_with_receipt(
        self, delta: QuadDelta, request: Update | GraphWrite, created_graph: str | None
    ) -> None:
        """Write the delta of a request that has an idempotency key, together with its receipt.

        Raises:
            BrokerError: As `Dataset.write` does. Nothing has changed.
        """
        dataset = self._dataset
        receipt = Receipt(
            request.sender,
            request.key,
            request.fingerprint,
            dataset.sequence + 1,
            int(time.time() * 1000),
            changed=bool(delta),
            created=created_graph is not None,
            graph=created_graph if created_graph and len(created_graph) <= _MAX_GRAPH_NAME_CHARS else "",
        )
        if dataset.storage is None and dataset.shared_queue is None:
            if delta:
                dataset.write(delta)
        # Without a fingerprint, the broker made the key itself, and does not repeat it after a response.
        elif delta or request.fingerprint:
            if dataset.storage is not None and self._checkpoint_sequence is None:
                self._write_checkpoint(dataset.storage, dataset.sequence, [])
            dataset.write(delta, encode_origin(receipt))
        self._receipts.add(receipt)

    def replay_receipt(self, change: ReplayRequest) -> None:
        """Remember the receipt of a change that another broker made, or forget that of a change that is rolled back."""
        receipt = decode_origin(change.client, change.sequence, int(time.time() * 1000))
        if receipt is not None:
            (self._receipts.remove if change.is_rollback else self._receipts.add)(receipt)

    def restore(self, receipts: Iterable[Receipt | None]) -> None:
        """Remember stored receipts. Any thread may call this while the core handles no write."""
        for receipt in receipts:
            if receipt is not None:
                self._receipts.add(receipt)

    def export(self) -> tuple[int, list[Receipt]]:
        """Return the last record and all receipts up to it. This waits for the core, so it is for other threads."""
        with self._dataset.store_lock:
            return self._dataset.sequence, self._receipts.export()

    def is_checkpoint_due(self) -> bool:
        """Return whether `checkpoint_if_due` has work to do. Any thread may call this."""
        storage = self._dataset.storage
        if (
            storage is None
            or self._checkpoint_sequence is None
            or time.monotonic() < self._next_checkpoint_retry_at
        ):
            return False
        # The journal retains the records after the checkpoint, so the checkpoint must keep up with its segments
        return (
            self._dataset.sequence - self._checkpoint_sequence >= CHECKPOINT_RECORDS
            or storage.journal.appended_bytes - self._checkpoint_bytes >= storage.config.segment_bytes
        )

    def checkpoint_if_due(self) -> None:
        """Write a checkpoint on the maintenance thread. A failure loses nothing; it is logged, and retried later."""
        storage = self._dataset.storage
        if storage is None or not self.is_checkpoint_due():
            return
        try:
            sequence, receipts = self.export()
            # After a power failure, a receipt without its record would acknowledge a lost update
            storage.journal.sync()
            self._write_checkpoint(storage, sequence, receipts)
        except StoreError as error:
            log.warning("saving the idempotency keys failed: %s", error.description)
            self._next_checkpoint_retry_at = time.monotonic() + _CHECKPOINT_RETRY_S

    def _write_checkpoint(self, storage: PersistentStorage, sequence: int, receipts: list[Receipt]) -> None:
        try:
            write_checkpoint(storage.directory, sequence, receipts)
        except OSError as error:
            path = storage.directory / CHECKPOINT_NAME
            raise StoreError(f"{path} can't be written: {error.strerror}") from error
        self._checkpoint_sequence, self._checkpoint_bytes = sequence, storage.journal.appended_bytes

    def _load_receipts(self, storage: PersistentStorage) -> None:
        try:
            sequence, receipts = read_checkpoint(storage.directory)
        except FileNotFoundError:
            return
        except (OSError, ValueError) as error:
            path = storage.directory / CHECKPOINT_NAME
            log.warning("%s can't be read, so only the keys in the journal are known: %s", path, error)
            sequence, receipts = 0, []
        journal = storage.journal
        last_sequence = journal.last_sequence
        # A repair may have cut records off the journal. Their requests count as not applied.
        self.restore(
            receipt for receipt in receipts if not receipt.changed or receipt.sequence <= last_sequence
        )
        self._checkpoint_sequence = sequence
        if sequence > last_sequence:
            self._write_checkpoint(storage, last_sequence, self._receipts.export())
            return
        try:
            self._read_receipts_from_journal(storage, max(sequence, journal.first_sequence - 1))
        except JournalDamaged as error:
            # The dataset has opened, so it needs none of the damaged records
            log.warning("idempotency keys from before the newest snapshot may be lost: %s", error)
            self._read_receipts_from_journal(storage, max([sequence, *snapshot_sequences(storage.directory)]))

    def _read_receipts_from_journal(self, storage: PersistentStorage, after: int) -> None:
        with storage.journal.read(after) as reader:
            for frame in reader.frames():
                self._checkpoint_bytes -= len(frame.payload)  # `appended_bytes` starts at 0 in each run
                self.restore([decode_origin(read_origin(frame), frame.sequence, frame.time_ms)])
