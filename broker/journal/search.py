"""Finding records by their time, their author or a subject, in a data directory or through a running broker.

A broker returns the records in *pages*. A page is one line of JSON, which is the search for the next page or null,
followed by records as in a segment.
"""

from __future__ import annotations

import io
import json
import time
from collections.abc import Iterable, Iterator
from dataclasses import asdict, dataclass, fields, replace
from datetime import UTC, datetime
from pathlib import Path

from triplewire.broker.errors import MalformedRequest, StoreError

from .authors import read_author
from .feed import JournalFeedParser
from .inspection import iter_journal_records
from .long_nquads import NQuads, iter_blocks
from .point_in_time import find_sequence_number_at
from .record import JournalRecord, RecordFrame, decode_record, encode_record
from .segment import list_segment_start_sequences

_MAX_PAGE_BYTES = 1024 * 1024
_MAX_PAGE_S = 10.0
_MAX_TIME_MS = 253_402_214_400_000  # in the year 9999


@dataclass(frozen=True, slots=True)
class RecordSearch:
    """The conditions that a record must meet. None matches any record. The field names are the keys in JSON.

    Attributes:
        after, up_to: Sequence numbers. Without `after`, the search starts at the oldest record that is retained.
        since_ms, until_ms: Times, both inclusive.
        client: The name of the author.
        subject: A subject as N-Quads writes it. The search returns only that subject's quads of a record.
    """

    after: int | None = None
    up_to: int | None = None
    since_ms: int | None = None
    until_ms: int | None = None
    client: str | None = None
    subject: str | None = None

    @classmethod
    def decode(cls, text: bytes) -> RecordSearch:
        """Decode the result of `encode`. Raise `MalformedRequest` for any other text."""
        try:
            search = cls(**json.loads(text))
        except (ValueError, TypeError, RecursionError) as error:
            raise MalformedRequest(f"the body is not a search for records: {error!s:.200}") from error
        for field in fields(search):
            value = getattr(search, field.name)
            if field.name in {"client", "subject"}:
                if not isinstance(value, str | None):
                    raise MalformedRequest(f"{field.name} must be a string")
            elif value is not None and not (type(value) is int and 0 <= value <= _MAX_TIME_MS):
                raise MalformedRequest(f"{field.name} must be a whole number from 0 to {_MAX_TIME_MS}")
        return search

    def encode(self) -> bytes:
        """Encode the search as a line of JSON."""
        return json.dumps(asdict(self)).encode()

    def is_past_end(self, record: JournalRecord) -> bool:
        """Return whether the search ends before a record."""
        return self.until_ms is not None and record.time_ms > self.until_ms

    def select(self, record: JournalRecord) -> JournalRecord | None:
        """Return the part of a record that the search asks for, or None."""
        if self.since_ms is not None and record.time_ms < self.since_ms:
            return None
        if self.client is not None and read_author(record).name != self.client:
            return None
        if self.subject is None:
            return record
        start = f"{self.subject} ".encode(errors="replace")
        deleted, inserted = _select_lines(record.deleted_nquads, start), _select_lines(record.inserted_nquads, start)
        if not (deleted or inserted):
            return None
        return record._replace(
            deleted_nquads=deleted, inserted_nquads=inserted, created_or_written_graphs=(), dropped_graphs=()
        )

    def find_first_sequence(self, directory: Path) -> int:
        """Return the number of the record at which to start reading the journal in a data directory."""
        if self.after is not None:
            return self.after + 1
        first = next(iter(list_segment_start_sequences(directory)), 1)
        if not self.since_ms:
            return first
        try:
            before = datetime.fromtimestamp((self.since_ms - 1) / 1000, UTC)
            return max(first, find_sequence_number_at(directory, before))
        except StoreError:  # the time is older than the journal
            return first


def _select_lines(nquads: NQuads, start: bytes) -> bytes:
    blocks = (block for block in iter_blocks(nquads) if start in block)
    return b"".join([line for block in blocks for line in io.BytesIO(block) if line.startswith(start)])


def search_directory(directory: Path, search: RecordSearch) -> Iterator[JournalRecord]:
    """Yield the matching records of a data directory. The errors are those of `iter_journal_records`."""
    for record in iter_journal_records(directory, search.find_first_sequence(directory) - 1, search.up_to):
        if search.is_past_end(record):
            return
        if (match := search.select(record)) is not None:
            yield match


def encode_page(search: RecordSearch, records: Iterable[JournalRecord]) -> bytes:
    """Search `records`, which end at `search.up_to`, until the page is full or has taken too long."""
    page = bytearray()
    deadline = time.monotonic() + _MAX_PAGE_S
    for record in records:
        if search.is_past_end(record):
            break
        if (match := search.select(record)) is not None:
            page += encode_record(match)
        if len(page) > _MAX_PAGE_BYTES or time.monotonic() > deadline:
            return replace(search, after=record.sequence_number).encode() + b"\n" + page
    return b"null\n" + page


def decode_page(page: bytes) -> tuple[list[JournalRecord], RecordSearch | None]:
    """Return the records of a page, and the search for the next page if there is one.

    Raises:
        ValueError, MalformedRequest: The bytes are not a page.
    """
    head, _, body = page.partition(b"\n")
    next_search = None if head == b"null" else RecordSearch.decode(head)
    frames = JournalFeedParser(len(body)).feed(body)
    return [decode_record(frame) for frame in frames if isinstance(frame, RecordFrame)], next_search
