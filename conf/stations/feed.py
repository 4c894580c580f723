"""HTTP server on the loopback interface for the generated GBFS feed."""

from __future__ import annotations

import contextlib
import json
import threading
import time
from collections.abc import Iterator
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

from triplewire.conf.stations.generator import build_station_status, read_stations

DEFAULT_FEED_PORT = 8010
_PATH = "/generated/station_status.json"


def format_feed_url(port: int) -> str:
    """Return the URL of the feed at a port."""
    return f"http://127.0.0.1:{port}{_PATH}"


@contextlib.contextmanager
def serve_feed(register: Path, port: int) -> Iterator[str]:
    """Serve the status of the stations in `register` for the duration of the block, and yield the feed's URL.

    Raises:
        OSError: The port cannot be opened.
    """

    class StatusHandler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            if self.path != _PATH:
                self.send_error(HTTPStatus.NOT_FOUND)
                return
            try:
                stations = read_stations(register)  # for each request, so that a new station reports at once
            except (OSError, ValueError) as error:
                self.send_error(HTTPStatus.INTERNAL_SERVER_ERROR, explain=str(error))
                return
            self.send_response(HTTPStatus.OK)
            self.send_header("Content-Type", "application/json")
            self.end_headers()
            self.wfile.write(json.dumps(build_station_status(stations, int(time.time()))).encode())

        def log_message(self, *_: object) -> None:
            """Omit the log line of each poll."""

    try:
        server = ThreadingHTTPServer(("127.0.0.1", port), StatusHandler)
    except OSError as error:
        raise OSError(f"cannot open port {port} for the feed: {error.strerror}; set another with --feed-port") from None
    with server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield format_feed_url(server.server_port)
        finally:
            server.shutdown()
