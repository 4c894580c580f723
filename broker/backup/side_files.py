"""The *side files* of a broker, which hold its state beside the journal: how to find, check and repair them.

Every file in the data directory is a side file unless this module rules it out. So a backup includes a new kind of file
without any change here. To have that kind checked, add it to `FileKind` and `SideFile._check_content`. To have a repair
set it aside when it is damaged, also add it to `_LOSS_BY_KIND`.
"""

from __future__ import annotations

import contextlib
import os
import sqlite3
import tempfile
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, replace
from enum import Enum
from fnmatch import fnmatchcase
from pathlib import Path, PurePath

from triplewire.broker.automation.confirmed_ages import AGES_FILE_NAME, decode_ages
from triplewire.broker.config import Config
from triplewire.broker.dataset.directory.dataset_id import DATASET_ID_FILE
from triplewire.broker.dataset.directory.engine_file import ENGINE_FILE_NAME
from triplewire.broker.dataset.directory.own_files import LOADING_FOLDER
from triplewire.broker.dataset.directory.protection_file import (
    GIVEN_UP_LOGINS_FILE_NAME,
    PROTECTION_FILE_NAME,
    decode_protections,
)
from triplewire.broker.dataset.directory.rank_file import RANK_FILE_PATH
from triplewire.broker.history.storage.schema import FILE_SUFFIX, HISTORY_FOLDER, connect_for_reading
from triplewire.broker.journal.copy_folder import COPY_FOLDER
from triplewire.broker.journal.directory_format import FORMAT_FILE_NAME
from triplewire.broker.journal.lock import DirectoryLock
from triplewire.broker.journal.receipts import (
    RECEIPT_CHECKPOINT_FILE_NAME,
    read_receipt_checkpoint,
    write_receipt_checkpoint,
)
from triplewire.broker.journal.recovery import INCOMPLETE_BACKUP_FILE_NAME
from triplewire.broker.journal.repair import repair as repair_journal
from triplewire.broker.runtime.deletion_clock import CLOCK_FILE_NAME, ClockState
from triplewire.broker.runtime.file_copies import check_database, copy_locked_database, list_database_files
from triplewire.broker.runtime.files import fsync_folder, set_aside

from .manifest import MANIFEST_FILE_NAME

SHARED_STATE_FILE_NAME = "shared-state.jsonl.gz"  # only in a backup of brokers on Kafka

# Paths from the top of the data directory.
_JOURNAL_PATHS = ("journal/*.twj", "snapshots")
_UNNEEDED_PATHS = (
    # These describe one opening of the journal, or the disk engine's copy of it. A restored broker must not trust them.
    *("store", "store.json", "count.json", "dead-terms.json", "epochs.json"),
    *("journal/inference.json", "journal/validation.json", RANK_FILE_PATH),
    COPY_FOLDER,  # The backup of brokers on Kafka reads the topics.
    GIVEN_UP_LOGINS_FILE_NAME,  # The copy of a database has another digest.
    DATASET_ID_FILE,  # A restored dataset may lack the later imports.
    *("lock", "*/lock", LOADING_FOLDER, "readers", "lost+found", MANIFEST_FILE_NAME, INCOMPLETE_BACKUP_FILE_NAME),
)
# Names in any folder. A database's log is copied with the database.
_UNNEEDED_NAMES = ("owner.json", ".lock", "*.draft", "*.aside", "*.db-wal", "*.db-shm", "*.sqlite-wal", "*.sqlite-shm")


class FileKind(Enum):
    """The kinds of side files, each with a pattern for its path. The first that matches applies.

    A pattern without a leading slash also matches in a subfolder, to which a setting may point.
    """

    HISTORY = f"/{HISTORY_FOLDER}/*{FILE_SUFFIX}"
    INPUT = "inputs/*.db"
    OUTPUT = "outputs/*.db"
    CLIENTS = "clients.db"
    SIGNING_KEY = "keys/[0-9]*-*.pem"
    SESSION_KEY = "keys/session.key"
    STREAM = "/streams/*.items"
    RECEIPTS = f"/{RECEIPT_CHECKPOINT_FILE_NAME}"
    SHARED_STATE = f"/{SHARED_STATE_FILE_NAME}"
    CLOCK = f"/{CLOCK_FILE_NAME}"
    AGES = f"/{AGES_FILE_NAME}"
    FORMAT = f"/{FORMAT_FILE_NAME}"
    ENGINE = f"/{ENGINE_FILE_NAME}"
    PROTECTION = f"/{PROTECTION_FILE_NAME}"
    OTHER = "*"


# The broker's own notes, which mean nothing to an operator who reads a report.
BOOKKEEPING_KINDS = {
    FileKind.RECEIPTS,
    FileKind.CLOCK,
    FileKind.AGES,
    FileKind.FORMAT,
    FileKind.ENGINE,
    FileKind.PROTECTION,
}
LOGIN_KINDS = {FileKind.CLIENTS, FileKind.SIGNING_KEY, FileKind.SESSION_KEY}

# What a broker lacks after a file was set aside. A repair leaves the other kinds alone. A stream repairs itself,
# and so do the ages, whose absence would confirm every deletion.
_LOSS_BY_KIND = {
    FileKind.HISTORY: "the history starts again with the present values",
    FileKind.INPUT: "unless it has a client_id, the input starts a new session, without the messages of the old one",
    FileKind.OUTPUT: "the output's waiting messages are lost, and it sends its complete results again",
    FileKind.CLIENTS: "all clients must register again, and all people need new invitations",
    FileKind.SIGNING_KEY: "the tokens that this key signed are no longer valid",
    FileKind.SESSION_KEY: "all logins in the web interface end",
    FileKind.RECEIPTS: "only the idempotency keys in the journal are known",
    FileKind.CLOCK: "the clock is compared with the time of the journal's last record",
}


@dataclass(frozen=True, slots=True)
class SideFile:
    """A side file. `name` is its path within a data directory, even if a setting has placed it elsewhere."""

    path: Path
    name: PurePath

    @property
    def kind(self) -> FileKind:
        """The kind that the file's name shows."""
        return next(kind for kind in FileKind if PurePath("/", self.name).match(kind.value))

    @property
    def is_locked_database(self) -> bool:
        """Whether the file is an SQLite database that a running broker locks, so that no other process can read it."""
        return self.name.suffix == ".db"

    def find_problem(self) -> str:
        """Return why the file is damaged or unreadable, or an empty string. The file may be in use."""
        try:
            return self.find_damage()
        except (OSError, sqlite3.Error) as error:
            return "" if not os.path.lexists(self.path) else f"it can't be read: {error}"

    def find_damage(self) -> str:
        """Return how the file is damaged, or an empty string.

        Raises:
            OSError, sqlite3.Error: The file cannot be read, which says nothing about its content.
        """
        try:
            self._check_content()
        except sqlite3.OperationalError:
            raise
        except (sqlite3.DatabaseError, ValueError) as error:
            return f"it is damaged: {error}"
        return ""

    def _check_content(self) -> None:  # noqa: C901 - one case for each kind
        match self.kind:
            case FileKind.HISTORY | FileKind.INPUT | FileKind.OUTPUT | FileKind.CLIENTS:
                with self.open_database() as connection:
                    check_database(connection)
            case FileKind.SIGNING_KEY:
                from triplewire.broker.security.keys import SigningKey

                SigningKey.from_pem(self.path.read_bytes(), 0)
            case FileKind.SESSION_KEY:
                from triplewire.broker.security.sessions import is_session_key_intact

                if not is_session_key_intact(self.path.read_bytes()):
                    raise ValueError("expected a key")
            case FileKind.STREAM:
                from triplewire.gates.stream.replay.file import check_history_file

                check_history_file(self.path)
            case FileKind.RECEIPTS:
                read_receipt_checkpoint(self.path.parent)
            case FileKind.SHARED_STATE:
                from triplewire.broker.replication.journal_state import JournalState

                JournalState.decode_file(self.path.read_bytes())
            case FileKind.CLOCK:
                ClockState.decode(self.path.read_bytes())
            case FileKind.AGES:
                decode_ages(self.path.read_bytes())
            case FileKind.PROTECTION:
                decode_protections(self.path.read_bytes())
            case FileKind.FORMAT | FileKind.ENGINE | FileKind.OTHER:
                self.path.open("rb").close()

    @contextlib.contextmanager
    def open_database(self) -> Iterator[sqlite3.Connection]:
        """Open the database without holding up a broker, and without changing a backup."""
        with contextlib.ExitStack() as stack:
            if not list_database_files(self.path)[1].exists():
                connection = sqlite3.connect(f"{self.path.absolute().as_uri()}?immutable=1", uri=True)
            elif self.is_locked_database:
                copy = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="triplewire-")), self.path.name)
                copy_locked_database(self.path, copy)
                connection = sqlite3.connect(copy)
            else:
                connection = connect_for_reading(self.path)
            yield stack.enter_context(contextlib.closing(connection))


@dataclass(frozen=True, slots=True)
class OutsideLocation:
    """A folder outside the data directory in which `setting` places state.

    Attributes:
        patterns: The files and folders in `folder` that belong to the setting.
        parent: The folder within a data directory that would have them without the setting.
        must_exist: Whether a broker with these settings is certain to have created `folder`.
    """

    setting: str
    folder: Path
    patterns: tuple[str, ...]
    parent: PurePath
    must_exist: bool = True

    @property
    def patterns_in_backup(self) -> list[str]:
        """The `patterns` as paths within a backup."""
        return [str(self.parent / pattern) for pattern in self.patterns]


def list_outside_locations(config: Config) -> list[OutsideLocation]:
    """Return the places outside the data directory in which the settings put state."""
    locations = []
    if config.security.directory:  # `serve --secure` can enable security without a setting
        folder = Path(config.security.directory)
        locations.append(
            OutsideLocation("security.directory", folder, ("clients.db", "keys"), PurePath(), config.security.enabled)
        )
    if config.store.history_directory and any(history.is_enabled for history in config.history.values()):
        folder, patterns = Path(config.store.history_directory), (f"*{FILE_SUFFIX}",)
        locations.append(OutsideLocation("store.history_directory", folder, patterns, PurePath(HISTORY_FOLDER)))
    for section, connectors in (("inputs", config.inputs), ("outputs", config.outputs)):
        locations += [
            OutsideLocation(
                f"{section}.{name}.directory",
                Path(connector.directory, section),
                tuple(f"{connector.state_name or name}{suffix}" for suffix in (".db", ".set-aside.*")),
                PurePath(section),
            )
            for name, connector in connectors.items()
            if (connector.kind or connector.url) and connector.directory
        ]
    return [location for location in locations if not is_within(location.folder, config.store.data)]


def name_state_folders(config: Config) -> Config:
    """Return the settings of a broker on Kafka with the folders that default to `store.data` named in its place."""
    store, security = config.store, config.security
    if not store.data:
        return config
    history_directory = store.history_directory or str(Path(store.data, HISTORY_FOLDER))
    if security.enabled and not (security.directory or security.cluster_key):
        security = replace(security, directory=store.data)
    return replace(config, store=replace(store, data="", history_directory=history_directory), security=security)


def is_within(path: Path, directory: Path | str) -> bool:
    """Return whether `path` is `directory` or lies below it. Return False if `directory` is an empty string."""
    return bool(directory) and path.resolve().is_relative_to(Path(directory).resolve())


def list_side_files(directory: Path | None, config: Config | None = None) -> list[SideFile]:
    """Return the side files in `directory`, and those that `config` places elsewhere. Raises `OSError`."""
    files = [] if directory is None else list(_walk(directory, PurePath(), ("*",)))
    for location in [] if config is None else list_outside_locations(config):
        # What the data directory has under the same names is left over from before the setting.
        patterns = location.patterns_in_backup
        files = [file for file in files if not any(is_at_or_below(file.name, pattern) for pattern in patterns)]
        files += _walk(location.folder, location.parent, location.patterns)
    return files


def summarize_names(files: Iterable[SideFile]) -> str:
    """List files for a message, with each folder in place of the files in it."""
    return ", ".join(sorted({file.name.parts[0] + "/" * (len(file.name.parts) > 1) for file in files}))


def is_at_or_below(name: PurePath, pattern: str) -> bool:
    """Return whether the path `name`, or one of its folders, matches `pattern`."""
    return any(fnmatchcase(str(path), pattern) for path in (name, *name.parents))


def _walk(folder: Path, parent: PurePath, patterns: tuple[str, ...]) -> Iterator[SideFile]:
    try:
        paths = sorted(folder.iterdir())
    except FileNotFoundError:
        return
    for path in paths:
        name = parent / path.name
        if not any(fnmatchcase(path.name, pattern) for pattern in patterns) or _is_left_out(name):
            continue
        if path.is_dir() and os.access(path, os.R_OK | os.X_OK):
            yield from _walk(path, name, ("*",))
        elif path.is_file() or path.is_dir() or path.is_symlink():  # a closed folder or a broken link is reported
            yield SideFile(path, name)


def _is_left_out(name: PurePath) -> bool:
    """Return whether a path within a data directory is no side file: it is part of the journal, or not needed."""
    return any(is_at_or_below(name, pattern) for pattern in (*_JOURNAL_PATHS, *_UNNEEDED_PATHS)) or any(
        fnmatchcase(part, pattern) for part in name.parts for pattern in _UNNEEDED_NAMES
    )


def repair_files(config: Config) -> Iterator[str]:
    """Set aside what is damaged of the journal and the side files, and yield a message for each finding or action.

    Raises:
        StoreError: A broker is running on the data directory.
        JournalDamaged: There is no intact state to start from.
        OSError: A file cannot be renamed.
    """
    directory = Path(config.store.data) if config.store.data else None
    with contextlib.ExitStack() as stack:
        if directory is not None:
            stack.callback(DirectoryLock(directory).release)
            if config.has_own_journal:
                yield from repair_journal(directory).findings
        for file in list_side_files(directory, config):
            yield from _repair_side_file(file)


def _repair_side_file(file: SideFile) -> Iterator[str]:
    try:
        damage = file.find_damage() if file.kind in _LOSS_BY_KIND else ""
    except (OSError, sqlite3.Error):  # the start reports this, or the file has been set aside with the clients
        return
    if not damage:
        return
    keys_folder = file.path.with_name("keys")
    if file.kind is FileKind.CLIENTS and keys_folder.exists():
        yield f"{keys_folder} is now {set_aside(keys_folder).name}, so that no revoked token becomes valid again"
    # The log goes first, because SQLite would apply it to a new file with the old name.
    aside_paths = [set_aside(path) for path in reversed(list_database_files(file.path)) if path.exists()]
    if file.kind is FileKind.RECEIPTS:  # without a checkpoint, a start would not look for keys in the journal
        write_receipt_checkpoint(file.path.parent, 0, [])
    loss = _LOSS_BY_KIND[file.kind]
    if file.kind is FileKind.INPUT and _recreate_input_state(file.path):
        loss = "the input keeps its session, but its set-aside messages are gone"
    fsync_folder(file.path.parent)
    yield f"{file.path} is now {aside_paths[-1].name}, because {damage}; {loss}"


def _recreate_input_state(path: Path) -> bool:
    """Create an empty state with the input's previous client ID, and return whether that ID is known."""
    from triplewire.gates.connectors.state.copies import read_noted_client_id
    from triplewire.gates.connectors.state.input_state import InputConnectorStateFile

    if client_id := read_noted_client_id(path):
        InputConnectorStateFile(path, client_id=client_id).close()
    return bool(client_id)
