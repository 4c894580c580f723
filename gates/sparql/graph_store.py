"""SPARQL 1.1 Graph Store HTTP Protocol: graphs as documents, named by `?graph=`, `?default`, or their own URL.

Where none is named, a document of quads is the whole dataset, as Jena has it.
"""

from __future__ import annotations

import asyncio
import logging
import re
import time
from collections.abc import AsyncIterator, Callable
from functools import partial
from urllib.parse import urljoin
from uuid import uuid4

import pyoxigraph
from pyoxigraph import NamedNode, RdfFormat

from triplewire.broker.engine.answer import Answer
from triplewire.broker.engine.scheduler import Scheduler
from triplewire.broker.errors import Forbidden, GraphNotFound, MalformedRequest, MethodNotAllowed
from triplewire.broker.model import GraphEdit, GraphWrite, Query
from triplewire.broker.rights import DEFAULT, Scope
from triplewire.broker.wire.documents import Document, documents_of, to_nquads, to_ntriples
from triplewire.broker.wire.media import N_QUADS, TRIG, AnswerFormat, negotiate
from triplewire.gates.http.request import HttpRequest
from triplewire.gates.http.response import HttpResponse

from .idempotency import compute_fingerprint, read_key, replay_headers
from .query import QueryGate
from .update import Writes, told_sequence

log = logging.getLogger("triplewire.gates.sparql")

METHODS = ("GET", "HEAD", "PUT", "POST", "DELETE", "OPTIONS")
_FORMATS = (N_QUADS, TRIG)  # of the whole dataset
_QUAD_TYPES = frozenset(name for format_ in _FORMATS for name in (format_.media_type, *format_.names))
_INLINE_BYTES = 16 * 1024
_ABSOLUTE = re.compile(r"[A-Za-z][A-Za-z0-9+.-]*:")
_ALL_QUADS = "SELECT ?s ?p ?o ?g { { ?s ?p ?o %s} UNION { GRAPH ?g { ?s ?p ?o } } }"
_NOWHERE_ELSE = "FILTER NOT EXISTS { GRAPH ?any { ?s ?p ?o } } "
_ROW = re.compile(rb"^([^\t\n]*)\t([^\t\n]*)\t([^\t\n]*)\t([^\t\n]*)$", re.MULTILINE)


class GraphStoreGate:
    """Serves the graph store's path and all below it."""

    def __init__(
        self, scheduler: Scheduler, writes: Writes, query: QueryGate, path: str, *, union: bool = False
    ) -> None:
        """`union`: the default graph is that of all graphs."""
        self._union = union
        self._scheduler = scheduler
        self._writes = writes
        self._query = query
        self._path = path

    async def serve(self, request: HttpRequest, response: HttpResponse) -> None:
        """Read or write one graph.

        Raises:
            BrokerError: before anything was sent; then nothing has changed.
        """
        if request.method not in METHODS:
            raise MethodNotAllowed(f"{request.method} is not of the Graph Store Protocol", allow=METHODS)
        request.access.need(Scope.QUERY if request.method in {"GET", "HEAD"} else Scope.UPDATE)
        named, graph = self._graph(request)
        if request.method in {"GET", "HEAD"}:
            if named:
                await self._read(request, response, graph)
            else:
                query = Query(all_quads(union=self._union), readable=request.access.rights.read)
                format_ = negotiate(request.header("accept"), _FORMATS)
                await self._query.answer(request, response, query, partial(Quads, format_=format_))
        elif request.method == "DELETE":
            if not named:
                raise MalformedRequest("which graph? give ?graph=IRI or ?default")
            await self._drop(request, response, graph)
        else:
            await self._store(request, response, graph, named=named)

    def _graph(self, request: HttpRequest) -> tuple[bool, str | None]:
        """Whether a graph is named, and which; None is the default graph (Graph Store Protocol, 4)."""
        parameters = request.parameters()
        graph, default = parameters.one("graph"), "default" in parameters
        if graph is not None and default:
            raise MalformedRequest("graph and default are both given; one is right")
        if graph is not None:
            # An absolute IRI stays as it is: urljoin would take the # from <http://example.org/ns#>
            return True, _iri(graph if _ABSOLUTE.match(graph) else urljoin(request.url, graph))
        if default:
            return True, None
        direct = request.path.removeprefix("/secure").rstrip("/") != self._path
        return direct, request.url if direct else None

    async def _read(self, request: HttpRequest, response: HttpResponse, graph: str | None) -> None:
        readable = request.access.rights
        if not readable.may_read(graph or DEFAULT):
            raise Forbidden(f"this client may not read {_told(graph)}")  # whether it is there or not
        if graph is None:
            sparql = "CONSTRUCT { ?s ?p ?o } WHERE { ?s ?p ?o }"
        else:
            if not await self._scheduler.has_graph(graph):
                raise GraphNotFound(f"there is no graph <{graph:.200}>")
            sparql = f"CONSTRUCT {{ ?s ?p ?o }} WHERE {{ GRAPH <{graph}> {{ ?s ?p ?o }} }}"
        await self._query.answer(request, response, Query(sparql, readable=readable.read))

    async def _store(
        self, request: HttpRequest, response: HttpResponse, graph: str | None, *, named: bool
    ) -> None:
        edit, rights = GraphEdit(request.method), request.access.rights
        target = f"graph {graph or ''}" if named else "store"
        if not named and request.media_type in _QUAD_TYPES:
            quads, fingerprint = await self._read_body(request, target, request.url, to_nquads)
            await self._write(
                GraphWrite(edit, None, quads, rights, whole=True), fingerprint, request, response
            )
            return
        if not named:
            if edit is GraphEdit.REPLACE:
                raise MalformedRequest(
                    "which graph? give ?graph=IRI or ?default; the whole dataset is replaced by TriG or N-Quads"
                )
            # Graph Store Protocol, 5.5: a POST to the store itself makes a new graph and tells where it is
            graph = f"{request.url.rstrip('/')}/{uuid4()}"
        triples, fingerprint = await self._read_body(request, target, graph or request.url, to_ntriples)
        write = GraphWrite(edit, graph, triples, rights)
        await self._write(write, fingerprint, request, response, location=None if named else graph)

    async def _drop(self, request: HttpRequest, response: HttpResponse, graph: str | None) -> None:
        rights = request.access.rights
        fingerprint = compute_fingerprint((request.method, graph or ""))
        try:
            await self._write(
                GraphWrite(GraphEdit.DROP, graph, rights=rights), fingerprint, request, response
            )
        except GraphNotFound:
            if rights.may_read(graph or DEFAULT):
                raise
            await response.send(204, None)  # as if it had been there

    async def _read_body(
        self, request: HttpRequest, target: str, base: str, convert: Callable[[list[Document], str, int], str]
    ) -> tuple[str, str]:
        """Return the converted body, and the fingerprint of the request if it has an idempotency key."""
        body = await request.body()
        content_type, nesting = request.header("content-type"), request.limits.nesting
        has_key = read_key(request) is not None

        def read() -> tuple[str, str]:
            documents = documents_of(body, content_type)
            # Multipart boundaries and the labels of converted blank nodes differ between retries; the documents don't
            parts = [part for document in documents for part in (document.format.media_type, document.data)]
            fingerprint = compute_fingerprint((request.method, target, *parts)) if has_key else ""
            return convert(documents, base, nesting), fingerprint

        return await asyncio.to_thread(read) if len(body) > _INLINE_BYTES else read()

    async def _write(
        self,
        write: GraphWrite,
        fingerprint: str,
        request: HttpRequest,
        response: HttpResponse,
        location: str | None = None,
    ) -> None:
        """Apply a write and respond. `location` is the name of the graph, if the broker has generated it."""
        key = read_key(request)
        if key is not None:
            write = key.attach(write, request.access, fingerprint)
        started = time.perf_counter()
        updated = await self._writes.submit(write, bulk=request.is_bulk)
        assert updated is not None
        milliseconds = (time.perf_counter() - started) * 1e3
        log.info("graph %s ok %.1fms, %d notifications", write.edit.value, milliseconds, updated.notified)
        is_forwarded = key is not None and key.forwarded_fingerprint is not None
        if updated.replayed and (location or is_forwarded):
            location = updated.graph  # the name that the first request generated
        headers = replay_headers(updated) + ([("Location", location)] if location else [])
        rights = request.access.rights
        created = updated.created and rights.may_read(write.graph or DEFAULT)
        await response.send(201 if created else 204, None, b"", headers, told_sequence(updated, rights.read))


def _told(graph: str | None) -> str:
    return "the default graph" if graph is None else f"the graph <{graph:.200}>"


def _iri(graph: str) -> str:
    try:
        return NamedNode(graph).value
    except ValueError as error:
        raise MalformedRequest(f"the graph {graph!r:.200} is not an absolute IRI: {error}") from error


def all_quads(*, union: bool) -> str:
    """The query for the whole dataset: so each store can answer, and each client sees what it may read.

    Where the default graph is the `union` of all, it asks for those of its triples that are in no other.
    """
    return _ALL_QUADS % (_NOWHERE_ELSE if union else "")


class Quads:
    """The answer to that query as N-Quads or TriG; its rows come as TSV, whose terms are those of TriG."""

    compressed = False

    def __init__(self, answer: Answer, format_: AnswerFormat) -> None:
        assert isinstance(format_.writer, RdfFormat)
        self.format = format_
        self._writer = format_.writer
        self._answer = answer

    @property
    def whole(self) -> bytes | None:
        """See `Answer`."""
        rows = self._answer.whole
        return None if rows is None else self._written(rows.partition(b"\n")[2])

    async def chunks(self) -> AsyncIterator[bytes]:
        """See `Answer`."""
        rest, has_names = b"", True
        async for chunk in self._answer.chunks():
            rows, newline, rest = (rest + chunk).rpartition(b"\n")
            if has_names and newline:
                rows, has_names = (rows + newline).partition(b"\n")[2], False
            if rows:
                yield await asyncio.to_thread(self._written, rows)
        if rest and not has_names:
            yield self._written(rest)

    def _written(self, rows: bytes) -> bytes:
        quads = pyoxigraph.parse(_ROW.sub(rb"\4 { \1 \2 \3 }", rows), format=RdfFormat.TRIG)
        return pyoxigraph.serialize(quads, format=self._writer) or b""
