"""Recognizing a disk that is full, nearly full or failing."""

from __future__ import annotations

import errno
import os
import shutil
import sqlite3
from collections.abc import Iterator
from pathlib import Path

from triplewire.broker.errors import StoreError

_ERRNOS = (errno.ENOSPC, errno.EDQUOT)
# SQLite reports SQLITE_IOERR_SHMSIZE if it cannot extend the index of a write-ahead log.
_SQLITE_CODES = (sqlite3.SQLITE_FULL, sqlite3.SQLITE_IOERR_SHMSIZE)
_MIN_FREE_SHARE = 0.1


def is_out_of_space(error: BaseException | None) -> bool:
    """Return whether an error, or one of its causes, comes from a full disk."""
    for cause in _iter_causes(error):
        if getattr(cause, "sqlite_errorcode", None) in _SQLITE_CODES:
            return True
        # Oxigraph's errors and the store's own checks have the operating system's message, but no errno.
        if isinstance(cause, OSError | StoreError) and any(os.strerror(number) in str(cause) for number in _ERRNOS):
            return True
    return False


def is_disk_failure(error: BaseException) -> bool:
    """Return whether an error, or one of its causes, comes from a disk that is full, read-only or failing."""
    for cause in _iter_causes(error):
        if isinstance(cause, OSError) and cause.errno in {errno.EROFS, errno.EIO}:
            return True
        if getattr(cause, "sqlite_errorname", "").startswith("SQLITE_IOERR"):
            return True
    return is_out_of_space(error)


def _iter_causes(error: BaseException | None) -> Iterator[BaseException]:
    while error is not None:
        yield error
        error = error.__cause__


def is_nearly_full(folder: Path, min_free_bytes: int) -> bool:
    """Return whether less than `min_free_bytes` and less than a tenth of a folder's disk are free.

    The result is False if the folder is missing, or the system does not report the space.
    """
    try:
        disk = shutil.disk_usage(folder)
    except OSError:
        return False
    return disk.free < min(min_free_bytes, disk.total * _MIN_FREE_SHARE)
