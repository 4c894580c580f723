"""Opening a connection to a stream by trying its servers in turn. This is a flow, without I/O.

A refusal may be specific to one relay: its clock is wrong, its permissions are outdated, it has just left the
stream, or
it redirects to an unusable URL. If a tracker chose the relay, the consumer therefore tries others. It gives up when a
second relay returns the same status, or when a tracker chooses the same relay again. Refusals by trackers,
and by servers
that the user configured, are final.
"""

from __future__ import annotations

from collections.abc import Callable, Generator
from typing import Any, TypeAlias

from triplewire.broker.errors import BrokerRefused, ClientError, ConnectionLost
from triplewire.broker.runtime.backoff import Backoff
from triplewire.clients.protocol.authorization import Authorization, Authorize, Token, source_of, token_from
from triplewire.clients.protocol.flows import Call, Reply, Wait, refused, wait_s

from .places import REDIRECTS, Places, Trail
from .settings import StreamSettings

Parameters: TypeAlias = tuple[tuple[str, str], ...]
ConnectFlow: TypeAlias = Generator[Call | Wait | Authorize, Any, Reply]

# Statuses that a single faulty relay can cause.
_RELAY_SPECIFIC_STATUSES = REDIRECTS | {401, 403, 404}


class Connector:
    """Opener of connections to a stream. `resume_parameters` returns the query parameters to resume with at a URL."""

    def __init__(  # noqa: PLR0913 - all but two are keywords
        self,
        servers: Places,
        settings: StreamSettings,
        *,
        backoff: Backoff,
        begins: Callable[[str], Parameters],
        authorization: Authorization | None,
        compressed: bool,
    ) -> None:
        self._places = servers
        self._settings = settings
        self._backoff = backoff
        self._resume_parameters = begins
        self._token_source = source_of(authorization)
        self._accept_encoding = "deflate, identity;q=0.5" if compressed else "identity"
        # Refusals since the last connection, by status: the relay, and whether a tracker redirected to it.
        self._unconfirmed_refusals: dict[int, tuple[str, bool]] = {}
        self.connected = False  # at least once

    def opened(self) -> ConnectFlow:
        """Connect to the first server that accepts, and return the response whose body is the stream.

        Raises:
            BrokerRefused: A server responded with a client error, or with any error if `reconnect` is off.
            ConnectionLost: No server is reachable, on the first attempt or with `reconnect` off.
        """
        while True:
            failures: list[ClientError] = []
            should_retry = self.connected
            was_redirected = False
            retry_after_s = 0.0
            for route in self._places.trails():
                try:
                    reply, refusal = yield from self._answer(route)
                except ConnectionLost as error:
                    self._places.failed(route)
                    failures.append(error)
                    should_retry |= route.is_moved  # A working tracker will find another relay.
                    was_redirected |= route.is_moved
                    continue
                was_redirected |= route.is_moved
                if refusal is None:
                    self._places.reached(route)
                    self._unconfirmed_refusals.clear()
                    self.connected = True
                    return reply
                self._places.failed(route)
                if reply.status == 404 and not self._places.is_last(route):
                    continue  # Another server may have the stream.
                if reply.status < 500 and not self._may_be_relay_specific(reply, route):
                    raise refusal
                # The server is busy. Honor Retry-After, and add jitter so that consumers do not retry together.
                failures.append(refusal)
                should_retry = True
                if "retry-after" in reply.headers:
                    retry_after_s = max(retry_after_s, wait_s(reply, 0, self._settings))
            if not was_redirected:
                self._places.avoid_none()
            if not (should_retry and self._settings.reconnect):
                raise failures[0]
            yield Wait(retry_after_s + self._backoff.next_s())

    def _answer(self, route: Trail) -> Generator[Call | Authorize, Any, tuple[Reply, BrokerRefused | None]]:
        """Request the stream, following redirects and retrying once with a new token after a 401.

        Returns:
            The final response, and the error that it represents, or None if it is the stream.
        """
        refused_token: str | None = None
        refusal: Reply | None = None
        while True:
            token = Token(None)
            if route.shares_token:
                token = yield from token_from(self._token_source, refused_token)
                if refusal is not None and token.text == refused_token:
                    return refusal, refused(refusal)
            call = self._build_request(route, token)
            reply: Reply = yield call
            if reply.status in REDIRECTS:
                try:
                    route.follow(reply, (name for name, _ in call.params))
                except BrokerRefused as error:
                    return reply, error
            elif reply.status == 401 and token.text is not None and refusal is None:
                refusal, refused_token = reply, token.text
            else:
                return reply, None if 200 <= reply.status < 300 else self._refused(reply, route)

    def _may_be_relay_specific(self, reply: Reply, route: Trail) -> bool:
        """Return whether another relay might accept the request that this relay refused."""
        status = reply.status
        if status == 404 and route.is_moved and self.connected:
            return True  # The relay has left the stream.
        if not route.node or status not in _RELAY_SPECIFIC_STATUSES:
            return False
        if status == 401 and not route.shares_token:
            return False  # No other relay would receive the token either.
        relay, was_chosen_by_tracker = self._unconfirmed_refusals.get(status, (route.node, False))
        if relay != route.node or (was_chosen_by_tracker and route.is_moved):
            return False
        self._unconfirmed_refusals[status] = (relay, was_chosen_by_tracker or route.is_moved)
        return True

    @staticmethod
    def _refused(reply: Reply, route: Trail) -> BrokerRefused:
        error = refused(reply)
        if reply.status == 401 and not route.shares_token:
            description = f"{error.description}; no token is sent on to {route.url} (trusted_redirects)"
            return BrokerRefused(error.code, error.status, description)
        return error

    def _build_request(self, route: Trail, token: Token) -> Call:
        headers = {
            "accept": "application/ztreamy-stream, */*;q=0.1",
            "accept-encoding": self._accept_encoding,
            "cache-control": "no-cache",
        }
        if token.text is not None:
            headers["authorization"] = f"Bearer {token.text}"
        params = (*self._resume_parameters(route.url), *self._places.wishes(route))
        return Call("GET", route.url, params, headers, streamed=True, head_s=self._places.patience_s(route))
