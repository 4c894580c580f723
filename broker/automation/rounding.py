"""The comparison of solutions that have a SUM or an AVG of doubles or floats.

The last digits of such a sum depend on the order of the additions, and so differ between a running sum and a new
evaluation. A trigger must not run again for that. So two solutions are *close* if they differ only in such digits.

A mark stores only a digest, so closeness is decided by rounding: the digest is that of the rounded solution. Close
values can lie on both sides of a rounding boundary, so a lookup tries each rounding that a value has within its error.
"""

from __future__ import annotations

import math
from collections.abc import Iterator, Sequence
from itertools import islice, product

from pyoxigraph import Literal

from triplewire.broker.model import Row, Term
from triplewire.broker.sparql.expressions.numbers import DOUBLE, FLOAT, format_floating_point, parse_number

_SIGNIFICANT_DIGITS = {DOUBLE: 12, FLOAT: 6}  # part of the stored format of marks
_MAX_ADJACENT_ROWS = 300


def round_row(row: Row, summed_columns: Sequence[int]) -> Row | None:
    """Return a solution with its sums rounded, or None if none of those is a double or a float."""
    sums = _read_sums(row, summed_columns)
    if not sums:
        return None
    return _replace_columns(row, {column: _round(term, value) for column, (term, value) in sums.items()})


def list_close_roundings(row: Row, summed_columns: Sequence[int]) -> Iterator[Row]:
    """Yield what `round_row` can return for the solutions that are close to `row`."""
    choices = {}
    for column, (term, value) in _read_sums(row, summed_columns).items():
        error = value * 0.5 * 10.0 ** -_SIGNIFICANT_DIGITS[term.datatype]  # less than the distance of two boundaries
        choices[column] = [*dict.fromkeys(_round(term, each) for each in (value, value - error, value + error))]
    return _combine(row, choices)


def list_rows_with_adjacent_sums(row: Row, summed_columns: Sequence[int]) -> Iterator[Row]:
    """Yield the solutions whose sums are the nearest other doubles, to find a mark that lacks a rounded digest."""
    sums = {
        column: value for column, (term, value) in _read_sums(row, summed_columns).items() if term.datatype == DOUBLE
    }
    choices = {}
    for column, value in sums.items():
        values, lower, upper = [value], value, value
        for _ in range(int(_MAX_ADJACENT_ROWS ** (1 / len(sums))) // 2):
            lower, upper = math.nextafter(lower, -math.inf), math.nextafter(upper, math.inf)
            values += filter(math.isfinite, (lower, upper))
        choices[column] = [format_floating_point(each, repr(each), DOUBLE) for each in values]
    return islice(_combine(row, choices), _MAX_ADJACENT_ROWS)


def _read_sums(row: Row, summed_columns: Sequence[int]) -> dict[int, tuple[Literal, float]]:
    sums = {}
    for column in summed_columns:
        term = row[column]
        if isinstance(term, Literal) and term.datatype in _SIGNIFICANT_DIGITS:
            number = parse_number(term)
            if number is not None and math.isfinite(number.float_value):
                sums[column] = term, number.float_value
    return sums


def _round(term: Literal, value: float) -> Term:
    return Literal(f"{value:.{_SIGNIFICANT_DIGITS[term.datatype] - 1}e}", datatype=term.datatype)


def _combine(row: Row, choices: dict[int, list[Term]]) -> Iterator[Row]:
    if choices:
        for terms in product(*choices.values()):
            yield _replace_columns(row, dict(zip(choices, terms, strict=True)))


def _replace_columns(row: Row, terms: dict[int, Term]) -> Row:
    return tuple(terms.get(column, term) for column, term in enumerate(row))
