"""Spark SQL expressions that parse timestamps and format them as xsd:dateTime in UTC.

No expression depends on the session's time zone. A wall-clock time is held as the instant at which a clock in UTC shows
it, and the mapping's zone is applied afterwards. So a text without an offset gets a `Z` before Spark parses it, days
are added as microseconds, and an instant becomes text only through `format_in_utc`.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from dataclasses import dataclass
from decimal import Decimal
from typing import Final, TypeAlias

from pyspark.sql import Column
from pyspark.sql import functions as F

from triplewire.broker.values.times import UNICODE_SPACES
from triplewire.clients.historic.clocks import make_leading_zeros_optional
from triplewire.clients.historic.plan import TimeFormat

from .number_parsing import XML_WHITESPACE
from .time_patterns import (
    ISO_HOUR_24_PATTERN,
    ISO_TIME_PATTERN,
    ISO_VARIANT_REPLACEMENTS,
    UNIT_EXPONENT_BY_EPOCH_FORMAT,
    UTC_OFFSET_PATTERN,
    UTC_ZONE_NAMES,
    build_hour_24_regex,
)

StoreIntermediateColumn: TypeAlias = Callable[[int, str, Column], Column]
"""Stores a reused expression as a named column of a stage. Only later stages can refer to that column."""

_ENDS_WITH_UTC_OFFSET_PATTERN: Final = rf":[0-9.]+{UTC_OFFSET_PATTERN}\z"
# Matches most non-canonical texts, which can then skip the replacements for other spellings.
_COMMON_ISO_TIME_PATTERN: Final = (
    rf"^[0-9]{{4}}-[0-9]{{2}}-[0-9]{{2}}[T ][0-9]{{2}}:[0-9]{{2}}:[0-9]{{2}}(?:\.[0-9]{{1,9}})?{UTC_OFFSET_PATTERN}?\z"
)
# Matches the usual local time, which has no offset and no hour 24, and can skip the checks for those.
_PLAIN_WALL_TIME_PATTERN: Final = r"^[0-9]{4}-[0-9]{2}-[0-9]{2}T(?:[01][0-9]|2[0-3]):[0-5][0-9]:[0-5][0-9]\z"
# Matches texts that need no conversion. February 29 is excluded, because validating it needs a calendar.
_CANONICAL_DATE_TIME_PATTERN: Final = (
    r"^(?!0000)[0-9]{4}-(?:(?:0[13578]|1[02])-(?:0[1-9]|[12][0-9]|3[01])|(?:0[469]|11)-(?:0[1-9]|[12][0-9]|30)"
    r"|02-(?:0[1-9]|1[0-9]|2[0-8]))T(?:[01][0-9]|2[0-3]):[0-5][0-9]:[0-5][0-9](?:\.[0-9]{0,5}[1-9])?Z\z"
)
# A pattern reads an offset or a zone if it has one of these letters outside of quoted text.
_QUOTED_PATTERN_TEXT_REGEX: Final = re.compile(r"'[^']*'")
_TIME_ZONE_PATTERN_LETTERS: Final = frozenset("XxZzOV")
_MICROSECONDS_PER_DAY: Final = 86_400_000_000
_DAYS_PER_CENTURY: Final = 36_525  # Exact from any day of 1901 to 1999.
_SPARK_FIRST_TWO_DIGIT_YEAR: Final = 2000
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
    with_plain_spaces = F.btrim(F.translate(text, UNICODE_SPACES, " " * len(UNICODE_SPACES)), F.lit(XML_WHITESPACE))
    if time_format.formats:
        return F.when(F.octet_length(text) == F.length(text), text).otherwise(with_plain_spaces)
    respelled = with_plain_spaces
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
        return [
            _apply_century(_parse_with_pattern(text, pattern), pattern, time_format.first_year)
            for pattern in time_format.formats
        ]
    is_plain = text.rlike(_PLAIN_WALL_TIME_PATTERN)
    timestamp = F.when(is_plain, F.concat(text, F.lit("Z")).try_cast("timestamp")).otherwise(_parse_iso_time(text))
    return [ParsedTime(timestamp, ~is_plain & text.rlike(_ENDS_WITH_UTC_OFFSET_PATTERN))]


def parse_timestamp(
    text: Column,
    time_format: TimeFormat,
    store_column: StoreIntermediateColumn,
    is_second_hour: Column | None = None,
    row_zone: Column | None = None,
) -> Column:
    """Convert a normalized text to an xsd:dateTime string, or to null if the time is invalid or does not exist.

    `is_second_hour` selects the second occurrence of an hour that repeats when daylight saving time ends. The
    conversion uses several stages, because each stage uses the previous result more than once. `row_zone` replaces
    the zone of `time_format`.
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
                _to_utc_text(
                    stored_timestamp,
                    parsed.is_utc,
                    time_format.zone if row_zone is None else row_zone,
                    is_second_hour,
                ),
            )
        )
    date_time = _to_canonical_date_time(F.coalesce(*candidates) if len(candidates) > 1 else candidates[0])
    return (
        date_time
        if time_format.formats
        else F.when(text.rlike(_CANONICAL_DATE_TIME_PATTERN), text).otherwise(date_time)
    )


def format_native_timestamp(
    value: Column, *, has_zone: bool, zone: str | Column, is_second_hour: Column | None = None
) -> Column:
    """Convert a typed timestamp of the source, which is an instant or a wall-clock time, to an xsd:dateTime string."""
    return _to_canonical_date_time(
        _to_utc_text(value if has_zone else read_native_wall_time(value), has_zone, zone, is_second_hour)
    )


def read_native_wall_time(value: Column) -> Column:
    """Convert a date, or a timestamp without a zone, to the instant at which a clock in UTC shows it."""
    return F.concat(value.cast("timestamp_ntz").cast("string"), F.lit("Z")).try_cast("timestamp")


def format_in_utc(instant: Column) -> Column:
    """Format an instant as Spark's cast to a string does in a session in UTC."""
    epoch = F.expr("TIMESTAMP_NTZ '1970-01-01 00:00:00'")
    return F.timestamp_add("MICROSECOND", F.unix_micros(instant), epoch).cast("string")


def parse_zone(text: Column, names: tuple[tuple[str, str], ...]) -> Column:
    """Return the IANA name or the offset that a text is, or that `names` has for it, or else null."""
    zone = F.btrim(text)
    if names:
        table = F.create_map(*[F.lit(name) for pair in names for name in pair])
        zone = F.coalesce(F.try_element_at(table, zone), zone)
    # Spark's conversions fail the job for an unknown zone, whereas its parser gives null.
    is_known = F.try_to_timestamp(zone, F.lit("VV")).isNotNull()
    # That parser needs an offset's colon and minutes, and allows more than 14 hours.
    return F.when(F.when(zone.rlike("^[+-]"), zone.rlike(rf"^{UTC_OFFSET_PATTERN}\z")).otherwise(is_known), zone)


def _add_days(timestamp: Column, days: int) -> Column:
    return F.timestamp_micros(F.unix_micros(timestamp) + days * _MICROSECONDS_PER_DAY)


def _apply_century(parsed: ParsedTime, pattern: str, first_year: int) -> ParsedTime:
    """Move a time whose pattern has a two-digit year into the hundred years that start with `first_year`."""
    if first_year == _SPARK_FIRST_TWO_DIGIT_YEAR or _QUOTED_PATTERN_TEXT_REGEX.sub("", pattern).count("y") != 2:
        return parsed
    time = parsed.timestamp
    is_late = time >= F.lit(f"{first_year + 100}-01-01T00:00:00Z").cast("timestamp")
    return ParsedTime(F.when(is_late, _add_days(time, -_DAYS_PER_CENTURY)).otherwise(time), parsed.is_utc)


def is_dst_ambiguous_time(wall_time: Column, zone: str | Column) -> Column:
    """Return whether a wall-clock time occurs twice in `zone`, an hour apart, as when daylight saving time ends."""
    # In a skipped hour, the left side is less than the right side.
    return _wall_time_to_latest_instant(wall_time, zone) > F.to_utc_timestamp(wall_time, zone)


def _wall_time_to_latest_instant(wall_time: Column, zone: str | Column) -> Column:
    """Return the last instant at which the wall-clock time occurred in `zone`."""
    return F.to_utc_timestamp(wall_time + F.expr(_ONE_HOUR), zone) - F.expr(_ONE_HOUR)


def _to_utc_text(timestamp: Column, is_utc: bool | Column, zone: str | Column, is_second_hour: Column | None) -> Column:
    """Format a timestamp in UTC with the suffix Z, or without a suffix if its zone is unknown."""
    if is_utc is True or (isinstance(zone, str) and (not zone or zone in UTC_ZONE_NAMES)):
        suffix = F.lit("Z") if is_utc is True or zone else F.when(F.lit(is_utc), "Z").otherwise("")
        return F.concat(format_in_utc(timestamp), suffix)
    instant = _wall_time_to_instant(timestamp, zone, is_second_hour)
    if is_utc is not False:
        instant = F.when(is_utc, timestamp).otherwise(instant)
    return F.concat(format_in_utc(instant), F.lit("Z"))


def _parse_iso_time(text: Column) -> Column:
    """Parse an ISO 8601 text, and convert it to UTC if it has an offset."""
    is_end_of_day = text.rlike(ISO_HOUR_24_PATTERN)
    without_hour_24 = F.when(is_end_of_day, F.regexp_replace(text, ISO_HOUR_24_PATTERN, "$100$2")).otherwise(text)
    suffix = F.when(text.rlike(_ENDS_WITH_UTC_OFFSET_PATTERN), "").when(text.contains("T"), "Z").otherwise("T00:00:00Z")
    timestamp = F.when(without_hour_24.rlike(ISO_TIME_PATTERN), F.concat(without_hour_24, suffix)).try_cast("timestamp")
    return F.when(is_end_of_day, _add_days(timestamp, 1)).otherwise(timestamp)


def _parse_with_pattern(text: Column, pattern: str) -> ParsedTime:
    if pattern in UNIT_EXPONENT_BY_EPOCH_FORMAT:
        return ParsedTime(_parse_epoch_time(text, UNIT_EXPONENT_BY_EPOCH_FORMAT[pattern]), is_utc=True)
    is_utc = bool(_TIME_ZONE_PATTERN_LETTERS & set(_QUOTED_PATTERN_TEXT_REGEX.sub("", pattern)))
    lenient_pattern = F.lit(make_leading_zeros_optional(pattern) + ("" if is_utc else "|X"))

    def parse(time: Column) -> Column:
        return F.try_to_timestamp(time if is_utc else F.concat(time, F.lit("|Z")), lenient_pattern)

    end_of_day_regex = build_hour_24_regex(pattern)
    if end_of_day_regex is None:
        return ParsedTime(parse(text), is_utc)
    is_end_of_day = text.contains("24") & text.rlike(end_of_day_regex)
    timestamp = parse(F.when(is_end_of_day, F.regexp_replace(text, end_of_day_regex, "$100$2")).otherwise(text))
    return ParsedTime(F.when(is_end_of_day, _add_days(timestamp, 1)).otherwise(timestamp), is_utc)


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


def _wall_time_to_instant(wall_time: Column, zone: str | Column, is_second_hour: Column | None) -> Column:
    """Convert a wall-clock time in `zone` to an instant, or to null if daylight saving time skips that time.

    A time that occurs twice means its first occurrence, unless `is_second_hour` is true.
    """
    instant = F.to_utc_timestamp(wall_time, zone)
    if is_second_hour is not None:
        # `is_second_hour` searches a list of files, so only the few times that occur twice may reach it.
        is_later = F.when(is_dst_ambiguous_time(wall_time, zone), is_second_hour)
        instant = F.when(is_later, _wall_time_to_latest_instant(wall_time, zone)).otherwise(instant)
    return F.when(F.from_utc_timestamp(instant, zone) == wall_time, instant)


def _to_canonical_date_time(text: Column) -> Column:
    """Convert Spark's timestamp text to the canonical form of XSD 1.1, or to null outside the years 1 to 9999.

    Spark writes the year before 1 as 0000, and other years outside the range with a sign.
    """
    is_out_of_range = text.startswith("+") | text.startswith("-") | text.startswith("0000")
    return F.when(~is_out_of_range, F.replace(text, F.lit(" "), F.lit("T")))
