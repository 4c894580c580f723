"""The persistent queue of the events that an output has yet to deliver."""

from __future__ import annotations

import json
import os
import uuid
from collections import Counter
from collections.abc import Collection, Iterator, Sequence
from datetime import UTC, datetime
from pathlib import Path

from triplewire.broker.config.connectors import OutputConfig
from triplewire.broker.errors import RequestError, StoreError

from .events import Change, Event, Part, cut, parts, size_of
from .state import StateFile

_SCHEMA = """
    CREATE TABLE IF NOT EXISTS output (spuid TEXT, sequence INTEGER, vars TEXT);
    CREATE TABLE IF NOT EXISTS answer (row TEXT PRIMARY KEY, count INTEGER) WITHOUT ROWID;
    CREATE TABLE IF NOT EXISTS events (sequence INTEGER PRIMARY KEY, id TEXT, type TEXT, time TEXT, key TEXT, body BLOB);
    CREATE TABLE IF NOT EXISTS splits (shift INTEGER);
"""
_AT_ONCE_BYTES = 4 * 1024 * 1024


class EventQueue(StateFile):
    """What an output has to send, and the answer as its receiver knows it when all of that has come, in one file.

    Each change goes into both in one transaction.  So whatever was missed meanwhile, because the broker was killed, because
    too much waited, or because a subscription ended, is the difference between that answer and the one of now: it is sent as
    one change, and nothing is lost or said twice.  The file is synced before anything of it is sent: after a loss of power it is
    not behind what the receiver knows.

    Ids have a name of this run in them, not of the file: were an older copy of the file put in its place, numbers would come
    twice.

    Sequence numbers rise by one, even after an event was split.  To avoid rewriting the queue, the parts are stored at and
    before the position of the split event, and `shift` is added to every stored number when an event is read.
    """

    def __init__(self, path: Path | None, config: OutputConfig, variables: Collection[str] = ()) -> None:
        """Open or create the queue. `variables` are those of the body templates, which the results must have.

        Raises:
            StoreError: If the file cannot be used, or another process has it open.
        """
        super().__init__(path, _SCHEMA)
        self.config = config
        self._required = {**dict.fromkeys(variables, "body"), **({config.key: "key"} if config.key else {})}
        self._set_aside_path = path.with_suffix(".set-aside.jsonl") if path is not None else None
        self._run = uuid.uuid4().hex[:12]
        with self._errors():
            if self._file.execute("SELECT COUNT(*) FROM output").fetchone() == (0,):
                begun = f"sepa://subscription/{uuid.uuid4()}"
                self._file.execute("INSERT INTO output VALUES (?, -1, '[]')", (begun,))
            spuid, sequence, columns = self._file.execute("SELECT * FROM output").fetchone()
            waiting = "SELECT COUNT(*), TOTAL(LENGTH(body)) FROM events"
            count, size = self._file.execute(waiting).fetchone()
            self._shift = int(self._file.execute("SELECT TOTAL(shift) FROM splits").fetchone()[0])
        self.spuid: str = spuid
        self._sequence = int(sequence)  # the last that was given
        self._vars: tuple[str, ...] = tuple(json.loads(columns))
        self.count, self.bytes = int(count), int(size)  # that wait

    @property
    def is_full(self) -> bool:
        """Whether so much waits that nothing should come."""
        return self.bytes >= self.config.waiting_bytes

    @property
    def has_room(self) -> bool:
        """Whether half of that is gone."""
        return self.bytes <= self.config.waiting_bytes // 2

    def take(self, changes: Sequence[Change]) -> None:
        """Take in changes, in their order; of a whole answer, what is not known yet.

        Raises:
            RequestError: the results lack a variable of the key or of a body template.
            StoreError: the file can't be written; then nothing was taken.
        """
        events: list[Event] = []
        now = datetime.now(UTC).isoformat(timespec="milliseconds").replace("+00:00", "Z")
        variables = self._vars
        with self._transaction("FULL"):
            for change in changes:
                self._check_variables(change)
                for exact in self._exact(change, variables, is_first=self._sequence + len(events) < 0):
                    self._fold(exact)
                    for part in self._parts(exact):
                        sequence = self._sequence + len(events) + 1
                        body = part.body(exact.vars, self.spuid, sequence)
                        name = f"{self._run}-{sequence}"
                        events.append(Event(sequence, name, part.type, now, part.key, body))
                variables = change.vars
            self._file.executemany("INSERT INTO events VALUES (?, ?, ?, ?, ?, ?)", events)
            last = self._sequence + len(events)
            self._file.execute("UPDATE output SET sequence = ?, vars = ?", (last, json.dumps(variables)))
        self._vars, self._sequence = variables, last
        self.count += len(events)
        self.bytes += size_of(events)

    def first(self, most: int) -> list[Event]:
        """The next to be sent: so many at most, and not too much at once.

        Raises:
            StoreError: the file can't be read.
        """
        found: list[Event] = []
        size = 0
        with self._errors():
            for row in self._file.execute("SELECT * FROM events ORDER BY sequence LIMIT ?", (most,)):
                event = Event(*row)
                if self._shift:
                    event = event.renumbered(event.sequence + self._shift)
                size += len(event.body)
                if found and size > _AT_ONCE_BYTES:
                    break
                found.append(event)
        return found

    def drop(self, sent: Sequence[Event]) -> None:
        """The first ones have arrived.

        Raises:
            StoreError: the file can't be written, so they would be sent again.
        """
        with self._transaction("NORMAL"):  # sent again after a loss of power, they have the same ids
            stored_bytes = self._delete_through(sent[-1])
        self.count -= len(sent)
        self.bytes -= stored_bytes

    def split(self, event: Event, max_bytes: int, *, must_shrink: bool) -> bool:
        """Replace the first event by events whose rows take at most `max_bytes`. Return whether there are several.

        With `must_shrink`, the limit is at most half the size of the event's rows.

        Raises:
            StoreError: If the file cannot be written.
        """
        variables, *sides = event.rows()
        removed, added = (
            [json.dumps(row, ensure_ascii=False, separators=(",", ":")) for row in rows] for rows in sides
        )
        if must_shrink:
            max_bytes = min(max_bytes, sum(len(row.encode()) for row in (*removed, *added)) // 2)
        pieces = list(cut(Part(event.key, removed, added), max_bytes))
        extra = len(pieces) - 1
        if not extra:
            return False
        events = []
        for number, piece in enumerate(pieces):
            position = event.sequence - self._shift - extra + number
            body = piece.body(variables, self.spuid, position)
            events.append(Event(position, f"{event.id}-{number}", piece.type, event.time, event.key, body))
        with self._transaction("FULL"):
            stored_bytes = self._delete_through(event)
            self._file.executemany("INSERT INTO events VALUES (?, ?, ?, ?, ?, ?)", events)
            self._file.execute(
                "INSERT OR REPLACE INTO splits (rowid, shift) VALUES (1, ?)", (self._shift + extra,)
            )
        self._shift += extra
        self.count += extra
        self.bytes += size_of(events) - stored_bytes
        return True

    def set_aside(self, event: Event, reason: str) -> None:
        """Move the first event to the file of undeliverable events, which is rotated at `waiting_bytes`.

        Raises:
            StoreError: If a file cannot be written. The event then stays in the queue.
        """
        if (path := self._set_aside_path) is not None:
            record = {"id": event.id, "time": event.time, "reason": reason, "data": json.loads(event.body)}
            try:
                if path.exists() and path.stat().st_size >= self.config.waiting_bytes:
                    path.replace(f"{path}.1")
                with path.open("a", encoding="utf-8") as file:
                    print(json.dumps(record), file=file, flush=True)
                    os.fsync(file.fileno())
            except OSError as error:
                raise StoreError(f"{path} cannot be written: {error.strerror}") from error
        self.drop([event])

    def _delete_through(self, last: Event) -> int:
        """Delete the events up to `last`, and return their stored size."""
        position = (last.sequence - self._shift,)
        sizes = self._file.execute("SELECT TOTAL(LENGTH(body)) FROM events WHERE sequence <= ?", position)
        size = int(sizes.fetchone()[0])
        self._file.execute("DELETE FROM events WHERE sequence <= ?", position)
        return size

    def _check_variables(self, change: Change) -> None:
        for name, setting in self._required.items():
            if name not in change.vars:
                available = ", ".join(f"?{variable}" for variable in change.vars)
                raise RequestError(f"{setting}: there is no ?{name} in the results, but {available}")

    def _parts(self, change: Change) -> Iterator[Part]:
        config = self.config
        if not config.body and not config.body_removed:
            return parts(change, config.key, config.message_bytes)
        # A template renders one row per request.
        return (
            part
            for part in parts(change, config.key, 0)
            if (part.added and config.body) or (part.removed and config.body_removed)
        )

    def _exact(self, change: Change, before: tuple[str, ...], *, is_first: bool) -> Iterator[Change]:
        """What there is to say of a change."""
        if not change.is_whole:
            if change:
                yield change
            return
        known = Counter(dict(self._file.execute("SELECT row, count FROM answer")))
        if known and before != change.vars:  # another query by now
            yield Change(before, Counter(), known)
            known = Counter()
        exact = Change(change.vars, change.added - known, known - change.added)
        if exact or is_first:
            yield exact

    def _fold(self, change: Change) -> None:
        self._file.executemany(
            "INSERT INTO answer VALUES (?, ?) ON CONFLICT (row) DO UPDATE SET count = count + excluded.count",
            [*change.added.items(), *((row, -count) for row, count in change.removed.items())],
        )
        gone = ((row,) for row in change.removed)
        self._file.executemany("DELETE FROM answer WHERE row = ? AND count <= 0", gone)
