"""Results whose reader gets the errors of Python functions, which Oxigraph itself takes for missing values."""

from __future__ import annotations

from collections.abc import Callable
from typing import IO, Any, Self


class _CheckedResults:
    """Results that call `check` before they pass anything on, and at their end. `check` raises the error."""

    def __init__(self, results: Any, check: Callable[[], None]) -> None:
        self._results = results
        self._check = check

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> Any:
        try:
            return next(self._results)
        finally:
            self._check()

    def serialize(self, output: IO[bytes] | None = None, format: Any = None) -> bytes | None:  # noqa: A002 - Oxigraph's name
        """Write the results into a file, or return them if there is none."""
        sink = None if output is None else _CheckedSink(output, self._check)
        try:
            document: bytes | None = self._results.serialize(sink, format)
        finally:
            self._check()
        return document


class CheckedSolutions(_CheckedResults):
    """The counterpart of `QuerySolutions`."""

    def __init__(self, solutions: Any, check: Callable[[], None]) -> None:
        super().__init__(solutions, check)
        self.variables = solutions.variables


class CheckedTriples(_CheckedResults):
    """The counterpart of `QueryTriples`."""


class _CheckedSink:
    """A file that takes nothing after an error, so that a response that has not begun can still report the error."""

    def __init__(self, output: IO[bytes], check: Callable[[], None]) -> None:
        self._output = output
        self._check = check
        self.flush = output.flush

    def write(self, data: bytes) -> int:
        self._check()
        return self._output.write(data)
