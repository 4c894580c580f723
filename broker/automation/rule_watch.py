"""The link between inputs and alarm rules, by which a message is divided so that the rules judge each reading."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from itertools import chain
from typing import NamedTuple
from weakref import WeakKeyDictionary

from pyoxigraph import NamedNode, Quad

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
        store: EmbeddedStore,
    ) -> None:
        self.late_readings = LateWatch(rules, self._count_values)
        self._store = store
        self._rules = rules
        self._reaches = {name: RuleReach(rule.row_check, triggers, store.derivers) for name, rule in rules.items()}
        self._transitions = transitions
        self._transitions_for_silence: WeakKeyDictionary[Claim, list[Trigger]] = WeakKeyDictionary()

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
            rules = self._rules.items()
            sections = {rule.path for name, rule in rules if self._judges_only_age(name, time_predicates, values)}
            self._transitions_for_silence[upload] = [
                each
                for each in self._transitions
                if each.section in sections and each.transition in _OPENING_TRANSITIONS
            ]
        return self._transitions_for_silence[upload]

    def _judges_only_age(self, name: str, time_predicates: set[object], values: Collection[Quad]) -> bool:
        rule = self._rules[name]
        timing = rule.row_check.analysis.time_dependence
        sources = () if timing is None else (*timing.timestamp_sources, *timing.operand_sources)
        if time_predicates.isdisjoint(source.predicate for source in sources):
            return False
        return rule.query.is_condition_on_age_alone() or not any(map(self._reaches[name].includes, values))
