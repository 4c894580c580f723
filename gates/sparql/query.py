"""Serves the query operation (SPARQL 1.1 Protocol, 2.1): GET, form POST and direct POST.

A GET without a query gets the SPARQL 1.1 Service Description.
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
from triplewire.broker.engine.answer import Answer
from triplewire.broker.engine.scheduler import Scheduler
from triplewire.broker.errors import (
    DeadlineExceeded,
    MalformedRequest,
    MethodNotAllowed,
    NotAcceptable,
    UnsupportedMediaType,
)
from triplewire.broker.model import Query, QueryForm
from triplewire.broker.rights import Access, Scope
from triplewire.broker.wire.marked_text import MARK
from triplewire.broker.wire.media import GRAPHS, JSON, RESULTS, TSV, AnswerFormat, formats_of, negotiate
from triplewire.broker.wire.results import encode_rows
from triplewire.gates.http.parameters import Parameters
from triplewire.gates.http.prepared import Operation, Waiting
from triplewire.gates.http.request import FORM, ClientGone, HttpRequest
from triplewire.gates.http.response import HttpResponse, Reply, accepts_gzip

from .request_log import tell

SPARQL_QUERY = "application/sparql-query"
METHODS = ("GET", "HEAD", "POST", "OPTIONS")
_PATIENCE_S = 0.05
_ANSWERED = "query ok %.1fms"
_BY_ACCEPT = (("Vary", "Accept"),)
_SD = "http://www.w3.org/ns/sparql-service-description#"
_RDF_TYPE = NamedNode("http://www.w3.org/1999/02/22-rdf-syntax-ns#type")
_PREFIXES = {"sd": _SD, "formats": "http://www.w3.org/ns/formats/"}
_FORMATS = (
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
    def format(self) -> AnswerFormat | None:
        """The format of the body."""

    @property
    def compressed(self) -> bool:
        """Whether the chunks are compressed with gzip."""

    @property
    def whole(self) -> bytes | None:
        """The complete body if it is small, or None if it must be streamed."""

    def chunks(self) -> AsyncIterator[bytes]:
        """Iterate over the chunks of the body."""


class QueryGate:
    """Serves the query path."""

    def __init__(self, scheduler: Scheduler, limits: LimitsConfig) -> None:
        self._scheduler = scheduler
        self._limits = limits

    async def serve(self, request: HttpRequest, response: HttpResponse) -> None:
        """Answer a query, or describe the service.

        Raises:
            BrokerError: before anything was sent.
        """
        if asks_for_description(request):
            await describe(request, response, updates=False)
            return
        await self.answer(request, response, await read_query(request))

    def prepared(self, request: HttpRequest) -> Operation | None:
        """See `QuickGate`."""
        read = _reader(request) if _wants_json(request.header("accept")) else None
        if read is None:
            return None
        look_up, content_type = self._scheduler.look_up, JSON.content_type

        def answer(body: bytes, access: Access, _: Waiting) -> Reply | None:
            query = read(body, access)
            started = time.perf_counter()
            found = look_up(query)
            if found is None:
                return None
            tell(_ANSWERED, (time.perf_counter() - started) * 1e3)
            return Reply(200, content_type, encode_rows(found.vars, found.rows).encode(), _BY_ACCEPT)

        return Operation(Scope.QUERY, answer)

    async def answer(
        self,
        request: HttpRequest,
        response: HttpResponse,
        query: Query,
        quads: Callable[[Answer], ResultBody] | None = None,
    ) -> None:
        """Evaluate and send; small answers with their length, large ones as they come.

        With `quads`, what it makes of the rows in TSV is sent.

        Raises:
            BrokerError: before anything was sent.
        """
        request.access.need(Scope.QUERY)
        with request.holding("queries"):
            await self._answer(request, response, query, quads)

    async def _answer(
        self,
        request: HttpRequest,
        response: HttpResponse,
        query: Query,
        quads: Callable[[Answer], ResultBody] | None,
    ) -> None:
        started = time.perf_counter()

        def choose(form: QueryForm) -> AnswerFormat:
            return TSV if quads is not None else negotiate(request.header("accept"), formats_of(form))

        compress = quads is None and accepts_gzip(request)
        answer = await _unless_gone(request, self._scheduler.query(query, choose, compress=compress))
        try:
            await self._send(request, response, answer if quads is None else quads(answer))
        finally:
            answer.close()
        tell(_ANSWERED, (time.perf_counter() - started) * 1e3)

    async def _send(self, request: HttpRequest, response: HttpResponse, answer: ResultBody) -> None:
        assert answer.format is not None
        content_type = answer.format.content_type
        whole = answer.whole
        if whole is not None:
            await response.send(200, content_type, whole, [("Vary", "Accept")])
            return
        headers = [("Vary", "Accept, Accept-Encoding")]
        if answer.compressed:
            headers.append(("Content-Encoding", "gzip"))
        await response.start(200, content_type, headers)
        sending = asyncio.create_task(self._stream(response, answer))
        leaving = asyncio.create_task(request.gone())
        try:
            await asyncio.wait({sending, leaving}, return_when=asyncio.FIRST_COMPLETED)
        finally:
            leaving.cancel()
            unfinished = sending.cancel()
        if not unfinished:
            sending.result()

    async def _stream(self, response: HttpResponse, answer: ResultBody) -> None:
        async for chunk in answer.chunks():
            try:
                async with asyncio.timeout(self._limits.send_s):
                    await response.chunk(chunk)
            except TimeoutError as error:
                raise DeadlineExceeded("the client does not read the answer (limits.send_s)") from error
        await response.end()


async def _unless_gone(request: HttpRequest, query: Coroutine[Any, Any, Answer]) -> Answer:
    """The answer; where the client hangs up before it has begun, the query is ended.

    Raises:
        ClientGone: it did.
    """
    asking = asyncio.create_task(query)
    try:
        # Most answers are there before it is worth looking whether the client is.
        await asyncio.wait({asking}, timeout=_PATIENCE_S)
        if not asking.done():
            leaving = asyncio.create_task(request.gone())
            try:
                await asyncio.wait({asking, leaving}, return_when=asyncio.FIRST_COMPLETED)
            finally:
                leaving.cancel()
        if not asking.done():
            raise ClientGone
        return asking.result()
    finally:
        asking.cancel()


@lru_cache(maxsize=256)
def _wants_json(accept: str | None) -> bool:
    """Whether the rows of an answer are to be JSON; False where there is no format for them."""
    try:
        return negotiate(accept, formats_of(QueryForm.SELECT)) is JSON
    except NotAcceptable:
        return False


def _reader(request: HttpRequest) -> Callable[[bytes, Access], Query] | None:
    """What finds the query of a short request with this head, by its body and sender; None where there is none."""
    in_url = request.parameters()
    if request.method == "POST" and request.media_type == SPARQL_QUERY:
        default, named = _graphs(in_url)
        return lambda body, access: Query(
            request.decoded(body).removeprefix(MARK), default, named, access.rights.read
        )
    if request.method == "POST" and request.media_type == FORM:
        return lambda body, access: query_of(request.form_in(body), access)
    if request.method == "GET" and "query" in in_url:
        return lambda _, access: query_of(in_url, access)
    return None


async def read_query(request: HttpRequest) -> Query:
    """The query of a request; it sees what its sender may read.

    Raises:
        MethodNotAllowed, UnsupportedMediaType, MalformedRequest: as the protocol has it.
    """
    in_url = request.parameters()
    if request.method in {"GET", "HEAD"}:
        return query_of(in_url, request.access)
    if request.method != "POST":
        raise MethodNotAllowed(f"{request.method} is not a way to query", allow=METHODS)
    request.expects_query = True
    if request.media_type == SPARQL_QUERY:
        return _dataset(await request.text(), in_url, request.access)
    if request.media_type == FORM:
        return query_of(await request.form(), request.access)
    raise UnsupportedMediaType(
        f"a query is posted as {SPARQL_QUERY} or {FORM}, not as {request.media_type or 'nothing'!s:.100}"
    )


def query_of(parameters: Parameters, access: Access) -> Query:
    """The query that parameters name, for whoever has this access.

    Raises:
        MalformedRequest: there is none, or more than one.
    """
    sparql = parameters.one("query")
    if sparql is None:
        wrong = "; update belongs on the update path" if "update" in parameters else ""
        raise MalformedRequest(f"the parameter query is missing{wrong}")
    return _dataset(sparql, parameters, access)


def _dataset(sparql: str, graphs: Parameters, access: Access) -> Query:
    return Query(sparql.removeprefix(MARK), *_graphs(graphs), access.rights.read)


def _graphs(parameters: Parameters) -> tuple[tuple[str, ...], tuple[str, ...]]:
    return parameters.all("default-graph-uri"), parameters.all("named-graph-uri")


assert len(_FORMATS) == len(RESULTS) + len(GRAPHS)


def _sd(name: str) -> NamedNode:
    return NamedNode(_SD + name)


def description(endpoint: str, languages: tuple[str, ...]) -> list[Triple]:
    """The triples that describe the service at `endpoint` (Service Description, 3)."""
    service, dataset, graph = BlankNode("service"), BlankNode("dataset"), BlankNode("graph")
    triples = [
        Triple(service, _RDF_TYPE, _sd("Service")),
        Triple(service, _sd("endpoint"), NamedNode(endpoint)),
        Triple(service, _sd("defaultDataset"), dataset),
        Triple(dataset, _RDF_TYPE, _sd("Dataset")),
        Triple(dataset, _sd("defaultGraph"), graph),
        Triple(graph, _RDF_TYPE, _sd("Graph")),
    ]
    triples += [Triple(service, _sd("supportedLanguage"), _sd(language)) for language in languages]
    triples.append(Triple(service, _sd("feature"), _sd("EmptyGraphs")))
    for name in _FORMATS:
        format_ = NamedNode(_PREFIXES["formats"] + name)
        triples.append(Triple(service, _sd("resultFormat"), format_))
        if not name.startswith("SPARQL"):
            triples.append(Triple(service, _sd("inputFormat"), format_))
    return triples


def asks_for_description(request: HttpRequest) -> bool:
    """A GET without any parameter does (Service Description, 2)."""
    return request.method in {"GET", "HEAD"} and not request.parameters().pairs


async def describe(request: HttpRequest, response: HttpResponse, *, updates: bool) -> None:
    """Answer a GET without a query by what this endpoint is, in RDF; `updates` tells whether this path takes them.

    Raises:
        NotAcceptable: none of the RDF formats is wanted.
    """
    format_ = negotiate(request.header("accept"), GRAPHS)
    assert isinstance(format_.writer, RdfFormat)
    languages = ("SPARQL10Query", "SPARQL11Query", *(("SPARQL11Update",) if updates else ()))
    body = pyoxigraph.serialize(
        description(request.url, languages), format=format_.writer, prefixes=_PREFIXES
    )
    await response.send(200, format_.content_type, body or b"", [("Vary", "Accept")])
