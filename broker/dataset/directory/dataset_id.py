"""The ID of a dataset, by which the log of imports tells one broker at two addresses from two brokers."""

from __future__ import annotations

import hashlib
import secrets
from pathlib import Path
from typing import Final

from triplewire.broker.runtime.files import write_atomically

DATASET_ID_FILE: Final = "dataset-id"


def ensure_dataset_id(directory: Path | None) -> str:
    """Return the ID of the dataset in a locked data directory, or a new ID for a dataset without a directory.

    Return an empty string if the ID cannot be stored, for example on a full disk.
    """
    if directory is None:
        return secrets.token_hex(16)
    path = directory / DATASET_ID_FILE
    try:
        if not path.exists():
            write_atomically(path, secrets.token_hex(16).encode())
        # A copy of the directory is another dataset, and its file has another inode.
        return hashlib.sha256(b"%d %b" % (path.stat().st_ino, path.read_bytes())).hexdigest()[:32]
    except OSError:
        return ""
