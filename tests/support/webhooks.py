"""HTTP server that receives webhooks and can simulate slow responses, errors and outages."""

from __future__ import annotations

import threading
from collections import Counter
from dataclasses import dataclass, field
from http.server import BaseHTTPRequestHandler

from triplewire.broker.wire.subscribe import decode_broker_message

from .quiet_server import QuietServer
from .waiting import TIMEOUT_S, wait_until


@dataclass
class ReceivedWebhook:
    """Webhook request as the server received it."""

    headers: dict[str, str]
    body: bytes
    target: str = ""  # the path and query, as they were sent

    @property
    def id(self) -> str:
        return self.headers["webhook-id"]

    @property
    def notification(self):
        """Return the notification in the request body."""
        return decode_broker_message(self.body)


@dataclass
class WebhookServer:
    """Webhook receiver.

    `answer(number)` returns the status, and optionally headers and a body, for each request, counted from 0.
    `attempts` has all requests, and `came` those that were accepted.
    """

    answer: object = lambda _: 200
    came: list[ReceivedWebhook] = field(default_factory=list)
    attempts: list[ReceivedWebhook] = field(default_factory=list)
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
                request = ReceivedWebhook({k.lower(): v for k, v in self.headers.items()}, body, self.path)
                with lock:
                    outer.attempts.append(request)
                    number, outer.tries = outer.tries, outer.tries + 1
                response = outer.check(body) or outer.answer(number)
                status, headers, *texts = response if isinstance(response, tuple) else (response, {})
                if status < 300:
                    outer.came.append(request)
                self.send_response(status)
                for name, value in headers.items():
                    self.send_header(name, value)
                text = texts[0] if texts else b"" if status < 300 else b"not now"
                self.send_header("content-length", str(len(text)))
                self.end_headers()
                self.wfile.write(text)

            def log_message(self, *_):
                """Suppress request logging."""

        self._server = QuietServer(("127.0.0.1", self.port), Handler)
        self.port = self._server.server_address[1]
        self._thread = threading.Thread(target=self._server.serve_forever, args=(0.02,))
        self._thread.start()
        return self

    @property
    def url(self) -> str:
        return f"http://127.0.0.1:{self.port}/hook"

    def stop(self) -> None:
        """Stop listening on the port."""
        self._server.shutdown()
        self._thread.join()
        self._server.server_close()

    def wait_for(self, condition, within_s: float = TIMEOUT_S) -> None:
        wait_until(condition, within_s, lambda: f"{len(self.came)} came")


def accumulate_notifications(notifications) -> Counter:
    """Add up notifications into results, asserting that no absent row is removed."""
    rows = Counter()
    for notification in notifications:
        assert not notification.delta.removed - rows
        rows = notification.delta.apply(rows)
    return rows


def deduplicate_notifications(came):
    """Return the requests' notifications without repeated IDs, as a deduplicating receiver sees them."""
    seen = {}
    for each in came:
        seen.setdefault(each.id, each.notification)
    return [*seen.values()]
