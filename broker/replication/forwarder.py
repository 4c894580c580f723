"""Forwarding of updates from a follower to its leader. The response waits until the change is replicated back."""

from __future__ import annotations

import asyncio
import json
from collections import deque
from collections.abc import Awaitable

import httpx

from triplewire.broker.config import FollowConfig, PathsConfig
from triplewire.broker.errors import (
    BrokerError,
    ClientError,
    DeadlineExceeded,
    EndpointError,
    GraphNotFound,
    Overloaded,
    RequestError,
    UnsupportedOperation,
    UpdateTimedOut,
    ValidationFailed,
)
from triplewire.broker.model import (
    CoreRequest,
    GraphStoreOperation,
    GraphStoreWrite,
    HistoryEditRequest,
    QuadDelta,
    Update,
    UpdateResult,
)
from triplewire.broker.model.shared_state import StateChanges
from triplewire.broker.telemetry.tracing import CURRENT_TRACE, build_traceparent_headers
from triplewire.broker.values.redaction import redact_url_credentials
from triplewire.broker.wire.results import decode_named_terms
from triplewire.clients.protocol.delivery import is_update_confirmation
from triplewire.gates.http.response import EXPIRED_TIMES_HEADER, IDEMPOTENT_REPLAYED_HEADER, JOURNAL_SEQUENCE_HEADER
from triplewire.gates.sparql.authors import build_author_header
from triplewire.gates.sparql.idempotency import build_forwarding_headers, read_earlier_quad_counts
from triplewire.gates.sparql.update import SPARQL_UPDATE

from . import forwarded_elements, history_edits, restricted_writes
from .last_record import LAST_SEQUENCE_HEADER
from .leader import create_leader_client

_STEP_TIMEOUT_S = 0.02
_MAX_CACHED_UPDATE_RESULTS = 1000
_MAX_CACHED_WEIGHT = 50_000  # about 20 MB, not counting the oldest result


class AppliedRecordTracker:
    """A tracker that lets a forwarded update wait until its journal record has been applied on this broker.

    Use it on one event loop only.
    """

    def __init__(self) -> None:
        self._last_applied_sequence_number = 0
        self._update_results_by_sequence: dict[int, UpdateResult | None] = {}
        self._result_eviction_order: deque[tuple[int, int]] = deque()  # sequence number, and total weight so far
        self._total_weight = 0
        self._waiter_futures_by_sequence: dict[int, asyncio.Future[UpdateResult | None]] = {}

    def mark_applied(self, sequence: int, result: UpdateResult | None) -> None:
        """Store the result of the record that was just applied, and wake the requests that wait for that record."""
        self._last_applied_sequence_number = sequence
        self._update_results_by_sequence[sequence] = result
        if result is not None and (delta := result.delta) is not None:
            # Weighing a large delta would block the event loop.
            self._total_weight += len(delta.inserted) + len(delta.deleted) if delta.is_large else delta.weigh()
        order = self._result_eviction_order
        order.append((sequence, self._total_weight))
        while len(order) > _MAX_CACHED_UPDATE_RESULTS or self._total_weight - order[0][1] > _MAX_CACHED_WEIGHT:
            self._update_results_by_sequence.pop(order.popleft()[0], None)
        future = self._waiter_futures_by_sequence.pop(sequence, None)
        if future is not None and not future.done():
            future.set_result(result)

    def skip_to_sequence_number(self, sequence: int) -> None:
        """Treat all journal records up to `sequence` as applied, and wake the requests that wait for any of them."""
        self._last_applied_sequence_number = sequence
        for awaited_sequence in [
            awaited_sequence for awaited_sequence in self._waiter_futures_by_sequence if awaited_sequence <= sequence
        ]:
            future = self._waiter_futures_by_sequence.pop(awaited_sequence)
            if not future.done():
                future.set_result(None)

    async def wait_until_applied(self, sequence: int, timeout_s: float) -> UpdateResult | None:
        """Wait until record `sequence` is applied, and return its result, or None if the result is no longer known.

        Raises:
            TimeoutError: The record did not arrive in time.
        """
        if sequence <= self._last_applied_sequence_number:
            return self._update_results_by_sequence.get(sequence)
        future = self._waiter_futures_by_sequence.setdefault(sequence, asyncio.get_running_loop().create_future())
        async with asyncio.timeout(timeout_s):
            return await asyncio.shield(future)


class UpdateForwarder:
    """Replacement for the scheduler that sends writes to the leader, and raises the leader's errors locally."""

    def __init__(
        self,
        config: FollowConfig,
        paths: PathsConfig,
        auth: httpx.Auth | None,
        applied_records: AppliedRecordTracker,
    ) -> None:
        self._config = config
        self._applied_records = applied_records
        self._paths = paths
        self.set_leader(config.url)
        self._http = create_leader_client(config, httpx.Timeout(config.timeout_s), auth)

    def set_leader(self, url: str, *, shared: bool = False) -> None:
        """Set the URL of the broker to which writes are forwarded.

        With a `shared` journal, use the routes on which the receiving broker does not forward them again.
        """
        base = url.rstrip("/")
        paths = self._paths
        self._leader_url = redact_url_credentials(url)  # for messages
        self._journal_url = f"{base}{paths.journal}"
        self._state_url = f"{base}{paths.journal}/state"
        self._restricted_write_url = f"{base}{paths.journal}{restricted_writes.SUBPATH}"
        self._history_edit_url = f"{base}{paths.journal}{history_edits.SUBPATH}"
        self._update_url = f"{base}{paths.journal}/update" if shared else f"{base}{paths.update}"
        self._graph_store_url = f"{base}{paths.journal}/graphs" if shared else f"{base}{paths.graph_store}"

    async def submit(self, request: CoreRequest, *, bulk: bool = False) -> UpdateResult | None:
        """Send a write to the leader, and wait until its change and those of its triggers have reached this broker.

        Raises:
            UnsupportedOperation: `follow.updates` forbids forwarding.
            BrokerError: The leader rejected the write or is unreachable, or the change was not replicated in time.
        """
        self._check_may_forward()
        if isinstance(request, HistoryEditRequest):
            return await self._forward_history_edit(request)
        assert isinstance(request, Update | GraphStoreWrite)
        if isinstance(request, Update) and request.elements is not None:
            return await self._forward_elements(request, needs_outcomes=bool(request.elements.times))
        return await self._forward_write(request, bulk=bulk)

    async def _forward_elements(self, update: Update, *, needs_outcomes: bool) -> UpdateResult:
        url, content = self._journal_url + forwarded_elements.SUBPATH, forwarded_elements.encode_request(update)
        headers = _build_headers(update)
        step_count = len(update.elements.times) if update.elements else 0  # at most
        timeout = httpx.Timeout(self._config.timeout_s, read=self._config.timeout_s + _STEP_TIMEOUT_S * step_count)
        response = await _await_response(self._http.post(url, content=content, headers=headers, timeout=timeout))
        # A follower that may write only some graphs can still send plain updates.
        is_restricted = response.status_code == httpx.codes.FORBIDDEN and not needs_outcomes
        if not is_restricted and response.status_code not in {httpx.codes.NOT_FOUND, httpx.codes.METHOD_NOT_ALLOWED}:
            return forwarded_elements.decode_response(await self._read_after_replication(response))
        if needs_outcomes:
            raise EndpointError(f"{self._leader_url} does not support the setting newest_by; upgrade it first")
        return await self._forward_write(update, bulk=False)

    async def catch_up(self) -> None:
        """Wait until the leader's changes so far have reached this broker. The errors are those of `submit`."""
        await self._forward_write(Update("INSERT DATA {}"), bulk=False)

    async def _forward_write(self, request: Update | GraphStoreWrite, *, bulk: bool) -> UpdateResult:
        headers = _build_headers(request)
        if bulk:
            headers["Priority"] = "u=6"
        response = await _await_response(self._send_request(request, headers))
        trace = CURRENT_TRACE.get()
        if trace is not None:
            trace.end_span("leader", status=response.status_code)
        if not _response_confirms_write(request, response):
            raise _error_from_response(response)
        created = response.status_code == 201
        sequence = response.headers.get(JOURNAL_SEQUENCE_HEADER)
        local_result = None if sequence is None else await self._wait_until_record_replicated(int(sequence))
        if (last_sequence := response.headers.get(LAST_SEQUENCE_HEADER)) is not None:  # earlier versions send none
            await self._wait_until_record_replicated(int(last_sequence))
        empty_delta = QuadDelta(frozenset(), frozenset())
        if IDEMPOTENT_REPLAYED_HEADER in response.headers:
            return UpdateResult(
                0,
                created,
                empty_delta,
                was_already_applied=True,
                created_graph_iri=response.headers.get("Location", ""),
                earlier_quad_counts=read_earlier_quad_counts(response.headers),
            )
        if sequence is None and last_sequence is not None:  # only a write that changes nothing has no record
            return UpdateResult(0, created, empty_delta)
        expired_time_count = _read_expired_time_count(response)
        if local_result is None:
            return UpdateResult(0, created, expired_time_count=expired_time_count)
        return UpdateResult(
            local_result.notification_count, created, local_result.delta, expired_time_count=expired_time_count
        )

    async def _forward_history_edit(self, request: HistoryEditRequest) -> UpdateResult | None:
        response = await _await_response(self._http.post(self._history_edit_url, content=request.text.encode()))
        if response.status_code in {httpx.codes.NOT_FOUND, httpx.codes.METHOD_NOT_ALLOWED}:
            raise UnsupportedOperation(f"{self._leader_url} cannot edit histories; upgrade it first")
        if response.status_code != httpx.codes.NO_CONTENT:
            raise _error_from_response(response)
        return await self._wait_until_record_replicated(int(response.headers[JOURNAL_SEQUENCE_HEADER]))

    async def post_to_journal_route(self, subpath: str, content: bytes) -> bytes:
        """Post to a path below the leader's journal, wait for the resulting changes, and return the response's body.

        Raises:
            BrokerError: The leader refused the request or is unreachable, or the changes were not replicated in time.
        """
        headers = build_traceparent_headers() | {LAST_SEQUENCE_HEADER: "?1"}
        response = await _await_response(self._http.post(self._journal_url + subpath, content=content, headers=headers))
        return await self._read_after_replication(response)

    async def post_long_request(self, subpath: str, content: bytes, write: Update | None = None) -> bytes:
        """Post like `post_to_journal_route`, but wait for as long as the leader needs to read its journal.

        `write` has the idempotency key and the author of a request that changes the dataset.

        Raises:
            UnsupportedOperation: The leader lacks the path, or `follow.updates` forbids forwarding `write`.
        """
        if write is not None:
            self._check_may_forward()
        headers = build_traceparent_headers() if write is None else _build_headers(write)
        timeout = httpx.Timeout(self._config.timeout_s, read=None)
        url = self._journal_url + subpath
        response = await _await_response(self._http.post(url, content=content, headers=headers, timeout=timeout))
        if response.status_code in {httpx.codes.NOT_FOUND, httpx.codes.METHOD_NOT_ALLOWED}:
            raise UnsupportedOperation(f"{self._leader_url} cannot search or undo records; upgrade it first")
        return await self._read_after_replication(response)

    def _check_may_forward(self) -> None:
        if self._config.updates == "refuse":
            raise UnsupportedOperation(f"this broker follows {self._leader_url}: send updates there (follow.updates)")

    async def _read_after_replication(self, response: httpx.Response) -> bytes:
        if response.status_code != httpx.codes.OK:
            raise _error_from_response(response)
        if (last_sequence := response.headers.get(LAST_SEQUENCE_HEADER)) is not None:
            await self._wait_until_record_replicated(int(last_sequence))
        return response.content

    async def compare_and_set(self, namespace: str, expected: StateChanges, changes: StateChanges) -> tuple[bool, int]:
        """Ask the writer of a Kafka journal to change the shared state. Return whether it did, and its next offset."""
        response = await _await_response(self._http.post(self._state_url, json=[namespace, expected, changes]))
        try:
            document = response.json()
            return bool(document["set"]), int(document["offset"])
        except (ValueError, KeyError, TypeError):
            raise _error_from_response(response) from None

    async def _wait_until_record_replicated(self, sequence: int) -> UpdateResult | None:
        try:
            return await self._applied_records.wait_until_applied(sequence, self._config.timeout_s)
        except TimeoutError:
            raise DeadlineExceeded(
                f"the leader applied the update, but its record {sequence} was not replicated within "
                f"{self._config.timeout_s} s"
            ) from None

    async def _send_request(self, request: Update | GraphStoreWrite, headers: dict[str, str]) -> httpx.Response:
        if restricted_writes.needs_restricted_route(request):
            return await self._send_restricted_write(request, headers)
        if isinstance(request, GraphStoreWrite):
            return await self._send_graph_write(request, headers)
        if not request.using_graphs and not request.using_named_graphs:
            headers |= {"Content-Type": f"{SPARQL_UPDATE}; charset=utf-8"}
            return await self._http.post(self._update_url, content=request.sparql.encode(), headers=headers)
        form = {
            "update": request.sparql,
            "using-graph-uri": list(request.using_graphs),
            "using-named-graph-uri": list(request.using_named_graphs),
        }
        return await self._http.post(self._update_url, data=form, headers=headers)

    async def _send_restricted_write(self, write: Update | GraphStoreWrite, headers: dict[str, str]) -> httpx.Response:
        body = restricted_writes.encode_restricted_write(write)
        if isinstance(write, GraphStoreWrite) or not write.refusals:
            return await self._http.post(self._restricted_write_url, content=body, headers=headers)
        url = self._journal_url + restricted_writes.REFUSABLE_SUBPATH
        response = await self._http.post(url, content=body, headers=headers)
        if response.status_code in {httpx.codes.NOT_FOUND, httpx.codes.METHOD_NOT_ALLOWED}:
            raise UnsupportedOperation(f"{self._leader_url} does not support the setting refuse; upgrade it first")
        return response

    async def _send_graph_write(self, write: GraphStoreWrite, headers: dict[str, str]) -> httpx.Response:
        parameters = {"default": ""} if write.graph is None else {"graph": write.graph}
        if write.is_whole_dataset:
            parameters = {}
        content = None if write.operation is GraphStoreOperation.DROP else write.triples.encode()
        if content is not None:
            headers |= {"Content-Type": "application/n-quads" if write.is_whole_dataset else "application/n-triples"}
        return await self._http.request(
            write.operation.value, self._graph_store_url, params=parameters, content=content, headers=headers
        )

    async def close(self) -> None:
        """Close the HTTP connections to the leader."""
        await self._http.aclose()


def _build_headers(write: Update | GraphStoreWrite) -> dict[str, str]:
    headers = build_traceparent_headers() | build_forwarding_headers(write) | build_author_header(write.author)
    return headers | {LAST_SEQUENCE_HEADER: "?1"}


async def _await_response(request: Awaitable[httpx.Response]) -> httpx.Response:
    try:
        return await request
    except (httpx.HTTPError, AttributeError) as error:  # anyio raises AttributeError on an early close
        raise EndpointError(f"the leader can't be reached: {error!r:.200}") from error
    except ClientError as error:
        raise EndpointError(f"cannot get a token for the leader: {error}") from error


def _response_confirms_write(request: Update | GraphStoreWrite, response: httpx.Response) -> bool:
    """Return whether the leader has applied the request. A proxy may send a page of its own with status 200."""
    if isinstance(request, GraphStoreWrite) or restricted_writes.needs_restricted_route(request):
        return response.status_code in {201, 204}
    return is_update_confirmation(response.status_code, response.content)


def _read_expired_time_count(response: httpx.Response) -> int:
    """Return the number of inserted times that the leader reports as too old for its retention policies."""
    count = response.headers.get(EXPIRED_TIMES_HEADER, "")
    return int(count) if count.isdecimal() else 0


def _error_from_response(response: httpx.Response) -> BrokerError:
    try:
        document = json.loads(response.content)
        code = str(document["error"])
        description = str(document["error_description"])
    except (ValueError, KeyError, TypeError):
        return EndpointError(f"the leader answered {response.status_code} {response.text[:200]}")
    if code == GraphNotFound.code:  # the Graph Store hides this error from clients that may not read the graph
        return GraphNotFound(description)
    if UpdateTimedOut.matches(code, description):
        return UpdateTimedOut(description)
    if code == ValidationFailed.code:
        return ValidationFailed(description, decode_named_terms(document.get("results")))
    if response.status_code == httpx.codes.UNAUTHORIZED:
        description = f"the leader refuses this broker (follow.identity, security.cluster_key): {description}"
    error_class: type[BrokerError] = Overloaded if response.status_code in {429, 503, 504} else RequestError
    error = error_class(description, code=code)
    error.status = response.status_code
    return error
