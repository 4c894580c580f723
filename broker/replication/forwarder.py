"""Forwards the updates that come to a follower to its leader, and answers them when their records are here, too."""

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
from triplewire.broker.model import GraphEdit, GraphWrite, QuadDelta, Request, Update, Updated
from triplewire.broker.rights import ALL
from triplewire.broker.telemetry.tracing import COURSE, parent_headers
from triplewire.clients.protocol.delivery import confirms_update
from triplewire.gates.bearer_auth import BearerAuth
from triplewire.gates.http.response import REPLAYED, SEQUENCE
from triplewire.gates.sparql.idempotency import forwarding_headers
from triplewire.gates.sparql.update import SPARQL_UPDATE

from .leader import leader_client

_REMEMBERED = 1000


class Arrivals:
    """Knows which records are here already, for those who wait for one; for one event loop."""

    def __init__(self) -> None:
        self._sequence = 0
        self._applied: dict[int, Updated | None] = {}
        self._order: deque[int] = deque()
        self._wanted: dict[int, asyncio.Future[Updated | None]] = {}

    def came(self, sequence: int, updated: Updated | None) -> None:
        """The next record was carried out, and that came of it."""
        self._sequence = sequence
        self._applied[sequence] = updated
        self._order.append(sequence)
        if len(self._order) > _REMEMBERED:
            self._applied.pop(self._order.popleft(), None)
        future = self._wanted.pop(sequence, None)
        if future is not None and not future.done():
            future.set_result(updated)

    def leapt(self, sequence: int) -> None:
        """The dataset is at that record, however it came there."""
        self._sequence = sequence
        for wanted in [wanted for wanted in self._wanted if wanted <= sequence]:
            future = self._wanted.pop(wanted)
            if not future.done():
                future.set_result(None)

    async def wait(self, sequence: int, within_s: float) -> Updated | None:
        """Wait until a record is here; what came of it, None where that is not known any more.

        Raises:
            TimeoutError: it did not come in time.
        """
        if sequence <= self._sequence:
            return self._applied.get(sequence)
        future = self._wanted.setdefault(sequence, asyncio.get_running_loop().create_future())
        async with asyncio.timeout(within_s):
            return await asyncio.shield(future)


class Forwarder:
    """Takes the place of the scheduler for what writes; raises what the leader says."""

    def __init__(
        self, config: FollowConfig, paths: PathsConfig, auth: BearerAuth | None, arrivals: Arrivals
    ) -> None:
        self._config = config
        self._arrivals = arrivals
        self._paths = paths
        self.lead(config.url)
        self._http = leader_client(config, httpx.Timeout(config.timeout_s), auth)

    def lead(self, url: str, *, shared: bool = False) -> None:
        """Who the leader is; where the dataset is `shared`, updates go where it carries them out itself."""
        base, paths = url.rstrip("/"), self._paths
        self._leader = url
        self._update = f"{base}{paths.journal}/update" if shared else f"{base}{paths.update}"
        self._graph_store = f"{base}{paths.journal}/graphs" if shared else f"{base}{paths.graph_store}"

    async def submit(self, request: Request, *, bulk: bool = False) -> Updated | None:
        """Have a write carried out by the leader, and wait until it is here.

        Raises:
            UnsupportedOperation: follow.updates refuses it.
            Forbidden: whoever sent it may not write everything, and the leader would not know who that is.
            BrokerError: what the leader says; or it can't be reached; or the change did not come here in time.
        """
        if self._config.updates == "refuse":
            raise UnsupportedOperation(
                f"this broker follows {self._leader}: updates go there (follow.updates)"
            )
        assert isinstance(request, Update | GraphWrite)
        if request.rights != ALL:
            raise Forbidden(
                f"this broker follows {self._leader}, and only there can be judged what the rights to some "
                "graphs allow: send the update there"
            )
        headers = parent_headers() | forwarding_headers(request) | ({"Priority": "u=6"} if bulk else {})
        try:
            response = await self._sent(request, headers)
        except (httpx.HTTPError, AttributeError) as error:  # anyio's, where a connection ends as it begins
            raise EndpointError(f"the leader can't be reached: {error!r:.200}") from error
        except ClientError as error:
            raise EndpointError(f"there is no token for the leader: {error}") from error
        course = COURSE.get()
        if course is not None:
            course.done("leader", status=response.status_code)
        if not _is_confirmation(request, response):
            raise _refusal(response)
        created = response.status_code == 201
        sequence = response.headers.get(SEQUENCE)
        local = None if sequence is None else await self._wait_for_record(int(sequence))
        if REPLAYED in response.headers:
            nothing = QuadDelta(frozenset(), frozenset())
            return Updated(0, created, nothing, replayed=True, graph=response.headers.get("Location", ""))
        return Updated(0, created) if local is None else Updated(local.notified, created, local.delta)

    async def _wait_for_record(self, sequence: int) -> Updated | None:
        try:
            return await self._arrivals.wait(sequence, self._config.timeout_s)
        except TimeoutError:
            raise DeadlineExceeded(
                f"the leader has carried it out as record {sequence}, which has not come here in "
                f"{self._config.timeout_s} s"
            ) from None

    async def _sent(self, request: Update | GraphWrite, headers: dict[str, str]) -> httpx.Response:
        if isinstance(request, GraphWrite):
            return await self._written(request, headers)
        if not request.using_graphs and not request.using_named_graphs:
            headers |= {"Content-Type": f"{SPARQL_UPDATE}; charset=utf-8"}
            return await self._http.post(self._update, content=request.sparql.encode(), headers=headers)
        form = {
            "update": request.sparql,
            "using-graph-uri": list(request.using_graphs),
            "using-named-graph-uri": list(request.using_named_graphs),
        }
        return await self._http.post(self._update, data=form, headers=headers)

    async def _written(self, write: GraphWrite, headers: dict[str, str]) -> httpx.Response:
        parameters = {"default": ""} if write.graph is None else {"graph": write.graph}
        if write.whole:
            parameters = {}
        content = None if write.edit is GraphEdit.DROP else write.triples.encode()
        if content is not None:
            headers |= {"Content-Type": "application/n-quads" if write.whole else "application/n-triples"}
        return await self._http.request(
            write.edit.value, self._graph_store, params=parameters, content=content, headers=headers
        )

    async def close(self) -> None:
        """Let go of the connections."""
        await self._http.aclose()


def _is_confirmation(request: Update | GraphWrite, response: httpx.Response) -> bool:
    """Return whether the leader has applied the request. A proxy may send a page of its own with status 200."""
    if isinstance(request, GraphWrite):
        return response.status_code in {201, 204}
    return confirms_update(response.status_code, response.content)


def _refusal(response: httpx.Response) -> BrokerError:
    try:
        document = json.loads(response.content)
        code, description = str(document["error"]), str(document["error_description"])
    except (ValueError, KeyError, TypeError):
        return EndpointError(f"the leader answered {response.status_code} {response.text[:200]}")
    kind: type[BrokerError] = Overloaded if response.status_code in {429, 503, 504} else RequestError
    error = kind(description, code=code)
    error.status = response.status_code
    return error
