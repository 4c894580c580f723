"""All retention policies of a broker, including those of the alarm rules.

Every alarm rule has a policy, so there can be hundreds. A write therefore reaches only the policies whose time property
it changes. Nothing else moves a policy's next work, except for the calls during a clock tick or a load, after which all
policies are asked again.
"""

from __future__ import annotations

from collections.abc import Container, Iterable, Iterator, Mapping

from pyoxigraph import NamedNode, Quad

from triplewire.broker.engine.clock_hold import ClockHold
from triplewire.broker.model import GraphStoreWrite, QuadDelta, Update
from triplewire.broker.store.embedded import EmbeddedStore
from triplewire.broker.telemetry.section_totals import SectionTotals
from triplewire.broker.update.authorization import needs_right_to_append

from .append_guard import AppendGuard
from .expiry_rule import ExpiryRule
from .retention import RetentionPolicy
from .retry import find_earliest


class PolicySet:
    """The active policies, in the order of the settings. Only the core thread changes them.

    Attributes:
        totals: The counters of the `[retention]` sections. An alarm rule reports on its own policy.
    """

    def __init__(self, store: EmbeddedStore, hold: ClockHold) -> None:
        self.totals = SectionTotals(counters=("expired", "quads", "failures"), gauges=("watched", "invalid"))
        self._store = store
        self._hold = hold
        self._guards: dict[RetentionPolicy, AppendGuard] = {}
        self._policies_by_property: dict[NamedNode, list[RetentionPolicy]] = {}
        self._changed: set[RetentionPolicy] = set()  # since `_due_times_ns` was brought up to date
        self._due_times_ns: dict[RetentionPolicy, int | None] = {}
        self._earliest_due_ns: int | None = None
        self._indebted: dict[RetentionPolicy, None] = {}
        self._remembers_loads = False
        store.dataset.add_change_listener(self._record_write)

    def __iter__(self) -> Iterator[RetentionPolicy]:
        return iter(self._guards)

    def replace_rules(self, rules: Mapping[str, ExpiryRule], unchanged_sections: Container[str]) -> None:
        """Continue with a policy for each of the `rules`. Those of the unchanged sections keep their state."""
        kept = {}
        for policy in self._guards:
            if policy.section in rules and policy.section in unchanged_sections:
                kept[policy.section] = policy
            else:
                policy.reset()  # ends its scan
                self.totals.remove(policy.section.removeprefix("retention."))
        guards = {}
        self._policies_by_property = {}
        for section, rule in rules.items():
            policy = kept.get(section) or self._create_policy(rule)
            guards[policy] = self._guards.get(policy) or AppendGuard(policy)
            self._policies_by_property.setdefault(rule.time_property, []).append(policy)
        self._guards = guards
        self._indebted = {policy: None for policy in self._indebted if policy in guards}
        self._due_times_ns = {}
        self._earliest_due_ns = None
        self._changed = set(guards)

    def _create_policy(self, rule: ExpiryRule) -> RetentionPolicy:
        policy = RetentionPolicy(rule, self._store, self._hold)
        if rule.path.startswith("retention."):
            self.totals.add(rule.path.removeprefix("retention."), policy.health)
        return policy

    def mark_changed(self, policies: Iterable[RetentionPolicy]) -> None:
        """Note that a call of the policies' methods, or the passage of time, may have moved their next work."""
        self._changed.update(policies)

    def find_next_work_ns(self) -> int | None:
        """Return the system time at which a policy has something to delete or to scan, or None."""
        if self._changed:
            for policy in self._changed:
                self._due_times_ns[policy] = find_earliest((policy.next_work_at_ns, policy.next_scan_work_at_ns))
            self._changed.clear()
            self._earliest_due_ns = find_earliest(self._due_times_ns.values())
        if self._earliest_due_ns is None:
            return None
        return self._store.dataset.deletion_clock.convert_deadline_ns(self._earliest_due_ns)

    def list_outpaced(self) -> list[RetentionPolicy]:
        """Return the policies for which writers must wait."""
        if not self._indebted:
            return []
        self._indebted = {policy: None for policy in self._indebted if policy.has_large_debt}
        return [policy for policy in self._indebted if policy.is_outpaced]

    def list_with_expired_times(self, quads: Iterable[Quad]) -> list[RetentionPolicy]:
        """Return the policies for which one of the quads is a time that has expired."""
        policies = {
            policy: None
            for quad in quads
            for policy in self._policies_by_property.get(quad.predicate, ())
            if policy.is_expired_time(quad)
        }
        return list(policies)

    def check_write(self, delta: QuadDelta, request: Update | GraphStoreWrite) -> None:
        """Raise `Forbidden` if a client's write would make stored quads expire that the client may not delete."""
        if self._guards and (self._remembers_loads or needs_right_to_append(delta, request.rights)):
            try:
                for guard in self._guards.values():
                    guard.check_write(delta, request)
            finally:
                self._remembers_loads = any(guard.remembers_loads for guard in self._guards.values())

    def _record_write(self, delta: QuadDelta) -> None:
        for predicate in delta.group_by_predicate() if self._guards else ():
            for policy in self._policies_by_property.get(predicate, ()):
                policy.record_write(delta)
                self._changed.add(policy)
                if policy.has_large_debt:
                    self._indebted[policy] = None
