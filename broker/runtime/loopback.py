"""Recognize the names and addresses that are reachable only from this machine."""

from __future__ import annotations

from functools import lru_cache
from ipaddress import ip_address


@lru_cache(maxsize=256)
def is_loopback(host: str) -> bool:
    """Return whether `host` is a loopback address, or a name that is reserved for one (RFC 6761, 6.3)."""
    try:
        return ip_address(host.removeprefix("::ffff:")).is_loopback
    except ValueError:
        return host == "localhost" or host.endswith(".localhost")
