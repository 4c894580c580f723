"""The syntax of web origins (RFC 6454), as in the Origin header and the setting `http.allowed_origins`."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable
from functools import lru_cache
from typing import NamedTuple

from triplewire.broker.errors import ConfigError

ANY_ORIGIN = "*"
LOCAL_ORIGINS = "local"
AUTOMATIC_ORIGINS = "auto"  # any origin if clients log in, and otherwise the local ones

_ORIGIN_PATTERN = re.compile(r"([a-z][a-z0-9+.-]*)://([a-z0-9._-]+|\[[0-9a-f:.]+\])(?::([0-9]{1,5}))?/?")
_DEFAULT_PORTS = {"http": 80, "https": 443}


class WebOrigin(NamedTuple):
    """The scheme, host and port of a web page, in lowercase and with the default port filled in."""

    scheme: str
    hostname: str
    port: int | None


@lru_cache(maxsize=64)
def parse_origin(text: str) -> WebOrigin | None:
    """Parse `scheme://host[:port]`. Return None for anything else, including the origin `null`."""
    match = _ORIGIN_PATTERN.fullmatch(text.strip().lower())
    if match is None:
        return None
    scheme, host, port = match.groups()
    return WebOrigin(scheme, host.strip("[]"), int(port) if port else _DEFAULT_PORTS.get(scheme))


def is_explicit_choice(entries: Collection[str]) -> bool:
    """Return whether `http.allowed_origins` has only pages that the operator has chosen."""
    return ANY_ORIGIN not in entries and AUTOMATIC_ORIGINS not in entries


def check_allowed_origins(entries: Iterable[str]) -> None:
    """Raise `ConfigError` if an entry of `http.allowed_origins` is neither an origin nor a keyword."""
    for entry in entries:
        if entry not in {ANY_ORIGIN, LOCAL_ORIGINS, AUTOMATIC_ORIGINS} and parse_origin(entry) is None:
            raise ConfigError(
                f'http.allowed_origins takes "{AUTOMATIC_ORIGINS}", "{LOCAL_ORIGINS}", "{ANY_ORIGIN}" and origins '
                f'such as "https://example.org:8443", without a path or wildcard, not {entry!r:.200}'
            )
