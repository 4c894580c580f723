"""The backup of brokers on Kafka, and its restoration into new topics.

The journal's topic orders the records and the changes of the shared state, which has the connectors, the clients and
the signing keys. So any committed offset is a consistent state, from which a new writer could take over. The backup is
a data directory with that state: a snapshot, the idempotency keys, and the shared state in a file of its own.

The histories are copied first, so that they are not ahead of the dataset. The backup has no records for them to catch
up with, so a restored history reports the time from its copy on as missing.
"""

from __future__ import annotations

import asyncio
import contextlib
import time
from pathlib import Path

from triplewire.broker.config import Config
from triplewire.broker.dataset.disk.store_draft import create_draft
from triplewire.broker.dataset.opening import open_dataset
from triplewire.broker.errors import StoreError
from triplewire.broker.journal.backup import create_backup_directory, verify_backup
from triplewire.broker.journal.receipts import read_receipt_checkpoint, write_receipt_checkpoint
from triplewire.broker.journal.recovery import check_is_readable, recover
from triplewire.broker.journal.snapshot_writer import write_snapshot_draft
from triplewire.broker.replication.backup import fill_unused_topics, load_topics
from triplewire.broker.replication.journal_state import JournalState
from triplewire.broker.runtime.files import write_atomically
from triplewire.broker.store.embedded import EmbeddedStore
from triplewire.broker.store.receipt_table import IdempotencyReceiptTable

from .directory import BackupReport, BrokerFileCopier
from .manifest import write_manifest
from .side_files import SHARED_STATE_FILE_NAME, is_within


def back_up_topics(config: Config, out: Path) -> BackupReport:
    """Copy what the topics hold, and the side files of the broker with these settings, to the new directory `out`.

    Raises:
        StoreError: `out` is not empty or cannot be written, or the topics are unreachable or empty.
        JournalTopicDamaged: The topics are missing or damaged.
    """
    directory = Path(config.store.data) if config.store.data else None
    if is_within(out, config.store.data):
        raise StoreError(f"{out} is inside {directory}, so the copy would contain itself; choose another place")
    copier = BrokerFileCopier(directory, config, complete=True)
    with create_backup_directory(out):
        copier.copy_first(out)
        copier.copy_before_cut(out)
        content = asyncio.run(load_topics(config.journal, out if config.store.data else None))
        with contextlib.closing(content.draft):
            copier.copy_after_cut(out)
            sequence = content.position.sequence
            write_snapshot_draft(out, content.draft.store, sequence).publish(sequence, int(time.time() * 1000))
        receipts = IdempotencyReceiptTable(config.idempotency)  # drops the receipts that a broker would drop
        for receipt in filter(None, content.receipts):
            receipts.add(receipt)
        write_receipt_checkpoint(out, sequence, receipts.list_receipts())
        write_atomically(out / SHARED_STATE_FILE_NAME, content.state.encode_file(), private=True)
        copier.verify_copies()
        write_manifest(out, sequence, copier.failures)
        return BackupReport(verify_backup(out), list(copier.describe_omissions()), copier.failures)


def restore_topics(config: Config, directory: Path) -> int:
    """Write a backup into unused topics, and return its last sequence number.

    Raises:
        StoreError: The backup is not one of brokers on Kafka, or the topics are in use or cannot be written.
        JournalDamaged: The backup's snapshot is damaged.
    """
    check_is_readable(directory)
    try:
        state = JournalState.decode_file((directory / SHARED_STATE_FILE_NAME).read_bytes())
        _, receipts = read_receipt_checkpoint(directory)
    except (OSError, ValueError) as error:
        raise StoreError(f"{directory} is not an intact backup of brokers on Kafka: {error}") from error
    dataset = open_dataset(config.store, config.journal)
    store = EmbeddedStore(dataset, config.sparql, config.limits, None, None, idempotency=config.idempotency)
    with contextlib.closing(store), contextlib.closing(create_draft(dataset.directory)) as draft:
        sequence = recover(directory, draft.store, is_on_disk=dataset.directory is not None).last_sequence_number
        dataset.set_initial_store(draft.store, draft.count_quads(), sequence)
        store.idempotency_tracker.restore_receipts(receipts)
        asyncio.run(fill_unused_topics(config.journal, store, state))
    return sequence
