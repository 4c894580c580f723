"""The servers from which a stream can be consumed, and the rules for following their redirects. No I/O.

Every attempt starts with the user's first URL, because a tracker knows the best relay. If it does not respond, the
consumer tries the previous relay, which may still work, and then the user's other URLs.

The token is sent to the servers that the user configured and to those in `trusted_redirects`. It is forwarded
to another server only on a redirect from a configured tracker: redirecting is a tracker's purpose, the tracker
already has the token, and relays need it. A redirect from https to http is never followed (RFC 9110, 15.4; RFC 6750,
5.3).
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import NamedTuple, NoReturn
from urllib.parse import parse_qsl, urlencode, urljoin, urlsplit, urlunsplit

import httpx

from triplewire.broker.errors import BrokerRefused
from triplewire.broker.runtime.addresses import format_address
from triplewire.clients.protocol.flows import HttpReply

from .settings import StreamSettings
from .urls import is_tracker_url

REDIRECT_STATUSES = frozenset({301, 302, 303, 307, 308})
MAX_REDIRECTS = 5
_MAX_LOCATION_HEADER_CHARS = 65_536  # The URL may contain an event ID of maximum header size.
_DEFAULT_PORTS = {"http": 80, "https": 443}
_RELAY_ID_HEADER = "triplewire-node"
# A tracker learns about failed relays within seconds, so a short list is enough.
_MAX_FAILED_RELAYS_TO_AVOID = 8


class Origin(NamedTuple):
    """The scheme, host and port that identify a server (RFC 6454)."""

    scheme: str
    host: str
    port: int

    @classmethod
    def from_url(cls, url: str) -> Origin:
        """Return the origin of a URL.

        Raises:
            ValueError: The URL is malformed, or is not http or https.
        """
        parts = urlsplit(url)
        if parts.scheme not in _DEFAULT_PORTS or not parts.hostname:
            raise ValueError(f"{url[:200]!r} is not an http or https URL")
        return cls(parts.scheme, parts.hostname, parts.port or _DEFAULT_PORTS[parts.scheme])

    def __str__(self) -> str:
        return f"{self.scheme}://{format_address(self.host, self.port)}"


class TokenForwardingPolicy:
    """Rule for which servers may receive the consumer's token after a redirect.

    Raises:
        ValueError: One of the URLs is not http or https.
    """

    def __init__(self, configured_urls: Iterable[str], trusted_urls: Iterable[str] = ()) -> None:
        self._configured_origins = frozenset(map(Origin.from_url, configured_urls))
        self._trusted_origins = self._configured_origins | frozenset(map(Origin.from_url, trusted_urls))

    def allows_forwarding(self, url: str, redirecting_url: str) -> bool:
        """Return whether the token may be sent to `url` after a redirect from `redirecting_url`."""
        if Origin.from_url(url) in self._trusted_origins:
            return True
        return is_tracker_url(redirecting_url) and Origin.from_url(redirecting_url) in self._configured_origins


class RequestRedirectChain:
    """The URLs that one request has visited by following redirects, and whether the token may be sent on.

    Attributes:
        url: URL to request next.
        may_send_token: Whether the token may be sent to `url`.
        was_redirected: Whether a redirect was received.
        relay_id: Relay named by the most recent Triplewire-Node header, or "".
    """

    def __init__(
        self,
        url: str,
        token_policy: TokenForwardingPolicy,
        *,
        may_send_token: bool = True,
        relay_id: str = "",
    ) -> None:
        self.url = url
        self.may_send_token = may_send_token
        self.relay_id = relay_id
        self.was_redirected = False
        self._token_policy = token_policy
        self._visited_urls = [url]

    @property
    def start_url(self) -> str:
        """The URL that was requested first."""
        return self._visited_urls[0]

    def follow_redirect(self, reply: HttpReply, added_parameters: Iterable[str]) -> None:
        """Move to the target of a redirect, removing the query parameters that the consumer added itself.

        Raises:
            BrokerRefused: The redirect is invalid, unsafe, circular, or one too many.
        """
        self.was_redirected = True
        self.relay_id = reply.headers.get(_RELAY_ID_HEADER, "")[:200] or self.relay_id
        url = _strip_query_parameters(self._validate_location(reply), frozenset(added_parameters))
        if url in self._visited_urls:
            self._reject_redirect(reply, f"circular redirect to {url}")
        if len(self._visited_urls) > MAX_REDIRECTS:
            self._reject_redirect(reply, f"redirected more than {MAX_REDIRECTS} times")
        self.may_send_token = self._token_policy.allows_forwarding(url, self.url if self.may_send_token else "")
        self.url = url
        self._visited_urls.append(url)

    def _validate_location(self, reply: HttpReply) -> str:
        location = reply.headers.get("location", "")
        if (
            not location
            or len(location) > _MAX_LOCATION_HEADER_CHARS
            or not location.isascii()
            or not location.isprintable()
        ):
            self._reject_redirect(reply, "redirect without a valid Location header")
        try:
            url = urljoin(self.url, location)
            origin = Origin.from_url(url)
            httpx.URL(url)  # Reject now what httpx would reject later.
        except (ValueError, httpx.InvalidURL):
            self._reject_redirect(reply, f"redirect to the invalid URL {location:.200}")
        if "@" in urlsplit(url).netloc:
            self._reject_redirect(reply, "redirect to a URL with a password in it")
        if origin.scheme == "http" and Origin.from_url(self.url).scheme == "https":
            self._reject_redirect(reply, f"redirect from https to {origin}")
        return url

    def _reject_redirect(self, reply: HttpReply, reason: str) -> NoReturn:
        raise BrokerRefused("bad_redirect", reply.status, f"{self.start_url}: {reason}")


def _strip_query_parameters(url: str, names: frozenset[str]) -> str:
    """Return a URL without its fragment and without the query parameters in `names`."""
    parts = urlsplit(url)
    query = parts.query
    parameters = parse_qsl(query, keep_blank_values=True)
    if any(name in names for name, _ in parameters):
        query = urlencode([pair for pair in parameters if pair[0] not in names])
    return urlunsplit((parts.scheme, parts.netloc, parts.path, query, ""))


class StreamServerSelector:
    """Selector of the order in which a consumer tries a stream's servers, and of the failed relays to avoid.

    `current_relay_url` is the URL of the current or most recent server, or None.
    """

    def __init__(self, urls: Sequence[str], settings: StreamSettings, current_relay_url: str | None = None) -> None:
        """Start with the configured stream `urls`, and the `current_relay_url` from before a restart.

        Raises:
            ValueError: An entry of `settings.trusted_redirects` is not a server URL.
        """
        self._configured_urls = tuple(dict.fromkeys(urls))
        self._preferred_relay_region = settings.region
        self._tracker_timeout_s = settings.tracker_s
        self._token_policy = TokenForwardingPolicy(self._configured_urls, settings.trusted_redirects)
        self._last_successful_redirect_chain: RequestRedirectChain | None = None
        self._failed_relays_to_avoid: dict[str, None] = {}
        self.current_relay_url = current_relay_url

    @property
    def has_several_servers(self) -> bool:
        """Whether the stream is known to be available from more than one server."""
        return (
            len(self._configured_urls) > 1
            or self._last_successful_redirect_chain is not None
            or self.current_relay_url not in {None, self._configured_urls[0]}
        )

    @property
    def was_relay_chosen_by_tracker(self) -> bool:
        """Whether the current server was chosen by a tracker, which redirects clients and can offer another server."""
        return (
            self._last_successful_redirect_chain is not None
            and self._last_successful_redirect_chain.url == self.current_relay_url
            and bool(self._last_successful_redirect_chain.relay_id)
        )

    def iter_servers_to_try(self) -> Iterator[RequestRedirectChain]:
        """Yield the servers in the order in which to try them, each as an object that tracks the request's redirects.

        The order is the first configured URL, the target of the last successful redirect, and the other configured
        URLs.
        """
        first, *others = self._configured_urls
        yield RequestRedirectChain(first, self._token_policy)
        last_route = self._last_successful_redirect_chain
        if last_route is not None and last_route.url not in self._configured_urls:
            yield RequestRedirectChain(
                last_route.url,
                self._token_policy,
                may_send_token=last_route.may_send_token,
                relay_id=last_route.relay_id,
            )
        for url in others:
            yield RequestRedirectChain(url, self._token_policy)

    def is_last_configured_server(self, route: RequestRedirectChain) -> bool:
        """Return whether a request started at the last of the URLs that the user configured."""
        return route.start_url == self._configured_urls[-1]

    def response_timeout_s(self, route: RequestRedirectChain) -> float | None:
        """Return how long to wait for the response headers from `route.url`, or None to use the normal read timeout.

        Trackers and their relays respond immediately. Some other servers respond only when they have an event.
        """
        is_tracker_or_relay = is_tracker_url(route.url) or route.url not in self._configured_urls
        return self._tracker_timeout_s if is_tracker_or_relay else None

    def tracker_query_parameters(self, route: RequestRedirectChain) -> tuple[tuple[str, str], ...]:
        """Return the query parameters that tell a redirecting server (tracker) the preferred region and failed relays.

        They are `region` and `avoid`. The result is empty if `route.url` is not a tracker's URL.
        """
        if not is_tracker_url(route.url):
            return ()
        region = (("region", self._preferred_relay_region),) if self._preferred_relay_region else ()
        return (*region, *(("avoid", relay) for relay in self._failed_relays_to_avoid))

    def record_connection_success(self, route: RequestRedirectChain) -> None:
        """Record that the consumer has connected to the server at the end of a redirect chain."""
        self.current_relay_url = route.url
        self._failed_relays_to_avoid.clear()
        if route.was_redirected:
            self._last_successful_redirect_chain = route

    def record_connection_failure(self, route: RequestRedirectChain) -> None:
        """Remember that the relay to which a request was redirected has failed, so that the next request avoids it."""
        if route.was_redirected:
            self._failed_relays_to_avoid[route.relay_id or _relay_base_url(route.url)] = None
            if len(self._failed_relays_to_avoid) > _MAX_FAILED_RELAYS_TO_AVOID:
                del self._failed_relays_to_avoid[next(iter(self._failed_relays_to_avoid))]

    def clear_avoided_relays(self) -> None:
        """Forget which relays have failed, so that the consumer may be redirected to them again.

        This is called when no other relay is available, since a failed relay may have recovered.
        """
        self._failed_relays_to_avoid.clear()

    def record_disconnect(self) -> None:
        """Record that the connection to the current relay was lost."""
        if (
            self._last_successful_redirect_chain is not None
            and self._last_successful_redirect_chain.url == self.current_relay_url
        ):
            self.record_connection_failure(self._last_successful_redirect_chain)


def _relay_base_url(url: str) -> str:
    """Return the part of a relay's URL before /NAME/compressed, by which trackers identify the relay."""
    parts = urlsplit(url)
    return urlunsplit((parts.scheme, parts.netloc, parts.path.rsplit("/", 2)[0], "", ""))
