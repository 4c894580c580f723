"""The guard that notices when a running broker's files are deleted or replaced, and has them written again.

Theory of operation. A process can keep reading and writing a file that has been deleted, so nothing fails until the
next start, which finds no data. Each owner of an open file therefore passes itself to `guard_file`. Once a second, and
when the broker stops, the guard asks each owner to compare its open files with their paths. If they differ, the owner
writes the file again from what it still has. A file that someone else has put at the path is set aside, never deleted.

Like the metrics, the list of guards is a module global, because a process runs one broker. Without a guard, as in the
commands for a stopped broker, `guard_file` does nothing.
"""

from __future__ import annotations

import contextlib
import logging
import os
import sqlite3
import threading
import time
import weakref
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Protocol

from triplewire.broker.errors import DirectoryInUse, StoreError

from .problems import join_problems

log = logging.getLogger("triplewire.broker.files")

LOSS_REPORT_S = 3600.0  # how long /health mentions a loss after the file has been written again

_active_guards: list[FileGuard] = []


class GuardedFile(Protocol):
    """The owner of one or more open files."""

    def restore_if_lost(self) -> str:
        """Write the files again if they are no longer at their paths. Any thread may call this, also after closing.

        Returns:
            A description of the loss that has just been repaired, or an empty string.

        Raises:
            StoreError, OSError, sqlite3.Error: The loss cannot be repaired at the moment.
        """


def guard_file(file: GuardedFile, *, is_first: bool = False) -> None:
    """Register a file's owner with the running broker's guard, until the owner is garbage-collected.

    With `is_first`, the guard checks this owner before all others, as the lock of the directory requires.
    """
    for guard in _active_guards:
        guard.add(file, is_first=is_first)


def describe_file_loss(path: Path, own_status: os.stat_result) -> str:
    """Return a message if an open file is no longer at `path`, or else "". `own_status` is that file's status."""
    try:
        return "" if os.path.samestat(path.stat(), own_status) else f"{path} was replaced"
    except (FileNotFoundError, NotADirectoryError):
        return f"{path} was deleted"


class FileGuard:
    """The periodic check of a broker's files, and the record of what it has found."""

    def __init__(self, clock: Callable[[], float] = time.monotonic) -> None:
        self._clock = clock
        self._files: list[weakref.ref[GuardedFile]] = []
        self._files_lock = threading.Lock()
        self._check_lock = threading.Lock()
        self._errors: list[str] = []
        self._repair_times_by_loss: dict[str, float] = {}  # replaced as a whole, because the event loop reads it

    @contextlib.contextmanager
    def collecting(self) -> Iterator[None]:
        """Register with this guard each owner that calls `guard_file` during the block."""
        _active_guards.append(self)
        try:
            yield
        finally:
            _active_guards.remove(self)

    def add(self, file: GuardedFile, *, is_first: bool = False) -> None:
        """Register an owner until it is garbage-collected. With `is_first`, it is checked before the others."""
        with self._files_lock:
            self._files = [reference for reference in self._files if reference() is not None]
            self._files.insert(0 if is_first else len(self._files), weakref.ref(file))

    def has_files(self) -> bool:
        """Return whether `check` may have work."""
        return bool(self._files)

    def check(self) -> None:
        """Have each owner restore its lost files. This blocks while they are written."""
        with self._check_lock:
            with self._files_lock:
                files = [file for reference in self._files if (file := reference()) is not None]
            errors = []
            for file in files:
                try:
                    self._record_repair(file.restore_if_lost())
                except DirectoryInUse as error:  # the remaining paths belong to the other broker
                    errors.append(str(error))
                    break
                except (StoreError, OSError, sqlite3.Error) as error:
                    errors.append(str(error))
                except Exception as error:  # the other files must still be checked
                    errors.append(f"a file cannot be checked: {error!r:.200}")
                    if errors[-1] not in self._errors:
                        log.exception("a file cannot be checked")
            self._errors = errors

    def _record_repair(self, loss: str) -> None:
        if loss:
            log.error("%s while the broker was running, and the broker has saved its data again", loss)
            self._repair_times_by_loss = self._list_recent_losses() | {loss: self._clock()}

    def _list_recent_losses(self) -> dict[str, float]:
        oldest = self._clock() - LOSS_REPORT_S
        return {loss: repaired_at for loss, repaired_at in self._repair_times_by_loss.items() if repaired_at > oldest}

    def describe_problem(self) -> str:
        """Describe the losses that are not repaired, or else the recent ones. Return "" if there are none."""
        if errors := self._errors:  # an earlier repair of the same file must not suggest that the data is safe
            return join_problems(errors)
        losses = join_problems(self._list_recent_losses())
        return losses and f"{losses}; the broker has saved its data again"
