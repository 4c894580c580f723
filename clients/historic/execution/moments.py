"""Parses texts as moments, and writes them as xsd:dateTime in UTC, in Spark's own expressions.

The session's zone is UTC, so a text without an offset is cast to what its clock showed; the zone comes after that.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from dataclasses import dataclass
from decimal import Decimal
from typing import Final, TypeAlias

from pyspark.sql import Column
from pyspark.sql import functions as F  # noqa: N812 - the name by which all know it

from triplewire.clients.historic.plan import Moment

from .numbers_read import SPACE
from .time_patterns import EPOCHS, ISO, ISO_END_OF_DAY, ISO_SPELLINGS, OFFSET, end_of_day, relaxed

Keep: TypeAlias = Callable[[int, str, Column], Column]
"""Makes a named column of something that is used often, in a step; later steps may use it, steps before can't."""

_ZONED: Final = rf":[0-9.]+{OFFSET}\z"
# Most texts that are not canonical: they need no look at all the other spellings.
_COMMON: Final = (
    rf"^[0-9]{{4}}-[0-9]{{2}}-[0-9]{{2}}[T ][0-9]{{2}}:[0-9]{{2}}:[0-9]{{2}}(?:\.[0-9]{{1,9}})?{OFFSET}?\z"
)
# What is written already as it shall be, but for the 29th of February, for which a calendar is needed.
_CANONICAL: Final = (
    r"^(?!0000)[0-9]{4}-(?:(?:0[13578]|1[02])-(?:0[1-9]|[12][0-9]|3[01])|(?:0[469]|11)-(?:0[1-9]|[12][0-9]|30)"
    r"|02-(?:0[1-9]|1[0-9]|2[0-8]))T(?:[01][0-9]|2[0-3]):[0-5][0-9]:[0-5][0-9](?:\.[0-9]{0,5}[1-9])?Z\z"
)
# Whether a pattern reads an offset or a zone, once its quoted texts are taken out.
_QUOTED: Final = re.compile(r"'[^']*'")
_ZONE_LETTERS: Final = frozenset("XxZzOV")
_UTC: Final = frozenset(("UTC", "Z", "GMT", "Etc/UTC"))
_DAY: Final = "INTERVAL 1 DAY"
_HOUR: Final = "INTERVAL 1 HOUR"
_LAST_SECOND: Final = 253402300799  # of the year 9999


@dataclass(frozen=True, slots=True)
class Clock:
    """What a text shows: a moment in UTC, or where it says no offset what a clock on the wall showed."""

    shown: Column
    is_utc: bool | Column


def spelled(text: Column, reading: Moment) -> Column:
    """A text without the white space around it, and of those that may be ISO 8601 in the one spelling that is read."""
    text = F.btrim(text, F.lit(SPACE))
    if reading.formats:
        return text
    other = text
    for pattern, instead in ISO_SPELLINGS:
        other = F.regexp_replace(other, pattern, instead)
    plain = F.replace(text, F.lit(" "), F.lit("T"))
    return F.when(text.rlike(_CANONICAL), text).when(text.rlike(_COMMON), plain).otherwise(other)


def clocks(text: Column, reading: Moment) -> list[Clock]:
    """What a `spelled` text shows by each format, in turn; null where it is not of that."""
    if reading.formats:
        return [_by_format(text, pattern) for pattern in reading.formats]
    return [Clock(_clock(text), text.rlike(_ZONED))]


def moment(text: Column, reading: Moment, keep: Keep, later: Column | None = None) -> Column:
    """The moment of a `spelled` text; null where it is none, or never was.  `later` is whether of two hours with one name the second is meant.

    It is made in steps, as each uses what was made before it more than once.
    """
    name = f"{reading} "
    shown = []
    for number, clock in enumerate(clocks(text, reading)):
        read = clock.shown if reading.formats else F.when(~text.rlike(_CANONICAL), clock.shown)
        at = keep(3, f"{name}clock {number}", read)
        shown.append(keep(4, f"{name}{number}", _placed(at, clock.is_utc, reading.zone, later)))
    found = _written(F.coalesce(*shown) if len(shown) > 1 else shown[0])
    return found if reading.formats else F.when(text.rlike(_CANONICAL), text).otherwise(found)


def moment_of(value: Column, *, has_zone: bool, zone: str, later: Column | None = None) -> Column:
    """A timestamp of the source's own: a moment, or what a clock without a zone showed."""
    return _written(_placed(value.cast("timestamp"), has_zone, zone, later))


def repeated(shown: Column, zone: str) -> Column:
    """Whether the clocks of a zone showed this twice, an hour apart, as in the night when summer time ends."""
    return _second_of(shown, zone) > F.to_utc_timestamp(shown, zone)  # it is less in a skipped hour


def _second_of(shown: Column, zone: str) -> Column:
    """The last moment at which a clock of the zone showed this."""
    return F.to_utc_timestamp(shown + F.expr(_HOUR), zone) - F.expr(_HOUR)


def _placed(shown: Column, is_utc: bool | Column, zone: str, later: Column | None) -> Column:
    """The text of a moment in UTC, with a Z; without where there is no zone."""
    if is_utc is True or not zone or zone in _UTC:
        mark = F.lit("Z") if zone or is_utc is True else F.when(F.lit(is_utc), "Z").otherwise("")
        return F.concat(shown.cast("string"), mark)
    at = _at(shown, zone, later)
    if is_utc is not False:
        at = F.when(is_utc, shown).otherwise(at)
    return F.concat(at.cast("string"), F.lit("Z"))


def _clock(text: Column) -> Column:
    """What a text in ISO 8601 shows, turned to UTC where it says from where."""
    is_end = text.rlike(ISO_END_OF_DAY)
    whole = F.when(is_end, F.regexp_replace(text, ISO_END_OF_DAY, "$100$2")).otherwise(text)
    found = F.when(whole.rlike(ISO), whole).try_cast("timestamp")
    return F.when(is_end, found + F.expr(_DAY)).otherwise(found)


def _by_format(text: Column, pattern: str) -> Clock:
    if pattern in EPOCHS:
        return Clock(_since_1970(text, EPOCHS[pattern]), is_utc=True)
    is_utc = bool(_ZONE_LETTERS & set(_QUOTED.sub("", pattern)))
    read = F.lit(relaxed(pattern))
    ending = end_of_day(pattern)
    if ending is None:
        return Clock(F.try_to_timestamp(text, read), is_utc)
    is_end = text.contains("24") & text.rlike(ending)
    found = F.try_to_timestamp(F.when(is_end, F.regexp_replace(text, ending, "$100$2")).otherwise(text), read)
    return Clock(F.when(is_end, found + F.expr(_DAY)).otherwise(found), is_utc)


def _since_1970(text: Column, thousands: int) -> Column:
    """A count from 1970; what is too large for its unit was counted in a smaller one.  What is below a microsecond is cut off."""
    fraction = r"(?:\.[0-9]+)?" if thousands == 0 else ""
    number = F.when(text.rlike(rf"^-?[0-9]{{1,19}}{fraction}\z"), text).try_cast("decimal(38,9)")
    found: Column | None = None
    for unit in range(thousands, 4):
        micros = number * F.lit(10 ** (6 - 3 * unit)) if unit < 3 else number / F.lit(1000)
        fits = F.abs(number) < F.lit(Decimal((_LAST_SECOND + 1) * 1000**unit))
        found = F.when(fits, micros) if found is None else found.when(fits, micros)
    assert found is not None
    return F.timestamp_micros(found.cast("bigint"))


def _at(shown: Column, zone: str, later: Column | None) -> Column:
    """The moment at which a clock of the zone showed this: of two the first unless the second is meant; null where it never did."""
    moment = F.to_utc_timestamp(shown, zone)
    if later is not None:
        moment = F.when(later, _second_of(shown, zone)).otherwise(moment)
    return F.when(F.from_utc_timestamp(moment, zone) == shown, moment)


def _written(shown: Column) -> Column:
    """XSD 1.1's canonical form; years 1 to 9999: all others are shown with a sign, and the one before them is 0000."""
    beyond = shown.startswith("+") | shown.startswith("-") | shown.startswith("0000")
    return F.when(~beyond, F.replace(shown, F.lit(" "), F.lit("T")))
