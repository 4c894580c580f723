"""Where a broker answers, worked out from the URL that a user gives; of several brokers, which one is asked."""

from __future__ import annotations

import re
from collections import deque
from collections.abc import Iterator
from dataclasses import dataclass
from urllib.parse import urlsplit, urlunsplit

_SOCKETS = {"http": "ws", "https": "wss", "ws": "ws", "wss": "wss"}
_NEXT = re.compile(r"\s*,\s*(?=\w+://)")


@dataclass(frozen=True, slots=True)
class Addresses:
    """The URLs of one broker, or of one SPARQL endpoint elsewhere."""

    query: str
    update: str
    subscribe: str
    graph_store: str
    register: str
    token: str
    revoke: str

    @classmethod
    def of(cls, url: str) -> Addresses:
        """A URL that ends with its host or with a slash is a base: `/query`, `/update` and so on are below it.

        Any other URL is an endpoint, for queries and updates alike, as SPARQL servers with one path are.

        Raises:
            ValueError: it is not an http or https URL.
        """
        parts = urlsplit(url)
        if parts.scheme not in {"http", "https"} or not parts.hostname:
            raise ValueError(f"a broker's URL starts with http:// or https:// and a host; {url!r} does not")
        host = f"{parts.scheme}://{parts.netloc}"
        if parts.path.endswith("/") or not parts.path:
            base = host + parts.path.rstrip("/")
            return cls(f"{base}/query", f"{base}/update", socket_url(url), *_others(base))
        return cls(url, url, socket_url(host), *_others(host))


def subscribe_url(url: str) -> str:
    """Where to subscribe at a broker that is given by its HTTP or WebSocket URL.  Raises ValueError as `Addresses.of` does."""
    return url if url.startswith(("ws://", "wss://")) else Addresses.of(url).subscribe


def _others(base: str) -> tuple[str, str, str, str]:
    return (
        f"{base}/rdf-graph-store",
        f"{base}/oauth/register",
        f"{base}/oauth/token",
        f"{base}/oauth/revoke",
    )


def socket_url(url: str) -> str:
    """The WebSocket URL to subscribe at: an http URL's own port, where the path is `/subscribe` unless it has one.

    Raises:
        ValueError: the scheme is none of ws, wss, http and https.
    """
    parts = urlsplit(url)
    if parts.scheme not in _SOCKETS or not parts.hostname:
        raise ValueError(f"a WebSocket URL starts with ws:// or wss:// and a host; {url!r} does not")
    path = f"{parts.path}subscribe" if parts.path.endswith("/") else parts.path or "/subscribe"
    return urlunsplit((_SOCKETS[parts.scheme], parts.netloc, path, parts.query, ""))


class Failover:
    """Takes turns among brokers that share a dataset, of which any one will do.

    Their URLs are given with commas in between; the first is that of the broker that is asked.
    """

    def __init__(self, urls: str) -> None:
        self.urls = deque(_NEXT.split(urls.strip()))

    def __iter__(self) -> Iterator[str]:
        """Each once; where a loop ends early, that one stays the first."""
        for _ in range(len(self.urls)):
            yield self.urls[0]
            self.go_on()

    def go_on(self) -> None:
        """That one is away: ask the next."""
        self.urls.rotate(-1)

    def there(self, url: str) -> str:
        """A URL of one of them, at the one that is asked."""
        return _at(self.urls[0], url) if len(self.urls) > 1 else url

    def everywhere(self, url: str) -> str:
        """A URL of one of them, at all of them."""
        return ",".join(_at(each, url) for each in self.urls) if len(self.urls) > 1 else url


def _at(place: str, url: str) -> str:
    return urlunsplit(urlsplit(url)._replace(netloc=urlsplit(place).netloc))
