"""Keeps how far each output and each input has come, in an SQLite file of its own."""

from __future__ import annotations

import json
import sqlite3
import uuid
from collections import Counter
from contextlib import contextmanager
from datetime import UTC, datetime
from typing import TYPE_CHECKING

from triplewire.broker.errors import RequestError, StoreError
from triplewire.broker.runtime.sqlite import exclusive

from .output import Change, Event, parts, size_of

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence
    from pathlib import Path

    from triplewire.broker.config.connectors import OutputConfig

    from .input import Message

_OF_OUTPUT = """
    CREATE TABLE IF NOT EXISTS output (spuid TEXT, sequence INTEGER, vars TEXT);
    CREATE TABLE IF NOT EXISTS answer (row TEXT PRIMARY KEY, count INTEGER) WITHOUT ROWID;
    CREATE TABLE IF NOT EXISTS events (sequence INTEGER PRIMARY KEY, id TEXT, type TEXT, time TEXT, key TEXT, body BLOB);
"""
_AT_ONCE_BYTES = 4 * 1024 * 1024
_OF_INPUT = """
    CREATE TABLE IF NOT EXISTS input (name TEXT);
    CREATE TABLE IF NOT EXISTS taken (place INTEGER PRIMARY KEY AUTOINCREMENT, mark TEXT UNIQUE, key TEXT);
"""
_KEPT = 10_000  # more than a source gives before it hears that some are done


class _StateFile:
    """For one thread at a time, and a file for one process; without a path it ends with the process."""

    def __init__(self, path: Path | None, tables: str) -> None:
        self._path = str(path) if path is not None else ":memory:"
        with self._errors():
            self._file = exclusive(self._path, self)
            self._file.executescript(tables)

    def close(self) -> None:
        """Let go of the file."""
        self._file.close()

    @contextmanager
    def _errors(self) -> Iterator[None]:
        """Raises StoreError for what SQLite raises."""
        try:
            yield
        except sqlite3.Error as error:
            reason = "another program has it" if "locked" in str(error) else error
            raise StoreError(f"{self._path} can't be used: {reason}") from error

    @contextmanager
    def _transaction(self, synchronous: str) -> Iterator[None]:
        try:
            with self._errors():
                self._file.execute(f"PRAGMA synchronous = {synchronous}")
                self._file.execute("BEGIN IMMEDIATE")
                yield
                self._file.execute("COMMIT")
        finally:
            if self._file.in_transaction:
                self._file.execute("ROLLBACK")


class EventQueue(_StateFile):
    """What an output has to send, and the answer as its receiver knows it when all of that has come, in one file.

    Each change goes into both in one transaction.  So whatever was missed meanwhile, because the broker was killed, because
    too much waited, or because a subscription ended, is the difference between that answer and the one of now: it is sent as
    one change, and nothing is lost or said twice.  The file is synced before anything of it is sent: after a loss of power it is
    not behind what the receiver knows.

    Ids have a name of this run in them, not of the file: were an older copy of the file put in its place, numbers would come
    twice.
    """

    def __init__(self, path: Path | None, config: OutputConfig) -> None:
        """Open it, or begin it.

        Raises:
            StoreError: the file can't be used, or another process has it.
        """
        super().__init__(path, _OF_OUTPUT)
        self._config = config
        self._run = uuid.uuid4().hex[:12]
        with self._errors():
            if self._file.execute("SELECT COUNT(*) FROM output").fetchone() == (0,):
                begun = f"sepa://subscription/{uuid.uuid4()}"
                self._file.execute("INSERT INTO output VALUES (?, -1, '[]')", (begun,))
            spuid, sequence, variables = self._file.execute("SELECT * FROM output").fetchone()
            waiting = "SELECT COUNT(*), TOTAL(LENGTH(body)) FROM events"
            count, size = self._file.execute(waiting).fetchone()
        self.spuid: str = spuid
        self._sequence = int(sequence)  # the last that was given
        self._vars: tuple[str, ...] = tuple(json.loads(variables))
        self.count, self.bytes = int(count), int(size)  # that wait

    @property
    def is_full(self) -> bool:
        """Whether so much waits that nothing should come."""
        return self.bytes >= self._config.waiting_bytes

    @property
    def has_room(self) -> bool:
        """Whether half of that is gone."""
        return self.bytes <= self._config.waiting_bytes // 2

    def take(self, changes: Sequence[Change]) -> None:
        """Take in changes, in their order; of a whole answer, what is not known yet.

        Raises:
            RequestError: the results have no variable of the key.
            StoreError: the file can't be written; then nothing was taken.
        """
        events: list[Event] = []
        now = datetime.now(UTC).isoformat(timespec="milliseconds").replace("+00:00", "Z")
        key, variables = self._config.key, self._vars
        with self._transaction("FULL"):
            for change in changes:
                if key and key not in change.vars:
                    there = ", ".join(f"?{name}" for name in change.vars)
                    raise RequestError(f"key: there is no ?{key} in the results, but {there}")
                for exact in self._exact(change, variables, is_first=self._sequence + len(events) < 0):
                    self._fold(exact)
                    for part in parts(exact, key, self._config.message_bytes):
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
            self._file.execute("DELETE FROM events WHERE sequence <= ?", (sent[-1].sequence,))
        self.count -= len(sent)
        self.bytes -= size_of(sent)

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


class TakenMessages(_StateFile):
    """Which key the update of a message has, so that the message can come again and its update is carried out once.

    The store knows an update by its key, exactly, also after a kill (`broker/store/repeats.py`).  So before the update is made,
    the key is kept beside what tells the message from others.  Only the last messages can come again, and no others are kept.
    """

    def __init__(self, path: Path | None) -> None:
        """Open it, or begin it.

        Raises:
            StoreError: the file can't be used, or another process has it.
        """
        self.is_kept = path is not None
        super().__init__(path, _OF_INPUT)
        self._run = uuid.uuid4().hex
        with self._errors():
            if self._file.execute("SELECT COUNT(*) FROM input").fetchone() == (0,):
                self._file.execute("INSERT INTO input VALUES (?)", (f"triplewire-{uuid.uuid4().hex[:16]}",))
            (name,) = self._file.execute("SELECT name FROM input").fetchone()
        self.name: str = name  # of this input, for those where its messages come from

    def keys(self, messages: Sequence[Message]) -> list[str]:
        """A key for each: the one that it had, where it has come before.

        Raises:
            StoreError: the file can't be written.
        """
        with self._transaction("NORMAL"):  # a loss of power may take the last updates, too
            keys = [self._key(message) for message in messages]
            self._file.execute(
                "DELETE FROM taken WHERE place <= (SELECT MAX(place) FROM taken) - ?", (_KEPT,)
            )
        return keys

    def _key(self, message: Message) -> str:
        if not message.mark:
            return ""
        if not message.is_new:
            found = self._file.execute("SELECT key FROM taken WHERE mark = ?", (message.mark,)).fetchone()
            if found is not None:
                return str(found[0])
        done = self._file.execute("INSERT OR REPLACE INTO taken (mark) VALUES (?)", (message.mark,))
        key = f"{self._run}:{done.lastrowid}"
        self._file.execute("UPDATE taken SET key = ? WHERE place = ?", (key, done.lastrowid))
        return key
