"""Copies of files that another process may be changing.

The broker locks most of its SQLite files exclusively, so SQLite's own backup cannot read them. They are copied as
bytes instead: first the database, and then its write-ahead log. SQLite changes the database only by moving pages there
from the log, so the copied log has every page that changed while the database was read, and opening the copy applies
them again. If SQLite has restarted the log meanwhile, the copy is repeated.
"""

from __future__ import annotations

import contextlib
import errno
import os
import sqlite3
import stat
from pathlib import Path

_CHUNK_BYTES = 1024 * 1024
_WAL_HEADER_BYTES = 32
_MAX_DATABASE_COPY_ATTEMPTS = 50


def copy_file(source: Path, target: Path, size: int | None = None) -> None:
    """Copy a file with its mode, up to `size` bytes or else up to its present end. Raises `OSError`."""
    with source.open("rb") as reader:
        status = os.fstat(reader.fileno())
        remaining_bytes = status.st_size if size is None else size
        create_private_file(target)
        with target.open("wb") as writer:
            while chunk := reader.read(min(remaining_bytes, _CHUNK_BYTES)):
                remaining_bytes -= writer.write(chunk)
        target.chmod(stat.S_IMODE(status.st_mode))


def create_private_file(path: Path) -> None:
    """Replace `path` with an empty file that only its owner may open. Raises `OSError`."""
    path.unlink(missing_ok=True)
    path.touch(0o600, exist_ok=False)


def list_database_files(path: Path) -> tuple[Path, Path, Path]:
    """Return the paths that an SQLite database in WAL mode can have: its own, the log's and the log index's."""
    return path, Path(f"{path}-wal"), Path(f"{path}-shm")


def copy_locked_database(source: Path, target: Path) -> None:
    """Copy a committed state of an SQLite database in WAL mode, with its log, and without taking a lock.

    The calling process must not have the database open, because closing a file drops the process's locks on it.

    Raises:
        OSError: A file cannot be read or written, or the database changes too fast.
    """
    source_log, target_log = list_database_files(source)[1], list_database_files(target)[1]
    for _ in range(_MAX_DATABASE_COPY_ATTEMPTS):
        generation = _read_generation(source)
        # The log is copied last, so that it has every page that changes while the database is read.
        copy_file(source, target)
        target_log.unlink(missing_ok=True)
        with contextlib.suppress(FileNotFoundError):
            copy_file(source_log, target_log)
        # SQLite changes the header before it reuses the log (https://sqlite.org/fileformat2.html#wal_reset).
        if _read_generation(source) == generation:
            return
    raise OSError(errno.EBUSY, "it changes faster than it can be copied", str(source))


def _read_generation(database: Path) -> bytes | int:
    """Return the header of a database's log, or the database's time of modification if there is no log."""
    with contextlib.suppress(FileNotFoundError), list_database_files(database)[1].open("rb") as log:
        if header := log.read(_WAL_HEADER_BYTES):
            return header
    return database.stat().st_mtime_ns


def check_database(connection: sqlite3.Connection) -> None:
    """Read all pages of a database, and raise `sqlite3.Error` if it is damaged or blank."""
    (finding,) = connection.execute("PRAGMA quick_check(1)").fetchone()
    if finding != "ok":
        raise sqlite3.DatabaseError(" ".join(finding.split()))
    if connection.execute("PRAGMA page_count").fetchone() == (0,):
        raise sqlite3.DatabaseError("the file is empty")
