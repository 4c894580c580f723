"""Tells apart the two equal hours at the end of daylight saving time, by the order of a message's elements.

The long form does not say which variables identify a sensor, and two sensors that report 02:00 mean the same moment.
So the order decides only among elements that are clearly one *series*: they have a repeated time twice, at least two
times outside the repeated hour, and times that can be read as strictly rising or falling. A series is the whole
message, or else the elements that agree in their texts, or else those that also agree in their integers.

In the short form, a series is the moments of a sensor, or else those of its reports that have the same quantities.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from operator import attrgetter
from typing import Any

from .times import RepeatedLocalTime

_IDENTIFYING_TYPES: tuple[tuple[type, ...], ...] = ((), (str,), (str, int))


@dataclass(slots=True)
class Report:
    """The names of the quantities that a sensor reports at one time, which is an xsd:dateTime."""

    names: frozenset[str]
    sensor: str = ""
    time: str = ""


def resolve_repeated_hour(rows: Sequence[dict[str, object]]) -> None:
    """Correct, in place, each `RepeatedLocalTime` in the values of a message's elements whose order decides it."""
    time_names = {name for row in rows for name, value in row.items() if isinstance(value, RepeatedLocalTime)}
    for time_name in time_names:
        for types in _IDENTIFYING_TYPES:
            rows_by_series = defaultdict(list)
            for row in rows:
                if row[time_name] is not None:
                    key = tuple(value for name, value in row.items() if name not in time_names and type(value) in types)
                    rows_by_series[key].append(row)
            for series in rows_by_series.values():
                _resolve_series(series, time_name)


def resolve_repeated_hour_of_reports(reports: Sequence[Report]) -> None:
    """Correct, in place, each `RepeatedLocalTime` in a message's reports whose order decides it."""
    for identify_series in attrgetter("sensor"), attrgetter("sensor", "names"):
        if not any(isinstance(report.time, RepeatedLocalTime) for report in reports):
            return
        reports_by_series = defaultdict(list)
        for report in reports:
            reports_by_series[identify_series(report)].append(report)
        for series in reports_by_series.values():
            moments = _group_moments(series)
            rows: list[dict[str, Any]] = [{"time": moment[0].time} for moment in moments]
            _resolve_series(rows, "time")
            for moment, row in zip(moments, rows, strict=True):
                for report in moment:
                    report.time = row["time"]


def _group_moments(series: Sequence[Report]) -> list[list[Report]]:
    """Group the consecutive reports that have equal times, until a quantity recurs."""
    moments: list[list[Report]] = []
    names: set[str] = set()
    for report in series:
        if not moments or report.time != moments[-1][0].time or names & report.names:
            moments.append([])
            names = set()
        moments[-1].append(report)
        names |= report.names
    return moments


def _resolve_series(series: list[dict[str, object]], time_name: str) -> None:
    repeated_times = [time for row in series if isinstance(time := row[time_name], RepeatedLocalTime)]
    if len(set(repeated_times)) == len(repeated_times) or len(series) - len(repeated_times) < 2:
        return
    for rows in series, series[::-1]:
        if times := _choose_rising_times([row[time_name] for row in rows]):
            for row, time in zip(rows, times, strict=True):
                row[time_name] = time
            return


def _choose_rising_times(times: Sequence[object]) -> list[str] | None:
    """Return the earliest meaning of each time that is later than its predecessor, or None if a time has none."""
    rising_times = []
    previous = datetime.min.replace(tzinfo=UTC)
    for time in times:
        meanings = time.meanings if isinstance(time, RepeatedLocalTime) else (str(time),)
        try:
            rising_times.append(next(text for text in meanings if datetime.fromisoformat(text) > previous))
        except (StopIteration, ValueError, TypeError):  # the last two if the value is no time with a zone
            return None
        previous = datetime.fromisoformat(rising_times[-1])
    return rising_times
