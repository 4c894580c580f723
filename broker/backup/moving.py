"""Restoring the backup of a single broker into new Kafka topics.

The backup is first restored into a temporary data directory, which checks it, and can take it back to an earlier time.
From there, each kind of state goes where brokers on Kafka keep it:

- The dataset and the idempotency keys become a snapshot, at the same sequence number.
- The clients, the keys, the connectors' state and the confirmed ages become the shared state. An input thus keeps its
  client ID and the keys of its last messages, and applies none of them again.
- The histories stay files. They can be behind the dataset, so the topic also gets the records that they lack.
"""

from __future__ import annotations

import asyncio
import contextlib
import tempfile
from collections import Counter
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, replace
from pathlib import Path

from triplewire.broker.automation.confirmed_ages import AGES_FILE_NAME, AgesInFile, AgesInKafka, decode_ages
from triplewire.broker.config import Config, JournalConfig, StoreConfig
from triplewire.broker.config.connectors import OutputConfig
from triplewire.broker.dataset.copies.copy_files import CopyFiles
from triplewire.broker.dataset.disk.store_draft import DRAFT_PREFIX
from triplewire.broker.dataset.opening import open_dataset
from triplewire.broker.errors import StoreError
from triplewire.broker.journal.inspection import iter_journal_records
from triplewire.broker.journal.point_in_time import PointInTime
from triplewire.broker.journal.record import JournalRecord
from triplewire.broker.journal.segment import SEGMENTS_FOLDER, list_segment_start_sequences
from triplewire.broker.model.shared_state import StateChanges, StateSession
from triplewire.broker.replication.backup import fill_unused_topics
from triplewire.broker.replication.journal_state import JournalState, encode_state_changes
from triplewire.broker.security.cluster import read_local_entries
from triplewire.broker.security.cluster_key import ClusterKey
from triplewire.broker.security.shared_entries import SECURITY_NAMESPACE, encrypt_entries
from triplewire.broker.store.embedded import EmbeddedStore
from triplewire.gates.connectors.state.copies import NOTE_SUFFIX
from triplewire.gates.connectors.state.event_queue import UndeliveredEventQueue
from triplewire.gates.connectors.state.input_state import InputConnectorStateFile
from triplewire.gates.connectors.state.shared_tables import ConnectorSession

from .restore import RestoreReport, create_restored_copy, place_outside_state
from .side_files import (
    BOOKKEEPING_KINDS,
    LOGIN_KINDS,
    FileKind,
    SideFile,
    is_at_or_below,
    list_outside_locations,
    list_side_files,
    name_state_folders,
    summarize_names,
)

_CONNECTOR_KINDS = {FileKind.INPUT, FileKind.OUTPUT}
_SHARED_KINDS = {*_CONNECTOR_KINDS, *BOOKKEEPING_KINDS}
_HISTORY_AGE_PREFIX = "history."


@dataclass(slots=True)
class _NewSession:
    """A `StateSession` whose changes apply at once."""

    state: JournalState
    namespace: str
    initial_entries: Mapping[str, str]

    def put(self, changes: StateChanges) -> None:
        for line in encode_state_changes(self.namespace, changes):
            self.state.apply_message(line)

    async def flush(self) -> None:
        pass


class _NewSharedState:
    """The `SharedState` of topics that no broker uses yet, so that the components can write their own formats."""

    def __init__(self) -> None:
        self.content = JournalState()

    def open_session(self, namespace: str) -> StateSession:
        return _NewSession(self.content, namespace, dict(self.content.get_entries(namespace)))

    def list_namespaces(self) -> list[str]:
        return self.content.list_namespaces()

    def watch(self, namespace: str, on_change: Callable[[StateChanges], None]) -> None:
        self.content.watch(namespace, on_change)

    async def compare_and_set(self, namespace: str, expected: StateChanges, changes: StateChanges) -> bool:
        session = self.open_session(namespace)
        if is_match := all(session.initial_entries.get(key) == value for key, value in expected.items()):
            session.put(changes)
        return is_match

    async def catch_up(self) -> None:
        pass


def is_from_single_broker(source: Path) -> bool:
    """Return whether `source` has a journal of its own, which a backup of brokers on Kafka has not."""
    return (source / SEGMENTS_FOLDER).is_dir()


def move_to_topics(config: Config, source: Path, at: PointInTime | None, *, partial: bool) -> RestoreReport:
    """Write a single broker's backup or data directory into unused topics, and its histories into their directory.

    Raises:
        StoreError: The source cannot be restored, or the topics are in use or cannot be written.
        JournalDamaged: The journal of `source` is damaged.
        ConfigError: The cluster key cannot be read.
    """
    with _create_scratch_directory(config.store.data) as folder:
        directory = Path(folder)
        ages_directory = config.store.history_directory or config.store.data
        config = name_state_folders(config)
        with create_restored_copy(source, directory, at, partial=partial) as report:
            files = list_side_files(directory)
        state = _NewSharedState()
        _share_connectors(files, state)
        _share_logins(files, config, state)
        ages = _read_ages(directory)
        history_ages = {key: ages.pop(key) for key in list(ages) if key.startswith(_HISTORY_AGE_PREFIX)}
        asyncio.run(AgesInKafka(state).save(ages))
        dataset = open_dataset(StoreConfig(data=folder, engine=config.store.engine), JournalConfig())
        store = EmbeddedStore(dataset, config.sparql, config.limits, None, None, idempotency=config.idempotency)
        with contextlib.closing(store):
            records = _iter_records_from(directory, report.oldest_history_sequence)
            asyncio.run(fill_unused_topics(config.journal, store, state.content, records))
        notes = [*report.notes, *place_outside_state(directory, config), *_describe_omissions(files, config)]
        if config.store.history_directory and Path(config.store.history_directory).is_dir():
            notes += asyncio.run(AgesInFile(ages_directory).save(history_ages))
    return replace(report, notes=notes)


@contextlib.contextmanager
def _create_scratch_directory(data: str) -> Iterator[str]:
    """Yield a temporary directory. It is in the broker's own, if there is one, because that has room for the store."""
    with contextlib.ExitStack() as stack:
        parent = None
        if data:
            files = CopyFiles(Path(data))
            stack.callback(files.close, is_store_flushed=False)
            parent = files.path
        yield stack.enter_context(
            tempfile.TemporaryDirectory(prefix=DRAFT_PREFIX if data else "triplewire-", dir=parent)
        )


def _share_connectors(files: list[SideFile], state: _NewSharedState) -> None:
    files = [file for file in files if file.kind in _CONNECTOR_KINDS]
    _check_names_are_unique(files, lambda file: f"{file.name.parent.name}/{file.name.stem}")
    for file in files:
        # With a session that has no entries yet, opening a file shares all its rows.
        session = ConnectorSession(state, f"{file.name.parent.name}/{file.name.stem}")
        if file.kind is FileKind.INPUT:
            InputConnectorStateFile(file.path, session=session).close()
        else:
            UndeliveredEventQueue(file.path, OutputConfig(), session=session).close()


def _share_logins(files: list[SideFile], config: Config, state: _NewSharedState) -> None:
    if not config.security.cluster_key:
        return
    key = ClusterKey(config.security.cluster_key, config.journal.topic)
    files = [file for file in files if file.kind is FileKind.CLIENTS]
    _check_names_are_unique(files, lambda file: file.name.name)
    for file in files:
        entries = read_local_entries(replace(config.security, directory=str(file.path.parent)))
        state.open_session(SECURITY_NAMESPACE).put(encrypt_entries(key, entries))


def _check_names_are_unique(files: list[SideFile], get_name: Callable[[SideFile], str]) -> None:
    """Raise `StoreError` if an earlier `directory` setting has left a second file for the same state."""
    counts = Counter(map(get_name, files))
    if names := [str(file.name) for file in files if counts[get_name(file)] > 1]:
        raise StoreError(
            f"the source has the same state twice, in {', '.join(names)}: delete the unused files from the broker's "
            "data directory, and back it up again"
        )


def _read_ages(directory: Path) -> dict[str, list[object]]:
    path = directory / AGES_FILE_NAME
    return decode_ages(path.read_bytes()) if path.exists() else {}


def _iter_records_from(directory: Path, first: int | None) -> Iterator[JournalRecord]:
    """Yield the retained records from `first` on. A history recognizes the journal by the last record that it has."""
    if first is not None and (starts := list_segment_start_sequences(directory)):
        yield from iter_journal_records(directory, max(first, starts[0]) - 1)


def _describe_omissions(files: list[SideFile], config: Config) -> Iterator[str]:
    patterns = [pattern for location in list_outside_locations(config) for pattern in location.patterns_in_backup]
    files = [
        file
        for file in files
        if file.kind not in _SHARED_KINDS
        and not (file.kind in LOGIN_KINDS and config.security.cluster_key)
        and file.name.suffix != NOTE_SUFFIX
        and not any(is_at_or_below(file.name, pattern) for pattern in patterns)
    ]
    if files:
        yield f"not restored, because these settings have no place for it: {summarize_names(files)}"
