"""Parses JSON as Spark does: long numbers keep their digits, NaN is null, and an object cannot repeat a name."""

from __future__ import annotations

import json
from collections import Counter
from typing import Any, Final, Self

from triplewire.clients.historic.references import JsonPathSegments

from .evaluation import select_json_values

_MAX_EXACT_FLOAT_CHARS: Final = 15


class WrittenNumber(float):
    """A JSON number whose `repr` is its text in the file, because a float could lose digits or the exponent."""

    __slots__ = ("_text",)
    _text: str

    def __new__(cls, text: str) -> Self:
        """Create the number from its text."""
        number = super().__new__(cls, text)
        number._text = text
        return number

    def __repr__(self) -> str:
        return self._text


class _AmbiguousObject(dict[str, Any]):
    """An object that has the member `repeated_name` more than once."""

    repeated_name = ""


def parse_json(text: str, iterator: JsonPathSegments = ()) -> Any:
    """Parse one JSON value. An object may repeat a name only outside the list whose elements `iterator` selects.

    Raises:
        json.JSONDecodeError: The text is not JSON.
        ValueError: An object repeats a name, or the value is nested too deeply.
    """
    ambiguous_objects: list[_AmbiguousObject] = []

    def build_object(members: list[tuple[str, Any]]) -> dict[str, Any]:
        if len(result := dict(members)) == len(members):
            return result
        ambiguous_objects.append(_AmbiguousObject(members))
        ((ambiguous_objects[-1].repeated_name, _),) = Counter(name for name, _ in members).most_common(1)
        return ambiguous_objects[-1]

    try:
        value = json.loads(
            text, parse_float=_parse_float, parse_constant=lambda _: None, object_pairs_hook=build_object
        )
        if ambiguous_objects:
            _check_names(select_json_values(value, iterator[: iterator.index(None)] if None in iterator else ()))
    except RecursionError:
        raise ValueError("the values are nested too deeply") from None
    return value


def _check_names(value: Any) -> None:
    if isinstance(value, _AmbiguousObject):
        raise ValueError(f"an object has the member {value.repeated_name!r:.60} twice")  # noqa: TRY004 - bad input
    for child in value.values() if isinstance(value, dict) else value if isinstance(value, list) else ():
        _check_names(child)


def _parse_float(text: str) -> float:
    is_exact = len(text) <= _MAX_EXACT_FLOAT_CHARS and "e" not in text and "E" not in text
    return float(text) if is_exact else WrittenNumber(text)
