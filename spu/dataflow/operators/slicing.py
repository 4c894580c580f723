"""The operator for LIMIT and OFFSET without ORDER BY, which may show any rows as long as their number is right.

The operator stores the rows that it shows, and some *hidden* ones: those that OFFSET skips, and a reserve from which it
replaces removed rows. Added rows refill the reserve. Only if that is used up does the operator read rows again, and
then only the first few that the store or its rule finds. So neither its state nor its work grows with the data.

While the operator stores only a part of its rule's rows, their counts are lower bounds. A removed solution therefore
does not prove that a shown row is gone. The operator looks the row up, and keeps it if other solutions give it too.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping
from operator import itemgetter

from triplewire.broker.model import Row
from triplewire.spu.mistakes import InconsistentState

from .distinct import count_solutions_in_store
from .operator import Operator, OperatorInputs, RowWeights, add_weight, name_cause
from .ranked_window import WindowSpec

_FIRST_RESERVE, _MAX_RESERVE, _RESERVE_GROWTH = 32, 2048, 8
# A row that has only computed columns cannot be looked up by an index. After this many steps it counts as gone.
_MAX_STEPS_PER_LOOKUP = 2000
_BY_WEIGHT = itemgetter(1)


class SliceOperator(Operator):
    """Some rows of one query. Each copy of a row takes a *position*, or with DISTINCT only the first."""

    def __init__(self, spec: WindowSpec, *, reads_operators: bool) -> None:
        super().__init__()
        self._spec = spec
        self._reads_operators = reads_operators
        self._reserve = _FIRST_RESERVE
        self._solution_counts: dict[Row, int] = {}
        self._is_complete = False  # whether those are the exact counts of all rows
        self._hidden_counts: dict[Row, int] = {}
        self._position_count = 0
        self._shown_count = 0

    @property
    def size(self) -> int:
        """The number of shown and hidden rows."""
        return self._position_count

    @property
    def has_made_choice(self) -> bool:
        """True, because any of the rows may be in the window."""
        return True

    def load(self, inputs: OperatorInputs) -> None:
        """Let the store find the first rows. Without a reserve, that costs no more than the client's own query."""
        if inputs.needs_large_reserves:
            self._reserve = _MAX_RESERVE
        row_count = self._spec.end + self._reserve * inputs.needs_large_reserves
        self._start_with(self._read_from_store(row_count, inputs), row_count)

    def fill(self, inputs: OperatorInputs) -> None:
        """Let the rule find the first rows."""
        self._start_with(inputs.read_first_rows(self._spec.end, is_distinct=self._spec.is_distinct), self._spec.end)

    def _start_with(self, rows: RowWeights, requested_count: int) -> None:
        """Store the first rows, and show those that OFFSET and LIMIT select in that order."""
        change: dict[Row, int] = {}
        self._merge(rows, requested_count, change)
        position = 0
        for row, count in list(self._hidden_counts.items()):
            if (copies := min(position + count, self._spec.end) - max(position, self._spec.start)) > 0:
                self._show(row, copies, change)
            position += count
        self.rows.update(change.items())

    def _compute_change(self, changes: RowWeights, inputs: OperatorInputs) -> Mapping[Row, int]:
        change: dict[Row, int] = {}
        can_look_up = True
        for row, weight in sorted(changes, key=_BY_WEIGHT):  # removals first, which make room for the additions
            inputs.spend()
            count = self._solution_counts.get(row, 0) + weight
            if count < 0 and self._is_complete:
                raise InconsistentState
            count, shown_copies = max(count, 0), self.rows.counts.get(row, 0)
            if count < shown_copies and can_look_up and not self._is_complete:
                current_count = inputs.try_count_copies(row, shown_copies, _MAX_STEPS_PER_LOOKUP)
                can_look_up = current_count is not None
                count = max(count, current_count or 0)
            self._set_count(row, count, change)
        if not self._is_complete and self._position_count < self._spec.end:
            with name_cause("removals have used up the reserve of next rows"):
                self._refill(change, inputs)
        self._adjust_shown_rows(change)
        return change

    def _refill(self, change: dict[Row, int], inputs: OperatorInputs) -> None:
        row_count = self._spec.end + self._reserve
        if self._reads_operators:
            rows = inputs.read_first_rows(row_count, is_distinct=self._spec.is_distinct)
        else:
            rows = self._read_from_store(row_count, inputs)
        self._merge(rows, row_count, change)
        self._reserve = min(self._reserve * _RESERVE_GROWTH, _MAX_RESERVE)

    def _read_from_store(self, row_count: int, inputs: OperatorInputs) -> RowWeights:
        """Return rows for `row_count` positions, or all rows with their exact counts if there are fewer."""
        source, is_distinct = inputs.get_source(), self._spec.is_distinct
        query, _ = source.build_rows(source.create_names())
        rows = inputs.dataset.evaluate(
            (query.make_distinct() if is_distinct else query).build(f"LIMIT {row_count}")
        ).rows
        return count_solutions_in_store(inputs) if is_distinct and len(rows) < row_count else Counter(rows).items()

    def _merge(self, rows: RowWeights, requested_count: int, change: dict[Row, int]) -> None:
        """Store rows that were read for `requested_count` positions. If they take fewer, the rule has no others."""
        counts = dict(rows)
        self._is_complete = sum(map(self._count_positions, counts.values())) < requested_count
        if self._is_complete and any(count > counts.get(row, 0) for row, count in self._solution_counts.items()):
            raise InconsistentState
        for row, count in counts.items():
            if count > self._solution_counts.get(row, 0):
                self._set_count(row, count, change)

    def _count_positions(self, solution_count: int) -> int:
        return min(solution_count, 1) if self._spec.is_distinct else solution_count

    def _set_count(self, row: Row, count: int, change: dict[Row, int]) -> None:
        """Store a row's count, as far as there is room. New copies are hidden, and hidden copies are removed first."""
        old_count = self._solution_counts.get(row, 0)
        growth = self._count_positions(count) - self._count_positions(old_count)
        room = self._spec.end + 2 * self._reserve - self._position_count
        if growth > room:
            self._is_complete = False
            count, growth = old_count + room, room
        add_weight(self._solution_counts, row, count - old_count)
        self._position_count += growth
        if (lost_copies := -growth - self._hidden_counts.get(row, 0)) > 0:
            self._show(row, -lost_copies, change)
        add_weight(self._hidden_counts, row, growth)

    def _adjust_shown_rows(self, change: dict[Row, int]) -> None:
        """Show or hide rows until their number is right."""
        wanted_count = max(min(self._position_count, self._spec.end) - self._spec.start, 0)
        if self._shown_count > wanted_count:  # a row that OFFSET skipped is gone, and has no successor
            for row, count in reversed(self.rows.counts.items()):
                self._show(row, -min(count + change.get(row, 0), self._shown_count - wanted_count), change)
                if self._shown_count == wanted_count:
                    return
        for row, weight in list(change.items()):  # a refill can bring back a row that the subscribers still have
            self._show(row, min(-weight, self._hidden_counts.get(row, 0), wanted_count - self._shown_count), change)
        while self._shown_count < wanted_count:
            row, count = self._hidden_counts.popitem()  # unlike an iterator, this never skips deleted entries twice
            self._hidden_counts[row] = count
            self._show(row, min(count, wanted_count - self._shown_count), change)

    def _show(self, row: Row, copies: int, change: dict[Row, int]) -> None:
        """Show hidden copies of a row, or hide shown ones if `copies` is negative."""
        add_weight(self._hidden_counts, row, -copies)
        add_weight(change, row, copies)
        self._shown_count += copies
