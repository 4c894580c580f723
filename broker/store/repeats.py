"""Updates that come a second time, because their sender never heard that the first time went well.

A sender gives its updates a name and numbers that rise, `NAME:NUMBER`, and sends one at a time.  Of each name the last
number is known, so whatever has that number or a lower one was carried out.

The key of an update stands in its record of the journal, as the record's client.  So what is known outlives the process
as exactly as the change itself.  `DIR/repeats.json` holds what was known at a record of the journal, and at a start only
the records behind that one are read; where no update ever had a key, there is no such file and nothing is read.
"""

from __future__ import annotations

import json
import logging
from typing import TYPE_CHECKING

from triplewire.broker.errors import StoreError
from triplewire.broker.journal.files import write_replaced
from triplewire.broker.journal.record import client_of

if TYPE_CHECKING:
    from triplewire.broker.dataset.dataset import Kept

log = logging.getLogger("triplewire.broker.dataset")

_NAME = "repeats.json"
# A program that begins anew has another name; the one that was heard last is forgotten last.
_MOST_NAMES = 10_000
_RECORDS = 10_000  # that a start reads


class Repeats:
    """For one thread; `kept` is where the dataset outlives the process."""

    def __init__(self, kept: Kept | None) -> None:
        self._kept = kept
        self._last: dict[str, int] = {}
        self._held = -1  # the record up to which the file knows everything; -1 without one
        if kept is not None:
            self._read(kept)

    def knows(self, key: str) -> bool:
        """Whether the update of that key was carried out."""
        name, _, number = key.rpartition(":")
        return int(number) <= self._last.get(name, -1)

    def expect(self, key: str) -> None:
        """An update is about to be written; with a key, it is found again in the journal.

        Raises:
            StoreError: the file can't be written.
        """
        if self._kept is None or (self._held < 0 and not key):
            return
        sequence = self._kept.journal.last_sequence
        if self._held < 0 or sequence - self._held >= _RECORDS:
            self._write(self._kept, sequence)

    def done(self, key: str) -> None:
        """The update of that key was carried out."""
        if not key:
            return
        name, _, number = key.rpartition(":")
        self._last[name] = max(int(number), self._last.pop(name, -1))
        if len(self._last) > _MOST_NAMES:
            del self._last[next(iter(self._last))]

    def undone(self, key: str) -> None:
        """What the update of that key changed was taken back."""
        name, _, number = key.rpartition(":")
        self._last[name] = int(number) - 1

    @property
    def known(self) -> dict[str, int]:
        """The last number of each name; on any thread."""
        return self._last.copy()

    def learn(self, known: dict[str, int]) -> None:
        """What was known elsewhere."""
        self._last.update(known)

    def _write(self, kept: Kept, sequence: int) -> None:
        path = kept.directory / _NAME
        try:
            write_replaced(path, json.dumps({"record": sequence, "last": self._last}).encode())
        except OSError as error:
            raise StoreError(f"{path} can't be written: {error.strerror}") from error
        self._held = sequence

    def _read(self, kept: Kept) -> None:
        path = kept.directory / _NAME
        if not path.exists():
            return
        try:
            found = json.loads(path.read_bytes())
            self._held = int(found["record"])
            self._last = {str(name): int(number) for name, number in found["last"].items()}
        except (OSError, ValueError, KeyError, TypeError, AttributeError):
            log.warning("= %s can't be read: the whole journal is", path)
            self._held = 0
        self._held = max(self._held, kept.journal.first_sequence - 1)
        with kept.journal.read(self._held) as reader:
            for frame in reader.frames():
                key = client_of(frame)
                if ":" in key:
                    self.done(key)
