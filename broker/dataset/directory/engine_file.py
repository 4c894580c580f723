"""The file in which a data directory remembers its engine.

A backup includes this file but not the disk engine's store, so a restored directory remembers the engine too.
"""

from __future__ import annotations

import json
from pathlib import Path
from typing import Final

from triplewire.broker.config import StoreConfig
from triplewire.broker.runtime.files import write_atomically

ENGINE_FILE_NAME: Final = "engine.json"


def choose_engine(config: StoreConfig) -> str:
    """Return the engine that the settings name, or else the one that last opened the data directory."""
    if config.engine != "auto":
        return config.engine
    directory = Path(config.data)
    # Releases before 2.0 did not write the file.
    return _read_engine(directory) or ("disk" if has_disk_store(directory) else "memory")


def remember_engine(directory: Path, engine: str) -> None:
    """Persist the engine that has opened a data directory. Raise `OSError` if the file cannot be written."""
    if _read_engine(directory) != engine:
        write_atomically(directory / ENGINE_FILE_NAME, json.dumps({"engine": engine}).encode())


def has_disk_store(directory: Path) -> bool:
    """Check whether the disk engine has written a data directory."""
    return (directory / "store").is_dir()


def _read_engine(directory: Path) -> str | None:
    """Return the engine in a directory's file, or None if that file is missing or damaged."""
    try:
        engine: str = json.loads((directory / ENGINE_FILE_NAME).read_bytes())["engine"]
    except (OSError, ValueError, KeyError, TypeError):
        return None
    return engine if engine in ("memory", "disk") else None
