"""The manifest of a complete backup, which shows whether the backup has lost a file.

::

    {"format": 1, "sequence": LAST RECORD, "sizes": {PATH: BYTES}, "failures": [WHAT COULD NOT BE COPIED],
     "epochs": [THE CONTENT OF epochs.json]}

A backup is a data directory, and a broker that runs on it deletes files. So the manifest holds only until a broker of
any version opens the directory. The files have their own checksums or structure, so the manifest needs only sizes.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Iterator
from dataclasses import asdict, dataclass, field
from pathlib import Path

from triplewire.broker.journal.recovery import INCOMPLETE_BACKUP_FILE_NAME
from triplewire.broker.runtime.files import write_and_fsync

MANIFEST_FILE_NAME = "BACKUP-MANIFEST.json"
_FORMAT_VERSION = 1
_FILES_OF_OPENED_DIRECTORY = ("lock", "epochs.json")


@dataclass(frozen=True, slots=True)
class BackupManifest:
    """The content of a manifest. The default expects nothing of a directory."""

    sequence: int = 0
    sizes: dict[str, int] = field(default_factory=dict)
    failures: list[str] = field(default_factory=list)
    epochs: list[tuple[str, int]] = field(default_factory=list)

    def find_losses(self, directory: Path) -> Iterator[tuple[str, str]]:
        """Yield the name of each file that is missing or cut short, with a description of the loss."""
        for name, expected_size in self.sizes.items():
            if not (directory / name).is_file():
                yield name, "it is missing"
            elif (size := (directory / name).stat().st_size) < expected_size:
                yield name, f"it has only {size} of its {expected_size} bytes"


def write_manifest(backup: Path, sequence: int, failures: list[str], epochs: Iterable[tuple[str, int]] = ()) -> None:
    """List the files of a new backup that ends with record `sequence`. Raises `OSError`."""
    paths = sorted(path for path in backup.rglob("*") if path.is_file() and path.name != INCOMPLETE_BACKUP_FILE_NAME)
    sizes = {str(path.relative_to(backup)): path.stat().st_size for path in paths}
    manifest = BackupManifest(sequence, sizes, failures, list(epochs))
    document = {"format": _FORMAT_VERSION, **asdict(manifest)}
    write_and_fsync(backup / MANIFEST_FILE_NAME, json.dumps(document, indent=1).encode())


def read_manifest(directory: Path, last_sequence: int) -> BackupManifest:
    """Return the manifest of a directory that ends with record `last_sequence`, or an empty one if none holds.

    Raises:
        ValueError: The manifest is damaged.
        OSError: The manifest cannot be read.
    """
    path = directory / MANIFEST_FILE_NAME
    if not path.exists() or any((directory / name).exists() for name in _FILES_OF_OPENED_DIRECTORY):
        return BackupManifest()
    try:
        document = json.loads(path.read_bytes())
        if document["format"] != _FORMAT_VERSION:
            raise ValueError(f"its format is not {_FORMAT_VERSION}")
        sizes = {name: int(size) for name, size in document["sizes"].items()}
        epochs = [(str(name), int(last)) for name, last in document.get("epochs", ())]
        manifest = BackupManifest(int(document["sequence"]), sizes, list(map(str, document["failures"])), epochs)
    except (KeyError, TypeError, AttributeError) as error:
        raise ValueError(repr(error)) from error
    # Version 0.4.0 copies an outdated manifest into its backups, like any file that it does not know.
    return manifest if last_sequence <= manifest.sequence else BackupManifest()
