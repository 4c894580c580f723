"""Query results, and their comparison. Terms must be identical, except as `tolerances.toml` says."""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Collection
from dataclasses import dataclass

from oracle.patterns import DOUBLE_SUM_COLUMN, LIST_COLUMN, LIST_SEPARATOR
from pyoxigraph import (
    BlankNode,
    Literal,
    NamedNode,
    QueryBoolean,
    QueryResultsFormat,
    RdfFormat,
    parse,
    parse_query_results,
)
from w3c.isomorphism import isomorphic

Term = NamedNode | BlankNode | Literal | None
Row = tuple[Term, ...]

_MAX_SUMMATION_ERROR = 1e-13


@dataclass(frozen=True)
class Results:
    """Rows of a query. The result of ASK is one row, and that of CONSTRUCT has a row for each triple."""

    columns: list[str]
    rows: list[Row]


def parse_results(body: str) -> Results:
    """Parse SPARQL results in JSON or TSV, or N-Triples. The columns are sorted, because `SELECT *` has no order."""
    if not body.startswith(("{", "?")):
        triples = {(quad.subject, quad.predicate, quad.object) for quad in parse(body, RdfFormat.N_TRIPLES)}
        return Results(["?s", "?p", "?o"], list(triples))
    solutions = parse_query_results(body, QueryResultsFormat.JSON if body[0] == "{" else QueryResultsFormat.TSV)
    if isinstance(solutions, QueryBoolean):
        return Results(["?boolean"], [(Literal(bool(solutions)),)])
    variables = sorted(solutions.variables, key=str)
    return Results(list(map(str, variables)), [tuple(row[variable] for variable in variables) for row in solutions])


def describe_difference(
    actual: Results, expected: Results, tolerances: Collection[str], *, is_ordered: bool = False
) -> str | None:
    """Describe how the broker's results differ from Jena's, or return None if they agree."""
    if actual.columns != expected.columns:
        return f"broker's columns: {actual.columns}\nJena's columns: {expected.columns}"
    broker_rows, jena_rows = actual.rows, expected.rows
    if LIST_COLUMN in actual.columns and "concatenation-order" in tolerances:
        column = actual.columns.index(LIST_COLUMN)
        broker_rows, jena_rows = ([_sort_list(row, column) for row in rows] for rows in (broker_rows, jena_rows))
    if DOUBLE_SUM_COLUMN in actual.columns and "summation-order" in tolerances:
        column = actual.columns.index(DOUBLE_SUM_COLUMN)
        broker_rows = [_adopt_close_sum(row, column, jena_rows) for row in broker_rows]
    if is_ordered:
        broker_rows, jena_rows = ([(n, *row) for n, row in enumerate(rows)] for rows in (broker_rows, jena_rows))
    if isomorphic(broker_rows, jena_rows):
        return None
    broker_lines, jena_lines = (Counter(map(_format_row, rows)) for rows in (broker_rows, jena_rows))
    return "\n".join(
        [
            f"{len(broker_rows)} rows in the broker and {len(jena_rows)} in Jena, of {' '.join(actual.columns)}",
            *(f"only in the broker: {line}" for line in sorted((broker_lines - jena_lines).elements())[:3]),
            *(f"only in Jena:       {line}" for line in sorted((jena_lines - broker_lines).elements())[:3]),
        ]
    )


def _replace_term(row: Row, column: int, term: Term) -> Row:
    return (*row[:column], term, *row[column + 1 :])


def _sort_list(row: Row, column: int) -> Row:
    term = row[column]
    if term is None or term != Literal(term.value):
        return row
    return _replace_term(row, column, Literal(LIST_SEPARATOR.join(sorted(term.value.split(LIST_SEPARATOR)))))


def _adopt_close_sum(row: Row, column: int, jena_rows: list[Row]) -> Row:
    """Give a row the sum of Jena's row for the same group, if the two differ only by rounding."""
    for other in jena_rows:
        first, second = row[column], other[column]
        if (
            _format_row(_replace_term(row, column, second)) == _format_row(other)
            and all(term is not None and term.datatype.value.endswith("#double") for term in (first, second))
            and math.isclose(float(first.value), float(second.value), rel_tol=_MAX_SUMMATION_ERROR)
        ):
            return _replace_term(row, column, second)
    return row


def _format_row(row: Row) -> str:
    text = "  ".join("[]" if isinstance(term, BlankNode) else "UNDEF" if term is None else str(term) for term in row)
    return text.replace("http://www.w3.org/2001/XMLSchema#", "xsd:").replace("http://example.org/", ":")
