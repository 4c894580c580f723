"""Parsing of the bearer token in an Authorization header (RFC 6750, 2.1).

Each port decides where it looks for a token: see `gates/http/request.py` and `gates/stream/requests.py`.
"""

from __future__ import annotations

import re

from triplewire.broker.errors import Unauthorized

_BEARER_TOKEN_PATTERN = re.compile(r"[A-Za-z0-9._~+/-]+=*")


def parse_bearer_token(header: str | None) -> str | None:
    """Return the bearer token in an Authorization header, or None if the header is absent or uses another scheme.

    Raises:
        Unauthorized: The scheme is Bearer, but is not followed by exactly one valid token.
    """
    scheme, _, token = (header or "").strip().partition(" ")
    if scheme.lower() != "bearer":
        return None
    token = token.strip()
    if _BEARER_TOKEN_PATTERN.fullmatch(token) is None:
        raise Unauthorized(
            "the Authorization header must be Bearer and one token",
            code="invalid_request",
            www_authenticate_challenge='Bearer error="invalid_request"',
        )
    return token
