"""The problem `disk` in `/health`, which warns before a disk is full, and says what takes the space."""

from __future__ import annotations

import asyncio
import contextlib
import shutil
from collections.abc import AsyncIterator, Callable, Iterator
from itertools import chain
from pathlib import Path

from rich import filesize

from triplewire.broker.config import Config
from triplewire.broker.config.state_folders import list_state_folders
from triplewire.broker.model.lifecycle import Status
from triplewire.broker.runtime.disk_space import is_nearly_full
from triplewire.broker.runtime.problems import join_problems
from triplewire.broker.runtime.supervisor import Supervisor

_CHECK_INTERVAL_S = 2.0
# What can grow in a data directory. The directory may also have the user's own files.
_DATA_PATTERNS = ("journal", "snapshots", "store", "history/*.sqlite", "streams", "inputs", "outputs")
_MAX_LISTED_SIZES = 5


class DiskMonitor:
    """The periodic check of each disk on which the broker stores data. `get_config` returns the current settings."""

    def __init__(self, get_config: Callable[[], Config]) -> None:
        self._get_config = get_config
        self._problem = ""

    @contextlib.asynccontextmanager
    async def running(self, supervisor: Supervisor) -> AsyncIterator[None]:
        """Check the disks now, and periodically during the block."""
        await self._check()
        async with supervisor.repeating("checking the disks", _CHECK_INTERVAL_S, self._check):
            yield

    def status(self) -> Status:
        """Report the result of the last check."""
        return Status(problems={"disk": self._problem})

    async def _check(self) -> None:
        config = self._get_config()
        has_folders = any(list_state_folders(config))
        self._problem = await asyncio.to_thread(describe_full_disks, config) if has_folders else ""


def describe_full_disks(config: Config) -> str:
    """Describe each disk with a broker's data that is nearly full, or return an empty string. This blocks."""
    folders_by_device: dict[int, list[tuple[Path, str]]] = {}
    for folder, pattern in list_state_folders(config):
        if is_nearly_full(folder, config.store.min_free_bytes):
            with contextlib.suppress(OSError):
                folders_by_device.setdefault(folder.stat().st_dev, []).append((folder, pattern))
    problems = []
    for device, folders in folders_by_device.items():
        with contextlib.suppress(OSError):
            problems.append(_describe_disk(device, folders))
    return join_problems(problems)


def _describe_disk(device: int, folders: list[tuple[Path, str]]) -> str:
    first_folder = folders[0][0]
    disk = shutil.disk_usage(first_folder)
    sizes = {}
    for path in chain.from_iterable(_list_data(*each) for each in folders):
        name = path.relative_to(first_folder) if path.is_relative_to(first_folder) else path
        sizes[str(name)] = _measure_bytes(path, device)
    sizes["other files"] = disk.used - sum(sizes.values())
    largest = sorted((name for name in sizes if sizes[name] > 0), key=sizes.__getitem__, reverse=True)
    listing = ", ".join(f"{name} {filesize.decimal(sizes[name])}" for name in largest[:_MAX_LISTED_SIZES])
    return (
        f"only {filesize.decimal(disk.free)} of {filesize.decimal(disk.total)} are free for {first_folder} "
        f"(used by {listing})"
    )


def _list_data(folder: Path, pattern: str) -> Iterator[Path]:
    for each in (pattern,) if pattern else _DATA_PATTERNS:
        yield from folder.glob(each)


def _measure_bytes(path: Path, device: int) -> int:
    """Return the space that a folder, or an SQLite file with its log, takes on a device."""
    size = 0
    with contextlib.suppress(OSError):  # the broker deletes files meanwhile
        for file in path.rglob("*") if path.is_dir() else (path, Path(f"{path}-wal")):
            with contextlib.suppress(OSError):
                status = file.stat()
                if status.st_dev == device:
                    size += status.st_blocks * 512
    return size
