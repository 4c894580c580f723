"""Recognizing a disk that is full, or nearly full."""

from __future__ import annotations

import errno
import os
import shutil
import sqlite3
from pathlib import Path

_ERRNOS = (errno.ENOSPC, errno.EDQUOT)
# SQLite reports SQLITE_IOERR_SHMSIZE if it cannot extend the index of a write-ahead log.
_SQLITE_CODES = (sqlite3.SQLITE_FULL, sqlite3.SQLITE_IOERR_SHMSIZE)
_MIN_FREE_SHARE = 0.1


def is_out_of_space(error: BaseException | None) -> bool:
    """Return whether an error, or one of its causes, comes from a full disk."""
    while error is not None:
        if getattr(error, "sqlite_errorcode", None) in _SQLITE_CODES:
            return True
        # Oxigraph's errors have the operating system's message, but no errno.
        if isinstance(error, OSError) and any(os.strerror(number) in str(error) for number in _ERRNOS):
            return True
        error = error.__cause__
    return False


def is_nearly_full(folder: Path, min_free_bytes: int) -> bool:
    """Return whether less than `min_free_bytes` and less than a tenth of a folder's disk are free.

    The result is False if the folder is missing, or the system does not report the space.
    """
    try:
        disk = shutil.disk_usage(folder)
    except OSError:
        return False
    return disk.free < min(min_free_bytes, disk.total * _MIN_FREE_SHARE)
