"""An endpoint's answers, read by the type that it gives them, and only as a whole."""

from __future__ import annotations

import time
from typing import Any

import httpx
import pyoxigraph
from pyoxigraph import Literal, QueryBoolean, QueryResultsFormat, RdfFormat

from triplewire.broker.config import LimitsConfig
from triplewire.broker.errors import BrokerError, EndpointAway, EndpointError, ProtocolError, RequestTooLarge
from triplewire.broker.model import Bindings, QueryForm
from triplewire.broker.store.evaluation import bindings
from triplewire.broker.store.protocol import CheckedSink
from triplewire.broker.wire.media import JSON, N_TRIPLES, RESULTS, XML, AnswerFormat, essence, rdf_format
from triplewire.broker.wire.results import parse_results

_CHUNK = 64 * 1024
_EMPTY = pyoxigraph.Store()
_TRUE = Literal(True)
# The last column of a Virtuoso's ASK, which is a SELECT there: one row, or none.
_VIRTUOSO_ASK = "__ASK_RETVAL"
_END_BYTES = 200
_ENDS = {JSON: b"}", XML: b">"}
_FUSEKI_CANCELLED = b"Incomplete results"


def accepted(form: QueryForm, format_: AnswerFormat | None = None) -> str:
    """The Accept header: what is wanted, and what loses nothing."""
    safe = N_TRIPLES if form.is_graph else JSON
    if format_ is None or form is QueryForm.ASK:
        return safe.media_type
    return f"{format_.media_type}, {safe.media_type};q=0.5"


def read(
    response: httpx.Response, form: QueryForm, limits: LimitsConfig, within_s: float | None = None
) -> Bindings:
    """The rows of an answer, which is closed then.

    Raises:
        EndpointAway: it takes longer, or breaks off.
        EndpointError: it can't be read.
        RequestTooLarge: it has more than limits.subscription_bytes, or limits.answer_rows.
    """
    content = _content(response, limits.subscription_bytes, within_s)
    kind = response.headers.get("content-type")
    try:
        if form.is_graph:
            triples = pyoxigraph.parse(content, format=_graph_format(kind))
            rows = dict.fromkeys((triple.subject, triple.predicate, triple.object) for triple in triples)
            return Bindings(("subject", "predicate", "object"), tuple(rows))
        if _is(kind, XML):
            result = pyoxigraph.parse_query_results(content, format=QueryResultsFormat.XML)
            found = bindings(result, limits.answer_rows)
        else:
            found = parse_results(content)
    except (SyntaxError, ProtocolError) as error:
        raise _unreadable(error) from error
    return _truth(found) if form is QueryForm.ASK else found


def _content(response: httpx.Response, most_bytes: int, within_s: float | None) -> bytes:
    until = None if within_s is None else time.monotonic() + within_s
    content = bytearray()
    try:
        for chunk in response.iter_bytes(_CHUNK):
            content += chunk
            if len(content) > most_bytes:
                raise RequestTooLarge(
                    f"the answer has more than {most_bytes} bytes (limits.subscription_bytes)"
                )
            if until is not None and time.monotonic() > until:
                raise EndpointAway("the SPARQL endpoint's answer takes long")
    except httpx.HTTPError as error:
        raise EndpointAway(f"the SPARQL endpoint's answer broke off: {error!r}") from error
    finally:
        response.close()
    return bytes(content)


def _truth(found: Bindings) -> Bindings:
    if found.vars == (_VIRTUOSO_ASK,):
        return Bindings(("boolean",), ((Literal(any(row[0] != Literal(0) for row in found.rows)),),))
    return found


def is_true(found: Bindings) -> bool:
    """Whether the answer to an ASK is yes."""
    return found.rows == ((_TRUE,),)


def write(response: httpx.Response, form: QueryForm, format_: AnswerFormat, sink: CheckedSink) -> None:
    """Pass an answer on: as it comes where it is in the format wanted.  The sink has been started.

    Raises:
        EndpointError: it breaks off, or can't be read.
        BrokerError: what the sink raises.
    """
    kind = response.headers.get("content-type")
    source = _Source(response)
    try:
        if _is(kind, format_):
            while data := source.read(_CHUNK):
                sink.write(data)
        else:
            _convert(source, kind, form, format_, sink)
    except (httpx.HTTPError, SyntaxError, OSError, ValueError) as error:
        if source.error is not None:
            broke = source.error
            raise EndpointError(f"the endpoint's answer broke off: {broke!r}") from broke
        raise _unreadable(error) from error
    if not source.is_whole(format_ if _is(kind, format_) else None):
        raise EndpointError("the endpoint's answer broke off: it ends in the middle")


def write_truth(found: Bindings, format_: AnswerFormat, sink: CheckedSink) -> None:
    """The answer to an ASK."""
    text = "ASK {}" if is_true(found) else "ASK { FILTER(false) }"
    answer = _EMPTY.query(text)
    assert isinstance(answer, QueryBoolean)
    answer.serialize(sink, format_.writer)  # type: ignore[arg-type]  # the writer fits the form


class _Source:
    """An answer as a file to read from, so that it is never in memory as a whole."""

    def __init__(self, response: httpx.Response) -> None:
        self._chunks = response.iter_bytes(_CHUNK)
        self._rest = b""
        self._end = b""
        self.error: httpx.HTTPError | None = None

    def read(self, size: int = -1) -> bytes:
        """Some bytes; none at the end."""
        try:
            while not self._rest or size < 0:
                self._rest += next(self._chunks)
        except StopIteration:
            pass
        except httpx.HTTPError as error:
            self.error = error
            raise
        size = len(self._rest) if size < 0 else size
        data, self._rest = self._rest[:size], self._rest[size:]
        self._end = (self._end + data[-_END_BYTES:])[-_END_BYTES:]
        return data

    def is_whole(self, format_: AnswerFormat | None) -> bool:
        """Whether its end is one: Fuseki's status is 200 where it gives up in the middle."""
        end = self._end.rstrip()
        if end.endswith(b"##") and _FUSEKI_CANCELLED in end:
            return False
        return format_ not in _ENDS or end.endswith(_ENDS[format_])


def _convert(
    source: _Source, kind: str | None, form: QueryForm, format_: AnswerFormat, sink: CheckedSink
) -> None:
    file: Any = source
    if form.is_graph:
        triples = pyoxigraph.parse(file, format=_graph_format(kind))
        pyoxigraph.serialize(triples, sink, format=format_.writer)  # type: ignore[arg-type]  # the writer fits the form
        return
    came = next((one for one in RESULTS if _is(kind, one)), JSON)
    assert isinstance(came.writer, QueryResultsFormat)
    found = pyoxigraph.parse_query_results(file, format=came.writer)
    found.serialize(sink, format_.writer)  # type: ignore[arg-type]  # the same


def _is(content_type: str | None, format_: AnswerFormat) -> bool:
    return essence(content_type) in {format_.media_type, *format_.names}


def _graph_format(content_type: str | None) -> RdfFormat:
    """By its name; N-Triples, which was asked for, also where it has the name that it had once."""
    if _is(content_type, N_TRIPLES):
        return RdfFormat.N_TRIPLES
    try:
        return rdf_format(content_type)
    except BrokerError as error:
        raise _unreadable(error) from error


def _unreadable(error: Exception) -> EndpointError:
    return EndpointError(f"the SPARQL endpoint's answer can't be read: {error}")
