"""On-disk stores that were replaced, but are kept because they may have updates that exist nowhere else.

Each is in a folder `NAME.N.aside/store`. A single broker accepts `NAME.N.aside` as its data directory, because it
trusts a store that has no journal (opening.py).
"""

from __future__ import annotations

import contextlib
import logging
import shutil
from itertools import count
from pathlib import Path

from triplewire.broker.dataset.directory.own_files import list_store_files
from triplewire.broker.runtime.files import fsync_folder
from triplewire.broker.sparql.oxigraph.store import OxigraphStore

from .store_files import is_empty, open_read_only

log = logging.getLogger("triplewire.broker.dataset")


class AsideStores:
    """The stores that were set aside beside `path`, also by earlier runs. They are a problem until someone acts."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self._folders = sorted(store.parent for store in path.parent.glob(f"{path.name}.*.aside/store"))

    def move_in(self, store_path: Path) -> None:
        """Set the files of a closed store aside, unless it is missing or empty. Raise `OSError` if that fails."""
        if not any(store_path.glob("*.sst")) and not any(store_path.glob("*.log")):
            return
        with contextlib.suppress(OSError, RuntimeError):  # a damaged store is kept
            if (store := open_read_only(store_path)) is not None and is_empty(store):
                return
        folder = self._create_folder()
        (folder / "store").mkdir()
        for file in list_store_files(store_path):  # The store's folder may be a mount point.
            shutil.move(file, folder / "store" / file.name)
        fsync_folder(folder / "store")
        self._report(folder)

    def copy_in(self, store: OxigraphStore) -> None:
        """Keep the present state of an open store as hard links, unless it is empty.

        Raises:
            OSError, RuntimeError: The disk failed.
        """
        if is_empty(store):
            return
        folder = self._create_folder()
        try:
            store.backup(str(folder / "store"))
        except BaseException:
            shutil.rmtree(folder, ignore_errors=True)
            raise
        self._report(folder)

    def describe_problem(self) -> str:
        """Name the folders that still exist and say what to do, or return an empty string."""
        names = ", ".join(str(folder) for folder in self._folders if folder.exists())
        if not names:
            return ""
        return (
            f"an earlier dataset, which may have updates that the journal has lost, was set aside in {names}: "
            "read it with `triplewire serve --data FOLDER`, or delete it"
        )

    def _create_folder(self) -> Path:
        candidates = (self._path.with_name(f"{self._path.name}.{number}.aside") for number in count())
        folder = next(candidate for candidate in candidates if not candidate.exists())
        folder.mkdir()
        return folder

    def _report(self, folder: Path) -> None:
        fsync_folder(folder)
        fsync_folder(folder.parent)
        self._folders = sorted({*self._folders, folder})
        log.warning("%s", self.describe_problem())
