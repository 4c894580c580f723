"""Taking an on-disk store back to the checkpoint that was made before a large write, after that write has failed.

Undoing the write quad by quad would need more space than the write did. Instead, the store's files are replaced with
those of the checkpoint (`broker/readers/store_copies.py`), which also frees what the write has used. The checkpoint
stays marked as kept until that is complete, so a start can repeat it.
"""

from __future__ import annotations

import gc
import shutil
from pathlib import Path

from triplewire.broker.dataset.directory.own_files import fsync_store, list_store_files
from triplewire.broker.errors import StoreError
from triplewire.broker.readers.store_copies import KEPT_MARKER, get_checkpoint_path
from triplewire.broker.runtime.files import fsync_folder, link_or_copy
from triplewire.broker.sparql.oxigraph.store import OxigraphStore

from .file_exchange import settle_exchange

_OPEN_IN_THIS_PROCESS_MESSAGE = "lock hold by current process"  # Oxigraph has no class for this status of RocksDB


def settle_store_files(store_path: Path) -> None:
    """Clear up after a rewrite or a large write that an earlier run has left unfinished. Raises `StoreError`."""
    settle_exchange(store_path)
    checkpoint = get_checkpoint_path(store_path)
    if (checkpoint / KEPT_MARKER).exists():
        restore_checkpoint(store_path)
    shutil.rmtree(checkpoint, ignore_errors=True)


def restore_checkpoint(store_path: Path) -> None:
    """Replace a store's files with those of its kept checkpoint. Delete the checkpoint before you write to the store.

    Raises:
        StoreError: The store is still open, or the disk has failed. The checkpoint is unchanged.
    """
    checkpoint = get_checkpoint_path(store_path)
    try:
        store_path.mkdir(exist_ok=True)
        _check_is_closed(store_path)
        for file in list_store_files(store_path):
            if file.name != "LOCK":  # by which the broker recognizes its own folder
                file.unlink()
        for file in reversed(list_store_files(checkpoint)):
            link_or_copy(file, store_path / file.name)
        fsync_store(store_path)
        (checkpoint / KEPT_MARKER).unlink(missing_ok=True)
        fsync_folder(checkpoint)
    except OSError as error:
        raise StoreError(f"{store_path} cannot be replaced with its checkpoint: {error}") from error


def _check_is_closed(store_path: Path) -> None:
    """Raise `StoreError` if a long read still has the store open, because RocksDB would go on deleting its files."""
    (store_path / "CURRENT").unlink(missing_ok=True)  # so that an attempt to open it recovers nothing
    if _is_open(store_path):
        gc.collect()  # the files close when the last reference goes
        if _is_open(store_path):
            raise StoreError("the store must be reopened, but is still being read; try again")


def _is_open(store_path: Path) -> bool:
    try:
        OxigraphStore(str(store_path))
    except (OSError, RuntimeError) as error:
        return _OPEN_IN_THIS_PROCESS_MESSAGE in str(error)
    return False
