"""Item parser that is as intolerant as the one in Ztreamy's published client.

It shares no code with the broker's parser.
"""

from __future__ import annotations

import re
import warnings
from dataclasses import dataclass

import rdflib

KNOWN = (
    "Event-Id",
    "Source-Id",
    "Syntax",
    "Application-Id",
    "Aggregator-Ids",
    "Event-Type",
    "Timestamp",
    "Body-Length",
)
COMMANDS = ("Test-Connection", "Event-Source-Started", "Event-Source-Finished", "Stream-Finished")
SYNTAX = re.compile(r"[\w.+-]+/[\w.+-]+(\s*;.*)?")


class StrictParseError(Exception):
    """Error raised for input that Ztreamy's client could not parse."""


@dataclass(frozen=True)
class StrictlyParsedItem:
    """Parsed stream item, with all its headers by name in `headers`."""

    headers: dict[str, str]
    body: bytes

    @property
    def event_id(self) -> str:
        return self.headers["Event-Id"]

    @property
    def command(self) -> str | None:
        return self.body.decode() if self.headers["Syntax"] == "ztreamy-command" else None


class StrictReader:
    """Item parser that follows Ztreamy's rules. With `parses`, Ztreamy's default, it also parses text/n3 bodies."""

    def __init__(self, *, parses: bool = True) -> None:
        self._parses = parses
        self._data = b""
        self._head: dict[str, str] | None = None

    def feed(self, data: bytes) -> list[StrictlyParsedItem]:
        """Parse more bytes, and return the items that are now complete.

        Raises:
            StrictParseError: An item is malformed.
        """
        self._data += data
        items = []
        while (item := self._item()) is not None:
            items.append(item)
        return items

    def _item(self) -> StrictlyParsedItem | None:
        if self._head is None:
            found = re.search(rb"(\A|\n)\r?\n", self._data)
            if found is None:
                return None
            block, self._data = self._data[: found.start()], self._data[found.end() :]
            self._head = self._headers(block)
        length = int(self._head.get("Body-Length", "0"))
        if len(self._data) < length:
            return None
        body, self._data = self._data[:length], self._data[length:]
        head, self._head = self._head, None
        return self._checked(StrictlyParsedItem(head, body))

    def _headers(self, block: bytes) -> dict[str, str]:
        headers: dict[str, str] = {}
        for line in block.decode().split("\n") if block else []:
            name, colon, value = line.partition(":")
            if not colon:
                raise StrictParseError(f"no header: {line!r}")
            if name in headers and name in KNOWN:
                raise StrictParseError(f"duplicate header: {name}")
            headers[name] = value.strip()
        missing = {"Event-Id", "Source-Id", "Syntax"} - set(headers)
        if missing:
            # A blank line between items counts as an empty header block, and header names are case-sensitive.
            raise StrictParseError(f"missing headers: {sorted(missing)}")
        if not headers.get("Body-Length", "0").isdigit():
            raise StrictParseError(f"Body-Length: {headers['Body-Length']!r}")
        return headers

    def _checked(self, item: StrictlyParsedItem) -> StrictlyParsedItem:
        syntax = item.headers["Syntax"]
        if syntax == "ztreamy-command":
            if item.body.decode() not in COMMANDS:
                raise StrictParseError(f"unsupported command: {item.body!r}")
        elif syntax != "ztreamy-test" and SYNTAX.fullmatch(syntax) is None:
            raise StrictParseError(f"malformed Syntax: {syntax!r}")
        elif self._parses and syntax.partition(";")[0].strip() == "text/n3":
            try:
                with warnings.catch_warnings(action="ignore"):  # rdflib's own
                    rdflib.Graph().parse(data=item.body, format="n3")
            except Exception as error:
                raise StrictParseError(f"text/n3 that is none: {error}") from error
        return item
