"""The /sparql path, which accepts both queries and updates."""

from __future__ import annotations

from triplewire.broker.errors import MalformedRequest
from triplewire.broker.rights import Scope
from triplewire.gates.http.prepared import Operation
from triplewire.gates.http.request import FORM, HttpRequest
from triplewire.gates.http.response import HttpResponse

from .query import QueryGate, asks_for_description, describe, query_of
from .update import SPARQL_UPDATE, UpdateGate

METHODS = ("GET", "HEAD", "POST", "OPTIONS")


class EndpointGate:
    """A gate that passes each request to the query gate or the update gate, depending on its content."""

    def __init__(self, query_gate: QueryGate, update_gate: UpdateGate) -> None:
        self._query_gate = query_gate
        self._update_gate = update_gate

    async def serve(self, request: HttpRequest, response: HttpResponse) -> None:
        """Serve a query or an update. Each operation checks its own scope.

        Raises:
            BrokerError: The request failed before the response started.
        """
        if request.method == "POST" and request.media_type == SPARQL_UPDATE:
            await self._update_gate.serve(request, response)
        elif request.method == "POST" and request.media_type == FORM:
            await self._form(request, response)
        elif asks_for_description(request):
            request.access.need(Scope.QUERY)
            await describe(request, response, updates=True)
        elif "update" in request.parameters():
            raise MalformedRequest("an update must be sent by POST, not in the URL (SPARQL 1.1 Protocol 2.2)")
        else:
            await self._query_gate.serve(request, response)

    def prepare(self, request: HttpRequest) -> Operation | None:
        """Return the fast-path operation of the query or update gate, or None for a form, which may be either."""
        if request.method == "POST" and request.media_type == SPARQL_UPDATE:
            return self._update_gate.prepare(request)
        if request.method == "POST" and request.media_type == FORM:
            return None
        return None if "update" in request.parameters() else self._query_gate.prepare(request)

    async def _form(self, request: HttpRequest, response: HttpResponse) -> None:
        form = await request.form()
        if "update" in form and "query" in form:
            raise MalformedRequest("the form has both query and update; only one is allowed")
        if "update" in form:
            await self._update_gate.form(form, request, response)
        else:
            await self._query_gate.answer(request, response, query_of(form, request.access))
