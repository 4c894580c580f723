"""A table of N-Quads lines that may be larger than memory, in which a run of records is combined.

The lines are in a dictionary while that is small. They then move into a temporary SQLite file, which the system deletes
even if the process is killed.
"""

from __future__ import annotations

import sqlite3
import weakref
from collections.abc import Iterable, Iterator
from contextlib import AbstractContextManager
from enum import Enum

from triplewire.broker.errors import StoreError
from triplewire.broker.runtime.memory import measure_buffer_limit
from triplewire.broker.runtime.sqlite import insert_rows, translate_sqlite_errors

from .line_sets import split_into_batches
from .long_nquads import NQuads, iter_blocks

PRESENT, ABSENT = 1, -1
_BYTES_PER_DICT_ENTRY = 100  # besides the text of the line


class Merge(Enum):
    """The rule for a line that has a state already. The value is that rule in SQL."""

    REPLACE = "DO UPDATE SET state = excluded.state"
    KEEP = "DO NOTHING"
    ADD = "DO UPDATE SET state = state + excluded.state"


class LineStates:
    """A mapping from lines to numbers. Each method raises `StoreError` if the temporary file can't be used."""

    def __init__(self) -> None:
        self._states: dict[bytes, int] = {}
        self._free_bytes = measure_buffer_limit()
        self._file: _LineFile | None = None

    def add(self, text: NQuads, state: int, merge: Merge) -> None:
        """Give each line of a text a state."""
        for block in iter_blocks(text):
            lines = block.removesuffix(b"\n").split(b"\n")
            if self._file is not None:
                self._file.add([(line, state) for line in lines], merge)
                continue
            earlier_count = len(self._states)
            self._add_in_memory(lines, state, merge)
            self._free_bytes -= (len(self._states) - earlier_count) * (_BYTES_PER_DICT_ENTRY + len(block) / len(lines))
            if self._free_bytes < 0:
                self._file = _LineFile()
                self._file.add(self._states.items(), Merge.KEEP)
                self._states = {}

    def _add_in_memory(self, lines: list[bytes], state: int, merge: Merge) -> None:
        states = self._states
        if merge is Merge.REPLACE:
            for line in lines:
                states[line] = state
        elif merge is Merge.KEEP:
            for line in lines:
                states.setdefault(line, state)
        else:
            for line in lines:
                states[line] = states.get(line, 0) + state

    def exclude_from(self, text: bytes) -> bytes:
        """Return a text without the lines that have a state."""
        if self._file is None and not self._states:
            return text
        lines = text.split(b"\n")
        known_lines = self._states if self._file is None else self._file.select_known(lines)
        return b"\n".join([line for line in lines if line not in known_lines])

    def iter_states(self) -> Iterator[tuple[bytes, int]]:
        """Yield each line, without its line feed, and its state."""
        return iter(self._states.items()) if self._file is None else self._file.iter_states()

    def iter_chunks(self, sign: int, chunk_bytes: int) -> Iterator[bytes]:
        """Yield the lines whose state has a sign, as N-Quads in chunks of about `chunk_bytes`."""
        lines = []
        size = 0
        for line, state in self.iter_states():
            if state * sign > 0:
                lines.append(line)
                size += len(line)
                if size >= chunk_bytes:
                    yield b"\n".join([*lines, b""])
                    lines.clear()
                    size = 0
        if lines:
            yield b"\n".join([*lines, b""])


class _LineFile:
    """The lines and their states in a temporary file, which one thread at a time may use."""

    def __init__(self) -> None:
        with _translate_errors():
            self._database = sqlite3.connect("", isolation_level=None, check_same_thread=False)
            weakref.finalize(self, self._database.close)
            self._database.execute("PRAGMA journal_mode = OFF")
            self._database.execute("PRAGMA cache_size = -16384")  # in KiB
            self._database.execute("CREATE TABLE lines (line BLOB PRIMARY KEY, state INTEGER) WITHOUT ROWID")
            self._database.execute("BEGIN")  # nothing has to be durable, so there is no commit

    def add(self, rows: Iterable[tuple[bytes, int]], merge: Merge) -> None:
        with _translate_errors():
            for batch in split_into_batches(rows):
                insert_rows(self._database, "INSERT INTO lines", batch, f"ON CONFLICT (line) {merge.value}")

    def select_known(self, lines: list[bytes]) -> set[bytes]:
        known_lines: set[bytes] = set()
        with _translate_errors():
            for batch in split_into_batches(lines):
                query = f"SELECT line FROM lines WHERE line IN ({','.join('?' * len(batch))})"  # noqa: S608 - no values
                known_lines.update(line for (line,) in self._database.execute(query, batch))
        return known_lines

    def iter_states(self) -> Iterator[tuple[bytes, int]]:
        with _translate_errors():
            yield from self._database.execute("SELECT line, state FROM lines")


def _translate_errors() -> AbstractContextManager[None]:
    return translate_sqlite_errors(StoreError, "the temporary file for the journal's changes (set TMPDIR to move it)")
