"""Minimal OpenTelemetry (OTLP) collector that receives spans over HTTP and records them."""

from __future__ import annotations

import gzip
import threading
from http.server import BaseHTTPRequestHandler
from typing import Any, Self

from opentelemetry.proto.collector.trace.v1.trace_service_pb2 import (
    ExportTraceServiceRequest,
    ExportTraceServiceResponse,
)

from .quiet_server import QuietServer
from .waiting import TIMEOUT_S, wait_until

PROTOBUF = "application/x-protobuf"


class SpanCollector:
    """OTLP collector on a free local port that responds with `status`."""

    def __init__(self, status: int = 200) -> None:
        self.status = status
        self.spans: list[Any] = []
        self.services: set[str] = set()
        self.requests = 0
        collector = self

        class Handler(BaseHTTPRequestHandler):
            def do_POST(self) -> None:
                body = self.rfile.read(int(self.headers["content-length"]))
                collector.took(self.path, self.headers, body)
                answer = ExportTraceServiceResponse().SerializeToString()
                self.send_response(collector.status)
                self.send_header("Content-Type", PROTOBUF)
                self.send_header("Content-Length", str(len(answer)))
                self.end_headers()
                self.wfile.write(answer)

            def log_message(self, *_: Any) -> None:
                pass

        self._server = QuietServer(("127.0.0.1", 0), Handler)
        self._thread = threading.Thread(target=self._server.serve_forever, args=(0.05,))
        self._thread.start()
        self.url = f"http://127.0.0.1:{self._server.server_address[1]}"

    def took(self, path: str, headers: Any, body: bytes) -> None:
        assert (path, headers["content-type"]) == ("/v1/traces", PROTOBUF)
        if headers.get("content-encoding") == "gzip":
            body = gzip.decompress(body)
        self.requests += 1
        for resource in ExportTraceServiceRequest.FromString(body).resource_spans:
            self.services |= {
                each.value.string_value for each in resource.resource.attributes if each.key == "service.name"
            }
            for scope in resource.scope_spans:
                self.spans += scope.spans

    def named(self, name: str) -> list[Any]:
        return [span for span in self.spans if span.name == name]

    def wait(self, count: int, name: str = "update", within_s: float = TIMEOUT_S) -> list[Any]:
        """Wait until `count` spans with this name have arrived, and return them."""
        wait_until(
            lambda: len(self.named(name)) >= count, within_s, lambda: f"there are {[span.name for span in self.spans]}"
        )
        return self.named(name)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._server.shutdown()
        self._server.server_close()
        self._thread.join()


def attributes(span: Any) -> dict[str, Any]:
    """Return a span's attributes as plain Python values."""
    return {each.key: getattr(each.value, each.value.WhichOneof("value")) for each in span.attributes}
