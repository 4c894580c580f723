"""The messages that an input has not applied, in tables of its state file.

A stored message has all that an update can be built from, and nothing of the source that delivered it. Messages are
numbered in the order of their refusal, and a number is never used again.

A source can deliver a message again after it was set aside. `set_aside_deliveries` has the idempotency keys of the
recent ones, even after they were applied or discarded, so that the input can ignore such a redelivery.

`set_aside_parts` describes a message of which only some elements wait for a retry, or that has matched nothing. Such a
row also outlasts its message, so that a redelivery leaves those elements out.
"""

from __future__ import annotations

import hashlib
import json
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, contextmanager
from dataclasses import astuple, dataclass, replace
from datetime import datetime
from typing import NamedTuple

from triplewire.broker.model import ElementOutcome
from triplewire.broker.runtime.guarded_database import GuardedDatabase
from triplewire.gates.connectors.message import InputMessage

# The names of these tables must start with `set_aside`: see `shared_tables.py`.
SET_ASIDE_SCHEMA = """
    CREATE TABLE IF NOT EXISTS set_aside (
        number INTEGER PRIMARY KEY, size INTEGER, reason TEXT, retry_key TEXT,
        topic TEXT, time TEXT, record_key TEXT, is_retained INTEGER, body BLOB
    );
    CREATE TABLE IF NOT EXISTS set_aside_deliveries (number INTEGER PRIMARY KEY, key TEXT UNIQUE);
    CREATE TABLE IF NOT EXISTS set_aside_parts (
        number INTEGER PRIMARY KEY, is_stored INTEGER, is_refused INTEGER, part_of TEXT, body_digest TEXT, elements TEXT
    );
    CREATE INDEX IF NOT EXISTS set_aside_parts_by_delivery ON set_aside_parts (part_of);
    CREATE INDEX IF NOT EXISTS set_aside_parts_by_state ON set_aside_parts (is_stored, is_refused);
    CREATE TABLE IF NOT EXISTS set_aside_summary
        (id INTEGER PRIMARY KEY, last_number INTEGER, urgent_through INTEGER, dropped_count INTEGER);
"""
ALL_NUMBERS = range(1, 2**63 - 1)
_ROW_OVERHEAD_BYTES = 300  # stands for the other columns, including a usual reason
_MAX_PAGE_MESSAGES = 200
_MAX_PAGE_BYTES = 1024 * 1024


class ElementSubset(NamedTuple):
    """Some elements of a message.

    Attributes:
        element_names: The index or member name of each element, by the element's ID.
        part_of: The `delivery_key` of the whole message, if it has one.
        body_digest: The result of `digest_body` for the whole message.
    """

    element_names: Mapping[str, str | int | None]
    part_of: str
    body_digest: str


def digest_body(body: bytes) -> str:
    """Return a digest by which the parts of a message are found."""
    return hashlib.blake2b(body, digest_size=16).hexdigest()


class Refusal(NamedTuple):
    """A message that could not become an update. `delivery_key` is its idempotency key, if it has one.

    A message with a `retry_key` must be applied under that key, because its sender can repeat it. A message that
    `is_too_large` for the input's limits is stored only if that leaves half of the room free, so it evicts nothing.
    Without `is_refused`, the elements only lack a value or have matched nothing, and evict no refused message.
    """

    message: InputMessage
    reason: str
    delivery_key: str = ""
    retry_key: str = ""
    is_too_large: bool = False
    is_refused: bool = True
    part: ElementSubset | None = None


class SetAsideMessage(NamedTuple):
    """A stored message. If it has a `retry_key`, an update under that idempotency key may have been applied.

    With `element_names`, only those elements wait for a retry (see `ElementSubset`).
    """

    number: int
    message: InputMessage
    reason: str
    retry_key: str
    delivery_key: str = ""
    element_names: Mapping[str, str | int | None] | None = None


@dataclass(frozen=True, slots=True)
class SetAsideSummary:
    """The totals of an input's set-aside messages.

    Attributes:
        last_number: The highest number that a message has had.
        urgent_through: The number of the last message from a period in which the input refused most messages.
        dropped_count: The number of messages that were lost for lack of room, since all were last discarded.
        first_number: The number of the oldest stored message, or 0.
    """

    last_number: int = 0
    urgent_through: int = 0
    dropped_count: int = 0
    first_number: int = 0
    message_count: int = 0
    size_bytes: int = 0

    @property
    def has_urgent_messages(self) -> bool:
        """Whether messages remain from a period in which the input refused most messages."""
        return 0 < self.first_number <= self.urgent_through


class SetAsideMessages:
    """The store of an input's refused messages. Any thread may read `summary`.

    The methods raise `StoreError` if the file cannot be used, and have then changed nothing.

    Args:
        database: The input's state file.
        transaction: A function that opens a transaction, with a value for SQLite's `PRAGMA synchronous`.
        max_delivery_keys: The number of recent messages whose idempotency keys are kept.
        durability: That value for a change which is acknowledged like an update. A refused message is always synced.
    """

    def __init__(
        self,
        database: GuardedDatabase,
        transaction: Callable[[str], AbstractContextManager[None]],
        max_delivery_keys: int,
        durability: str,
    ) -> None:
        self._database = database
        self._transaction = transaction
        self._max_delivery_keys = max_delivery_keys
        self._durability = durability
        with transaction("NORMAL"):
            stored = database.execute("SELECT last_number, urgent_through, dropped_count FROM set_aside_summary")
            totals = database.execute("SELECT IFNULL(MIN(number), 0), COUNT(*), IFNULL(SUM(size), 0) FROM set_aside")
            self.summary = SetAsideSummary(*(stored.fetchone() or (0, 0, 0)), *totals.fetchone())
        self._draft = self.summary  # within a transaction, the summary after it

    def add(self, refusals: Sequence[Refusal], max_bytes: int) -> None:
        """Store messages durably, in at most `max_bytes` together with the stored ones.

        The oldest messages are dropped to make room, first those that were not refused. A message that exceeds
        `max_bytes` by itself is never stored. Both count toward `dropped_count`. A message replaces a stored one with
        the same `delivery_key`.
        """
        with self._change("FULL" if any(refusal.is_refused for refusal in refusals) else self._durability):
            for refusal in refusals:
                self._delete_delivery(refusal.delivery_key)
                self._insert(refusal, max_bytes)
            oldest = (self._draft.last_number - self._max_delivery_keys,)
            self._database.execute("DELETE FROM set_aside_deliveries WHERE number <= ?", oldest)
            self._database.execute(
                "DELETE FROM set_aside_parts WHERE is_stored = 0 AND is_refused IN (0, 1) AND number <= ?", oldest
            )

    def find_elements(self, delivery_key: str) -> dict[str, ElementOutcome]:
        """Return the outcomes of a delivery's elements that were set aside, by ID, even after their retry."""
        if not (delivery_key and self.summary.last_number):
            return {}
        with self._transaction("NORMAL"):
            query = "SELECT elements, is_refused FROM set_aside_parts WHERE part_of = ?"
            return {
                element_id: ElementOutcome.REFUSED if is_refused else ElementOutcome.UNMATCHED
                for elements, is_refused in self._database.execute(query, (delivery_key,)).fetchall()
                for element_id in json.loads(elements)
            }

    def expire_delivery(self, delivery_key: str, oldest_time: datetime) -> None:
        """Take its key from a stored message that arrived before a time in UTC, so that no later one replaces it."""
        with self._transaction("NORMAL"):
            self._database.execute(
                "DELETE FROM set_aside_deliveries AS delivery WHERE key = ? "
                "AND (SELECT time FROM set_aside WHERE number = delivery.number) < ?",
                (delivery_key, oldest_time.isoformat()),
            )

    def find_deliveries(self, keys: Sequence[str]) -> set[str]:
        """Return those idempotency keys whose messages were set aside, even if they are no longer stored."""
        if not keys:
            return set()
        with self._transaction("NORMAL"):
            query = "SELECT 1 FROM set_aside_deliveries WHERE key = ?"
            return {key for key in keys if self._database.execute(query, (key,)).fetchall()}

    def mark_urgent(self) -> None:
        """Mark all stored messages as urgent, so that /health reports a problem until they are applied or discarded."""
        with self._change(self._durability):
            self._draft = replace(self._draft, urgent_through=self._draft.last_number)

    def read_page(self, numbers: range) -> list[SetAsideMessage]:
        """Return the oldest of the messages with these numbers, up to the size of a page."""
        page = []
        page_bytes = 0
        with self._transaction("NORMAL"):
            rows = self._database.execute(
                "SELECT set_aside.*, IFNULL(key, ''), IFNULL(elements, 'null') FROM set_aside "
                "LEFT JOIN set_aside_deliveries USING (number) LEFT JOIN set_aside_parts USING (number) "
                "WHERE number >= ? AND number < ? ORDER BY number LIMIT ?",
                (numbers.start, numbers.stop, _MAX_PAGE_MESSAGES),
            )
            for number, size, reason, retry_key, topic, time, record_key, is_retained, body, key, elements in rows:
                timestamp = None if time is None else datetime.fromisoformat(time)
                message = InputMessage(topic, body, timestamp, record_key, is_mqtt_retained=bool(is_retained))
                page.append(SetAsideMessage(number, message, reason, retry_key, key, json.loads(elements)))
                page_bytes += size
                if page_bytes >= _MAX_PAGE_BYTES:
                    break
            rows.close()
        return page

    def record_retry(self, number: int, retry_key: str) -> None:
        """Store the idempotency key under which a message is about to be applied."""
        with self._transaction("FULL"):
            self._database.execute("UPDATE set_aside SET retry_key = ? WHERE number = ?", (retry_key, number))

    def record_failure(self, number: int, reason: str, retry_key: str) -> None:
        """Store why a message was refused again, and the idempotency key that it keeps."""
        with self._transaction(self._durability):
            self._database.execute(
                "UPDATE set_aside SET reason = ?, retry_key = ? WHERE number = ?", (reason, retry_key, number)
            )

    def remove(self, numbers: range) -> int:
        """Delete the messages with these numbers, and return their count. `ALL_NUMBERS` also resets `dropped_count`."""
        with self._change(self._durability):
            if numbers == ALL_NUMBERS:
                self._draft = replace(self._draft, dropped_count=0)
            return self._delete(numbers)

    def remove_delivery(self, delivery_key: str) -> None:
        """Delete the message with this idempotency key, if one is stored."""
        query = "SELECT 1 FROM set_aside_deliveries JOIN set_aside USING (number) WHERE key = ?"
        with self._transaction("NORMAL"):
            is_stored = self._database.execute(query, (delivery_key,)).fetchall()
        if is_stored:
            with self._change(self._durability):
                self._delete_delivery(delivery_key)

    def remove_copies(self, body: bytes, body_digest: str | None, delivery_key: str) -> None:
        """Delete the messages with a body, and the parts with a digest or with any, except those of one delivery."""
        query = (
            "SELECT number FROM set_aside "
            "LEFT JOIN set_aside_deliveries USING (number) LEFT JOIN set_aside_parts USING (number) "
            "WHERE IFNULL(body_digest = IFNULL(?, body_digest), length(body) = ? AND body = ?) "
            "AND IFNULL(part_of, key) IS NOT ?"
        )
        with self._change(self._durability):
            for (number,) in self._database.execute(query, (body_digest, len(body), body, delivery_key)).fetchall():
                self._delete(range(number, number + 1))

    @contextmanager
    def _change(self, synchronous: str) -> Iterator[None]:
        """Run a transaction that changes `_draft`, which becomes the summary once it is committed."""
        self._draft = self.summary
        with self._transaction(synchronous):
            yield
            self._database.execute(
                "INSERT OR REPLACE INTO set_aside_summary VALUES (1, ?, ?, ?)", astuple(self._draft)[:3]
            )
            self._draft = replace(self._draft, first_number=self._find_first_number())
        self.summary = self._draft

    def _insert(self, refusal: Refusal, max_bytes: int) -> None:
        message = refusal.message
        number = self._draft.last_number + 1
        size = _ROW_OVERHEAD_BYTES + len(message.body) + len(message.topic) + len(message.kafka_record_key or "")
        part = refusal.part
        elements = None if part is None else json.dumps(part.element_names, separators=(",", ":"))
        size += len(elements or "")
        self._draft = replace(self._draft, last_number=number)
        self._database.execute(
            "INSERT OR REPLACE INTO set_aside_deliveries VALUES (?, ?)", (number, refusal.delivery_key or None)
        )
        is_stored = self._make_room(size, refusal, max_bytes)
        if part is not None or not refusal.is_refused:
            origin = (None, None) if part is None else (part.part_of, part.body_digest)
            self._database.execute(
                "INSERT INTO set_aside_parts VALUES (?, ?, ?, ?, ?, ?)",
                (number, is_stored, refusal.is_refused, *origin, elements),
            )
        if not is_stored:
            self._draft = replace(self._draft, dropped_count=self._draft.dropped_count + 1)
            return
        time = None if message.timestamp is None else message.timestamp.isoformat()
        content = (message.topic, time, message.kafka_record_key, message.is_mqtt_retained, message.body)
        self._database.execute(
            "INSERT INTO set_aside VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?)",
            (number, size, refusal.reason, refusal.retry_key, *content),
        )
        self._adjust_totals(1, size)

    def _make_room(self, size: int, refusal: Refusal, max_bytes: int) -> bool:
        """Drop the messages that must yield to a new one, and return whether the new one fits."""
        if size > (max_bytes // 2 - self._draft.size_bytes if refusal.is_too_large else max_bytes):
            return False
        query = "SELECT MIN(number) FROM set_aside_parts WHERE is_stored = 1 AND is_refused = 0"
        while self._draft.size_bytes + size > max_bytes:
            (number,) = self._database.execute(query).fetchone()
            if number is None and not refusal.is_refused:
                return False
            number = number or self._find_first_number()
            count = self._delete(range(number, number + 1))
            self._draft = replace(self._draft, dropped_count=self._draft.dropped_count + count)
        return True

    def _delete(self, numbers: range) -> int:
        bounds = (numbers.start, numbers.stop)
        totals = "SELECT COUNT(*), IFNULL(SUM(size), 0) FROM set_aside WHERE number >= ? AND number < ?"
        count, size = self._database.execute(totals, bounds).fetchone()
        self._database.execute("DELETE FROM set_aside WHERE number >= ? AND number < ?", bounds)
        self._database.execute(
            "UPDATE set_aside_parts SET is_stored = 0 WHERE number >= ? AND number < ? AND is_stored", bounds
        )
        self._adjust_totals(-count, -size)
        return int(count)

    def _delete_delivery(self, delivery_key: str) -> None:
        query = "SELECT number FROM set_aside_deliveries WHERE key = ?"
        for (number,) in self._database.execute(query, (delivery_key,)).fetchall():
            self._delete(range(number, number + 1))

    def _adjust_totals(self, count: int, size: int) -> None:
        draft = self._draft
        self._draft = replace(draft, message_count=draft.message_count + count, size_bytes=draft.size_bytes + size)

    def _find_first_number(self) -> int:
        return int(self._database.execute("SELECT IFNULL(MIN(number), 0) FROM set_aside").fetchone()[0])
