"""The cookie in which a browser holds its session.

Any host of a domain can set a cookie for the whole domain, and could thereby log a visitor in under another name. With
TLS, the prefix `__Host-` prevents that (RFC 6265bis, 4.1.3.2), and requires the path `/`. Without TLS, the broker
ignores the cookie if a request has two of that name. The cookie then has no Path attribute, so a browser sends it only
below the folder of the URL that set it (RFC 6265, 5.1.4), which also works behind a proxy that adds a prefix.

The ports of a host share their cookies (RFC 6265, 8.5), and so do brokers below different paths. The name therefore
depends on the origin and on the broker's session key.
"""

from __future__ import annotations

import hmac
from dataclasses import dataclass

from fastapi import Request, Response

from triplewire.broker.rights import hash_token

_NAME_PREFIX = "triplewire-session-"
_NAME_DIGITS = 8


@dataclass(frozen=True, slots=True)
class SessionCookie:
    """The name and the attributes of the cookie for one request's origin."""

    name: str
    path: str | None
    is_secure: bool

    @classmethod
    def for_request(cls, request: Request, session_key: bytes) -> SessionCookie:
        """Return the cookie for the sessions that `session_key` signs."""
        origin = request.headers.get("origin", "")
        is_secure = origin.startswith("https:") or request.scope["scheme"] == "https"  # a proxy may have ended TLS
        name = _NAME_PREFIX + hmac.digest(session_key, hash_token(origin), "sha256").hex()[:_NAME_DIGITS]
        return cls(f"__Host-{name}", "/", is_secure) if is_secure else cls(name, None, is_secure)

    def read(self, request: Request) -> str | None:
        """Return the cookie's value, or None unless the request has exactly one cookie of this name."""
        # Starlette would return the last one, and strip characters from names that a browser takes for part of them.
        pairs = (
            pair.strip(" ").partition("=") for line in request.headers.getlist("cookie") for pair in line.split(";")
        )
        values = [value for name, _, value in pairs if name == self.name]
        return values[0] if len(values) == 1 else None

    def write(self, response: Response, text: str, max_age_s: int) -> None:
        """Set the cookie in a response. A `max_age_s` of 0 deletes it."""
        response.set_cookie(
            self.name, text, max_age_s, path=self.path, secure=self.is_secure, httponly=True, samesite="strict"
        )
