"""The files `journal/inference.json` and `journal/validation.json`, which let a start trust the stored derived graphs.

A stamp says that, from one record on, every write of one *epoch* was made with certain rules or shapes. Each opening of
a data directory starts a new epoch, in every version and also for an offline load. So a stamp holds only for the very
next opening, and a program that writes without these rules or shapes invalidates it implicitly. A kill does not,
because a record has an update together with its consequences. The files are in the journal's folder so that they leave
with the records when a backup replaces them.

A start needs the stamp of inference only if it cannot use the stored ranks (`directory/rank_file.py`). Generalized
triples exist only there and in memory. So a dataset with any has no such stamp, and neither has one whose rules need
the ranks.
"""

from __future__ import annotations

import contextlib
import hashlib
import json
from collections.abc import Iterable
from importlib.metadata import version

import pyoxigraph

from triplewire.broker.errors import StoreError
from triplewire.broker.journal.segment import SEGMENTS_FOLDER
from triplewire.broker.runtime.files import fsync_folder, write_atomically

from .persistence import PersistentStorage


def digest_settings(settings: Iterable[str]) -> str:
    """Return a digest of some texts and of the software's versions, which may derive other triples."""
    parts = [version("triplewire"), pyoxigraph.__version__, *settings]
    return hashlib.sha256("\n".join(parts).encode(errors="surrogatepass")).hexdigest()


class DerivationStamp:
    """The stamp of one feature in a data directory.

    Args:
        storage: The data directory.
        feature: "inference" or "validation".
        settings: Everything but the data on which the derived graphs depend, as texts in a fixed order.
    """

    def __init__(self, storage: PersistentStorage, feature: str, settings: Iterable[str]) -> None:
        self._storage = storage
        self._path = storage.directory / SEGMENTS_FOLDER / f"{feature}.json"
        self._digest = digest_settings(settings)
        self._is_written = False

    def holds(self) -> bool:
        """Return whether the derived graphs of the newly opened dataset are known to agree with the settings."""
        with contextlib.suppress(OSError, ValueError, TypeError, KeyError):
            stamp = json.loads(self._path.read_bytes())
            is_own = stamp["epoch"] == self._storage.continued_epoch_id and stamp["rules"] == self._digest
            return bool(is_own and stamp["sequence"] <= self._storage.journal.last_sequence_number)
        return False

    def write(self) -> None:
        """Record that the derived graphs agree with the settings. After a failure, the next start recomputes them."""
        stamp = {
            "epoch": self._storage.journal_epochs.current_epoch_id,
            "sequence": self._storage.journal.last_sequence_number,
            "rules": self._digest,
        }
        self._is_written = True
        with contextlib.suppress(OSError):
            write_atomically(self._path, json.dumps(stamp).encode())

    def remove(self) -> None:
        """Durably make the next start recompute the derived graphs.

        Raises:
            StoreError: The file can't be deleted.
        """
        if not self._is_written:
            return
        try:
            self._path.unlink(missing_ok=True)
            fsync_folder(self._path.parent)
        except OSError as error:
            raise StoreError(f"{self._path} can't be deleted: {error.strerror}") from error
        self._is_written = False
