"""Evaluating a history's whole query in a reader process, within `limits.query_s`. All functions block."""

from __future__ import annotations

import contextlib
import tempfile
import time
from collections.abc import Callable
from dataclasses import dataclass
from itertools import islice

from pyoxigraph import QueryResultsFormat, QuerySolutions, parse_query_results

from triplewire.broker.errors import DeadlineExceeded
from triplewire.broker.model import Query, QueryForm, Row
from triplewire.broker.store.embedded import EmbeddedStore
from triplewire.broker.store.evaluator import PointInTimeDatasetView
from triplewire.broker.wire.media import JSON_RESULTS_FORMAT, TSV_RESULTS_FORMAT, ResponseFormat

_ROWS_PER_BATCH = 1000  # parsing them holds the GIL


class _EnoughRowsError(Exception):
    """The signal that ends a count early."""


@dataclass(slots=True)
class _Sink:
    """A `CancelableResultSink` that is made of two functions."""

    take_data: Callable[[bytes], object]
    check_canceled: Callable[[], None] = lambda: None

    def start(self, form: QueryForm, format_: ResponseFormat) -> None:
        pass

    def write(self, data: bytes) -> int:
        self.check_canceled()
        self.take_data(data)
        return len(data)

    def flush(self) -> None:
        pass

    def raise_if_canceled(self) -> None:
        self.check_canceled()


def limit_duration(name: str, limit_s: float, check_canceled: Callable[[], None]) -> Callable[[], None]:
    """Extend a check, so that it raises `DeadlineExceeded` for the history `name` after `limit_s` from now."""
    deadline = time.monotonic() + limit_s

    def check() -> None:
        check_canceled()
        if time.monotonic() > deadline:
            raise DeadlineExceeded(
                f"history.{name}.query takes longer than {limit_s:g} s (limits.query_s); "
                "correct it, or apply it with a restart"
            )

    return check


def count_rows(store: EmbeddedStore, query: Query, max_count: int, check_canceled: Callable[[], None]) -> int:
    """Count the rows of a query, up to `max_count`. Raise `BrokerError` if the query fails."""
    count = -1  # the first line is the header

    def count_lines(data: bytes) -> None:
        nonlocal count
        count += data.count(b"\n")
        if count >= max_count:
            raise _EnoughRowsError

    with contextlib.suppress(_EnoughRowsError):
        store.write_query_results(query, lambda _: TSV_RESULTS_FORMAT, _Sink(count_lines, check_canceled))
    return min(count, max_count)


def scan_snapshot(snapshot: PointInTimeDatasetView, query: Query, take_rows: Callable[[list[Row]], object]) -> None:
    """Pass the rows of a query to `take_rows` in batches. Raise `BrokerError` or `OSError` if that fails."""
    with tempfile.TemporaryFile() as file:
        snapshot.write_results(query, lambda _: JSON_RESULTS_FORMAT, _Sink(file.write))
        file.seek(0)
        solutions = parse_query_results(file, format=QueryResultsFormat.JSON)
        assert isinstance(solutions, QuerySolutions)
        while rows := list(map(tuple, islice(solutions, _ROWS_PER_BATCH))):
            take_rows(rows)
