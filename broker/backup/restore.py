"""Restoring a backup, or an earlier state of a data directory, into a new data directory.

A restore is a complete backup of its source, which may therefore be in use. For an earlier state, the copy then gets a
record that undoes the later ones (`journal/undo.py`). No broker starts on the copy before all of that is durable.
"""

from __future__ import annotations

import contextlib
import shutil
import stat
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from pathlib import Path

from triplewire.broker.config import Config
from triplewire.broker.config.connector_kinds import FEED
from triplewire.broker.config.state_folders import choose_umask
from triplewire.broker.dataset.directory.epochs import start_epoch_after
from triplewire.broker.errors import StoreError
from triplewire.broker.journal.backup import copy_earlier_segments, create_backup_directory
from triplewire.broker.journal.point_in_time import PointInTime
from triplewire.broker.journal.recovery import INCOMPLETE_BACKUP_FILE_NAME
from triplewire.broker.journal.undo import UndoRecord, find_earlier_state, undo_later_records
from triplewire.broker.runtime.file_copies import copy_file
from triplewire.broker.runtime.files import fsync_folder_recursively, set_aside

from .directory import BrokerFileCopier, check_can_be_copied, copy_with_epochs
from .feeds import reset_undone_feeds
from .manifest import MANIFEST_FILE_NAME, read_manifest
from .side_files import (
    BOOKKEEPING_KINDS,
    SHARED_STATE_FILE_NAME,
    FileKind,
    SideFile,
    list_outside_locations,
    list_side_files,
    summarize_names,
)

_UNREPORTED_KINDS = {*BOOKKEEPING_KINDS, FileKind.SHARED_STATE}
_KAFKA_NOTE = "the clients, keys and connectors of brokers on Kafka can only be restored into topics"


@dataclass(frozen=True, slots=True)
class RestoreReport:
    """The outcome of a restore.

    Attributes:
        sequence: The record after which the source's dataset was as the restored one is.
        undo_record: The record that has taken the dataset back, if one was needed.
        notes: Messages about the state beside the dataset.
        oldest_history_sequence: The oldest record that the restored histories need to catch up, if they need any.
        reset_feeds: The feeds that will apply their present documents again.
    """

    sequence: int
    undo_record: UndoRecord | None
    notes: list[str]
    oldest_history_sequence: int | None = None
    reset_feeds: Sequence[str] = ()


def restore_directory(
    source: Path, target: Path, config: Config, at: PointInTime | None = None, *, partial: bool = False
) -> RestoreReport:
    """Create the data directory `target` from `source`. After a failure, `target` is as it was.

    `config` has the settings of the broker that will run on `target`.

    Raises:
        StoreError: `target` is not empty or cannot be written, or `at` is out of reach. Unless `partial` is true, also
            if a file of `source` is missing or damaged.
        JournalDamaged: The journal of `source` is damaged.
    """
    with create_restored_copy(source, target, at, partial=partial) as copy:
        copy_earlier_segments(source, target)  # for the followers and archives that are behind
        label = "also restored" if copy.undo_record is None else "only the dataset went back; copied unchanged"
        notes = [*_describe_side_files(target, label), *copy.notes, *place_outside_state(target, config)]
        reset_feeds = list(copy.reset_feeds)
        if copy.undo_record is not None:
            feeds = {name: each for name, each in config.inputs.items() if each.kind is FEED}
            outside_files = list_side_files(None, Config(store=config.store, inputs=feeds))
            outside_feeds, failures = reset_undone_feeds(outside_files, target, copy.sequence)
            reset_feeds += outside_feeds
            notes += failures
    return replace(copy, notes=notes, reset_feeds=sorted(set(reset_feeds)))


@contextlib.contextmanager
def create_restored_copy(
    source: Path, target: Path, at: PointInTime | None, *, partial: bool
) -> Iterator[RestoreReport]:
    """Fill `target` as `restore_directory` does, and let the block finish it. The report's notes are the losses."""
    check_can_be_copied(source, target)
    state = None if at is None else find_earlier_state(source, at)
    copier = BrokerFileCopier(source, None, complete=True)
    with _create_target(target):
        result, epochs = copy_with_epochs(source, target, copier, None if state is None else state.sequence + 1)
        last_sequence = result.last_sequence_number
        losses = accept_losses(source, last_sequence, copier.failures, partial=partial)
        for path in target.rglob("*"):  # a backup may have been made read-only
            path.chmod(path.stat().st_mode | stat.S_IWUSR)
        if losses and (target / "keys").exists() and not (target / "clients.db").exists():
            set_aside(target / "keys")  # so that no revoked token becomes valid again
        if epochs:  # before the next record, whose number the source may have used for another change
            start_epoch_after(target, epochs, last_sequence)
        undo_record = None if state is None else undo_later_records(target, state)
        sequence = last_sequence if state is None else state.sequence
        reset_feeds: list[str] = []
        if undo_record is not None:
            reset_feeds, failures = reset_undone_feeds(list_side_files(target), target, sequence)
            losses += failures
        yield RestoreReport(sequence, undo_record, losses, copier.oldest_history_sequence, reset_feeds)


@contextlib.contextmanager
def _create_target(target: Path) -> Iterator[None]:
    """Let the block fill `target`. Unlike a failed backup, a failed restore leaves no marker that blocks a retry."""
    with contextlib.ExitStack() as cleanup:
        is_new = not target.exists()
        with create_backup_directory(target, "nothing was restored"):
            if is_new:
                cleanup.callback(target.rmdir)
            cleanup.callback(_remove_marker_if_alone, target)
            yield
        cleanup.pop_all()


def _remove_marker_if_alone(target: Path) -> None:
    marker = target / INCOMPLETE_BACKUP_FILE_NAME
    if list(target.iterdir()) == [marker]:
        marker.unlink()


def accept_losses(source: Path, last_sequence: int, failures: list[str], *, partial: bool) -> list[str]:
    """Return a note for each of `failures`, and for each file that `source` lacks according to its manifest.

    Raises:
        StoreError: There is such a loss, and `partial` is false.
    """
    try:
        manifest = read_manifest(source, last_sequence)
    except ValueError as error:
        losses = [f"{source / MANIFEST_FILE_NAME}, because it is damaged: {error}"]
    else:
        losses = [f"{source / name}, because {loss}" for name, loss in manifest.find_losses(source)] + manifest.failures
    losses += failures
    if losses and not partial:
        raise StoreError(f"the restore would lack {'; '.join(losses)}. Use another backup, or --partial for the rest")
    return [f"not restored: {loss}" for loss in losses]


def _describe_side_files(directory: Path, label: str) -> Iterator[str]:
    if names := summarize_names(file for file in list_side_files(directory) if file.kind not in _UNREPORTED_KINDS):
        yield f"{label}: {names}"
    if (directory / SHARED_STATE_FILE_NAME).exists():
        yield _KAFKA_NOTE


def place_outside_state(backup: Path, config: Config) -> list[str]:
    """Copy intact state from `backup` to the folders in which the settings place it, and return a note for each folder.

    A folder that has such state keeps it, because that state is probably newer, and may be in use.

    Raises:
        OSError: A file cannot be copied. The earlier copies have been removed.
    """
    notes = []
    with contextlib.ExitStack() as cleanup:
        for location in list_outside_locations(config):
            place = f"{location.folder} ({location.setting})"
            paths = [path for pattern in location.patterns for path in (backup / location.parent).glob(pattern)]
            paths = [
                path for path in paths if path.is_dir() or not SideFile(path, path.relative_to(backup)).find_problem()
            ]
            # SQLite would apply a leftover log to the restored database.
            if any(any(location.folder.glob(pattern + end)) for pattern in location.patterns for end in ("", "-wal")):
                notes.append(f"{place} keeps its present state" + ("; only an empty one is restored" if paths else ""))
            elif not paths:
                notes.append(f"{place} stays empty, because the source has no state for it")
            else:
                location.folder.mkdir(mode=0o700, parents=True, exist_ok=True)
                for path in paths:
                    _copy_into_place(path, location.folder / path.name, choose_umask(config), cleanup)
                fsync_folder_recursively(location.folder)
                notes.append(f"{place} now has {', '.join(path.name for path in paths)}")
        cleanup.pop_all()
    return notes


def _copy_into_place(source: Path, target: Path, umask: int, cleanup: contextlib.ExitStack) -> None:
    if source.is_dir():
        target.mkdir(mode=0o700)
        cleanup.callback(shutil.rmtree, target)
        shutil.copytree(source, target, dirs_exist_ok=True)
    else:
        cleanup.callback(target.unlink, missing_ok=True)
        copy_file(source, target)
    target.chmod(target.stat().st_mode & ~umask | stat.S_IWUSR)
