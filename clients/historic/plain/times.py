"""Parses times as `plan.TimeFormat` specifies, with Spark's datetime patterns."""

from __future__ import annotations

import math
from dataclasses import replace
from datetime import UTC, datetime, tzinfo
from decimal import Decimal
from functools import lru_cache

from triplewire.broker.values.namespaces import XSD
from triplewire.broker.values.zones import MAX_XSD_OFFSET, parse_zone
from triplewire.clients.historic.clocks import read_clock
from triplewire.clients.historic.plan import RowRejectionReason, TimeFormat

from .terms import RowRejected, TypedText, canonicalize_decimal


def parse_time(value: object, time_format: TimeFormat, *, is_second_hour: bool = False) -> str:
    """Parse a time into a canonical xsd:dateTime in UTC.

    `is_second_hour` selects the second occurrence of an hour that repeats when daylight saving time ends.

    Raises:
        RowRejected: The value is not a time in this format, or does not exist in the zone.
        SparkRequired: A pattern has a letter that only Spark knows.
    """
    if isinstance(value, bool) or not isinstance(value, str | int | float):
        raise RowRejected(
            RowRejectionReason.IMPOSSIBLE_TIME if isinstance(value, bool) else RowRejectionReason.NOT_A_VALUE
        )
    if isinstance(value, float) and not math.isfinite(value):
        raise RowRejected(RowRejectionReason.IMPOSSIBLE_TIME)
    if isinstance(value, TypedText) and value.datatype in (f"{XSD}date", f"{XSD}dateTime"):
        time_format = replace(time_format, formats=())
    text = value if isinstance(value, str) else canonicalize_decimal(f"{Decimal(repr(value)):f}")
    return _convert_to_utc_text(text, time_format, is_second_hour)


@lru_cache(maxsize=1024)  # All observations of a row have the same time.
def _convert_to_utc_text(text: str, time_format: TimeFormat, is_second_hour: bool) -> str:
    time = read_clock(text, time_format)
    if time is not None and time.tzinfo is None and time_format.needs_offset:
        raise RowRejected(RowRejectionReason.IMPOSSIBLE_TIME)
    try:
        if time is not None and time.tzinfo is None and time_format.zone:
            time = _place_in_zone(time.replace(fold=is_second_hour), find_zone(time_format.zone))
        if time is not None:
            return format_date_time(time if time.tzinfo is None else time.astimezone(UTC))
    except OverflowError:
        pass
    raise RowRejected(RowRejectionReason.IMPOSSIBLE_TIME)


@lru_cache(maxsize=256)
def find_zone(name: str) -> tzinfo | None:
    """Return the zone with an IANA name or an offset, or None if there is no such zone."""
    try:
        return parse_zone(name, MAX_XSD_OFFSET)
    except ValueError:
        return None


def _place_in_zone(wall_time: datetime, zone: tzinfo | None) -> datetime | None:
    if zone is None:
        return None
    instant = wall_time.replace(tzinfo=zone).astimezone(UTC)
    # A time in the hour skipped by daylight saving does not survive a round trip.
    return instant if instant.astimezone(zone).replace(tzinfo=None) == wall_time else None


def format_date_time(time: datetime) -> str:
    """Format a time in UTC, or a time without a zone, as a canonical xsd:dateTime."""
    fraction = f".{time.microsecond:06d}".rstrip("0").rstrip(".")
    zone = "Z" if time.tzinfo is not None else ""
    return f"{time.replace(tzinfo=None, microsecond=0).isoformat()}{fraction}{zone}"
