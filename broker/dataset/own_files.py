"""Tells the broker's files in a data directory from those of the user, who may have named any folder with --data."""

from __future__ import annotations

import contextlib
import os
import re
import shutil
from pathlib import Path
from typing import Final

from triplewire.broker.errors import StoreError
from triplewire.broker.journal.segment import SEGMENTS_FOLDER
from triplewire.broker.journal.snapshot import SNAPSHOT_DRAFT_GLOB, SNAPSHOTS_FOLDER

_STATE_FILES: Final = ("ages.json", "clock.json", "count.json", "epochs.json", "repeats.json", "store.json")
# The files of RocksDB, and those of Oxigraph's bulk loader, which have a long random number.
_STORE_FILE_REGEX: Final = re.compile(
    r"(?:CURRENT|IDENTITY|LOCK|LOG|(?:MANIFEST|OPTIONS)-\d+)(?:\.old\.\d+|\.dbtmp)?"
    r"|\d{6,}\.(?:log|sst|blob|dbtmp)(?:\.trash)?|(?:bulk-)?\d{20,}(?:\.sst)?"
)
_TEMPORARY_GLOBS: Final = (
    *(f"{name}.draft" for name in (*_STATE_FILES, "clients.db")),
    f"{SEGMENTS_FOLDER}/inference.json.draft",
    f"{SNAPSHOTS_FOLDER}/{SNAPSHOT_DRAFT_GLOB}",
    "history/*.sqlite.draft",
    "streams/*.items*.draft",
    *(f"{folder}/*.{suffix}.draft" for folder in ("inputs", "outputs") for suffix in ("db", "origin")),
    *(f"readers/{16 * '[0-9a-f]'}{suffix}" for suffix in ("", ".tmp")),
)


def check_no_foreign_files(directory: Path) -> None:
    """Check that the first broker in a directory would replace none of its files.

    Later the files are the broker's, whatever damage their content shows.

    Raises:
        StoreError: A file has a name that the broker needs.
    """
    if any(os.path.lexists(directory / name) for name in ("lock", SEGMENTS_FOLDER, SNAPSHOTS_FOLDER, "store/CURRENT")):
        return
    for path in [*(directory / name for name in _STATE_FILES), *directory.glob("store/[!.]*")]:
        if os.path.lexists(path) and not _STORE_FILE_REGEX.fullmatch(path.name) and path.name != "lost+found":
            raise StoreError(f"{path} is not a broker's file, and is in the way: move it, or name another directory")


def remove_store(folder: Path) -> None:
    """Delete the files of an Oxigraph store, and its folder unless that has other files. Errors are ignored."""
    for path in list(folder.glob("*")):
        if _STORE_FILE_REGEX.fullmatch(path.name):
            with contextlib.suppress(OSError):
                path.unlink()
    with contextlib.suppress(OSError):
        folder.rmdir()


def remove_temporary_files(directory: Path) -> None:
    """Delete the temporary files of a process that was killed. The caller has locked the directory."""
    for leftover in [path for pattern in _TEMPORARY_GLOBS for path in directory.glob(pattern)]:
        if leftover.is_dir():
            shutil.rmtree(leftover, ignore_errors=True)
        else:
            leftover.unlink(missing_ok=True)
    remove_store(directory / "loading")
