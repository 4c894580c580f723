"""The aggregates of a history's points, for the broker, the clients and their help texts."""

from __future__ import annotations

from typing import Final

AGGREGATES: Final = {
    "count": "the number of values",
    "min": "the smallest number",
    "max": "the largest number",
    "mean": "the mean of the numbers",
    "sum": "the sum of the numbers",
    "first": "the first number",
    "last": "the last number",
    "increase": "the growth of a meter, across resets and without dropouts or spikes",
    "difference": "the net change of a meter that can run backward",
    "rate": "the change per hour",
    "resets": "the number of resets that increase assumes",
    "ignored": "the number of readings that increase ignores as dropouts or spikes",
    "weighted_mean": "the mean by how long each value held, with booleans as 0 and 1",
}
DEFAULT_AGGREGATES: Final = ("count", "min", "max", "mean")
# The ways to combine the aggregates of several series.
COMBINATIONS: Final = ("sum", "mean", "min", "max")
# The values of the parameter `restarts`. None leaves it to the readings to show whether a meter restarts.
RESTARTS: Final = {"true": True, "false": False, "auto": None}
# The values of the parameter `closed`: the end of an interval whose point belongs to that interval.
CLOSED_ENDS: Final = ("start", "end")
# The column with the number of combined series.
SERIES_COLUMN: Final = "series"
# A label cannot have one of these names, nor that of a selected aggregate. Labels had four of the names first.
_EARLIER_LABELS = {"difference", "rate", "resets", "ignored"}
RESERVED_COLUMNS: Final = frozenset({"time", "value", "text", SERIES_COLUMN, *AGGREGATES}) - _EARLIER_LABELS
