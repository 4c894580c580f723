"""The network between a broker and its peer, which a test can cut or silence."""

from __future__ import annotations

import contextlib
import socket
import threading

from support.running import free_port

HOST = "127.0.0.1"


class Link:
    """A TCP proxy at `address` for a port on this machine.

    Attributes:
        connection_count: The number of connections that it has accepted.
    """

    def __init__(self, peer_port):
        self.peer_port = peer_port
        self.port = free_port()
        self.address = f"{HOST}:{self.port}"
        self.connection_count = 0
        self._lock = threading.Lock()
        self._sockets = set()
        self._silent_sockets = set()
        self._is_silent = False
        self._listener = None
        self.restore()

    def cut(self):
        """Close all connections and refuse new ones, as if the peer had died."""
        with self._lock:
            for each in filter(None, (self._listener, *self._sockets)):
                _shut_down(each)
            self._listener = None

    def silence(self):
        """Swallow all data and hide the ends of connections, also of new ones."""
        with self._lock:
            self._is_silent = True
            self._silent_sockets |= self._sockets

    def restore(self):
        """Let new connections work. Silent connections stay silent, as after a router has forgotten them."""
        with self._lock:
            self._is_silent = False
            if self._listener is None:
                self._listener = socket.create_server((HOST, self.port))
                threading.Thread(target=self._accept, args=(self._listener,), daemon=True).start()

    def read_responses(self, peer):
        """Yield the data that the peer sends on a connection."""
        return _read_chunks(peer)

    def _accept(self, listener):
        with listener, contextlib.suppress(OSError):
            while True:
                client, _ = listener.accept()
                threading.Thread(target=self._serve, args=(listener, client), daemon=True).start()

    def _serve(self, listener, client):
        with client, socket.socket() as peer, contextlib.suppress(OSError):
            with self._lock:
                if listener is not self._listener:
                    return
                self.connection_count += 1
                peer.connect((HOST, self.peer_port))
                self._sockets |= {client, peer}
                if self._is_silent:
                    self._silent_sockets |= {client, peer}
            for each in client, peer:
                each.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            responses = threading.Thread(target=self._forward, args=(self.read_responses(peer), client), daemon=True)
            responses.start()
            self._forward(_read_chunks(client), peer)
            responses.join()

    def _forward(self, chunks, target):
        with contextlib.suppress(OSError):
            for chunk in chunks:
                if target not in self._silent_sockets:
                    target.sendall(chunk)
        if target not in self._silent_sockets:
            _shut_down(target)


class KafkaLink(Link):
    """A link that replaces Kafka's address in its responses, because clients connect to the address that it gives."""

    def read_responses(self, peer):
        kafka_address, own_address = (HOST.encode() + port.to_bytes(4) for port in (self.peer_port, self.port))
        with peer.makefile("rb") as stream:
            while size := stream.read(4):
                yield size + stream.read(int.from_bytes(size)).replace(kafka_address, own_address)


def _read_chunks(source):
    while chunk := source.recv(65536):
        yield chunk


def _shut_down(connection):
    """End a socket's traffic, which also wakes the threads that wait for it."""
    with contextlib.suppress(OSError):
        connection.shutdown(socket.SHUT_RDWR)
