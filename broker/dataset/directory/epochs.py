"""The file `epochs.json`, which shows whether a follower's records are still part of this journal.

A follower has the records up to some sequence number. Its leader may since have lost the end of its journal,
through a power loss or a repair, and reused those numbers for other deltas. So each opening of a journal
starts an epoch with a random ID, and the journal remembers up to which record each earlier epoch is still
valid.

A restore continues the epochs of its source, and ends the last one where the copied journal ends. So a follower that
has no later record continues as after a restart, and any other notices the loss.
"""

from __future__ import annotations

import json
import secrets
from pathlib import Path

from triplewire.broker.errors import StoreError
from triplewire.broker.runtime.files import write_atomically

_EPOCHS_FILE = "epochs.json"
_MAX_STORED_EPOCHS = 1000


class JournalEpochHistory:
    """The history of a journal's openings, or epochs, oldest first.

    Each entry has a random ID and the sequence number of the journal's last record when the epoch started.

    Attributes:
        is_saved: Whether the file has the current epoch. Until then, no record may be appended, because a follower
            could take it for a record of the previous epoch.
    """

    def __init__(self, epoch_starts: list[tuple[str, int]]) -> None:
        assert epoch_starts
        self._epoch_starts = epoch_starts
        self.is_saved = True

    @classmethod
    def plan_new_epoch(cls, directory: Path, last_sequence: int) -> JournalEpochHistory:
        """Return the history with a new epoch after record `last_sequence`, which `save` has yet to store."""
        history = cls(_add_epoch(read_epochs(directory), last_sequence))
        history.is_saved = False
        return history

    def save(self, directory: Path) -> None:
        """Persist the history, unless it is already saved.

        Raises:
            StoreError: The file can't be written.
        """
        if self.is_saved:
            return
        try:
            _write_epochs(directory, self._epoch_starts)
        except OSError as error:
            raise StoreError(f"{directory / _EPOCHS_FILE} can't be written: {error.strerror}") from error
        self.is_saved = True

    @property
    def current_epoch_id(self) -> str:
        """The random ID of the current epoch, the period since the journal was last opened."""
        return self._epoch_starts[-1][0]

    @property
    def previous_epoch_id(self) -> str | None:
        """The ID of the epoch before the current one, or None if there is none or it has been forgotten."""
        return self._epoch_starts[-2][0] if len(self._epoch_starts) > 1 else None

    def contains_record(self, epoch: str, sequence: int) -> bool:
        """Return whether the records up to `sequence`, read during the journal's opening `epoch`, are still valid."""
        epoch_ids = [name for name, _ in self._epoch_starts]
        if epoch not in epoch_ids:
            return False
        later_epochs = self._epoch_starts[epoch_ids.index(epoch) + 1 :]
        return all(sequence <= last_sequence for _, last_sequence in later_epochs)


def forget_epochs(directory: Path) -> None:
    """Make all followers start again from a snapshot, because the dataset changes without a journal record."""
    (directory / _EPOCHS_FILE).unlink(missing_ok=True)


def read_sequence_at_last_opening(directory: Path) -> int:
    """Return the number of the last record that the journal had when it was last opened, or 0 if that is unknown."""
    epochs = read_epochs(directory)
    return epochs[-1][1] if epochs else 0


def read_epochs(directory: Path) -> list[tuple[str, int]]:
    """Return the ID of each stored epoch and the last record before it, oldest first."""
    try:
        return [(str(name), int(last)) for name, last in json.loads((directory / _EPOCHS_FILE).read_bytes())]
    except (OSError, ValueError, TypeError):
        return []  # no earlier epoch is known, so followers start again from a snapshot


def start_epoch_after(directory: Path, epochs: list[tuple[str, int]], last_sequence: int) -> None:
    """Durably store `epochs` and a new one that starts after record `last_sequence`.

    Raises:
        OSError: The file can't be written.
    """
    _write_epochs(directory, _add_epoch(epochs, last_sequence))


def _add_epoch(epochs: list[tuple[str, int]], last_sequence: int) -> list[tuple[str, int]]:
    return [*epochs, (secrets.token_hex(8), last_sequence)][-_MAX_STORED_EPOCHS:]


def _write_epochs(directory: Path, epochs: list[tuple[str, int]]) -> None:
    write_atomically(directory / _EPOCHS_FILE, json.dumps(epochs).encode())
