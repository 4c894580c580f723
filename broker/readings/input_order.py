"""The decision whether an input's planned update may be written now, and as one write.

Otherwise the store *defers* the update, for the first of these reasons:

1. An earlier update of one of its sensors is deferred. If this one overtook it, that one's readings would be late.
2. It is a batch or a message that must be several writes (`portions.py`).

The core does not wait for a deferred update. `broker/engine/input_writes.py` continues with it on the event loop.
"""

from __future__ import annotations

import logging
from collections.abc import Sequence
from datetime import timedelta
from typing import Protocol

from pyoxigraph import Quad

from triplewire.broker.model import BatchCuts, Claim, Deferral, Elements, Portions, QuadDelta, Splitting, Wait
from triplewire.broker.update.effects import Effect

from .elements import ElementPlan
from .lateness import Slot
from .portion_keys import Progress
from .portions import MAX_RELATED_SPAN, Readings, WriteDivider, list_messages

log = logging.getLogger("triplewire.broker.automation")


class AlarmRules(Protocol):
    """The interface through which the store asks about the alarm rules."""

    def can_read(self, delta: QuadDelta) -> bool:
        """Check whether a delta, or one of its displaced readings, can affect a rule, even indirectly."""

    def relates_readings(self, effects: Sequence[Effect]) -> bool:
        """Check whether a rule compares one of the values that some elements replace with another reading."""

    def relates_sensors(self) -> bool:
        """Check whether a rule follows the times of several sensors' readings. Any thread may call this."""

    def record_late_readings(self, elements: Elements, plan: ElementPlan) -> set[Quad]:
        """Take note of the late readings of an update, and return the quads that must be written with it."""


class InputOrder:
    """The deferred updates of all inputs. Only the core thread uses it.

    Attributes:
        rules: The alarm rules in force, or None if there are none.
    """

    def __init__(self) -> None:
        self.rules: AlarmRules | None = None
        self._has_warned = False
        self._slots_by_claim: dict[Claim, set[Slot]] = {}

    def find_deferral(self, readings: Readings) -> Deferral | None:
        """Return why a planned update must not be written now, or None."""
        elements = readings.elements
        if elements.claim is None:
            return None
        deferral: Deferral | None = self._wait_for_earlier_updates(readings)
        if deferral is None and elements.splitting is not Splitting.NEVER and len(elements.updates) > 1:
            max_span = self._find_max_span(readings)
            if max_span is MAX_RELATED_SPAN or self._may_hide_reading(elements, readings.delta):
                deferral = self._split(readings, max_span)
        if deferral is not None:
            self._register(readings)
        return deferral

    def find_early_deferral(self, readings: Readings) -> Deferral | None:
        """Return why an update that is not yet planned must wait or be divided, or None."""
        deferral = self._wait_for_earlier_updates(readings) or self._split(readings, self._find_max_span(readings))
        if deferral is not None:
            self._register(readings)
        return deferral

    def propose_cuts(self, batch: Readings) -> BatchCuts:
        """Return the parts of a batch that is only a trial, because its messages cannot share an idempotency key."""
        may_reorder = not self._do_rules_relate(batch)
        new_readings = batch.find_new(may_be_repeated=False).by_index
        divider = WriteDivider(batch.elements, new_readings, self._find_max_span(batch))
        if may_reorder and divider.can_merge_batch():
            return BatchCuts(divider.cut_between_sensors(), may_reorder)
        return BatchCuts(divider.cut_batch(), may_reorder)

    def resume(self, rest: Readings, progress: Progress) -> Deferral:
        """Return how to continue with the `rest` of an interrupted message."""
        wait = self._wait_for_earlier_updates(rest)
        self._register(rest)
        if wait is not None:
            return wait
        new_readings, outdated = rest.find_new(may_be_repeated=False)
        indexes = progress.remaining_indexes
        positions = WriteDivider(rest.elements, new_readings, timedelta()).split_into_portions()
        portions = [[indexes[position] for position in portion] for portion in positions]
        return Portions(portions, {indexes[position] for position in outdated}, rest.delta, progress.last_number)

    def _register(self, readings: Readings) -> None:
        claim = readings.elements.claim
        if claim is not None and not claim.is_registered:
            claim.is_registered = True
            self._slots_by_claim[claim] = readings.collect_slots()

    def _wait_for_earlier_updates(self, readings: Readings) -> Wait | None:
        if not self._slots_by_claim or readings.elements.claim in self._slots_by_claim:  # then it has waited already
            return None
        self._slots_by_claim = {claim: slots for claim, slots in self._slots_by_claim.items() if not claim.is_released}
        own_slots = readings.collect_slots() if self._slots_by_claim else set()
        earlier = [claim for claim, slots in self._slots_by_claim.items() if not slots.isdisjoint(own_slots)]
        return Wait(earlier) if earlier else None

    def _can_rules_read(self, delta: QuadDelta) -> bool:
        return self.rules is not None and self.rules.can_read(delta)

    def _do_rules_relate(self, readings: Readings) -> bool:
        return self.rules is not None and self.rules.relates_readings(readings.effects)

    def _find_max_span(self, readings: Readings) -> timedelta:
        """Return the span of one write, which is unlimited if that makes no difference to these readings."""
        times = readings.elements.times
        is_long = bool(times) and max(times) - min(times) > MAX_RELATED_SPAN
        return MAX_RELATED_SPAN if is_long and self._do_rules_relate(readings) else timedelta.max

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

    def _split(self, readings: Readings, max_span: timedelta) -> BatchCuts | Portions | None:
        elements = readings.elements
        new_readings, outdated = readings.find_new(may_be_repeated=not elements.is_batch)
        divider = WriteDivider(elements, new_readings, max_span)
        if not elements.is_batch:
            needs_portions = divider.needs_portions(range(len(elements.updates)))
            return Portions(divider.split_into_portions(), outdated, readings.delta) if needs_portions else None
        if divider.can_merge_batch():
            return Portions(divider.merge_batch(), outdated, readings.delta)
        sizes = divider.cut_batch()
        return BatchCuts(sizes) if len(sizes) > 1 else None
