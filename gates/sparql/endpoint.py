"""The /sparql path, which accepts both queries and updates."""

from __future__ import annotations

from triplewire.broker.errors import MalformedRequest
from triplewire.broker.rights import Scope
from triplewire.gates.http.prepared import FastPathOperation
from triplewire.gates.http.request import FORM_MEDIA_TYPE, HttpRequest
from triplewire.gates.http.response import HttpResponse

from .query import QueryGate, asks_for_service_description, query_from_parameters, send_service_description
from .update import SPARQL_UPDATE, UpdateGate

METHODS = ("GET", "HEAD", "POST", "OPTIONS")


class QueryAndUpdateGate:
    """The HTTP handler of /sparql, which passes each request to the handler for queries or the one for updates."""

    def __init__(self, query_gate: QueryGate, update_gate: UpdateGate) -> None:
        self._query_gate = query_gate
        self._update_gate = update_gate

    async def serve(self, request: HttpRequest, response: HttpResponse) -> None:
        """Serve a SPARQL query or update, provided that the client's token has the scope for that operation.

        Raises:
            BrokerError: The request failed before the response started.
        """
        if request.method == "POST" and request.media_type == SPARQL_UPDATE:
            await self._update_gate.serve(request, response)
        elif request.method == "POST" and request.media_type == FORM_MEDIA_TYPE:
            await self._serve_form_post(request, response)
        elif asks_for_service_description(request):
            request.client_access.require_scope(Scope.QUERY)
            await send_service_description(request, response, accepts_updates=True)
        elif "update" in request.url_parameters():
            raise MalformedRequest("an update must be sent by POST, not in the URL (SPARQL 1.1 Protocol 2.2)")
        else:
            await self._query_gate.serve(request, response)

    def create_fast_path_operation(self, request: HttpRequest) -> FastPathOperation | None:
        """Return an operation that serves queries or updates with these headers without ASGI, or else None.

        A form POST gets None, because only its body shows whether it is a query or an update.
        """
        if request.method == "POST" and request.media_type == SPARQL_UPDATE:
            return self._update_gate.create_fast_path_operation(request)
        if request.method == "POST" and request.media_type == FORM_MEDIA_TYPE:
            return None
        return None if "update" in request.url_parameters() else self._query_gate.create_fast_path_operation(request)

    async def _serve_form_post(self, request: HttpRequest, response: HttpResponse) -> None:
        form = await request.read_form()
        if "update" in form and "query" in form:
            raise MalformedRequest("the form has both query and update; only one is allowed")
        if "update" in form:
            await self._update_gate.serve_form_post(form, request, response)
        else:
            await self._query_gate.serve_query(request, response, query_from_parameters(form, request.client_access))
