"""Support for reverse proxies: the client's address and URL from Forwarded (RFC 7239) or X-Forwarded-* headers.

X-Forwarded-Prefix is the path under which the proxy serves the broker, and which the proxy strips from requests.

Any client can send these headers, so they are read only from trusted addresses. Hops are read from last to first,
and reading stops at the first untrusted address, because everything before it may be forged. A proxy usually
sets one kind of header and passes the other on as the client has sent it. So if the two name different clients, neither
is believed.
"""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Iterable, Mapping
from typing import Any

from .prepared import FastPathRequestHandler
from .router import Router

_QUOTED_STRING = r'"(?:[^"\\]|\\.)*"'
_FORWARDED_HOP_PATTERN = re.compile(rf'(?:[^,"]|{_QUOTED_STRING})+')
_FORWARDED_PARAMETER_PATTERN = re.compile(rf'\s*([A-Za-z]+)=({_QUOTED_STRING}|[^;,"\s]+)\s*(?:;|$)')
_VALID_PATH_PREFIX_PATTERN = re.compile(r"(?:/[A-Za-z0-9._~-]+)+")
_ALLOWED_URL_SCHEMES = frozenset({"http", "https"})


class TrustedProxies:
    """The proxies whose headers the broker believes, given as IP addresses or networks."""

    def __init__(self, proxies: Iterable[str] = ()) -> None:
        self._networks = [ipaddress.ip_network(proxy, strict=False) for proxy in proxies]

    def find_client_address(self, peer_address: str, headers: Mapping[str, str]) -> str:
        """Return the address of the client behind a connection's peer. The names of `headers` are in lowercase."""
        if not self.includes(peer_address):
            return peer_address
        scope: dict[str, Any] = {
            "client": (peer_address, 0),
            "headers": [(name.encode(), value.encode("latin-1", "replace")) for name, value in headers.items()],
        }
        self.apply_headers(scope)
        return str(scope["client"][0])

    def includes(self, address: str) -> bool:
        """Return whether `address` is that of a trusted proxy."""
        if not self._networks:
            return False
        try:
            ip_address = ipaddress.ip_address(address)
        except ValueError:
            return False
        return any(ip_address in network for network in self._networks)

    def apply_headers(self, scope: dict[str, Any]) -> None:
        """Replace the client, scheme, host and root path in the scope of a request that a trusted proxy has sent."""
        headers = scope["headers"]
        prefix = _join_header_values(headers, b"x-forwarded-prefix").strip().rstrip("/")
        if _VALID_PATH_PREFIX_PATTERN.fullmatch(prefix) is not None:
            scope["root_path"] = prefix
        hops = _parse_forwarded_hops(_join_header_values(headers, b"forwarded"))
        x_hops = _parse_x_forwarded_hops(headers)
        if hops and any(hop["for"] for hop in x_hops) and self._find_client(hops) != self._find_client(x_hops):
            return
        self._apply_hops(hops or x_hops, scope)

    def _find_client(self, hops: list[dict[str, str]]) -> object:
        scope: dict[str, Any] = {"headers": []}
        self._apply_hops(hops, scope)
        return scope.get("client")

    def _apply_hops(self, hops: list[dict[str, str]], scope: dict[str, Any]) -> None:
        for hop in reversed(hops):
            if hop.get("proto", "").lower() in _ALLOWED_URL_SCHEMES:
                scope["scheme"] = hop["proto"].lower()
            if host := hop.get("host"):
                scope["headers"] = [
                    *((name, value) for name, value in scope["headers"] if name != b"host"),
                    (b"host", host.encode("latin-1", "replace")),
                ]
            address = _parse_forwarded_ip_address(hop.get("for", ""))
            if address is None:
                return
            scope["client"] = (address, 0)
            if not self.includes(address):
                return


class ProxyHeadersMiddleware:
    """ASGI middleware that replaces a request's client, scheme and host with those that a trusted proxy reports."""

    def __init__(self, application: Router, trusted_proxies: Iterable[str]) -> None:
        """Wrap `application`. `trusted_proxies` are IP addresses or networks."""
        self._application = application
        self._proxies = TrustedProxies(trusted_proxies)

    async def __call__(self, scope: dict[str, Any], receive: Any, send: Any) -> None:
        """Apply the headers of a trusted proxy to the scope, then call the application."""
        client = scope.get("client")
        if client is not None and self._proxies.includes(client[0]):
            self._proxies.apply_headers(scope)
        await self._application(scope, receive, send)

    def create_fast_path_handler(self, scope: Any) -> FastPathRequestHandler | None:
        """Return the application's handler for serving a request without ASGI, or None if it has none.

        The handler is wrapped to use the client address that a trusted proxy reports.

        Only the address matters, because responses on the fast path do not depend on the request's URL.
        """
        handler = self._application.create_fast_path_handler(scope)
        if handler is None:
            return None
        forwarded_scope = {"headers": scope["headers"]}
        self._proxies.apply_headers(forwarded_scope)
        if "client" not in forwarded_scope:
            return handler
        forwarded_address = forwarded_scope["client"][0]
        return lambda body, address, *arguments: handler(
            body,
            forwarded_address if address is not None and self._proxies.includes(address) else address,
            *arguments,
        )


def _join_header_values(headers: Iterable[tuple[bytes, bytes]], name: bytes) -> str:
    return ",".join(value.decode("latin-1") for key, value in headers if key == name)


def _parse_forwarded_hops(header: str) -> list[dict[str, str]]:
    return [
        {name.lower(): value.strip('"') for name, value in _FORWARDED_PARAMETER_PATTERN.findall(hop)}
        for hop in _FORWARDED_HOP_PATTERN.findall(header)
    ]


def _parse_x_forwarded_hops(headers: Iterable[tuple[bytes, bytes]]) -> list[dict[str, str]]:
    """Convert X-Forwarded-* headers to one dict per proxy, with the keys of the Forwarded header.

    Each proxy appends its client's address, but there is only one scheme and host, which go into the last dict.
    """
    headers = list(headers)
    clients = [part.strip() for part in _join_header_values(headers, b"x-forwarded-for").split(",")]
    hops = [{"for": client} for client in clients]
    for name, header in (("proto", b"x-forwarded-proto"), ("host", b"x-forwarded-host")):
        value = _join_header_values(headers, header).rpartition(",")[2].strip()
        if value:
            hops[-1][name] = value
    return hops


def _parse_forwarded_ip_address(node: str) -> str | None:
    """Return the bare IP address in a Forwarded header's `for` value, or None if it is obfuscated or invalid.

    The port and brackets that RFC 7239 allows are removed.
    """
    address = node.partition("]")[0].removeprefix("[") if node.startswith("[") else node
    if address.count(":") == 1:
        address = address.partition(":")[0]
    try:
        return str(ipaddress.ip_address(address))
    except ValueError:
        return None
