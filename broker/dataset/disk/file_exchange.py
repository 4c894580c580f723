"""The exchange of a closed on-disk store's files for those of a rewrite, which have the same quads.

The new files are written below the store's folder, so the exchange only renames files within one mount. It needs
neither hard links nor free space, and deletes no old file.

The file CURRENT leaves a folder first and enters it last, so a store's folder that has it is complete. Otherwise the
name of a subfolder says how to get the old files back:

=========  =============================  ===========================
subfolder  has                            the store's folder has
=========  =============================  ===========================
moving     some of the old files          the other old files
replaced   all old files                  some of the new files
=========  =============================  ===========================
"""

from __future__ import annotations

import contextlib
import shutil
from pathlib import Path

from triplewire.broker.dataset.directory.own_files import fsync_store, list_store_files
from triplewire.broker.errors import StoreError
from triplewire.broker.runtime.files import fsync_folder
from triplewire.broker.sparql.oxigraph.store import OxigraphStore

from .store_files import open_store

_MOVING_FOLDER = "moving"
_REPLACED_FOLDER = "replaced"


def exchange_files(source: Path, store_path: Path) -> OxigraphStore:
    """Replace the files of a closed store with those of the closed and flushed store `source`, and open them.

    The old files are moved beside `source`. Freeing their space is slow, so the caller deletes them later.

    Raises:
        StoreError, OSError: The disk failed. Call `settle_exchange` before you open the store.
    """
    moving = store_path / _MOVING_FOLDER
    replaced = store_path / _REPLACED_FOLDER
    for log in source.glob("*.log"):  # RocksDB reuses its logs, so one can be large although it has no write
        log.unlink()
    fsync_store(source)
    moving.mkdir()
    current, *others = _list_movable_files(store_path)
    _move_durably([current], store_path, moving)
    _move_durably(others, store_path, moving)
    moving.rename(replaced)
    fsync_folder(store_path)
    try:
        _move_into_store(source, store_path)
        store = open_store(store_path)
    except (StoreError, OSError):
        (store_path / "CURRENT").unlink(missing_ok=True)
        raise
    try:
        replaced.rename(source.with_name(_REPLACED_FOLDER))
        fsync_folder(store_path)
    except OSError:
        del store  # The traceback would keep the files open.
        raise
    return store


def settle_exchange(store_path: Path) -> None:
    """Bring back the old files if a failure or a kill has interrupted an exchange. This can be repeated.

    Raises:
        StoreError: The disk failed.
    """
    moving = store_path / _MOVING_FOLDER
    replaced = store_path / _REPLACED_FOLDER
    if not (store_path / "LOCK").exists():  # The folder is not a store's, so its subfolders are someone else's.
        return
    try:
        if replaced.exists() and not (store_path / "CURRENT").exists():
            fsync_folder(store_path)
            for file in _list_movable_files(store_path):
                file.unlink()
            fsync_folder(store_path)
            replaced.rename(moving)
        if moving.exists() and not (store_path / "CURRENT").exists():
            fsync_folder(store_path)
            _move_into_store(moving, store_path)
        for folder in (moving, replaced):
            with contextlib.suppress(FileNotFoundError):
                shutil.rmtree(folder)
    except OSError as error:
        raise StoreError(f"{store_path} cannot get back the files that it had before a rewrite: {error}") from error


def _list_movable_files(folder: Path) -> list[Path]:
    """Return a store's files with CURRENT first, except for LOCK, by which the broker recognizes its own folder."""
    return [file for file in list_store_files(folder) if file.name != "LOCK"]


def _move_into_store(source: Path, store_path: Path) -> None:
    files = _list_movable_files(source)
    _move_durably(files[1:], source, store_path)
    _move_durably(files[:1], source, store_path)


def _move_durably(files: list[Path], source: Path, destination: Path) -> None:
    for file in files:
        file.rename(destination / file.name)
    fsync_folder(destination)  # first, so that a power loss leaves each file at least one name
    fsync_folder(source)
