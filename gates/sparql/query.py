"""The query operation (SPARQL 1.1 Protocol, 2.1), by GET, form POST and direct POST.

A GET without a query returns the SPARQL 1.1 Service Description.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import AsyncIterator, Callable, Coroutine, Iterable, Sequence
from dataclasses import replace
from functools import lru_cache, partial
from typing import Any, Protocol, TypeVar

from triplewire.broker.config import DatasetConfig, LimitsConfig
from triplewire.broker.engine.result_stream import QueryResultStream
from triplewire.broker.engine.scheduler import Scheduler
from triplewire.broker.errors import (
    DeadlineExceeded,
    MalformedRequest,
    MethodNotAllowed,
    NotAcceptable,
    UnsupportedMediaType,
)
from triplewire.broker.model import Query, QueryForm
from triplewire.broker.model.dataset_facts import DatasetFacts
from triplewire.broker.rights import Access, Scope
from triplewire.broker.runtime.text_files import BOM
from triplewire.broker.sparql.mistakes import join_warnings
from triplewire.broker.wire.media import (
    JSON_RESULTS_FORMAT,
    N_QUADS,
    TSV_RESULTS_FORMAT,
    ResponseFormat,
    formats_for_query,
    negotiate_response_format,
)
from triplewire.broker.wire.results import encode_rows
from triplewire.broker.wire.serializers import XML_FORMATS
from triplewire.broker.wire.xml_output import InexpressibleInXml
from triplewire.gates.anonymous import refuse_anonymous_remote_access
from triplewire.gates.http.parameters import UrlParameters
from triplewire.gates.http.prepared import FastPathOperation
from triplewire.gates.http.request import FORM_MEDIA_TYPE, ClientDisconnected, HttpRequest
from triplewire.gates.http.response import HttpResponse, UnencodedHttpReply, accepts_gzip, build_warning_headers

from .format_parameter import FORMAT_PARAMETER, find_requested_format
from .request_log import log_request
from .service_description import asks_for_service_description, send_service_description

_ResultT = TypeVar("_ResultT")

SPARQL_QUERY_MEDIA_TYPE = "application/sparql-query"
METHODS = ("GET", "HEAD", "POST", "OPTIONS")
_GRAPH_PARAMETERS = ("default-graph-uri", "named-graph-uri")
_DISCONNECT_CHECK_DELAY_S = 0.05
_VARY_ACCEPT_HEADERS = (("Vary", "Accept"),)


class QueryResponseBody(Protocol):
    """The serialized results of a query, as the body of a response."""

    @property
    def response_format(self) -> ResponseFormat | None:
        """The format of the body."""

    @property
    def is_compressed(self) -> bool:
        """Whether the chunks are compressed with gzip."""

    @property
    def body_if_complete(self) -> bytes | None:
        """The complete body if it is small, or None if it must be streamed."""

    def chunks(self) -> AsyncIterator[bytes]:
        """Iterate over the chunks of the body."""


class QueryGate:
    """The HTTP handler for SPARQL queries. `dataset_config` and `facts` go into the service description."""

    def __init__(
        self, scheduler: Scheduler, limits: LimitsConfig, dataset_config: DatasetConfig, facts: DatasetFacts
    ) -> None:
        self.describe_service = partial(send_service_description, dataset_config=dataset_config, facts=facts)
        self._scheduler = scheduler
        self._limits = limits

    async def serve(self, request: HttpRequest, response: HttpResponse) -> None:
        """Serve a query, or the service description.

        Raises:
            BrokerError: The request failed before the response started.
        """
        if asks_for_service_description(request):
            await self.describe_service(request, response, accepts_updates=False)
            return
        if request.method == "POST" and request.media_type == FORM_MEDIA_TYPE:
            request.has_query_size_limit = True
            await self.serve_form_post(await request.read_form(), request, response)
        else:
            await self.serve_query(request, response, await read_query(request))

    async def serve_form_post(self, form: UrlParameters, request: HttpRequest, response: HttpResponse) -> None:
        """Serve the query in a form that has already been read. Raises like `serve`."""
        query = _query_from_form(form, request.url_parameters(), request.client_access)
        await self.serve_query(request, response, query, format_names=form.get_all(FORMAT_PARAMETER) or None)

    def create_fast_path_operation(self, request: HttpRequest) -> FastPathOperation | None:
        """Return an operation that answers small queries without ASGI, if the client accepts JSON."""
        parse_query = _create_query_body_parser(request) if _prefers_json(request.header("accept")) else None
        if parse_query is None:
            return None
        look_up = self._scheduler.try_query_inline
        check = self._scheduler.mistake_checker.try_check_inline
        content_type = JSON_RESULTS_FORMAT.content_type

        def execute(body: bytes, access: Access, _may_queue: bool, _key: str | None) -> UnencodedHttpReply | None:
            if (query := parse_query(body, access)) is None:
                return None
            started_at = time.perf_counter()
            results = look_up(query)
            if results is None or (warning := check(query.sparql, update=False)) is None:
                return None
            log_request("query", started_at)
            headers = (*_VARY_ACCEPT_HEADERS, *build_warning_headers(warning)) if warning else _VARY_ACCEPT_HEADERS
            return UnencodedHttpReply(200, content_type, encode_rows(results.vars, results.rows).encode(), headers)

        return FastPathOperation(Scope.QUERY, execute)

    async def serve_query(
        self,
        request: HttpRequest,
        response: HttpResponse,
        query: Query,
        convert_tsv: Callable[[QueryResultStream], QueryResponseBody] | None = None,
        *,
        build_headers: Callable[[], Iterable[tuple[str, str]]] = tuple,
        format_names: tuple[str, ...] | None = None,
    ) -> None:
        """Evaluate a query and send its results: small ones with a Content-Length, large ones as a stream.

        If `convert_tsv` is given, rows are produced as TSV, and its conversion of them is sent. If the store returns
        `query.dump` instead, that is sent as it is. `build_headers` returns further headers, and is called when the
        query has taken its snapshot of the dataset. `format_names` are the values of the parameter `format`, by default
        those in the URL.

        Raises:
            BrokerError: The query failed before the response started.
        """
        request.client_access.require_scope(Scope.QUERY)
        if format_names is None:
            format_names = request.url_parameters().get_all(FORMAT_PARAMETER)

        def choose_format(form: QueryForm) -> ResponseFormat:
            if convert_tsv is not None:
                return N_QUADS if form.returns_triples else TSV_RESULTS_FORMAT
            return find_requested_format(format_names, form) or _negotiate_result_format(request.header("accept"), form)

        with request.reserve_client_quota("queries"):
            await refuse_anonymous_remote_access(query.sparql, request.client_access, self._scheduler.sparql_config)
            await self._evaluate_and_send(
                request,
                response,
                replace(query, is_request=True),
                choose_format=choose_format,
                may_change_format=not format_names,
                convert_tsv=convert_tsv,
                build_headers=build_headers,
            )

    async def _evaluate_and_send(
        self,
        request: HttpRequest,
        response: HttpResponse,
        query: Query,
        *,
        choose_format: Callable[[QueryForm], ResponseFormat],
        may_change_format: bool,
        convert_tsv: Callable[[QueryResultStream], QueryResponseBody] | None,
        build_headers: Callable[[], Iterable[tuple[str, str]]],
    ) -> None:
        started_at = time.perf_counter()
        warning = await self._scheduler.mistake_checker.check(query.sparql, update=False)
        compress = convert_tsv is None and accepts_gzip(request)
        try:
            results = await await_unless_disconnected(
                request, self._scheduler.query(query, choose_format, compress=compress)
            )
        except InexpressibleInXml as error:
            if not may_change_format:
                raise
            choose_format = partial(_negotiate_without_xml, request.header("accept"), error.description)
            results = await await_unless_disconnected(
                request, self._scheduler.query(query, choose_format, compress=compress)
            )
        try:
            body: QueryResponseBody = results
            if convert_tsv is not None and results.response_format is TSV_RESULTS_FORMAT:
                body = convert_tsv(results)
            warning = join_warnings([results.warning, warning])
            headers = [*build_headers(), *_VARY_ACCEPT_HEADERS, *build_warning_headers(warning)]
            await self._send_results(request, response, body, headers)
        finally:
            results.close()
        log_request("query", started_at)

    async def _send_results(
        self, request: HttpRequest, response: HttpResponse, results: QueryResponseBody, headers: list[tuple[str, str]]
    ) -> None:
        assert results.response_format is not None
        content_type = results.response_format.content_type
        complete_body = results.body_if_complete
        if complete_body is not None:
            await response.send(200, content_type, complete_body, headers)
            return
        headers.append(("Vary", "Accept-Encoding"))
        if results.is_compressed:
            headers.append(("Content-Encoding", "gzip"))
        await response.start_streaming(200, content_type, headers)
        if request.method == "HEAD":
            await response.end_streaming()
            return
        send_task = asyncio.create_task(self._stream_results(response, results))
        disconnect_task = asyncio.create_task(request.wait_for_disconnect())
        try:
            await asyncio.wait({send_task, disconnect_task}, return_when=asyncio.FIRST_COMPLETED)
        finally:
            disconnect_task.cancel()
            was_cancelled = send_task.cancel()
        if not was_cancelled:
            send_task.result()

    async def _stream_results(self, response: HttpResponse, results: QueryResponseBody) -> None:
        async for chunk in results.chunks():
            try:
                async with asyncio.timeout(self._limits.send_s):
                    await response.send_chunk(chunk)
            except TimeoutError as error:
                raise DeadlineExceeded("the client does not read the results (limits.send_s)") from error
        await response.end_streaming()


async def await_unless_disconnected(request: HttpRequest, query: Coroutine[Any, Any, _ResultT]) -> _ResultT:
    """Wait for the results of a query, and cancel the query if the client disconnects first.

    Raises:
        ClientDisconnected: The client disconnected.
    """
    # The query runs in the caller's task, because a task of its own costs three more turns of the event loop.
    # A timeout without a deadline can interrupt it, and tells that apart from a cancellation of the whole task.
    interruption = asyncio.timeout(None)
    watcher: asyncio.TimerHandle | asyncio.Task[None]

    async def interrupt_on_disconnect() -> None:
        await request.wait_for_disconnect()
        interruption.reschedule(0)

    def start_watching() -> None:
        nonlocal watcher
        watcher = asyncio.create_task(interrupt_on_disconnect())

    # Most queries finish before it is worth starting a task that watches the connection.
    watcher = asyncio.get_running_loop().call_later(_DISCONNECT_CHECK_DELAY_S, start_watching)
    try:
        async with interruption:
            return await query
    except TimeoutError:
        if interruption.expired():
            raise ClientDisconnected from None
        raise
    finally:
        watcher.cancel()


@lru_cache(maxsize=256)
def _negotiate_result_format(accept: str | None, form: QueryForm) -> ResponseFormat:
    """Return the format that an Accept header selects for a form of query, or raise NotAcceptable."""
    return negotiate_response_format(accept, formats_for_query(form))


def _negotiate_without_xml(accept: str | None, cause: str, form: QueryForm) -> ResponseFormat:
    """Return the best format other than XML, or raise NotAcceptable with the `cause` for which XML has failed."""
    formats = tuple(format_ for format_ in formats_for_query(form) if format_.oxigraph_format not in XML_FORMATS)
    try:
        return negotiate_response_format(accept, formats)
    except NotAcceptable:
        raise NotAcceptable(cause) from None


def _prefers_json(accept: str | None) -> bool:
    """Return whether content negotiation selects JSON for SELECT results, given the Accept header."""
    try:
        return _negotiate_result_format(accept, QueryForm.SELECT) is JSON_RESULTS_FORMAT
    except NotAcceptable:
        return False


def _requests_other_than_json(parameters: UrlParameters) -> bool:
    requested = find_requested_format(parameters.get_all(FORMAT_PARAMETER), QueryForm.SELECT)
    return requested is not None and requested is not JSON_RESULTS_FORMAT


def _create_query_body_parser(request: HttpRequest) -> Callable[[bytes, Access], Query | None] | None:
    """Return a function that builds a `Query` from a request body, or None if the request is not a query.

    If the parameter `format` asks for other results than JSON, the result is None, or that function returns None.
    """

    def parse_form(body: bytes, access: Access) -> Query | None:
        form = request.parse_form(body)
        return None if _requests_other_than_json(form) else _query_from_form(form, url_parameters, access)

    url_parameters = request.url_parameters()
    if _requests_other_than_json(url_parameters):
        return None
    if request.method == "POST" and request.media_type == SPARQL_QUERY_MEDIA_TYPE:
        default_graphs, named_graphs = _get_dataset_graphs(url_parameters)
        return lambda body, access: Query(
            request.decode_body(body).removeprefix(BOM),
            default_graphs,
            named_graphs,
            access.rights.readable_graphs,
        )
    if request.method == "POST" and request.media_type == FORM_MEDIA_TYPE:
        return parse_form
    if request.method == "GET" and "query" in url_parameters:
        return lambda _, access: query_from_parameters(url_parameters, access)
    return None


async def read_query(request: HttpRequest, other_parameters: Sequence[str] | None = None) -> Query:
    """Read the query of a request, restricted to the graphs that the client may read.

    A route of the broker's own lists its `other_parameters`, and any further ones are then refused.

    Raises:
        MethodNotAllowed: The method is not GET, HEAD or POST.
        UnsupportedMediaType: The body is neither a query nor a form.
        MalformedRequest: The request does not contain exactly one query.
    """

    def check(parameters: UrlParameters) -> UrlParameters:
        if other_parameters is not None:
            parameters.refuse_unknown("query", *_GRAPH_PARAMETERS, *other_parameters)
        return parameters

    url_parameters = check(request.url_parameters())
    if request.method in {"GET", "HEAD"}:
        return query_from_parameters(url_parameters, request.client_access)
    if request.method != "POST":
        raise MethodNotAllowed(f"{request.method} is not allowed for a query", allowed_methods=METHODS)
    request.has_query_size_limit = True
    if request.media_type == SPARQL_QUERY_MEDIA_TYPE:
        return _build_query(await request.read_text(), url_parameters, request.client_access)
    if request.media_type == FORM_MEDIA_TYPE:
        return _query_from_form(check(await request.read_form()), url_parameters, request.client_access)
    raise UnsupportedMediaType(
        f"a query is posted as {SPARQL_QUERY_MEDIA_TYPE} or {FORM_MEDIA_TYPE}, "
        f"not as {request.media_type or 'nothing'!s:.100}"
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


def _query_from_form(form: UrlParameters, url_parameters: UrlParameters, access: Access) -> Query:
    """Build the query in a form. The graphs in the URL count too, as they do for a query in the body."""
    return query_from_parameters(form + url_parameters.select(*_GRAPH_PARAMETERS), access)


def _build_query(sparql: str, parameters: UrlParameters, access: Access) -> Query:
    return Query(sparql.removeprefix(BOM), *_get_dataset_graphs(parameters), access.rights.readable_graphs)


def _get_dataset_graphs(parameters: UrlParameters) -> tuple[tuple[str, ...], tuple[str, ...]]:
    return parameters.get_nonempty("default-graph-uri"), parameters.get_nonempty("named-graph-uri")
