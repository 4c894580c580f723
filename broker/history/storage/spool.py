"""A sequence of objects that can outgrow the memory."""

from __future__ import annotations

import pickle
import tempfile
import weakref
from collections.abc import Iterator
from typing import Generic, TypeVar

_T = TypeVar("_T")
_MAX_BYTES_IN_MEMORY = 1024 * 1024


class Spool(Generic[_T]):
    """Items in a temporary file, for one thread at a time. Add all before reading any. Either can raise `OSError`."""

    def __init__(self) -> None:
        self._file = tempfile.SpooledTemporaryFile(_MAX_BYTES_IN_MEMORY)  # noqa: SIM115 - the finalizer closes it
        weakref.finalize(self, self._file.close)
        self._count = 0

    def add(self, item: _T) -> None:
        """Append an item."""
        self._file.write(pickle.dumps(item))
        self._count += 1

    def __iter__(self) -> Iterator[_T]:
        offset = 0
        for _ in range(self._count):
            self._file.seek(offset)
            item = pickle.load(self._file)  # noqa: S301 - from this process
            offset = self._file.tell()
            yield item
