"""The name, groups and scopes in an identity provider's token, in the various forms in which providers write them."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from triplewire.broker.rights import Scope

from .claims import parse_scopes
from .jws import invalid_token_error

_DEFAULT_NAME_CLAIMS = "client_id, azp, sub"  # RFC 9068, 2.2; OpenID Connect Core, 2
_SCOPE_CLAIMS = ("scope", "scp")  # RFC 8693, 4.2; some providers use scp
_UNVERIFIED_NAME_PREFIX = "unverified:"


def extract_name(claims: Mapping[str, Any], alternatives: str) -> str:
    """Return the user's name from the first claim of the comma-separated `alternatives` that has a value.

    Anyone can enter another person's address, so an unverified value is replaced by a name based on `sub`. The next
    alternative would not do: it usually names the application, which all its users share.

    Raises:
        Unauthorized: The token has no usable name.
    """
    alternatives = alternatives or _DEFAULT_NAME_CLAIMS
    for claim in map(str.strip, alternatives.split(",")):
        name = _find_claim(claims, claim)
        if name is None or name == "":
            continue
        if not isinstance(name, str):
            raise invalid_token_error(f"the token's claim {claim} must be a string")
        if not _is_marked_unverified(claims, claim):
            return name
        if isinstance(subject := claims.get("sub"), str) and subject:
            return _UNVERIFIED_NAME_PREFIX + subject
        raise invalid_token_error(f"the token's claim {claim} is not verified, and the token has no sub")
    raise invalid_token_error(
        f"the token lacks the claim that names the client ({alternatives}); see security.provider_client_claim"
    )


def extract_strings(claims: Mapping[str, Any], claim: str) -> tuple[str, ...]:
    """Return the groups or scopes in `claim`, or raise `Unauthorized` if the claim has the wrong type."""
    value = _find_claim(claims, claim)
    if value is None or value == "":
        return ()
    if isinstance(value, str):
        # Only scopes are separated by spaces (RFC 6749, 3.3). The name of a group can contain spaces.
        return tuple(value.split()) if claim in _SCOPE_CLAIMS else (value,)
    if isinstance(value, list) and all(isinstance(part, str) for part in value):
        return tuple(value)
    if isinstance(value, dict) and claim not in _SCOPE_CLAIMS:  # as in ZITADEL's roles
        return tuple(name for name, member in value.items() if member not in (None, False))
    raise invalid_token_error(f"the token's claim {claim} must be a string or a list of strings")


def is_claim_withheld(claims: Mapping[str, Any], claim: str) -> bool:
    """Return whether the token only refers to `claim` (OpenID Connect Core, 5.6.2).

    Entra ID does this for a person with more than 200 groups.
    """
    references = claims.get("_claim_names")
    return claim not in claims and isinstance(references, dict) and claim in references


def extract_scopes(claims: Mapping[str, Any]) -> frozenset[Scope] | None:
    """Return the scopes in a token that this broker defines, or None if there are none.

    With None, the permissions file alone decides what the client may do.
    """
    return parse_scopes(" ".join(name for claim in _SCOPE_CLAIMS for name in extract_strings(claims, claim))) or None


def _is_marked_unverified(claims: Mapping[str, Any], claim: str) -> bool:
    # OpenID Connect Core, 5.1 defines email_verified and phone_number_verified. Some providers write them as strings.
    mark = _find_claim(claims, f"{claim}_verified")
    return mark is not None and str(mark).lower() != "true"


def _find_claim(claims: Mapping[str, Any], name: str) -> Any:
    """Return the claim `name`, or else the nested claim at a dotted path such as `realm_access.roles`, or None."""
    if name in claims:
        return claims[name]
    value: Any = claims
    for part in name.split("."):
        if not isinstance(value, dict):
            return None
        value = value.get(part)
    return value
