"""Conversion of query results into rows, from Oxigraph's iterators or from the output of a reader process."""

from __future__ import annotations

import io
import math
import pickle
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import chain
from typing import TypeAlias, TypeVar

import pyoxigraph
from pyoxigraph import (
    Literal,
    NamedNode,
    Quad,
    QueryBoolean,
    QueryResultsFormat,
    RdfFormat,
    Triple,
)

from triplewire.broker.errors import EvaluationTooSlow, RequestTooLarge
from triplewire.broker.model import Bindings, QueryForm, Row, Term, VariableValues
from triplewire.broker.readers.query import ValidatedQuery
from triplewire.broker.runtime.memory import MAX_UNCHECKED_TEXT_BYTES, Purpose, require_memory
from triplewire.broker.sparql.oxigraph.results import QueryResults, Solutions
from triplewire.broker.wire.media import N_TRIPLES, TSV_RESULTS_FORMAT, ResponseFormat

QueryRunner: TypeAlias = Callable[[ValidatedQuery], Bindings]

_T = TypeVar("_T")
_MAX_ROWS_PER_VALUES_CLAUSE = 1000
_ROWS_PER_CPU_TIME_CHECK = 64
_ROWS_PER_MEMORY_CHECK = 8192
_BYTES_PER_PARSED_BLOCK = 64 * 1024  # other threads can run between two blocks
# The limits are for results as subscribers get them in JSON, where each term takes this much more than in TSV.
_JSON_BYTES_PER_TERM = 24
_UNPICKLED_BYTES_PER_BYTE = 8
_BYTES_TO_COMPARE_ROW = 100  # the caller counts the rows in a dictionary next
_MAX_SHARED_TERMS_OF_STREAM = 20_000


def evaluate_with_variable_values(
    query: ValidatedQuery, given: Sequence[VariableValues] | None, run_query: QueryRunner
) -> Bindings:
    """Evaluate a query once for each set of variable values in `given`, and concatenate the rows.

    If `given` is None, the query is evaluated once, unrestricted. `run_query` evaluates one variant of the query.
    """
    if given is None:
        return run_query(query.with_now_and_values_clause())
    results = [run_query(variant) for variant in _build_queries_for_values(query, given)]
    if len(results) == 1:
        return results[0]
    if not results:
        return Bindings((), ())
    return Bindings(results[0].vars, tuple(chain.from_iterable(result.rows for result in results)))


def _build_queries_for_values(query: ValidatedQuery, given: Sequence[VariableValues]) -> Iterable[ValidatedQuery]:
    """Yield variants of `query` that together evaluate it for every assignment of variables in `given`.

    The values go into VALUES blocks if the query allows that. Blank nodes are always substituted instead, because a
    blank node in a query's text acts as a variable.
    """
    inlined: list[VariableValues] = []
    for assignment in given:
        if query.accepts_values_block and all(isinstance(term, NamedNode | Literal) for term in assignment.values()):
            inlined.append(assignment)
        else:
            yield query.with_substitutions(assignment).with_now_and_values_clause()
    for start in range(0, len(inlined), _MAX_ROWS_PER_VALUES_CLAUSE):
        batch = inlined[start : start + _MAX_ROWS_PER_VALUES_CLAUSE]
        rows = " ".join([f"({' '.join(map(str, assignment.values()))})" for assignment in batch])
        values_clause = f" VALUES ({' '.join(map(str, batch[0]))}) {{ {rows} }} "
        yield query.with_now_and_values_clause(values_clause)


def collect_bindings(result: QueryResults, max_rows: int, max_cpu_s: float | None = None) -> Bindings:
    """Read Oxigraph's results into `Bindings`.

    Raises:
        RequestTooLarge: There are more than `max_rows` rows.
        EvaluationTooSlow: Reading takes this thread more than `max_cpu_s` seconds of processor time.
    """
    if isinstance(result, QueryBoolean):
        return Bindings(("boolean",), ((Literal(bool(result)),),))
    if isinstance(result, Solutions):
        variables = tuple(variable.value for variable in result.variables)
        return Bindings(variables, tuple(_enforce_row_and_cpu_limits(map(tuple, result), max_rows, max_cpu_s)))
    return _collect_triples(result, max_rows, max_cpu_s)


def _collect_triples(triples: Iterable[Triple | Quad], max_rows: int, max_cpu_s: float | None = None) -> Bindings:
    rows = _enforce_row_and_cpu_limits(
        ((triple.subject, triple.predicate, triple.object) for triple in triples), max_rows, max_cpu_s
    )
    return Bindings(("subject", "predicate", "object"), tuple(dict.fromkeys(rows)))


def _enforce_row_and_cpu_limits(rows: Iterable[Row], max_rows: int, max_cpu_s: float | None) -> Iterable[Row]:
    for count, row in enumerate(rows if max_cpu_s is None else limit_cpu_time(rows, max_cpu_s), 1):
        if count > max_rows:
            raise _create_row_limit_error(max_rows)
        if not count % _ROWS_PER_MEMORY_CHECK:
            require_memory(count * _BYTES_TO_COMPARE_ROW, Purpose.RESULTS)
        yield row


def _create_row_limit_error(max_rows: int) -> RequestTooLarge:
    return RequestTooLarge(f"the results have more than {max_rows} rows (limits.result_rows)")


def limit_cpu_time(rows: Iterable[_T], max_cpu_s: float) -> Iterable[_T]:
    """Yield the rows, and raise `EvaluationTooSlow` once this thread has spent `max_cpu_s` seconds on them."""
    deadline = 0.0
    for count, row in enumerate(rows, 1):
        yield row
        if not count % _ROWS_PER_CPU_TIME_CHECK:
            now = time.thread_time()  # not read earlier, because that costs more than the first rows
            deadline = deadline or now + max_cpu_s
            if now > deadline:
                raise EvaluationTooSlow("the query takes too long for the core thread")


class ResultRowCollector:
    """A sink that buffers the output of a reader process and parses it into rows."""

    def __init__(
        self, max_bytes: int, setting_name: str = "limits.subscription_bytes", purpose: Purpose = Purpose.RESULTS
    ) -> None:
        self._purpose = purpose
        self._max_bytes = max_bytes
        self._setting_name = setting_name
        self._buffer = io.BytesIO()
        self._received_bytes = 0
        self._is_graph_result = False

    def choose_format(self, form: QueryForm) -> ResponseFormat:
        """Return a format that preserves every term, including the labels of blank nodes."""
        return N_TRIPLES if form.returns_triples else TSV_RESULTS_FORMAT

    def start(self, form: QueryForm, format_: ResponseFormat) -> None:
        """Record whether the results are triples or rows."""
        self._is_graph_result = form.returns_triples

    def write(self, data: bytes) -> int:
        """Buffer a chunk of output. Raise `RequestTooLarge` if the total exceeds the byte limit or the memory."""
        if self._buffer.tell() > MAX_UNCHECKED_TEXT_BYTES:
            require_memory(self._buffer.tell() // 8, self._purpose)  # the buffer grows by an eighth
        self._buffer.write(data)
        term_count = 0 if self._is_graph_result else data.count(b"\t") + data.count(b"\n")
        self._received_bytes += len(data) + _JSON_BYTES_PER_TERM * term_count
        if self._received_bytes > self._max_bytes:
            raise RequestTooLarge(f"the results have more than {self._max_bytes} bytes ({self._setting_name})")
        return len(data)

    def parse_dry_run_rows(self) -> list[Row]:
        """Return the WHERE solutions that the reader process recorded while it ran an update and rolled it back."""
        data = self._take_output()
        if len(data) > MAX_UNCHECKED_TEXT_BYTES:
            require_memory(len(data) * _UNPICKLED_BYTES_PER_BYTE, self._purpose)
        file = io.BytesIO(data)
        rows: list[Row] = []
        while file.tell() < len(data):
            if rows:
                require_memory(0, self._purpose)
            rows += pickle.load(file)  # noqa: S301 - from our own reader process
        return rows

    def stream_rows(self) -> Iterable[Row]:
        """Return the rows of a SELECT that has columns. Only their text is held, and each iteration parses it."""
        return _StreamedRows(self._take_output())

    def _take_output(self) -> bytes:
        data = self._buffer.getvalue()
        self._buffer = io.BytesIO()
        return data

    def parse_bindings(self, max_rows: int) -> Bindings:
        """Parse the buffered output into `Bindings`. Raise `RequestTooLarge` if it has more than `max_rows` rows."""
        data = self._take_output()
        if self._is_graph_result:
            return _collect_triples(pyoxigraph.parse(data, format=RdfFormat.N_TRIPLES), max_rows)
        if not data.startswith(b"?"):  # a boolean, or rows without columns
            return collect_bindings(pyoxigraph.parse_query_results(data, QueryResultsFormat.TSV), max_rows)
        if data.count(b"\n") - 1 > max_rows:
            raise _create_row_limit_error(max_rows)
        return _parse_table(data, self._purpose)


class _StreamedRows:
    def __init__(self, data: bytes) -> None:
        self._data = data

    def __iter__(self) -> Iterator[Row]:
        file = io.BytesIO(self._data)
        column_count = len(_read_variables(file))
        return chain.from_iterable(_parse_blocks(file, column_count, _MAX_SHARED_TERMS_OF_STREAM))


def _parse_table(data: bytes, purpose: Purpose) -> Bindings:
    file = io.BytesIO(data)
    variables = _read_variables(file)
    rows: list[Row] = []
    for block in _parse_blocks(file, len(variables), math.inf):
        rows += block
        if file.tell() > MAX_UNCHECKED_TEXT_BYTES:
            require_memory(len(rows) * _BYTES_TO_COMPARE_ROW, purpose)
    return Bindings(variables, tuple(rows))


def _read_variables(file: io.BytesIO) -> tuple[str, ...]:
    return tuple(name.removeprefix("?") for name in file.readline().decode().rstrip("\n").split("\t"))


def _parse_blocks(file: io.BytesIO, column_count: int, max_shared_terms: float) -> Iterator[Iterable[Row]]:
    """Parse the rows of results in TSV. Each distinct term is parsed once, and the rows share it."""
    terms: dict[bytes, Term | None] = {b"": None}
    while block := file.read(_BYTES_PER_PARSED_BLOCK) + file.readline():
        if len(terms) > max_shared_terms:
            terms = {b"": None}
        cells = block[:-1].replace(b"\n", b"\t").split(b"\t")
        new_cells = set(cells).difference(terms)
        terms.update(zip(new_cells, _parse_terms(new_cells), strict=True))
        columns = [map(terms.__getitem__, cells[start::column_count]) for start in range(column_count)]
        yield zip(*columns, strict=True)


def _parse_terms(cells: Iterable[bytes]) -> list[Term]:
    solutions = pyoxigraph.parse_query_results(b"\n".join([b"?term", *cells, b""]), QueryResultsFormat.TSV)
    assert isinstance(solutions, Solutions), "the text has a variable"
    return [solution[0] for solution in solutions]
