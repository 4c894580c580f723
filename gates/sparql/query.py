"""The query operation (SPARQL 1.1 Protocol, 2.1), by GET, form POST and direct POST.

A GET without a query returns the SPARQL 1.1 Service Description.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import AsyncIterator, Callable, Coroutine
from functools import lru_cache
from typing import Any, Protocol

import pyoxigraph
from pyoxigraph import BlankNode, NamedNode, RdfFormat, Triple

from triplewire.broker.config import LimitsConfig
from triplewire.broker.engine.result_stream import ResultStream
from triplewire.broker.engine.scheduler import Scheduler
from triplewire.broker.errors import (
    DeadlineExceeded,
    MalformedRequest,
    MethodNotAllowed,
    NotAcceptable,
    UnsupportedMediaType,
)
from triplewire.broker.model import Query, QueryForm
from triplewire.broker.namespaces import RDF
from triplewire.broker.rights import Access, Scope
from triplewire.broker.text_files import BOM
from triplewire.broker.wire.media import (
    GRAPH_FORMATS,
    JSON,
    RESULTS_FORMATS,
    TSV,
    ResponseFormat,
    formats_for_query,
    negotiate,
)
from triplewire.broker.wire.results import encode_rows
from triplewire.gates.http.parameters import UrlParameters
from triplewire.gates.http.prepared import PreparedOperation
from triplewire.gates.http.request import FORM_TYPE, ClientDisconnected, HttpRequest
from triplewire.gates.http.response import GateReply, HttpResponse, accepts_gzip

from .request_log import log_request

SPARQL_QUERY = "application/sparql-query"
METHODS = ("GET", "HEAD", "POST", "OPTIONS")
_DISCONNECT_CHECK_DELAY_S = 0.05
_SUCCESS_LOG_FORMAT = "query ok %.1fms"
_VARY_ACCEPT_HEADERS = (("Vary", "Accept"),)
_SD_NAMESPACE = "http://www.w3.org/ns/sparql-service-description#"
_RDF_TYPE = NamedNode(f"{RDF}type")
_PREFIXES = {"sd": _SD_NAMESPACE, "formats": "http://www.w3.org/ns/formats/"}
_FORMAT_NAMES = (
    "SPARQL_Results_JSON",
    "SPARQL_Results_XML",
    "SPARQL_Results_CSV",
    "SPARQL_Results_TSV",
    "Turtle",
    "N-Triples",
    "RDF_XML",
    "JSON-LD",
    "N3",
    "TriG",
    "N-Quads",
)


class ResultBody(Protocol):
    """The serialized results of a query, as the body of a response."""

    @property
    def format(self) -> ResponseFormat | None:
        """The format of the body."""

    @property
    def is_compressed(self) -> bool:
        """Whether the chunks are compressed with gzip."""

    @property
    def complete_body(self) -> bytes | None:
        """The complete body if it is small, or None if it must be streamed."""

    def chunks(self) -> AsyncIterator[bytes]:
        """Iterate over the chunks of the body."""


class QueryGate:
    """The gate of the query path."""

    def __init__(self, scheduler: Scheduler, limits: LimitsConfig) -> None:
        self._scheduler = scheduler
        self._limits = limits

    async def serve(self, request: HttpRequest, response: HttpResponse) -> None:
        """Serve a query, or the service description.

        Raises:
            BrokerError: The request failed before the response started.
        """
        if asks_for_description(request):
            await send_service_description(request, response, accepts_updates=False)
            return
        await self.serve_query(request, response, await read_query(request))

    def prepare(self, request: HttpRequest) -> PreparedOperation | None:
        """Return the fast-path operation for queries that are simple lookups, if the client accepts JSON results."""
        parse_query = _prepare_query_parser(request) if _prefers_json(request.header("accept")) else None
        if parse_query is None:
            return None
        look_up, content_type = self._scheduler.try_query_inline, JSON.content_type

        def execute(body: bytes, access: Access, _may_queue: bool) -> GateReply | None:
            query = parse_query(body, access)
            started_at = time.perf_counter()
            results = look_up(query)
            if results is None:
                return None
            log_request(_SUCCESS_LOG_FORMAT, (time.perf_counter() - started_at) * 1e3)
            return GateReply(
                200, content_type, encode_rows(results.vars, results.rows).encode(), _VARY_ACCEPT_HEADERS
            )

        return PreparedOperation(Scope.QUERY, execute)

    async def serve_query(
        self,
        request: HttpRequest,
        response: HttpResponse,
        query: Query,
        convert_tsv: Callable[[ResultStream], ResultBody] | None = None,
    ) -> None:
        """Evaluate a query and send its results: small ones with a Content-Length, large ones as a stream.

        If `convert_tsv` is given, the results are produced as TSV, and its conversion of them is sent.

        Raises:
            BrokerError: The query failed before the response started.
        """
        request.access.require_scope(Scope.QUERY)
        with request.hold_quota("queries"):
            await self._evaluate_and_send(request, response, query, convert_tsv)

    async def _evaluate_and_send(
        self,
        request: HttpRequest,
        response: HttpResponse,
        query: Query,
        convert_tsv: Callable[[ResultStream], ResultBody] | None,
    ) -> None:
        started_at = time.perf_counter()

        def choose_format(form: QueryForm) -> ResponseFormat:
            return (
                TSV
                if convert_tsv is not None
                else negotiate(request.header("accept"), formats_for_query(form))
            )

        compress = convert_tsv is None and accepts_gzip(request)
        results = await _await_unless_disconnected(
            request, self._scheduler.query(query, choose_format, compress=compress)
        )
        try:
            await self._send_results(
                request, response, results if convert_tsv is None else convert_tsv(results)
            )
        finally:
            results.close()
        log_request(_SUCCESS_LOG_FORMAT, (time.perf_counter() - started_at) * 1e3)

    async def _send_results(self, request: HttpRequest, response: HttpResponse, results: ResultBody) -> None:
        assert results.format is not None
        content_type = results.format.content_type
        complete_body = results.complete_body
        if complete_body is not None:
            await response.send(200, content_type, complete_body, [("Vary", "Accept")])
            return
        headers = [("Vary", "Accept, Accept-Encoding")]
        if results.is_compressed:
            headers.append(("Content-Encoding", "gzip"))
        await response.start(200, content_type, headers)
        send_task = asyncio.create_task(self._stream_results(response, results))
        disconnect_task = asyncio.create_task(request.wait_for_disconnect())
        try:
            await asyncio.wait({send_task, disconnect_task}, return_when=asyncio.FIRST_COMPLETED)
        finally:
            disconnect_task.cancel()
            was_cancelled = send_task.cancel()
        if not was_cancelled:
            send_task.result()

    async def _stream_results(self, response: HttpResponse, results: ResultBody) -> None:
        async for chunk in results.chunks():
            try:
                async with asyncio.timeout(self._limits.send_s):
                    await response.send_chunk(chunk)
            except TimeoutError as error:
                raise DeadlineExceeded("the client does not read the results (limits.send_s)") from error
        await response.end()


async def _await_unless_disconnected(
    request: HttpRequest, query: Coroutine[Any, Any, ResultStream]
) -> ResultStream:
    """Wait for the results of a query, and cancel the query if the client disconnects first.

    Raises:
        ClientDisconnected: The client disconnected.
    """
    query_task = asyncio.create_task(query)
    try:
        # Most queries finish before it is worth starting a task that watches the connection.
        await asyncio.wait({query_task}, timeout=_DISCONNECT_CHECK_DELAY_S)
        if not query_task.done():
            disconnect_task = asyncio.create_task(request.wait_for_disconnect())
            try:
                await asyncio.wait({query_task, disconnect_task}, return_when=asyncio.FIRST_COMPLETED)
            finally:
                disconnect_task.cancel()
        if not query_task.done():
            raise ClientDisconnected
        return query_task.result()
    finally:
        query_task.cancel()


@lru_cache(maxsize=256)
def _prefers_json(accept: str | None) -> bool:
    """Return whether content negotiation selects JSON for SELECT results, given the Accept header."""
    try:
        return negotiate(accept, formats_for_query(QueryForm.SELECT)) is JSON
    except NotAcceptable:
        return False


def _prepare_query_parser(request: HttpRequest) -> Callable[[bytes, Access], Query] | None:
    """Return a function that builds the query from a body with this head, or None if the head is not that of a query."""
    url_parameters = request.parameters()
    if request.method == "POST" and request.media_type == SPARQL_QUERY:
        default_graphs, named_graphs = _get_dataset_graphs(url_parameters)
        return lambda body, access: Query(
            request.decode_body(body).removeprefix(BOM), default_graphs, named_graphs, access.rights.read
        )
    if request.method == "POST" and request.media_type == FORM_TYPE:
        return lambda body, access: query_from_parameters(request.parse_form(body), access)
    if request.method == "GET" and "query" in url_parameters:
        return lambda _, access: query_from_parameters(url_parameters, access)
    return None


async def read_query(request: HttpRequest) -> Query:
    """Read the query of a request, restricted to the graphs that the client may read.

    Raises:
        MethodNotAllowed: The method is not GET, HEAD or POST.
        UnsupportedMediaType: The body is neither a query nor a form.
        MalformedRequest: The request does not contain exactly one query.
    """
    url_parameters = request.parameters()
    if request.method in {"GET", "HEAD"}:
        return query_from_parameters(url_parameters, request.access)
    if request.method != "POST":
        raise MethodNotAllowed(f"{request.method} is not allowed for a query", allow=METHODS)
    request.expects_query = True
    if request.media_type == SPARQL_QUERY:
        return _build_query(await request.read_text(), url_parameters, request.access)
    if request.media_type == FORM_TYPE:
        return query_from_parameters(await request.read_form(), request.access)
    raise UnsupportedMediaType(
        f"a query is posted as {SPARQL_QUERY} or {FORM_TYPE}, not as {request.media_type or 'nothing'!s:.100}"
    )


def query_from_parameters(parameters: UrlParameters, access: Access) -> Query:
    """Build the query in the parameters of a URL or form, restricted to the graphs that `access` may read.

    Raises:
        MalformedRequest: The parameters do not contain exactly one query.
    """
    sparql = parameters.get_single("query")
    if sparql is None:
        hint = "; update belongs on the update path" if "update" in parameters else ""
        raise MalformedRequest(f"the parameter query is missing{hint}")
    return _build_query(sparql, parameters, access)


def _build_query(sparql: str, parameters: UrlParameters, access: Access) -> Query:
    return Query(sparql.removeprefix(BOM), *_get_dataset_graphs(parameters), access.rights.read)


def _get_dataset_graphs(parameters: UrlParameters) -> tuple[tuple[str, ...], tuple[str, ...]]:
    return parameters.get_all("default-graph-uri"), parameters.get_all("named-graph-uri")


assert len(_FORMAT_NAMES) == len(RESULTS_FORMATS) + len(GRAPH_FORMATS)


def _sd_term(name: str) -> NamedNode:
    return NamedNode(_SD_NAMESPACE + name)


def build_service_description(endpoint: str, languages: tuple[str, ...]) -> list[Triple]:
    """Return the triples that describe the service at `endpoint` (Service Description, 3)."""
    service, dataset, graph = BlankNode("service"), BlankNode("dataset"), BlankNode("graph")
    triples = [
        Triple(service, _RDF_TYPE, _sd_term("Service")),
        Triple(service, _sd_term("endpoint"), NamedNode(endpoint)),
        Triple(service, _sd_term("defaultDataset"), dataset),
        Triple(dataset, _RDF_TYPE, _sd_term("Dataset")),
        Triple(dataset, _sd_term("defaultGraph"), graph),
        Triple(graph, _RDF_TYPE, _sd_term("Graph")),
    ]
    triples += [Triple(service, _sd_term("supportedLanguage"), _sd_term(language)) for language in languages]
    triples.append(Triple(service, _sd_term("feature"), _sd_term("EmptyGraphs")))
    for name in _FORMAT_NAMES:
        format_ = NamedNode(_PREFIXES["formats"] + name)
        triples.append(Triple(service, _sd_term("resultFormat"), format_))
        if not name.startswith("SPARQL"):
            triples.append(Triple(service, _sd_term("inputFormat"), format_))
    return triples


def asks_for_description(request: HttpRequest) -> bool:
    """Return whether the request is a GET without parameters (Service Description, 2)."""
    return request.method in {"GET", "HEAD"} and not request.parameters().pairs


async def send_service_description(
    request: HttpRequest, response: HttpResponse, *, accepts_updates: bool
) -> None:
    """Send the service description as RDF. `accepts_updates` says whether this path also accepts updates.

    Raises:
        NotAcceptable: The client accepts none of the RDF formats.
    """
    format_ = negotiate(request.header("accept"), GRAPH_FORMATS)
    assert isinstance(format_.writer, RdfFormat)
    languages = ("SPARQL10Query", "SPARQL11Query", *(("SPARQL11Update",) if accepts_updates else ()))
    body = pyoxigraph.serialize(
        build_service_description(request.url, languages), format=format_.writer, prefixes=_PREFIXES
    )
    await response.send(200, format_.content_type, body or b"", [("Vary", "Accept")])
