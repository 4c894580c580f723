"""The connectors that a broker has opened: their tasks, and their totals for `/health`."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Collection, Iterable
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from triplewire.broker.config.connectors import InputConfig, OutputConfig
from triplewire.broker.errors import Overloaded
from triplewire.broker.model.shared_state import StateSession
from triplewire.broker.runtime.supervisor import Supervisor
from triplewire.broker.telemetry.section_totals import SectionTotals
from triplewire.gates.connectors.inputs.connection import describe_connection
from triplewire.gates.connectors.inputs.settings import InputSettings
from triplewire.gates.connectors.outputs.output import OutputConnector

from .factory import ConnectorFactory
from .names import ConnectorName
from .stored_states import StoredStates

if TYPE_CHECKING:
    from triplewire.gates.connectors.inputs.input import InputConnector


@dataclass(slots=True)
class _Entry:
    connector: OutputConnector | InputConnector
    states: StoredStates
    session: StateSession | None
    is_persistent: bool
    connection: object  # of an input, from `describe_connection`
    task: asyncio.Task[None] | None = None


class OpenConnectors:
    """The `inputs` and `outputs` that use their state at the moment, by name."""

    def __init__(self, factory: ConnectorFactory, supervisor: Supervisor) -> None:
        self.inputs: dict[str, InputConnector] = {}
        self.outputs: dict[str, OutputConnector] = {}
        self._factory = factory
        self._supervisor = supervisor
        self._entries: dict[ConnectorName, _Entry] = {}
        self._totals = {
            "outputs": SectionTotals(counters=("sent", "set_aside"), gauges=("waiting", "waiting_bytes")),
            "inputs": SectionTotals(
                counters=("taken", "refused", "unchanged", "skipped", "lost"), gauges=("waiting", "set_aside")
            ),
        }

    @property
    def names(self) -> list[ConnectorName]:
        """The full names of all open connectors."""
        return list(self._entries)

    def report(self) -> dict[str, Any]:
        """Return the entries `outputs` and `inputs` of `/health`. Their counters include the closed connectors."""
        report = {section: totals.report() for section, totals in self._totals.items()}
        for age in ("lag_s", "silence_s"):
            report["inputs"][age] = max((state[age] for state in report["inputs"]["of"].values()), default=0)
        return report

    def is_persistent(self, name: ConnectorName) -> bool:
        """Return whether a connector's state outlasts the connector."""
        return self._entries[name].is_persistent

    def keeps_connection(self, name: ConnectorName, config: OutputConfig | InputConfig | None) -> bool:
        """Return whether an input can adopt a new section without being closed."""
        return isinstance(config, InputConfig) and describe_connection(config) == self._entries[name].connection

    def open(self, name: ConnectorName, settings: OutputConfig | InputSettings, states: StoredStates) -> None:
        """Create a connector without running it. Raise `ConfigError`, `StoreError` or `OSError` if that fails."""
        state_path, session = states.locate(name)
        connector: OutputConnector | InputConnector
        if isinstance(settings, OutputConfig):
            connection = None
            connector = self.outputs[name.name] = self._factory.create_output(name.name, settings, state_path, session)
        else:
            connection = describe_connection(settings.config)
            connector = self.inputs[name.name] = self._factory.create_input(name.name, settings, state_path, session)
        is_persistent = state_path is not None or session is not None
        self._entries[name] = _Entry(connector, states, session, is_persistent, connection)
        self._totals[name.section].add(name.name, connector.health)
        states.mark_open(name)

    async def run(self, names: Collection[ConnectorName]) -> None:
        """Start the tasks of connectors that were opened. Raise `Overloaded` if the writer on Kafka has changed."""
        # The names under which the connectors log in must survive a takeover.
        await _flush_sessions(self._entries[name] for name in names)
        for name in names:
            entry = self._entries[name]
            entry.task = self._supervisor.start(str(name), entry.connector.run)

    async def close(self, names: Iterable[ConnectorName]) -> None:
        """Stop and close some connectors, ignoring those that are not open."""
        entries = {name: self._entries.pop(name) for name in names if name in self._entries}
        tasks = [entry.task for entry in entries.values() if entry.task is not None]
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)
        await asyncio.gather(*(self._close_connector(name, entry) for name, entry in entries.items()))
        with contextlib.suppress(Overloaded):  # the next writer then repeats the last events
            await _flush_sessions(entries.values())

    async def _close_connector(self, name: ConnectorName, entry: _Entry) -> None:
        del (self.inputs if name.section == "inputs" else self.outputs)[name.name]
        entry.states.mark_closed(name)
        try:
            await entry.connector.close()
        finally:
            self._totals[name.section].remove(name.name)


async def _flush_sessions(entries: Iterable[_Entry]) -> None:
    await asyncio.gather(*(entry.session.flush() for entry in entries if entry.session is not None))
