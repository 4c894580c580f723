"""The parser of the time zones in settings, options, URL parameters and mappings, and of the offsets in times."""

from __future__ import annotations

import re
from datetime import UTC, timedelta, timezone, tzinfo
from functools import lru_cache
from zoneinfo import ZoneInfo

MAX_OFFSET = timedelta(hours=23, minutes=59)  # RFC 3339, 5.6
MAX_XSD_OFFSET = timedelta(hours=14)  # XSD 1.1 Part 2, 3.3.7
ZONE_DESCRIPTION = "a time zone such as Europe/Berlin or UTC, or an offset such as +01:00"

_OFFSET_PATTERN = re.compile(r"([+-])([0-9]{2})(?::?([0-5][0-9]))?")
_NAMES_OF_UTC = frozenset({"Z", "UTC", "GMT"})


def parse_zone(text: str, max_offset: timedelta = MAX_OFFSET) -> tzinfo:
    """Parse the IANA name of a time zone, `Z`, or an offset such as `+01:00`, `+0100` or `+01`.

    Raises:
        ValueError: The text is none of these, or its offset exceeds `max_offset`. The message is meant for users.
    """
    try:
        if text in _NAMES_OF_UTC or text.startswith(("+", "-")):
            return parse_offset(text, max_offset)
        return ZoneInfo(text)
    except (LookupError, ValueError, OSError) as error:
        raise ValueError(f"{text!r:.100} is not {ZONE_DESCRIPTION}") from error


@lru_cache(maxsize=256)  # The times of one source have few offsets.
def parse_offset(text: str, max_offset: timedelta = MAX_OFFSET) -> timezone:
    """Parse the offset at the end of a time: hours and optional minutes, or `Z`, `UTC` or `GMT` in any case.

    Raises:
        ValueError: The text is not an offset, or exceeds `max_offset`.
    """
    if text.upper() in _NAMES_OF_UTC:
        return UTC
    match = _OFFSET_PATTERN.fullmatch(text)
    if match is None:
        raise ValueError(f"{text!r:.100} is not an offset from UTC")
    offset = timedelta(hours=int(match[2]), minutes=int(match[3] or 0))
    if offset > max_offset:
        raise ValueError(f"the offset {text} is too large")
    return timezone(-offset if match[1] == "-" else offset)
