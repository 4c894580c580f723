"""The results of queries and the dumps of stores, with their literals unwrapped."""

from __future__ import annotations

import io
import re
from collections.abc import Callable
from typing import IO, Any, Self, TypeAlias, cast

from pyoxigraph import QueryBoolean, QueryResultsFormat, QuerySolutions, QueryTriples, RdfFormat, Triple, serialize

from .checked_results import CheckedSolutions, CheckedTriples
from .literals import WRAPPER_PREFIX, unwrap_term

_PREFIX = WRAPPER_PREFIX.encode()
# Matches each string, so that none is taken for a part of the syntax. Only the prefix is outside the groups.
_STRING_PATTERN = re.compile(rb'("(?>[^"\\]++|\\.)*+")(?:(\^\^<)%b)?' % re.escape(_PREFIX))
# A string cannot contain these, because it has its quotation marks or angle brackets escaped.
_JSON_DATATYPE_START, _XML_DATATYPE_START = b'"datatype":"', b'<literal datatype="'


class UnwrappedSolutions:
    """The counterpart of `QuerySolutions`. Its solutions are tuples."""

    def __init__(self, solutions: QuerySolutions) -> None:
        self._solutions = solutions
        self.variables = solutions.variables

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> tuple[Any, ...]:
        return tuple(map(unwrap_term, next(self._solutions)))

    def serialize(self, output: IO[bytes] | None = None, format: QueryResultsFormat | None = None) -> bytes | None:  # noqa: A002 - Oxigraph's name
        """Write the solutions into a file, or return them if there is none."""
        return write_unwrapped(lambda sink: self._solutions.serialize(sink, format), output, format)


class UnwrappedTriples:
    """The counterpart of `QueryTriples`."""

    def __init__(self, triples: QueryTriples) -> None:
        self._triples = triples

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> Triple:
        triple: Triple = unwrap_term(next(self._triples))
        return triple

    def serialize(self, output: IO[bytes] | None = None, format: RdfFormat | None = None) -> bytes | None:  # noqa: A002 - Oxigraph's name
        """Write the triples into a file, or return them if there is none."""
        if format == RdfFormat.N_TRIPLES:
            return write_unwrapped(lambda sink: self._triples.serialize(sink, format), output, format)
        return serialize(self, output, format)


Solutions: TypeAlias = QuerySolutions | UnwrappedSolutions | CheckedSolutions
Triples: TypeAlias = QueryTriples | UnwrappedTriples | CheckedTriples
QueryResults: TypeAlias = Solutions | Triples | QueryBoolean


def unwrap_results(results: QuerySolutions | QueryTriples | QueryBoolean) -> QueryResults:
    """Return the results of a query with their literals as they were written."""
    if isinstance(results, QuerySolutions):
        return UnwrappedSolutions(results)
    return UnwrappedTriples(results) if isinstance(results, QueryTriples) else results


def check_results(results: QueryResults, check: Callable[[], None]) -> QueryResults:
    """Return results whose reader gets the error that `check` raises. Oxigraph computes them while they are read."""
    check()
    if isinstance(results, Solutions):
        return CheckedSolutions(results, check)
    return CheckedTriples(results, check) if isinstance(results, Triples) else results


def write_unwrapped(write: Callable[[Any], object], output: IO[bytes] | None, format_: object) -> bytes | None:
    """Let `write` serialize into a file that unwraps the literals. Return the text if there is no `output`.

    The format is one of results, or one with the strings of N-Triples.
    """
    buffer = io.BytesIO()
    sink = _UnwrappingSink(buffer if output is None else output, format_)
    write(cast("IO[bytes]", sink))
    sink.finish()
    return buffer.getvalue() if output is None else None


class _UnwrappingSink:
    """A file that removes the prefix from datatypes. It holds back what follows the last end of a term or a line."""

    def __init__(self, output: IO[bytes], format_: object) -> None:
        self._output = output
        self._held: list[bytes] = []
        self._datatype_start, self._terminator = b"", b"\n"
        if format_ == QueryResultsFormat.JSON:
            self._datatype_start, self._terminator = _JSON_DATATYPE_START, b"}"
        elif format_ == QueryResultsFormat.XML:
            self._datatype_start, self._terminator = _XML_DATATYPE_START, b">"
        self._has_datatypes = format_ != QueryResultsFormat.CSV

    def write(self, data: bytes) -> int:
        end = data.rfind(self._terminator) + 1
        if end:
            self._write_block(b"".join([*self._held, data[:end]]))
            self._held.clear()
        self._held.append(data[end:])
        return len(data)

    def flush(self) -> None:
        """Do nothing, because only `finish` knows that the text has ended."""

    def finish(self) -> None:
        if rest := b"".join(self._held):
            self._write_block(rest)
        self._output.flush()

    def _write_block(self, block: bytes) -> None:
        if self._datatype_start:
            block = block.replace(self._datatype_start + _PREFIX, self._datatype_start)
        elif self._has_datatypes and _PREFIX in block:
            block = b"".join(filter(None, _STRING_PATTERN.split(block)))
        self._output.write(block)
