"""The SPARQL 1.1 Graph Store HTTP Protocol, which reads and writes graphs as RDF documents.

A request names its graph by `?graph=`, by `?default`, or by its own URL. If it names none, a document of quads
stands for the whole dataset, as in Apache Jena. Of a dump with inferred triples, only the asserted quads are written.

`triplewire export` adds `?export`, or `?export=IRI` or `?export=default` for one graph with its graph of inferred
triples. Such a dump has the default graph as it is stored, and no entity tag.

A GET of one graph leaves out its inferred triples, because a PUT of that document would assert them.
"""

from __future__ import annotations

import asyncio
import re
import time
from collections.abc import AsyncIterator, Callable
from dataclasses import replace
from functools import partial
from typing import NamedTuple
from urllib.parse import urljoin
from uuid import uuid4

import pyoxigraph
from pyoxigraph import DefaultGraph, NamedNode, RdfFormat

from triplewire.broker.engine.result_stream import QueryResultStream
from triplewire.broker.engine.scheduler import Scheduler
from triplewire.broker.errors import (
    Forbidden,
    GraphNotFound,
    MalformedRequest,
    MethodNotAllowed,
    RequestTooLarge,
    UnsupportedOperation,
)
from triplewire.broker.model import GraphPrecondition, GraphStoreOperation, GraphStoreWrite, QuadDump, Query
from triplewire.broker.model.derived_graphs import DerivedKind, SourceGraph
from triplewire.broker.rdf_files.documents import (
    RdfDocument,
    extract_rdf_documents,
    is_form,
    to_asserted_nquads,
    to_ntriples,
)
from triplewire.broker.rights import DEFAULT_GRAPH, Scope, graph_name_for_rights, unite_names
from triplewire.broker.update.document_lines import can_skip_parsing, read_document_lines
from triplewire.broker.wire.media import GRAPH_FORMATS, N_QUADS, TRIG, ResponseFormat, negotiate_response_format
from triplewire.gates.http.request import HttpRequest
from triplewire.gates.http.response import HttpResponse

from .conditional import ConditionalRead, DigestReader, read_write_precondition
from .idempotency import attach_idempotency_key, compute_request_fingerprint, read_idempotency_key
from .linked_contexts import UploadContexts, may_need_contexts
from .query import QueryGate, QueryResponseBody
from .request_log import log_request
from .update import WriteExecutor, build_write_response_headers, get_journal_sequence_if_permitted

METHODS = ("GET", "HEAD", "PUT", "POST", "DELETE", "OPTIONS")
_DATASET_FORMATS = (N_QUADS, TRIG)
_DATASET_MEDIA_TYPES = frozenset(
    name for format_ in _DATASET_FORMATS for name in (format_.media_type, *format_.media_type_aliases)
)
_MAX_EVENT_LOOP_PARSE_BYTES = 16 * 1024
_IRI_SCHEME = re.compile(r"[A-Za-z][A-Za-z0-9+.-]*:")
_ALL_QUADS_QUERY = "SELECT ?s ?p ?o ?g { { ?s ?p ?o %s} UNION { GRAPH ?g { ?s ?p ?o } } }"
_NOT_IN_NAMED_GRAPH_FILTER = "FILTER NOT EXISTS { GRAPH ?any { ?s ?p ?o } } "
_TSV_QUAD_ROW = re.compile(rb"^([^\t\n]*)\t([^\t\n]*)\t([^\t\n]*)\t([^\t\n]*)$", re.MULTILINE)


class _Upload(NamedTuple):
    """The RDF of a PUT or POST.

    Attributes:
        text: The document as N-Triples or N-Quads.
        fingerprint: A hash by which a retry is recognized. It is empty if the request has no idempotency key.
        can_skip_parsing: Whether the core can take the text as lines.
    """

    text: str
    fingerprint: str
    can_skip_parsing: bool


class GraphStoreGate:
    """The HTTP handler of the SPARQL Graph Store Protocol, for the store's URL path and all paths below it."""

    def __init__(
        self,
        scheduler: Scheduler,
        write_executor: WriteExecutor,
        query_gate: QueryGate,
        url_path: str,
        *,
        digests: DigestReader | None = None,
        has_union_default_graph: bool = False,
        contexts: UploadContexts | None = None,
    ) -> None:
        """Serve `url_path`. With `has_union_default_graph`, the default graph is the union of all graphs.

        Without `digests`, graphs have no entity tags, and conditional writes are refused. Without `contexts`,
        JSON-LD must not link to any.
        """
        self._contexts = contexts or UploadContexts()
        self._digests = digests
        self._has_union_default_graph = has_union_default_graph
        self._scheduler = scheduler
        self._write_executor = write_executor
        self._query_gate = query_gate
        self._url_path = url_path

    async def serve(self, request: HttpRequest, response: HttpResponse) -> None:
        """Read, replace, extend or delete a graph, or read or write the whole dataset.

        Raises:
            BrokerError: The request failed before the response started. No data has changed.
        """
        if request.method not in METHODS:
            raise MethodNotAllowed(
                f"{request.method} is not a method of the Graph Store Protocol", allowed_methods=METHODS
            )
        request.client_access.require_scope(Scope.QUERY if request.method in {"GET", "HEAD"} else Scope.UPDATE)
        names_graph, graph = self._identify_target_graph(request)
        if not names_graph and request.method != "POST":
            # This is no request of the protocol. With a misspelled `graph`, a PUT would replace the whole dataset.
            request.url_parameters().refuse_unknown("graph", "default", "export", "format", "idempotency-key")
        if request.method in {"GET", "HEAD"}:
            if names_graph:
                await self._send_graph(request, response, graph)
            elif (selection := request.url_parameters().get_single("export")) is not None:
                await self._send_export(request, response, selection)
            else:
                await self._send_dataset(request, response)
        elif request.method == "DELETE":
            if not names_graph:
                raise MalformedRequest("which graph? give ?graph=IRI or ?default")
            await self._drop_graph(request, response, graph)
        else:
            await self._store_uploaded_rdf(request, response, graph, names_graph=names_graph)

    def _identify_target_graph(self, request: HttpRequest) -> tuple[bool, str | None]:
        """Return whether the request names a graph, and its IRI or None for the default (Graph Store Protocol, 4)."""
        parameters = request.url_parameters()
        graph = parameters.get_single("graph")
        is_default = "default" in parameters
        if graph is not None and is_default:
            raise MalformedRequest("graph and default are both given; only one is allowed")
        if graph is not None:
            # An absolute IRI bypasses urljoin, which would remove the # from <http://example.org/ns#>.
            return True, _validate_iri(graph if _IRI_SCHEME.match(graph) else urljoin(request.url, graph))
        if is_default:
            return True, None
        is_direct = request.path.removeprefix("/secure").rstrip("/") != self._url_path
        return is_direct, request.url if is_direct else None

    async def _check_graph_is_readable(self, request: HttpRequest, graph: str | None) -> None:
        if not request.client_access.rights.may_read(graph or DEFAULT_GRAPH):
            # Refuse even if the graph does not exist.
            raise Forbidden(f"this client may not read {_format_graph_for_error(graph)}")
        if graph is not None and not await self._scheduler.check_graph_exists(graph):
            raise GraphNotFound(f"there is no graph <{graph:.200}>")

    async def _send_dataset(self, request: HttpRequest, response: HttpResponse) -> None:
        format_ = negotiate_response_format(request.header("accept"), _DATASET_FORMATS)
        query = Query(
            build_all_quads_query(union_default_graph=self._has_union_default_graph),
            readable_graphs=request.client_access.rights.readable_graphs,
            sees_internal_graphs=True,
            is_download=True,
            dump=QuadDump() if format_ is N_QUADS and not self._has_union_default_graph else None,
        )
        convert = partial(DatasetDumpResponseBody, response_format=format_)
        await self._send_if_modified(request, response, query, format_, graph=None, convert_tsv=convert)

    async def _send_export(self, request: HttpRequest, response: HttpResponse, selection: str) -> None:
        access = request.client_access
        # Only a remote store has no digests, and it cannot be asked for the default graph apart from the union.
        has_union = self._has_union_default_graph and self._digests is None
        if selection:
            graph = None if selection == "default" else _validate_iri(selection)
            await self._check_graph_is_readable(request, graph)
            sparql = _build_graph_dump_query(graph, union_default_graph=has_union)
            dump = QuadDump(frozenset(map(graph_name_for_rights, _list_exported_graphs(graph))))
        else:
            sparql = build_all_quads_query(union_default_graph=has_union)
            dump = QuadDump()
        # The limits guard against runaway queries. This one ends with the dataset, which an administrator can also
        # get from the journal without limits. A client that stops reading is still cut off by `limits.send_s`.
        is_unlimited = Scope.ADMIN in access.scopes
        format_ = negotiate_response_format(request.header("accept"), _DATASET_FORMATS)
        query = Query(
            sparql,
            readable_graphs=access.rights.readable_graphs,
            ignores_union=True,
            sees_internal_graphs=True,
            is_unlimited=is_unlimited,
            dump=dump if format_ is N_QUADS else None,
        )
        convert = partial(DatasetDumpResponseBody, response_format=format_)
        await self._query_gate.serve_query(request, response, query, convert)

    async def _send_graph(self, request: HttpRequest, response: HttpResponse, graph: str | None) -> None:
        await self._check_graph_is_readable(request, graph)
        pattern = "?s ?p ?o" if graph is None else f"GRAPH <{graph}> {{ ?s ?p ?o }}"
        readable_graphs = request.client_access.rights.readable_graphs
        if self._digests is not None:  # only a remote store has no digests, and it has no inference either
            _, markers = _list_exported_graphs(graph)
            pattern += f" MINUS {{ GRAPH {markers} {{ ?s ?p ?o }} }}"
            readable_graphs = unite_names(readable_graphs, frozenset({markers.value}))
        sparql = f"CONSTRUCT {{ ?s ?p ?o }} WHERE {{ {pattern} }}"
        query = Query(sparql, readable_graphs=readable_graphs, is_download=True)
        format_ = negotiate_response_format(request.header("accept"), GRAPH_FORMATS)
        await self._send_if_modified(request, response, query, format_, graph=self._choose_tagged_graph(graph))

    def _choose_tagged_graph(self, graph: str | None) -> str | None:
        """Return the name of the graph that the entity tag of `graph` covers, or None for all readable graphs."""
        return None if graph is None and self._has_union_default_graph else graph or DEFAULT_GRAPH

    async def _send_if_modified(
        self,
        request: HttpRequest,
        response: HttpResponse,
        query: Query,
        response_format: ResponseFormat,
        *,
        graph: str | None,
        convert_tsv: Callable[[QueryResultStream], QueryResponseBody] | None = None,
    ) -> None:
        """Send the results of `query` with the entity tag of `graph`, or 304. None stands for all readable graphs."""
        readings = []
        if self._digests is not None:
            with request.reserve_client_quota("queries"):
                readings = await self._digests.read(graph, request)
        read = ConditionalRead(request, response_format, readings)
        if (headers := read.find_not_modified_headers()) is not None:
            await response.send(304, None, b"", headers)
        else:
            # The entity tag is that of the format in Accept, so the parameter `format` must not choose another.
            await self._query_gate.serve_query(
                request, response, query, convert_tsv, build_headers=read.build_headers, format_names=()
            )

    def _read_precondition(
        self, request: HttpRequest, graph: str | None, *, names_graph: bool
    ) -> GraphPrecondition | None:
        """Return the condition of a write. If the request names no graph, the condition is about the whole dataset."""
        precondition = read_write_precondition(request, self._choose_tagged_graph(graph) if names_graph else None)
        if precondition is None:
            return None
        if self._digests is None:
            raise UnsupportedOperation(
                "nothing was written, because a remote store cannot check If-Match or If-None-Match atomically"
                " with a write; put the condition into the WHERE clause of an update"
            )
        # Otherwise the outcome would tell the client something about the graph.
        if names_graph and not request.client_access.rights.may_read(graph or DEFAULT_GRAPH):
            raise Forbidden(f"If-Match and If-None-Match need the right to read {_format_graph_for_error(graph)}")
        return precondition

    async def _store_uploaded_rdf(
        self, request: HttpRequest, response: HttpResponse, graph: str | None, *, names_graph: bool
    ) -> None:
        edit = GraphStoreOperation(request.method)
        rights = request.client_access.rights
        precondition = self._read_precondition(request, graph, names_graph=names_graph)
        target = f"graph {graph or ''}" if names_graph else "store"
        if not names_graph and request.media_type in _DATASET_MEDIA_TYPES:
            upload = await self._read_upload(request, target, request.url, to_asserted_nquads)
            write = GraphStoreWrite(edit, None, upload.text, rights, is_whole_dataset=True, precondition=precondition)
            await self._apply_upload(write, upload, request, response)
            return
        if not names_graph:
            if edit is GraphStoreOperation.REPLACE:
                raise MalformedRequest(
                    "which graph? give ?graph=IRI or ?default; the whole dataset is replaced by TriG or N-Quads"
                )
            # Graph Store Protocol, 5.5: a POST to the store itself creates a graph and returns its location.
            graph = f"{request.url.rstrip('/')}/{uuid4()}"
        upload = await self._read_upload(request, target, graph or request.url, to_ntriples)
        write = GraphStoreWrite(edit, graph, upload.text, rights, precondition=precondition)
        await self._apply_upload(write, upload, request, response, location=None if names_graph else graph)

    async def _apply_upload(
        self,
        write: GraphStoreWrite,
        upload: _Upload,
        request: HttpRequest,
        response: HttpResponse,
        location: str | None = None,
    ) -> None:
        """Apply a PUT or POST. A large document is prepared on a worker thread, so that other updates do not wait."""
        # A store without digests is a remote store, which needs the text.
        if self._digests is None or not upload.can_skip_parsing:
            await self._apply_write(write, upload.fingerprint, request, response, location)
            return
        quads = await asyncio.to_thread(read_document_lines, write)
        await self._apply_write(replace(write, prepared_quads=quads), upload.fingerprint, request, response, location)
        await asyncio.to_thread(quads.clear)  # freeing millions of lines would block the event loop

    async def _drop_graph(self, request: HttpRequest, response: HttpResponse, graph: str | None) -> None:
        rights = request.client_access.rights
        fingerprint = compute_request_fingerprint((request.method, graph or ""))
        precondition = self._read_precondition(request, graph, names_graph=True)
        try:
            await self._apply_write(
                GraphStoreWrite(GraphStoreOperation.DROP, graph, rights=rights, precondition=precondition),
                fingerprint,
                request,
                response,
            )
        except GraphNotFound:
            if rights.may_read(graph or DEFAULT_GRAPH):
                raise
            await response.send(204, None)  # do not reveal that the graph does not exist

    async def _read_upload(
        self,
        request: HttpRequest,
        target: str,
        base: str,
        convert: Callable[[list[RdfDocument], str, int], str],
    ) -> _Upload:
        """Read the RDF in a request's body, and serialize it with `convert`."""
        try:
            body = await request.read_body()
        except RequestTooLarge as error:
            advice = "`triplewire load` sends a large document in parts of the size --batch-bytes"
            raise RequestTooLarge(f"{error.description}; {advice}") from error
        content_type = request.header("content-type")
        nesting = request.limits.nesting
        has_key = read_idempotency_key(request) is not None
        extract = partial(extract_rdf_documents, body, content_type, request.limits.body_bytes)
        if is_form(content_type):
            async with request.lock_body_decoding():
                documents = await asyncio.to_thread(extract)
        else:
            documents = await asyncio.to_thread(extract) if len(body) > _MAX_EVENT_LOOP_PARSE_BYTES else extract()
        size = sum(len(document.data) for document in documents)
        if size > len(body):
            request.reserve_body_bytes(size - len(body))

        def read() -> tuple[str, str | None]:
            # Multipart boundaries and the labels of converted blank nodes differ between retries; the documents don't
            parts = [part for document in documents for part in (document.format.media_type, document.data)]
            fingerprint = compute_request_fingerprint((request.method, target, *parts)) if has_key else ""
            return fingerprint, None if may_need_contexts(documents) else convert(documents, base, nesting)

        is_large = max(size, len(body)) > _MAX_EVENT_LOOP_PARSE_BYTES
        fingerprint, text = await asyncio.to_thread(read) if is_large else read()
        if text is None:
            documents = await self._contexts.inline(request, documents, base)
            text = await asyncio.to_thread(convert, documents, base, nesting)
        return _Upload(text, fingerprint, can_skip_parsing(documents, text))

    async def _apply_write(
        self,
        write: GraphStoreWrite,
        fingerprint: str,
        request: HttpRequest,
        response: HttpResponse,
        location: str | None = None,
    ) -> None:
        """Apply a change to a graph or the dataset, and respond 201 or 204.

        `location` is the IRI of the graph, if the broker has generated it.
        """
        write = replace(write, author=request.client_access.author)
        key = read_idempotency_key(request)
        if key is not None:
            write = attach_idempotency_key(write, key, request.client_access, fingerprint)
        if self._digests is not None:
            write = await self._digests.prepare_write(write)
        started_at = time.perf_counter()
        updated = await self._write_executor.submit(write, bulk=request.is_low_priority)
        assert updated is not None
        log_request(f"graph {write.operation.value}", started_at, ", %d notifications", updated.notification_count)
        if updated.was_already_applied and location:
            location = updated.created_graph_iri  # the name that the first request generated
        headers = build_write_response_headers(updated) + ([("Location", location)] if location else [])
        rights = request.client_access.rights
        created = updated.was_graph_created and rights.may_read(write.graph or DEFAULT_GRAPH)
        await response.send(
            201 if created else 204,
            None,
            b"",
            headers,
            get_journal_sequence_if_permitted(updated, rights.readable_graphs),
        )


def _format_graph_for_error(graph: str | None) -> str:
    return "the default graph" if graph is None else f"the graph <{graph:.200}>"


def _validate_iri(graph: str) -> str:
    try:
        return NamedNode(graph).value
    except ValueError as error:
        raise MalformedRequest(f"the graph {graph!r:.200} is not an absolute IRI: {error}") from error


def build_all_quads_query(*, union_default_graph: bool) -> str:
    """Return the query that selects the whole dataset.

    A query works with every kind of store, and respects the client's rights. If the default graph is the union of
    all graphs, only those of its triples are selected that are in no named graph.
    """
    return _ALL_QUADS_QUERY % (_NOT_IN_NAMED_GRAPH_FILTER if union_default_graph else "")


def _list_exported_graphs(graph: str | None) -> tuple[SourceGraph, NamedNode]:
    """Return a graph and its graph of inferred triples."""
    source = DefaultGraph() if graph is None else NamedNode(graph)
    return source, DerivedKind.INFERRED.name_graph(source)


def _build_graph_dump_query(graph: str | None, *, union_default_graph: bool) -> str:
    """Return the query that selects the quads of one graph, and of its graph of inferred triples."""
    patterns = []
    for name in _list_exported_graphs(graph):
        if isinstance(name, NamedNode):
            patterns.append(f"{{ GRAPH {name} {{ ?s ?p ?o }} BIND({name} AS ?g) }}")
        else:
            patterns.append(f"{{ ?s ?p ?o {_NOT_IN_NAMED_GRAPH_FILTER if union_default_graph else ''}}}")
    return f"SELECT ?s ?p ?o ?g {{ {' UNION '.join(patterns)} }}"


class DatasetDumpResponseBody:
    """The results of the all-quads query, converted from TSV rows to N-Quads or TriG.

    The conversion relies on TSV and TriG having the same syntax for terms.
    """

    is_compressed = False

    def __init__(self, tsv_query_results: QueryResultStream, response_format: ResponseFormat) -> None:
        assert isinstance(response_format.oxigraph_format, RdfFormat)
        self.response_format = response_format
        self._output_rdf_format = response_format.oxigraph_format
        self._tsv_query_results = tsv_query_results

    @property
    def body_if_complete(self) -> bytes | None:
        """The complete document if it is small, or None if it must be streamed."""
        rows = self._tsv_query_results.body_if_complete
        return None if rows is None else self._convert_tsv_rows_to_rdf(rows.partition(b"\n")[2])

    async def chunks(self) -> AsyncIterator[bytes]:
        """Yield the document in chunks, converting only complete rows."""
        partial_row, is_in_header = b"", True
        async for chunk in self._tsv_query_results.chunks():
            rows, newline, partial_row = (partial_row + chunk).rpartition(b"\n")
            if is_in_header and newline:
                rows = (rows + newline).partition(b"\n")[2]
                is_in_header = False
            if rows:
                yield await asyncio.to_thread(self._convert_tsv_rows_to_rdf, rows)
        if partial_row and not is_in_header:
            yield self._convert_tsv_rows_to_rdf(partial_row)

    def _convert_tsv_rows_to_rdf(self, rows: bytes) -> bytes:
        quads = pyoxigraph.parse(_TSV_QUAD_ROW.sub(rb"\4 { \1 \2 \3 }", rows), format=RdfFormat.TRIG)
        return pyoxigraph.serialize(quads, format=self._output_rdf_format) or b""
