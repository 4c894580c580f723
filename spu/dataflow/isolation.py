"""The search for the instances that have made a rule fail, usually by exceeding its budget.

One run of a rule serves all instances of a plan, so its failure does not tell which instance is expensive. The join may
even be large only for constants that no instance has. The rule is therefore run again for each instance by itself.

First, each changed row is joined only until the instances that it can affect are known, so that an instance spends
steps only on its own rows. Then the instances run in rounds. Each round has a higher limit on steps, and starts the
unfinished instances from the beginning. The cheap instances thus finish before the expensive ones use up the time.
"""

from __future__ import annotations

import math
from collections.abc import Collection, Iterator
from functools import partial

from triplewire.broker.errors import BrokerError

from .deltas import CompiledRule, RowChanges
from .parameters import ParameterRow
from .run import STEPS_PER_CHECK, Allowance, Run

_ALLOWANCE_GROWTH = 4
_EXTRA_S_PER_INSTANCE = 0.0001  # less than moving the instance to the background would cost


def compute_changes_separately(
    rule: CompiledRule, run: Run, instances: Collection[ParameterRow], allowance: Allowance
) -> Iterator[tuple[ParameterRow, RowChanges | BrokerError]]:
    """Yield each instance that the changes can affect, with the change of the rule's rows or with its error."""
    budget = run.budget
    max_steps, extra_s = allowance
    budget.restart(max_steps, extra_s)
    common_slices, own_slices = rule.split_changes(run)
    pending = [instance for instance in instances if common_slices or instance in own_slices]
    budget.restart(2 * max_steps, extra_s + _EXTRA_S_PER_INSTANCE * len(pending))
    steps: float = STEPS_PER_CHECK  # so the first round does not depend on the clock
    while pending:
        unfinished = []
        for instance in pending:
            slices = [*common_slices, *own_slices.get(instance, ())]
            compute = partial(rule.compute_slices, run, instance, slices)
            try:
                changes = budget.attempt(steps if len(pending) > 1 else math.inf, compute)
            except BrokerError as error:
                yield instance, error.with_traceback(None)
                continue
            if changes is None:
                unfinished.append(instance)
            else:
                yield instance, changes
        pending = unfinished
        steps *= _ALLOWANCE_GROWTH
