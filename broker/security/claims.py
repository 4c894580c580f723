"""Typed access to the claims of a token (RFC 7519, 4.1; RFC 9068, 2.2). A claim of the wrong type rejects the token."""

from __future__ import annotations

import math
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from triplewire.broker.rights import Scope

from .jws import invalid_token_error
from .roles import Role

_SCOPES_BY_NAME = {scope.value: scope for scope in Scope}
GENERATION_CLAIM = "gen"  # see `ClientRegistry.get_token_generation`
SESSION_CLAIM = "sid"


@dataclass(frozen=True, slots=True)
class TokenClaims:
    """The verified claims of an access token. `issued_at` and `expires_at` are in seconds since the epoch.

    `scopes` is None if the token names none of the broker's scopes. `expires_at` includes the leeway for its issuer.
    Claims that the issuer omitted are empty, or 0 for `issued_at`. Only an invited person has a `role`. Only this
    broker's own tokens have a `generation`, unless they are from version 0.3.0 or earlier.
    """

    issuer: str
    client_id: str
    scopes: frozenset[Scope] | None
    jti: str
    issued_at: float
    expires_at: float
    groups: tuple[str, ...] = ()
    role: Role | None = None
    generation: float | None = None
    are_groups_withheld: bool = False  # the provider has left the groups out, because there are too many
    subject: str = ""
    session_id: str = ""  # of the web interface's session that has got the token


def require_string_claim(claims: Mapping[str, Any], name: str) -> str:
    """Return the claim `name`, or raise `Unauthorized` if it is not a non-empty string."""
    value = claims.get(name)
    if not isinstance(value, str) or not value:
        raise invalid_token_error(f"the token's claim {name} must be a string")
    return value


def require_time_claim(claims: Mapping[str, Any], name: str) -> float:
    """Return the claim `name`, or raise `Unauthorized` if it is not a NumericDate (RFC 7519, 2)."""
    value = claims.get(name)
    if isinstance(value, bool) or not isinstance(value, int | float) or not math.isfinite(_to_float(value)):
        raise invalid_token_error(f"the token's claim {name} must be a number of seconds")
    return float(value)


def _to_float(value: float) -> float:
    try:
        return float(value)
    except OverflowError:  # JSON integers are unbounded
        return math.inf


def validate_time_claims(claims: Mapping[str, Any], now: float, leeway: float = 0.0) -> float:
    """Validate the `exp` claim, and `nbf` and `iat` if present. Return the expiry time plus `leeway`.

    Raises:
        Unauthorized: The token has expired, is not yet valid, or has an invalid time claim.
    """
    expires = require_time_claim(claims, "exp") + leeway
    if expires <= now:  # RFC 7519, 4.1.4: expired "on or after" that time
        raise invalid_token_error("the token has expired")
    if "nbf" in claims and require_time_claim(claims, "nbf") > now + leeway:
        raise invalid_token_error("the token is not yet valid")
    if "iat" in claims and require_time_claim(claims, "iat") > now + leeway:
        raise invalid_token_error("the token was issued in the future")
    return expires


def parse_scopes(names: str) -> frozenset[Scope]:
    """Parse a space-separated scope list (RFC 6749, 3.3), ignoring scopes that the broker does not define."""
    return frozenset(_SCOPES_BY_NAME[name] for name in names.split() if name in _SCOPES_BY_NAME)
