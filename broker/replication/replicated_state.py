"""The `SharedState` of a broker on Kafka: it reads the local copy, and sends changes to the writer."""

from __future__ import annotations

import asyncio
from collections.abc import Callable

from triplewire.broker.errors import NotTheJournalWriter, UpdateOutcomeUnknown
from triplewire.broker.model.shared_state import StateChanges, StateSession

from .forwarder import UpdateForwarder
from .replica import KafkaReplica
from .topic import KAFKA_TIMEOUT_S
from .writer import WriterStateSession

_CATCH_UP_TIMEOUT_S = 2.0


class ReplicatedState:
    """Access to the shared state through `replica`."""

    def __init__(self, replica: KafkaReplica) -> None:
        self._replica = replica
        self._catch_up_lock = asyncio.Lock()
        self._started_catch_up_count = 0

    def open_session(self, namespace: str) -> StateSession:
        """Return a session for the current term. Raise `NotTheJournalWriter` at other brokers than the writer."""
        if (writer := self._replica.writer) is None:
            raise NotTheJournalWriter("this broker is not the writer at the moment")
        return WriterStateSession(writer, namespace, dict(self._replica.copy.state.get_entries(namespace)))

    def list_namespaces(self) -> list[str]:
        """Return the namespaces that have entries."""
        return self._replica.copy.state.list_namespaces()

    def watch(self, namespace: str, on_change: Callable[[StateChanges], None]) -> None:
        """Call `on_change` with the current entries of a namespace, and then with each committed change."""
        self._replica.copy.state.watch(namespace, on_change)

    async def compare_and_set(self, namespace: str, expected: StateChanges, changes: StateChanges) -> bool:
        """Let the writer compare and set entries, and wait until the local copy shows the outcome."""

        async def forward(forwarder: UpdateForwarder) -> bool:
            is_set, offset = await forwarder.compare_and_set(namespace, expected, changes)
            try:
                async with asyncio.timeout(KAFKA_TIMEOUT_S):
                    await self._replica.wait_for_offset(offset)
            except TimeoutError:
                raise UpdateOutcomeUnknown("the change was not replicated in time") from None
            return is_set

        return await self._replica.write_router.call_writer(
            lambda writer: writer.compare_and_set(namespace, expected, changes), forward
        )

    async def catch_up(self) -> None:
        """Wait briefly for the changes so far. Callers that arrive together share one request to Kafka."""
        replica, count_at_arrival = self._replica, self._started_catch_up_count
        async with self._catch_up_lock:
            is_readable = replica.replication_state.connected and not replica.damage
            if is_readable and self._started_catch_up_count == count_at_arrival:
                self._started_catch_up_count += 1
                await replica.wait_until_caught_up(_CATCH_UP_TIMEOUT_S)
