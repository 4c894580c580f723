"""A record of the mistakes that any broker of a test run notices in its own changes. Each fails the current test."""

from __future__ import annotations

import logging
import os
from pathlib import Path

LOGGER_NAME = "triplewire.spu.mistakes"
PATH_VARIABLE = "TEST_MISTAKES_FILE"


def record_mistakes():
    """Write the mistakes of this process, and of its forks, to the file that the environment now names."""
    path = Path(os.environ[PATH_VARIABLE])

    def record(entry):
        _append(path, entry.getMessage())
        return True

    logging.getLogger(LOGGER_NAME).addFilter(record)


def record_logged_mistakes(log_text):
    """Record the mistakes in the log of a broker that was started without `record_mistakes`."""
    for line in log_text.splitlines():
        if LOGGER_NAME in line and PATH_VARIABLE in os.environ:
            _append(Path(os.environ[PATH_VARIABLE]), line)


def take_mistakes():
    """Return the messages of the mistakes since the last call."""
    path = Path(os.environ[PATH_VARIABLE])
    if not path.exists():
        return []
    messages = path.read_text(encoding="utf-8").splitlines()
    path.unlink()
    return messages


def _append(path, message):
    with path.open("a", encoding="utf-8") as file:
        file.write(f"{message}\n")
