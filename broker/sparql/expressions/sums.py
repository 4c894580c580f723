"""Running sums for SUM and AVG.

Integers and decimals are added with exactly Oxigraph's arithmetic. A sum of doubles or floats has no single right
value, because its last digits depend on the order of the additions. A running sum adds them without rounding, so errors
do not accumulate, and rounds only the result. Short sums, in which a different last digit is conspicuous and which cost
little, are still added one by one: by the store, or by `add_doubles_in_order` if the group's values are in memory.

The queries for the store add 0 to each value. That shows it to be a number, which spares the workaround for durations.
"""

from __future__ import annotations

import math
import struct
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from fractions import Fraction
from functools import lru_cache

from pyoxigraph import Literal, NamedNode

from triplewire.broker.model import Term
from triplewire.broker.values.long_numbers import is_long_number, round_long_number
from triplewire.broker.values.xsd_durations import read_duration

from .durations import DurationSum
from .numbers import (
    DECIMAL,
    DECIMAL_SCALE,
    DOUBLE,
    FLOAT,
    format_floating_point,
    format_scaled_decimal,
    parse_count,
    parse_number,
    scale_decimal,
)
from .rows import aggregate_values

MAX_FLOATS_SUMMED_BY_STORE = 32
# Oxigraph stores a decimal as a 128-bit multiple of 10^-18. Values anywhere near that limit are left to Oxigraph.
_MAX_SAFE_SCALED_DECIMAL = 10**15 * DECIMAL_SCALE
_MAX_INT128 = 2**127 - 1
# A sum that was read from the store has a rounding error in proportion to the magnitudes of its values. It is read
# again when those have shrunk by this factor, as they do when a huge outlier is removed.
_MAX_MAGNITUDE_LOSS = 16
_ZERO = Fraction()


class StoreEvaluationRequired(Exception):
    """A result cannot be computed exactly or cheaply in Python, so the caller must query the store."""


@dataclass(slots=True)
class RunningSum:
    """The sum of a changing bag of numbers or durations. Its methods raise StoreEvaluationRequired if inexact."""

    scaled_exact_sum: int = 0  # of the integers and decimals
    decimal_count: int = 0
    double_count: int = 0
    float_count: int = 0
    floating_sum: Fraction = _ZERO
    floating_magnitude: Fraction = _ZERO  # the sum of the absolute values
    loaded_magnitude: Fraction = _ZERO
    durations: DurationSum | None = None

    @staticmethod
    def exact_expressions(name: str) -> list[str]:
        """Return the aggregates from which `from_columns` creates the sum of a variable's integers and decimals."""
        return [f"SUM(0 + COALESCE(?{name}, 0))", _count_datatype(name, DECIMAL)]

    @staticmethod
    def floating_expressions(name: str) -> list[str]:
        """Return the aggregates from which `from_columns` creates a sum that includes doubles or floats."""
        is_floating = f"COALESCE(DATATYPE(+?{name}) IN ({DOUBLE}, {FLOAT}), false)"
        floating_value = f"IF({is_floating}, {DOUBLE}(?{name}), 0e0)"
        return [
            f"SUM(IF({is_floating}, 0, 0 + COALESCE(?{name}, 0)))",
            *(_count_datatype(name, datatype) for datatype in (DECIMAL, DOUBLE, FLOAT)),
            f"SUM({floating_value})",
            f"SUM(ABS({floating_value}))",
        ]

    @classmethod
    def from_columns(cls, values: Sequence[Term | None]) -> RunningSum:
        """Create a sum from the store's values for `exact_expressions` or `floating_expressions`."""
        exact_sum, decimal_count, *floating_values = values
        total = cls(_to_scaled_integer(exact_sum), parse_count(decimal_count))
        if floating_values:
            total.double_count, total.float_count = map(parse_count, floating_values[:2])
            total.floating_sum, total.floating_magnitude = map(_to_fraction, floating_values[2:])
            total.loaded_magnitude = total.floating_magnitude
        return total

    def add(self, term: Term, count: int) -> None:
        """Add `count` copies of a number or a duration, or remove them if `count` is negative."""
        try:
            datatype, value = _parse_summand(term)
        except StoreEvaluationRequired:
            if (duration := read_duration(term)) is None:
                raise
            self.durations = self.durations or DurationSum()
            self.durations.add(duration, count)
            return
        if isinstance(value, Fraction):
            self.floating_sum += count * value
            self.floating_magnitude += count * abs(value)
            self.double_count += count * (datatype == DOUBLE)
            self.float_count += count * (datatype == FLOAT)
        else:
            self.scaled_exact_sum += count * value
            self.decimal_count += count * (datatype == DECIMAL)

    def compute(self, function: str, count: int) -> Term | None:
        """Return the SUM or the AVG of the bag, which has `count` values. Numbers together with durations have none."""
        if self.durations is not None and self.durations.count:
            return self.durations.compute(function) if self.durations.count == count else None
        if abs(self.scaled_exact_sum) > _MAX_SAFE_SCALED_DECIMAL:
            raise StoreEvaluationRequired
        if self.double_count or self.float_count:
            if (
                count <= MAX_FLOATS_SUMMED_BY_STORE
                or self.floating_magnitude * _MAX_MAGNITUDE_LOSS < self.loaded_magnitude
            ):
                raise StoreEvaluationRequired
            total = self.floating_sum + Fraction(self.scaled_exact_sum, DECIMAL_SCALE)
            return _round_to_literal(
                total / count if function == "AVG" else total, DOUBLE if self.double_count else FLOAT
            )
        if function == "AVG" and count:
            return format_scaled_decimal(divide_scaled_decimal(self.scaled_exact_sum, count))
        if self.decimal_count:
            return format_scaled_decimal(self.scaled_exact_sum)
        return Literal(self.scaled_exact_sum // DECIMAL_SCALE)


def compute_sum(function: str, terms: Sequence[Term]) -> Term | None:
    """Return the SUM or the AVG of some terms, or None if that is an error. Their order does not affect the result."""
    total = RunningSum()
    with suppress(StoreEvaluationRequired):
        for term in terms:
            total.add(term, 1)
        return total.compute(function, len(terms))
    terms = sorted(terms, key=str)
    try:
        return add_doubles_in_order(function, terms)
    except StoreEvaluationRequired:
        return aggregate_values(function, terms)


def add_doubles_in_order(function: str, terms: Sequence[Term]) -> Term:
    """Return the SUM or the AVG of doubles with a rounding after each addition, as Oxigraph computes it.

    Raises:
        StoreEvaluationRequired: A term is no finite double, or the sum overflows.
    """
    total = 0.0
    for term in terms:
        number = parse_number(term) if isinstance(term, Literal) and term.datatype == DOUBLE else None
        if number is None:
            raise StoreEvaluationRequired
        total += number.float_value
    if not terms or not math.isfinite(total):
        raise StoreEvaluationRequired
    result = total / len(terms) if function == "AVG" else total
    return format_floating_point(result, repr(result), DOUBLE)


def needs_general_query(total: Term | None) -> bool:
    """Check whether a sum for which 0 was added to each value may differ from the sum of the values themselves.

    That sum has no value for durations, or if long numbers overflow it, which SUM then adds as doubles.
    """
    return total is None


def is_floating_point(term: Term | None) -> bool:
    """Check whether a term is a double or a float."""
    return isinstance(term, Literal) and term.datatype in (DOUBLE, FLOAT)


@lru_cache(maxsize=4096)  # only numbers are cached, because any other term raises
def _parse_summand(term: Term) -> tuple[NamedNode, int | Fraction]:
    if not isinstance(term, Literal):
        raise StoreEvaluationRequired
    if is_long_number(term):
        term = round_long_number(term)
    return term.datatype, _to_fraction(term) if is_floating_point(term) else _to_scaled_integer(term)


def _count_datatype(name: str, datatype: NamedNode) -> str:
    # The `+` gives a long number the datatype in which it is added.
    return f"SUM(IF(COALESCE(DATATYPE(+?{name}) = {datatype}, false), 1, 0))"


def _to_fraction(term: Term | None) -> Fraction:
    number = parse_number(term)
    if not isinstance(term, Literal) or number is None or not math.isfinite(number.float_value):
        raise StoreEvaluationRequired
    return Fraction(_to_single_precision(number.float_value) if term.datatype == FLOAT else number.float_value)


def _to_single_precision(value: float) -> float:
    return float(struct.unpack("<f", struct.pack("<f", value))[0])


def _round_to_literal(value: Fraction, datatype: NamedNode) -> Term:
    """Write a double or a float as Oxigraph does: with the fewest digits that identify it, and without an exponent."""
    try:
        rounded = float(value)
        text = repr(rounded)
        if datatype == FLOAT:
            rounded = _to_single_precision(rounded)
            candidates = (f"{rounded:.{digits}g}" for digits in range(1, 10))
            text = next(candidate for candidate in candidates if _to_single_precision(float(candidate)) == rounded)
    except OverflowError as error:
        raise StoreEvaluationRequired from error
    return format_floating_point(rounded, text, datatype)


def _to_scaled_integer(term: Term | None) -> int:
    """Return an integer or decimal literal's value times 10^18."""
    try:
        number = parse_number(term)
    except ValueError:
        number = None
    if not isinstance(term, Literal) or number is None or number.exact_value is None:
        raise StoreEvaluationRequired
    value = scale_decimal(term.value)
    if abs(value) > _MAX_SAFE_SCALED_DECIMAL:
        raise StoreEvaluationRequired
    return value


def divide_scaled_decimal(total: int, count: int) -> int:
    """Divide a fixed-point decimal (scaled by 10^18) by an integer, truncating exactly as Oxigraph does.

    Oxigraph uses as many digits as fit into 128 bits.
    """
    dividend, divisor, shift = abs(total), count, 0
    if dividend:
        spare_digits = len(str(_MAX_INT128 // dividend)) - 1
        dividend *= 10**spare_digits
        shift += spare_digits
    while divisor % 10 == 0:
        divisor //= 10
        shift += 1
    quotient: int = dividend // divisor // 10 ** max(shift, 0)
    return -quotient if total < 0 else quotient
