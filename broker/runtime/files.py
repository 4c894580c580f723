"""Durable and atomic file writes."""

from __future__ import annotations

import errno
import os
import shutil
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import BinaryIO

try:
    import fcntl
except ImportError:  # Windows
    fcntl = None  # type: ignore[assignment]

_UNSUPPORTED_ERRNOS = frozenset({errno.ENOTSUP, errno.EOPNOTSUPP, errno.ENOTTY, errno.EINVAL})


def fsync_descriptor(descriptor: int) -> None:
    """Make an open file durable. On macOS, `os.fsync` alone would leave the data in the drive's cache."""
    if (full_fsync := getattr(fcntl, "F_FULLFSYNC", None)) is not None:
        try:
            fcntl.fcntl(descriptor, full_fsync)
        except OSError as error:
            if error.errno not in _UNSUPPORTED_ERRNOS:  # network file systems may not support it
                raise
        else:
            return
    os.fsync(descriptor)


def fsync_folder(folder: Path) -> None:
    """Make the creation, removal and renaming of files in `folder` durable."""
    fsync_file(folder)


def fsync_file_and_name(path: Path) -> None:
    """Make a file durable, with its name and that of its folder.

    Call this for a file that an earlier process has left. If that was killed before its sync, the file shows data that
    a power loss would still take back.
    """
    fsync_file(path)
    fsync_folder(path.parent)
    with suppress(PermissionError):  # The folder is not new if its parent is closed to us.
        fsync_folder(path.absolute().parent.parent)


def fsync_folder_recursively(folder: Path) -> None:
    """Make `folder` durable, with its own name and everything below it."""
    for path in (*folder.rglob("*"), folder, folder.parent):
        fsync_file(path)


def fsync_file(path: Path) -> None:
    """Make the content of a file durable, but not its name."""
    descriptor = os.open(path, os.O_RDONLY)
    try:
        fsync_descriptor(descriptor)
    finally:
        os.close(descriptor)


def link_or_copy(source: Path, destination: Path) -> None:
    """Give a file a second name, or copy it. A link fails between two mounts, and on some file systems."""
    try:
        os.link(source, destination)
    except OSError:
        shutil.copyfile(source, destination)


def set_aside(path: Path) -> Path:
    """Rename a file or folder to a free name that ends in `.aside`, and return that path. Raises `OSError`."""
    number = 0
    while (target := path.with_name(f"{path.name}.{number}.aside")).exists():
        number += 1
    path.rename(target)
    return target


def write_and_fsync(path: Path, data: bytes) -> None:
    """Write a file and make its content durable. Its name is durable only after `fsync_folder`."""
    with path.open("wb") as file:
        file.write(data)
        file.flush()
        fsync_descriptor(file.fileno())


@contextmanager
def atomic_writer(
    path: Path, *, private: bool = False, sync: bool = True, in_user_folder: bool = False
) -> Iterator[BinaryIO]:
    """Open a temporary file that replaces `path` when the block ends without an exception.

    Readers see the old content or the new content, never a part.

    Args:
        path: File to create or replace.
        private: Create the file with mode 600, under a unique temporary name. Otherwise the temporary name is
            `NAME.draft`, so that the next write removes what a crash left; only one process may then write `path`.
        sync: Make the new content and name durable, so that they survive a power loss.
        in_user_folder: Use a unique temporary name, because `NAME.draft` may be a file of the user.

    Raises:
        OSError: The file cannot be written.
    """
    draft = path.with_name(f".{path.name}-{os.urandom(8).hex()}" if in_user_folder else f"{path.name}.draft")
    if private:
        descriptor, name = tempfile.mkstemp(prefix=f".{path.name}-", dir=path.parent)
        os.close(descriptor)
        draft = Path(name)
    try:
        with draft.open("wb") as file:
            yield file
            if sync:
                file.flush()
                fsync_descriptor(file.fileno())
        draft.replace(path)
    except BaseException:
        with suppress(OSError):
            draft.unlink()
        raise
    if sync and os.name == "posix":  # The clients also run on Windows, which cannot open a folder.
        fsync_folder(path.parent)


def write_atomically(path: Path, data: bytes, *, private: bool = False, sync: bool = True) -> None:
    """Replace the content of `path` with `data` in one step. The options are those of `atomic_writer`."""
    with atomic_writer(path, private=private, sync=sync) as file:
        file.write(data)
