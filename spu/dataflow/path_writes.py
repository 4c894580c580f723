"""The application of a write to a plan's path indexes, which precedes the run of the rules that read them."""

from __future__ import annotations

import math
from collections.abc import Sequence

from triplewire.broker.errors import BrokerError
from triplewire.broker.model import Row

from .network import Network
from .parameters import ParameterRow
from .path_index import PathIndex
from .path_limits import limit_growth
from .path_roots import RootRules
from .path_state import InstanceKey, PathState
from .program import Outcome, Program
from .run import Allowance, Run

# For each changed pair, the rules get these steps and this share of a turn. That is several times its usual cost.
_STEPS_PER_CHANGED_PAIR, _TURNS_PER_CHANGED_PAIR = 200, 0.02


class PathWrite:
    """One write to the indexes of a plan, for all instances or `only` for one. The caller closes the indexes."""

    def __init__(
        self,
        indexes: Sequence[tuple[RootRules, PathIndex]],
        network: Network,
        program: Program,
        run: Run,
        only: ParameterRow | None,
    ) -> None:
        self._indexes = indexes
        self._network = network
        self._program = program
        self._run = run
        self._only = only

    def propagate(self, allowance: Allowance, max_size: float) -> Outcome:
        """Update the indexes, and then run the rules. The instances fail if the indexes exceed `max_size` rows."""
        steps, extra_s = allowance
        budget = self._run.budget
        with budget.write_budget.lend_reserve() as reserve_s:
            budget.restart(math.inf, extra_s + reserve_s)
            try:
                pair_count = self._open_indexes(max_size)
            except BrokerError as error:
                # A search that has stopped halfway leaves a state that is right neither before nor after the write.
                for _, index in self._indexes:
                    index.state = PathState({})
                instances = self._program.list_instances() if self._only is None else [self._only]
                return Outcome({}, {}, dict.fromkeys(instances, error.with_traceback(None)))
            if pair_count:
                steps += _STEPS_PER_CHANGED_PAIR * pair_count
                extra_s += min(_TURNS_PER_CHANGED_PAIR * pair_count * budget.write_budget.limit_s, reserve_s)
            return self._program.propagate(self._run, (steps, extra_s), self._only)

    def _open_indexes(self, max_size: float) -> int:
        """Apply the write to the indexes, and return how many pairs the rules may have to read. Raises BrokerError."""
        pair_count = 0
        with limit_growth(self._network, lambda: sum(index.size for _, index in self._indexes), max_size):
            for rules, index in self._indexes:
                # The roots come first, because `open` searches from the new ones.
                has_changed_roots = self._update_roots(rules, index.state)
                index.open()
                pair_count += index.size if has_changed_roots else len(index.read_changes())
        return pair_count

    def _update_roots(self, rules: RootRules, state: PathState) -> bool:
        """Apply a write to the roots of a path, and return whether it has changed any."""
        program, run, only = self._program, self._run, self._only
        changes: dict[InstanceKey, list[tuple[int, Row, int]]] = {}
        common_changes: dict[int, list[tuple[Row, int]]] = {}
        for column, rule in rules.items():
            if not rule.body or not state.has_end(column):
                continue
            if only is None and (rows := program.try_compute_common_root_changes(rule, run)) is not None:
                if rows:
                    common_changes[column] = rows
                continue
            for row, weight in program.compute_root_changes(rule, run, only).items():
                if weight:
                    changes.setdefault(row[0].values, []).append((column, row[1:], weight))
        for key, own_changes in changes.items():
            state.change_roots(key, own_changes)
        if common_changes:
            state.change_common_roots(common_changes)
        return bool(changes or common_changes)
