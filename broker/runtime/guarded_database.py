"""A connection to an SQLite file that writes the file again if it is deleted or replaced (`file_guard.py`)."""

from __future__ import annotations

import contextlib
import os
import sqlite3
import stat
import threading
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any

from triplewire.broker.errors import StoreError

from .file_copies import list_database_files
from .file_guard import describe_file_loss, guard_file
from .files import fsync_file_and_name, fsync_folder, set_aside


class GuardedDatabase:
    """The only connection that writes to an SQLite database in WAL mode. It is replaced if the file is lost.

    Args:
        path: The database file, or None if there is no file to guard.
        connect: A function that opens a connection. It is called at once, and again after the file is rewritten.

    Attributes:
        connection: The current connection. Use it only inside a `with database.use()` block.
    """

    def __init__(self, path: Path | None, connect: Callable[[], sqlite3.Connection]) -> None:
        self.connection = connect()
        self._path = path
        self._connect = connect
        self._lock = threading.RLock()
        self._own_statuses: dict[Path, os.stat_result] = {}  # of the database and its log
        self._is_overwritten = False
        self._use_depth = 0
        if path is not None:
            self._folder_mode = stat.S_IMODE(path.parent.stat().st_mode)
            self._remember_own_files(path)
            _sync_log(path)
            guard_file(self)

    @contextlib.contextmanager
    def use(self) -> Iterator[None]:
        """Keep `connection` from being replaced during the block. Blocks may be nested."""
        with self._lock:
            if not self._use_depth:
                self._check_not_overwritten()
            self._use_depth += 1
            try:
                yield
            finally:
                self._use_depth -= 1
                if not self._use_depth:
                    self._check_not_overwritten(is_change_expected=True)

    def execute(self, statement: str, parameters: Sequence[Any] | Mapping[str, Any] = ()) -> sqlite3.Cursor:
        """Execute a statement on the current connection. The caller must be inside a `use` block."""
        return self.connection.execute(statement, parameters)

    def executemany(self, statement: str, rows: Iterable[Sequence[Any]]) -> sqlite3.Cursor:
        """Execute a statement for each row on the current connection. The caller must be inside a `use` block."""
        return self.connection.executemany(statement, rows)

    def _check_not_overwritten(self, *, is_change_expected: bool = False) -> None:
        """Record whether another program has written to the file in place, as `cp` does. `restore_if_lost` reports it.

        The evidence is a modification time that changes between two `use` blocks. At the end of a block, a change is
        expected, and the new time is only remembered.
        """
        if self._path is None:
            return
        with contextlib.suppress(OSError):
            status = self._path.stat()
            previous = self._own_statuses[self._path]
            if os.path.samestat(status, previous):
                self._is_overwritten |= not is_change_expected and _was_written(previous, status)
                self._own_statuses[self._path] = status

    def _remember_own_files(self, path: Path) -> None:
        self.connection.execute("SELECT 1 FROM sqlite_master").fetchall()  # creates the log
        self._own_statuses = {file: file.stat() for file in list_database_files(path) if file.exists()}

    def restore_if_lost(self) -> str:
        """Implement `GuardedFile`: copy the database from the open connection to its path, and connect to the copy."""
        with self._lock:
            path = self._path
            if path is None:
                return ""
            self._check_not_overwritten()
            losses = [loss for file, status in self._own_statuses.items() if (loss := describe_file_loss(file, status))]
            if losses:
                try:
                    self._move_to_copy(path)
                except (OSError, sqlite3.Error) as error:
                    raise StoreError(f"{losses[0]}, and cannot be written again: {error}") from error
            if self._is_overwritten:  # a copy has the same damage
                raise StoreError(
                    f"another program has written to {path}, so it may be damaged: stop the broker, and restore the "
                    "file from a backup or check it with `triplewire verify`"
                )
            return losses[0] if losses else ""

    def _move_to_copy(self, path: Path) -> None:
        path.parent.mkdir(mode=self._folder_mode, parents=True, exist_ok=True)
        draft = path.with_name(f"{path.name}.draft")
        draft.unlink(missing_ok=True)
        draft.touch(stat.S_IMODE(self._own_statuses[path].st_mode))
        try:
            with contextlib.closing(sqlite3.connect(draft)) as copy:
                self.connection.backup(copy)
            for file in filter(Path.exists, list_database_files(path)):
                if file not in self._own_statuses or describe_file_loss(file, self._own_statuses[file]):
                    set_aside(file)
                elif file != path:
                    file.unlink()
            draft.replace(path)
        finally:
            draft.unlink(missing_ok=True)
        fsync_folder(path.parent)
        old_connection = self.connection
        self.connection = self._connect()
        old_connection.close()  # SQLite sees that its file has moved, and leaves the new log alone
        self._remember_own_files(path)

    def close(self) -> None:
        """Close the connection, and stop guarding the file."""
        with self._lock:
            self._path = None
            self.connection.close()


def _sync_log(path: Path) -> None:
    """Make the last transaction durable, which SQLite takes as committed even if a kill has prevented its sync.

    Unlike the database, the log has no locks that closing another descriptor would release.
    """
    try:
        with contextlib.suppress(FileNotFoundError):
            fsync_file_and_name(path.with_name(f"{path.name}-wal"))
    except OSError as error:
        raise sqlite3.OperationalError(f"its log cannot be synced: {error.strerror}") from error


def _was_written(previous: os.stat_result, status: os.stat_result) -> bool:
    """Return whether a file's contents may have changed between two of its statuses.

    `touch` sets all three times to the present, while a write leaves the access time alone. The contents cannot be
    compared, because closing any descriptor of the file would release SQLite's locks.
    """
    is_touched = status.st_atime_ns == status.st_mtime_ns == status.st_ctime_ns and status.st_size == previous.st_size
    return status.st_mtime_ns != previous.st_mtime_ns and not is_touched
