"""Spark SQL expressions that parse timestamps and format them as xsd:dateTime in UTC.

The session's time zone is UTC, so casting a text without an offset gives its wall-clock time. The mapping's
zone is applied afterwards.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from dataclasses import dataclass
from decimal import Decimal
from typing import Final, TypeAlias

from pyspark.sql import Column
from pyspark.sql import functions as F  # noqa: N812

from triplewire.clients.historic.plan import TimeFormat

from .number_parsing import XML_WHITESPACE
from .time_patterns import (
    ISO_HOUR_24_PATTERN,
    ISO_TIME_PATTERN,
    ISO_VARIANT_REPLACEMENTS,
    UNIT_EXPONENT_BY_EPOCH_FORMAT,
    UTC_OFFSET_PATTERN,
    build_hour_24_regex,
    make_leading_zeros_optional,
)

StoreIntermediateColumn: TypeAlias = Callable[[int, str, Column], Column]
"""Stores a reused expression as a named column of a step. Only later steps can refer to that column."""

_ENDS_WITH_UTC_OFFSET_PATTERN: Final = rf":[0-9.]+{UTC_OFFSET_PATTERN}\z"
# Matches most non-canonical texts, which can then skip the replacements for other spellings.
_COMMON_ISO_TIME_PATTERN: Final = rf"^[0-9]{{4}}-[0-9]{{2}}-[0-9]{{2}}[T ][0-9]{{2}}:[0-9]{{2}}:[0-9]{{2}}(?:\.[0-9]{{1,9}})?{UTC_OFFSET_PATTERN}?\z"
# Matches texts that need no conversion. February 29 is excluded, because validating it needs a calendar.
_CANONICAL_DATE_TIME_PATTERN: Final = (
    r"^(?!0000)[0-9]{4}-(?:(?:0[13578]|1[02])-(?:0[1-9]|[12][0-9]|3[01])|(?:0[469]|11)-(?:0[1-9]|[12][0-9]|30)"
    r"|02-(?:0[1-9]|1[0-9]|2[0-8]))T(?:[01][0-9]|2[0-3]):[0-5][0-9]:[0-5][0-9](?:\.[0-9]{0,5}[1-9])?Z\z"
)
# A pattern reads an offset or a zone if it has one of these letters outside of quoted text.
_QUOTED_PATTERN_TEXT_REGEX: Final = re.compile(r"'[^']*'")
_TIME_ZONE_PATTERN_LETTERS: Final = frozenset("XxZzOV")
_UTC_ZONE_NAMES: Final = frozenset(("UTC", "Z", "GMT", "Etc/UTC"))
_ONE_DAY: Final = "INTERVAL 1 DAY"
_ONE_HOUR: Final = "INTERVAL 1 HOUR"
_MAX_EPOCH_SECONDS: Final = 253402300799  # The last second of the year 9999.


@dataclass(frozen=True, slots=True)
class ParsedTime:
    """A parsed timestamp: an instant in UTC if the text had an offset, and otherwise a wall-clock time."""

    timestamp: Column
    is_utc: bool | Column


def normalize_time_text(text: Column, time_format: TimeFormat) -> Column:
    """Trim a time text and, if ISO 8601 is expected, convert its variants to the one spelling that is parsed."""
    text = F.btrim(text, F.lit(XML_WHITESPACE))
    if time_format.formats:
        return text
    respelled = text
    for pattern, replacement in ISO_VARIANT_REPLACEMENTS:
        respelled = F.regexp_replace(respelled, pattern, replacement)
    with_separator = F.replace(text, F.lit(" "), F.lit("T"))
    return (
        F.when(text.rlike(_CANONICAL_DATE_TIME_PATTERN), text)
        .when(text.rlike(_COMMON_ISO_TIME_PATTERN), with_separator)
        .otherwise(respelled)
    )


def parse_with_each_format(text: Column, time_format: TimeFormat) -> list[ParsedTime]:
    """Parse a time text with each pattern of `time_format`, or as ISO 8601, and return one result per pattern.

    The text must come from `normalize_time_text`. A result is null if the text does not match that pattern.
    """
    if time_format.formats:
        return [_parse_with_pattern(text, pattern) for pattern in time_format.formats]
    return [ParsedTime(_parse_iso_time(text), text.rlike(_ENDS_WITH_UTC_OFFSET_PATTERN))]


def parse_timestamp(
    text: Column,
    time_format: TimeFormat,
    store_column: StoreIntermediateColumn,
    is_second_hour: Column | None = None,
) -> Column:
    """Convert a normalized text to an xsd:dateTime string, or to null if the time is invalid or does not exist.

    `is_second_hour` selects the second occurrence of an hour that repeats when daylight saving time ends. The
    conversion uses several steps, because each step uses the previous result more than once.
    """
    key_prefix = f"{time_format} "
    candidates = []
    for number, parsed in enumerate(parse_with_each_format(text, time_format)):
        timestamp = (
            parsed.timestamp
            if time_format.formats
            else F.when(~text.rlike(_CANONICAL_DATE_TIME_PATTERN), parsed.timestamp)
        )
        stored_timestamp = store_column(3, f"{key_prefix}clock {number}", timestamp)
        candidates.append(
            store_column(
                4,
                f"{key_prefix}{number}",
                _to_utc_text(stored_timestamp, parsed.is_utc, time_format.zone, is_second_hour),
            )
        )
    date_time = _to_canonical_date_time(F.coalesce(*candidates) if len(candidates) > 1 else candidates[0])
    return (
        date_time
        if time_format.formats
        else F.when(text.rlike(_CANONICAL_DATE_TIME_PATTERN), text).otherwise(date_time)
    )


def format_native_timestamp(
    value: Column, *, has_zone: bool, zone: str, is_second_hour: Column | None = None
) -> Column:
    """Convert a typed timestamp of the source, which is an instant or a wall-clock time, to an xsd:dateTime string."""
    return _to_canonical_date_time(_to_utc_text(value.cast("timestamp"), has_zone, zone, is_second_hour))


def is_dst_ambiguous_time(wall_time: Column, zone: str) -> Column:
    """Return whether a wall-clock time occurs twice in `zone`, an hour apart, as when daylight saving time ends."""
    # In a skipped hour, the left side is less than the right side.
    return _wall_time_to_latest_instant(wall_time, zone) > F.to_utc_timestamp(wall_time, zone)


def _wall_time_to_latest_instant(wall_time: Column, zone: str) -> Column:
    """Return the last instant at which the wall-clock time occurred in `zone`."""
    return F.to_utc_timestamp(wall_time + F.expr(_ONE_HOUR), zone) - F.expr(_ONE_HOUR)


def _to_utc_text(
    timestamp: Column, is_utc: bool | Column, zone: str, is_second_hour: Column | None
) -> Column:
    """Format a timestamp in UTC with the suffix Z, or without a suffix if its zone is unknown."""
    if is_utc is True or not zone or zone in _UTC_ZONE_NAMES:
        suffix = F.lit("Z") if zone or is_utc is True else F.when(F.lit(is_utc), "Z").otherwise("")
        return F.concat(timestamp.cast("string"), suffix)
    instant = _wall_time_to_instant(timestamp, zone, is_second_hour)
    if is_utc is not False:
        instant = F.when(is_utc, timestamp).otherwise(instant)
    return F.concat(instant.cast("string"), F.lit("Z"))


def _parse_iso_time(text: Column) -> Column:
    """Parse an ISO 8601 text, and convert it to UTC if it has an offset."""
    is_end_of_day = text.rlike(ISO_HOUR_24_PATTERN)
    without_hour_24 = F.when(is_end_of_day, F.regexp_replace(text, ISO_HOUR_24_PATTERN, "$100$2")).otherwise(
        text
    )
    timestamp = F.when(without_hour_24.rlike(ISO_TIME_PATTERN), without_hour_24).try_cast("timestamp")
    return F.when(is_end_of_day, timestamp + F.expr(_ONE_DAY)).otherwise(timestamp)


def _parse_with_pattern(text: Column, pattern: str) -> ParsedTime:
    if pattern in UNIT_EXPONENT_BY_EPOCH_FORMAT:
        return ParsedTime(_parse_epoch_time(text, UNIT_EXPONENT_BY_EPOCH_FORMAT[pattern]), is_utc=True)
    is_utc = bool(_TIME_ZONE_PATTERN_LETTERS & set(_QUOTED_PATTERN_TEXT_REGEX.sub("", pattern)))
    lenient_pattern = F.lit(make_leading_zeros_optional(pattern))
    end_of_day_regex = build_hour_24_regex(pattern)
    if end_of_day_regex is None:
        return ParsedTime(F.try_to_timestamp(text, lenient_pattern), is_utc)
    is_end_of_day = text.contains("24") & text.rlike(end_of_day_regex)
    timestamp = F.try_to_timestamp(
        F.when(is_end_of_day, F.regexp_replace(text, end_of_day_regex, "$100$2")).otherwise(text),
        lenient_pattern,
    )
    return ParsedTime(F.when(is_end_of_day, timestamp + F.expr(_ONE_DAY)).otherwise(timestamp), is_utc)


def _parse_epoch_time(text: Column, unit_exponent: int) -> Column:
    """Parse a Unix time in seconds, milliseconds, microseconds or nanoseconds, truncated to microseconds.

    A number that is too large for its unit is read in a finer unit.
    """
    fraction = r"(?:\.[0-9]+)?" if unit_exponent == 0 else ""
    number = F.when(text.rlike(rf"^-?[0-9]{{1,19}}{fraction}\z"), text).try_cast("decimal(38,9)")
    result: Column | None = None
    for unit in range(unit_exponent, 4):
        micros = number * F.lit(10 ** (6 - 3 * unit)) if unit < 3 else number / F.lit(1000)
        fits = F.abs(number) < F.lit(Decimal((_MAX_EPOCH_SECONDS + 1) * 1000**unit))
        result = F.when(fits, micros) if result is None else result.when(fits, micros)
    assert result is not None
    return F.timestamp_micros(result.cast("bigint"))


def _wall_time_to_instant(wall_time: Column, zone: str, is_second_hour: Column | None) -> Column:
    """Convert a wall-clock time in `zone` to an instant, or to null if daylight saving time skips that time.

    A time that occurs twice means its first occurrence, unless `is_second_hour` is true.
    """
    instant = F.to_utc_timestamp(wall_time, zone)
    if is_second_hour is not None:
        instant = F.when(is_second_hour, _wall_time_to_latest_instant(wall_time, zone)).otherwise(instant)
    return F.when(F.from_utc_timestamp(instant, zone) == wall_time, instant)


def _to_canonical_date_time(text: Column) -> Column:
    """Convert Spark's timestamp text to the canonical form of XSD 1.1, or to null outside the years 1 to 9999.

    Spark writes the year before 1 as 0000, and other years outside the range with a sign.
    """
    is_out_of_range = text.startswith("+") | text.startswith("-") | text.startswith("0000")
    return F.when(~is_out_of_range, F.replace(text, F.lit(" "), F.lit("T")))
