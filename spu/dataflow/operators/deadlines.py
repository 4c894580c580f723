"""The operator that knows when comparisons of computed times with NOW() can flip (see `planner/deadlines.py`)."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from triplewire.broker.model import Row
from triplewire.spu.computed_times import Summand, list_deadlines
from triplewire.spu.deadline_heap import DeadlineHeap

from .operator import Operator, OperatorInputs, RowWeights, add_weight


class DeadlineOperator(Operator):
    """The rows of a rule that have a deadline in the future. No later rule looks them up, so `rows` stays empty."""

    def __init__(self, comparisons: Sequence[Sequence[Summand]]) -> None:
        super().__init__()
        self._comparisons = comparisons
        self._counts: dict[Row, int] = {}
        self._deadlines = DeadlineHeap[Row]()

    @property
    def size(self) -> int:
        """The number of rows that have a deadline."""
        return len(self._counts)

    @property
    def next_deadline_ns(self) -> int | None:
        """The earliest deadline of any row."""
        return self._deadlines.earliest_deadline_ns

    def load(self, inputs: OperatorInputs) -> None:
        """Run the rule, because it is no part of the query that the store could evaluate."""
        self.fill(inputs)

    def _compute_change(self, changes: RowWeights, inputs: OperatorInputs) -> Mapping[Row, int]:
        # While time passes, a new row can already be due. `pop_due_rows` must then find it.
        previous_ns, _ = inputs.times_ns
        for row, weight in changes:
            inputs.spend()
            if row in self._counts:
                if not add_weight(self._counts, row, weight):
                    self._deadlines.set_deadline(row, None)
            elif weight > 0 and (deadline_ns := self._find_deadline(row, previous_ns)) is not None:
                self._counts[row] = weight
                self._deadlines.set_deadline(row, deadline_ns)
                inputs.report_deadline(deadline_ns)
        return {}

    def pop_due_rows(self, inputs: OperatorInputs) -> list[Row]:
        """Return the rows for which a comparison may have flipped with the time. Call this after `apply`.

        Raises BrokerError.
        """
        previous_ns, now_ns = inputs.times_ns
        if now_ns < previous_ns:  # the system's clock was set back, so rows that were dropped matter again
            self._counts, self._deadlines = dict(inputs.read_rows()), DeadlineHeap()
            rows = list(self._counts)
        else:
            rows = self._deadlines.pop_due(now_ns)
        for row in rows:
            inputs.spend()
            if (deadline_ns := self._find_deadline(row, now_ns)) is None:
                del self._counts[row]
            self._deadlines.set_deadline(row, deadline_ns)
        return rows

    def _find_deadline(self, row: Row, after_ns: int) -> int | None:
        first_ns = None
        for summands in self._comparisons:
            for deadline_ns in list_deadlines(summands, row, after_ns):
                if deadline_ns > after_ns and (first_ns is None or deadline_ns < first_ns):
                    first_ns = deadline_ns
        return first_ns
