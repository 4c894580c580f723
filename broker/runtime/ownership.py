"""Keeping a directory usable for its owner after root has run a command on it.

Administrators load, repair and restore as root, while the service runs as another user, who cannot change root's files.
So every command runs in `hand_over_new_files`, and the code that opens a directory calls `watch_directory`.

The owner controls the directory's content, and must gain nothing else from this. Root therefore keeps the files that it
had there before, the targets of symbolic links, and each file that also has a name outside the directory.
"""

from __future__ import annotations

import os
import stat
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

_FileId = tuple[int, int]  # the device and the inode

# The watched directories of the running command, each with the files that root had in it. None outside root's commands.
_earlier_files: dict[Path, set[_FileId]] | None = None


@contextmanager
def hand_over_new_files() -> Iterator[None]:
    """Give root's new files in each watched directory to the directory's owner, however the block ends."""
    global _earlier_files  # noqa: PLW0603 - a process runs one command, whose threads all open directories
    watched: dict[Path, set[_FileId]] = {}
    if os.name == "posix" and os.geteuid() == 0:
        _earlier_files = watched
    try:
        yield
    finally:
        _earlier_files = None
        for directory, earlier_files in watched.items():
            # The directory may be gone. In a container, root may lack the right to give files away.
            with suppress(FileNotFoundError, PermissionError):
                _hand_over(directory, earlier_files)


def watch_directory(directory: Path) -> None:
    """Announce that the running command may write to a directory with a server's state."""
    watched = _earlier_files
    if watched is None:
        return
    with suppress(OSError):  # A missing directory will be root's own, and the caller reports an unusable one.
        if directory.stat().st_uid != 0 and directory.resolve() not in watched:
            directory = directory.resolve()
            watched[directory] = {(status.st_dev, status.st_ino) for _, _, status in _find_files_of_root(directory)}


def _hand_over(directory: Path, earlier_files: set[_FileId]) -> None:
    owner = directory.lstat()
    name_counts: Counter[_FileId] = Counter()
    for parent, name, status in _find_files_of_root(directory):
        file_id = (status.st_dev, status.st_ino)
        name_counts[file_id] += 1
        is_only_inside = stat.S_ISDIR(status.st_mode) or name_counts[file_id] == status.st_nlink
        if is_only_inside and file_id not in earlier_files:
            descriptor = os.open(name, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK, dir_fd=parent)
            try:
                if os.path.samestat(status, os.fstat(descriptor)):  # the owner may have replaced the name meanwhile
                    os.fchown(descriptor, owner.st_uid, owner.st_gid)
            finally:
                os.close(descriptor)


def _find_files_of_root(directory: Path) -> Iterator[tuple[int, str, os.stat_result]]:
    """Yield the parent's descriptor, the name and the status of each file and folder that root owns in a directory."""
    for _, folders, files, parent in os.fwalk(directory):
        for name in (*folders, *files):
            with suppress(FileNotFoundError):  # the owner's broker may be running
                status = os.lstat(name, dir_fd=parent)
                if status.st_uid == 0 and stat.S_IFMT(status.st_mode) in {stat.S_IFREG, stat.S_IFDIR}:
                    yield parent, name, status
