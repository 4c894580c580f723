"""The errors and warnings that the check of a profile reports."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Literal, TypeAlias

Severity: TypeAlias = Literal["error", "warning"]


@dataclass(frozen=True, slots=True)
class Problem:
    """An error or a warning that `check` reports for a profile.

    Attributes:
        path: Dotted path of the member in the document, or an empty string for the whole file.
        severity: "error" if a part of the profile is unusable, otherwise "warning".
        message: Description of the problem.
        line: Line number from 1, in the text at `path`, or in the file if `path` is empty.
        column: Column number from 1.
    """

    path: str
    severity: Severity
    message: str
    line: int | None = None
    column: int | None = None

    def __str__(self) -> str:
        position = "" if self.line is None else f"line {self.line}, column {self.column}"
        where = ", ".join(part for part in (self.path, position) if part)
        return f"{self.severity}: {where}: {self.message}" if where else f"{self.severity}: {self.message}"


def make_error(path: str, message: str, line: int | None = None, column: int | None = None) -> Problem:
    """Create a problem that makes a part of the profile unusable."""
    return Problem(path, "error", message, line, column)


def make_warning(path: str, message: str, line: int | None = None, column: int | None = None) -> Problem:
    """Create a problem for something that is suspicious but may be intended."""
    return Problem(path, "warning", message, line, column)


def line_and_column(text: str, offset: int) -> tuple[int, int]:
    """Return the line and column of an offset in a text, counted from 1."""
    before = text[:offset]
    return before.count("\n") + 1, offset - (before.rfind("\n") + 1) + 1
