"""The update operation (SPARQL 1.1 Protocol, 2.2), by form POST and direct POST.

As in SEPA, a successful update gets status 200 and a JSON body. A request can also carry a bundle of updates
(`broker/wire/bundles.py`), or call a named update (`broker/wire/named_updates.py`).
"""

from __future__ import annotations

import asyncio
import re
import time
from collections.abc import Callable, Sequence
from typing import NamedTuple, Protocol, TypeAlias

from triplewire.broker.engine.bundles import BundleOutcome
from triplewire.broker.engine.mistake_checker import MistakeChecker
from triplewire.broker.engine.scheduler import Scheduler
from triplewire.broker.errors import (
    BrokerError,
    Forbidden,
    MalformedRequest,
    MethodNotAllowed,
    NotEnoughMemory,
    RequestTooLarge,
    UnsupportedMediaType,
)
from triplewire.broker.model import CoreRequest, NamedCall, QuadDelta, Update, UpdateResult
from triplewire.broker.rights import Access, GraphSet, Scope
from triplewire.broker.runtime.text_files import BOM
from triplewire.broker.sparql.mistakes import join_warnings
from triplewire.broker.wire.bundles import BUNDLE_MEDIA_TYPE, MAX_BUNDLE_BYTES, decode_bundle, encode_outcomes
from triplewire.broker.wire.named_updates import MAX_VALUES_BYTES
from triplewire.broker.wire.results import encode_changed_quad_counts, encode_quad_delta
from triplewire.gates.anonymous import refuse_anonymous_remote_access
from triplewire.gates.http.error_replies import log_and_build_error_reply
from triplewire.gates.http.parameters import UrlParameters
from triplewire.gates.http.prepared import FastPathOperation, PendingHttpResponse
from triplewire.gates.http.request import FORM_MEDIA_TYPE, HttpRequest
from triplewire.gates.http.response import (
    EXPIRED_TIMES_HEADER,
    IDEMPOTENT_REPLAYED_HEADER,
    JSON_CONTENT_TYPE,
    HttpResponse,
    UnencodedHttpReply,
    build_warning_headers,
)
from triplewire.gates.named_updates.errors import raise_redacted_if_sensitive
from triplewire.gates.named_updates.registry import NamedUpdates

from .idempotency import (
    KEY_HEADER,
    attach_idempotency_key,
    compute_request_fingerprint,
    fingerprint_update,
    parse_idempotency_key,
    read_idempotency_key,
)
from .request_log import log_request

SPARQL_UPDATE = "application/sparql-update"
_MAX_EVENT_LOOP_HASH_CHARS = 256 * 1024
_MAX_EVENT_LOOP_TURN_S = 0.005
_RECEIPT_PREFERENCE = re.compile(r"(?:^|,)\s*receipt\s*(?:$|[,;])", re.IGNORECASE)
METHODS = ("POST", "OPTIONS")
# Clients detect a silent connection with this update, so it needs no more than the right to run any named update.
_PROBE = "INSERT DATA {}"
_QUADS_OMITTED_WARNING = "the update is applied, but there is not enough memory to list its quads: use ?quads=count"
# `isJson` is spelled as in SEPA's engine. SEPA's clients only check the status.
_SUCCESS_RESPONSE_BODY = b'{"response": {"body": "Update done", "isJson": false}}'
_REPEATED_REQUEST_RESPONSE_BODY = b'{"response": {"body": "Update done", "isJson": false}, "replayed": true}'
_SUCCESS_BODY_WITH_NOTIFIED_COUNT = b'{"response": {"body": "Update done, %d notifications", "isJson": false}}'


class WriteExecutor(Protocol):
    """The interface for applying updates, either in this broker or by forwarding them to the broker it replicates."""

    async def submit(self, request: CoreRequest, *, bulk: bool = False) -> UpdateResult | None:
        """Apply a write and return its result. A rejected write raises `BrokerError`, as does a failed fsync."""


class BundleExecutor(WriteExecutor, Protocol):
    """A `WriteExecutor` that also takes the updates of a bundle together."""

    async def submit_bundle(self, updates: Sequence[Update], *, bulk: bool = False) -> BundleOutcome:
        """Apply updates in order, up to the first that fails. An error is part of the outcome."""


class _CheckedUpdate(NamedTuple):
    """An update that is ready for the executor, and the warning about its mistakes."""

    update: Update
    warning: str


class _ResponseOptions(NamedTuple):
    """The optional parts of a response: the changed quads, and a receipt with this position. None omits either."""

    encode_quads: Callable[[QuadDelta], str] | None
    receipt_position: str | None


# Takes an update or a call, and otherwise the arguments of `FastPathOperation.execute_request_body`.
FastPathApplier: TypeAlias = Callable[
    [Update | NamedCall, Access, bool, str | None], UnencodedHttpReply | PendingHttpResponse[UnencodedHttpReply] | None
]


class UpdateGate:
    """The HTTP handler for SPARQL updates. `position` identifies this broker in receipts (`websocket/sync.py`)."""

    def __init__(
        self,
        write_executor: BundleExecutor,
        position: str,
        named_updates: NamedUpdates,
        mistake_checker: MistakeChecker,
    ) -> None:
        self._mistake_checker = mistake_checker
        self._write_executor = write_executor
        self._position = position
        self._named_updates = named_updates

    async def serve(self, request: HttpRequest, response: HttpResponse) -> None:
        """Apply an update, and respond when all affected subscriptions have been evaluated.

        Raises:
            BrokerError: The update was rejected, or was applied but could not be made durable.
        """
        request.client_access.require_any_update()  # before the body is read
        if request.method == "POST" and request.media_type == BUNDLE_MEDIA_TYPE:
            await self._serve_bundle(request, response)
        elif request.method == "POST" and request.media_type == FORM_MEDIA_TYPE:
            await self.serve_form_post(await request.read_form(), request, response)
        else:
            await self.serve_update(await read_update(request), request, response)

    async def serve_form_post(self, form: UrlParameters, request: HttpRequest, response: HttpResponse) -> None:
        """Apply the update in a form that has already been read, and respond like `serve`."""
        await self.serve_update(_read_form(form + _read_url_graphs(request), request.client_access), request, response)

    async def serve_update(self, write: Update | NamedCall, request: HttpRequest, response: HttpResponse) -> None:
        """Apply an update or a call that has already been read, and respond like `serve`."""
        update, warning = await self._check_update(write, read_idempotency_key(request), request.client_access)
        options = self._read_response_options(request)
        started_at = time.perf_counter()
        try:
            updated = await self._write_executor.submit(update, bulk=_is_bulk(request))
        except BrokerError as error:
            raise_redacted_if_sensitive(error, update)
            raise
        readable_graphs = request.client_access.rights.readable_graphs
        await response.send(*_build_response(updated, readable_graphs, options, started_at, warning))

    def create_fast_path_operation(self, request: HttpRequest) -> FastPathOperation | None:
        """Return an operation that applies updates without ASGI, or None if the request needs `serve`."""
        if request.media_type not in {SPARQL_UPDATE, FORM_MEDIA_TYPE}:
            return None
        apply = self.create_fast_path_applier(request)
        if apply is None:
            return None
        is_form = request.media_type == FORM_MEDIA_TYPE
        url_graphs = _read_url_graphs(request)
        using_graphs, using_named_graphs = _get_using_graphs(url_graphs)

        def execute(
            body: bytes, access: Access, may_queue: bool, key_header: str | None
        ) -> UnencodedHttpReply | PendingHttpResponse[UnencodedHttpReply] | None:
            if is_form:
                access.require_any_update()
                return apply(_read_form(request.parse_form(body) + url_graphs, access), access, may_queue, key_header)
            sparql = request.decode_body(body).removeprefix(BOM)
            update = Update(sparql, using_graphs, using_named_graphs, access.rights, author=access.author)
            return apply(update, access, may_queue, key_header)

        return FastPathOperation(None if is_form else Scope.UPDATE, execute)

    def create_fast_path_applier(self, request: HttpRequest) -> FastPathApplier | None:
        """Return a function that does the work of `serve_update` for requests with this head, or else None.

        Updates need `serve_update` if they have low priority or are forwarded to another broker.
        """
        scheduler = self._write_executor
        if request.method != "POST" or request.is_low_priority or not isinstance(scheduler, Scheduler):
            return None
        first_key = read_idempotency_key(request)
        options = self._read_response_options(request)
        check = self._mistake_checker.try_check_inline

        def apply(
            write: Update | NamedCall, access: Access, may_queue: bool, key_header: str | None
        ) -> UnencodedHttpReply | PendingHttpResponse[UnencodedHttpReply] | None:
            update = self._authorize(write, access)
            warning = check(write.sparql, update=True) if isinstance(write, Update) else ""
            if warning is None:
                return None
            key = first_key if key_header is None else parse_idempotency_key(key_header)
            if key is not None:
                update = attach_idempotency_key(update, key, access, _fingerprint(write))
            started_at = time.perf_counter()
            try:
                updated = scheduler.try_update_inline(update)
            except BrokerError as error:
                raise_redacted_if_sensitive(error, update)
                raise
            if updated is not None:
                return _build_response(updated, access.rights.readable_graphs, options, started_at, warning)
            if not may_queue:
                return None
            outcome = scheduler.enqueue_update(update)

            def get_response() -> UnencodedHttpReply:
                if isinstance(error := outcome.exception(), BrokerError):
                    raise_redacted_if_sensitive(error, update)
                return _build_response(outcome.result(), access.rights.readable_graphs, options, started_at, warning)

            return PendingHttpResponse(outcome, get_response)

        return apply

    async def _serve_bundle(self, request: HttpRequest, response: HttpResponse) -> None:
        writes = await _read_bundle(request)
        options = self._read_response_options(request)
        access = request.client_access
        checked, refusal = await self._check_bundle(writes, request)
        updates = [update for update, _ in checked]
        started_at = time.perf_counter()
        outcome = BundleOutcome()
        if updates:
            outcome = await self._write_executor.submit_bundle(updates, bulk=_is_bulk(request))
        bodies = []
        warnings: list[str] = []
        turn = _EventLoopTurn()
        for result, (_, warning) in zip(outcome.results, checked, strict=False):
            bodies.append(_build_response(result, access.rights.readable_graphs, options, started_at, "").body)
            warnings += warning.splitlines()
            await turn.yield_if_over()
        remaining = updates[len(bodies) :]
        if outcome.error is not None:
            bodies += _encode_bundle_error(outcome.error, remaining[: outcome.unconfirmed_count or 1], request)
        elif refusal is not None and not remaining:
            bodies.append(_encode_error(refusal, request))
        if request.quotas is not None and len(updates) > len(bodies):
            request.quotas.refund_requests(access.client_id, request.client_address, len(updates) - len(bodies))
        headers = build_warning_headers(join_warnings(warnings))
        await response.send(200, JSON_CONTENT_TYPE, encode_outcomes(bodies), headers)

    async def _check_bundle(
        self, writes: Sequence[tuple[Update | NamedCall, str | None]], request: HttpRequest
    ) -> tuple[list[_CheckedUpdate], Exception | None]:
        """Check the updates of a bundle and count them against the quotas, up to the first that is refused."""
        access = request.client_access
        checked: list[_CheckedUpdate] = []
        turn = _EventLoopTurn()
        for write, key in writes:
            try:
                if checked and request.quotas is not None:  # the router has counted the first update
                    request.quotas.count_request(access.client_id, request.client_address)
                checked.append(await self._check_update(write, key, access))
            except Exception as error:  # noqa: BLE001 - the error is logged and sent to the client
                return checked, error
            await turn.yield_if_over()
        return checked, None

    async def _check_update(self, write: Update | NamedCall, key: str | None, access: Access) -> _CheckedUpdate:
        """Give an update its rights and its key, and look for its mistakes. Raise `RequestError` to refuse it."""
        update = self._authorize(write, access)
        warning = ""  # the mistakes of a named update are not the caller's
        if isinstance(write, Update):
            await refuse_anonymous_remote_access(write.sparql, access)
            warning = await self._mistake_checker.check(write.sparql, update=True)
        if key is not None:
            if len(update.sparql) > _MAX_EVENT_LOOP_HASH_CHARS:
                fingerprint = await asyncio.to_thread(_fingerprint, write)
            else:
                fingerprint = _fingerprint(write)
            update = attach_idempotency_key(update, key, access, fingerprint)
        return _CheckedUpdate(update, warning)

    def _authorize(self, write: Update | NamedCall, access: Access) -> Update:
        """Return the update to apply, with the rights that it has. Raise `RequestError` if the client may send none."""
        if isinstance(write, NamedCall):
            return self._named_updates.bind(write.name, write.values, access)
        if Scope.UPDATE not in access.scopes:
            access.require_any_update()
            if write.sparql != _PROBE:
                # With the code for a missing scope, a client would hold back its named updates too.
                raise Forbidden("this client may only run named updates, because it has no scope update")
        return write

    def _read_response_options(self, request: HttpRequest) -> _ResponseOptions:
        if request.header("if-match") not in {None, "*"}:
            raise MalformedRequest(
                "an update cannot be conditional on If-Match; put the expected values into its WHERE clause, "
                "or use the Graph Store Protocol"
            )
        preferences = request.header("prefer")
        wants_receipt = request.url_parameters().get_single("receipt") == "true" or (
            preferences is not None and _RECEIPT_PREFERENCE.search(preferences)
        )
        return _ResponseOptions(_choose_changed_quads_encoder(request), self._position if wants_receipt else None)


class _EventLoopTurn:
    """The time for which a bundle may keep the event loop from other clients."""

    def __init__(self) -> None:
        self._ends_at = time.monotonic() + _MAX_EVENT_LOOP_TURN_S

    async def yield_if_over(self) -> None:
        """Let other tasks run if the turn is over, and then start the next turn."""
        if time.monotonic() >= self._ends_at:
            await asyncio.sleep(0)
            self._ends_at = time.monotonic() + _MAX_EVENT_LOOP_TURN_S


def _encode_bundle_error(error: BrokerError, updates: Sequence[Update], request: HttpRequest) -> list[bytes]:
    """Return the outcomes of the updates that an error concerns: the one that failed, and any that are unconfirmed."""
    try:
        raise_redacted_if_sensitive(error, updates[0])
    except BrokerError as redacted:
        error = redacted
    # The client sends an update without an outcome again, which would apply it twice unless it has a key.
    keyless_positions = [position for position, update in enumerate(updates, 1) if not update.idempotency_key]
    return [_encode_error(error, request)] * max(keyless_positions, default=1)


def _encode_error(error: Exception, request: HttpRequest) -> bytes:
    return log_and_build_error_reply(error, request, request.client_access.client_id or request.client_address).body


def _is_bulk(request: HttpRequest) -> bool:
    # The right to run an update is no right to start a load, for which retention waits.
    return request.is_low_priority and Scope.UPDATE in request.client_access.scopes


def _fingerprint(write: Update | NamedCall) -> str:
    # A retry of a call is the same request, even if a reload has changed the update's text meanwhile.
    return compute_request_fingerprint(("run", *write)) if isinstance(write, NamedCall) else fingerprint_update(write)


def _build_response(
    updated: UpdateResult | None,
    readable_graphs: GraphSet,
    options: _ResponseOptions,
    started_at: float,
    warning: str,
) -> UnencodedHttpReply:
    """Log an update and build its response, omitting graphs that the client may not read."""
    assert updated is not None, "an update has a reply"
    delta = updated.delta
    notification_count = updated.notification_count
    if delta is None:
        log_request("update", started_at, " quads unknown, %d notifications", notification_count)
    else:
        sizes = len(delta.inserted), len(delta.deleted)
        log_request("update", started_at, " +%d -%d quads, %d notifications", *sizes, notification_count)
    # The number of notifications would reveal changes that the client may not read
    body = (
        _SUCCESS_RESPONSE_BODY
        if readable_graphs is not None
        else _SUCCESS_BODY_WITH_NOTIFIED_COUNT % notification_count
    )
    if updated.was_already_applied:
        body = _REPEATED_REQUEST_RESPONSE_BODY
    headers = build_write_response_headers(updated)
    if options.encode_quads is not None and delta is not None:
        if readable_graphs is None and not updated.was_already_applied:
            body = b'%b, "notifications": %d}' % (body[:-1], notification_count)
        try:
            quads = options.encode_quads(delta.restricted_to_graphs(readable_graphs)).encode()
        except NotEnoughMemory:  # an error status would say that nothing has changed
            warning = f"{warning}\n{_QUADS_OMITTED_WARNING}".lstrip()
        else:
            body = b'%b, "quads": %b}' % (body[:-1], quads)
            headers.append(("Preference-Applied", "return=representation"))
    headers += build_warning_headers(warning)
    if options.receipt_position is not None:
        body = b'%b, "receipt": %b}' % (body[:-1], _encode_receipt(updated, readable_graphs, options.receipt_position))
    return UnencodedHttpReply(
        200, JSON_CONTENT_TYPE, body, headers, get_journal_sequence_if_permitted(updated, readable_graphs)
    )


def _encode_receipt(updated: UpdateResult, readable_graphs: GraphSet, position: str) -> bytes:
    if updated.was_already_applied or updated.delta is None:
        counts = updated.earlier_quad_counts
    else:
        counts = updated.delta.count_quads(readable_graphs)
    added, removed = counts or ("null", "null")
    return f'{{"added":{added},"removed":{removed},"position":"{position}"}}'.encode()


def build_write_response_headers(updated: UpdateResult) -> list[tuple[str, str]]:
    """Return the headers that describe the result of an update or a Graph Store write."""
    headers = [(IDEMPOTENT_REPLAYED_HEADER, "true")] if updated.was_already_applied else []
    if updated.expired_time_count:
        headers.append((EXPIRED_TIMES_HEADER, str(updated.expired_time_count)))
    return headers


def get_journal_sequence_if_permitted(updated: UpdateResult, readable_graphs: GraphSet) -> int | None:
    """Return the sequence number of an update's journal record, if the client may read every graph.

    Only an update that changed data has a record, so the number would reveal changes that other clients may not
    read.
    """
    return updated.journal_sequence_number if readable_graphs is None else None


def _choose_changed_quads_encoder(request: HttpRequest) -> Callable[[QuadDelta], str] | None:
    """Return the function that encodes the changed quads for the response, or None if the client did not ask for them.

    A client asks with `?quads` or with `Prefer: return=representation` (RFC 7240). `?quads=count` selects only the
    counts.

    Raises:
        MalformedRequest: The URL's parameters are invalid.
    """
    quads_parameter = request.url_parameters().get_single("quads")
    if (
        quads_parameter is None
        and "return=representation" not in (request.header("prefer") or "").replace(" ", "").lower()
    ):
        return None
    return encode_changed_quad_counts if quads_parameter == "count" else encode_quad_delta


async def read_update(request: HttpRequest) -> Update:
    """Read the SPARQL update in a POST request, and attach the client's graph permissions to it.

    Raises:
        MethodNotAllowed: The method is not POST.
        UnsupportedMediaType: The body is neither an update nor a form.
        MalformedRequest: The request does not contain exactly one update.
    """
    if request.method != "POST":
        raise MethodNotAllowed(f"{request.method} is not allowed for an update; use POST", allowed_methods=METHODS)
    if request.media_type == SPARQL_UPDATE:
        return _build_update(await request.read_text(), request.url_parameters(), request.client_access)
    if request.media_type == FORM_MEDIA_TYPE:
        return update_from_form(await request.read_form() + _read_url_graphs(request), request.client_access)
    raise UnsupportedMediaType(
        f"an update is posted as {SPARQL_UPDATE} or {FORM_MEDIA_TYPE}, not as {request.media_type or 'nothing'!s:.100}"
    )


async def _read_bundle(request: HttpRequest) -> list[tuple[Update | NamedCall, str | None]]:
    """Read the updates of a bundle, each with its key. Raise `RequestError` if any part of the request is invalid."""
    if read_idempotency_key(request) is not None or any(_get_using_graphs(request.url_parameters())):
        raise MalformedRequest(f"each update of a bundle must have its own {KEY_HEADER} and graphs, not the request")
    body = await request.read_body((MAX_BUNDLE_BYTES, "the limit for a bundle of updates"))
    updates = []
    for form in map(UrlParameters, decode_bundle(request.decode_body(body))):
        key_text = form.get_single("idempotency-key")
        key = None if key_text is None else parse_idempotency_key(key_text)
        updates.append((_read_form(form, request.client_access), key))
    return updates


def _read_form(form: UrlParameters, access: Access) -> Update | NamedCall:
    name = form.get_single("run")
    if name is None or "update" in form:
        return update_from_form(form, access)
    values = form.get_single("values") or "{}"
    if len(values) > MAX_VALUES_BYTES:
        raise RequestTooLarge(f"the values of a named update can have at most {MAX_VALUES_BYTES} bytes")
    return NamedCall(name, values)


def update_from_form(form: UrlParameters, access: Access) -> Update:
    """Build an `Update` from the fields of a form, with the graph permissions of `access`.

    Raises:
        MalformedRequest: The form does not contain exactly one update.
    """
    sparql = form.get_single("update")
    if sparql is None:
        hint = "; query belongs on the query path" if "query" in form else ""
        raise MalformedRequest(f"the parameter update is missing{hint}")
    return _build_update(sparql, form, access)


def _build_update(sparql: str, parameters: UrlParameters, access: Access) -> Update:
    return Update(sparql.removeprefix(BOM), *_get_using_graphs(parameters), access.rights, author=access.author)


def _read_url_graphs(request: HttpRequest) -> UrlParameters:
    """Return the parameters of the URL that select graphs. They also count for an update in a form."""
    return request.url_parameters().select("using-graph-uri", "using-named-graph-uri")


def _get_using_graphs(parameters: UrlParameters) -> tuple[tuple[str, ...], tuple[str, ...]]:
    return parameters.get_nonempty("using-graph-uri"), parameters.get_nonempty("using-named-graph-uri")
