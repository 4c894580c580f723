"""The link between inputs and alarm rules, which ensures that the rules judge each reading.

Triggers yield to other requests after a short time, so a write that affects many keys leaves solutions pending. The
input's next write would remove them. So an input whose writes a rule can read waits while the rules are *behind*:

| a transition of a rule, or a trigger that a rule depends on | the input waits |
|---|---|
| has pending solutions | for as long as their number falls |
| waits for a background evaluation | within a budget of time, which a rule that is always slow uses up |
| has failed, or is stopped | not at all |

Whenever the input does not wait, `/health` reports the cause.
"""

from __future__ import annotations

import math
import time
from collections.abc import Collection, Iterable, Mapping, Sequence
from itertools import chain
from typing import NamedTuple
from weakref import WeakKeyDictionary

from pyoxigraph import NamedNode, Quad

from triplewire.broker.engine.core import Core
from triplewire.broker.model import Claim, Elements, QuadDelta
from triplewire.broker.readings.elements import ElementPlan
from triplewire.broker.readings.lateness import list_times, read_time
from triplewire.broker.store.embedded import EmbeddedStore
from triplewire.broker.update.effects import Effect
from triplewire.broker.values.reading_vocabulary import is_quantity

from .alarms.late.watch import LateWatch
from .alarms.rule import AlarmRule
from .rule_reach import RuleReach
from .trigger import Trigger

MAX_BACKGROUND_WAIT_S = 20.0
_BUDGET_REFILL_RATE = 0.05  # so a slow rule takes at most this share of an input's time in the long run
_OPENING_TRANSITIONS = ("notice", "raise")


class _ElementKind(NamedTuple):
    """The properties whose values an element replaces, apart from times, and the quantities that it names."""

    properties: frozenset[NamedNode]
    quantities: frozenset[str]

    @classmethod
    def of(cls, effect: Effect) -> _ElementKind:
        properties = frozenset(quad.predicate for quad in effect.deleted if read_time(quad.object) is None)
        objects = (quad.object for quad in effect.inserted if is_quantity(quad.predicate.value))
        return cls(properties, frozenset(each.value for each in objects if isinstance(each, NamedNode)))


class RuleWatch:
    """The `AlarmRules` of the store, for one version of the settings.

    `transitions` are the triggers of the `rules`, and `triggers` are the broker's other ones.

    Attributes:
        late_readings: The record of the late readings that the rules would compare.
    """

    def __init__(
        self,
        rules: Mapping[str, AlarmRule],
        transitions: Collection[Trigger],
        triggers: Collection[Trigger],
        core: Core,
        store: EmbeddedStore,
    ) -> None:
        self.late_readings = LateWatch(rules, self._count_values)
        self._core = core
        self._store = store
        self._rules = rules
        self._reaches = {name: RuleReach(rule.row_check, triggers, store.derivers) for name, rule in rules.items()}
        self._triggers_by_rule = {name: reach.triggers.copy() for name, reach in self._reaches.items()}
        for transition in transitions:
            name = transition.section.removeprefix("alarms.")
            if transition.transition in rules[name].transitions:
                self._triggers_by_rule[name].append(transition)
        self._triggers = {each.subscriber_id: each for each in chain.from_iterable(self._triggers_by_rule.values())}
        self._behind_until = 0.0
        self._transitions_for_silence: WeakKeyDictionary[Claim, list[Trigger]] = WeakKeyDictionary()
        self._budget_s = MAX_BACKGROUND_WAIT_S
        self._refreshed_at = time.monotonic()
        self._is_evaluating = False

    def can_read(self, delta: QuadDelta) -> bool:
        """Implement `AlarmRules`."""
        quads = (quad for each in (delta, *delta.displaced) for quad in chain(each.inserted, each.deleted))
        return any(reach.includes(quad) for quad in quads for reach in self._reaches.values())

    def relates_readings(self, effects: Sequence[Effect]) -> bool:
        """Implement `AlarmRules`."""
        kinds = set(map(_ElementKind.of, effects))
        for name, rule in self._rules.items():
            # A rule on one node relates readings only if inputs replace several of that node's values.
            is_on_one_node = rule.query.shape.has_one_reading and not self._reaches[name].is_indirect
            if len(self._select_read_properties(name, kinds)) > is_on_one_node:
                return True
        return False

    def relates_sensors(self) -> bool:
        """Implement `AlarmRules`."""
        return any(
            rule.query.time and (self._reaches[name].is_indirect or not rule.query.shape.has_one_reading)
            for name, rule in self._rules.items()
        )

    def record_late_readings(self, elements: Elements, plan: ElementPlan) -> set[Quad]:
        """Implement `AlarmRules`."""
        return self.late_readings.record(elements, plan, self._store.match_quads)

    def _count_values(self, name: str, effect: Effect) -> int:
        return len(self._select_read_properties(name, [_ElementKind.of(effect)]))

    def _select_read_properties(self, name: str, kinds: Iterable[_ElementKind]) -> set[NamedNode]:
        reach = self._reaches[name]
        quantities = set() if reach.is_indirect else self._rules[name].query.shape.quantities
        properties: set[NamedNode] = set()
        for kind in kinds:
            if not (quantities and kind.quantities and quantities.isdisjoint(kind.quantities)):
                properties.update(filter(reach.can_match, kind.properties))
        return properties

    def is_behind(self) -> bool:
        """Implement `AlarmRules`."""
        return time.monotonic() < self._behind_until

    def refresh(self, busy_triggers: Iterable[Trigger]) -> None:
        """Decide from the triggers that have work whether the rules are behind. Call this after each request."""
        now = time.monotonic()
        elapsed_s = now - self._refreshed_at
        self._refreshed_at = now
        if self._is_evaluating:
            self._budget_s = max(self._budget_s - elapsed_s, 0.0)
        else:
            self._budget_s = min(self._budget_s + _BUDGET_REFILL_RATE * elapsed_s, MAX_BACKGROUND_WAIT_S)
        self._is_evaluating = not self._triggers.keys().isdisjoint(self._core.list_outdated_subscribers())
        if any(trigger.is_catching_up and trigger.subscriber_id in self._triggers for trigger in busy_triggers):
            self._behind_until = math.inf
        elif self._is_evaluating:
            self._behind_until = now + self._budget_s
        else:
            self._behind_until = 0.0

    def find_transitions_for_silence(self, upload: Claim, delta: QuadDelta) -> list[Trigger]:
        """Return the transitions that would raise an alarm for the age of an upload's readings, whatever their values.

        Between the portions of its first upload, a sensor has an old time although it is not silent. `delta` is the net
        change of the whole upload.
        """
        if upload not in self._transitions_for_silence:
            replaced = {quad for each in delta.displaced for quad in each.inserted if quad not in delta.inserted}
            replaced.update(delta.deleted)
            time_predicates = {predicate for (_, predicate, _), _ in list_times(chain(replaced, delta.inserted))}
            values = [quad for quad in replaced if quad.predicate not in time_predicates]
            names = [name for name in self._rules if self._judges_only_age(name, time_predicates, values)]
            transitions = chain.from_iterable(self._triggers_by_rule[name] for name in names)
            self._transitions_for_silence[upload] = [
                transition for transition in transitions if transition.transition in _OPENING_TRANSITIONS
            ]
        return self._transitions_for_silence[upload]

    def _judges_only_age(self, name: str, time_predicates: set[object], values: Collection[Quad]) -> bool:
        rule = self._rules[name]
        timing = rule.row_check.analysis.time_dependence
        sources = () if timing is None else (*timing.timestamp_sources, *timing.operand_sources)
        if time_predicates.isdisjoint(source.predicate for source in sources):
            return False
        return rule.query.is_condition_on_age_alone() or not any(map(self._reaches[name].includes, values))

    def describe_slowness(self, name: str) -> str:
        """Say why a rule can miss alarms, or return an empty string. Any thread may call this."""
        for trigger in self._triggers_by_rule.get(name, ()):
            if self._core.is_subscription_lagging(trigger.spuid):
                subject = "its query" if trigger.transition else f"{trigger.section}, on which it depends,"
                return (
                    f"it can miss short alarms, because {subject} is slow and is evaluated in the background; "
                    "simplify that query with the help of `triplewire explain`, or raise scheduler.evaluation_s"
                )
        return ""
