"""An HTTP server with a feed of numbered readings, and the settings of inputs that read such documents."""

from __future__ import annotations

import contextlib
import hashlib
import json
import threading
from http.server import BaseHTTPRequestHandler
from typing import NamedTuple

from .numbered_readings import build_input_settings
from .quiet_server import QuietServer
from .waiting import until


def encode_readings(*numbers, **more):
    return json.dumps({"readings": [{"n": number} for number in numbers], **more}).encode()


def build_feed_settings(url, **more):
    """Return the settings of an input that polls often, and stores each reading of a document."""
    return build_input_settings(url, "n", **{"each": "readings", "every_s": 0.02, **more})


def build_post_settings(**more):
    """Return the settings of an input that stores each reading of a posted document."""
    settings = build_input_settings("", "n", **{"each": "readings", "receive": True, **more})
    del settings["url"]
    return settings


async def serve(feed, document):
    """Change the feed's document, and wait until the input has processed it."""
    feed.document = document
    await until(feed.has_more_requests())


def read_health(connectors):
    return connectors.status().report["inputs"]["of"]["a"]


class FeedRequest(NamedTuple):
    target: str
    headers: dict[str, str]


class FeedServer:
    """A server that sends `document`, with an ETag if `has_etag` is set.

    `respond(request)` can return another response as status, headers and body. A body that is not bytes is an iterable
    of chunks.
    """

    def __init__(self, tls_context=None):
        self.document = encode_readings()
        self.has_etag = True
        self.respond = lambda _request: None
        self.requests = []
        outer = self

        class Handler(BaseHTTPRequestHandler):
            def do_GET(self):
                request = FeedRequest(self.path, {name.lower(): value for name, value in self.headers.items()})
                outer.requests.append(request)
                status, headers, body = outer.respond(request) or outer._send_document(request)
                self.send_response_only(status)
                for name, value in headers.items():
                    self.send_header(name, value)
                with contextlib.suppress(OSError):
                    self.end_headers()
                    for chunk in [body] if isinstance(body, bytes) else body:
                        self.wfile.write(chunk)

        self._server = QuietServer(("127.0.0.1", 0), Handler)
        origin = "http://127.0.0.1"
        if tls_context is not None:
            self._server.socket = tls_context.wrap_socket(self._server.socket, server_side=True)
            origin = "https://localhost"
        self.url = f"{origin}:{self._server.server_address[1]}/feed"
        self._thread = threading.Thread(target=self._server.serve_forever, args=(0.02,))

    def __enter__(self):
        self._thread.start()
        return self

    def __exit__(self, *_):
        self._server.shutdown()
        self._thread.join()
        self._server.server_close()

    def has_more_requests(self, count=3):
        """Return a condition that holds after `count` further requests. After 2, an input has processed the first."""
        total = len(self.requests) + count
        return lambda: len(self.requests) >= total

    def _send_document(self, request):
        document = self.document
        etag = f'"{hashlib.sha256(document).hexdigest()}"'
        if self.has_etag and request.headers.get("if-none-match") == etag:
            return 304, {}, b""
        return 200, {"content-length": str(len(document)), **({"etag": etag} if self.has_etag else {})}, document
