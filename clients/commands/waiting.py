"""How a command waits for a broker.

A large write can block a broker for minutes, and a client cannot tell such a broker from one that hangs. So without
`--timeout`, a command limits only the time to connect, and says on standard error that it waits.

A process that dies closes its connections, but a machine that vanishes does not. While a command waits, it therefore
opens a TCP connection now and then, which the broker's machine accepts however busy the broker is. TCP keepalive covers
the other case, in which that machine is reachable but the request's own connection is dead.
"""

from __future__ import annotations

import socket
import sys
import threading
import time
from collections.abc import Callable
from concurrent import futures
from contextlib import suppress
from typing import Any, TypeVar
from urllib.parse import urlsplit

import httpx

from triplewire.broker.outbound.http import create_http_transport
from triplewire.broker.outbound.proxies import find_proxy
from triplewire.clients.protocol.flows import ResponseTimedOut
from triplewire.clients.settings import ClientSettings

T = TypeVar("T")

CHECK_INTERVAL_S = 5.0
MAX_UNREACHABLE_S = ClientSettings().timeout_s
NOTICE_INTERVAL_S = 30.0
# These options also end a dead connection after 30 seconds. TCP_KEEPALIVE is the name of TCP_KEEPIDLE on macOS.
_KEEPALIVE_OPTIONS = {"TCP_KEEPIDLE": 10, "TCP_KEEPALIVE": 10, "TCP_KEEPINTVL": 5, "TCP_KEEPCNT": 4}


class BrokerWait:
    """One wait for a response from the server at `url`.

    Attributes:
        is_reachable: Whether the last check has reached the server.
    """

    def __init__(self, url: str) -> None:
        self.is_reachable = False
        self._url = url
        self._started_at = self._reached_at = time.monotonic()
        # A script's log should not get a line for each short delay.
        self._next_notice_at = self._started_at + (0 if sys.stderr.isatty() else NOTICE_INTERVAL_S)

    def run(self, request: Callable[[], T]) -> T:
        """Call `request` on another thread, and return its result. Raise its error, or that of `record_check`."""
        outcome: futures.Future[T] = futures.Future()

        def call() -> None:
            try:
                outcome.set_result(request())
            except Exception as error:  # noqa: BLE001 - the waiting thread raises it
                outcome.set_exception(error)

        threading.Thread(target=call, daemon=True).start()  # an abandoned request must not delay the exit
        while not futures.wait([outcome], CHECK_INTERVAL_S).done:
            is_reachable = accepts_connections(self._url)
            if not outcome.done():
                self.record_check(is_reachable=is_reachable)
        return outcome.result()

    def record_check(self, *, is_reachable: bool) -> None:
        """Record that the response is still missing, and tell the user from time to time.

        Raises:
            ResponseTimedOut: The server has been unreachable for too long.
        """
        now = time.monotonic()
        self.is_reachable = is_reachable
        server = urlsplit(self._url).netloc.rpartition("@")[2]
        if is_reachable:
            self._reached_at = now
        elif now - self._reached_at > MAX_UNREACHABLE_S + CHECK_INTERVAL_S:  # a failure to connect is reported first
            raise ResponseTimedOut(f"no response from {server}, which can no longer be reached")
        if now >= self._next_notice_at:
            self._next_notice_at = now + NOTICE_INTERVAL_S
            notice = f"still waiting for {server} after {now - self._started_at:.0f} s; --timeout sets a limit"
            print(f"triplewire: {notice}", file=sys.stderr)


class WaitingTransport(httpx.BaseTransport):
    """An httpx transport that waits as this module describes. `timeout_s` is the value of `--timeout`."""

    def __init__(self, settings: ClientSettings, timeout_s: float | None) -> None:
        self._transport = create_http_transport(ca_file=settings.ca_file, verify=settings.verify)
        self._usual_timeout_s = settings.timeout_s
        self._timeout_s = timeout_s

    def handle_request(self, request: httpx.Request) -> httpx.Response:
        """Send a request, and return its response when the headers have arrived."""
        # A request with a shorter limit has another broker to turn to. And Ctrl+C could not end the wait of a
        # background thread, such as one that renews a token.
        has_shorter_limit = request.extensions["timeout"]["read"] < self._usual_timeout_s
        if has_shorter_limit or threading.current_thread() is not threading.main_thread():
            return self._transport.handle_request(request)
        timeout = httpx.Timeout(self._timeout_s, connect=min(self._usual_timeout_s, MAX_UNREACHABLE_S))
        request.extensions = {**request.extensions, "timeout": timeout.as_dict(), "trace": _keep_new_connection_alive}
        wait = BrokerWait(str(request.url))
        while True:
            try:
                return wait.run(lambda: self._transport.handle_request(request))
            except httpx.ConnectTimeout:
                # The limit includes the TLS handshake, for which the broker may be too busy. Nothing has been sent.
                if self._timeout_s is not None or not wait.is_reachable:
                    raise

    def close(self) -> None:
        """Close the pooled connections."""
        self._transport.close()


def accepts_connections(url: str) -> bool:
    """Return whether the server of an HTTP or WebSocket URL, or the proxy that leads to it, accepts a connection."""
    try:
        parts = urlsplit(url)
        address = parts.hostname, parts.port or (443 if parts.scheme in {"https", "wss"} else 80)
        if proxy := find_proxy(url):
            address = proxy.host, proxy.port
        socket.create_connection(address, CHECK_INTERVAL_S).close()
    except (OSError, ValueError):
        return False
    return True


def enable_keepalive(connection: socket.socket) -> None:
    """Make the operating system check an idle connection, as far as it can."""
    with suppress(OSError):
        connection.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        for name, value in _KEEPALIVE_OPTIONS.items():
            if hasattr(socket, name):
                connection.setsockopt(socket.IPPROTO_TCP, getattr(socket, name), value)


def _keep_new_connection_alive(event: str, details: dict[str, Any]) -> None:
    if event.endswith(".connect_tcp.complete"):
        enable_keepalive(details["return_value"].get_extra_info("socket"))
