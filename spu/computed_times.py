"""The arithmetic of comparisons between NOW() and times that a query computes from its data.

Such a comparison is solved for NOW(), which gives a signed sum of *summands*: one time, and any number of durations.

    NOW() - ?seen > ?timeout        flips when NOW() is  + ?seen + ?timeout

Usually the sum is exact. Otherwise `list_deadlines` gives several candidates, among which are all real flips.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from datetime import datetime, timedelta
from functools import lru_cache
from typing import NamedTuple

from pyoxigraph import Literal, NamedNode

from triplewire.broker.model import Term
from triplewire.broker.values.durations import parse_xsd_duration_ns
from triplewire.broker.values.namespaces import XSD
from triplewire.broker.values.xsd_durations import read_duration

from .deadlines import NS_PER_SECOND, list_instants, parse_exact_timestamp

_NS_PER_DAY = 86_400 * NS_PER_SECOND
_DAYS_PER_MONTH = 365.2425 / 12
_MAX_MONTHS_ERROR_DAYS = 5  # by which any number of months, cut off at a month's end, differs from the mean
_MAX_FIXED_DURATION_CHARS = 40
_XSD_DATE_TIME = NamedNode(f"{XSD}dateTime")
_FIXED_DURATION_TYPES = frozenset({NamedNode(f"{XSD}duration"), NamedNode(f"{XSD}dayTimeDuration")})
_FRACTION_AND_ZONE_PATTERN = re.compile(r"(?:\.(\d+))?(.+)")


class Summand(NamedTuple):
    """A column of a row, whose value is added if `sign` is 1, and subtracted if it is -1."""

    sign: int
    column: int


def parse_fixed_duration(term: Term | None) -> int | None:
    """Convert a duration without months to nanoseconds. Return None for any other term, or if that is not exact."""
    if not isinstance(term, Literal) or term.datatype not in _FIXED_DURATION_TYPES:
        return None
    text = term.value
    return _parse_fixed_duration_text(text) if len(text) <= _MAX_FIXED_DURATION_CHARS else None


@lru_cache(maxsize=4096)
def _parse_fixed_duration_text(text: str) -> int | None:
    length_ns = parse_xsd_duration_ns(text)
    # Within this bound, Oxigraph's arithmetic cannot overflow.
    return length_ns if length_ns is not None and abs(length_ns) < 10**24 else None


def add_duration(time: Term, duration: Term, sign: int) -> Literal | None:
    """Add or subtract a duration as Oxigraph does. Return None unless the operands and the result are ordinary."""
    if parse_exact_timestamp(time) is None or (length_ns := parse_fixed_duration(duration)) is None:
        return None
    assert isinstance(time, Literal)
    text = time.value
    match = _FRACTION_AND_ZONE_PATTERN.fullmatch(text, 19)
    assert match is not None, "an exact timestamp has a zone"
    fraction, zone = match.groups(default="")
    seconds, nanoseconds = divmod(int(fraction.ljust(9, "0")) + sign * length_ns, NS_PER_SECOND)
    try:
        local_time = datetime.fromisoformat(text[:19]) + timedelta(seconds=seconds)
    except OverflowError:
        return None
    fraction = f".{nanoseconds:09}".rstrip("0") if nanoseconds else ""
    zone = "Z" if zone[1:] == "00:00" else zone
    return Literal(f"{local_time.isoformat()}{fraction}{zone}", datatype=_XSD_DATE_TIME)


def list_deadlines(summands: Sequence[Summand], row: Sequence[Term | None]) -> Sequence[int]:
    """List the times at which a comparison can flip for a row. It has none if its operands have the wrong types.

    The summands that the comparison adds to NOW() must come first, in the order in which it does so.
    """
    equal_at_ns = time_count = 0
    for sign, column in summands:
        value_ns = parse_exact_timestamp(row[column])
        if value_ns is not None:
            time_count += sign
        elif (value_ns := parse_fixed_duration(row[column])) is None:
            return _list_candidates(summands, row)
        equal_at_ns += sign * value_ns
    return (equal_at_ns, equal_at_ns + 1) if time_count == 1 else ()


def _list_candidates(summands: Sequence[Summand], row: Sequence[Term | None]) -> list[int]:
    """List the deadlines for parts of nanoseconds, and for months.

    Months move a time by whole days, so they leave only the day of the flip open. But NOW() plus a month can also jump
    at midnight, because the last days of a long month all lead to the last day of a short one.
    """
    total_ns = days = uncertain_days = time_count = 0
    midnights_ns = []
    for sign, column in summands:
        term = row[column]
        if (duration := read_duration(term)) is not None:
            if duration.months:
                midnights_ns.append(total_ns)
                days += sign * round(duration.months * _DAYS_PER_MONTH)
                uncertain_days += _MAX_MONTHS_ERROR_DAYS
            total_ns += sign * int(duration.seconds * NS_PER_SECOND)
        elif term is not None and (instants := list_instants(term)):
            time_count += sign
            total_ns += sign * instants[0]
        else:
            return []
    if time_count != 1:
        return []
    deadlines: list[int] = []
    for day in range(days - uncertain_days, days + uncertain_days + 1):
        equal_at_ns = total_ns + day * _NS_PER_DAY
        # Each summand is cut off at nanoseconds.
        deadlines += range(equal_at_ns - len(summands) + 1, equal_at_ns + len(summands) + 1)
        deadlines += [equal_at_ns - (equal_at_ns - midnight_ns) % _NS_PER_DAY for midnight_ns in midnights_ns]
    return deadlines
