"""Imitations of third-party stream clients, with the same limitations and failures as the originals.

- `StrictConsumer`: Ztreamy's published Python client (0.3 to HEAD).
- `LineJsonConsumer`: a reader of deflated LDJSON that splits at CRLF and stores the last ID.
- `LineConsumer`: a line-based Node.js client that supports neither compression nor last-seen.

Each runs on its own thread. `items` has the received items, `requests` the request targets, `deaths` the errors that
stopped its reading (it then stays connected), and `gave_up` the HTTP status that made it quit.
"""

from __future__ import annotations

import json
import random
import re
import threading
import time
from dataclasses import dataclass, field
from typing import Self

from .strict_http import ResponseTruncated, StreamingGet
from .strict_reader import StrictlyParsedItem, StrictParseError, StrictReader
from .waiting import TIMEOUT_S


@dataclass
class _ThirdPartyConsumer:
    """Base class for a client on its own thread. `pace` scales its delays to keep tests fast."""

    url: str
    pace: float = 0.01
    timeout_s: float = 900
    items: list[StrictlyParsedItem] = field(default_factory=list)
    requests: list[str] = field(default_factory=list)
    deaths: list[str] = field(default_factory=list)
    gave_up: int | None = None
    failures: int = 0  # consecutive attempts without data
    error: BaseException | None = None  # a bug in this class, or an invalid HTTP response

    def __enter__(self) -> Self:
        self._getting: StreamingGet | None = None
        self._stopped = threading.Event()
        self._thread = threading.Thread(target=self._run)
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._stopped.set()
        if self._getting is not None:
            self._getting.close()
        self._thread.join(30)
        assert not self._thread.is_alive()

    def until(self, count: int, timeout_s: float = TIMEOUT_S) -> list[StrictlyParsedItem]:
        """Wait until `count` items have arrived, and return all items received so far."""
        self.reached(lambda: len(self.items) >= count, timeout_s)
        return list(self.items)

    def reached(self, condition, timeout_s: float = TIMEOUT_S) -> None:
        """Wait until `condition` is true. On timeout, raise AssertionError with the client's state."""
        deadline = time.monotonic() + timeout_s
        while not condition():
            assert self.error is None, self.error
            assert time.monotonic() < deadline, f"{len(self.items)} items, {self.deaths=}, {self.gave_up=}"
            time.sleep(0.002)

    def _run(self) -> None:
        try:
            while not self._stopped.is_set() and self._consume_one_connection():
                self._stopped.wait(self._wait_s() * self.pace)
        except BaseException as error:  # noqa: BLE001 - reported to the waiting test
            if not self._stopped.is_set():
                self.error = error

    def _consume_one_connection(self) -> bool:
        """Read from one connection, and return whether to reconnect."""
        try:
            self._getting = StreamingGet(self._next_url(), self._headers(), self.timeout_s)
        except (OSError, ResponseTruncated):
            self.failures += 1
            return True
        self.requests.append(self._next_url())
        try:
            return not self._stopped.is_set() and self._reads(self._getting)
        finally:
            self._getting.close()

    def _reads(self, getting: StreamingGet) -> bool:
        if getting.status in {301, 302, 307, 308}:
            self.url = getting.headers["location"]
            return True
        if 400 <= getting.status < 500:
            self.gave_up = getting.status
            return False
        if getting.status >= 500:
            # The original passes the response body to its item parser, which never recovers.
            assert not b"".join(getting.chunks()), "a failure with a body"
            self.failures += 1
            return True
        feed = self._fresh()
        dead = clean = False
        try:
            for data in self._data(getting):
                if not dead and data:
                    self.failures = 0
                    try:
                        feed(data)
                    except StrictParseError as death:
                        # After the callback raises, the connection stays open but items are no longer delivered.
                        self.deaths.append(str(death))
                        dead = True
            clean = True
        except (OSError, ResponseTruncated):
            pass  # the client reconnects
        return self._again(clean=clean)

    def _again(self, *, clean: bool) -> bool:
        return True


@dataclass
class StrictConsumer(_ThirdPartyConsumer):
    """Imitation of Ztreamy's Python client; `finished` counts the end-of-stream commands that it received."""

    compression: bool = True
    parses: bool = True
    finished: int = 0

    def _headers(self):
        coding = "deflate;q=1, identity;q=0.5" if self.compression else "identity"
        return [
            ("User-Agent", "Mozilla/5.0 (compatible; pycurl)"),
            ("Accept", "*/*"),
            ("Accept-Encoding", coding),
        ]

    def _next_url(self) -> str:
        # The original always appends a question mark, and does not escape the value.
        return f"{self.url}?last-seen={self.items[-1].event_id}" if self.items else self.url

    def _wait_s(self) -> float:
        return random.uniform(0.001, 0.2 * 2 ** min(self.failures, 10))

    def _data(self, getting):
        return getting.decoded()

    def _fresh(self):
        reader = StrictReader(parses=self.parses)
        self._is_finished = False

        def feed(data: bytes) -> None:
            for item in reader.feed(data):
                if item.command == "Stream-Finished":
                    self.finished += 1
                    self._is_finished = True
                elif item.command != "Test-Connection":
                    self.items.append(item)

        return feed

    def _again(self, *, clean: bool) -> bool:
        # After an end-of-stream command, the original stops reconnecting only if the connection is then aborted.
        return clean or not self._is_finished


@dataclass
class LineJsonConsumer(_ThirdPartyConsumer):
    """LDJSON client that expects CRLF line endings and appends the last ID to `url`, which must end in `last-seen=`."""

    last_id: str = ""

    def _headers(self):
        return [("Accept", "application/x-ldjson"), ("Accept-Encoding", "deflate")]

    def _next_url(self) -> str:
        return self.url + self.last_id

    def _wait_s(self) -> float:
        return 1.0

    def _data(self, getting):
        assert getting.headers["content-type"].startswith("application/x-ldjson")
        return getting.decoded()

    def _fresh(self):
        rest = b""

        def feed(data: bytes) -> None:
            nonlocal rest
            *lines, rest = (rest + data).split(b"\r\n")
            for line in lines:
                self._line(line)

        return feed

    def _line(self, line: bytes) -> None:
        try:
            document = json.loads(line)
            headers = {name: value for name, value in document.items() if name != "Body"}
            body = document["Body"]
            self.last_id = headers["Event-Id"]
        except (ValueError, KeyError, AttributeError) as error:
            raise StrictParseError(f"no item in JSON: {line[:80]!r}") from error
        if headers["Syntax"] != "ztreamy-command":
            self.items.append(
                StrictlyParsedItem(headers, (body if isinstance(body, str) else json.dumps(body)).encode())
            )


@dataclass
class LineConsumer(_ThirdPartyConsumer):
    """Line-based client that reads `name: value` headers, a blank line, and a body that runs into the next header.

    It joins the lines of a body with CRLF and treats Body-Length as a character count. It cannot detect the end of a
    body that ends with a line break.
    """

    def _headers(self):
        return []

    def _next_url(self) -> str:
        return self.url

    def _wait_s(self) -> float:
        return 1.0

    def _data(self, getting):
        assert "content-encoding" not in getting.headers, "it asked for none and knows none"
        return getting.chunks()

    def _fresh(self):
        reader = _LineItemParser(self.items)
        return reader.feed


class _LineItemParser:
    def __init__(self, items: list[StrictlyParsedItem]) -> None:
        self._items = items
        self._rest = ""
        self._headers: dict[str, str] = {}
        self._body: str | None = None

    def feed(self, data: bytes) -> None:
        *lines, self._rest = re.split("\r?\n", self._rest + data.decode(errors="replace"))
        for line in lines:
            self._line(line)
        # A body's last line has no end until the next item comes.
        if self._body is not None and len(self._body) + len(self._rest) >= self._length:
            line, self._rest = self._rest, ""
            self._line(line, ended=False)

    @property
    def _length(self) -> int:
        return int(self._headers.get("Body-Length", "0"))

    def _line(self, line: str, *, ended: bool = True) -> None:
        if self._body is None:
            self._header(line)
            return
        missing = self._length - len(self._body)
        if len(line) >= missing:
            headers, body = self._headers, self._body + line[:missing]
            self._headers, self._body = {}, None
            self._items.append(StrictlyParsedItem(headers, body.encode()))
            if line[missing:]:
                self._line(line[missing:]) if ended else self.feed(line[missing:].encode())
        else:
            self._body += line + "\r\n"

    def _header(self, line: str) -> None:
        if not line:
            if not self._headers:
                raise StrictParseError("an empty line where an item must begin")
            self._body = ""
            return
        name, colon, value = line.partition(": ")
        if not colon:
            raise StrictParseError(f"no header: {line!r}")
        self._headers[name] = value
