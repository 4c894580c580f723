"""Copying the file of a history that may be in use."""

from __future__ import annotations

import contextlib
import shutil
import sqlite3
from pathlib import Path

from triplewire.broker.runtime.file_copies import create_private_file, list_database_files

from .schema import connect_for_reading, convert_to_closed_format


def copy_history(source: Path, target: Path) -> int | None:
    """Copy a history's file with its permissions.

    Returns:
        The sequence number of the last record that the copy covers, or None if the file is new. A backup must include
            the journal from that record on, so that the restored history can catch up.

    Raises:
        sqlite3.Error, OSError: A file is damaged, or cannot be read or written.
    """
    create_private_file(target)
    with (
        contextlib.closing(_connect_to_source(source)) as history,
        contextlib.closing(sqlite3.connect(target)) as copy,
    ):
        sequence: int | None = history.execute("SELECT MAX(sequence) FROM state").fetchone()[0]
        history.backup(copy)
        convert_to_closed_format(copy)
    shutil.copymode(source, target)
    return sequence


def _connect_to_source(path: Path) -> sqlite3.Connection:
    """Open a history. In a backup, which may be read-only, SQLite must not create a log beside the file."""
    if path.with_name("lock").exists() or list_database_files(path)[1].exists():
        return connect_for_reading(path)
    return sqlite3.connect(f"{path.absolute().as_uri()}?immutable=1", uri=True)
