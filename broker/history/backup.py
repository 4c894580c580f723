"""Copying the histories of a data directory that may be in use."""

from __future__ import annotations

import contextlib
import sqlite3
from pathlib import Path

from triplewire.broker.errors import StoreError
from triplewire.broker.runtime.sqlite import translate_sqlite_errors

from .schema import FILE_SUFFIX, HISTORY_FOLDER, connect_for_reading


def copy_histories(directory: Path, out: Path) -> int | None:
    """Copy and verify each history's file. Return the oldest record that they need to catch up, if they need any.

    Raises:
        StoreError: A file is damaged, or cannot be read or written.
        OSError: The folder cannot be created.
    """
    sequences = []
    for path in sorted((directory / HISTORY_FOLDER).glob(f"*{FILE_SUFFIX}")):
        (out / HISTORY_FOLDER).mkdir(exist_ok=True)
        with (
            translate_sqlite_errors(StoreError, f"{path} or its copy"),
            contextlib.closing(connect_for_reading(path)) as source,
            contextlib.closing(sqlite3.connect(out / HISTORY_FOLDER / path.name)) as copy,
        ):
            (sequence,) = source.execute("SELECT sequence FROM state").fetchone()
            source.backup(copy)
            (finding,) = copy.execute("PRAGMA quick_check(1)").fetchone()
        if finding != "ok":
            raise StoreError(f"{path} is damaged: {finding}")
        if sequence is not None:
            sequences.append(sequence)
    return min(sequences, default=None)
