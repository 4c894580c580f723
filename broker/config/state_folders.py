"""File permissions of a broker's state folders.

State outside the data directory is as private as that directory. A secure broker that has no data directory, or has
yet to create it, keeps everything from other users.
"""

from __future__ import annotations

import contextlib
import shlex
from collections.abc import Iterator
from pathlib import Path

from triplewire.broker.runtime.ownership import watch_directory
from triplewire.broker.runtime.privacy import PRIVATE_UMASK, find_umask_like, is_readable_by_all

from .sections import Config


def choose_umask(config: Config) -> int:
    """Return the permissions that new files and folders with a broker's state must not have."""
    if config.store.data:
        with contextlib.suppress(OSError):
            return find_umask_like(Path(config.store.data))
    return PRIVATE_UMASK if config.security.enabled else 0


def create_private_folders(config: Config) -> None:
    """Create the missing folders for a broker's state, in a process whose umask is not the broker's to change."""
    if mask := choose_umask(config):
        for folder, _ in list_state_folders(config):
            with contextlib.suppress(OSError):  # the component that needs the folder reports this
                folder.mkdir(0o777 & ~mask, parents=True)


def watch_state_folders(config: Config) -> None:
    """Call `watch_directory` for each folder in which the settings place a server's state."""
    names = [config.store.data, config.store.history_directory, config.security.directory, config.tracker.data]
    for connectors in config.inputs, config.outputs:
        names += [connector.directory for connector in connectors.values()]
    for name in filter(None, names):
        watch_directory(Path(name))


def describe_exposed_folders(config: Config) -> str:
    """Name the folders in which any user can read a secure broker's data, or return an empty string."""
    folders = []
    for folder, pattern in list_state_folders(config) if config.security.enabled else ():
        with contextlib.suppress(OSError):
            if any(map(is_readable_by_all, folder.glob(pattern) if pattern else [folder])):
                folders.append(str(folder))
    if not folders:
        return ""
    return f"every user of this machine can read the broker's data, unless you run: chmod 700 {shlex.join(folders)}"


def list_state_folders(config: Config) -> Iterator[tuple[Path, str]]:
    """Yield each folder that the settings name for data, with a pattern for its files, or "" if all are data."""
    if config.store.data:
        yield Path(config.store.data), ""
    if config.store.history_directory:
        yield Path(config.store.history_directory), "*.sqlite"
    for section, connectors in ("inputs", config.inputs), ("outputs", config.outputs):
        for directory in sorted({connector.directory for connector in connectors.values()} - {""}):
            yield Path(directory, section), "*.db"
