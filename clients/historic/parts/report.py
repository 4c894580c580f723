"""What a run made of its sources, as JSON and as a text, and how many rows it may reject."""

from __future__ import annotations

import json
import re
from collections.abc import Mapping
from dataclasses import asdict, dataclass, field
from typing import Any, Final, Self

from triplewire.clients.historic.errors import HistoryError

_MOST_SHOWN: Final = 20
_WRITTEN = re.compile(r"(?P<number>[0-9]+(?:\.[0-9]+)?)\s*(?P<percent>%)?")


@dataclass(frozen=True, slots=True)
class Coverage:
    """What there is of one sensor: how many observations, and when the first and the last was (UTC)."""

    sensor: str
    observations: int
    first: str | None
    last: str | None


@dataclass(frozen=True, slots=True)
class Report:
    """Numbers of one run.

    `rejected` are rows, `reasons` how many rows have each (a row may have several); `duplicates` are quads that were made
    more than once; `observations` are subjects of type sosa:Observation.  `sensors` are those with most observations, at most
    `parts.MOST_SENSORS`; `sensor_count` is how many there are.  `notes` say what was
    taken to be so and may be otherwise; `examples` has a row for each reason.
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
    sensors: tuple[Coverage, ...] = ()
    quarantine: str | None = None
    parts: int = 0
    bytes: int = 0
    notes: tuple[str, ...] = ()
    examples: Mapping[str, str] = field(default_factory=dict)

    def document(self) -> dict[str, Any]:
        """For JSON."""
        return asdict(self)

    def _reason(self, reason: str, count: int) -> list[str]:
        example = self.examples.get(reason)
        return [f"  {reason:<21}{count:>6,}", *([f"    {example}"] if example else [])]

    def json(self) -> str:
        """As a JSON text."""
        return json.dumps(self.document(), ensure_ascii=False, indent=1)

    def text(self) -> str:
        """For people."""
        lines = [
            f"rows in        {self.rows:>14,}",
            f"quads out      {self.quads:>14,}",
            f"observations   {self.observations:>14,}",
            f"duplicates     {self.duplicates:>14,}",
            f"rejected rows  {self.rejected:>14,}",
            *[line for reason, count in self.reasons.items() for line in self._reason(reason, count)],
        ]
        if self.quarantine is not None:
            lines.append(f"quarantine     {self.quarantine}")
        if self.first is not None:
            lines.append(f"time           {self.first} to {self.last}")
        if self.sensors:
            lines.append(f"sensors        {self.sensor_count:>14,}")
            lines += [
                f"  {one.observations:>10,}  {one.first or '-'} to {one.last or '-'}  {one.sensor}"
                for one in self.sensors[:_MOST_SHOWN]
            ]
            if self.sensor_count > _MOST_SHOWN:
                lines.append(f"  and {self.sensor_count - _MOST_SHOWN:,} more")
        lines += [f"note           {note}" for note in self.notes]
        return "\n".join(lines)


@dataclass(frozen=True, slots=True)
class Limit:
    """At most `count` rows, or at most a `share` (0 to 1) of all; what is None sets none."""

    count: int | None = None
    share: float | None = None

    @classmethod
    def of(cls, text: str) -> Self:
        """`100` is a number of rows, `1%` and `0.5 %` are shares.

        Raises:
            HistoryError: it is neither.
        """
        found = _WRITTEN.fullmatch(text.strip())
        if found is None or (found["percent"] is None and "." in found["number"]):
            raise HistoryError(
                f"{text!r} is no limit: it must be a number of rows, as 100, or a share, as 1%"
            )
        if found["percent"] is None:
            return cls(count=int(found["number"]))
        share = float(found["number"]) / 100
        if share > 1:
            raise HistoryError(f"{text!r} is no limit: a share is at most 100%")
        return cls(share=share)

    def allows(self, rejected: int, rows: int) -> bool:
        """Whether so many of so many rows are within it."""
        if self.count is not None and rejected > self.count:
            return False
        return self.share is None or rejected <= self.share * rows

    def __str__(self) -> str:
        if self.count is not None:
            return f"{self.count} rows"
        return f"{self.share:.6%}".rstrip("0%").rstrip(".") + "%" if self.share is not None else "no limit"


class TooManyRejected(HistoryError):
    """More rows broke than the limit allows: nothing can be loaded; `report` has what is known of the run."""

    def __init__(self, description: str, report: Report) -> None:
        super().__init__(description)
        self.report = report
