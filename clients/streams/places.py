"""Where a stream can be followed: the URLs that a user gave, the relay that was followed last, and where these redirect.

Each time the first URL is asked first, as a tracker knows which relay is best; where it does not answer, the relay that we
had, which may be well; then the other URLs.  No I/O.

A token goes to the servers that the user named, and to those of `trusted_redirects`.  It goes on to another server only
where a tracker that the user named says so: to send consumers to relays is what a tracker is for, it has been given the
token by then, and relays want to know who follows.  Any other server that sends us elsewhere is not believed so much, and
nobody can make us leave TLS (RFC 9110, 15.4; RFC 6750, 5.3).
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import NamedTuple, NoReturn
from urllib.parse import parse_qsl, urlencode, urljoin, urlsplit, urlunsplit

import httpx

from triplewire.broker.errors import BrokerRefused
from triplewire.clients.protocol.flows import Reply

from .addresses import is_at_tracker
from .settings import StreamSettings

REDIRECTS = frozenset({301, 302, 303, 307, 308})
MOST_HOPS = 5
_MOST_CHARS = 65_536  # an item's id in it can be as long as headers are
_PORTS = {"http": 80, "https": 443}
_NODE = "triplewire-node"
# Of relays that failed one after the other; a tracker learns of them within seconds.
_MOST_AVOIDED = 8


class Origin(NamedTuple):
    """A server (RFC 6454)."""

    scheme: str
    host: str
    port: int

    @classmethod
    def of(cls, url: str) -> Origin:
        """That of a URL.

        Raises:
            ValueError: it is none of http or https, or not well-formed.
        """
        parts = urlsplit(url)
        if parts.scheme not in _PORTS or not parts.hostname:
            raise ValueError(f"{url[:200]!r} is no http or https URL")
        return cls(parts.scheme, parts.hostname, parts.port or _PORTS[parts.scheme])

    def __str__(self) -> str:
        host = f"[{self.host}]" if ":" in self.host else self.host
        return f"{self.scheme}://{host}:{self.port}"


class Trust:
    """Whom tokens are sent to: the servers of the URLs that a user `named`, and others that it `trusted`.

    Raises:
        ValueError: one of these is no http or https URL.
    """

    def __init__(self, named: Iterable[str], trusted: Iterable[str] = ()) -> None:
        self._named = frozenset(map(Origin.of, named))
        self._known = self._named | frozenset(map(Origin.of, trusted))

    def reaches(self, url: str, since: str) -> bool:
        """Whether a token that may be sent to `since` may be sent on to `url`, where that server sends us."""
        if Origin.of(url) in self._known:
            return True
        return is_at_tracker(since) and Origin.of(since) in self._named


class Trail:
    """The way of one request, from one of a user's URLs over servers that send it on.

    `url` is where to ask, `shares_token` whether the token may be sent there, `is_moved` whether it was sent on, `node` what
    the last server that named a relay calls it, "" where none did.
    """

    def __init__(self, url: str, trust: Trust, *, shares_token: bool = True, node: str = "") -> None:
        self.url = url
        self.shares_token = shares_token
        self.node = node
        self.is_moved = False
        self._trust = trust
        self._been = [url]

    @property
    def start(self) -> str:
        """Where it began."""
        return self._been[0]

    def follow(self, reply: Reply, ours: Iterable[str]) -> None:
        """Go where a reply of REDIRECTS sends us; the parameters called as `ours` were added here, and are taken off.

        Raises:
            BrokerRefused: there is no going there.
        """
        self.is_moved = True
        self.node = reply.headers.get(_NODE, "")[:200] or self.node
        url = _without(self._target(reply), frozenset(ours))
        if url in self._been:
            self._refuse(reply, f"it sends us in a circle, to {url}")
        if len(self._been) > MOST_HOPS:
            self._refuse(reply, f"it was sent on more than {MOST_HOPS} times")
        self.shares_token = self._trust.reaches(url, self.url if self.shares_token else "")
        self.url = url
        self._been.append(url)

    def _target(self, reply: Reply) -> str:
        location = reply.headers.get("location", "")
        if (
            not location
            or len(location) > _MOST_CHARS
            or not location.isascii()
            or not location.isprintable()
        ):
            self._refuse(reply, "it sends us on, and does not say where to")
        try:
            url = urljoin(self.url, location)
            origin = Origin.of(url)
            httpx.URL(url)  # what it can't take would be an error of ours later on
        except (ValueError, httpx.InvalidURL):
            self._refuse(reply, f"it sends us to {location:.200}")
        if "@" in urlsplit(url).netloc:
            self._refuse(reply, "it sends us to a URL with a password in it")
        if origin.scheme == "http" and Origin.of(self.url).scheme == "https":
            self._refuse(reply, f"it sends us from https to {origin}")
        return url

    def _refuse(self, reply: Reply, why: str) -> NoReturn:
        raise BrokerRefused("bad_redirect", reply.status, f"{self.start}: {why}")


def _without(url: str, names: frozenset[str]) -> str:
    """The URL without its fragment, and without the parameters of these names."""
    parts = urlsplit(url)
    query = parts.query
    given = parse_qsl(query, keep_blank_values=True)
    if any(name in names for name, _ in given):
        query = urlencode([pair for pair in given if pair[0] not in names])
    return urlunsplit((parts.scheme, parts.netloc, parts.path, query, ""))


class Places:
    """The places of one consumer; `relay` is the URL of the one that it follows or followed last, None before that."""

    def __init__(self, urls: Sequence[str], settings: StreamSettings, relay: str | None = None) -> None:
        """`relay` is where a process before this one was.

        Raises:
            ValueError: one of settings.trusted_redirects is no server's URL.
        """
        self._urls = tuple(dict.fromkeys(urls))
        self._region = settings.region
        self._tracker_s = settings.tracker_s
        self._trust = Trust(self._urls, settings.trusted_redirects)
        self._last: Trail | None = None
        self._avoided: dict[str, None] = {}
        self.relay = relay

    @property
    def are_several(self) -> bool:
        """Whether it can be followed at more than one place, as far as is known."""
        return len(self._urls) > 1 or self._last is not None or self.relay not in {None, self._urls[0]}

    @property
    def is_named(self) -> bool:
        """Whether a tracker named the relay that is followed: it knows others."""
        return self._last is not None and self._last.url == self.relay and bool(self._last.node)

    def trails(self) -> Iterator[Trail]:
        """Where to try, in this order."""
        first, *others = self._urls
        yield Trail(first, self._trust)
        last = self._last
        if last is not None and last.url not in self._urls:
            yield Trail(last.url, self._trust, shares_token=last.shares_token, node=last.node)
        for url in others:
            yield Trail(url, self._trust)

    def is_last(self, trail: Trail) -> bool:
        """Whether it is the last of the user's URLs that it began at."""
        return trail.start == self._urls[-1]

    def patience_s(self, trail: Trail) -> float | None:
        """How long an answer is waited for; None where it may take its time.

        Trackers and their relays answer at once.  Of other servers there are some that don't, before there is an item.
        """
        is_tracked = is_at_tracker(trail.url) or trail.url not in self._urls
        return self._tracker_s if is_tracked else None

    def wishes(self, trail: Trail) -> tuple[tuple[str, str], ...]:
        """What a tracker is told beside where we go on; nothing to other servers."""
        if not is_at_tracker(trail.url):
            return ()
        region = (("region", self._region),) if self._region else ()
        return (*region, *(("avoid", relay) for relay in self._avoided))

    def reached(self, trail: Trail) -> None:
        """It is followed there."""
        self.relay = trail.url
        self._avoided.clear()
        if trail.is_moved:
            self._last = trail

    def failed(self, trail: Trail) -> None:
        """It does not answer as it should: a tracker had better send us elsewhere."""
        if trail.is_moved:
            self._avoided[trail.node or _base(trail.url)] = None
            if len(self._avoided) > _MOST_AVOIDED:
                del self._avoided[next(iter(self._avoided))]

    def avoid_none(self) -> None:
        """Nobody knows of a relay that is not avoided: what failed once may be well by now."""
        self._avoided.clear()

    def lost(self) -> None:
        """The relay that it is followed at has gone."""
        if self._last is not None and self._last.url == self.relay:
            self.failed(self._last)


def _base(url: str) -> str:
    """What trackers call a relay's streams: what stands before /NAME/compressed."""
    parts = urlsplit(url)
    return urlunsplit((parts.scheme, parts.netloc, parts.path.rsplit("/", 2)[0], "", ""))
