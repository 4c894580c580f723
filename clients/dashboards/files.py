"""Dashboards as JSON, read and written as the web interface does in `dashboards/dashboard_format.js`."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from typing import Any, NoReturn

from triplewire.broker.runtime.text_files import decode_text, explain_syntax_error

from .check import SCHEMA, CheckResult, Dashboard, check_dashboard

MAX_BYTES: int = SCHEMA["maxBytes"]
TOO_LARGE = f"it is larger than {MAX_BYTES // 2**20} MB"
_MAX_EXACT_INTEGER = 2**53
_STRING_OR_BRACE_PATTERN = re.compile(r'("[^"\\]*(?:\\.[^"\\]*)*")(\s*:)?|[{}]')


def check_file(content: bytes) -> CheckResult:
    """Check the bytes of a dashboard's file."""
    if len(content) > MAX_BYTES:
        return CheckResult(errors=[TOO_LARGE])
    try:
        text = decode_text(content, may_be_windows_1252=True)
        result = check_dashboard(parse_json(text))
    except ValueError as error:
        return CheckResult(errors=[str(error)])
    result.warnings += _find_repeated_keys(text)
    return result


def format_file(dashboard: Dashboard) -> str:
    """Return the text of a checked dashboard's file, exactly as the web interface exports it."""
    return f"{encode_json(dashboard, indent=2)}\n"


def encode_json(value: object, indent: int | None = None) -> str:
    """Encode a value as JSON, with escapes only for control characters and lone surrogates."""
    text = json.dumps(value, ensure_ascii=False, indent=indent, separators=(",", ": " if indent else ":"))
    return text.encode(errors="backslashreplace").decode()


def parse_json(text: str) -> Any:
    """Parse JSON as JavaScript does, where 4.0 and 4 are the same number.

    Raises:
        ValueError: The text is not JSON.
    """
    try:
        return json.loads(text, parse_int=_parse_number, parse_float=_parse_number, parse_constant=_reject_constant)
    except json.JSONDecodeError as error:
        raise ValueError(f"this is not JSON: {error}{explain_syntax_error(text, error.lineno, error.colno)}") from None
    except RecursionError:
        raise ValueError("it is nested too deeply") from None


def _parse_number(text: str) -> float:
    number = float(text)
    if abs(number) == float("inf"):  # it could not be written as JSON again
        raise ValueError("it has a number that is too large")
    return int(number) if number.is_integer() and abs(number) <= _MAX_EXACT_INTEGER else number


def _reject_constant(name: str) -> NoReturn:
    raise ValueError(f"this is not JSON: it has the value {name}")


def _find_repeated_keys(text: str) -> Iterator[str]:
    """Yield a warning for each key that an object repeats, in the order of the text, which must be valid JSON."""
    open_objects: list[set[str]] = []
    for match in _STRING_OR_BRACE_PATTERN.finditer(text):
        if match[0] == "{":
            open_objects.append(set())
        elif match[0] == "}":
            open_objects.pop()
        elif match[2]:
            key = json.loads(match[1])
            if key in open_objects[-1]:
                yield f"an object repeats the key {match[1]}, and only the last value counts"
            open_objects[-1].add(key)
