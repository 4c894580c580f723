"""A real HTTP server that takes webhooks, and can be slow, refuse, or be away."""

from __future__ import annotations

import threading
import time
from collections import Counter
from dataclasses import dataclass, field
from http.server import BaseHTTPRequestHandler

from triplewire.broker.wire.subscribe import decode_broker

from .quiet_server import QuietServer


@dataclass
class Came:
    """A request as it came."""

    headers: dict[str, str]
    body: bytes

    @property
    def id(self) -> str:
        return self.headers["webhook-id"]

    @property
    def told(self):
        """The notification in it."""
        return decode_broker(self.body)


@dataclass
class WebhookServer:
    """`answer(number)` is called with the number of each request, from 0 on: a status, and headers if need be."""

    answer: object = lambda _: 200
    came: list[Came] = field(default_factory=list)
    port: int = 0
    tries: int = 0
    check: object = lambda _body: None  # returns the status with which a body is refused, if any

    def start(self) -> WebhookServer:
        outer, lock = self, threading.Lock()

        class Handler(BaseHTTPRequestHandler):
            protocol_version = "HTTP/1.1"

            def do_POST(self):
                length = int(self.headers["content-length"])
                body = self.rfile.read(length)
                if len(body) < length:  # its sender has died
                    self.close_connection = True
                    return
                with lock:
                    number, outer.tries = outer.tries, outer.tries + 1
                said = outer.check(body) or outer.answer(number)
                status, headers = said if isinstance(said, tuple) else (said, {})
                if status < 300:
                    outer.came.append(Came({k.lower(): v for k, v in self.headers.items()}, body))
                self.send_response(status)
                for name, value in headers.items():
                    self.send_header(name, value)
                text = b"" if status < 300 else b"not now"
                self.send_header("content-length", str(len(text)))
                self.end_headers()
                self.wfile.write(text)

            def log_message(self, *_):
                """Nobody reads it."""

        self._server = QuietServer(("127.0.0.1", self.port), Handler)
        self.port = self._server.server_address[1]
        self._thread = threading.Thread(target=self._server.serve_forever, args=(0.02,))
        self._thread.start()
        return self

    @property
    def url(self) -> str:
        return f"http://127.0.0.1:{self.port}/hook"

    def stop(self) -> None:
        """Nobody listens at the port any more."""
        self._server.shutdown()
        self._thread.join()
        self._server.server_close()

    def wait_for(self, condition, within_s: float = 30.0) -> None:
        deadline = time.monotonic() + within_s
        while not condition():
            assert time.monotonic() < deadline, f"{len(self.came)} came"
            time.sleep(0.01)


def folded(notifications) -> Counter:
    """What a receiver has who adds up the changes; no row is taken away that was not there."""
    rows = Counter()
    for told in notifications:
        assert not told.delta.removed - rows
        rows = told.delta.apply(rows)
    return rows


def once(came):
    """The notifications of requests, each id once, as a receiver sees them who remembers the last ids."""
    seen = {}
    for each in came:
        seen.setdefault(each.id, each.told)
    return [*seen.values()]
