"""Bundles: several updates in one HTTP request, which are applied in order as if each had come alone.

::

    request    {"updates": [{"update":.., "idempotency-key"?, "using-graph-uri"?, "using-named-graph-uri"?}, ...]}
               a call of a named update has "run" and "values" in place of "update" (`named_updates.py`)
    response   {"outcomes": [the body of the response to each update, ...]}

The broker stops after the first update that fails, so there can be fewer outcomes than updates. This is what makes a
lost response harmless: an error leaves no receipt, but nothing overtakes an update until its client has seen the error.
A retry whose numbered key is out of order has therefore been applied.
"""

from __future__ import annotations

import json
from collections.abc import Iterable
from typing import Any, TypeAlias

from triplewire.broker.errors import MalformedRequest, UnsupportedMediaType
from triplewire.broker.model import Update

from .depth import parse_untrusted_json
from .named_updates import encode_operation

BUNDLE_MEDIA_TYPE = "application/json"
MAX_BUNDLE_UPDATES = 50
MAX_BUNDLE_BYTES = 1024 * 1024
_NO_BUNDLE_MESSAGE = 'an update is posted as application/sparql-update; JSON must be a bundle, {"updates": [...]}'

FormFields: TypeAlias = tuple[tuple[str, str], ...]


def encode_bundle(updates: Iterable[Update]) -> bytes:
    """Encode updates with their keys and graphs as the body of a request."""
    entries = list(map(_encode_entry, updates))
    return json.dumps({"updates": entries}, ensure_ascii=False, separators=(",", ":")).encode()


def _encode_entry(update: Update) -> dict[str, Any]:
    entry: dict[str, Any] = {**encode_operation(update), "idempotency-key": update.idempotency_key}
    # Omit empty arrays, because the broker checks the nesting depth of a body that has many brackets.
    if update.using_graphs:
        entry["using-graph-uri"] = update.using_graphs
    if update.using_named_graphs:
        entry["using-named-graph-uri"] = update.using_named_graphs
    return entry


def decode_bundle(text: str) -> list[FormFields]:
    """Return each update of a bundle as the fields of a form.

    Raises:
        RequestError: The text is not a bundle, or has too many updates.
    """
    try:
        document = parse_untrusted_json(text)
    except ValueError as error:
        raise UnsupportedMediaType(f"{_NO_BUNDLE_MESSAGE}: {error}") from error
    if not isinstance(document, dict) or "updates" not in document:
        raise UnsupportedMediaType(_NO_BUNDLE_MESSAGE)
    entries = document["updates"]
    if not isinstance(entries, list) or not 0 < len(entries) <= MAX_BUNDLE_UPDATES:
        raise MalformedRequest(f"the updates of a bundle must be an array of 1 to {MAX_BUNDLE_UPDATES} objects")
    return [_decode_fields(entry) for entry in entries]


def _decode_fields(entry: Any) -> FormFields:
    if not isinstance(entry, dict):
        raise MalformedRequest("each update of a bundle must be an object with the member update")
    fields = []
    for name, values in entry.items():
        for value in values if isinstance(values, list) else [values]:
            if not _is_unicode_text(value):
                raise MalformedRequest(f"{name!r:.40} in a bundle must be a Unicode string, or an array of them")
            fields.append((name, value))
    return tuple(fields)


def _is_unicode_text(value: Any) -> bool:
    try:
        str.encode(value)
    except (TypeError, UnicodeEncodeError):  # JSON can spell a lone surrogate
        return False
    return True


def encode_outcomes(response_bodies: Iterable[bytes]) -> bytes:
    """Join the JSON responses to single updates into the response to their bundle."""
    return b'{"outcomes": [%b]}' % b", ".join(response_bodies)
