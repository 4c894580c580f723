"""The `Idempotency-Key` header (draft-ietf-httpapi-idempotency-key-header) of updates and Graph Store writes.

A key belongs to the user who sent it (`broker/model/key_owners.py`). A *fingerprint* of the request tells a retry from
a different request under the same key.
"""

from __future__ import annotations

import hashlib
import re
from collections.abc import Iterable
from dataclasses import replace
from typing import TypeVar

from triplewire.broker.errors import MalformedRequest
from triplewire.broker.model import GraphStoreWrite, Update
from triplewire.broker.rights import Access
from triplewire.broker.security.anonymous import ANONYMOUS_SENDER_ID
from triplewire.gates.http.request import HttpRequest

KEY_HEADER = "Idempotency-Key"
MAX_KEY_CHARS = 255
_MIN_ANONYMOUS_KEY_CHARS = 32  # a UUID without its hyphens
# For keys that a broker on Kafka makes itself. With a fingerprint, even a request that changes nothing gets a journal
# record, so its receipt reaches the other brokers, and is rolled back if Kafka does not confirm it.
BROKER_REQUEST_FINGERPRINT = "0" * 32

# The draft's value is an Item of RFC 8941, 3.3: a string with optional parameters, which mean nothing here.
_STRING = r'"(?>[^"\\]|\\["\\])*+"'
_PARAMETER_VALUE = rf"{_STRING}|-?[0-9]+(?:\.[0-9]+)?|[A-Za-z*][\w!#$%&'*+.^`|~:/-]*|:[A-Za-z0-9+/=]*:|\?[01]"
_STRING_ITEM = re.compile(rf"({_STRING})(?>; *[a-z*][a-z0-9_.*-]*(?:=(?:{_PARAMETER_VALUE}))?)*+", re.ASCII)
_REPEATED_STRING_ITEM = re.compile(rf"{_STRING_ITEM.pattern}[ \t]*,", re.ASCII)  # as a proxy joins header lines
_BACKSLASH_ESCAPE_PATTERN = re.compile(r"\\(.)")

_Write = TypeVar("_Write", Update, GraphStoreWrite)


def attach_idempotency_key(write: _Write, key: str, access: Access, fingerprint: str) -> _Write:
    """Return a copy of an update or graph write that carries an idempotency key and its owner.

    Raises:
        MalformedRequest: An anonymous caller's key is too short to be its own.
    """
    sender = access.key_owner
    if access.is_anonymous:
        # An address can have several callers, and a caller's retry can come from another address.
        sender = ANONYMOUS_SENDER_ID
        if len(key) < _MIN_ANONYMOUS_KEY_CHARS:
            raise MalformedRequest(
                f"without a login, the {KEY_HEADER} must have at least {_MIN_ANONYMOUS_KEY_CHARS} characters and "
                "contain a random UUID, because all such callers share their keys"
            )
    return replace(write, idempotency_key=key, sender_client_id=sender, request_digest=fingerprint)


def read_idempotency_key(request: HttpRequest) -> str | None:
    """Return the Idempotency-Key header of a request without quotes and parameters, or None if it is absent.

    A value that is not a quoted string is the key as it stands. A URL parameter can replace the header, which a
    proxy's CORS rules may not allow.

    Raises:
        MalformedRequest: There are several keys, or the key is empty, too long, or not printable ASCII.
    """
    value = request.header("idempotency-key")
    if value is None and request.scope["query_string"]:
        value = request.url_parameters().get_single("idempotency-key")
    if value is None:
        return None
    text = value.strip(" \t")
    if "," in text and (
        _REPEATED_STRING_ITEM.match(text) or sum(name == b"idempotency-key" for name, _ in request.scope["headers"]) > 1
    ):
        raise MalformedRequest(f"a request can have only one {KEY_HEADER}, not {value!r:.100}")
    return parse_idempotency_key(value)


def parse_idempotency_key(value: str) -> str:
    """Return a key without its quotes and parameters. Raise `MalformedRequest` if the key is invalid."""
    text = value.strip(" \t")
    if item := _STRING_ITEM.fullmatch(text):
        text = _BACKSLASH_ESCAPE_PATTERN.sub(r"\1", item[1][1:-1])
    if not (0 < len(text) <= MAX_KEY_CHARS and text.isascii() and text.isprintable()):
        raise MalformedRequest(
            f"the {KEY_HEADER} must have 1 to {MAX_KEY_CHARS} printable ASCII characters, as a UUID has, "
            f"not {value!r:.100}"
        )
    return text


def compute_request_fingerprint(parts: Iterable[str | bytes]) -> str:
    """Hash the values that determine a request's effect, to tell a retry from another request with the same key."""
    digest = hashlib.blake2b(digest_size=16)
    for part in parts:
        data = part.encode(errors="surrogatepass") if isinstance(part, str) else part
        digest.update(b"%d:" % len(data))
        digest.update(data)
    return digest.hexdigest()


def fingerprint_update(update: Update) -> str:
    """Hash an update's text and graph parameters, to tell a retry from another update with the same idempotency key.

    The hash is the same for a form and for a direct POST.
    """
    graphs = (str(len(update.using_graphs)), *update.using_graphs, *update.using_named_graphs)
    return compute_request_fingerprint(("update", update.sparql, *graphs))
