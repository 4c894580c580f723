"""Sockets of the stream port: the listening sockets, which processes can share, and the accepted connections."""

from __future__ import annotations

import socket
from typing import Any

from triplewire.broker.config import LimitsConfig
from triplewire.broker.errors import Overloaded
from triplewire.gates.stream.accounts import QuotaAccounts, StreamQuotaReservation

from .protocol import StreamPortConnection


class ConnectionRegistry:
    """The stream port's HTTP connections. It limits their number, in total and per address, and enforces deadlines.

    A connection leaves the registry when it becomes a consumer, but keeps its slot in its address's quota.
    """

    def __init__(self, limits: LimitsConfig, quota_accounts: QuotaAccounts) -> None:
        self.rejected_connection_count = 0
        self._limits = limits
        self._quota_accounts = quota_accounts
        self._open_connections: dict[StreamPortConnection, None] = {}

    def __len__(self) -> int:
        return len(self._open_connections)

    def add(self, connection: StreamPortConnection) -> None:
        """Register a new connection and set its socket options.

        Raises:
            Overloaded: There are too many connections, in total or from this address.
        """
        self._open_connections[connection] = None
        peer = connection.transport.get_extra_info("peername")
        connection.client_address = peer[0] if isinstance(peer, tuple) else None
        try:
            self._acquire_connection_quota(connection)
        except Overloaded:
            self.rejected_connection_count += 1
            raise
        sock = connection.transport.get_extra_info("socket")
        if sock is not None and sock.family != socket.AF_UNIX:
            # Detect a dead peer even if nothing is sent to it for hours.
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
            self._set_send_timeout(sock)

    def remove(self, connection: StreamPortConnection) -> None:
        """Unregister a connection that has closed or has become a consumer."""
        self._open_connections.pop(connection, None)
        if connection.quota_reservation is not None:
            connection.quota_reservation.release()

    def abort_connections_past_deadline(self, now: float) -> None:
        """Abort the connections whose deadline has passed."""
        for connection in tuple(self._open_connections):
            if connection.abort_deadline < now:
                connection.abort()

    def abort_all(self) -> None:
        """Abort all connections."""
        for connection in tuple(self._open_connections):
            connection.abort()

    def _acquire_connection_quota(self, connection: StreamPortConnection) -> None:
        if len(self._open_connections) > self._limits.sockets:
            raise Overloaded("too many connections (limits.sockets)")
        if not self._quota_accounts.has_limits_for("", connection.client_address):
            return

        def on_refused() -> None:  # The next sweep aborts it, even if it is idle.
            connection.abort_deadline = 0.0

        connection.quota_reservation = StreamQuotaReservation(
            self._quota_accounts, ("sockets", "", connection.client_address)
        )
        connection.quota_reservation.add_refusal_callback(on_refused)

    def _set_send_timeout(self, sock: socket.socket) -> None:
        """Make the kernel drop the connection if the peer accepts none of the pending data for `limits.send_s` seconds.

        That covers dead peers and peers that have stopped reading (see tcp(7)). A timer in the broker would
        have to check tens of thousands of connections.
        """
        option = getattr(socket, "TCP_USER_TIMEOUT", None)  # Linux only
        if option is not None and self._limits.send_s:
            sock.setsockopt(socket.IPPROTO_TCP, option, max(1, int(self._limits.send_s * 1000)))


def bind_sockets(host: str, port: int, *, shared: bool = False) -> list[socket.socket]:
    """Return sockets that are bound to the same port on all addresses of `host`. See `bind_socket`.

    Raises:
        OSError: An address cannot be bound.
    """
    addresses = socket.getaddrinfo(host or None, port, type=socket.SOCK_STREAM, flags=socket.AI_PASSIVE)
    sockets: list[socket.socket] = []
    try:
        for family, _, _, _, address in dict.fromkeys(addresses):
            bound_port = sockets[0].getsockname()[1] if sockets else port
            sockets.append(bind_socket(family, (address[0], bound_port, *address[2:]), shared=shared))
    except OSError:
        for sock in sockets:
            sock.close()
        raise
    return sockets


def bind_socket(family: int, address: tuple[Any, ...], *, shared: bool = False) -> socket.socket:
    """Return a bound socket that is not listening yet. With `shared`, other processes can bind the same address.

    Raises:
        OSError: The address cannot be bound.
    """
    # Without the protocol, asyncio's own event loop would not set TCP_NODELAY on the connections.
    sock = socket.socket(family, socket.SOCK_STREAM, socket.IPPROTO_TCP)
    try:
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        if shared:
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEPORT, 1)
        if family == socket.AF_INET6:
            sock.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 1)
        sock.bind(address)
    except OSError:
        sock.close()
        raise
    return sock
