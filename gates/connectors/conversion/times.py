"""Converts the times that devices send to xsd:dateTime, following an input's settings `times` and `zone`."""

from __future__ import annotations

import logging
import re
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from itertools import permutations

from triplewire.broker.config.connectors import InputConfig
from triplewire.broker.errors import InvalidSetting
from triplewire.broker.values.time_patterns import INPUT_RULES, DatePattern, describe_likely_mistake
from triplewire.broker.values.times import ParsedTime, parse_common_datetime, parse_iso_datetime
from triplewire.broker.values.zones import parse_zone

log = logging.getLogger("triplewire.gates.connectors")

_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
# The range spans less than a factor of 1,000, so a number is plausible in at most one unit. A smaller number has a
# larger unit, or comes from a clock that was never set.
_MIN_PLAUSIBLE_UNIX_TIME_S = 315_532_800  # the year 1980
_MAX_PLAUSIBLE_UNIX_TIME_S = 7_258_118_400  # the year 2200
_FIRST_PLAUSIBLE_YEAR = 1980
_FIRST_IMPLAUSIBLE_YEAR = 2200
_MAX_YEARS_WITHIN_SERIES = 30
_YEARS_OF_UNSET_CLOCKS = {1, 1601, 1970}  # the epochs of .NET and Go, of Windows, and of Unix
_UNITS_PER_SECOND = {"epoch_s": 1, "epoch_ms": 10**3, "epoch_us": 10**6, "epoch_ns": 10**9}
_NUMBER_PATTERN = re.compile(r"-?[0-9]{1,30}(\.[0-9]{1,30})?")
_XSD_DATETIME_WITH_ZONE_PATTERN = re.compile(r"[0-9]{4}-..-..T..:..:[0-9.]+(Z|[+-]..:..)")


class RepeatedLocalTime(str):
    """The likelier of the two `meanings` that a local time has when daylight saving time ends, as an xsd:dateTime."""

    __slots__ = ("meanings",)
    meanings: tuple[str, ...]


class MessageTimestampParser:
    """A converter from the timestamps in messages, such as Unix times or formatted dates, to xsd:dateTime values."""

    def __init__(self, config_section_name: str, config: InputConfig) -> None:
        """Read the accepted time formats and the default time zone.

        `config_section_name` names the settings section in errors.

        Raises:
            InvalidSetting: If a format or the zone is unknown, or the formats do not determine one time.
        """
        self._config_section_name = config_section_name
        self._unix_time_units = [name for name in config.times if name in _UNITS_PER_SECOND]
        self._patterns = _compile_patterns(f"{config_section_name}.times", config.times)
        try:
            self._default_time_zone = parse_zone(config.zone) if config.zone else None
        except ValueError as error:
            raise InvalidSetting(f"{config_section_name}.zone", str(error)) from error

    def convert_timestamp(self, value: object, received_at: datetime | None) -> object:
        """Convert a Unix time or a formatted date to xsd:dateTime text. Return other values unchanged.

        Unchanged values are validated later, against the variable's datatype.

        Raises:
            ValueError: If the value fits none of the configured formats, or is a local time that does not exist, or
                whose zone is unknown.
        """
        if isinstance(value, str):
            return self._convert_text(value.strip(), received_at)
        if isinstance(value, bool) or not isinstance(value, int | Decimal):
            return value
        # A pattern such as yyyyMMddHHmmss also fits a JSON number.
        if _find_plausible_unit(value) not in self._unix_time_units and (parsed := self._match_patterns(str(value))):
            return self._format_in_zone(parsed, received_at)
        return self._convert_unix_time(Decimal(value))

    def _convert_text(self, text: str, received_at: datetime | None) -> str:
        parsed = self._match_patterns(text)
        if parsed is None and _XSD_DATETIME_WITH_ZONE_PATTERN.fullmatch(text):
            return text
        if parsed := parsed or parse_iso_datetime(text):
            return self._format_in_zone(parsed, received_at)
        if _NUMBER_PATTERN.fullmatch(text):
            return self._convert_unix_time(Decimal(text))
        if self._patterns:
            raise ValueError(f"{text!r:.100} is not {self._describe_formats()}")
        # Not beside patterns, because one of them may have the day before the month.
        if parsed := parse_common_datetime(text, needs_time_of_day=True):
            return self._format_in_zone(parsed, received_at)
        return text

    def _match_patterns(self, text: str) -> ParsedTime | None:
        readings = {parsed: pattern.text for pattern in self._patterns if (parsed := pattern.parse(text))}
        if len(readings) > 1:
            raise ValueError(f"{text!r:.100} is a different time in {' and '.join(readings.values())}")
        return next(iter(readings), None)

    def _convert_unix_time(self, number: Decimal) -> str:
        unit = _find_plausible_unit(number)
        if unit is not None and unit in self._unix_time_units:
            return format_unix_time_as_xsd_datetime(number / _UNITS_PER_SECOND[unit])
        hint = f'; try times = "{unit}"' if unit else ""
        raise ValueError(f"{number!s:.100} is not {self._describe_formats()}{hint}")

    def _describe_formats(self) -> str:
        formats = [f"a time of the form {pattern.text}" for pattern in self._patterns]
        if self._unix_time_units:
            formats.append(f"a time from 1980 to 2200 in {' or '.join(self._unix_time_units)}")
        return ", or ".join(formats) or "an xsd:dateTime"

    def _format_in_zone(self, parsed: ParsedTime, received_at: datetime | None) -> str:
        if parsed.moment.tzinfo is not None:
            return parsed.format_as_xsd_datetime()
        first, second = self._apply_configured_time_zone(parsed.moment)
        if first == second:
            return parsed._replace(moment=first).format_as_xsd_datetime()
        meanings = tuple(parsed._replace(moment=moment).format_as_xsd_datetime() for moment in (first, second))
        is_second_closer = received_at is not None and abs(second - received_at) < abs(first - received_at)
        time = RepeatedLocalTime(meanings[is_second_closer])
        time.meanings = meanings
        return time

    def _apply_configured_time_zone(self, local: datetime) -> tuple[datetime, datetime]:
        """Return the earliest and the latest moment that a local time can mean."""
        zone = self._default_time_zone
        if zone is None:
            raise ValueError(
                f"{local.isoformat()} has no offset from UTC; set {self._config_section_name}.zone to the zone of the "
                'sender\'s clock, such as "Europe/Berlin" or "UTC"'
            )
        try:
            first, second = (local.replace(tzinfo=zone, fold=fold).astimezone(UTC) for fold in (0, 1))
        except OverflowError as error:
            raise ValueError(f"{local.isoformat()} is out of range") from error
        if first > second:
            raise ValueError(f"{local.isoformat()} does not exist in {zone}")
        return first, second


class ReadingYearCheck:
    """The check that a reading's time does not come from a clock that was never set, in whichever format it arrives.

    Unlike a small Unix time, a written date before 1980 can be meant, as in a series of weather records. So only the
    years are refused in which clocks start, and those only until a year near them shows that the input loads old data.
    """

    def __init__(self, config: InputConfig) -> None:
        self._accepts_any_year = config.old_readings
        self._old_years: set[int] = set()

    def check(self, time: datetime) -> None:
        """Raise `ValueError` if the time of a reading is implausible."""
        if _FIRST_PLAUSIBLE_YEAR <= time.year < _FIRST_IMPLAUSIBLE_YEAR or self._accepts_any_year:
            return
        if time.year < _FIRST_PLAUSIBLE_YEAR:
            # A time zone can move a clock's first hours into the year before.
            next_day = time + timedelta(days=1)
            if _YEARS_OF_UNSET_CLOCKS.isdisjoint((time.year, next_day.year)):
                self._old_years.add(time.year)
                return
            if any(abs(time.year - year) <= _MAX_YEARS_WITHIN_SERIES for year in self._old_years):
                return
        raise ValueError(
            f"{time.isoformat()} seems to come from a clock that was not set; correct the device's clock, or set "
            "old_readings = true if the time is right"
        )


def format_unix_time_as_xsd_datetime(seconds: Decimal) -> str:
    """Format a non-negative number of seconds since 1970 as an xsd:dateTime in UTC, with up to nine decimals."""
    whole_seconds, fraction = divmod(seconds, 1)
    moment = _EPOCH + timedelta(seconds=int(whole_seconds))
    return ParsedTime(moment, int(fraction * 10**9)).format_as_xsd_datetime()


def _find_plausible_unit(number: int | Decimal) -> str | None:
    for unit, scale in _UNITS_PER_SECOND.items():
        if _MIN_PLAUSIBLE_UNIX_TIME_S * scale <= number < _MAX_PLAUSIBLE_UNIX_TIME_S * scale:
            return unit
    return None


def _compile_patterns(setting: str, formats: tuple[str, ...]) -> list[DatePattern]:
    """Compile the date patterns among `formats`. Raise `InvalidSetting` if one is invalid, or two contradict."""
    patterns = []
    for text in formats:
        if text in _UNITS_PER_SECOND:
            continue
        if text.lower().startswith(("epoch", "unix")):
            raise InvalidSetting(setting, f"{text!r} is none of the units {', '.join(_UNITS_PER_SECOND)}")
        try:
            pattern = DatePattern(text, INPUT_RULES)
            pattern.check_determines_time()
        except ValueError as error:
            # A setting that is one string has been split at its commas.
            hint = '; a pattern with a comma must be in a list, as ["MMM d, yyyy"]' if len(formats) > 1 else ""
            raise InvalidSetting(setting, f"{text!r}: {error}{hint}") from error
        patterns.append(pattern)
        if mistake := describe_likely_mistake(text, INPUT_RULES):
            log.warning("%s: %r: %s", setting, text, mistake)
    for one, other in permutations(patterns, 2):
        if other.parse(one.example) not in {None, one.parse(one.example)}:
            raise InvalidSetting(
                setting,
                f"{one.text!r} and {other.text!r} read {one.example!r} as different times; use an input for each",
            )
    return patterns
