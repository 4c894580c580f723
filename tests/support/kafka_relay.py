"""A real Kafka with a second listener, whose clients pass through a relay that can hold up or answer requests."""

from __future__ import annotations

import contextlib
import socket
import struct
import threading
import time
from socketserver import BaseRequestHandler, ThreadingTCPServer

from aiokafka.errors import CoordinatorLoadInProgressError

from .kafka import RunningKafka
from .running import free_port

_PRODUCE, _OFFSET_FETCH = 0, 9
_LISTENERS = "PLAINTEXT://127.0.0.1:{{port}},CONTROLLER://127.0.0.1:{{controller}},RELAYED://127.0.0.1:{relayed}"
_PROTOCOLS = "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,RELAYED:PLAINTEXT"


class KafkaRelay:
    """A relay at `address`, in front of a new Kafka. Clients of `kafka.address` bypass the relay.

    Attributes:
        max_produce_bytes: Larger requests with records are lost, and never get a response. None loses no request.
        upload_bytes_per_s: The rate at which a new connection's requests are read, or None for any.
        loading_count: The number of further requests for a group's offsets that find the coordinator still loading.
        is_down: Whether each request ends its connection, and gets no response.
        largest_response_bytes: The size of the largest response so far.
    """

    def __init__(self, folder, overrides=""):
        self.max_produce_bytes = None
        self.upload_bytes_per_s = None
        self.loading_count = 0
        self.is_down = False
        self.largest_response_bytes = 0
        self._kafka_port = free_port()
        relay = self

        class Handler(BaseRequestHandler):
            def handle(self):
                relay._serve(self.request)

        self._server = ThreadingTCPServer(("127.0.0.1", 0), Handler)
        self._server.daemon_threads = True
        port = self._server.server_address[1]
        self.address = f"127.0.0.1:{port}"
        settings = [
            f"listeners={_LISTENERS.format(relayed=self._kafka_port)}",
            f"advertised.listeners={_LISTENERS.format(relayed=port)}",
            f"listener.security.protocol.map={_PROTOCOLS}",
            overrides,
        ]
        self.kafka = RunningKafka.start(folder, overrides="\n".join(settings))
        threading.Thread(target=self._server.serve_forever, args=(0.02,), daemon=True).start()

    def close(self):
        self.kafka.kill()
        self._server.shutdown()
        self._server.server_close()

    def _serve(self, client):
        if self.upload_bytes_per_s:  # the system must not acknowledge much more than the relay has read
            client.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 64 * 1024)
        with (
            contextlib.suppress(OSError),
            socket.create_connection(("127.0.0.1", self._kafka_port)) as server,
            client.makefile("rb") as requests,
            server.makefile("rb") as responses,
        ):
            while (request := _read_frame(requests, self.upload_bytes_per_s)) and not self.is_down:
                api_key, version, correlation_id = struct.unpack_from(">hhi", request)
                if api_key == _PRODUCE and self.max_produce_bytes is not None and len(request) > self.max_produce_bytes:
                    requests.read()  # until the client gives up
                    return
                if api_key == _OFFSET_FETCH and self.loading_count:
                    assert version == 3
                    self.loading_count -= 1
                    # As Kafka does: no throttling, no topics, and an error for the whole response.
                    response = struct.pack(">iiih", correlation_id, 0, 0, CoordinatorLoadInProgressError.errno)
                else:
                    _write_frame(server, request)
                    if not (response := _read_frame(responses)):
                        return
                self.largest_response_bytes = max(self.largest_response_bytes, len(response))
                _write_frame(client, response)


def _read_frame(stream, bytes_per_s=None):
    size = int.from_bytes(stream.read(4))
    if bytes_per_s is None:
        return stream.read(size)
    frame = b""
    while len(frame) < size and (chunk := stream.read(min(size - len(frame), 8192))):
        frame += chunk
        time.sleep(len(chunk) / bytes_per_s)
    return frame


def _write_frame(connection, frame):
    connection.sendall(len(frame).to_bytes(4) + frame)
