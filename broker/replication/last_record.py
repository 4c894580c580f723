"""Telling a broker that forwards a write up to which record it must replicate before it responds.

The record of the write itself is not enough. The triggers that the write causes have later records, and a write that
changes nothing has none. So the forwarder asks for the journal's last record at the time of the response. Its client
then reads whatever a client of this broker could read.
"""

from __future__ import annotations

from collections.abc import Iterable

from triplewire.broker.dataset.dataset import Dataset
from triplewire.gates.http.prepared import FastPathOperation
from triplewire.gates.http.request import HttpRequest
from triplewire.gates.http.response import HttpResponse
from triplewire.gates.http.router import HttpPathHandler

# In a request, any value asks for the number. The response has the number.
LAST_SEQUENCE_HEADER = "Triplewire-Last-Sequence"


class LastRecordGate:
    """A wrapper around a handler of writes that adds the number of the last journal record, if a request asks."""

    def __init__(self, gate: HttpPathHandler, dataset: Dataset) -> None:
        self._gate = gate
        self._dataset = dataset

    async def serve(self, request: HttpRequest, response: HttpResponse) -> None:
        """Serve a request with the wrapped handler. Only a client that may read all graphs gets the number."""
        if not _asks_for_last_record(request) or request.client_access.rights.readable_graphs is not None:
            await self._gate.serve(request, response)
            return
        extended = _ResponseWithLastRecord(request, self._dataset)
        try:
            await self._gate.serve(request, extended)
        finally:
            response.has_started = extended.has_started

    def create_fast_path_operation(self, request: HttpRequest) -> FastPathOperation | None:
        """Return the fast path of the wrapped handler, if it has one and the request does not ask for the number."""
        create = getattr(self._gate, "create_fast_path_operation", None)
        return None if create is None or _asks_for_last_record(request) else create(request)


def _asks_for_last_record(request: HttpRequest) -> bool:
    return request.header(LAST_SEQUENCE_HEADER.lower()) is not None


class _ResponseWithLastRecord(HttpResponse):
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
        last_record = (LAST_SEQUENCE_HEADER, str(self._dataset.committed_sequence_number))
        await super().send(status, content_type, body, (*headers, last_record), sequence)
