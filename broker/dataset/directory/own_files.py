"""Tells the broker's files in a data directory from those of the user, who may have named any folder with --data."""

from __future__ import annotations

import contextlib
import os
import re
import shutil
from pathlib import Path
from typing import Final

from triplewire.broker.errors import StoreError
from triplewire.broker.journal.copy_folder import COPY_FOLDER
from triplewire.broker.journal.directory_format import FORMAT_FILE_NAME
from triplewire.broker.journal.segment import SEGMENTS_FOLDER
from triplewire.broker.journal.snapshot import SNAPSHOT_DRAFT_GLOB, SNAPSHOTS_FOLDER
from triplewire.broker.runtime.files import fsync_file, fsync_folder

from .engine_file import ENGINE_FILE_NAME
from .protection_file import GIVEN_UP_LOGINS_FILE_NAME, PROTECTION_FILE_NAME
from .rank_file import RANK_FILE_PATH

LOADING_FOLDER: Final = "loading"  # a store that is being filled, before it replaces the directory's store

_STATE_FILES: Final = (
    "ages.json",
    "clock.json",
    "count.json",
    "dead-terms.json",
    ENGINE_FILE_NAME,
    "epochs.json",
    GIVEN_UP_LOGINS_FILE_NAME,
    PROTECTION_FILE_NAME,
    "repeats.json",
    "store.json",
)
# The files of RocksDB, and those of Oxigraph's bulk loader, which have a long random number.
_STORE_FILE_REGEX: Final = re.compile(
    r"(?:CURRENT|IDENTITY|LOCK|LOG|(?:MANIFEST|OPTIONS)-\d+)(?:\.old\.\d+|\.dbtmp)?"
    r"|\d{6,}\.(?:log|sst|blob|dbtmp)(?:\.trash)?|(?:bulk-)?\d{20,}(?:\.sst)?"
)
_TEMPORARY_GLOBS: Final = (
    *(f"{name}.draft" for name in (*_STATE_FILES, "clients.db", "dataset-id", FORMAT_FILE_NAME)),
    *(f"{SEGMENTS_FOLDER}/{feature}.json.draft" for feature in ("inference", "validation")),
    f"{RANK_FILE_PATH}.*.draft",
    f"{SNAPSHOTS_FOLDER}/{SNAPSHOT_DRAFT_GLOB}",
    "history/*.sqlite.draft",
    "streams/*.items*.draft",
    *(f"{folder}/*.{suffix}.draft" for folder in ("inputs", "outputs") for suffix in ("db", "origin")),
    *(f"readers/{16 * '[0-9a-f]'}{suffix}" for suffix in ("", ".tmp")),
    *(f"{folder}/draft-{8 * '[0-9a-z_]'}" for folder in ("readers", "store", f"{COPY_FOLDER}/store")),
)


def check_no_foreign_files(directory: Path) -> None:
    """Check that the first broker in a directory would replace none of its files.

    Later the files are the broker's, whatever damage their content shows.

    Raises:
        StoreError: A file has a name that the broker needs.
    """
    if any(os.path.lexists(directory / name) for name in ("lock", SEGMENTS_FOLDER, SNAPSHOTS_FOLDER, "store/CURRENT")):
        return
    for name in _STATE_FILES:
        if os.path.lexists(directory / name):
            raise _make_obstacle_error(directory / name)
    check_store_folder(directory / "store")


def check_store_folder(folder: Path) -> None:
    """Check that a folder is missing, empty or a store's. RocksDB would take a file such as `2024.log` for its own.

    Raises:
        StoreError: The folder has other files.
    """
    paths = [path for path in folder.glob("[!.]*") if path.name not in ("lost+found", "LOG")]
    if paths and folder / "LOCK" not in paths:
        raise _make_obstacle_error(min(paths))


def _make_obstacle_error(path: Path) -> StoreError:
    return StoreError(f"{path} is not a broker's file, and is in the way: move it, or name another directory")


def list_store_files(folder: Path) -> list[Path]:
    """Return the files of an Oxigraph store, with CURRENT first. Without that file, no start opens the others."""
    files = [path for path in folder.glob("*") if _STORE_FILE_REGEX.fullmatch(path.name)]
    return sorted(files, key=lambda file: file.name != "CURRENT")


def fsync_store(folder: Path) -> None:
    """Make a closed store durable. Its folder may have other entries, such as `lost+found`, that cannot be opened."""
    for file in list_store_files(folder):
        fsync_file(file)
    fsync_folder(folder)
    fsync_folder(folder.parent)


def remove_store(folder: Path) -> None:
    """Delete the files of an Oxigraph store, and its folder unless that has other files. Errors are ignored."""
    # Without CURRENT, a start that follows an interruption rebuilds the store instead of opening the remaining files.
    with contextlib.suppress(OSError):
        (folder / "CURRENT").unlink()
        fsync_folder(folder)
    for path in list_store_files(folder):
        with contextlib.suppress(OSError):
            path.unlink()
    with contextlib.suppress(OSError):
        folder.rmdir()


def move_store(source: Path, folder: Path) -> None:
    """Replace the closed store in `folder` with the closed store `source`. Raise `OSError` if that fails."""
    remove_store(folder)
    folder.mkdir(exist_ok=True)  # It may be a mount point, so only its files are replaced.
    for file in reversed(list_store_files(source)):
        shutil.move(file, folder / file.name)
    fsync_store(folder)


def remove_temporary_files(directory: Path) -> None:
    """Delete the temporary files of a process that was killed. The caller has locked the directory."""
    for leftover in [path for pattern in _TEMPORARY_GLOBS for path in directory.glob(pattern)]:
        if leftover.is_dir():
            shutil.rmtree(leftover, ignore_errors=True)
        else:
            leftover.unlink(missing_ok=True)
    if (directory / LOADING_FOLDER / "LOCK").exists():
        remove_store(directory / LOADING_FOLDER)
