"""The errors of imports and archives, and a collector of what is wrong with a mapping; each message says what and where."""

from __future__ import annotations

import difflib
from collections.abc import Iterable, Iterator
from contextlib import contextmanager

from triplewire.broker.errors import ClientError


class HistoryError(ClientError):
    """Something that whoever runs a load can mend: a file, a setting, a missing part."""


class NoJava(HistoryError):
    """Spark needs a Java that is not there, or the one named is too old."""


class SourceError(HistoryError):
    """A source can't be read: nothing at its path, an unknown format, a column that its mapping names is not there."""


class MappingError(HistoryError):
    """A mapping can't be used; the message names the file, and for each problem the part and what is wrong with it."""


class Problem(Exception):
    """One thing that is wrong, on its way to the list of them; never leaves the readers of mappings."""


class Problems:
    """Collects what is wrong with the mapping at `place`, to tell all of it at once, each with its part of the document."""

    def __init__(self, place: str) -> None:
        self._place = place
        self._found: list[str] = []

    def add(self, part: str, problem: object) -> None:
        """Keep what is wrong with this part of the document; the same is kept once."""
        line = f"{part}: {problem}" if part else str(problem)
        if line not in self._found:
            self._found.append(line)

    @contextmanager
    def within(self, part: str) -> Iterator[None]:
        """A Problem ends the block, and is kept as one of this part."""
        try:
            yield
        except Problem as problem:
            self.add(part, problem)

    def raise_if_any(self) -> None:
        """Raise all that was found as one MappingError."""
        if len(self._found) == 1:
            raise MappingError(f"{self._place}: {self._found[0]}")
        if self._found:
            lines = "".join(f"\n  {line}" for line in self._found)
            raise MappingError(f"{self._place}: {len(self._found)} problems{lines}")


def near(name: str, known: Iterable[str]) -> str:
    """What may have been meant, as the end of a sentence: `; did you mean b, c?`."""
    close = difflib.get_close_matches(name, sorted(known), n=3, cutoff=0.6)
    return f"; did you mean {', '.join(close)}?" if close else ""
