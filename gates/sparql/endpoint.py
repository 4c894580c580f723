"""The /sparql path, which accepts queries, updates and Graph Store requests, like the URL of a dataset in Fuseki."""

from __future__ import annotations

from triplewire.broker.errors import MalformedRequest
from triplewire.broker.rights import Scope
from triplewire.broker.wire.bundles import BUNDLE_MEDIA_TYPE
from triplewire.broker.wire.media import GRAPH_FORMATS, N_QUADS, N_TRIPLES, RDF_XML, TRIG, TURTLE, bare_media_type
from triplewire.gates.http.prepared import FastPathOperation
from triplewire.gates.http.request import FORM_MEDIA_TYPE, HttpRequest
from triplewire.gates.http.response import HttpResponse

from .graph_store import GraphStoreGate
from .query import QueryGate
from .service_description import asks_for_service_description
from .update import SPARQL_UPDATE, UpdateGate

METHODS = ("GET", "HEAD", "PUT", "POST", "DELETE", "OPTIONS")
_RDF_MEDIA_TYPES = frozenset(format_.media_type for format_ in GRAPH_FORMATS)


class QueryAndUpdateGate:
    """The HTTP handler of /sparql, which passes each request to the handler for queries, updates or graphs."""

    def __init__(self, query_gate: QueryGate, update_gate: UpdateGate, graph_gate: GraphStoreGate) -> None:
        self._query_gate = query_gate
        self._update_gate = update_gate
        self._graph_gate = graph_gate

    async def serve(self, request: HttpRequest, response: HttpResponse) -> None:
        """Serve a query, an update or a Graph Store request, if the client's token has the scope for that operation.

        Raises:
            BrokerError: The request failed before the response started.
        """
        if request.method == "POST" and request.media_type in {SPARQL_UPDATE, BUNDLE_MEDIA_TYPE}:
            await self._update_gate.serve(request, response)
        elif request.method == "POST" and request.media_type == FORM_MEDIA_TYPE:
            await self._serve_form_post(request, response)
        elif _is_graph_store_request(request):
            await self._graph_gate.serve(request, response)
        elif asks_for_service_description(request):
            request.client_access.require_scope(Scope.QUERY)
            await self._query_gate.describe_service(request, response, accepts_updates=True)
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
        if "update" in form or ("run" in form and "query" not in form):
            await self._update_gate.serve_form_post(form, request, response)
        else:
            await self._query_gate.serve_form_post(form, request, response)


def _is_graph_store_request(request: HttpRequest) -> bool:
    parameters = request.url_parameters()
    if "query" in parameters or "update" in parameters:
        return False
    if asks_for_service_description(request):
        return _asks_for_dataset(request.header("accept") or "")
    names_graph = "graph" in parameters or "default" in parameters
    if request.method == "POST":
        return request.media_type in _RDF_MEDIA_TYPES or (names_graph and request.media_type == "multipart/form-data")
    return names_graph or request.method in {"PUT", "DELETE"}


def _asks_for_dataset(accept: str) -> bool:
    """Tell Jena's request for the whole dataset from one for the service description, which has the same URL.

    Jena lists both formats for datasets, and none for a single graph. Clients such as Comunica list both kinds.
    """
    media_types = {bare_media_type(entry) for entry in accept.split(",")}
    graph_media_types = {TURTLE.media_type, N_TRIPLES.media_type, RDF_XML.media_type}
    return {TRIG.media_type, N_QUADS.media_type} <= media_types and media_types.isdisjoint(graph_media_types)
