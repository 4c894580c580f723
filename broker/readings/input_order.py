"""The decision whether an input's planned update may be written now, and as one write.

Otherwise the store *defers* the update, for the first of these reasons:

1. An earlier update of one of its sensors is deferred. If this one overtook it, that one's readings would be late.
2. It is a batch or a message that must be several writes (`steps.py`).
3. The alarm rules can read it, and have yet to judge the readings that it would replace.

The core does not wait for a deferred update. `broker/engine/input_writes.py` continues with it on the event loop.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Container, Sequence
from datetime import timedelta
from typing import Protocol

from pyoxigraph import Quad

from triplewire.broker.model import BatchCuts, Claim, Deferral, Elements, QuadDelta, Splitting, Steps, Wait
from triplewire.broker.update.effects import Effect

from .elements import ElementPlan
from .lateness import Slot, list_slots
from .step_keys import Progress
from .steps import MAX_RELATED_SPAN, Readings, list_messages

log = logging.getLogger("triplewire.broker.automation")


class AlarmRules(Protocol):
    """The interface through which the store asks about the alarm rules."""

    def can_read(self, delta: QuadDelta) -> bool:
        """Check whether a delta, or one of its displaced readings, can affect a rule, even indirectly."""

    def relates_readings(self, effects: Sequence[Effect]) -> bool:
        """Check whether a rule compares one of the values that some elements replace with another reading."""

    def record_late_readings(self, elements: Elements, plan: ElementPlan) -> set[Quad]:
        """Take note of the late readings of an update, and return the quads that must be written with it."""

    def is_behind(self) -> bool:
        """Check whether inputs must wait for a rule. Any thread may call this."""


class InputOrder:
    """The deferred updates of all inputs. Only the core thread uses it.

    Attributes:
        rules: The alarm rules in force, or None if there are none.
    """

    def __init__(self, view_asserted_quads: Callable[[], Container[Quad]]) -> None:
        self.rules: AlarmRules | None = None
        self._has_warned = False
        self._view_asserted_quads = view_asserted_quads
        self._slots_by_claim: dict[Claim, set[Slot]] = {}

    def find_deferral(self, elements: Elements, plan: ElementPlan, delta: QuadDelta) -> Deferral | None:
        """Return why an update must not be written now, or None. `delta` is that of `plan` with its consequences."""
        if elements.claim is None:
            return None
        deferral: Deferral | None = self._wait_for_earlier_updates(elements, plan)
        if deferral is None and elements.splitting is not Splitting.NEVER and len(elements.updates) > 1:
            max_span = self._find_max_span(elements, plan)
            if max_span is MAX_RELATED_SPAN or self._may_hide_reading(elements, delta):
                deferral = self._split(elements, plan, delta, max_span)
        if deferral is None and self._are_rules_behind() and self._can_rules_read(delta):
            deferral = Wait((), self._are_rules_behind)
        if deferral is not None:
            self._register(elements, plan)
        return deferral

    def propose_cuts(self, batch: Elements, plan: ElementPlan) -> BatchCuts:
        """Return the parts of a batch that is only a trial, because its messages cannot share an idempotency key."""
        readings = Readings(batch, plan.effects, self._view_asserted_quads(), self._find_max_span(batch, plan))
        return BatchCuts(readings.cut_batch(), may_reorder=not self._do_rules_relate(plan))

    def resume(self, rest: Elements, plan: ElementPlan, delta: QuadDelta, progress: Progress) -> Deferral:
        """Return how to continue with the `rest` of an interrupted message."""
        wait = self._wait_for_earlier_updates(rest, plan)
        self._register(rest, plan)
        if wait is not None:
            return wait
        readings = Readings(rest, plan.effects, self._view_asserted_quads())
        indexes = progress.remaining_indexes
        steps = [[indexes[position] for position in step] for step in readings.split_into_steps()]
        return Steps(steps, {indexes[position] for position in readings.outdated}, delta, progress.last_number)

    def _register(self, elements: Elements, plan: ElementPlan) -> None:
        claim = elements.claim
        if claim is not None and not claim.is_registered:
            claim.is_registered = True
            self._slots_by_claim[claim] = _collect_slots(elements, plan)

    def _wait_for_earlier_updates(self, elements: Elements, plan: ElementPlan) -> Wait | None:
        if not self._slots_by_claim or elements.claim in self._slots_by_claim:  # then it has waited already
            return None
        self._slots_by_claim = {claim: slots for claim, slots in self._slots_by_claim.items() if not claim.is_released}
        own_slots = _collect_slots(elements, plan) if self._slots_by_claim else set()
        earlier = [claim for claim, slots in self._slots_by_claim.items() if not slots.isdisjoint(own_slots)]
        return Wait(earlier, self._are_rules_behind) if earlier else None

    def _are_rules_behind(self) -> bool:
        rules = self.rules  # the event loop calls this too, while a reload can remove the rules
        return rules is not None and rules.is_behind()

    def _can_rules_read(self, delta: QuadDelta) -> bool:
        return self.rules is not None and self.rules.can_read(delta)

    def _do_rules_relate(self, plan: ElementPlan) -> bool:
        return self.rules is not None and self.rules.relates_readings(plan.effects)

    def _find_max_span(self, elements: Elements, plan: ElementPlan) -> timedelta:
        """Return the span of one write, which is unlimited if that makes no difference to these elements."""
        is_long = bool(elements.times) and max(elements.times) - min(elements.times) > MAX_RELATED_SPAN
        return MAX_RELATED_SPAN if is_long and self._do_rules_relate(plan) else timedelta.max

    def _may_hide_reading(self, elements: Elements, delta: QuadDelta) -> bool:
        """Rule out the usual update cheaply, and those in which a reading may hide another."""
        if elements.splitting is Splitting.ALWAYS:
            moments = (set(elements.times[each.start : each.stop]) for each in list_messages(elements))
            return bool(delta.displaced) or any(len(times) > 1 for times in moments)
        if not delta.displaced:  # a hidden reading would be displaced
            return False
        if elements.is_batch:
            return bool(elements.times) or self._can_rules_read(delta)
        # Without times, the readings that a message repeats cannot be told from new ones.
        if not elements.times and elements.before is None and not self._has_warned and self._can_rules_read(delta):
            self._has_warned = True
            log.warning(
                "an alarm rule has seen only the last value of a sensor in a message; set the input's newest_by"
            )
        return bool(elements.times) and self._can_rules_read(delta)

    def _split(self, elements: Elements, plan: ElementPlan, delta: QuadDelta, max_span: timedelta) -> Deferral | None:
        readings = Readings(elements, plan.effects, self._view_asserted_quads(), max_span)
        if elements.is_batch:
            sizes = readings.cut_batch()
            return BatchCuts(sizes) if len(sizes) > 1 else None
        readings.drop_repeated_moments()
        if readings.needs_steps(range(len(elements.updates))):
            return Steps(readings.split_into_steps(), readings.outdated, delta)
        return None


def _collect_slots(elements: Elements, plan: ElementPlan) -> set[Slot]:
    return {slot for pair in zip(plan.effects, elements.times, strict=False) for slot in list_slots(*pair)}
