"""Who asks, and by which URL, where a proxy stands between: as it says in Forwarded (RFC 7239) or X-Forwarded-*.

X-Forwarded-Prefix is the path below which the proxy has the broker, and which it takes away.

Anybody can send these headers, so only those of trusted addresses are read, from the last hop on: what stands before the
first one that is not trusted is what a stranger says.
"""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Iterable
from typing import Any

from .prepared import Answering
from .router import Router

_QUOTED = r'"(?:[^"\\]|\\.)*"'
_HOPS = re.compile(rf'(?:[^,"]|{_QUOTED})+')
_PAIR = re.compile(rf'\s*([A-Za-z]+)=({_QUOTED}|[^;,"\s]+)\s*(?:;|$)')
_PREFIX = re.compile(r"(?:/[A-Za-z0-9._~-]+)+")
_SCHEMES = frozenset({"http", "https"})


class Forwarded:
    """An ASGI application that tells the one behind it who the client is."""

    def __init__(self, application: Router, trusted: Iterable[str]) -> None:
        """`trusted` are addresses and networks."""
        self._application = application
        self._trusted = [ipaddress.ip_network(each, strict=False) for each in trusted]

    async def __call__(self, scope: dict[str, Any], receive: Any, send: Any) -> None:
        """One request."""
        client = scope.get("client")
        if client is not None and self._trusts(client[0]):
            self._read(scope)
        await self._application(scope, receive, send)

    def prepared(self, scope: Any) -> Answering | None:
        """See `Quick`.  Such answers do not depend on the URL that the proxy was asked by."""
        answer = self._application.prepared(scope)
        if answer is None:
            return None
        said = {"headers": scope["headers"]}
        self._read(said)
        if "client" not in said:
            return answer
        behind = said["client"][0]
        return lambda body, address, waiting: answer(
            body, behind if address is not None and self._trusts(address) else address, waiting
        )

    def _trusts(self, address: str) -> bool:
        try:
            found = ipaddress.ip_address(address)
        except ValueError:
            return False
        return any(found in network for network in self._trusted)

    def _read(self, scope: dict[str, Any]) -> None:
        headers = scope["headers"]
        prefix = _joined(headers, b"x-forwarded-prefix").strip().rstrip("/")
        if _PREFIX.fullmatch(prefix) is not None:
            scope["root_path"] = prefix
        hops = _hops(_joined(headers, b"forwarded")) or _older_hops(headers)
        for hop in reversed(hops):
            if hop.get("proto", "").lower() in _SCHEMES:
                scope["scheme"] = hop["proto"].lower()
            if host := hop.get("host"):
                scope["headers"] = [
                    *((name, value) for name, value in scope["headers"] if name != b"host"),
                    (b"host", host.encode("latin-1", "replace")),
                ]
            address = _address(hop.get("for", ""))
            if address is None:
                return
            scope["client"] = (address, 0)
            if not self._trusts(address):
                return


def _joined(headers: Iterable[tuple[bytes, bytes]], name: bytes) -> str:
    return ",".join(value.decode("latin-1") for key, value in headers if key == name)


def _hops(header: str) -> list[dict[str, str]]:
    return [
        {name.lower(): value.strip('"') for name, value in _PAIR.findall(hop)}
        for hop in _HOPS.findall(header)
    ]


def _older_hops(headers: Iterable[tuple[bytes, bytes]]) -> list[dict[str, str]]:
    """The first proxy says by which URL it was asked, and each adds who asked it."""
    headers = list(headers)
    clients = [part.strip() for part in _joined(headers, b"x-forwarded-for").split(",")]
    hops = [{"for": client} for client in clients]
    for name, header in (("proto", b"x-forwarded-proto"), ("host", b"x-forwarded-host")):
        said = _joined(headers, header).rpartition(",")[2].strip()
        if said:
            hops[-1][name] = said
    return hops


def _address(node: str) -> str | None:
    """The address of a node, which may have a port, and brackets around IPv6; None where it hides, or is none."""
    address = node.partition("]")[0].removeprefix("[") if node.startswith("[") else node
    if address.count(":") == 1:
        address = address.partition(":")[0]
    try:
        return str(ipaddress.ip_address(address))
    except ValueError:
        return None
