"""The client side of the SPARQL 1.1 Protocol and the Graph Store Protocol, as generators without I/O.

Such a generator is a *flow*. It yields actions, is sent their outcomes, and returns its result::

    HttpRequestAction -> HttpReply     send a request; `ConnectionLost` is thrown in if no response arrives
    SleepAction       -> None          sleep
    FetchTokenAction  -> BearerToken   fetch a token (see `authorization.py`)

The blocking and the asyncio driver in `http_drivers.py` run the same flows. A test can run a flow by hand,
with `next(flow)` and `flow.send(HttpReply(...))`.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Generator, Mapping
from dataclasses import dataclass, field
from enum import Enum
from functools import partial
from typing import Any, NamedTuple, TypeAlias, TypeVar
from urllib.parse import unquote, urlencode

from pyoxigraph import RdfFormat, Triple, parse

from triplewire.broker.errors import BrokerMisbehaved, BrokerRefused, ConnectionLost, ProtocolError
from triplewire.broker.model import Bindings, QuadCounts, Query, Update
from triplewire.broker.outbound.retry_after import parse_retry_after
from triplewire.broker.runtime.backoff import Backoff
from triplewire.broker.wire.media import JSON_RESULTS_FORMAT, N_TRIPLES, TRIG, TURTLE, bare_media_type
from triplewire.broker.wire.named_updates import encode_operation
from triplewire.broker.wire.results import parse_results
from triplewire.broker.wire.subscribe import decode_failure, failure_to_exception
from triplewire.clients.settings import ClientSettings

from .authorization import Authorization, BearerToken, FetchTokenAction, as_token_source, obtain_token
from .broker_warnings import WarningLog
from .failures import FOREIGN_ERROR_CODE, classify_failure
from .native_results import parse_results_natively

T = TypeVar("T")
QueryResults: TypeAlias = Bindings | list[Triple]

# One Accept header serves all four query forms, because only one of the two formats fits any given results.
RESULTS_ACCEPT_HEADER = f"{JSON_RESULTS_FORMAT.media_type}, {N_TRIPLES.media_type};q=0.9"
_FIRST_RETRY_DELAY_S = 0.5
_EMPTY_UPDATE = Update("INSERT DATA {}")
_FORM_MEDIA_TYPE = "application/x-www-form-urlencoded"


class Method(Enum):
    """The way to send a query or update over HTTP (SPARQL 1.1 Protocol, 2.1.1 to 2.1.3). GET is only for queries.

    The names are those that JSAP uses.
    """

    POST = "POST"
    URL_ENCODED_POST = "URL_ENCODED_POST"
    GET = "GET"


class UpdateReceipt(NamedTuple):
    """The receipt for an applied update: its counts, and the position for a sync request. None is unknown."""

    counts: QuadCounts | None = None
    position: str | None = None


class ConnectFailed(ConnectionLost):
    """No connection could be opened, so the request was not sent."""


class ConnectionDropped(ConnectionLost):
    """The connection broke before the response arrived, for example because the broker closed it while it was idle."""


class ResponseTimedOut(ConnectionLost):
    """The response has not arrived in time."""


class ConnectionSilent(ConnectionLost):
    """The connection has stopped carrying data without being closed. Others that were open may have done so too."""


@dataclass(frozen=True, slots=True)
class HttpRequestAction:
    """An instruction, yielded by I/O-free protocol code, to send one HTTP request.

    Attributes:
        is_safe_to_retry: Whether the request changes nothing, so that it can be sent again.
        is_response_streamed: Whether the response body is read in chunks.
        response_timeout_s: The time limit for connecting and for the headers of a streamed response. None
            means the driver's limit.
        before_body: Called right before the body is sent. An exception keeps the body back. The blocking driver
            supports this only for a direct request.
        is_query_or_update: Whether the request is one of the SPARQL Protocol or a bundle, and so may be direct.
    """

    method: str
    url: str
    query_params: tuple[tuple[str, str], ...] = ()
    headers: Mapping[str, str] = field(default_factory=dict, repr=False)  # may contain secrets and tokens
    body: bytes = field(default=b"", repr=False)
    is_safe_to_retry: bool = False
    is_response_streamed: bool = False
    response_timeout_s: float | None = None
    before_body: Callable[[], None] | None = None
    is_query_or_update: bool = False


@dataclass(frozen=True, slots=True)
class HttpReply:
    """An HTTP response, with header names in lowercase.

    For a streamed call, `streamed_response` is the driver's response object.
    """

    status: int
    headers: Mapping[str, str] = field(default_factory=dict)
    body: bytes = field(default=b"", repr=False)
    streamed_response: Any = None


@dataclass(frozen=True, slots=True)
class SleepAction:
    """An instruction, yielded by I/O-free protocol code, to sleep for a number of seconds."""

    seconds: float


HttpFlow: TypeAlias = Generator[HttpRequestAction | SleepAction | FetchTokenAction, Any, T]


class HttpRequestFlows:
    """A factory of flows (generators without I/O) that send an HTTP request with a token and retry it if safe.

    It holds no connection. With `fails_over`, the caller itself repeats a read whose broker is unreachable.
    """

    def __init__(
        self,
        settings: ClientSettings | None = None,
        authorization: Authorization | None = None,
        *,
        fails_over: bool = False,
    ) -> None:
        self._fails_over = fails_over
        self._settings = settings or ClientSettings()
        self._token_source = as_token_source(authorization)
        self.warning_log = WarningLog()

    def request_or_raise(self, call: HttpRequestAction, accept: str) -> HttpFlow[HttpReply]:
        """Send a request as `request` does, and return its successful response.

        Raises:
            BrokerRefused: The status is not 2xx.
        """
        reply = yield from self.request(call, accept)
        if not 200 <= reply.status < 300:
            raise parse_error_response(reply)
        return reply

    def request(self, call: HttpRequestAction, accept: str) -> HttpFlow[HttpReply]:
        """Send a request with a token, and return the last response, whatever its status.

        The request is retried if the broker is busy, and once with a new token after a 401. A read is also retried if
        a proxy cannot reach the broker, and once if its connection broke.
        """
        retries, refused_token = 0, None
        backoff = create_retry_backoff(self._settings)
        while True:
            # Get the token for each attempt, because it may have expired during the wait.
            token = yield from obtain_token(self._token_source, refused_token)
            if refused_token is not None and token.text == refused_token:
                break
            try:
                reply: HttpReply = yield self._add_headers(call, accept, token)
            except ConnectionDropped:
                if not call.is_safe_to_retry or retries:
                    raise
                retries += 1
                continue
            if reply.status == 401 and token.text is not None and refused_token is None:
                refused_token = token.text
                continue
            if reply.status < 400 or retries >= self._settings.retries or not self._may_retry(call, reply):
                break
            yield SleepAction(retry_delay_s(reply, backoff.next_delay_s(), self._settings))
            retries += 1
        if warnings := reply.headers.get("triplewire-warning"):
            self.warning_log.report(unquote(warnings))
        return reply

    def _may_retry(self, call: HttpRequestAction, reply: HttpReply) -> bool:
        kind = classify_failure(parse_error_response(reply))
        if call.is_safe_to_retry and kind.is_unreachable:
            return not self._fails_over
        return kind.is_deferral

    def _add_headers(self, call: HttpRequestAction, accept: str, token: BearerToken) -> HttpRequestAction:
        headers = {**call.headers, "accept": accept}
        if token.text is not None:
            headers["authorization"] = f"Bearer {token.text}"
        if self._settings.urgency is not None and not call.is_safe_to_retry:
            headers["priority"] = f"u={self._settings.urgency}"
        return HttpRequestAction(
            call.method,
            call.url,
            query_params=call.query_params,
            headers=headers,
            body=call.body,
            is_safe_to_retry=call.is_safe_to_retry,
            is_response_streamed=call.is_response_streamed,
            response_timeout_s=call.response_timeout_s,
            before_body=call.before_body,
            is_query_or_update=call.is_query_or_update,
        )


class SparqlRequestFlows(HttpRequestFlows):
    """A factory of flows (generators without I/O) that send SPARQL queries, updates and Graph Store requests."""

    expired_time_count = 0  # the sum of the header Triplewire-Expired

    def query(self, url: str, query: Query, method: Method = Method.POST) -> HttpFlow[QueryResults]:
        """Run a query. Return `Bindings` for SELECT and ASK, or triples for CONSTRUCT and DESCRIBE."""
        reply = yield from self.request_or_raise(build_query_request(url, query, method), RESULTS_ACCEPT_HEADER)
        return parse_query_response(reply)

    def download(self, url: str, query: Query, accept: str, method: Method = Method.POST) -> HttpFlow[HttpReply]:
        """Run a query, and return the response with its body unread, for streaming."""
        call = build_query_request(url, query, method, streamed=True)
        return (yield from self.request_or_raise(call, accept))

    @property
    def update_timeout_s(self) -> float:
        """The time limit for the response to an update.

        The broker's own limit has the same default as `timeout_s`, and its error must arrive first.
        """
        return 1.25 * self._settings.timeout_s

    def update(
        self, url: str, update: Update, method: Method = Method.POST, timeout_s: float | None = None
    ) -> HttpFlow[QuadCounts | None]:
        """Send an update, and return its counts, if the server tells them, when it has been applied."""
        reply = yield from self.write(build_update_request(url, update, method, timeout_s or self.update_timeout_s))
        return parse_update_receipt(reply).counts

    def probe_keys(self, url: str, method: Method) -> HttpFlow[bool]:
        """Send an empty update, and return whether it is counted. A server that counts also recognizes retries."""
        return (yield from self.update(url, _EMPTY_UPDATE, method)) is not None

    def add_to_graph(self, url: str, graph: str | None, triples: bytes) -> HttpFlow[None]:
        """Add N-Triples to a graph, or to the default graph if `graph` is None (Graph Store Protocol, 5.5)."""
        params = (("default", ""),) if graph is None else (("graph", graph),)
        call = HttpRequestAction("POST", url, params, {"content-type": N_TRIPLES.media_type}, triples)
        yield from self.write(call)

    def replace_graph(self, url: str, graph: str, turtle: bytes) -> HttpFlow[None]:
        """Replace a named graph with a Turtle document (Graph Store Protocol, 5.3)."""
        call = HttpRequestAction("PUT", url, (("graph", graph),), {"content-type": TURTLE.media_type}, turtle)
        yield from self.write(call)

    def add_to_dataset(self, url: str, trig: bytes) -> HttpFlow[None]:
        """Add the graphs of a TriG document to the dataset, by a POST to the Graph Store itself."""
        yield from self.write(HttpRequestAction("POST", url, (), {"content-type": TRIG.media_type}, trig))

    def write(self, call: HttpRequestAction) -> HttpFlow[HttpReply]:
        """Send an update or a document, and return the successful response."""
        reply = yield from self.request_or_raise(call, "application/json")
        if (count := reply.headers.get("triplewire-expired", "")).isdecimal():
            self.expired_time_count += int(count)
        return reply


def create_retry_backoff(settings: ClientSettings) -> Backoff:
    """Create the growing delays between retries of an HTTP request, used if a response has no Retry-After."""
    return Backoff(_FIRST_RETRY_DELAY_S, settings.retry_after_max_s, jitter=False)


def retry_delay_s(reply: HttpReply, default_s: float, settings: ClientSettings) -> float:
    """Return the seconds that a response's Retry-After asks for, or else `default_s`, up to `retry_after_max_s`."""
    return min(parse_retry_after(reply.headers, default_s), settings.retry_after_max_s)


def build_query_request(url: str, query: Query, method: Method, *, streamed: bool = False) -> HttpRequestAction:
    """Build the HTTP request for a query (SPARQL 1.1 Protocol, 2.1)."""
    graphs = (
        *(("default-graph-uri", graph) for graph in query.default_graphs),
        *(("named-graph-uri", graph) for graph in query.named_graphs),
    )
    build_request = partial(
        HttpRequestAction, is_query_or_update=True, is_safe_to_retry=True, is_response_streamed=streamed
    )
    if method is Method.GET:
        return build_request("GET", url, (("query", query.sparql), *graphs))
    if method is Method.URL_ENCODED_POST:
        body = urlencode((("query", query.sparql), *graphs)).encode()
        return build_request("POST", url, (), {"content-type": _FORM_MEDIA_TYPE}, body)
    headers = {"content-type": "application/sparql-query"}
    return build_request("POST", url, graphs, headers, query.sparql.encode())


def build_update_request(
    url: str,
    update: Update,
    method: Method,
    response_timeout_s: float | None = None,
    before_body: Callable[[], None] | None = None,
) -> HttpRequestAction:
    """Build the HTTP request for an update (SPARQL 1.1 Protocol, 2.2). The last arguments become its attributes.

    Raises:
        ValueError: The method is GET, which must not change anything.
    """
    if method is Method.GET:
        raise ValueError("an update cannot be sent with GET (SPARQL 1.1 Protocol, 2.2)")
    graphs = (
        *(("using-graph-uri", graph) for graph in update.using_graphs),
        *(("using-named-graph-uri", graph) for graph in update.using_named_graphs),
    )
    headers = {"prefer": "receipt"}  # other servers ignore an unknown preference, but may refuse a URL parameter
    if update.idempotency_key:
        headers["idempotency-key"] = update.idempotency_key
    if update.call is not None or method is Method.URL_ENCODED_POST:
        body = urlencode((*encode_operation(update).items(), *graphs)).encode()
        headers["content-type"] = _FORM_MEDIA_TYPE
        graphs = ()
    else:
        body = update.sparql.encode()
        headers["content-type"] = "application/sparql-update"
    return HttpRequestAction(
        "POST",
        url,
        graphs,
        headers,
        body,
        response_timeout_s=response_timeout_s,
        before_body=before_body,
        is_query_or_update=True,
    )


def parse_update_receipt(reply: HttpReply) -> UpdateReceipt:
    """Return the receipt in the response to an update. It is empty for older brokers and other servers."""
    return read_update_receipt(parse_json_object(reply.body))


def read_update_receipt(document: Mapping[str, Any]) -> UpdateReceipt:
    """Return the receipt in the parsed body of a response, as `parse_update_receipt` does."""
    try:
        receipt = document["receipt"]
        counts = None if receipt["added"] is None else QuadCounts(int(receipt["added"]), int(receipt["removed"]))
        return UpdateReceipt(counts, str(receipt["position"]))
    except (ValueError, KeyError, TypeError, OverflowError):
        return UpdateReceipt()


def parse_json_object(body: bytes) -> dict[str, Any]:
    """Parse a body as a JSON object. Any other body counts as an empty object."""
    try:
        document = json.loads(body)
    except (ValueError, RecursionError):
        return {}
    return document if isinstance(document, dict) else {}


def parse_query_response(reply: HttpReply) -> QueryResults:
    """Parse the successful response to a query, according to its media type.

    Raises:
        BrokerMisbehaved: The body is neither valid Results JSON nor valid N-Triples.
    """
    media_type = bare_media_type(reply.headers.get("content-type"))
    try:
        if media_type == N_TRIPLES.media_type:
            return [quad.triple for quad in parse(reply.body, RdfFormat.N_TRIPLES)]
        if media_type == JSON_RESULTS_FORMAT.media_type or media_type in JSON_RESULTS_FORMAT.media_type_aliases:
            return parse_results_natively(reply.body) or parse_results(reply.body)
    except (ProtocolError, SyntaxError) as error:
        raise BrokerMisbehaved(f"the response is not valid {media_type}: {error}") from error
    raise BrokerMisbehaved(f"the response is neither Results JSON nor N-Triples, but {media_type or 'untyped'}")


def parse_error_response(reply: HttpReply) -> BrokerRefused:
    """Convert an error response to `BrokerRefused`. The body is SEPA's flat JSON object, or any text."""
    text = reply.body.decode("utf-8", "replace").strip()
    try:
        document = json.loads(text)
    except (ValueError, RecursionError):
        document = None
    if isinstance(document, dict) and isinstance(document.get("error"), str):
        return failure_to_exception(decode_failure({"status_code": reply.status, **document}))
    location = reply.headers.get("location")
    description = f"redirected to {location}" if location else text[:500] or "no reason given"
    return BrokerRefused(FOREIGN_ERROR_CODE, reply.status, description)
