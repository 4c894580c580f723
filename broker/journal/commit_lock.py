"""The file `journal/lock`, through which a backup learns whether the last record of a running broker is committed.

A record is in its segment before the store has it, and is removed again if the store refuses it. Only the last record
can be in that state. A record that waits for its sync can be lost too. So the broker locks one byte of this empty file
for each sequence number that the journal has not released yet. It unlocks the bytes periodically, so that an update
costs no system call. Such locks need no disk space, and end with the process.
"""

from __future__ import annotations

import contextlib
import fcntl
import os
import time
from pathlib import Path

from .segment import SEGMENTS_FOLDER

RELEASE_INTERVAL_S = 0.2
_MAX_WAIT_S = 5.0
_POLL_INTERVAL_S = 0.02


def _get_path(directory: Path) -> Path:
    return directory / SEGMENTS_FOLDER / "lock"


class CommitLock:
    """The broker's lock on the records that it has not committed."""

    def __init__(self, directory: Path) -> None:
        self._path = _get_path(directory)
        self._descriptor: int | None = None
        self._released_sequence = -1

    def release_up_to(self, sequence: int) -> None:
        """Hold the lock on just the records after `sequence`. If the disk fails, the next call tries again."""
        if sequence == self._released_sequence:
            return
        with contextlib.suppress(OSError):
            if self._descriptor is None:
                self._descriptor = os.open(self._path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o666)
            fcntl.lockf(self._descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB, 0, sequence + 1)
            fcntl.lockf(self._descriptor, fcntl.LOCK_UN, sequence + 1, 0)
            self._released_sequence = sequence

    def close(self) -> None:
        """Release all records."""
        if self._descriptor is not None:
            os.close(self._descriptor)
            self._descriptor = None


def wait_for_commit(directory: Path, sequence: int) -> bool:
    """Return True once no other process is still writing the record `sequence`, or False after a few seconds.

    The record that is committed then may be another one with the same number.
    """
    deadline = time.monotonic() + _MAX_WAIT_S
    try:
        file = _get_path(directory).open("rb")
    except FileNotFoundError:
        return True
    with file:
        while time.monotonic() < deadline:
            with contextlib.suppress(BlockingIOError, PermissionError):  # POSIX allows both for a conflict
                fcntl.lockf(file, fcntl.LOCK_SH | fcntl.LOCK_NB, 1, sequence)
                return True
            time.sleep(_POLL_INTERVAL_S)
    return False
