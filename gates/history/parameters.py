"""The parameters of a request for a history. An invalid parameter raises `MalformedRequest`, with its name."""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from dataclasses import replace
from datetime import UTC, datetime, tzinfo
from itertools import product

from triplewire.broker.errors import MalformedRequest
from triplewire.broker.history.points import (
    DAY_US,
    MAX_TIME_US,
    MIN_TIME_US,
    Period,
    format_time,
    parse_term,
    parse_time,
    to_datetime,
    to_microseconds,
)
from triplewire.broker.history.read.intervals import (
    FIRST_MONDAY,
    FixedIntervals,
    Intervals,
    IntervalsWithinDays,
    Months,
)
from triplewire.broker.history.read.meter_summaries import METER_AGGREGATES
from triplewire.broker.history.read.newest_ranges import NEWEST, NewestRange
from triplewire.broker.history.read.reading import MAX_ROWS, KeyTerm, PageStart, Selection
from triplewire.broker.values.durations import Duration, parse_duration, parse_duration_ns
from triplewire.broker.values.relative_times import parse_relative_time
from triplewire.broker.values.times import MAX_CLOCK_SKEW, parse_time_option
from triplewire.broker.values.zones import ZONE_DESCRIPTION, parse_zone
from triplewire.broker.wire.aggregates import AGGREGATES, CLOSED_ENDS, COMBINATIONS, DEFAULT_AGGREGATES, RESTARTS
from triplewire.broker.wire.media import RESULTS_FORMATS, ResponseFormat, negotiate_response_format
from triplewire.gates.http.parameters import UrlParameters

_CONFLICTS = (
    *product(["at"], ["from", "to", "last", "every"]),
    ("last", "every"),
    *product(["after"], ["at", "last", "limit", "page"]),
    *product(["at", "last"], ["aggregates", "fill", "combine"]),
    *product(["combine"], ["limit", "page"]),
)
_FORMATS_BY_NAME = {format_.oxigraph_format.name.rpartition(" ")[2].lower(): format_ for format_ in RESULTS_FORMATS}
# An IRI can have spaces outside ASCII, which `\s` would match.
TERM_PATTERN = re.compile(r'<[^<>\x00-\x20]*>|_:[\w.-]+|"(?>[^"\\]|\\.)*+"(?:@[\w-]+|\^\^<[^<>\x00-\x20]*>)?')
# These change when a point is added to an earlier interval.
_LOOKING_BACK_AGGREGATES = METER_AGGREGATES | {"weighted_mean"}
_PAGE_PATTERN = re.compile(r"([0-9]{1,18})\.([0-9]{1,10})\.(-?[0-9]{1,18})(?:\.([0-9]{1,17}))?")
# In a URL, a + that is not escaped stands for a space. So a space before an offset without a sign is its plus sign.
_SPACED_TIME_PATTERN = re.compile(r"([0-9-]+)[T ]([0-9:.]+)(?: ?(Z|[+-][0-9:]+)| {1,2}([0-9:]+))?")
_MAX_DURATION_CHARS = 40
_MAX_LAST_COUNT = 10**9
_MAX_PERIODS_IN_HEADER = 20  # proxies limit the size of headers


def choose_format(parameters: UrlParameters, accept: str | None) -> ResponseFormat:
    """Return the format that `format` names, or else the one that the Accept header selects."""
    name = parameters.get_single("format")
    if name is None:
        return negotiate_response_format(accept, RESULTS_FORMATS)
    if name not in _FORMATS_BY_NAME:
        raise _invalid("format", name, f"one of {', '.join(_FORMATS_BY_NAME)}")
    return _FORMATS_BY_NAME[name]


def parse_selection(
    parameters: UrlParameters,
    key_variables: Sequence[str],
    max_hold_us: int | None = None,
    restarts: bool | None = None,
    now_us: int | None = None,
) -> Selection:
    """Parse the parameters of a read, given the variables of the history's key and the defaults in its settings.

    Relative times count from `now_us`, or else from the present.
    """
    for first, second in _CONFLICTS:
        if first in parameters and second in parameters:
            raise MalformedRequest(f"the parameters {first} and {second} exclude each other")
    zone = _parse_zone(parameters.get_single("timezone"))
    page_start = _parse_page_start(parameters.get_single("page"))
    if page_start is not None:
        now_us = page_start.now_us
    is_relative = any(
        text.startswith(("now", NEWEST)) for name, text in parameters.pairs if name in {"from", "to", "at"}
    )
    now = datetime.now(zone) if now_us is None else to_datetime(now_us).astimezone(zone)
    start_us = _parse_time(parameters, "from", now, MIN_TIME_US)
    end_us = _parse_time(parameters, "to", now, MAX_TIME_US)
    if start_us > end_us:
        raise MalformedRequest("the parameter from is later than to")
    _check_rounded_range(parameters)
    last_count = _parse_count(parameters, "last", _MAX_LAST_COUNT)
    if "at" in parameters:
        end_us = _parse_time(parameters, "at", now, MAX_TIME_US - 1) + 1
        last_count = 1
    intervals = _parse_intervals(parameters, zone)
    if (choice := parse_choice(parameters, "restarts", list(RESTARTS))) is not None:
        restarts = RESTARTS[choice]
    selection = Selection(
        key_terms=_parse_keys(parameters, key_variables),
        start_us=start_us,
        end_us=end_us,
        relative_to_us=to_microseconds(now) if is_relative else None,
        zone=zone,
        last_count=last_count,
        aggregates=_parse_aggregates(parameters) or (() if intervals is None else DEFAULT_AGGREGATES),
        intervals=intervals,
        fill=parse_choice(parameters, "fill", ["previous"]) is not None,
        max_hold_us=_parse_max_hold(parameters.get_single("max_hold"), max_hold_us),
        restarts=restarts,
        combination=parse_choice(parameters, "combine", COMBINATIONS),
        is_ordered_by_time=parse_choice(parameters, "order", ["key", "time"]) == "time",
        limit=_parse_count(parameters, "limit", MAX_ROWS),
        page_start=page_start,
        cursor=parameters.get_single("after"),
    )
    selection = _choose_ends(parameters, selection, now)
    _check_selection(selection)
    is_until_now = (parameters.get_single("from") or "").startswith("now") and "to" not in parameters
    if is_until_now and selection.aggregates and intervals is None and start_us <= to_microseconds(now):
        # Otherwise one point from a wrong clock would be part of "the last 15 minutes" until its time has come.
        return replace(selection, end_us=to_microseconds(now + MAX_CLOCK_SKEW))
    return selection


def _choose_ends(parameters: UrlParameters, selection: Selection, now: datetime) -> Selection:
    """Apply the parameter `closed`, and the times that count from each key's newest point."""
    start, end, at = (_get_newest_time(parameters, name) for name in ("from", "to", "at"))
    is_one_interval = selection.intervals is None
    # An hour up to the newest point has four readings of a quarter of an hour, and not five.
    closed = parse_choice(parameters, "closed", CLOSED_ENDS) or ("end" if start and is_one_interval else "start")
    includes_end = closed == "end" and bool(selection.aggregates)
    end_offset_us = 0
    if includes_end and is_one_interval and "from" not in parameters:
        # The interval starts at its oldest point, which it must not exclude.
        includes_end = False
        end_offset_us = 1
    selection = replace(selection, includes_end=includes_end, end_offset_us=end_offset_us)
    if not (start or end or at):
        return replace(selection, end_us=min(selection.end_us + end_offset_us, MAX_TIME_US))
    if start and end and _parse_newest_time("from", start, now) > _parse_newest_time("to", end, now):
        raise MalformedRequest("the parameter from is later than to")
    end = at or end or NEWEST
    if at or (end == NEWEST and not includes_end):
        end_offset_us = 1
    # The history's own `max_hold` does not apply, or late readings would silently give no rows.
    search_start_us = MIN_TIME_US
    if "max_hold" in parameters and selection.max_hold_us is not None:
        search_start_us = min(selection.end_us, to_microseconds(now)) - selection.max_hold_us
    search_end_us = min(selection.end_us + includes_end, to_microseconds(now + MAX_CLOCK_SKEW))
    return replace(selection, newest_range=NewestRange(start, end, end_offset_us, search_start_us, search_end_us))


def _get_newest_time(parameters: UrlParameters, name: str) -> str | None:
    text = parameters.get_single(name)
    return text if text and text.startswith(NEWEST) else None


def _parse_newest_time(name: str, text: str, newest: datetime) -> datetime:
    moment = parse_relative_time(text, newest, NEWEST)
    if moment is None:
        raise _invalid(name, text, f"a time such as {NEWEST} or {NEWEST}-1h")
    return moment


def _check_rounded_range(parameters: UrlParameters) -> None:
    """Refuse the same rounded time at both ends, which in Grafana is a whole period, but here is always empty.

    The texts are compared, because a range such as `now/w` to `now/d` is valid, although it is empty on Mondays.
    """
    start = parameters.get_single("from") or ""
    _, slash, unit = start.rpartition("/")
    if slash and unit.isalpha() and start == parameters.get_single("to"):
        raise MalformedRequest(
            f"the range from {start} to {start} is always empty, because both ends round down; "
            f"for the whole period, end the range at {start}+1{unit}"
        )


def _check_selection(selection: Selection) -> None:
    if selection.combination and not selection.aggregates:
        raise MalformedRequest("the parameter combine needs every or aggregates, because series have different times")
    if selection.is_ordered_by_time and (selection.limit or selection.page_start):
        raise MalformedRequest("order=time excludes the parameters limit and page, because pages are ordered by key")
    if selection.cursor is not None and (
        selection.fill
        or selection.newest_range
        or selection.combination
        or _LOOKING_BACK_AGGREGATES.intersection(selection.aggregates)
        or (selection.aggregates and selection.intervals is None)
    ):
        raise MalformedRequest(
            "the parameter after excludes fill, combine, increase, difference, rate, resets, ignored, weighted_mean, "
            "newest, and aggregates without every; repeat the request with the start of the last interval as from"
        )


def parse_choice(parameters: UrlParameters, name: str, choices: Sequence[str]) -> str | None:
    """Return the value of a parameter that must be one of `choices`, or None if it is absent."""
    text = parameters.get_single(name)
    if text is not None and text not in choices:
        raise _invalid(name, text, " or ".join(choices))
    return text


def _parse_aggregates(parameters: UrlParameters) -> tuple[str, ...]:
    names = dict.fromkeys(name.strip() for text in parameters.get_all("aggregates") for name in text.split(","))
    for name in names:
        if name not in AGGREGATES:
            raise _invalid("aggregates", name, f"a list of {', '.join(AGGREGATES)}")
    return tuple(names)


def _parse_keys(parameters: UrlParameters, key_variables: Sequence[str]) -> tuple[tuple[KeyTerm, ...], ...]:
    names = [f"key_{variable}" for variable in key_variables]
    for name, _ in parameters.pairs:
        if name.startswith("key_") and name not in names:  # to ignore it would select all keys
            raise MalformedRequest(
                f"the parameter {name:.100} is not a column of the key; there are {', '.join(names)}"
            )
    first_terms, *other_terms = [parse_key_terms(name, parameters.get_all(name)) for name in names]
    return (*parse_key_terms("key", parameters.get_all("key")), *first_terms), *other_terms


def parse_key_terms(name: str, texts: Iterable[str]) -> tuple[KeyTerm, ...]:
    """Parse the values of the parameter `name`. Those that start with `<`, `"` or `_:` are terms in N-Triples."""
    return tuple(_parse_term(name, text) if text.startswith(("<", '"', "_:")) else text for text in texts)


def _parse_term(name: str, text: str) -> KeyTerm:
    try:
        term = parse_term(text) if TERM_PATTERN.fullmatch(text) else None
    except SyntaxError:
        term = None
    if term is None:
        raise _invalid(name, text, "one term in N-Triples, or plain text")
    return term


def _parse_zone(name: str | None) -> tzinfo:
    if name is None:
        return UTC
    try:
        return parse_zone(re.sub("^ ", "+", name))  # in a URL, a + that is not escaped stands for a space
    except ValueError as error:
        raise _invalid("timezone", name, ZONE_DESCRIPTION) from error


def _parse_time(parameters: UrlParameters, name: str, now: datetime, default_us: int) -> int:
    text = parameters.get_single(name)
    if text is None:
        return default_us
    if text.startswith(NEWEST):  # this is resolved for each key
        _parse_newest_time(name, text, now)
        return default_us
    zone = now.tzinfo or UTC
    time_us = parse_time(_remove_spaces(text), zone)  # XSD's forms, which include a date with an offset
    if time_us is None:
        try:
            # The text keeps its spaces, because "08 00" need not be 08+00.
            moment = parse_relative_time(text, now) or parse_time_option(text)
        except ValueError as error:
            raise _invalid(name, text, "a time such as 2026-05-04T10:00:00Z or now-15m, or a date") from error
        time_us = to_microseconds(moment if moment.tzinfo else moment.replace(tzinfo=zone))
    return min(max(time_us, MIN_TIME_US), MAX_TIME_US)


def _remove_spaces(text: str) -> str:
    """Rewrite a time that has a space after its date or before its offset. Return any other text unchanged."""
    match = _SPACED_TIME_PATTERN.fullmatch(text)
    if match is None:
        return text
    day, time_of_day, offset, unsigned_offset = match.groups(default="")
    return f"{day}T{time_of_day}{f'+{unsigned_offset}' if unsigned_offset else offset}"


def _parse_count(parameters: UrlParameters, name: str, maximum: int) -> int | None:
    text = parameters.get_single(name)
    if text is None:
        return None
    if not (text.isascii() and text.isdigit() and len(text) < 20 and 1 <= int(text) <= maximum):
        raise _invalid(name, text, f"a number from 1 to {maximum}")
    return int(text)


def _parse_intervals(parameters: UrlParameters, zone: tzinfo) -> Intervals | None:
    text = parameters.get_single("every")
    is_aligned = parse_choice(parameters, "align", ["calendar"]) is not None
    if text is None:
        return None
    duration = parse_duration(text) if len(text) <= _MAX_DURATION_CHARS else None
    months, length_ns = duration or Duration()
    if months and not length_ns:
        return Months(months, zone)
    length_us = length_ns // 1000
    if months or length_us < 1000:
        raise _invalid("every", text, "a duration of at least 1 ms such as 15m or P1D, or whole months such as P1M")
    if not is_aligned:
        return FixedIntervals(length_us, zone)
    if length_us < DAY_US:
        return IntervalsWithinDays(length_us, zone)
    if length_us % DAY_US:
        raise _invalid("every", text, "whole days or less than a day with align=calendar")
    return FixedIntervals(length_us, zone, 0 if length_us % (7 * DAY_US) else FIRST_MONDAY)


def _parse_max_hold(text: str | None, default_us: int | None) -> int | None:
    if text is None:
        return default_us
    if text == "none":
        return None
    duration_ns = parse_duration_ns(text) if len(text) <= _MAX_DURATION_CHARS else None
    if duration_ns is None or duration_ns < 1000:
        raise _invalid("max_hold", text, "a positive duration of a fixed length such as 2h or P1D, or none")
    return duration_ns // 1000


def _parse_page_start(token: str | None) -> PageStart | None:
    if token is None:
        return None
    match = _PAGE_PATTERN.fullmatch(token)
    if match is None:
        raise _invalid("page", token, "the Triplewire-Next-Page header of a response")
    return PageStart(*map(int, filter(None, match.groups())))


def format_page_start(page_start: PageStart) -> str:
    """Return the value of `page` that leads to a page."""
    return ".".join(str(number) for number in page_start if number is not None)


def format_periods(periods: list[Period]) -> str:
    """Write periods as ISO 8601 intervals. If there are too many, one interval covers the oldest ones."""
    if len(periods) > _MAX_PERIODS_IN_HEADER:
        oldest, periods = periods[: 1 - _MAX_PERIODS_IN_HEADER], periods[1 - _MAX_PERIODS_IN_HEADER :]
        periods.insert(0, Period(oldest[0].start_us, max(period.end_us or 0 for period in oldest)))
    return ", ".join(
        "/".join(".." if time_us is None else format_time(time_us) for time_us in period) for period in periods
    )


def _invalid(name: str, text: str | None, requirement: str) -> MalformedRequest:
    return MalformedRequest(f"the parameter {name} must be {requirement}, not {text!r:.100}")
