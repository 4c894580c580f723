"""The private files of the reader processes of an on-disk store, which show all of a write or none of it.

Theory of operation. Each process gets a *copy* of the store: a backup made of hard links, which takes 10 ms. The copy
is made, and the process joins its pool, while the write lock is held. The pools learn of each write under the same
lock, so a write is either in the copy or in the process's backlog. A process can therefore start while the core plans a
write or notifies subscribers.

A large write holds that lock for long, and the store has only a part of it meanwhile. So the writer first makes a
*checkpoint*, which is one more copy. Until the write has ended, new processes copy that instead. If the write fails,
the checkpoint is *kept*, and goes on serving until it has replaced the store
(`broker/dataset/disk/checkpoint_restore.py`).

Without space for a copy, a process opens the broker's own files. While those have a part of a write, a lock on their
folder makes it open the checkpoint instead.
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

from triplewire.broker.errors import StoreError
from triplewire.broker.model import QuadDelta
from triplewire.broker.runtime.files import fsync_folder, fsync_folder_recursively, write_and_fsync
from triplewire.broker.sparql.oxigraph.store import OxigraphStore

from .query import CancelCheck
from .wire import CANCEL_CHECK_INTERVAL_S

# A sibling of the store's folder, in which each copy is a subfolder.
READER_STORE_COPIES_FOLDER = "readers"
# An empty file in the checkpoint, which gets the second name if the write fails. Renaming works on a full disk.
_WRITING_MARKER, KEPT_MARKER = "WRITING", "KEPT"
_FAILED_LINK_MESSAGE = "while link file"  # Oxigraph has no class for this status of RocksDB


def get_checkpoint_path(store_path: Path) -> Path:
    """Return the folder of a store's checkpoint, which exists only during a large write or after a failed one."""
    return store_path.with_name(READER_STORE_COPIES_FOLDER) / "checkpoint"


def mark_checkpoint_as_kept(store_path: Path) -> Path:
    """Mark and return the checkpoint of an unfinished write. Raise `FileNotFoundError` if there is none."""
    checkpoint = get_checkpoint_path(store_path)
    (checkpoint / _WRITING_MARKER).rename(checkpoint / KEPT_MARKER)
    return checkpoint


class StoreCopier:
    """The source of the copies of one on-disk store.

    Args:
        store_path: The store's folder.
        write_lock: The lock that is held while the store changes.
        get_store: Returns the store, and raises if it has failed.

    Attributes:
        write_listeners: The functions through which the pools learn of a write.
        has_kept_checkpoint: Whether the store's files have a part of a failed write, so that the checkpoint serves.
    """

    def __init__(self, store_path: Path, write_lock: threading.Lock, get_store: Callable[[], OxigraphStore]) -> None:
        self.store_path = store_path
        self.write_listeners: list[Callable[[QuadDelta], None]] = []
        self.has_kept_checkpoint = False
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
                if self._checkpoint is None:
                    break
                self._write_lock.release()  # a write has begun and failed meanwhile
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
        """Let the processes that start during the block see the store as it is now. The caller holds the write lock.

        Raises:
            StoreError: No checkpoint can be made, so a write could not be undone.
        """
        self._checkpoint = self._make_checkpoint()
        self._folder_lock.enter_context(lock_store_folder(self.store_path, fcntl.LOCK_EX))
        try:
            yield
        finally:
            if not self.has_kept_checkpoint:
                self.discard_checkpoint()

    def keep_checkpoint(self) -> Path:
        """Durably make the checkpoint outlast `serve_checkpoint`, and return it. Raise `OSError` if that fails."""
        checkpoint = mark_checkpoint_as_kept(self.store_path)
        self.has_kept_checkpoint = True
        fsync_folder(checkpoint)
        return checkpoint

    def discard_checkpoint(self) -> None:
        """Let new processes see the store again. The caller holds the write lock."""
        self.has_kept_checkpoint = False
        with suppress(StoreError):
            self._require_intact_store()
        with self._checkpoint_lock:
            self._checkpoint = None
        checkpoint = get_checkpoint_path(self.store_path)
        with suppress(OSError):  # first, so that no start restores a part of the checkpoint
            (checkpoint / _WRITING_MARKER).unlink()
        shutil.rmtree(checkpoint, ignore_errors=True)

    def close(self) -> None:
        """Unlock the store's folder. A kept checkpoint stays for the next start."""
        self._folder_lock.close()

    def _make_checkpoint(self) -> Path:
        checkpoint, draft = get_checkpoint_path(self.store_path), self.make_copy_path()
        store = self._require_intact_store()
        try:
            store.flush()
            draft.parent.mkdir(exist_ok=True)
            _back_up_or_copy(store, self.store_path, draft)
            for log in draft.glob("*.log"):  # RocksDB reuses its logs, so one can be large although it has no write
                log.unlink()
            write_and_fsync(draft / "IDENTITY", (self.store_path / "IDENTITY").read_bytes())
            (draft / _WRITING_MARKER).touch()
            draft.rename(checkpoint)
            fsync_folder(checkpoint.parent)
        except (OSError, RuntimeError) as error:
            shutil.rmtree(draft, ignore_errors=True)
            shutil.rmtree(checkpoint, ignore_errors=True)
            raise StoreError(f"the store cannot be saved before a large write: {error!s:.300}") from error
        return checkpoint

    def _require_intact_store(self) -> OxigraphStore:
        """Return the store, and unlock its folder. A store that has a part of a failed write raises `StoreError`."""
        store = self._get_store()
        self._folder_lock.close()
        return store

    def _try_back_up(self, folder: Path) -> bool:
        store = self._require_intact_store()
        try:
            store.flush()  # fails for a read-only store, whose backup would silently lack the writes in its log
            folder.parent.mkdir(exist_ok=True)
            store.backup(str(folder))
        except (OSError, RuntimeError):  # out of disk space or file descriptors, or a store that is read-only
            shutil.rmtree(folder, ignore_errors=True)
            return False
        return True


@contextmanager
def lock_store_folder(path: Path, operation: int) -> Iterator[None]:
    """Hold a lock of `flock` on a store's folder during the block, unless the folder is lost or cannot be locked.

    Raises:
        BlockingIOError: `operation` includes `LOCK_NB`, and another process has the lock.
    """
    descriptor = -1
    try:
        try:
            descriptor = os.open(path, os.O_RDONLY | os.O_CLOEXEC)
            fcntl.flock(descriptor, operation)
        except BlockingIOError:
            raise
        except OSError:
            pass
        yield
    finally:
        if descriptor >= 0:
            os.close(descriptor)


def read_manifest_version(path: Path) -> tuple[str, int]:
    """Return the name and size of RocksDB's manifest, which identify its content because it is only appended to."""
    name = (path / "CURRENT").read_text(encoding="ascii").strip()
    return name, (path / name).stat().st_size


def _back_up_or_copy(store: OxigraphStore, store_path: Path, folder: Path) -> None:
    """Give a new folder the files of a flushed store that takes no write meanwhile."""
    try:
        store.backup(str(folder))
    except OSError as error:
        if _FAILED_LINK_MESSAGE not in str(error):
            raise
    else:
        return
    # RocksDB copies by itself after some errors of `link`, but not after that of FAT and exFAT.
    copied_version = None
    while (version := read_manifest_version(store_path)) != copied_version:  # A compaction can end meanwhile.
        shutil.rmtree(folder, ignore_errors=True)
        folder.mkdir()
        for file in store_path.iterdir():
            if file.is_file() and file.name != "LOCK" and file.suffix != ".log":
                with suppress(FileNotFoundError):
                    shutil.copyfile(file, folder / file.name)
        copied_version = version
    fsync_folder_recursively(folder)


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
