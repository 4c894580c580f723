"""The private files of the reader processes of an on-disk store, which show all of a write or none of it.

Theory of operation. Each process gets a *copy* of the store: a backup made of hard links, which takes 10 ms. The copy
is made, and the process joins its pool, while the write lock is held. The pools learn of each write under the same
lock, so a write is either in the copy or in the process's backlog. A process can therefore start while the core plans a
write or notifies subscribers.

A large write holds that lock for long, and the store has only a part of it meanwhile. So the writer first makes a
*checkpoint*, which is one more copy. Until the write has ended, new processes copy that instead.

Without space for a copy, a process opens the broker's own files. A lock on their folder keeps it from doing that during
a large write, and after a failed one until the store is repaired.
"""

from __future__ import annotations

import fcntl
import os
import secrets
import shutil
import threading
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

import pyoxigraph

from triplewire.broker.errors import StoreError
from triplewire.broker.model import QuadDelta

from .query import CancelCheck
from .wire import CANCEL_CHECK_INTERVAL_S

# A sibling of the store's folder, in which each copy is a subfolder.
READER_STORE_COPIES_FOLDER = "readers"


class StoreCopier:
    """The source of the copies of one on-disk store.

    Args:
        store_path: The store's folder.
        write_lock: The lock that is held while the store changes.
        get_store: Returns the store, and raises if it has failed.

    Attributes:
        write_listeners: The functions through which the pools learn of a write.
    """

    def __init__(self, store_path: Path, write_lock: threading.Lock, get_store: Callable[[], pyoxigraph.Store]) -> None:
        self.store_path = store_path
        self.write_listeners: list[Callable[[QuadDelta], None]] = []
        self._write_lock = write_lock
        self._get_store = get_store
        self._checkpoint: Path | None = None
        self._checkpoint_lock = threading.Lock()
        self._folder_lock = ExitStack()

    def make_copy_path(self) -> Path:
        """Return the path for a new copy."""
        return self.store_path.with_name(READER_STORE_COPIES_FOLDER) / secrets.token_hex(8)

    @contextmanager
    def copy(self, folder: Path, check_canceled: CancelCheck | None) -> Iterator[bool]:
        """Copy the store into `folder`, and yield whether that has succeeded. No write ends during the block.

        Raises:
            StoreError: The store has failed, so its files can't be trusted.
        """
        while True:
            with self._checkpoint_lock:
                if self._checkpoint is not None:
                    yield _try_link_files(self._checkpoint, folder)
                    return
            if self._write_lock.acquire(timeout=CANCEL_CHECK_INTERVAL_S):
                break
            if check_canceled is not None:
                check_canceled()
        try:
            yield self._try_back_up(folder)
        finally:
            self._write_lock.release()

    def report_write(self, delta: QuadDelta) -> None:
        """Tell the pools of a delta that has been written. The caller still holds the write lock."""
        for listener in self.write_listeners:
            listener(delta)

    @contextmanager
    def serve_checkpoint(self) -> Iterator[None]:
        """Let the processes that start during the block see the store as it is now. The caller holds the write lock."""
        checkpoint = self.make_copy_path()
        with suppress(StoreError):  # the write then fails too, or rebuilds the store
            if self._try_back_up(checkpoint):
                self._checkpoint = checkpoint
        self._folder_lock.close()
        self._folder_lock.enter_context(lock_store_folder(self.store_path, fcntl.LOCK_EX))
        try:
            yield
        finally:
            with suppress(StoreError):
                self._require_intact_store()
            with self._checkpoint_lock:
                self._checkpoint = None
            shutil.rmtree(checkpoint, ignore_errors=True)

    def _require_intact_store(self) -> pyoxigraph.Store:
        """Return the store, and unlock its folder. A store that has a part of a failed write raises `StoreError`."""
        store = self._get_store()
        self._folder_lock.close()
        return store

    def _try_back_up(self, folder: Path) -> bool:
        store = self._require_intact_store()
        try:
            folder.parent.mkdir(exist_ok=True)
            store.backup(str(folder))
        except (OSError, RuntimeError):  # out of disk space or file descriptors, or a store that is read-only
            shutil.rmtree(folder, ignore_errors=True)
            return False
        return True


@contextmanager
def lock_store_folder(path: Path, operation: int) -> Iterator[None]:
    """Hold a lock of `flock` on a store's folder during the block, unless the folder is lost or cannot be locked."""
    descriptor = -1
    try:
        with suppress(OSError):
            descriptor = os.open(path, os.O_RDONLY | os.O_CLOEXEC)
            fcntl.flock(descriptor, operation)
        yield
    finally:
        if descriptor >= 0:
            os.close(descriptor)


def _try_link_files(source: Path, folder: Path) -> bool:
    try:
        folder.mkdir()
        for file in source.iterdir():
            if file.suffix == ".sst":  # RocksDB never changes a table
                os.link(file, folder / file.name)
            else:
                shutil.copyfile(file, folder / file.name)
    except OSError:
        shutil.rmtree(folder, ignore_errors=True)
        return False
    return True
