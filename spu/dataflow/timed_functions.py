"""The functions that generated code calls for the items that depend on NOW(): `TimeTest` and `TimedCompute`."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from functools import lru_cache
from typing import TypeAlias

from triplewire.broker.model import Term
from triplewire.broker.sparql.expressions.certain import BOOLEANS
from triplewire.broker.sparql.expressions.times import parse_exact_timestamp, parse_fixed_duration
from triplewire.broker.sparql.now import format_now_literal
from triplewire.broker.sparql.tree import COMPARISONS
from triplewire.broker.sparql.workarounds.now_comparisons import convert_to_instant
from triplewire.spu.analysis.clock import TIME_OF_DAY_CAST, NowComparison
from triplewire.spu.analysis.occurrence import parse_canonical_term

from .expression_code import create_store_function
from .rules import NOW, Call, Expression, list_expression_slots, walk_expression
from .run import Run

# Takes a run, a state of the dataset, and a term for each entry of `list_expression_slots`.
TimedFunction: TypeAlias = Callable[..., Term | None]


def create_time_test(
    comparison: NowComparison | None, compare_in_store: Callable[[Run, Term | None, Term], Term | None]
) -> Callable[[Run, int, Term | None], Term | None]:
    """Return a function that compares a timestamp with NOW() in the old or the new state.

    `compare_in_store` takes the timestamp and the value of NOW().
    """

    def test(run: Run, state: int, timestamp: Term | None) -> Term | None:
        now_ns = run.times_ns[state]
        timestamp_ns = parse_exact_timestamp(timestamp) or parse_exact_timestamp(convert_to_instant(timestamp))
        if comparison is not None and timestamp_ns is not None:
            return BOOLEANS[COMPARISONS[comparison.operator](timestamp_ns, now_ns - comparison.offset_before_now_ns)]
        return compare_in_store(run, timestamp, _create_now_literal(now_ns))

    return test


def create_timed_function(expression: Call) -> TimedFunction:
    """Return the function that computes an expression with the old or the new value of NOW()."""
    slots = list_expression_slots(expression)
    arguments: list[Expression] = [NOW]
    store_function = create_store_function(expression, arguments, "")
    positions = [slots.index(slot) for slot in arguments if isinstance(slot, int)]

    def compute_in_store(run: Run, state: int, *operands: Term | None) -> Term | None:
        return store_function(run, _create_now_literal(run.times_ns[state]), *[operands[at] for at in positions])

    calls = (part for part in walk_expression(expression) if isinstance(part, Call))
    if expression.name not in COMPARISONS or any(call.name == TIME_OF_DAY_CAST for call in calls):
        return compute_in_store
    compare = COMPARISONS[expression.name]
    left_side, right_side = expression.arguments

    def compute_comparison(run: Run, state: int, *operands: Term | None) -> Term | None:
        if any(operand is None for operand in operands):
            return None
        terms, now_ns = iter(operands), run.times_ns[state]
        left = _add_up(left_side, terms, now_ns)
        right = None if left is None else _add_up(right_side, terms, now_ns)
        if left is None or right is None or left[0] != right[0]:
            return compute_in_store(run, state, *operands)
        return BOOLEANS[compare(left[1], right[1])]

    return compute_comparison


def _add_up(expression: Expression, terms: Iterator[Term | None], now_ns: int) -> tuple[bool, int] | None:
    """Return whether a sum is a time and not a duration, and its nanoseconds. Return None if Oxigraph must decide."""
    if not isinstance(expression, Call):
        term = next(terms)
        if (time_ns := parse_exact_timestamp(term)) is not None:
            return True, time_ns
        length_ns = parse_fixed_duration(term)
        return None if length_ns is None else (False, length_ns)
    if not expression.arguments:
        return True, now_ns
    left = _add_up(expression.arguments[0], terms, now_ns)
    right = None if left is None else _add_up(expression.arguments[1], terms, now_ns)
    if left is None or right is None:
        return None
    sign = 1 if expression.name == "+" else -1
    time_count = left[0] + sign * right[0]
    return (bool(time_count), left[1] + sign * right[1]) if time_count in {0, 1} else None


@lru_cache(maxsize=16)
def _create_now_literal(now_ns: int) -> Term:
    return parse_canonical_term(format_now_literal(now_ns), None)
