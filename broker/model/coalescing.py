"""Coalesce consecutive deltas of one query's results into a single delta."""

from __future__ import annotations

from collections import Counter

from .queries import BindingsDelta
from .terms import Row


class CoalescedDelta:
    """The net effect of consecutive changes to a query's results: a row added and removed again cancels out.

    The object is true if the net effect is not empty. Its size is bounded by the size of the results before
    and after, however many deltas are added.
    """

    __slots__ = ("_net_counts_by_row", "vars")

    def __init__(self, vars: tuple[str, ...]) -> None:  # noqa: A002 - head.vars is the format's own name
        self.vars = vars
        # Positive for added rows, negative for removed rows; never 0.
        self._net_counts_by_row: dict[Row, int] = {}

    def __len__(self) -> int:
        """Return the number of distinct rows that were added or removed."""
        return len(self._net_counts_by_row)

    def add(self, delta: BindingsDelta) -> None:
        """Merge the next change's added and removed rows into the net effect, in time proportional to their number."""
        net_counts = self._net_counts_by_row
        for sign, bag in ((1, delta.added), (-1, delta.removed)):
            for row, count in bag.items():
                net_count = net_counts.get(row, 0) + sign * count
                if net_count:
                    net_counts[row] = net_count
                else:
                    net_counts.pop(row, None)

    def net_delta(self) -> BindingsDelta:
        """Return the rows that all changes so far have added and removed, without those that cancel out."""
        added: Counter[Row] = Counter()
        removed: Counter[Row] = Counter()
        for row, count in self._net_counts_by_row.items():
            if count > 0:
                added[row] = count
            else:
                removed[row] = -count
        return BindingsDelta(self.vars, added, removed)
