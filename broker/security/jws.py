"""Strict parsing and signature verification of a JSON Web Token in compact serialization (RFC 7515, 7.1).

Everything in a token is untrusted until `verify` has returned. The header selects neither the key nor the algorithm:
`jwk`, `jku`, `x5u` and `x5c` are ignored, and the caller passes both.
"""

from __future__ import annotations

import json
import re
from dataclasses import dataclass, field
from typing import Any, NoReturn

from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PublicKey
from jwt import InvalidKeyError, InvalidSignatureError, Key, PyJWTError
from jwt.api_jws import PyJWS
from jwt.utils import base64url_decode

from triplewire.broker.errors import Unauthorized

from .keys import PublicKey

MAX_TOKEN_CHARS = 32 * 1024  # the 200 group IDs that Entra ID may send take about 12,000
_MAX_QUOTED_CHARS = 200
_NOT_ALLOWED_IN_CHALLENGE = re.compile(r"[^\x20\x21\x23-\x5b\x5d-\x7e]")  # RFC 6750, 3
_COMPACT_JWS_PATTERN = re.compile(r"([A-Za-z0-9_-]+)\.([A-Za-z0-9_-]+)\.[A-Za-z0-9_-]+")
# RFC 9068, 2.1 specifies at+jwt. Many providers write JWT, or omit the type.
ACCESS_TOKEN_TYPES = frozenset({"at+jwt", "application/at+jwt"})
_JWS_VERIFIER = PyJWS(options={"verify_signature": True, "enforce_minimum_key_length": True})


def invalid_token_error(description: str) -> Unauthorized:
    """Build the error for an invalid token (RFC 6750, 3.1).

    `description` must not contain any part of the token, except from `quote_public_value`.
    """
    return _unauthorized(description, "invalid_grant")


def unknown_issuer_error(issuer: object) -> Unauthorized:
    """Build the error for a token whose claim `iss` names neither this broker nor its identity provider."""
    return invalid_token_error(
        f"the token is from a different issuer ({quote_public_value(issuer)}); "
        "an identity provider's issuer must equal security.provider exactly"
    )


def quote_public_value(value: object) -> str:
    """Format an untrusted value that is no secret, such as a token's issuer, as one short line for an error."""
    values = value if isinstance(value, list | tuple) else [value]
    text = ", ".join(repr(part) for part in values if isinstance(part, str)) or "none"
    return text if len(text) <= _MAX_QUOTED_CHARS else f"{text[:_MAX_QUOTED_CHARS]}..."


def malformed_token_error(description: str) -> Unauthorized:
    """Build the error for a string that is not a token at all, for which SEPA uses a different error code."""
    return _unauthorized(description, "invalid_request")


def _unauthorized(description: str, code: str) -> Unauthorized:
    header_text = _NOT_ALLOWED_IN_CHALLENGE.sub("?", description)
    challenge = f'Bearer error="invalid_token", error_description="{header_text}"'
    return Unauthorized(description, code=code, www_authenticate_challenge=challenge)


@dataclass(frozen=True, slots=True)
class Jws:
    """A parsed JSON Web Token. Its header and claims are untrusted until `verify` has returned."""

    token: str = field(repr=False)
    header: dict[str, Any] = field(repr=False)
    claims: dict[str, Any] = field(repr=False)

    @classmethod
    def parse(cls, token: str) -> Jws:
        """Parse a token without verifying its signature.

        Raises:
            Unauthorized: The token is too long or malformed (`invalid_request`), or has critical extensions.
        """
        if len(token) > MAX_TOKEN_CHARS:
            raise malformed_token_error(f"the token has more than {MAX_TOKEN_CHARS} characters")
        if (parts := _COMPACT_JWS_PATTERN.fullmatch(token)) is None:
            raise malformed_token_error("the token is not a signed JSON Web Token")
        jws = cls(token, _decode_json_object(parts[1], "header"), _decode_json_object(parts[2], "payload"))
        if not isinstance(jws.header.get("alg"), str) or not isinstance(jws.header.get("kid", ""), str):
            raise malformed_token_error("the token's header needs alg, and alg and kid must be strings")
        # RFC 7515, 4.1.11: unsupported critical extensions must be rejected, and none are supported.
        if "crit" in jws.header:
            raise invalid_token_error("the token's header has critical extensions")
        return jws

    @property
    def algorithm(self) -> str:
        """The signature algorithm that the token's header names."""
        return str(self.header["alg"])

    @property
    def kid(self) -> str | None:
        """The key ID in the token's header, to be used only for a lookup among known keys."""
        return self.header.get("kid")

    def verify(self, key: PublicKey | Ed25519PublicKey, algorithm: str) -> None:
        """Verify the token's signature with `key`.

        Raises:
            Unauthorized: The header names an algorithm other than `algorithm`, the key is too weak or of another
                type, or the signature is wrong.
        """
        if self.algorithm != algorithm:
            raise invalid_token_error("the token's alg does not match the algorithm of its signing key")
        try:
            _JWS_VERIFIER.decode(self.token, Key.load(key, algorithm), algorithms=[algorithm])
        except InvalidSignatureError as error:
            raise invalid_token_error("the token's signature is wrong") from error
        except InvalidKeyError as error:  # its message is about the key alone
            raise invalid_token_error(f"the key of the token's signature is refused: {error}") from error
        except PyJWTError as error:
            raise invalid_token_error("the token's header or signature is malformed") from error


def _decode_json_object(segment: str, name: str) -> dict[str, Any]:
    try:
        document = json.loads(
            base64url_decode(segment).decode("utf-8"),
            object_pairs_hook=_reject_duplicate_members,
            parse_constant=_reject_json_constant,
        )
    except (ValueError, RecursionError):
        # Drop the cause, because the JSON decoder's error contains the token's text.
        raise malformed_token_error(f"the token's {name} is not JSON, or has a member twice") from None
    if not isinstance(document, dict):
        raise malformed_token_error(f"the token's {name} is not a JSON object")
    return document


def _reject_duplicate_members(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    # RFC 7519, 4 leaves open which of two equal names counts, so a verifier and a consumer could disagree.
    members = dict(pairs)
    if len(members) != len(pairs):
        raise ValueError("duplicate member")
    return members


def _reject_json_constant(constant: str) -> NoReturn:
    raise ValueError(f"{constant} is not valid JSON")
