"""Finding the line of an invalid setting in the settings file."""

from __future__ import annotations

import contextlib
import os
import re
import tomllib
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Any, NamedTuple

from triplewire.broker.errors import ConfigError, InvalidSetting
from triplewire.broker.runtime.text_files import decode_text

from .problems import ProblemCollector, list_problems
from .sources import parse_setting_override, read_settings_from_environment

_SETTING_PATTERN = re.compile(r"[^\s:]+")


class _Span(NamedTuple):
    """The lines of a setting's value, or of a section's header. A string can start a line after its key."""

    first_line: int
    first_line_of_text: int
    last_line: int


@contextlib.contextmanager
def locate_invalid_setting(path: Path | None, overrides: Iterable[str] = ()) -> Iterator[None]:
    """Add the file and the line to each problem of a `ConfigError` from the block, if the file `path` has its setting.

    A setting that the environment or one of `overrides` replaces is not blamed on the file.
    """
    try:
        yield
    except ConfigError as error:
        if path is None or not path.is_file():
            raise
        spans, overridden = _find_spans(path), _list_overridden_settings(overrides)
        problems = ProblemCollector()
        for problem in list_problems(error):
            line = _find_line(problem, spans, overridden)
            problems.add(ConfigError(f"{path}, line {line}: {problem}") if line else problem)
        if (located := problems.combine()) is error:
            raise
        raise located from error


def _find_line(error: ConfigError, spans: dict[str, _Span], overridden: set[str]) -> int | None:
    """Return the line of the setting with which the message starts, or else that of its section."""
    match = _SETTING_PATTERN.match(str(error))
    setting = error.setting if isinstance(error, InvalidSetting) else match[0] if match else ""
    if setting in overridden:
        return None
    if span := spans.get(setting):
        line_in_value = error.line_in_value if isinstance(error, InvalidSetting) else 1
        return min(span.first_line_of_text + line_in_value - 1, span.last_line)
    span = spans.get(setting.rpartition(".")[0])
    return None if span is None else span.first_line


def _find_spans(path: Path) -> dict[str, _Span]:
    """Return the lines of each setting and section, by dotted name.

    `tomllib` reports no positions, so parse each statement alone, with ever more lines until it is complete.
    """
    try:
        text = decode_text(path.read_bytes())
        tomllib.loads(text)
    except (OSError, ValueError, RecursionError):
        return {}
    spans: dict[str, _Span] = {}
    header = statement = ""
    for last_line, line in enumerate(text.split("\n"), 1):
        statement += f"{line}\n"
        is_header = statement.lstrip().startswith("[")
        try:
            table = tomllib.loads(statement if is_header else header + statement)
        except tomllib.TOMLDecodeError:
            continue
        first_line = last_line - statement.count("\n") + 1
        for name, value in _walk_table(table):
            text_line = last_line - value.count("\n") if isinstance(value, str) else first_line
            spans.setdefault(name, _Span(first_line, max(first_line, text_line), last_line))
        header, statement = statement if is_header else header, ""
    return spans


def _list_overridden_settings(overrides: Iterable[str]) -> set[str]:
    tables = []
    with contextlib.suppress(ConfigError):
        tables.append(read_settings_from_environment(os.environ))
        tables.extend(map(parse_setting_override, overrides))
    return {name for table in tables for name, value in _walk_table(table) if not isinstance(value, dict)}


def _walk_table(table: dict[str, Any], prefix: str = "") -> Iterator[tuple[str, Any]]:
    for key, value in table.items():
        yield prefix + key, value
        if isinstance(value, dict):
            yield from _walk_table(value, f"{prefix}{key}.")
