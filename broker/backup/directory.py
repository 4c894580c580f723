"""The backup of a running broker: its journal together with its side files.

Theory of operation. The broker does not pause for a backup, so each file is copied at another moment. The backup is
consistent nevertheless if it is a state that a kill could have left, because the broker recovers from those. The *cut*
is the moment at which the copy of the journal ends. It fixes the dataset, and each other file has a safe side of it:

1. Histories, the checkpoint of the idempotency keys, and the snapshot come before the cut. Each knows the last record
   that it covers, and the backup has the records from there to the cut. A start replays them, so a history has each
   point once, and an update has its key if and only if the dataset has the update.
2. An output comes before the cut. Its file has the rows that its receiver will have, and a start sends the difference
   from the dataset. A file from after the cut could have an alarm that the dataset lacks, and that difference would be
   a false all-clear. With a file from before the cut, the difference is a true change. The receiver may have had it
   already, so outputs are the last files before the cut, and the cut only notes the sizes of the segments. What an
   output delivered before its copy is not sent again, and what it had queued is sent with the same IDs.
3. An input comes after the cut. It stores a message's idempotency key before it submits the update, so its copy has
   the key of every message in the dataset, and a redelivered message is not applied twice. A file from before the cut
   could lack such a key. Keys of later messages do no harm: the journal has no receipt for them, so they are applied.
4. Streams come before the cut, so that a stream does not know an event whose triples the dataset lacks. Clients and
   signing keys do not depend on the dataset. They come before the cut too, like any file of an unknown kind.

No order brings back an MQTT message that an input acknowledged after the cut, because its server has then forgotten it.
The position of a Kafka input is ahead of the cut too, but the input finds that out from the keys, and goes back.
"""

from __future__ import annotations

import contextlib
import os
import sqlite3
import stat
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path, PurePath

from triplewire.broker.config import Config
from triplewire.broker.dataset.directory.epochs import read_epochs
from triplewire.broker.dataset.directory.protection_file import (
    PROTECTION_FILE_NAME,
    Protection,
    find_protections,
    read_protections,
    write_protections,
)
from triplewire.broker.dataset.opening import describe_missing_journal
from triplewire.broker.errors import ConfigError, StoreError
from triplewire.broker.history.storage.backup import copy_history
from triplewire.broker.journal.backup import BackupResult, back_up, copy_data_directory, create_backup_directory
from triplewire.broker.journal.copy_folder import check_is_not_copy
from triplewire.broker.journal.recovery import check_is_readable
from triplewire.broker.journal.segment import SEGMENTS_FOLDER, list_segment_start_sequences
from triplewire.broker.journal.snapshot import SNAPSHOTS_FOLDER, list_snapshot_sequence_numbers
from triplewire.broker.runtime.file_copies import copy_file, copy_locked_database, list_database_files
from triplewire.broker.runtime.owner_file import OWNER_FILE_NAME, OwnerFile
from triplewire.broker.runtime.privacy import find_umask_like

from .manifest import MANIFEST_FILE_NAME, read_manifest, write_manifest
from .side_files import (
    BOOKKEEPING_KINDS,
    FileKind,
    SideFile,
    is_at_or_below,
    is_within,
    list_outside_locations,
    list_side_files,
    summarize_names,
)

# These are in every backup.
_DATASET_KINDS = {FileKind.HISTORY, *BOOKKEEPING_KINDS}
_NO_SETTINGS_NOTE = "if the broker has a settings file, add --config, because settings can place state elsewhere"


@dataclass(frozen=True, slots=True)
class BackupReport:
    """The outcome of a backup.

    Attributes:
        result: The outcome of copying the journal.
        notes: Messages about what the backup leaves out by design, or what a restore must put elsewhere.
        failures: Each file that could not be copied intact, with the reason.
    """

    result: BackupResult
    notes: list[str]
    failures: list[str]


class BrokerFileCopier:
    """The `SideFileCopier` for a broker's files. A file that fails is left out, and the others are still copied.

    The caller calls `copy_first`, `copy_before_cut`, `copy_after_cut` and `verify_copies` in that order. Unless
    `complete` is true, the copier handles only the histories, the idempotency keys and the clock's state.

    Attributes:
        failures: The path of each file that was left out, with the reason.
        oldest_history_sequence: The oldest record that the copied histories need to catch up, if they need any.
    """

    def __init__(self, directory: Path | None, config: Config | None, *, complete: bool) -> None:
        self._directory = directory
        self._config = config
        self._is_complete = complete
        self._copies: dict[Path, SideFile] = {}  # by the original's path
        self.failures: list[str] = []
        self.oldest_history_sequence: int | None = None

    def copy_first(self, out: Path) -> int | None:
        """Copy the histories, and return the oldest record that they need to catch up, if they need any."""
        self._copies = {}
        self.failures = [
            f"{location.folder}, where {location.setting} points, does not exist"
            for location in ([] if self._config is None else list_outside_locations(self._config))
            if location.must_exist and not location.folder.is_dir()
        ]
        if self._is_complete:
            out.chmod(0o700)
        elif self._directory is not None:
            out.chmod(out.stat().st_mode & ~find_umask_like(self._directory))
        sequences = []
        for file in self._list_files(lambda file: file.kind is FileKind.HISTORY):
            with self._copying(file, out) as target:
                sequences.append(copy_history(file.path, target))
        self.oldest_history_sequence = min((sequence for sequence in sequences if sequence is not None), default=None)
        return self.oldest_history_sequence

    def copy_before_cut(self, out: Path) -> None:
        """Copy all remaining files except those of inputs. Outputs come last."""
        files = self._list_files(
            lambda file: file.kind not in {FileKind.HISTORY, FileKind.RECEIPTS} and not _belongs_to_input(file)
        )
        self._copy_files(sorted(files, key=lambda file: file.kind is FileKind.OUTPUT), out)
        if not (out / PROTECTION_FILE_NAME).exists():
            self._record_protections(out)
        elif self._directory is not None:  # A backup without secrets lacks the evidence that overrules the file.
            mode = (out / PROTECTION_FILE_NAME).stat().st_mode
            write_protections(out, read_protections(self._directory))
            (out / PROTECTION_FILE_NAME).chmod(mode)

    def _record_protections(self, out: Path) -> None:
        """Record what is known about a site without that file, which a backup without secrets would not show."""
        protections = {} if self._config is None else find_protections(self._config)
        if self._directory is not None and (self._directory / "clients.db").exists():
            protections[Protection.LOGINS] = True
        if needed := {protection: True for protection, is_needed in protections.items() if is_needed}:
            write_protections(out, needed)

    def copy_after_cut(self, out: Path) -> None:
        """Copy the files of inputs."""
        self._copy_files(self._list_files(_belongs_to_input), out)

    def verify_copies(self) -> None:
        """Merge each copied database with its log, check all copies, and remove those that are damaged."""
        for original, copy in self._copies.items():
            if list_database_files(copy.path)[1].exists():
                with contextlib.suppress(sqlite3.Error), contextlib.closing(sqlite3.connect(copy.path)) as database:
                    database.execute("PRAGMA wal_checkpoint")
            if problem := copy.find_problem():
                self._discard(original, copy.path, problem)
        # The journal's backup has copied the idempotency keys. A broker starts even if they are damaged.
        for file in self._list_files(lambda file: file.kind is FileKind.RECEIPTS):
            if problem := file.find_problem():
                self.failures.append(f"the older keys of {file.path}, because {problem}")

    def describe_omissions(self) -> Iterator[str]:
        """Yield notes on the files that the backup leaves out by design, or that a restore must put elsewhere."""
        if not self._is_complete:
            files = [file for file in list_side_files(self._directory, self._config) if file.kind not in _DATASET_KINDS]
            if files:
                yield f"left out: {summarize_names(files)}; only a backup with secrets can replace the broker"
        elif self._config is None:
            yield _NO_SETTINGS_NOTE
        else:
            yield from describe_outside_locations(self._config, [file.name for file in self._copies.values()])

    def _list_files(self, is_wanted: Callable[[SideFile], bool]) -> list[SideFile]:
        files = list_side_files(self._directory, self._config)
        return [file for file in files if (self._is_complete or file.kind in _DATASET_KINDS) and is_wanted(file)]

    def _copy_files(self, files: list[SideFile], out: Path) -> None:
        for file in files:
            with self._copying(file, out) as target:
                (copy_locked_database if file.is_locked_database else copy_file)(file.path, target)

    @contextlib.contextmanager
    def _copying(self, file: SideFile, out: Path) -> Iterator[Path]:
        """Create the folders for a file's copy, yield the copy's path, and record the outcome of the block."""
        target = out / file.name
        # The innermost folders of the original and of the copy correspond, also for a file outside the directory.
        for folder, original in reversed(list(zip(file.name.parents[:-1], file.path.parents, strict=False))):
            if not (out / folder).exists():
                (out / folder).mkdir()
                (out / folder).chmod(original.stat().st_mode | stat.S_IWUSR)
        try:
            yield target
        except (OSError, sqlite3.Error) as error:
            self._discard(file.path, target, f"it can't be copied: {error}")
        else:
            self._copies[file.path] = SideFile(target, file.name)

    def _discard(self, original: Path, copy: Path, reason: str) -> None:
        for path in list_database_files(copy):
            path.unlink(missing_ok=True)
        if os.path.lexists(original):  # otherwise the broker has just deleted it, as it does with an expired key
            self.failures.append(f"{original}, because {reason}")


def _belongs_to_input(file: SideFile) -> bool:
    return file.name.parent.name == "inputs"


def describe_outside_locations(config: Config, file_names: list[PurePath]) -> Iterator[str]:
    """Yield, for each setting that places some of a backup's files elsewhere, where a restore must put them."""
    for location in list_outside_locations(config):
        patterns = location.patterns_in_backup
        patterns = [pattern for pattern in patterns if any(is_at_or_below(name, pattern) for name in file_names)]
        if names := " and ".join(patterns):
            yield f"a restore must put {names} of the backup into {location.folder} ({location.setting})"


def describe_overlooked_keys(config: Config) -> Iterator[str]:
    """Yield a failure if the running broker has its clients in a `security.directory` that `config` lacks."""
    with contextlib.suppress(ConfigError):
        folder = OwnerFile.read(Path(config.store.data)).key_directory
        if folder and not config.security.directory and not is_within(Path(folder), config.store.data):
            yield f"the clients and keys in {folder}; give the broker's settings with --config"


def back_up_directory(directory: Path, out: Path, config: Config | None, *, complete: bool) -> BackupReport:
    """Copy the dataset and the histories to the new data directory `out`, and with `complete` all side files.

    `config` is needed only to find the state that settings place outside `directory`.

    Raises:
        StoreError: `out` is not empty or cannot be written, or the journal cannot be copied.
        JournalDamaged: The dataset has no intact snapshot to start from.
    """
    copier = BrokerFileCopier(directory, config, complete=complete)
    if complete:
        check_can_be_copied(directory, out)
        with create_backup_directory(out):
            result, epochs = copy_with_epochs(directory, out, copier)
            write_manifest(out, result.last_sequence_number, copier.failures, epochs)
    else:
        result = back_up(directory, out, copier)
    return BackupReport(result, list(copier.describe_omissions()), copier.failures)


def copy_with_epochs(
    directory: Path, out: Path, copier: BrokerFileCopier, first_needed_sequence: int | None = None
) -> tuple[BackupResult, list[tuple[str, int]]]:
    """Call `copy_data_directory`, and also return the journal's epochs that the copied records belong to, if known."""
    epochs = read_epochs(directory)
    result = copy_data_directory(directory, out, copier, first_needed_sequence)
    if epochs != read_epochs(directory):  # a broker has started meanwhile, and may have used a number again
        return result, []
    with contextlib.suppress(ValueError, OSError):
        epochs = epochs or read_manifest(directory, result.last_sequence_number).epochs
    return result, epochs


def is_data_directory(directory: Path) -> bool:
    """Return whether `directory` is a backup, or a broker has kept its journal in it."""
    return any((directory / name).exists() for name in (SEGMENTS_FOLDER, SNAPSHOTS_FOLDER, MANIFEST_FILE_NAME))


def check_is_data_directory(directory: Path) -> None:
    """Raise `StoreError` unless `directory` is a finished backup, or a broker has run on it."""
    check_is_readable(directory)
    check_is_not_copy(directory)
    if not is_data_directory(directory):
        hint = "; for a security.directory, add --config" if (directory / OWNER_FILE_NAME).exists() else ""
        raise StoreError(f"{directory} has neither a journal nor snapshots, so it is no data directory or backup{hint}")


def check_can_be_copied(directory: Path, out: Path) -> None:
    """Raise `StoreError` unless `out` can become a complete copy of `directory`, which need not have any record yet."""
    check_is_data_directory(directory)
    if is_within(out, directory):
        raise StoreError(f"{out} is inside {directory}, so the copy would contain itself; choose another place")
    if loss := describe_missing_journal(directory):
        raise StoreError(loss)
    has_dataset = list_segment_start_sequences(directory) or list_snapshot_sequence_numbers(directory)
    if not has_dataset and (directory / "store").is_dir():  # the disk engine may have data that the copy would lack
        raise StoreError(f"{directory} has neither a journal nor snapshots")
