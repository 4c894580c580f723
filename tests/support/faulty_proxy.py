"""An HTTP proxy that answers in the broker's place while a fault is set."""

from __future__ import annotations

import http.client
import threading
from contextlib import closing
from http.server import BaseHTTPRequestHandler
from typing import NamedTuple

from .quiet_server import QuietServer
from .waiting import TIMEOUT_S

PAGE = b"<html><body>Please try again later</body></html>"


class Fault(NamedTuple):
    """A response of the proxy's own. With `forwards`, the broker gets the request all the same."""

    status: int
    body: bytes = PAGE
    forwards: bool = False


class FaultyProxy:
    """A proxy for a port on this machine. `choose_fault` is called for each request, and returns a `Fault` or None."""

    def __init__(self, port, choose_fault):
        self.faults = []
        proxy = self

        class Handler(BaseHTTPRequestHandler):
            protocol_version = "HTTP/1.1"
            disable_nagle_algorithm = True

            def do_POST(self):
                body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
                fault = choose_fault()
                if fault is None or fault.forwards:
                    status, content_type, content = self.forward(body)
                if fault is not None:
                    proxy.faults.append(fault)
                    status, content_type, content = fault.status, "text/html", fault.body
                self.send_response(status)
                self.send_header("Content-Type", content_type)
                self.send_header("Location", "/login")
                content = b"" if status == 204 else content
                self.send_header("Content-Length", str(len(content)))
                self.end_headers()
                self.wfile.write(content)

            def forward(self, body):
                try:
                    with closing(http.client.HTTPConnection("127.0.0.1", port, timeout=TIMEOUT_S)) as upstream:
                        upstream.request("POST", self.path, body, dict(self.headers))
                        response = upstream.getresponse()
                        return response.status, response.getheader("Content-Type", ""), response.read()
                except (OSError, http.client.HTTPException):
                    return 502, "text/html", PAGE

            def log_message(self, *_):
                pass

        self._server = QuietServer(("127.0.0.1", 0), Handler)
        self._thread = threading.Thread(target=self._server.serve_forever, args=(0.01,))
        self.url = f"http://127.0.0.1:{self._server.server_port}"

    def __enter__(self):
        self._thread.start()
        return self

    def __exit__(self, *_):
        self._server.shutdown()
        self._thread.join()
        self._server.server_close()
