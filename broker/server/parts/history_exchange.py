"""Distribution of the `WriterDefinitions` from the writer or leader to the other brokers.

On Kafka they are an entry of the shared state, so a broker knows them at its start, before any election. A follower
asks its leader.
"""

from __future__ import annotations

import asyncio
import contextlib

from triplewire.broker.errors import BrokerError
from triplewire.broker.model.shared_state import StateChanges
from triplewire.broker.model.writer_definitions import WriterDefinitions
from triplewire.broker.replication.peer_gate import require_post
from triplewire.gates.http.request import HttpRequest
from triplewire.gates.http.response import JSON_CONTENT_TYPE, HttpResponse

from .part import PartContext

SUBPATH = "/definitions"
_NAMESPACE, _KEY = "histories", "definitions"
_MAX_LEADER_WAIT_S = 5.0


class DefinitionExchange:
    """One broker's end of the exchange, and the HTTP handler that its followers ask. For the event loop."""

    def __init__(self, context: PartContext) -> None:
        store = context.engine.embedded_store
        replication = self._replication = context.replication
        self._own = WriterDefinitions(0 if store is None else store.dataset.last_sequence_number, {})
        self._shared: WriterDefinitions | None = None
        if replication.cluster is not None:
            replication.cluster.shared_state.watch(_NAMESPACE, self._receive_changes)

    def publish(self, definitions: WriterDefinitions) -> None:
        """Tell the other brokers which definitions this writer or leader has in force."""
        self._own = definitions
        if (cluster := self._replication.cluster) is not None:
            with contextlib.suppress(BrokerError):  # the next writer publishes its own
                cluster.shared_state.open_session(_NAMESPACE).put({_KEY: definitions.encode()})

    async def fetch(self) -> WriterDefinitions | None:
        """Return the definitions of the leader, or of the last writer that has published any. None means unknown."""
        if (leader := self._replication.leader_forwarder) is None:
            return self._shared
        try:
            async with asyncio.timeout(_MAX_LEADER_WAIT_S):
                return WriterDefinitions.decode(await leader.ask(SUBPATH))
        except (TimeoutError, BrokerError):
            return None

    async def serve(self, request: HttpRequest, response: HttpResponse) -> None:
        """Respond with this leader's definitions."""
        require_post(request)
        await response.send(200, JSON_CONTENT_TYPE, self._own.encode().encode())

    def _receive_changes(self, changes: StateChanges) -> None:
        if _KEY in changes:
            self._shared = WriterDefinitions.decode(changes[_KEY] or "")
