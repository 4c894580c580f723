"""The format number of a data directory, by which a broker refuses what a newer version has written.

The number covers everything in the directory and in its backups. Segments and snapshots repeat it, because programs
also read them on their own, and because releases before 2.0 check only that field. Those releases wrote format 1, and
no file with the number.

Raise `FORMAT` whenever an earlier release would misread or damage what this one stores. Then write the file before the
first change that needs the new number. Histories, `clients.db`, the connectors' files and the outbox can be outside the
directory, so each of them has a number of its own, which is SQLite's `user_version`.
"""

from __future__ import annotations

import json
from pathlib import Path
from typing import Final

from triplewire.broker.errors import StoreError
from triplewire.broker.runtime.files import write_atomically

FORMAT: Final = 2
FORMAT_FILE_NAME: Final = "triplewire-format.json"
FORMAT_WITHOUT_FILE: Final = 1


def check_format(directory: Path) -> int:
    """Return the format of a data directory or a backup, which need not exist yet.

    Raises:
        StoreError: A newer version has written the directory, or its format cannot be read.
    """
    path = directory / FORMAT_FILE_NAME
    try:
        number = int(json.loads(path.read_bytes())["format"])
    except (FileNotFoundError, NotADirectoryError):
        return FORMAT_WITHOUT_FILE
    except OSError as error:
        raise StoreError(f"{path} can't be read: {error.strerror}") from error
    except (ValueError, KeyError, TypeError) as error:
        raise StoreError(f"{path} is damaged: delete it, unless a newer version has used the directory") from error
    refuse_newer_format(number, directory)
    return number


def refuse_newer_format(number: int, subject: Path | str) -> None:
    """Raise `StoreError` if `number` is the format of a newer version. That is no damage, so nothing may repair it."""
    if number > FORMAT:
        raise StoreError(
            f"{subject} has format {number}, and this version of Triplewire reads only up to format {FORMAT}: "
            "install the newer version again, or use a backup from before the upgrade"
        )


def record_format(directory: Path) -> None:
    """Give a locked data directory this version's format.

    Raises:
        StoreError: A newer version has written the directory.
        OSError: The file cannot be written.
    """
    if check_format(directory) != FORMAT:
        write_atomically(directory / FORMAT_FILE_NAME, json.dumps({"format": FORMAT}).encode())
