"""Grouping of IP addresses that count as one sender for rate limits."""

from __future__ import annotations

import ipaddress
from functools import lru_cache

_IPV6_SITE_PREFIX_BITS = 64  # the prefix that an ISP assigns to one customer (RFC 6177)


@lru_cache(maxsize=4096)
def rate_limit_key(address: str) -> str:
    """Return the key under which an IP address is rate limited.

    An IPv6 address maps to its /64 prefix, which one host controls, and an IPv4-mapped address to its IPv4 address.
    """
    if ":" not in address:
        return address
    try:
        parsed = ipaddress.IPv6Address(address)
    except ValueError:
        return address
    if parsed.ipv4_mapped is not None:
        return str(parsed.ipv4_mapped)
    return str(ipaddress.IPv6Network((int(parsed), _IPV6_SITE_PREFIX_BITS), strict=False).network_address)
