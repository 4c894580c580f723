"""The HTTP handlers that only brokers on Kafka have. Both need the scope `admin`."""

from __future__ import annotations

import asyncio
import json

from triplewire.broker.errors import Forbidden, MalformedRequest, NotTheJournalWriter
from triplewire.broker.security.authority import PEER_ACCESS
from triplewire.gates.http.request import HttpRequest
from triplewire.gates.http.response import JSON_CONTENT_TYPE, HttpResponse

from .peer_gate import require_post
from .replica import KafkaReplica


class SharedStateGate:
    """The handler through which other brokers ask the writer to change the shared state."""

    def __init__(self, replica: KafkaReplica) -> None:
        self._replica = replica

    async def serve(self, request: HttpRequest, response: HttpResponse) -> None:
        """Compare and set entries. Respond with the outcome, and the offset from which a broker's copy reflects it."""
        require_post(request)
        if request.client_access is not PEER_ACCESS:
            raise Forbidden("only a broker with the cluster key may change the shared state")
        try:
            namespace, expected, changes = json.loads(await request.read_text())
        except (ValueError, TypeError) as error:
            raise MalformedRequest(f"the body is not a change of the shared state: {error}") from error
        if self._replica.writer is None:
            raise NotTheJournalWriter("this broker is not the writer at the moment")
        is_set = await self._replica.writer.compare_and_set(namespace, expected, changes)
        document = {"set": is_set, "offset": self._replica.copy.position.next_offset}
        await response.send(200, JSON_CONTENT_TYPE, json.dumps(document).encode())


class RepublishGate:
    """The handler behind `triplewire journal republish`."""

    def __init__(self, replica: KafkaReplica) -> None:
        self._replica = replica

    async def serve(self, request: HttpRequest, response: HttpResponse) -> None:
        """Republish this broker's dataset, and respond with the number of its last record."""
        require_post(request)
        request.url_parameters().refuse_unknown("force")
        force = request.url_parameters().get_single("force") == "true"
        sequence = await asyncio.shield(self._replica.republish(force=force))
        await response.send(200, JSON_CONTENT_TYPE, json.dumps({"sequence": sequence}).encode())
