"""The report of a mapping run, as JSON and as text, and the limit on rejected rows."""

from __future__ import annotations

import json
import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import asdict, dataclass, field, replace
from datetime import date
from itertools import pairwise
from statistics import median_low
from typing import Any, Final, Self

from triplewire.clients.historic.conflicts import ValueConflicts
from triplewire.clients.historic.errors import HistoryError
from triplewire.clients.historic.part_files import POINTS_FORMAT, PartFileManifestEntry

DEFAULT_MAX_REJECTED: Final = "1%"
MAX_REPORTED_SENSORS: Final = 1000
MAX_REPORTED_PROPERTIES: Final = 1000
ADVICE_FOR_1970: Final = "check the unit of Unix times (epoch_s or epoch_ms), and that the format has the year"
_MAX_LISTED_SENSORS: Final = 20
_MAX_LISTED_PROPERTIES: Final = 50
_MAX_REPORTED_JUMPS: Final = 5
# A jump is this many times as long as the usual step between days. Swapping day and month gives about 30.
_MIN_JUMP_FACTOR: Final = 20
JUMP_PERIOD_S: Final = 6 * 3600
_EPOCH_DAY: Final = date(1970, 1, 1).toordinal()
_REJECTION_LIMIT_PATTERN = re.compile(r"(?P<number>[0-9]+(?:\.[0-9]+)?)\s*(?P<percent>%)?")


@dataclass(frozen=True, slots=True)
class SensorObservationSummary:
    """The number of observations of one sensor, and the times (UTC) of the first and the last."""

    sensor: str
    observations: int
    first: str | None
    last: str | None


@dataclass(frozen=True, slots=True)
class PropertySummary:
    """The number of observations of one property, and the range of their numeric results."""

    property: str
    observations: int
    minimum: float | None
    maximum: float | None

    def format_range(self) -> str:
        """Return the range as text, or a dash if no result is a number."""
        return "-" if self.minimum is None else f"{self.minimum:.10g} to {self.maximum:.10g}"


def is_in_1970(time: str | None) -> bool:
    """Check whether an xsd:dateTime is in the year to which a Unix time in too small a unit leads."""
    return time is not None and time.startswith("1970-")


def find_time_jumps(periods: Iterable[int]) -> tuple[tuple[str, str], ...]:
    """Return the dates before and after the longest unusual gaps between observations.

    `periods` has the distinct times of the observations, in whole `JUMP_PERIOD_S` since 1970.
    """
    days = [_EPOCH_DAY + period * JUMP_PERIOD_S // 86_400 for period in periods]
    dates = [date.fromordinal(day) for day in sorted(set(days)) if 1 <= day <= date.max.toordinal()]
    steps = [((end - start).days, str(start), str(end)) for start, end in pairwise(dates)]
    if not steps:
        return ()
    has_several_per_day = len(days) > len(dates)
    usual_days = 1 if has_several_per_day else median_low(length for length, _, _ in steps)
    longest = sorted(steps, reverse=True)[:_MAX_REPORTED_JUMPS]
    return tuple(sorted((start, end) for length, start, end in longest if length >= _MIN_JUMP_FACTOR * usual_days))


@dataclass(frozen=True, slots=True)
class MappingReport:
    """Statistics of one mapping run. The field names are the keys of the JSON report.

    Attributes:
        rejected: Number of rejected rows.
        reasons: Number of rows for each rejection reason. A row can have several reasons.
        duplicates: Number of quads that were produced again, and of quads or points that a later row replaced.
        observations: Number of subjects of type sosa:Observation.
        sensors: The sensors with the most observations, at most `MAX_REPORTED_SENSORS`.
        sensor_count: Number of all sensors.
        notes: Assumptions that the run made and that may be wrong.
        examples: One rejected row for each reason.
        properties: The properties with the most observations.
        future: Number of observations whose time is after the run.
        jumps: The dates before and after the longest unusual periods without observations.
        missing_cells: Number of cells that were skipped as missing values, by column.
        filtered: Number of rows that `keep` and `drop` left out. They are not included in `rows`.
        unused_columns: The columns that the mapping does not read.
        conflicts: The observations to which different rows give different values, if there are any.
        points: Number of points, if the run made those in place of quads.
        doubts: The contradictions in the files, or between them and the mapping, which stop an import.
    """

    rows: int = 0
    quads: int = 0
    observations: int = 0
    rejected: int = 0
    duplicates: int = 0
    reasons: Mapping[str, int] = field(default_factory=dict)
    first: str | None = None
    last: str | None = None
    sensor_count: int = 0
    sensors: tuple[SensorObservationSummary, ...] = ()
    quarantine: str | None = None
    parts: int = 0
    bytes: int = 0
    notes: tuple[str, ...] = ()
    examples: Mapping[str, str] = field(default_factory=dict)
    properties: tuple[PropertySummary, ...] = ()
    future: int = 0
    jumps: tuple[tuple[str, str], ...] = ()
    missing_cells: Mapping[str, int] = field(default_factory=dict)
    filtered: int = 0
    unused_columns: tuple[str, ...] = ()
    conflicts: ValueConflicts | None = None
    points: int | None = None
    doubts: tuple[str, ...] = ()

    def with_parts(self, parts: Sequence[PartFileManifestEntry], part_format: str) -> MappingReport:
        """Return a copy with the size of the output."""
        report = replace(self, parts=len(parts), bytes=sum(part.bytes for part in parts))
        lines = sum(part.lines for part in parts)
        return replace(report, points=lines) if part_format == POINTS_FORMAT else replace(report, quads=lines)

    def to_dict(self) -> dict[str, Any]:
        """Return the report as a dictionary that can be serialized as JSON."""
        return asdict(self)

    def _format_rejection_reason(self, reason: str, count: int) -> list[str]:
        example = self.examples.get(reason)
        return [f"  {reason:<21}{count:>6,}", *([f"    {example}"] if example else [])]

    def to_json(self) -> str:
        """Serialize the report as JSON."""
        return json.dumps(self.to_dict(), ensure_ascii=False, indent=1)

    def to_text(self) -> str:
        """Format the report as a table for the terminal."""
        output_lines = [f"quads out      {self.quads:>14,}", f"observations   {self.observations:>14,}"]
        lines = [
            f"rows in        {self.rows:>14,}",
            *(output_lines if self.points is None else [f"points out     {self.points:>14,}"]),
            f"duplicates     {self.duplicates:>14,}",
            f"rejected rows  {self.rejected:>14,}",
            *[line for reason, count in self.reasons.items() for line in self._format_rejection_reason(reason, count)],
        ]
        if self.quarantine is not None:
            lines.append(f"quarantine     {self.quarantine}")
        if self.first is not None:
            lines.append(f"time           {self.first} to {self.last}")
        if self.sensors:
            lines.append(f"sensors        {self.sensor_count:>14,}")
            lines += [
                f"  {coverage.observations:>10,}  {coverage.first or '-'} to {coverage.last or '-'}  {coverage.sensor}"
                for coverage in self.sensors[:_MAX_LISTED_SENSORS]
            ]
            if self.sensor_count > _MAX_LISTED_SENSORS:
                lines.append(f"  and {self.sensor_count - _MAX_LISTED_SENSORS:,} more")
        lines += self._format_checks()
        lines += [f"note           {note}" for note in self.notes]
        if self.conflicts is not None and not self.conflicts.is_within_one_file:  # Otherwise they are a doubt.
            lines += ["", f"WARNING: {self.conflicts.describe(self.unused_columns)}", ""]
        return "\n".join(lines)

    def _format_checks(self) -> list[str]:
        """Format the figures that reveal a wrong guess in the mapping."""
        lines = [f"properties     {len(self.properties):>14,}"] if self.properties else []
        lines += [
            f"  {entry.observations:>10,}  {entry.format_range()}  {entry.property}"
            for entry in self.properties[:_MAX_LISTED_PROPERTIES]
        ]
        if self.future:
            lines.append(
                f"future times   {self.future:>14,}  check the zone, the century, and the order of day and month"
            )
        if is_in_1970(self.first):
            lines.append(f"times in 1970  {ADVICE_FOR_1970}")
        lines += [f"jump in time   {start} to {end}" for start, end in self.jumps]
        if self.missing_cells:
            lines.append(f"missing cells  {sum(self.missing_cells.values()):>14,}")
            lines += [f"  {count:>10,}  {name}" for name, count in self.missing_cells.items()]
        if self.filtered:
            lines.append(f"filtered rows  {self.filtered:>14,}")
        if self.unused_columns:
            lines.append(f"unused columns {', '.join(map(repr, self.unused_columns))}")
        return lines


@dataclass(frozen=True, slots=True)
class RejectedRowLimit:
    """Maximum number of rejected rows, as a `max_count` or as a `max_fraction` (0 to 1) of all rows.

    None means no limit.
    """

    max_count: int | None = None
    max_fraction: float | None = None

    @classmethod
    def parse(cls, text: str) -> Self:
        """Parse a number of rows such as `100`, or a share such as `1%` or `0.5 %`.

        Raises:
            HistoryError: The text is neither a number nor a share.
        """
        match = _REJECTION_LIMIT_PATTERN.fullmatch(text.strip())
        if match is None or (match["percent"] is None and "." in match["number"]):
            raise HistoryError(
                f"{text!r} is not a valid limit: give a number of rows, such as 100, or a share, such as 1%"
            )
        if match["percent"] is None:
            return cls(max_count=int(match["number"]))
        share = float(match["number"]) / 100
        if share > 1:
            raise HistoryError(f"{text!r} is not a valid limit: a share is at most 100%")
        return cls(max_fraction=share)

    def allows(self, rejected: int, rows: int) -> bool:
        """Return whether `rejected` rows out of `rows` are within the limit."""
        if self.max_count is not None and rejected > self.max_count:
            return False
        return self.max_fraction is None or rejected <= self.max_fraction * rows

    def check(self, report: MappingReport) -> None:
        """Raise `TooManyRejectedRows` if the rejected rows of a run exceed the limit."""
        if not self.allows(report.rejected, report.rows):
            raise TooManyRejectedRows(
                f"{report.rejected} of {report.rows} rows were rejected, over the limit of {self}",
                MappingReport(
                    rows=report.rows,
                    rejected=report.rejected,
                    reasons=report.reasons,
                    quarantine=report.quarantine,
                    notes=report.notes,
                    examples=report.examples,
                    doubts=report.doubts,
                ),
            )

    def __str__(self) -> str:
        if self.max_count is not None:
            return f"{self.max_count} rows"
        return (
            f"{self.max_fraction:.6%}".rstrip("0%").rstrip(".") + "%" if self.max_fraction is not None else "no limit"
        )


class TooManyRejectedRows(HistoryError):
    """More rows were rejected than the limit allows, so nothing can be loaded. `report` describes the run."""

    def __init__(self, description: str, report: MappingReport) -> None:
        super().__init__(description)
        self.report = report
