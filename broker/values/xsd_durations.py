"""The values of XML Schema's durations (XSD 1.1 part 2, 3.3.6), as exactly as Oxigraph holds them."""

from __future__ import annotations

import math
import re
from fractions import Fraction
from typing import NamedTuple

from pyoxigraph import Literal, NamedNode

from .long_numbers import DECIMAL_PLACES
from .namespaces import XSD
from .xsd import is_well_formed

DURATION = NamedNode(f"{XSD}duration")
DAY_TIME_DURATION = NamedNode(f"{XSD}dayTimeDuration")
YEAR_MONTH_DURATION = NamedNode(f"{XSD}yearMonthDuration")

_DATATYPES = frozenset({DURATION, DAY_TIME_DURATION, YEAR_MONTH_DURATION})
_FIELDS_PATTERN = re.compile(r"(-?)P(?:(\d+)Y)?(?:(\d+)M)?(?:(\d+)D)?T?(?:(\d+)H)?(?:(\d+)M)?(?:([\d.]+)S)?")
_MAX_CHARS = 200


class XsdDuration(NamedTuple):
    """A number of months and a number of seconds, which do not have opposite signs."""

    months: int
    seconds: Fraction
    datatype: NamedNode


def read_duration(term: object) -> XsdDuration | None:
    """Return the value of a valid literal of one of the three duration types, or None for anything else."""
    if not isinstance(term, Literal) or term.datatype not in _DATATYPES:
        return None
    text = term.value
    if len(text) > _MAX_CHARS or not is_well_formed(text, term.datatype.value):
        return None
    match = _FIELDS_PATTERN.fullmatch(text)
    assert match is not None, "the text is well-formed"
    years, months, days, hours, minutes = (int(field or 0) for field in match.groups()[1:-1])
    seconds = ((days * 24 + hours) * 60 + minutes) * 60 + Fraction(match[7] or 0)
    sign = -1 if match[1] else 1
    return XsdDuration(sign * (12 * years + months), sign * seconds, term.datatype)


def format_duration(duration: XsdDuration) -> Literal | None:
    """Write a duration in its canonical form, rounded to Oxigraph's precision. Return None if it is too long."""
    scaled_seconds = round(abs(duration.seconds) * 10**DECIMAL_PLACES)
    if scaled_seconds >= 2**127 or abs(duration.months) >= 2**63:
        return None
    years, months = divmod(abs(duration.months), 12)
    minutes, scaled_rest = divmod(scaled_seconds, 60 * 10**DECIMAL_PLACES)
    hours, minutes = divmod(minutes, 60)
    days, hours = divmod(hours, 24)
    whole_seconds, fraction = divmod(scaled_rest, 10**DECIMAL_PLACES)
    seconds = f"{whole_seconds}.{fraction:0{DECIMAL_PLACES}}".rstrip("0").rstrip(".") if scaled_rest else 0
    date_part = "".join(f"{count}{unit}" for count, unit in zip((years, months, days), "YMD", strict=True) if count)
    time_part = "".join(f"{count}{unit}" for count, unit in zip((hours, minutes, seconds), "HMS", strict=True) if count)
    if not date_part and not time_part:
        return Literal("P0M" if duration.datatype == YEAR_MONTH_DURATION else "PT0S", datatype=duration.datatype)
    sign = "-" if duration.months < 0 or duration.seconds < 0 else ""
    return Literal(f"{sign}P{date_part}{'T' if time_part else ''}{time_part}", datatype=duration.datatype)


def scale_duration(duration: XsdDuration, factor: Fraction) -> XsdDuration:
    """Multiply a duration. Months are rounded to whole ones, and a half is rounded up."""
    return XsdDuration(
        math.floor(duration.months * factor + Fraction(1, 2)), duration.seconds * factor, duration.datatype
    )
