"""The route on which a leader, or the writer on Kafka, takes the edits of histories that other brokers forward."""

from __future__ import annotations

from collections.abc import Callable

from triplewire.broker.errors import Forbidden, MalformedRequest
from triplewire.broker.journal.record import RECEIPT_CLIENT_SEPARATOR
from triplewire.broker.model import HISTORY_EDIT_PREFIX, HistoryEditRequest
from triplewire.broker.rights import Scope
from triplewire.gates.http.request import HttpRequest
from triplewire.gates.http.response import HttpResponse
from triplewire.gates.sparql.update import WriteExecutor

from .restricted_writes import is_restricted, require_post

SUBPATH = "/history"


class ForwardedEditGate:
    """The HTTP handler that appends a forwarded edit (`broker/history/edit/edits.py`) to the journal.

    This broker need not record the history that the edit names. The caller is another broker with the rights to all
    graphs. The rights of the original client are part of the edit, and each broker's history checks them.

    Args:
        write_executor: Appends the edit's record.
        check_edit: Takes the encoded edit, and raises `BrokerError` if this broker's history would ignore that edit.
    """

    def __init__(self, write_executor: WriteExecutor, check_edit: Callable[[str], None]) -> None:
        self._write_executor = write_executor
        self._check_edit = check_edit

    async def serve(self, request: HttpRequest, response: HttpResponse) -> None:
        """Append the edit, and respond with the sequence number of its record."""
        require_post(request)
        request.client_access.require_scope(Scope.UPDATE)
        if is_restricted(request.client_access.rights):
            raise Forbidden("a broker that forwards edits needs the rights to read and write all graphs")
        text = await request.read_text()
        # The text becomes the record's origin. Any other text there could be mistaken for the receipt of an update.
        if not (text.startswith(HISTORY_EDIT_PREFIX) and text.endswith(("]", "}"))) or RECEIPT_CLIENT_SEPARATOR in text:
            raise MalformedRequest("the body is not an edit of a history")
        self._check_edit(text)
        result = await self._write_executor.submit(HistoryEditRequest(text), bulk=True)
        assert result is not None
        await response.send(204, None, b"", [], result.journal_sequence_number)
