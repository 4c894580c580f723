"""The operator for aggregates, which updates each group's counts, sums and extremes from the changed solutions.

The millionth solution of a group therefore costs as much as the tenth. If a value cannot be derived that way
(`StoreEvaluationRequired`), the store evaluates the affected groups (`group_reader.py`). If the solutions depend on an
earlier operator's free choice, the rule finds them instead. Both can read far more than the group, such as a sensor's
whole past for a window, all groups for a computed key, or all entries of a watch list. In that case, and if the query
has been too slow, the operator stores the groups' values too, as far as the limits on state allow.

Each group's row is stored as subscribers received it, because another evaluation could differ: a sum of doubles in its
last digit, or the minimum of `1` and `1.0`.
"""

from __future__ import annotations

from collections.abc import Mapping
from operator import itemgetter

from triplewire.broker.model import Row
from triplewire.broker.sparql.expressions.sums import StoreEvaluationRequired, is_floating_point

from .group_reader import GroupReader, Groups
from .groups import AggregatePlan, StoredAggregateGroup
from .operator import Operator, OperatorInputs, RowWeights, add_weight, name_cause

_BY_WEIGHT = itemgetter(1)


class AggregateOperator(Operator):
    """The groups of one query. A row of its rule has `key_count` keys, and then the arguments.

    `avoids_store` means that the store would read far more than a group, even to evaluate only that group.
    """

    def __init__(self, key_count: int, plan: AggregatePlan, *, has_computed_key: bool, avoids_store: bool) -> None:
        super().__init__()
        self._key_count = key_count
        self._plan = plan
        self._avoids_store = avoids_store
        self._has_optional_values = (has_computed_key or avoids_store) and not plan.has_only_counts
        self._groups: Groups = {}  # the most recently changed one is the last
        self._value_count = 0
        self._reader: GroupReader | None = None  # most queries never need it after they are loaded

    @property
    def size(self) -> int:
        """The number of groups, and of the values that their totals store."""
        return len(self._groups) + self._value_count

    @property
    def has_made_choice(self) -> bool:
        """Whether a group has a sample, or a sum whose last digits depend on the order of the additions."""
        terms = (term for row in self.rows.counts for term in row[self._key_count :])
        return self._plan.has_choices or (self._plan.has_sums and any(map(is_floating_point, terms)))

    def load(self, inputs: OperatorInputs) -> None:
        """Let the store evaluate all groups."""
        reader = self._create_reader(inputs)
        groups = reader.read_groups(None, inputs, with_optional_values=self._has_optional_values)
        for group in groups.values():
            self._fill_in_choices(group, None, inputs)
        self._groups = groups
        self._value_count = sum(group.stored_value_count for group in groups.values())
        self.rows.update((group.row, 1) for group in groups.values() if group.row is not None)

    def shrink(self, size: int) -> None:
        """Drop the optional values of the groups that have been unchanged for longest."""
        for group in self._groups.values() if self._has_optional_values else ():
            if self.size <= size:
                break
            self._value_count -= group.stored_value_count
            group.drop_optional_values()
            self._value_count += group.stored_value_count

    def _create_reader(self, inputs: OperatorInputs) -> GroupReader:
        reader = GroupReader(
            inputs.get_source().build_grouped_source(),
            self._plan,
            inputs.analyze,
            reads_values_of_exact_sums=self._avoids_store or inputs.needs_large_reserves,
        )
        is_costly = inputs.needs_large_reserves or (self._key_count and not reader.can_select_groups)
        if is_costly and not self._plan.has_only_counts:
            self._has_optional_values = True
        return reader

    def _fill_in_choices(self, group: StoredAggregateGroup, previous_row: Row | None, inputs: OperatorInputs) -> None:
        """Complete the row of a group that the store has evaluated."""
        if self._plan.has_choices and group.row is not None:
            group.row = self._plan.fill_in_choices(group.row, group, previous_row, inputs.spend)

    def _compute_change(self, changes: RowWeights, inputs: OperatorInputs) -> Mapping[Row, int]:
        key_count, groups = self._key_count, self._groups
        # Without GROUP BY, there is one group even if it has no solutions.
        changes_by_key: dict[Row, list[tuple[Row, int]]] = {} if key_count or groups else {(): []}
        for row, weight in changes:
            changes_by_key.setdefault(row[:key_count], []).append((row[key_count:], weight))
        change: dict[Row, int] = {}
        previous_rows: dict[Row, Row | None] = {}  # of the groups that the store must evaluate
        for key, solutions in changes_by_key.items():
            group = groups.pop(key, None) or self._plan.empty_group(has_optional_values=self._has_optional_values)
            self._count_group(group, -1, change)
            was_empty = group.solution_count == 0
            if self._try_update_group(key, group, solutions, inputs):
                self._store_group(key, group, change)
            elif inputs.depends_on_choice:
                all_solutions = (
                    solutions if was_empty else [(row[key_count:], weight) for row, weight in inputs.read_rows(key)]
                )
                self._store_group(key, self._build_group(key, group.row, all_solutions, inputs), change)
            else:
                previous_rows[key] = group.row
        if previous_rows:
            self._reader = self._reader or self._create_reader(inputs)
            with name_cause("the totals of a changed group do not give its aggregates"):
                read_groups = self._reader.read_groups(
                    list(previous_rows), inputs, with_optional_values=self._has_optional_values
                )
            for key, previous_row in previous_rows.items():
                if key in read_groups:
                    self._fill_in_choices(read_groups[key], previous_row, inputs)
                    self._store_group(key, read_groups[key], change)
        return change

    def _build_group(
        self, key: Row, previous_row: Row | None, solutions: list[tuple[Row, int]], inputs: OperatorInputs
    ) -> StoredAggregateGroup:
        """Return the group that has exactly these solutions."""
        group = self._plan.empty_group(has_optional_values=True)
        group.row = previous_row
        self._try_update_group(key, group, solutions, inputs)  # with the values, this succeeds
        if not self._has_optional_values:
            group.drop_optional_values()
        return group

    def _try_update_group(
        self, key: Row, group: StoredAggregateGroup, solutions: list[tuple[Row, int]], inputs: OperatorInputs
    ) -> bool:
        """Update a group's totals and its row. Return False if the totals do not give the row."""
        if group.packed_totals:
            self._plan.unpack(group)
        # Additions come first, so that no value appears to be the last one for a moment.
        for values, weight in sorted(solutions, key=_BY_WEIGHT, reverse=True):
            inputs.spend()
            group.add_solution(values, weight)
        has_row = group.solution_count or not self._key_count
        try:
            group.row = self._plan.compute_row(key, group, inputs.spend) if has_row else None
        except StoreEvaluationRequired:
            return False
        return True

    def _store_group(self, key: Row, group: StoredAggregateGroup, change: dict[Row, int]) -> None:
        if group.row is not None or group.solution_count:
            self._groups[key] = group
            self._count_group(group, 1, change)

    def _count_group(self, group: StoredAggregateGroup, sign: int, change: dict[Row, int]) -> None:
        """Add a group's row to `change` and its stored values to the size, or subtract both if `sign` is -1."""
        if self._plan.stores_values or self._has_optional_values:
            self._value_count += sign * group.stored_value_count
        if group.row is not None:
            add_weight(change, group.row, sign)
