"""Which web pages may use the broker (`http.allowed_origins`). All its ports share the policy.

CORS headers alone would not protect the data, because browsers send form posts and open WebSockets without asking
first. So the broker refuses the request itself, by three rules:

- The Origin header, if there is one, must be listed or be the broker's own.
- A browser sends no Origin for an image, a script, a frame, a link, or a GET in the mode `no-cors`. The page cannot
  read the response, but can time it. So Sec-Fetch-Site must show that the broker's own page or the user has caused the
  request, or else Referer must name an allowed page. A page can suppress that header, but not forge it. Browsers send
  Sec-Fetch-Site only over TLS and to loopback addresses. Elsewhere, an address that the user has typed looks like
  another site's frame, and is refused too. A link to the web interface or to /health is always allowed, and so are
  the interface's static files.
- The Host header must not be a name that another site controls. That site could point its name at the broker, and its
  pages would then have the broker's own origin (DNS rebinding). An IP address, this machine's name and a configured
  host are always accepted. Other names depend on the address at which the request arrives:

  | address  | a browser with a private name | a program with a public name | a browser with a public name |
  |----------|-------------------------------|------------------------------|------------------------------|
  | loopback | refused                       | refused                      | refused                      |
  | other    | accepted                      | accepted                     | refused, if without logins   |

  A private name, such as `nas` or `nas.local`, cannot be registered on the internet, so a program may always use one.

The rules ignore Forwarded and X-Forwarded-Host, because such a page can set those headers.
"""

from __future__ import annotations

import socket
from collections.abc import Mapping
from dataclasses import dataclass, field
from functools import lru_cache
from ipaddress import ip_address
from typing import TYPE_CHECKING, Any

from triplewire.broker.config import Config
from triplewire.broker.config.origins import ANY_ORIGIN, AUTOMATIC_ORIGINS, LOCAL_ORIGINS, WebOrigin, parse_origin
from triplewire.broker.errors import Forbidden
from triplewire.broker.runtime.loopback import is_loopback

if TYPE_CHECKING:
    from websockets.http11 import Request

_PRIVATE_DOMAINS = (".local", ".internal", ".home.arpa")  # RFC 6762, ICANN's resolution 2024.07.29.06, and RFC 8375
PAGE_FILES_PATH = "/page"
_LINKABLE_PATHS = frozenset({"", "/", "/health"})  # no link can make these read the dataset


@dataclass(slots=True)
class OriginPolicy:
    """A restriction of the web pages that may send requests.

    Attributes:
        listed_origins: The origins that the setting names.
        allows_local_pages: Whether pages from any port of this machine are allowed.
        known_hostnames: The names that a Host header may have, besides those of the loopback interface.
        has_logins: Whether clients log in. A page with a rebound name has no login.
        web_interface_ports: The broker's HTTP and HTTPS ports, once they are bound. Their pages may use its other
            ports.
    """

    listed_origins: frozenset[WebOrigin]
    allows_local_pages: bool
    known_hostnames: frozenset[str]
    has_logins: bool = False
    web_interface_ports: set[int] = field(default_factory=set)

    def find_refusal(
        self, headers: Mapping[str, str], local_address: Any, web_path: str | None = None
    ) -> Forbidden | None:
        """Return the error for a request with these headers, or None if the request is allowed.

        `local_address` is the socket address at which the request arrived. `web_path` is the request's path below the
        web interface, or None on a port that has no web interface.
        """
        origin = headers.get("origin")
        host = headers.get("host")
        if not self.allows_host(headers, is_on_loopback=bool(local_address) and is_loopback(local_address[0])):
            return Forbidden(
                f"the host {host!r:.100} is not known as this broker's: to use that name, add its origin to"
                " http.allowed_origins",
                code="host_not_allowed",
            )
        if not self.allows_origin(origin, host):
            return Forbidden(f"the origin {origin!r:.100} is not in http.allowed_origins", code="origin_not_allowed")
        return self._find_refusal_without_origin(headers, web_path) if origin is None else None

    def _find_refusal_without_origin(self, headers: Mapping[str, str], web_path: str | None) -> Forbidden | None:
        site = headers.get("sec-fetch-site")
        if site == "same-origin" or not is_from_browser(headers):
            return None
        # A page's speculation rules also cause requests with "none", which Sec-Purpose tells from the user's.
        if site == "none" and "sec-purpose" not in headers:
            return None
        if web_path in _LINKABLE_PATHS and headers.get("sec-fetch-dest", "document") == "document":
            return None
        # These files have no data. A module's imports lack Referer if a proxy has given it the policy `no-referrer`.
        if web_path is not None and web_path.startswith(f"{PAGE_FILES_PATH}/"):
            return None
        page = _cut_off_path(headers.get("referer", ""))
        if page and self.allows_origin(page, headers.get("host")):
            return None
        return Forbidden(
            "a browser may request this only for a page in http.allowed_origins that sends Origin or Referer;"
            " use the web interface, or a program such as curl",
            code="origin_not_allowed",
        )

    def find_login_refusal(self, headers: Mapping[str, str], web_path: str | None = None) -> Forbidden | None:
        """Return the error for a request whose page may not use the browser's login, or None if it may.

        `web_path` is as for `find_refusal`.
        """
        origin = headers.get("origin")
        if origin is None:
            return self._find_refusal_without_origin(headers, web_path)
        # Only the browser can set Sec-Fetch-Site. It identifies our own pages if a proxy has replaced the Host header.
        if headers.get("sec-fetch-site") == "same-origin" or self.allows_origin(origin, headers.get("host")):
            return None
        return Forbidden(
            f"a page from {origin!r:.100} may not use the browser's cookies or login here;"
            " to allow that, list this exact origin in http.allowed_origins",
            code="origin_not_allowed",
        )

    def check_may_register(self, headers: Mapping[str, str]) -> None:
        """Raise `Forbidden` if another site's page has sent a registration, for which it needs no login."""
        origin = headers.get("origin")  # A browser sends it with every POST.
        if origin is None or parse_origin(origin) in self.listed_origins:
            return
        # A page with a rebound name has the broker's own origin.
        if not (self.allows_origin(origin, headers.get("host")) and self.allows_host(headers, is_on_loopback=True)):
            raise Forbidden(
                f"a page from {origin!r:.100} may not register a client;"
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

    def allows_host(self, headers: Mapping[str, str], *, is_on_loopback: bool) -> bool:
        """Return whether a request's Host header is safe from DNS rebinding, by the table of this module."""
        host = headers.get("host")
        if not host:
            return True
        target = parse_origin(f"http://{host}")
        if target is not None and (target.hostname in self.known_hostnames or _is_fixed_address(target.hostname)):
            return True
        is_program = not _may_be_from_browser(headers)
        if target is None:
            return is_program  # A gate that needs the host explains the mistake.
        is_private = _is_private_name(target.hostname)
        if is_on_loopback:
            return is_private and is_program
        return is_private or is_program or self.has_logins

    def allows_origin(self, origin: str | None, host: str | None) -> bool:
        """Return whether a page from `origin` may send a request to `host`."""
        if origin is None or origin == host:  # Some WebSocket libraries omit the scheme, which a browser never does.
            return True
        page = parse_origin(origin)
        if page is None:
            return False
        if page in self.listed_origins or (self.allows_local_pages and _is_this_machine(page.hostname)):
            return True
        # Assume the page's scheme, because a proxy in front may have ended the TLS connection.
        target = parse_origin(f"{page.scheme}://{host or ''}")
        if target is None:
            return False
        if self.allows_local_pages and page.hostname == target.hostname:
            return True
        is_same_machine = page.hostname == target.hostname or (
            page.hostname == "localhost" and is_loopback(target.hostname)
        )
        return page == target or (is_same_machine and page.port in self.web_interface_ports)


def read_handshake_headers(request: Request) -> dict[str, str]:
    """Return the headers of a WebSocket handshake by their names in lowercase, with repeated ones joined."""
    return {name: ", ".join(request.headers.get_all(name)) for name in request.headers}


def is_from_browser(headers: Mapping[str, str]) -> bool:
    """Return whether a web browser has sent a request with these headers."""
    # Without TLS, a browser's GET may have neither of the first two headers. Every browser's name mentions Gecko,
    # whereas tools such as PowerShell only borrow the word Mozilla.
    return "sec-fetch-site" in headers or "origin" in headers or "Gecko" in headers.get("user-agent", "")


def _may_be_from_browser(headers: Mapping[str, str]) -> bool:
    """Return whether a browser may have sent a request, also if its page has tried to pass for a program."""
    if "sec-fetch-site" in headers or "Gecko" in headers.get("user-agent", ""):
        return True
    if "sec-fetch-mode" in headers:  # Only Node.js sends this header without the other, and no page can set it.
        return False
    # In Firefox, a page can replace User-Agent, but cannot remove Accept-Language. WebSocket libraries send an Origin.
    return "accept-language" in headers or ("origin" in headers and "upgrade" not in headers)


@lru_cache(maxsize=64)
def _is_fixed_address(hostname: str) -> bool:
    """Return whether no name server decides where a host is."""
    try:
        ip_address(hostname)
    except ValueError:
        return is_loopback(hostname)
    return True


def _is_this_machine(hostname: str) -> bool:
    # Simple web servers print the wildcard address as theirs.
    return is_loopback(hostname) or hostname in {"0.0.0.0", "::", socket.gethostname().lower()}  # noqa: S104


def _cut_off_path(url: str) -> str:
    return "/".join(url.split("/")[:3])


def _is_private_name(hostname: str) -> bool:
    return "." not in hostname or hostname.endswith(_PRIVATE_DOMAINS)


def create_origin_policy(config: Config, *, has_authorize_function: bool = False) -> OriginPolicy | None:
    """Create the policy that the settings specify, or return None if every origin is allowed.

    `has_authorize_function` says that the application in which the broker is mounted logs the clients in.
    """
    has_logins = config.security.enabled or has_authorize_function
    entries = set(config.http.allowed_origins)
    if AUTOMATIC_ORIGINS in entries:
        entries.add(ANY_ORIGIN if has_logins else LOCAL_ORIGINS)
    if ANY_ORIGIN in entries:
        return None
    origins = frozenset(filter(None, map(parse_origin, entries)))
    own_urls = config.stream.url, config.journal.url, config.relay.streams_at, config.relay.links_at
    own_origins = (parse_origin(_cut_off_path(url)) for url in own_urls)
    hostnames = {origin.hostname for origin in (*origins, *own_origins) if origin is not None}
    hostnames |= {section.host.lower() for section in (config.http, config.websocket, config.stream, config.tls)}
    hostnames.add(socket.gethostname().lower())
    return OriginPolicy(origins, LOCAL_ORIGINS in entries, frozenset(hostnames), has_logins)


def create_cookie_policy(config: Config) -> OriginPolicy:
    """Create the policy for a browser's logins and registrations, which only own and listed origins pass."""
    origins = frozenset(filter(None, map(parse_origin, config.http.allowed_origins)))
    return OriginPolicy(origins, allows_local_pages=False, known_hostnames=frozenset())
