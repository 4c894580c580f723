"""Forwarding of updates from a follower to its leader. The response waits until the change is replicated back."""

from __future__ import annotations

import asyncio
import json
from collections import deque

import httpx

from triplewire.broker.config import FollowConfig, PathsConfig
from triplewire.broker.errors import (
    BrokerError,
    ClientError,
    DeadlineExceeded,
    EndpointError,
    Forbidden,
    Overloaded,
    RequestError,
    UnsupportedOperation,
)
from triplewire.broker.model import CoreRequest, GraphEdit, GraphWrite, QuadDelta, Update, UpdateResult
from triplewire.broker.rights import ALL_RIGHTS
from triplewire.broker.telemetry.tracing import CURRENT_TRACE, parent_headers
from triplewire.clients.protocol.delivery import confirms_update
from triplewire.gates.bearer_auth import BearerAuth
from triplewire.gates.http.response import REPLAYED_HEADER, SEQUENCE_HEADER
from triplewire.gates.sparql.idempotency import build_forwarding_headers
from triplewire.gates.sparql.update import SPARQL_UPDATE

from .leader import create_leader_client

_MAX_CACHED_RESULTS = 1000


class AppliedRecords:
    """Tracker of the records applied locally, with which a request can wait for its record. For one event loop."""

    def __init__(self) -> None:
        self._last_sequence = 0
        self._results_by_sequence: dict[int, UpdateResult | None] = {}
        self._eviction_order: deque[int] = deque()
        self._waiters: dict[int, asyncio.Future[UpdateResult | None]] = {}

    def mark_applied(self, sequence: int, result: UpdateResult | None) -> None:
        """Store the result of the record that was just applied, and wake the requests that wait for that record."""
        self._last_sequence = sequence
        self._results_by_sequence[sequence] = result
        self._eviction_order.append(sequence)
        if len(self._eviction_order) > _MAX_CACHED_RESULTS:
            self._results_by_sequence.pop(self._eviction_order.popleft(), None)
        future = self._waiters.pop(sequence, None)
        if future is not None and not future.done():
            future.set_result(result)

    def skip_to(self, sequence: int) -> None:
        """Move the position to record `sequence`, and wake all requests that wait for a record up to that position."""
        self._last_sequence = sequence
        for awaited_sequence in [
            awaited_sequence for awaited_sequence in self._waiters if awaited_sequence <= sequence
        ]:
            future = self._waiters.pop(awaited_sequence)
            if not future.done():
                future.set_result(None)

    async def wait(self, sequence: int, timeout_s: float) -> UpdateResult | None:
        """Wait until record `sequence` is applied, and return its result, or None if the result is no longer known.

        Raises:
            TimeoutError: The record did not arrive in time.
        """
        if sequence <= self._last_sequence:
            return self._results_by_sequence.get(sequence)
        future = self._waiters.setdefault(sequence, asyncio.get_running_loop().create_future())
        async with asyncio.timeout(timeout_s):
            return await asyncio.shield(future)


class UpdateForwarder:
    """Replacement for the scheduler that sends writes to the leader, and raises the leader's errors locally."""

    def __init__(
        self,
        config: FollowConfig,
        paths: PathsConfig,
        auth: BearerAuth | None,
        applied_records: AppliedRecords,
    ) -> None:
        self._config = config
        self._applied_records = applied_records
        self._paths = paths
        self.set_leader(config.url)
        self._http = create_leader_client(config, httpx.Timeout(config.timeout_s), auth)

    def set_leader(self, url: str, *, shared: bool = False) -> None:
        """Set the leader's URL. With a `shared` journal, use the routes on which the writer does not forward again."""
        base, paths = url.rstrip("/"), self._paths
        self._leader_url = url
        self._update_url = f"{base}{paths.journal}/update" if shared else f"{base}{paths.update}"
        self._graph_store_url = f"{base}{paths.journal}/graphs" if shared else f"{base}{paths.graph_store}"

    async def submit(self, request: CoreRequest, *, bulk: bool = False) -> UpdateResult | None:
        """Send a write to the leader, and wait until its change has been replicated to this broker.

        Raises:
            UnsupportedOperation: `follow.updates` forbids forwarding.
            Forbidden: The client's rights are restricted, and the leader would not know the client's identity.
            BrokerError: The leader rejected the write or is unreachable, or the change was not replicated in time.
        """
        if self._config.updates == "refuse":
            raise UnsupportedOperation(
                f"this broker follows {self._leader_url}: updates go there (follow.updates)"
            )
        assert isinstance(request, Update | GraphWrite)
        if request.rights != ALL_RIGHTS:
            raise Forbidden(
                f"this broker follows {self._leader_url}, which alone can authorize a client with rights to only some "
                "graphs: send the update there"
            )
        headers = parent_headers() | build_forwarding_headers(request) | ({"Priority": "u=6"} if bulk else {})
        try:
            response = await self._send_request(request, headers)
        except (httpx.HTTPError, AttributeError) as error:  # anyio raises AttributeError on an early close
            raise EndpointError(f"the leader can't be reached: {error!r:.200}") from error
        except ClientError as error:
            raise EndpointError(f"there is no token for the leader: {error}") from error
        trace = CURRENT_TRACE.get()
        if trace is not None:
            trace.end_span("leader", status=response.status_code)
        if not _is_confirmation(request, response):
            raise _error_from_response(response)
        created = response.status_code == 201
        sequence = response.headers.get(SEQUENCE_HEADER)
        local_result = None if sequence is None else await self._wait_for_record(int(sequence))
        if REPLAYED_HEADER in response.headers:
            empty_delta = QuadDelta(frozenset(), frozenset())
            return UpdateResult(
                0, created, empty_delta, replayed=True, graph=response.headers.get("Location", "")
            )
        return (
            UpdateResult(0, created)
            if local_result is None
            else UpdateResult(local_result.notified_count, created, local_result.delta)
        )

    async def _wait_for_record(self, sequence: int) -> UpdateResult | None:
        try:
            return await self._applied_records.wait(sequence, self._config.timeout_s)
        except TimeoutError:
            raise DeadlineExceeded(
                f"the leader applied the update as record {sequence}, which was not replicated within "
                f"{self._config.timeout_s} s"
            ) from None

    async def _send_request(self, request: Update | GraphWrite, headers: dict[str, str]) -> httpx.Response:
        if isinstance(request, GraphWrite):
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

    async def _send_graph_write(self, write: GraphWrite, headers: dict[str, str]) -> httpx.Response:
        parameters = {"default": ""} if write.graph is None else {"graph": write.graph}
        if write.is_whole_dataset:
            parameters = {}
        content = None if write.edit is GraphEdit.DROP else write.triples.encode()
        if content is not None:
            headers |= {
                "Content-Type": "application/n-quads" if write.is_whole_dataset else "application/n-triples"
            }
        return await self._http.request(
            write.edit.value, self._graph_store_url, params=parameters, content=content, headers=headers
        )

    async def close(self) -> None:
        """Close the HTTP connections to the leader."""
        await self._http.aclose()


def _is_confirmation(request: Update | GraphWrite, response: httpx.Response) -> bool:
    """Return whether the leader has applied the request. A proxy may send a page of its own with status 200."""
    if isinstance(request, GraphWrite):
        return response.status_code in {201, 204}
    return confirms_update(response.status_code, response.content)


def _error_from_response(response: httpx.Response) -> BrokerError:
    try:
        document = json.loads(response.content)
        code, description = str(document["error"]), str(document["error_description"])
    except (ValueError, KeyError, TypeError):
        return EndpointError(f"the leader answered {response.status_code} {response.text[:200]}")
    error_class: type[BrokerError] = Overloaded if response.status_code in {429, 503, 504} else RequestError
    error = error_class(description, code=code)
    error.status = response.status_code
    return error
