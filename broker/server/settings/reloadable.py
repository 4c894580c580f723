"""The comparison of new settings with those in force: what a reload can apply, and what needs a restart."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import asdict
from typing import Any

from triplewire.broker.config import Config
from triplewire.broker.server.parts.table import PARTS


def take_reloadable_sections(running: Config, loaded: Config) -> Config:
    """Return the `running` settings with all that the parts can reload from `loaded`."""
    for part in PARTS:
        running = part.take_settings(running, loaded)
    return running


def list_differences(first: Config, second: Config) -> list[str]:
    """Return the names of the settings that differ. A table that only one side has is named as a whole."""
    return list(_find_differences("", asdict(first), asdict(second)))


def _find_differences(path: str, first: Any, second: Any) -> Iterator[str]:
    if isinstance(first, dict) and isinstance(second, dict):
        for key in first | second:
            yield from _find_differences(f"{path}.{key}" if path else key, first.get(key), second.get(key))
    elif first != second:
        yield path
