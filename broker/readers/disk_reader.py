"""The program of a reader process for an on-disk store: `python -m triplewire.broker.readers.disk_reader`.

The process sees what was committed when it opened the store's files. The broker tells it when to reopen them.
"""

from __future__ import annotations

import fcntl
import gc
import sys
import threading
import time
from contextlib import suppress
from pathlib import Path

from triplewire.broker.runtime.threads import THREAD_STACK_BYTES
from triplewire.broker.sparql.oxigraph.store import OxigraphStore

from .child import ReaderProcessLoop
from .forking import detach_child_from_parent
from .memory import AddressSpaceLimit
from .store_copies import get_checkpoint_path, lock_store_folder, read_manifest_version
from .wire import FrameChannel

# RocksDB writes a new file at most every few seconds, and opening takes 10 ms.
_MAX_OPEN_ATTEMPTS = 5
_LOCK_POLL_INTERVAL_S = 0.02


def open_broker_store_read_only(path: Path) -> OxigraphStore:
    """Open the broker's store read-only, with everything that has been committed.

    RocksDB first reads the manifest, which lists its tables, and then the logs that are not in a table yet. A
    log that becomes a table between those steps would be missed silently. So the manifest must not change
    during the opening.

    Raises:
        OSError, RuntimeError: The store can't be opened, or changes during every attempt.
        BlockingIOError: The files have a part of a write.
    """
    for _ in range(_MAX_OPEN_ATTEMPTS):
        with lock_store_folder(path, fcntl.LOCK_SH | fcntl.LOCK_NB):
            manifest_version = read_manifest_version(path)
            store = OxigraphStore.read_only(str(path))
        if read_manifest_version(path) == manifest_version:
            return store
    raise OSError(f"the files in {path} change too often to be opened")


def open_store_or_checkpoint(path: Path) -> OxigraphStore:
    """Open the broker's store read-only, or its checkpoint while the store has a part of a write."""
    while True:
        with suppress(BlockingIOError):
            return open_broker_store_read_only(path)
        with suppress(OSError, RuntimeError):  # the write has just ended
            return OxigraphStore.read_only(str(get_checkpoint_path(path)))
        time.sleep(_LOCK_POLL_INTERVAL_S)


def main(socket_fd: str, parent_pid: str, memory_bytes: str, private_path: str, shared_path: str) -> None:
    """Evaluate queries until the broker disconnects. Use the files in `private_path` if possible, else the broker's."""
    channel = FrameChannel(detach_child_from_parent(int(socket_fd), int(parent_pid)))
    gc.disable()

    def open_best_store() -> OxigraphStore:
        if Path(private_path).is_dir():
            with suppress(OSError):  # no disk space for what RocksDB writes on opening
                return OxigraphStore(private_path)
        return open_store_or_checkpoint(Path(shared_path))

    loop = ReaderProcessLoop(channel, open_best_store, AddressSpaceLimit(int(memory_bytes)), _MAX_OPEN_ATTEMPTS)
    threading.stack_size(THREAD_STACK_BYTES)  # as on the broker's own threads
    thread = threading.Thread(target=loop.serve)
    thread.start()
    thread.join()


if __name__ == "__main__":
    main(*sys.argv[1:])
