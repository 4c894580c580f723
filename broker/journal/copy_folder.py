"""The two kinds of data directories, which must never be taken for each other.

A single broker's directory has the only journal of its dataset. The directory of a follower or a broker on Kafka has
the folder `journal-copy` instead, whose content is replaced whenever it differs from the journal elsewhere.
"""

from __future__ import annotations

import os
from pathlib import Path
from typing import Final

from triplewire.broker.errors import StoreError

from .segment import SEGMENTS_FOLDER
from .snapshot import SNAPSHOTS_FOLDER

COPY_FOLDER: Final = "journal-copy"


def is_copy(directory: Path) -> bool:
    """Return whether a follower or a broker on Kafka has used a data directory, and no single broker has."""
    return (directory / COPY_FOLDER).is_dir() and not _has_own_dataset(directory)


def check_is_not_copy(directory: Path) -> None:
    """Raise `StoreError` if a data directory belongs to a follower or a broker on Kafka."""
    if is_copy(directory):
        raise StoreError(
            f"{directory} has no journal, but only the copy that a follower (follow.url) or a broker on Kafka "
            "(journal.kafka) keeps"
        )


def check_may_hold_copy(directory: Path) -> None:
    """Raise `StoreError` if a directory has the dataset of a single broker, or a backup."""
    if _has_own_dataset(directory):
        raise StoreError(
            f"{directory} has the dataset of a single broker, or a backup: "
            "a follower or a broker on Kafka needs a directory of its own"
        )


def _has_own_dataset(directory: Path) -> bool:
    return any(os.path.lexists(directory / name) for name in (SEGMENTS_FOLDER, SNAPSHOTS_FOLDER, "store/CURRENT"))
