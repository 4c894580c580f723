"""The means by which one thread ends the request that another thread waits for."""

from __future__ import annotations

import socket
import threading
from contextlib import suppress


class RequestInterrupter:
    """A handle on the direct requests of one flow. An interrupted request raises `ConnectionSilent`."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._socket: socket.socket | None = None
        self._is_interrupted = False

    def interrupt(self) -> None:
        """End the current request, if it has its connection."""
        with self._lock:
            if self._socket is not None:
                self._is_interrupted = True
                with suppress(OSError):
                    # `SSLSocket.shutdown` would remove the state of TLS, which the other thread still uses.
                    socket.socket.shutdown(self._socket, socket.SHUT_RDWR)

    def attach(self, connection: socket.socket) -> None:
        """Note the socket of a request that is about to be sent."""
        self._socket = connection

    def detach(self) -> bool:
        """Note the end of the request, and return whether it was interrupted."""
        with self._lock:
            was_interrupted = self._is_interrupted
            self._socket = None
            self._is_interrupted = False
            return was_interrupted
