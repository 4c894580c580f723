"""Columns for the progress bars of rich."""

from __future__ import annotations

from rich.progress import ProgressColumn, Task
from rich.text import Text


class RateColumn(ProgressColumn):
    """Progress column that shows units per second."""

    def __init__(self, unit: str) -> None:
        super().__init__()
        self._unit = unit

    def render(self, task: Task) -> Text:
        """Return the column's text for a task."""
        return Text(f"{task.speed or 0:,.0f} {self._unit}/s")


class RunningTimeColumn(ProgressColumn):
    """Progress column with the time so far, which unlike rich's own keeps counting when the bar is full.

    The disk engine merges its files after it has read the last byte, and that can take minutes.
    """

    def render(self, task: Task) -> Text:
        """Return the column's text for a task."""
        return Text(f"{task.elapsed or 0:,.0f} s")
