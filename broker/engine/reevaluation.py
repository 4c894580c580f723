"""Fast path for a write that replaces much of what a query reads: the query is evaluated again.

The dataflow's rules spend some microseconds of Python on each changed quad. Oxigraph evaluates a query for far less per
quad, and the size of the dataset bounds what it reads. So if a write changes a large share of the dataset, comparing a
new evaluation with the old results is cheaper. A plan with operators has its old results stored. Any other plan is also
evaluated just before the write.

This happens within the write, so subscribers, triggers and outputs get the same notification as from the rules. The
rules take over if an evaluation fails or takes longer than they would, or if it could replace valid rows.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass, field

from pyoxigraph import NamedNode

from triplewire.broker.errors import BrokerError
from triplewire.broker.model import Bindings, BindingsDelta, QuadDelta, QuadPattern, Row
from triplewire.broker.model.quad_sets import count_by_graph
from triplewire.broker.model.terms import GraphName
from triplewire.broker.runtime.write_budget import WriteBudget
from triplewire.broker.store.protocol import Store
from triplewire.spu.dataflow.unit import DataflowSpu
from triplewire.spu.instances import QueryTemplateInstance
from triplewire.spu.pattern_index import QuadPatternIndex

from .query_group import QueryGroup, ResultChangesWithSubscriptions

_MIN_CHANGED_QUADS = 20_000  # the rules handle fewer in the time that a new reader process takes
# A query may read the whole dataset, so evaluating it can cost more than the rules unless a write changes this share.
_MIN_CHANGED_SHARE = 1 / 4
# If a query reads few of those changes, or has many instances, then its rules are still cheaper.
_STORED_QUADS_PER_CHANGED_QUAD = 16
_MAX_S_PER_CHANGED_QUAD = 10e-6


@dataclass(slots=True)
class Reevaluation:
    """A new evaluation of a group's queries, which takes the place of its rules for one write."""

    group: QueryGroup
    spu: DataflowSpu
    budget: WriteBudget
    limit_s: float
    old_rows: dict[QueryTemplateInstance, Counter[Row]] = field(default_factory=dict)

    @classmethod
    def try_start(cls, group: QueryGroup, delta: QuadDelta, store: Store, budget: WriteBudget) -> Reevaluation | None:
        """Prepare for a delta that the store is about to write, or return None if the rules should handle it."""
        spu = group.spu
        if not isinstance(spu, DataflowSpu) or group.query_clock is not None or spu.is_collecting_writes:
            return None
        stored_count = store.quad_count + max(len(delta.inserted) - len(delta.deleted), 0)
        if len(delta.inserted) + len(delta.deleted) < stored_count * _MIN_CHANGED_SHARE:
            return None
        read_count = stored_count * len(group.subscriptions_by_instance)
        min_count = max(_MIN_CHANGED_QUADS, read_count / _STORED_QUADS_PER_CHANGED_QUAD)
        changed_count = _count_watched_quads(delta, spu, min_count)
        if changed_count < min_count:
            return None
        if spu.has_made_choice or spu.changes_path_index(delta):
            return None
        reevaluation = cls(group, spu, budget, changed_count * _MAX_S_PER_CHANGED_QUAD)
        if not spu.plan.stages:
            try:
                with budget.raise_limit(reevaluation.limit_s):
                    results = reevaluation._evaluate(store)
            except BrokerError:
                return None
            reevaluation.old_rows = {instance: each.bag() for instance, each in results.items()}
        return reevaluation

    def finish(self, delta: QuadDelta | None, store: Store) -> ResultChangesWithSubscriptions:
        """Do the work of `QueryGroup.after_write`, once the store has written the delta."""
        changes = None
        with suppress(BrokerError), self.budget.raise_limit(self.limit_s):
            changes = self.spu.try_reload_states(store) if self.spu.plan.stages else self._compare_with_old_rows(store)
        return self.group.after_write(delta, store) if changes is None else self.group.attach_subscriptions(changes)

    def _compare_with_old_rows(self, store: Store) -> Mapping[QueryTemplateInstance, BindingsDelta]:
        changes = {}
        for instance, results in self._evaluate(store).items():
            change = BindingsDelta.between(results.vars, self.old_rows[instance], results.bag())
            if change.added or change.removed:
                changes[instance] = change
        return changes

    def _evaluate(self, store: Store) -> dict[QueryTemplateInstance, Bindings]:
        results = {}
        for instance in self.group.subscriptions_by_instance:
            subscription = next(iter(self.group.subscriptions_of_instance(instance)))
            results[instance] = store.evaluate(subscription.query)
        return results


def _count_watched_quads(delta: QuadDelta, spu: DataflowSpu, min_count: float) -> int:
    """Count the changed quads whose predicate and graph a pattern of the plan can match.

    Return 0 if fewer than `min_count` quads have such a predicate, because reading their graphs would take long.
    """
    index = QuadPatternIndex[None]()
    index.add(None, (pattern.mask for pattern in spu.watched_patterns or ()))

    def is_watched(predicate: NamedNode, graph: GraphName | None = None) -> bool:
        return bool(index.find_keys_for_patterns([QuadPattern(None, predicate, None, graph)]))

    groups = [(key, quads) for key, group in delta.group_by_predicate().items() if is_watched(key) for quads in group]
    if sum(len(quads) for _, quads in groups) < min_count:
        return 0
    return sum(
        quad_count
        for predicate, quads in groups
        for graph, quad_count in count_by_graph(quads).items()
        if is_watched(predicate, graph)
    )
