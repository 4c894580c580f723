"""Parsing and forwarding an endpoint's query responses, by their content type. Truncated responses are errors."""

from __future__ import annotations

import io
import json
import time
from typing import IO, Any

import httpx
import pyoxigraph
from pyoxigraph import Literal, QueryBoolean, QueryResultsFormat, RdfFormat

from triplewire.broker.config import LimitsConfig
from triplewire.broker.errors import (
    BrokerError,
    EndpointError,
    EndpointTimedOut,
    EndpointUnavailable,
    ProtocolError,
    RequestTooLarge,
)
from triplewire.broker.model import Bindings, QueryForm, Row
from triplewire.broker.rdf_files.rdf_xml import RdfXmlReader
from triplewire.broker.store.protocol import CancelableResultSink
from triplewire.broker.store.rows import collect_bindings
from triplewire.broker.wire.media import (
    JSON_RESULTS_FORMAT,
    N_TRIPLES,
    RESULTS_FORMATS,
    XML_RESULTS_FORMAT,
    ResponseFormat,
    bare_media_type,
    rdf_format,
)
from triplewire.broker.wire.results import decode_term, encode_term, parse_results
from triplewire.broker.wire.serializers import write_results, write_triples
from triplewire.broker.wire.xml_output import InexpressibleInXml

_CHUNK_BYTES = 64 * 1024
_EMPTY_STORE = pyoxigraph.Store()
_TRUE_LITERAL = Literal(True)
# Virtuoso answers an ASK like a SELECT with this column, and with one row or none.
_VIRTUOSO_ASK_COLUMN = "__ASK_RETVAL"
_TRUNCATION_CHECK_TAIL_BYTES = 200
_EXPECTED_LAST_BYTE_BY_FORMAT = {JSON_RESULTS_FORMAT: b"}", XML_RESULTS_FORMAT: b">"}
_FUSEKI_TRUNCATION_MARKER = b"Incomplete results"


def build_accept_header(form: QueryForm, format_: ResponseFormat | None = None) -> str:
    """Build an Accept header that prefers the client's format, and falls back to a lossless one."""
    lossless = N_TRIPLES if form.returns_triples else JSON_RESULTS_FORMAT
    if format_ is None or form is QueryForm.ASK:
        return lossless.media_type
    return f"{format_.media_type}, {lossless.media_type};q=0.5"


def read_bindings(
    response: httpx.Response, form: QueryForm, limits: LimitsConfig, timeout_s: float | None = None
) -> Bindings:
    """Parse a response into rows, and close the response.

    Raises:
        EndpointUnavailable: The response times out or breaks off.
        EndpointError: The response can't be parsed.
        RequestTooLarge: The response exceeds `limits.subscription_bytes` or `limits.result_rows`.
    """
    content = _read_body(response, limits.subscription_bytes, timeout_s)
    content_type = response.headers.get("content-type")
    try:
        if form.returns_triples:
            rows = dict.fromkeys(_parse_triples(content, _detect_graph_format(content_type)))
            return Bindings(("subject", "predicate", "object"), tuple(rows))
        if _is_media_type(content_type, XML_RESULTS_FORMAT):
            result = pyoxigraph.parse_query_results(content, format=QueryResultsFormat.XML)
            results = collect_bindings(result, limits.result_rows)
        else:
            results = parse_results(content)
    except (SyntaxError, ProtocolError) as error:
        raise _make_parse_error(error) from error
    return _normalize_ask_result(results) if form is QueryForm.ASK else results


def _parse_triples(content: bytes, format_: RdfFormat) -> list[Row]:
    """Parse a graph into rows. Invalid IRIs become the same terms as in the results of a SELECT."""
    try:
        return [(quad.subject, quad.predicate, quad.object) for quad in _parse_graph(io.BytesIO(content), format_)]
    except SyntaxError:
        return [
            tuple(decode_term(json.loads(encode_term(term))) for term in (quad.subject, quad.predicate, quad.object))
            for quad in _parse_graph(io.BytesIO(content), format_, is_lenient=True)
        ]


def _parse_graph(file: IO[bytes], format_: RdfFormat, *, is_lenient: bool = False) -> pyoxigraph.QuadParser:
    if format_ == RdfFormat.RDF_XML:
        file = RdfXmlReader(file, None, is_lenient=is_lenient).as_file()
    return pyoxigraph.parse(file, format=format_, lenient=is_lenient)


def _read_body(response: httpx.Response, max_bytes: int, timeout_s: float | None) -> bytes:
    deadline = None if timeout_s is None else time.monotonic() + timeout_s
    content = bytearray()
    try:
        for chunk in response.iter_bytes(_CHUNK_BYTES):
            content += chunk
            if len(content) > max_bytes:
                raise RequestTooLarge(
                    f"the SPARQL endpoint's response exceeds {max_bytes} bytes (limits.subscription_bytes)"
                )
            if deadline is not None and time.monotonic() > deadline:
                raise EndpointTimedOut("timed out reading the SPARQL endpoint's response")
    except httpx.HTTPError as error:
        error_class = EndpointTimedOut if isinstance(error, httpx.ReadTimeout) else EndpointUnavailable
        raise error_class(f"the SPARQL endpoint's response was interrupted: {error!r}") from error
    finally:
        response.close()
    return bytes(content)


def _normalize_ask_result(results: Bindings) -> Bindings:
    if results.vars == (_VIRTUOSO_ASK_COLUMN,):
        return Bindings(("boolean",), ((Literal(any(row[0] != Literal(0) for row in results.rows)),),))
    return results


def is_ask_true(results: Bindings) -> bool:
    """Return whether the result of an ASK query is true."""
    return results.rows == ((_TRUE_LITERAL,),)


def stream_results_to_sink(
    response: httpx.Response, form: QueryForm, format_: ResponseFormat, sink: CancelableResultSink
) -> None:
    """Stream a response into a started sink, and convert it if it is not in the requested format.

    Raises:
        EndpointError: The response breaks off, or can't be parsed.
        BrokerError: The sink raised the exception.
    """
    content_type = response.headers.get("content-type")
    body = _ResponseStream(response)
    try:
        if _is_media_type(content_type, format_):
            while data := body.read(_CHUNK_BYTES):
                sink.write(data)
        else:
            _convert_result_format(body, content_type, form, format_, sink)
    except InexpressibleInXml:
        raise
    except (httpx.HTTPError, SyntaxError, OSError, ValueError) as error:
        if body.transport_error is not None:
            transport_error = body.transport_error
            raise EndpointError(
                f"the SPARQL endpoint's response was interrupted: {transport_error!r}"
            ) from transport_error
        raise _make_parse_error(error) from error
    if not body.is_complete(format_ if _is_media_type(content_type, format_) else None):
        raise EndpointError("the SPARQL endpoint's response is truncated")


def write_ask_result(results: Bindings, format_: ResponseFormat, sink: CancelableResultSink) -> None:
    """Serialize the result of an ASK query into `sink`."""
    text = "ASK {}" if is_ask_true(results) else "ASK { FILTER(false) }"
    boolean = _EMPTY_STORE.query(text)
    assert isinstance(boolean, QueryBoolean)
    boolean.serialize(sink, format_.oxigraph_format)  # type: ignore[arg-type]  # the serializer matches the query form


class _ResponseStream:
    """A readable file over a response's body, so that the body is never in memory as a whole."""

    def __init__(self, response: httpx.Response) -> None:
        self._chunks = response.iter_bytes(_CHUNK_BYTES)
        self._unread_bytes = b""
        self._last_bytes_read = b""
        self.transport_error: httpx.HTTPError | None = None

    def read(self, size: int = -1) -> bytes:
        """Return up to `size` bytes, or no bytes at the end of the body."""
        try:
            while not self._unread_bytes or size < 0:
                self._unread_bytes += next(self._chunks)
        except StopIteration:
            pass
        except httpx.HTTPError as error:
            self.transport_error = error
            raise
        size = len(self._unread_bytes) if size < 0 else size
        data = self._unread_bytes[:size]
        self._unread_bytes = self._unread_bytes[size:]
        self._last_bytes_read = (self._last_bytes_read + data[-_TRUNCATION_CHECK_TAIL_BYTES:])[
            -_TRUNCATION_CHECK_TAIL_BYTES:
        ]
        return data

    def is_complete(self, format_: ResponseFormat | None) -> bool:
        """Return whether the body has a proper ending. Fuseki sends status 200 even if it aborts the query midway."""
        tail = self._last_bytes_read.rstrip()
        if tail.endswith(b"##") and _FUSEKI_TRUNCATION_MARKER in tail:
            return False
        return format_ not in _EXPECTED_LAST_BYTE_BY_FORMAT or tail.endswith(_EXPECTED_LAST_BYTE_BY_FORMAT[format_])


def _convert_result_format(
    body: _ResponseStream,
    content_type: str | None,
    form: QueryForm,
    format_: ResponseFormat,
    sink: CancelableResultSink,
) -> None:
    file: Any = body
    if form.returns_triples:
        triples = _parse_graph(file, _detect_graph_format(content_type))
        write_triples(triples, sink, format_.oxigraph_format)  # type: ignore[arg-type]  # the serializer matches the query form
        return
    received_format = next(
        (candidate for candidate in RESULTS_FORMATS if _is_media_type(content_type, candidate)),
        JSON_RESULTS_FORMAT,
    )
    assert isinstance(received_format.oxigraph_format, QueryResultsFormat)
    results = pyoxigraph.parse_query_results(file, format=received_format.oxigraph_format)
    write_results(results, sink, format_.oxigraph_format)


def _is_media_type(content_type: str | None, format_: ResponseFormat) -> bool:
    return bare_media_type(content_type) in {format_.media_type, *format_.media_type_aliases}


def _detect_graph_format(content_type: str | None) -> RdfFormat:
    """Return the RDF format of a content type.

    This also accepts the old media type of N-Triples, which was requested.
    """
    if _is_media_type(content_type, N_TRIPLES):
        return RdfFormat.N_TRIPLES
    try:
        return rdf_format(content_type)
    except BrokerError as error:
        raise _make_parse_error(error) from error


def _make_parse_error(error: Exception) -> EndpointError:
    return EndpointError(f"cannot parse the SPARQL endpoint's response: {error}")
