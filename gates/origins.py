"""Which web pages may use the broker (`http.allowed_origins`). The HTTP, WebSocket and stream ports share the policy.

CORS headers alone would not protect the data, because browsers send form posts and open WebSockets without asking
first. So the broker refuses the request itself, by two rules:

- The Origin header, if there is one, must be listed or be the broker's own.
- On a connection to a loopback address, the Host header must name this machine or a configured host. Otherwise a site
  could point its own name at 127.0.0.1, and its pages would have the broker's own origin (DNS rebinding).

Both rules ignore Forwarded and X-Forwarded-Host, because such a page can set those headers.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any

from triplewire.broker.config import Config
from triplewire.broker.config.origins import ANY_ORIGIN, LOCAL_ORIGINS, WebOrigin, parse_origin
from triplewire.broker.errors import Forbidden
from triplewire.broker.runtime.loopback import is_loopback


@dataclass(slots=True)
class OriginPolicy:
    """A restriction of the web pages that may send requests.

    Attributes:
        listed_origins: The origins that the setting names.
        allows_local_pages: Whether pages from any port of this machine are allowed.
        known_hostnames: The names that a Host header may have, besides those of the loopback interface.
        web_interface_ports: The broker's HTTP and HTTPS ports, once they are bound. Their pages may use its other
            ports.
    """

    listed_origins: frozenset[WebOrigin]
    allows_local_pages: bool
    known_hostnames: frozenset[str]
    web_interface_ports: set[int] = field(default_factory=set)

    def find_refusal(self, origin: str | None, host: str | None, local_address: Any) -> Forbidden | None:
        """Return the error for a request with these Origin and Host headers, or None if the request is allowed.

        `local_address` is the socket address at which the request arrived.
        """
        if local_address and is_loopback(local_address[0]) and not self.knows_host(host):
            return Forbidden(
                f"the host {host!r:.100} is not this machine: to use that name, add its origin to http.allowed_origins",
                code="host_not_allowed",
            )
        if not self.allows_origin(origin, host):
            return Forbidden(f"the origin {origin!r:.100} is not in http.allowed_origins", code="origin_not_allowed")
        return None

    def find_login_refusal(self, headers: Mapping[str, str]) -> Forbidden | None:
        """Return the error for a request whose page may not use the browser's login, or None if it may."""
        origin = headers.get("origin")
        # Only the browser can set Sec-Fetch-Site. It identifies our own pages if a proxy has replaced the Host header.
        if headers.get("sec-fetch-site") == "same-origin" or self.allows_origin(origin, headers.get("host")):
            return None
        return Forbidden(
            f"a page from {origin!r:.100} may not use the browser's cookies or login here;"
            " to allow that, list this exact origin in http.allowed_origins",
            code="origin_not_allowed",
        )

    def is_from_own_or_listed_page(self, headers: Mapping[str, str]) -> bool:
        """Return whether a browser's request shows that one of the broker's pages or a listed one has sent it."""
        site = headers.get("sec-fetch-site")
        origin = headers.get("origin")
        if site == "same-origin":
            return True
        if origin is None:  # an image, a frame or a link
            return False
        # Where the browser says that the origin differs, the Host header must not overrule that.
        return self.allows_origin(origin, headers.get("host") if site is None else None)

    def knows_host(self, host: str | None) -> bool:
        """Return whether a Host header is absent, or names this machine or a configured host."""
        if not host:
            return True
        target = parse_origin(f"http://{host}")
        return target is not None and (target.hostname in self.known_hostnames or is_loopback(target.hostname))

    def allows_origin(self, origin: str | None, host: str | None) -> bool:
        """Return whether a page from `origin` may send a request to `host`."""
        if origin is None:
            return True
        page = parse_origin(origin)
        if page is None:
            return False
        if page in self.listed_origins or (self.allows_local_pages and is_loopback(page.hostname)):
            return True
        # Assume the page's scheme, because a proxy in front may have ended the TLS connection.
        target = parse_origin(f"{page.scheme}://{host or ''}")
        if target is None:
            return False
        is_same_machine = page.hostname == target.hostname or (
            page.hostname == "localhost" and is_loopback(target.hostname)
        )
        return page == target or (is_same_machine and page.port in self.web_interface_ports)


def is_from_browser(headers: Mapping[str, str]) -> bool:
    """Return whether a web browser has sent a request with these headers."""
    # Without TLS, a browser's GET may have neither of the first two headers. Every browser's name mentions Gecko,
    # whereas tools such as PowerShell only borrow the word Mozilla.
    return "sec-fetch-site" in headers or "origin" in headers or "Gecko" in headers.get("user-agent", "")


def create_origin_policy(config: Config) -> OriginPolicy | None:
    """Create the policy that the settings specify, or return None if every origin is allowed."""
    entries = config.http.allowed_origins
    if ANY_ORIGIN in entries:
        return None
    origins = frozenset(filter(None, map(parse_origin, entries)))
    own_urls = config.stream.url, config.journal.url, config.relay.streams_at
    own_origins = (parse_origin("/".join(url.split("/")[:3])) for url in own_urls)
    hostnames = {origin.hostname for origin in (*origins, *own_origins) if origin is not None}
    hostnames |= {section.host.lower() for section in (config.http, config.websocket, config.stream, config.tls)}
    return OriginPolicy(origins, LOCAL_ORIGINS in entries, frozenset(hostnames))


def create_cookie_policy(config: Config) -> OriginPolicy:
    """Create the policy for requests with the browser's login: only the broker's own and listed origins pass."""
    origins = frozenset(filter(None, map(parse_origin, config.http.allowed_origins)))
    return OriginPolicy(origins, allows_local_pages=False, known_hostnames=frozenset())


def describe_exposure_to_web_pages(config: Config) -> str:
    """Return a warning if the broker has no authentication and allows every origin, or else an empty string."""
    if config.security.enabled or ANY_ORIGIN not in config.http.allowed_origins:
        return ""
    return (
        "any web page that you open can read and change this broker's data;"
        f" to prevent that, set http.allowed_origins={LOCAL_ORIGINS} (triplewire serve --allow-origin {LOCAL_ORIGINS})"
    )
