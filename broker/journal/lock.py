"""The lock that keeps a second broker out of a directory."""

from __future__ import annotations

import contextlib
import fcntl
import os
import stat
import threading
import time
from pathlib import Path

from triplewire.broker.errors import DirectoryInUse, StoreError
from triplewire.broker.runtime.file_guard import describe_file_loss
from triplewire.broker.runtime.ownership import watch_directory

# A forked child shares the lock until it has closed its inherited files. If the broker is killed just after a fork,
# the lock therefore outlives it for a moment.
_INHERITED_LOCK_WAIT_S = 5.0


class DirectoryLock:
    """Exclusive lock on a data directory, held until `release` or until the process ends for any reason.

    It locks the file `DIR/lock`, which has the holder's process ID, and also the directory itself, so that deleting
    that file does not let a second broker in.
    """

    def __init__(self, directory: Path) -> None:
        """Acquire the lock.

        Raises:
            DirectoryInUse: Another process holds the lock.
            StoreError: The directory is not writable.
        """
        watch_directory(directory)
        self._directory = directory
        self._path = directory / "lock"
        self._owner_pid = os.getpid()
        self._descriptors_lock = threading.Lock()
        self._descriptors: dict[Path, int] = {}
        self._directory_mode = 0o777
        try:
            self._acquire([self._path, directory])
        except StoreError:
            self.release()
            raise
        self._directory_mode = stat.S_IMODE(os.fstat(self._descriptors[directory]).st_mode)

    def restore_if_lost(self) -> str:
        """Implement `GuardedFile`: lock the file and the directory again if they were deleted or replaced."""
        with self._descriptors_lock:
            losses = {
                path: loss
                for path, descriptor in self._descriptors.items()
                if (loss := describe_file_loss(path, os.fstat(descriptor)))
            }
            if not losses:
                return ""
            loss = losses.get(self._directory) or losses[self._path]
            try:
                self._acquire(list(losses))
            except DirectoryInUse as error:
                raise DirectoryInUse(f"{loss}, and {error}: stop that broker") from error
            return loss

    def _acquire(self, paths: list[Path]) -> None:
        try:
            self._directory.mkdir(self._directory_mode, parents=True, exist_ok=True)
            for path in paths:
                flags = os.O_RDWR | os.O_CREAT if path == self._path else os.O_RDONLY
                descriptor = os.open(path, flags | os.O_CLOEXEC, 0o644)
                try:
                    self._lock(descriptor)
                except BaseException:
                    os.close(descriptor)
                    raise
                if path in self._descriptors:
                    os.close(self._descriptors[path])
                self._descriptors[path] = descriptor
            descriptor = self._descriptors[self._path]
            # A file with other content is the user's. It serves as a lock all the same.
            if not os.pread(descriptor, 4096, 0).strip(b"\0\n").strip(b"0123456789"):
                os.ftruncate(descriptor, 0)
                with contextlib.suppress(OSError):  # The disk may be full, and the lock works without the process ID.
                    os.pwrite(descriptor, f"{self._owner_pid}\n".encode(), 0)
        except OSError as error:
            raise StoreError(f"{self._directory} is not writable: {error.strerror}") from error

    def _lock(self, descriptor: int) -> None:
        deadline = time.monotonic() + _INHERITED_LOCK_WAIT_S
        while not _try_lock(descriptor):
            holder_pid = self._path.read_text("ascii", "replace").strip()[:32] or "unknown"
            if not _has_process_ended(holder_pid) or time.monotonic() > deadline:
                raise DirectoryInUse(f"{self._directory} is in use by another broker (process {holder_pid})")
            time.sleep(0.02)

    def release(self) -> None:
        """Release the lock, so that another process can open the directory."""
        with self._descriptors_lock:
            while self._descriptors:
                _, descriptor = self._descriptors.popitem()
                if os.getpid() == self._owner_pid:
                    with contextlib.suppress(OSError):
                        fcntl.flock(descriptor, fcntl.LOCK_UN)  # closing is not enough while a child shares the lock
                os.close(descriptor)


def _try_lock(descriptor: int) -> bool:
    """Lock a file or directory without blocking, and return False if another process has locked it."""
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        return False
    except OSError:
        if not stat.S_ISDIR(os.fstat(descriptor).st_mode):  # NFS can lock only what is open for writing
            raise
    return True


def _has_process_ended(pid: str) -> bool:
    """Return whether `pid` is the number of a process that does not exist."""
    try:
        os.kill(int(pid), 0)
    except (OSError, ValueError, OverflowError) as error:
        return isinstance(error, ProcessLookupError)
    return False
