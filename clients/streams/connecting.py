"""Opening a connection to a stream by trying its servers in turn. This is a flow, without I/O.

A refusal may be specific to one relay: its clock is wrong, its permissions are outdated, it has just left the
stream, or it redirects to an unusable URL. If a tracker chose the relay, the consumer therefore tries others. It
gives up when a second relay returns the same status, or when a tracker chooses the same relay again. Refusals by
trackers, and by servers that the user configured, are final.
"""

from __future__ import annotations

from collections.abc import Callable, Generator
from typing import Any, TypeAlias

from triplewire.broker.errors import BrokerRefused, ClientError, ConnectionLost
from triplewire.broker.runtime.backoff import Backoff
from triplewire.clients.protocol.authorization import (
    Authorization,
    BearerToken,
    FetchTokenAction,
    as_token_source,
    obtain_token,
)
from triplewire.clients.protocol.flows import (
    HttpReply,
    HttpRequestAction,
    SleepAction,
    parse_error_response,
    retry_delay_s,
)

from .servers import REDIRECT_STATUSES, RequestRedirectChain, StreamServerSelector
from .settings import StreamSettings

QueryParameters: TypeAlias = tuple[tuple[str, str], ...]
ConnectActionGenerator: TypeAlias = Generator[HttpRequestAction | SleepAction | FetchTokenAction, Any, HttpReply]

# Statuses that a single faulty relay can cause.
_STATUSES_WORTH_ANOTHER_RELAY = REDIRECT_STATUSES | {401, 403, 404}


class StreamConnector:
    """Connector that tries a stream's servers in turn, following redirects, until one sends the stream.

    `get_resume_parameters` maps a server's URL to the query parameters with which the consumer resumes there.
    """

    def __init__(
        self,
        servers: StreamServerSelector,
        settings: StreamSettings,
        *,
        backoff: Backoff,
        get_resume_parameters: Callable[[str], QueryParameters],
        authorization: Authorization | None,
        compressed: bool,
    ) -> None:
        self._servers = servers
        self._settings = settings
        self._backoff = backoff
        self._get_resume_parameters = get_resume_parameters
        self._token_source = as_token_source(authorization)
        self._accept_encoding = "deflate, identity;q=0.5" if compressed else "identity"
        # Refusals since the last connection, by status: the relay, and whether a tracker redirected to it.
        self._first_refusing_relay_by_status: dict[int, tuple[str, bool]] = {}
        self.has_connected = False  # at least once
        self.last_error: ClientError | None = None  # of the last attempt that failed

    def connect(self) -> ConnectActionGenerator:
        """Connect to the first server that accepts, and return the response whose body is the stream.

        Raises:
            BrokerRefused: A server responded with a client error, or with any error if `reconnect` is off.
            ConnectionLost: No server is reachable, on the first attempt or with `reconnect` off.
        """
        while True:
            failures: list[ClientError] = []
            should_retry = self.has_connected
            was_redirected = False
            retry_after_s = 0.0
            for route in self._servers.iter_servers_to_try():
                try:
                    reply, refusal = yield from self._request_stream(route)
                except ConnectionLost as error:
                    self._servers.record_connection_failure(route)
                    failures.append(error)
                    self.last_error = error
                    should_retry |= route.was_redirected  # A working tracker will find another relay.
                    was_redirected |= route.was_redirected
                    continue
                was_redirected |= route.was_redirected
                if refusal is None:
                    self._servers.record_connection_success(route)
                    self._first_refusing_relay_by_status.clear()
                    self.has_connected = True
                    self.last_error = None
                    return reply
                self._servers.record_connection_failure(route)
                self.last_error = refusal
                if reply.status == 404 and not self._servers.is_last_configured_server(route):
                    continue  # Another server may have the stream.
                if reply.status < 500 and not self._might_other_relay_accept(reply, route):
                    raise refusal
                # The server is busy. Honor Retry-After, and add jitter so that consumers do not retry together.
                failures.append(refusal)
                should_retry = True
                retry_after_s = max(retry_after_s, retry_delay_s(reply, 0, self._settings))
            if not was_redirected:
                self._servers.clear_avoided_relays()
            if not (should_retry and self._settings.reconnect):
                raise failures[0]
            yield SleepAction(retry_after_s + self._backoff.next_delay_s())

    def _request_stream(
        self, route: RequestRedirectChain
    ) -> Generator[HttpRequestAction | FetchTokenAction, Any, tuple[HttpReply, BrokerRefused | None]]:
        """Request the stream, following redirects and retrying once with a new token after a 401.

        Returns:
            The final response, and the error that it represents, or None if it is the stream.
        """
        refused_token: str | None = None
        refusal: HttpReply | None = None
        while True:
            token = BearerToken(None)
            if route.may_send_token:
                token = yield from obtain_token(self._token_source, refused_token)
                if refusal is not None and token.text == refused_token:
                    return refusal, parse_error_response(refusal)
            call = self._build_request(route, token)
            reply: HttpReply = yield call
            if reply.status in REDIRECT_STATUSES:
                try:
                    route.follow_redirect(reply, (name for name, _ in call.query_params))
                except BrokerRefused as error:
                    return reply, error
            elif reply.status == 401 and token.text is not None and refusal is None:
                refusal = reply
                refused_token = token.text
            else:
                return reply, None if 200 <= reply.status < 300 else self._build_refusal_error(reply, route)

    def _might_other_relay_accept(self, reply: HttpReply, route: RequestRedirectChain) -> bool:
        """Return whether a refusal may be specific to its server, so that another relay is worth trying."""
        status = reply.status
        if status == 404 and route.was_redirected and self.has_connected:
            return True  # The relay has left the stream.
        if not route.relay_id or status not in _STATUSES_WORTH_ANOTHER_RELAY:
            return False
        if status == 401 and not route.may_send_token:
            return False  # No other relay would receive the token either.
        relay, was_chosen_by_tracker = self._first_refusing_relay_by_status.get(status, (route.relay_id, False))
        if relay != route.relay_id or (was_chosen_by_tracker and route.was_redirected):
            return False
        self._first_refusing_relay_by_status[status] = (relay, was_chosen_by_tracker or route.was_redirected)
        return True

    @staticmethod
    def _build_refusal_error(reply: HttpReply, route: RequestRedirectChain) -> BrokerRefused:
        error = parse_error_response(reply)
        if reply.status == 401 and not route.may_send_token:
            description = f"{error.description}; no token is sent on to {route.url} (trusted_redirects)"
            return BrokerRefused(error.code, error.status, description)
        return error

    def _build_request(self, route: RequestRedirectChain, token: BearerToken) -> HttpRequestAction:
        headers = {
            "accept": "application/ztreamy-stream, */*;q=0.1",
            "accept-encoding": self._accept_encoding,
            "cache-control": "no-cache",
        }
        if token.text is not None:
            headers["authorization"] = f"Bearer {token.text}"
        params = (
            *self._get_resume_parameters(route.url),
            *self._servers.tracker_query_parameters(route),
        )
        return HttpRequestAction(
            "GET",
            route.url,
            params,
            headers,
            is_response_streamed=True,
            response_timeout_s=self._servers.response_timeout_s(route),
        )
