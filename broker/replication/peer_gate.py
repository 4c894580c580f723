"""The checks and headers that all requests between brokers share.

A response names the journal's last record, up to which a broker that has forwarded a write replicates before it
responds. The record of the write itself is not enough: the triggers that the write causes have later records, and a
write that changes nothing has none. The forwarder's client then reads whatever a client of this broker could read.
"""

from __future__ import annotations

from collections.abc import Iterable

from triplewire.broker.dataset.dataset import Dataset
from triplewire.broker.errors import Forbidden, MethodNotAllowed, NotFound
from triplewire.broker.rights import Scope
from triplewire.broker.wire.peers import PROTOCOL, PROTOCOL_HEADER, check_protocol
from triplewire.gates.http.prepared import FastPathOperation
from triplewire.gates.http.request import HttpRequest
from triplewire.gates.http.response import HttpResponse
from triplewire.gates.http.router import HttpPathHandler

LAST_SEQUENCE_HEADER = "Triplewire-Last-Sequence"
METHODS = ("POST", "OPTIONS")


def require_post(request: HttpRequest) -> None:
    """Raise `MethodNotAllowed` unless the request's method is POST."""
    if request.method != "POST":
        raise MethodNotAllowed(f"{request.method} is not allowed; use POST", allowed_methods=METHODS)


def require_forwarder(request: HttpRequest) -> None:
    """Raise `RequestError` unless the request is a POST from a client that may read and update all graphs."""
    require_post(request)
    request.client_access.require_scope(Scope.UPDATE)
    rights = request.client_access.rights
    if rights.readable_graphs is not None or rights.writable_graphs is not None:
        raise Forbidden("a broker that forwards updates needs the rights to read and write all graphs")


def is_from_peer(request: HttpRequest) -> bool:
    """Return whether another broker has sent the request.

    Version 1.2 forwards writes on the clients' routes, and differs from a client only by asking for the last record.
    """
    return any(request.header(name.lower()) is not None for name in (PROTOCOL_HEADER, LAST_SEQUENCE_HEADER))


class PeerGate:
    """A wrapper around a handler that refuses brokers with another protocol, and tells the others the last record.

    With `serves_clients`, the requests of clients reach the handler unchanged.
    """

    def __init__(self, gate: HttpPathHandler, dataset: Dataset, *, serves_clients: bool = False) -> None:
        self._gate = gate
        self._dataset = dataset
        self._serves_clients = serves_clients

    async def serve(self, request: HttpRequest, response: HttpResponse) -> None:
        """Serve a request with the wrapped handler, or raise `ProtocolMismatch`."""
        if self._is_from_client(request):
            await self._gate.serve(request, response)
            return
        check_protocol(request.header(PROTOCOL_HEADER.lower()), "the forwarding broker", "its leader")
        extended = _PeerResponse(request, self._dataset)
        try:
            await self._gate.serve(request, extended)
        finally:
            response.has_started = extended.has_started

    def create_fast_path_operation(self, request: HttpRequest) -> FastPathOperation | None:
        """Return the fast path of the wrapped handler for a client's request, if it has one."""
        create = getattr(self._gate, "create_fast_path_operation", None)
        return create(request) if create is not None and self._is_from_client(request) else None

    def _is_from_client(self, request: HttpRequest) -> bool:
        return self._serves_clients and not is_from_peer(request)


class UnknownPathGate:
    """The handler of the other paths below the journal's. In a `PeerGate`, it tells another version what to do."""

    async def serve(self, request: HttpRequest, response: HttpResponse) -> None:
        """Raise `NotFound`."""
        raise NotFound(f"this broker has nothing at {request.path:.200}")


class _PeerResponse(HttpResponse):
    def __init__(self, request: HttpRequest, dataset: Dataset) -> None:
        super().__init__(request)
        self._dataset = dataset

    async def send(
        self,
        status: int,
        content_type: str | None,
        body: bytes = b"",
        headers: Iterable[tuple[str, str]] = (),
        sequence: int | None = None,
    ) -> None:
        headers = [*headers, (PROTOCOL_HEADER, PROTOCOL)]
        if self._request.client_access.rights.readable_graphs is None:  # the number reveals changes of any graph
            headers.append((LAST_SEQUENCE_HEADER, str(self._dataset.committed_sequence_number)))
        await super().send(status, content_type, body, headers, sequence)
