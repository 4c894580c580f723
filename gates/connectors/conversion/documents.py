"""Parses the body of a message as JSON, within the input's limits.

A parsed value takes up to 200 bytes, although two bytes can spell it. So the size of a body does not bound the memory
well, and the values are counted too, before any is built.

The pages of a feed form one body, as a JSON text sequence (RFC 7464). A single page is the body by itself.
"""

from __future__ import annotations

import json
from collections.abc import Sequence
from decimal import Decimal
from typing import Any

from triplewire.broker.config.connector_kinds import FEED
from triplewire.broker.config.connectors import InputConfig
from triplewire.broker.errors import MalformedRequest, RequestTooLarge

_RECORD_SEPARATOR = b"\x1e"
_MAX_DECIMAL_EXPONENT = 400  # beyond any double; writing out 1e999999999 would take a gigabyte
_DEFAULT_MAX_VALUES = 2**20
_DOCUMENT_BYTES_PER_VALUE = 16  # a `document_bytes` above its default allows more values


def join_pages(pages: Sequence[bytes]) -> bytes:
    """Return the body of the message that has the pages of a feed."""
    return pages[0] if len(pages) == 1 else b"".join(_RECORD_SEPARATOR + page + b"\n" for page in pages)


def check_size(body: bytes, config: InputConfig) -> None:
    """Raise `RequestTooLarge` if a body exceeds `document_bytes`."""
    if len(body) > config.document_bytes:
        raise RequestTooLarge(f"the message is over {config.document_bytes} bytes (document_bytes)")


def parse_pages(body: bytes, config: InputConfig) -> tuple[list[Any], str]:
    """Return the JSON document of each page of a body, and a hint for the error if a value turns out to be missing.

    A single page that is not JSON gives the document None, because its values may have defaults.

    Raises:
        RequestTooLarge: The body has too many values.
        MalformedRequest: One of several pages is not JSON.
    """
    if len(body) > _DEFAULT_MAX_VALUES:
        _check_value_count(body, config)
    if not body.startswith(_RECORD_SEPARATOR) or config.kind is not FEED:
        document, hint = _parse_json(body)
        return [document], hint
    documents = []
    for number, page in enumerate(body.split(_RECORD_SEPARATOR)[1:], start=1):
        document, hint = _parse_json(page)
        if hint:
            raise MalformedRequest(f"page {number} has no elements{hint}")
        documents.append(document)
    return documents, ""


def _check_value_count(body: bytes, config: InputConfig) -> None:
    count = sum(map(body.count, (b",", b"[", b"{", _RECORD_SEPARATOR)))  # too high if strings have these characters
    if count > max(_DEFAULT_MAX_VALUES, config.document_bytes // _DOCUMENT_BYTES_PER_VALUE):
        raise RequestTooLarge(
            f"the message has about {count} JSON values, which needs document_bytes = "
            f"{count * _DOCUMENT_BYTES_PER_VALUE} or more"
        )


def _parse_json(body: bytes) -> tuple[Any, str]:
    try:
        # Unlike `text_files.detect_encoding`, this also recognizes UTF-32 without a byte order mark.
        document = _JSON_DECODER.decode(body.decode(json.detect_encoding(body), "surrogatepass"))
    except (ValueError, RecursionError) as error:
        return None, f" (the message is not JSON: {error})"
    return document, "" if isinstance(document, dict | list) else " (the message is JSON, but not an object)"


def parse_decimal(text: str) -> Decimal:
    """Convert a JSON number without rounding it. Raise ValueError if its exponent is absurd."""
    try:
        number = Decimal(text)
    except ArithmeticError:
        number = None
    if number is None or abs(number.adjusted()) > _MAX_DECIMAL_EXPONENT:
        raise ValueError(f"the number {text:.50} is out of range")
    return number


_JSON_DECODER = json.JSONDecoder(parse_float=parse_decimal)  # `json.loads` would build one for each message
