"""Finding the line of an invalid setting in the settings file."""

from __future__ import annotations

import contextlib
import tomllib
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from triplewire.broker.errors import ConfigError, InvalidSetting
from triplewire.broker.text_files import decode_text


@contextlib.contextmanager
def locate_invalid_setting(path: Path | None) -> Iterator[None]:
    """Add the file and the line to an `InvalidSetting` from the block, if the settings file `path` has that setting."""
    try:
        yield
    except InvalidSetting as error:
        if path is not None and path.is_file() and (line := _find_line(decode_text(path.read_bytes()), error)):
            raise ConfigError(f"{path}, line {line}: {error}") from error
        raise


def _find_line(text: str, error: InvalidSetting) -> int | None:
    """Return the line of an error.

    `tomllib` reports no positions, so parse ever more lines until the setting appears.
    """
    lines = text.split("\n")
    first_line = 1
    for last_line in range(1, len(lines) + 1):
        try:
            value: Any = tomllib.loads("\n".join(lines[:last_line]) + "\n")
        except tomllib.TOMLDecodeError:  # within a value of several lines
            continue
        for key in error.setting.split("."):
            value = value.get(key) if isinstance(value, dict) else None
        if isinstance(value, str):
            return max(first_line, last_line - value.count("\n") + error.line_in_value - 1)
        if value is not None:
            return first_line
        first_line = last_line + 1
    return None
