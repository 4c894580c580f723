"""Validation of the JSON documents that relays and trackers exchange.

A document is a dataclass whose annotations state each field's type and bounds, and pydantic checks them. Types are
strict: `true` is not a number, and `"1"` is not an integer. Unknown fields are ignored, so that older relays understand
newer ones. Events never pass through this module; they travel in binary messages.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from functools import cache
from typing import Annotated, Any, TypeVar
from urllib.parse import urlsplit

from pydantic import AfterValidator, BeforeValidator, Field, TypeAdapter, ValidationError

from triplewire.broker.config.stream_checks import is_stream_name
from triplewire.broker.errors import ProtocolError, QueryTooComplex
from triplewire.broker.wire.depth import parse_untrusted_json

T = TypeVar("T")

_MAX_URL_CHARS = 300
_MAX_ERROR_EXCERPT_CHARS = 60
_NODE_ID_PATTERN = re.compile(r"[A-Za-z0-9_.-]{1,64}")
# Characters that need no escaping in a header, a web page or a log.
_SAFE_URL_PATTERN = re.compile(r"[A-Za-z0-9_.~!$&'()*+,;=:@%/\[\]-]+")
# pydantic describes these errors in terms of Python, but the sender wrote JSON.
_JSON_MESSAGES_BY_PYDANTIC_ERROR = {
    "dataclass_type": "expected a JSON object",
    "dict_type": "expected a JSON object",
    "list_type": "expected a JSON array",
    "tuple_type": "expected a JSON array",
}

_get_cached_type_adapter: Callable[..., TypeAdapter[Any]] = cache(TypeAdapter)


def is_node_id(name: str) -> bool:
    """Return whether `name` is a valid node ID. IDs appear in URLs, so `.` and `..` are not allowed."""
    return _NODE_ID_PATTERN.fullmatch(name) is not None and name not in {".", ".."}


def build_predicate_validator(is_valid: Callable[[Any], object], description: str) -> AfterValidator:
    """Build a validator that reports "expected `description`" for a value that fails `is_valid`."""

    def validate(value: T) -> T:
        if not is_valid(value):
            raise ValueError(f"expected {description}")
        return value

    return AfterValidator(validate)


def build_pattern_validator(pattern: str, description: str) -> AfterValidator:
    """Build a validator for strings that must match the regular expression `pattern` as a whole."""
    return build_predicate_validator(re.compile(pattern).fullmatch, description)


def build_url_validator(*schemes: str, allow_empty: bool = False) -> AfterValidator:
    """Build a validator for absolute URLs with one of `schemes`. The validator removes trailing slashes."""

    def validate(url: str) -> str:
        if (url or not allow_empty) and not _is_url(url, schemes):
            raise ValueError(f"expected a URL ({', '.join(schemes)}) with a host, and no user, query or fragment")
        return url.rstrip("/")

    return AfterValidator(validate)


def build_required_fields_validator(*names: str) -> BeforeValidator:
    """Build a validator for fields that are required in JSON although their dataclass gives them a default."""

    def validate(document: T) -> T:
        for name in names:
            if isinstance(document, dict) and name not in document:
                raise ValidationError.from_exception_data(
                    "document", [{"type": "missing", "loc": (name,), "input": document}]
                )
        return document

    return BeforeValidator(validate)


# Every JSON parser represents integers up to 2^53 - 1 exactly (RFC 8259, section 6).
NonNegativeJsonInt = Annotated[int, Field(strict=True, ge=0, le=2**53 - 1)]
ShortIdentifierStr = Annotated[
    str, build_pattern_validator(r"[A-Za-z0-9_-]{0,64}", "at most 64 letters, digits, '_', '-'")
]
NodeId = Annotated[str, build_predicate_validator(is_node_id, "a node ID of 1 to 64 letters, digits, '_', '-', '.'")]
StreamName = Annotated[
    str, build_predicate_validator(is_stream_name, "a stream name of letters, digits, '_', '-', '.'")
]


def parse_json_into_dataclass(
    document_type: type[T], body: bytes | str, *, context: object = None, **overrides: str
) -> T:
    """Parse untrusted JSON into the dataclass `document_type`.

    Args:
        document_type: Dataclass that describes the document.
        body: JSON text.
        context: Object that is passed to the fields' validators.
        overrides: Fields that do not come from `body`, such as a part of the URL.

    Raises:
        ProtocolError: The body is not JSON, is too complex, or has an invalid field. The message names the field.
    """
    try:
        document = parse_untrusted_json(body if isinstance(body, str) else body.decode())
    except QueryTooComplex as error:
        raise ProtocolError(error.description) from error
    except (ValueError, RecursionError) as error:
        raise ProtocolError(f"the body is not JSON: {error!s:.200}") from error
    if isinstance(document, dict):
        document |= overrides
    try:
        parsed: T = _get_cached_type_adapter(document_type).validate_python(document, context=context)
    except ValidationError as error:
        # Not chained, because pydantic's message quotes the document, which may contain tickets.
        raise ProtocolError(_describe_validation_error(error.errors(include_url=False)[0])) from None
    return parsed


def _describe_validation_error(error: Mapping[str, Any]) -> str:
    """Describe a pydantic error as `path: what was expected, not what was received`."""
    parts = (f"[{part}]" if isinstance(part, int) else f".{_truncate_for_error_message(part)}" for part in error["loc"])
    path = "".join(parts).removesuffix(".[key]").removeprefix(".") or "the body"
    if error["type"] == "missing":
        return f"{path}: is required"
    message = _JSON_MESSAGES_BY_PYDANTIC_ERROR.get(error["type"]) or error["msg"].removeprefix("Value error, ")
    value = error["input"]
    if isinstance(value, list | dict):
        received = f"{'an array' if isinstance(value, list) else 'an object'} of length {len(value)}"
    else:
        received = _truncate_for_error_message(repr(value))
    return f"{path}: {message[0].lower()}{message[1:]}, not {received}"


def _truncate_for_error_message(text: str) -> str:
    """Shorten untrusted text for an error message, and replace lone surrogates, which cannot be encoded."""
    text = text.encode("utf-8", "replace").decode()
    return text if len(text) <= _MAX_ERROR_EXCERPT_CHARS else f"{text[:_MAX_ERROR_EXCERPT_CHARS]}..."


def _is_url(url: str, schemes: tuple[str, ...]) -> bool:
    if len(url) > _MAX_URL_CHARS or not _SAFE_URL_PATTERN.fullmatch(url):
        return False
    try:
        parts = urlsplit(url)
        port = parts.port
    except ValueError:
        return False
    return parts.scheme in schemes and bool(parts.hostname) and "@" not in parts.netloc and port != 0
