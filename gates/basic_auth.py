"""Parsing of a client's name and secret in an Authorization header (RFC 7617)."""

from __future__ import annotations

import base64
import binascii
from typing import TYPE_CHECKING
from urllib.parse import unquote_plus

from triplewire.broker.errors import Unauthorized

if TYPE_CHECKING:
    from triplewire.broker.security.passwords import Credentials

BASIC_CHALLENGE = 'Basic realm="triplewire", charset="UTF-8"'


def is_basic_auth(header: str | None) -> bool:
    """Return whether an Authorization header uses the Basic scheme."""
    return header is not None and header.partition(" ")[0].lower() == "basic"


def parse_basic_credentials(header: str | None) -> Credentials:
    """Return the possible interpretations of an Authorization header as pairs of client_id and secret.

    The first splits at the last colon without decoding, as SEPA's clients require. The second, if it differs, is
    also percent-decoded (RFC 6749, 2.3.1).

    Raises:
        Unauthorized: The credentials are missing (unauthorized_client), are not base64 (invalid_request), or
            have no colon (invalid_client).
    """
    if header is None or not is_basic_auth(header):
        raise _unauthorized_error(
            "the Authorization header must be Basic, of client_id:client_secret", "unauthorized_client"
        )
    encoded = header[len("basic") :].strip()
    try:
        text = base64.b64decode(encoded, validate=True).decode("utf-8")
    except (binascii.Error, ValueError) as error:
        raise _unauthorized_error("the credentials are not UTF-8 in base64", "invalid_request") from error
    client_id, colon, secret = text.rpartition(":")
    if not colon:
        raise _unauthorized_error("the credentials have no colon between client_id and secret", "invalid_client")
    candidates = [(client_id, secret)]
    if "%" in text or "+" in text:
        candidates.append((unquote_plus(client_id), unquote_plus(secret)))
    return candidates


def invalid_client_error() -> Unauthorized:
    """Return the `invalid_client` error of RFC 6749, which is the same for an unknown client and a wrong secret."""
    return _unauthorized_error("the client ID or secret is wrong", "invalid_client")


def _unauthorized_error(description: str, code: str) -> Unauthorized:
    return Unauthorized(description, code=code, www_authenticate_challenge=BASIC_CHALLENGE)
