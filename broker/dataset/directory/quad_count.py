"""The file `count.json`, which saves the start of the disk engine from counting the store's quads.

It has the count after one record, and the journal's later records tell the rest. It is valid only for the opening that
directly follows the one that wrote it, because any other program may have changed the directory in between.
"""

from __future__ import annotations

import contextlib
import json
from pathlib import Path
from typing import NamedTuple

from triplewire.broker.errors import JournalDamaged, StoreError
from triplewire.broker.journal.journal import Journal
from triplewire.broker.journal.long_nquads import count_lines
from triplewire.broker.journal.snapshot import Snapshot
from triplewire.broker.runtime.files import write_atomically

_COUNT_FILE_NAME = "count.json"


class QuadCount(NamedTuple):
    """The number of quads after the record `sequence`, as counted during `epoch`. The fields are the file's keys."""

    epoch: str
    sequence: int
    quads: int


def write_quad_count(directory: Path, count: QuadCount) -> None:
    """Store a count. A failure, like a power loss, only means that the next start may have to count."""
    with contextlib.suppress(OSError):
        write_atomically(directory / _COUNT_FILE_NAME, json.dumps(count._asdict()).encode(), sync=False)


def read_counted_sequence(directory: Path) -> int:
    """Return the number of a record that the store has had, or 0 if none is known."""
    with contextlib.suppress(OSError, ValueError, TypeError):
        return int(_read_quad_count(directory).sequence)
    return 0


def _read_quad_count(directory: Path) -> QuadCount:
    return QuadCount(**json.loads((directory / _COUNT_FILE_NAME).read_bytes()))


def find_quad_count(journal: Journal, previous_epoch: str | None) -> int | None:
    """Return the number of quads after the journal's last record, or None if only the store can tell."""
    last_sequence = journal.last_sequence_number
    with contextlib.suppress(OSError, ValueError, TypeError, StoreError, JournalDamaged):
        count = _read_quad_count(journal.directory)
        if count.epoch == previous_epoch and journal.first_sequence_number - 1 <= count.sequence <= last_sequence:
            with journal.read(count.sequence) as records:
                return count.quads + sum(
                    count_lines(record.inserted_nquads) - count_lines(record.deleted_nquads) for record in records
                )
    with contextlib.suppress(JournalDamaged):  # the first load leaves a snapshot that no record follows
        return Snapshot.open(journal.directory, last_sequence).manifest.quads
    return None
