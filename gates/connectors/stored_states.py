"""Where connectors store their state, and which state is *orphaned*: stored, but not owned by any connector.

Renaming a connector in the settings orphans its state. For an output, that is the queue. For an input, it includes the
client ID under which the MQTT or Kafka server keeps the input's messages. If the renamed input began a second session,
both sessions would collect each new message, and there would be no way to apply each message only once.

So a connector that has no state yet (a *newcomer*) does not start while there is orphaned state that looks like its
own. The newcomers that match a state are its *heirs*. The operator either assigns the state with `state_name`, or
deletes it with `triplewire connectors forget`.
"""

from __future__ import annotations

import json
import sqlite3
import tempfile
from collections.abc import Iterator
from contextlib import closing
from dataclasses import dataclass
from pathlib import Path

from triplewire.broker.config import Config
from triplewire.broker.config.connectors import InputConfig, OutputConfig
from triplewire.broker.config.topic_address import TopicAddress
from triplewire.broker.errors import StoreError
from triplewire.broker.model.shared_state import SharedState, StateSession
from triplewire.broker.wire.mqtt_topics import filters_overlap
from triplewire.gates.connectors.state.copies import NOTE_SUFFIX, find_running_original
from triplewire.gates.connectors.state.event_queue import UndeliveredEventQueue
from triplewire.gates.connectors.state.input_state import InputConnectorStateFile
from triplewire.gates.connectors.state.shared_tables import ConnectorSession
from triplewire.gates.subscribers.internal_subscription import load_configured_query

from .fingerprints import FEED_ID_PREFIX, identify_feed
from .message_counts import format_messages
from .names import SECTIONS, ConnectorName, list_configured_connectors


@dataclass(frozen=True, slots=True)
class _Place:
    """The name of a state, and the directory of its file. The state that brokers on Kafka share has no directory."""

    name: ConnectorName
    directory: Path | None

    @property
    def path(self) -> Path | None:
        return None if self.directory is None else self.directory / self.name.section / f"{self.name.name}.db"


@dataclass(frozen=True, slots=True)
class OrphanedState:
    """State that no connector owns.

    Attributes:
        path: Its file, or None on Kafka.
        contents: A description of what may be waiting in it.
        settings: The settings with which a connector would own it, in TOML.
        waiting_connectors: The connectors that it may belong to, which therefore do not start.
    """

    name: ConnectorName
    path: Path | None
    contents: str
    settings: str
    waiting_connectors: tuple[ConnectorName, ...]

    @property
    def location(self) -> str:
        """The path of the file, or else the name."""
        return str(self.path or self.name)

    def describe(self) -> str:
        """Return a description of the problem, with its remedies."""
        problem = f"the state {self.location} ({self.contents}) is orphaned"
        owner = "the section that it belongs to"
        if self.waiting_connectors:
            problem += f", so {' and '.join(map(str, self.waiting_connectors))} did not start"
            owner = " or ".join(f"[{name}]" for name in self.waiting_connectors)
        return (
            f"{problem}: to continue with it, set {self.settings} in {owner} and reload; "
            f"to give up its messages, run `triplewire connectors forget {self.name}`"
        )


class StoredStates:
    """The states of a broker's connectors: files, or namespaces of `shared_state` if the broker is on Kafka."""

    def __init__(self, config: Config, shared_state: SharedState | None) -> None:
        self._data_directory = "" if config.journal.kafka else config.store.data  # Kafka has the state
        self._configured = list_configured_connectors(config)
        self._shared_state = shared_state
        self._open_places: dict[ConnectorName, _Place] = {}

    def copy_for(self, config: Config) -> StoredStates:
        """Return the states for new settings. Both objects share the record of which states are in use."""
        copy = StoredStates(config, self._shared_state)
        copy._open_places = self._open_places
        return copy

    def check_usable(self, connector: ConnectorName) -> None:
        """Check a connector's state file before the connector starts.

        Raises:
            StoreError: The file cannot be opened or created, or is a copy of a file that another running broker uses.
        """
        path, config = self._find_file_place(connector).path, self._configured[connector]
        if path is None:
            return
        if isinstance(config, InputConfig) and (original := find_running_original(path, config.url)):
            raise StoreError(
                f"{connector} has a copy of {original}, and would take messages from the broker that uses it"
            )
        if self._find_place(connector) in self._open_places.values():
            return
        try:
            if not path.exists():
                tempfile.TemporaryFile(dir=next(parent for parent in path.parents if parent.exists())).close()
            elif isinstance(config, InputConfig):
                InputConnectorStateFile(path, client_id=config.client_id).close()
            else:
                UndeliveredEventQueue(path, config).close()
        except OSError as error:
            raise StoreError(f"{connector} cannot create {path}: {error.strerror}") from error

    def mark_open(self, connector: ConnectorName) -> None:
        """Record that a connector uses its state."""
        self._open_places[connector] = self._find_place(connector)

    def mark_closed(self, connector: ConnectorName) -> None:
        """Record that a connector no longer uses the state that it has opened."""
        del self._open_places[connector]

    def locate(self, connector: ConnectorName) -> tuple[Path | None, StateSession | None]:
        """Return the path of a connector's state file and a session on its shared state. Create the file's folder.

        The path is None if the connector has no directory. The session is None unless the broker is on Kafka.
        """
        place = self._find_file_place(connector)
        if place.path is not None:
            place.path.parent.mkdir(parents=True, exist_ok=True)
        return place.path, self._open_session(place.name)

    def find_running_original(self) -> Path | None:
        """Return an input's state file that another broker is using, if this broker has a copy of it."""
        for name, config in self._configured.items():
            path = self._find_place(name).path
            if name.section == "inputs" and path and (original := find_running_original(path, config.url)):
                return original
        return None

    def find_orphans(self) -> list[OrphanedState]:
        """Return the state that no connector owns, or that is for another `client_id`. State in use is left out."""
        open_places = set(self._open_places.values())
        places = list(self._list_places(open_places))
        owners = {self._find_place(connector): connector for connector in self._configured}
        newcomers = [connector for place, connector in owners.items() if place not in {*places, *open_places}]
        orphans = (
            self._check_client_id(place, owners[place]) if place in owners else self._inspect(place, newcomers)
            for place in places
        )
        return [orphan for orphan in orphans if orphan is not None]

    async def delete(self, orphan: OrphanedState) -> None:
        """Delete orphaned state. Raise `StoreError` or `Overloaded` if that fails."""
        # On Kafka, a local copy would become the shared state of the next connector with this name.
        paths = [orphan.path] if orphan.path else [_Place(orphan.name, each).path for each in self._list_directories()]
        for path in paths:
            _delete_database(path)
        if (session := self._open_session(orphan.name)) is not None:
            session.put(dict.fromkeys(session.initial_entries))
            await session.flush()

    def _find_file_place(self, connector: ConnectorName) -> _Place:
        """Return the place of a connector's local file, which a connector on Kafka may have too."""
        config = self._configured[connector]
        directory = config.directory or self._data_directory
        name = connector._replace(name=config.state_name or connector.name)
        return _Place(name, Path(directory).resolve() if directory else None)

    def _find_place(self, connector: ConnectorName) -> _Place:
        """Return the place that identifies a connector's state: the shared state on Kafka, and otherwise its file."""
        place = self._find_file_place(connector)
        return place if self._shared_state is None else _Place(place.name, None)

    def _list_directories(self) -> list[Path]:
        directories = (self._data_directory, *(config.directory for config in self._configured.values()))
        return sorted({Path(directory).resolve() for directory in directories if directory})

    def _list_places(self, open_places: set[_Place]) -> Iterator[_Place]:
        if self._shared_state is not None:
            for section, *rest in (namespace.split("/") for namespace in sorted(self._shared_state.list_namespaces())):
                place = _Place(ConnectorName(section, "/".join(rest)), None)
                if section in SECTIONS and len(rest) == 1 and place not in open_places:
                    yield place
            return
        for directory in self._list_directories():
            for section in SECTIONS:
                for path in sorted((directory / section).glob("*.db")):
                    place = _Place(ConnectorName(section, path.stem), directory)
                    if place not in open_places and _is_state_file(path, section):
                        yield place

    def _open_session(self, name: ConnectorName) -> StateSession | None:
        return None if self._shared_state is None else ConnectorSession(self._shared_state, "/".join(name))

    def _check_client_id(self, place: _Place, owner: ConnectorName) -> OrphanedState | None:
        config = self._configured[owner]
        if not isinstance(config, InputConfig) or not config.client_id:
            return None
        contents, client_id, _ = self._read_input_state(place)
        if client_id == config.client_id:
            return None
        return OrphanedState(place.name, place.path, contents, f"client_id = {json.dumps(client_id)}", (owner,))

    def _inspect(self, place: _Place, newcomers: list[ConnectorName]) -> OrphanedState:
        """Describe orphaned state, and find out which of the connectors without state it may belong to."""
        inspect = self._inspect_input if place.name.section == "inputs" else self._inspect_output
        try:
            contents, heirs = inspect(place, newcomers)
        except StoreError as error:
            contents, heirs = error.description, []
        settings = f"state_name = {json.dumps(place.name.name)}"
        if any(self._find_place(heir).directory != place.directory for heir in heirs):
            settings += f" and directory = {json.dumps(str(place.directory), ensure_ascii=False)}"
        return OrphanedState(place.name, place.path, contents, settings, tuple(heirs))

    def _read_input_state(self, place: _Place) -> tuple[str, str, set[str]]:
        """Return a description of an input's state, its client ID, and its topics."""
        with closing(InputConnectorStateFile(place.path, session=self._open_session(place.name))) as state:
            client_id = state.mqtt_or_kafka_client_name
            count = state.set_aside.summary.message_count
            topics = state.list_topics()
        contents = f"it has {format_messages(count)} set aside"
        if not all(topic.startswith(FEED_ID_PREFIX) for topic in topics):
            contents += f", and more may wait at the server for the client {client_id}"
        return contents, client_id, topics

    def _inspect_input(self, place: _Place, newcomers: list[ConnectorName]) -> tuple[str, list[ConnectorName]]:
        contents, client_id, topics = self._read_input_state(place)
        return contents, [
            name
            for name in newcomers
            if isinstance(config := self._configured[name], InputConfig)
            and (config.client_id == client_id or any(_reads_topic(config, topic) for topic in topics))
        ]

    def _inspect_output(self, place: _Place, newcomers: list[ConnectorName]) -> tuple[str, list[ConnectorName]]:
        from triplewire.gates.connectors.outputs.query_variables import QueryVariables

        session = self._open_session(place.name)
        with closing(UndeliveredEventQueue(place.path, OutputConfig(), session=session)) as queue:
            stored_columns = set(queue.result_variables)
            heirs = []
            for name in newcomers:
                if stored_columns and isinstance(config := self._configured[name], OutputConfig):
                    columns = QueryVariables(load_configured_query(str(name), config).sparql).columns
                    if columns <= stored_columns or stored_columns <= columns:
                        heirs.append(name)
            if not heirs:  # the output was removed and not renamed, so it misses no alarm from now on
                queue.record_removal()
            return f"it has {format_messages(queue.event_count)} queued", heirs


def _reads_topic(config: InputConfig, topic: str) -> bool:
    """Return whether an input would get messages that an input with `topic` in its state has been getting."""
    if config.kind is not None and config.kind.has_topics:
        return filters_overlap(topic, TopicAddress.parse(config.url).topic)
    return topic == identify_feed(config.url)


def _delete_database(path: Path | None) -> None:
    try:
        for suffix in ("-wal", "-shm", "") if path else ():
            Path(f"{path}{suffix}").unlink(missing_ok=True)
        if path:
            path.with_suffix(NOTE_SUFFIX).unlink(missing_ok=True)
    except OSError as error:
        raise StoreError(f"{error.filename} can't be deleted: {error.strerror}") from error


def _is_state_file(path: Path, section: str) -> bool:
    """Return whether a file has a connector's state, and is not in use by another broker that shares the directory."""
    try:
        with closing(sqlite3.connect(f"{path.as_uri()}?mode=rw", uri=True, timeout=0)) as database:
            query = "SELECT 1 FROM sqlite_master WHERE name = ?"
            return bool(database.execute(query, (section.removesuffix("s"),)).fetchall())
    except sqlite3.Error as error:
        return error.sqlite_errorcode != sqlite3.SQLITE_BUSY
