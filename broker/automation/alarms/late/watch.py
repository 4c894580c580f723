"""Notes and warnings for the late readings that an alarm rule would compare."""

from __future__ import annotations

import logging
import time
from collections import defaultdict
from collections.abc import Callable, Iterable, Mapping
from datetime import datetime
from itertools import chain
from typing import Protocol

from pyoxigraph import NamedNode, Quad

from triplewire.broker.model import ElementOutcome, Elements, QuadMatcher
from triplewire.broker.readings.elements import ElementPlan
from triplewire.broker.readings.lateness import Slot, compute_horizon, list_slots, read_newest_time
from triplewire.broker.update.effects import Effect

from .notes import Period
from .rule import LateRule

log = logging.getLogger("triplewire.broker.automation")

_WARNING_DURATION_S = 86_400.0


class WatchedRule(Protocol):
    """The members of `AlarmRule` that concern late readings."""

    path: str
    late: LateRule | None

    @property
    def late_advice(self) -> str:
        """Advice for the operator about late readings that the rule has not judged."""


class LateWatch:
    """The late readings under one version of the settings.

    `count_values` returns how many of the values that an element replaces the rule with some name can read.
    """

    def __init__(self, rules: Mapping[str, WatchedRule], count_values: Callable[[str, Effect], int]) -> None:
        self._rules = rules
        self._count_values = count_values
        self._warnings: dict[str, tuple[float, str]] = {}  # each with the monotonic time of its last cause

    def record(self, elements: Elements, plan: ElementPlan, match_quads: QuadMatcher) -> set[Quad]:
        """Return the notes for the late readings of an update that is about to be written."""
        notes: set[Quad] = set()
        if ElementOutcome.LATE not in plan.outcomes:
            return notes
        indexes_by_slot: dict[Slot, list[int]] = defaultdict(list)
        for index, effect in enumerate(plan.effects):
            for slot in list_slots(effect, elements.times[index]):
                indexes_by_slot[slot].append(index)
        horizon = compute_horizon()
        for slot, indexes in indexes_by_slot.items():
            stored_time = read_newest_time(slot, match_quads, horizon)
            times = [elements.times[index] for index in indexes]
            late_indexes = [index for index in indexes if plan.outcomes[index] is ElementOutcome.LATE]
            late_times = [elements.times[index] for index in late_indexes if elements.times[index] < stored_time]
            if not late_times:
                continue
            # A device that sends its last few readings each time includes the stored one, and goes on from there.
            is_overlap = stored_time in times and (max(times) > stored_time or elements.message_delta is not None)
            for name, rule in self._rules.items():
                if value_count := self._count_values(name, plan.effects[late_indexes[-1]]):
                    keys = rule.late.notes.find_keys(slot, match_quads) if rule.late and value_count == 1 else None
                    is_judged = keys is not None and self._note_late_period(notes, rule, keys, late_times, stored_time)
                    if not (is_judged or is_overlap or elements.repeats_past or elements.may_be_applied):
                        self.warn(name, f"{slot[0]!s:.200}")
        return notes

    def _note_late_period(
        self,
        notes: set[Quad],
        rule: WatchedRule,
        keys: Iterable[NamedNode],
        times: list[datetime],
        stored_time: datetime,
    ) -> bool:
        """Add the notes that make a rule judge some late readings, and return whether no reading was too late."""
        late = rule.late
        assert late is not None
        if recent_times := [time for time in times if stored_time - time <= late.max_lateness]:
            period = Period(min(recent_times), max(recent_times))
            notes.update(chain.from_iterable(late.notes.build_note(key, period) for key in keys))
        return len(recent_times) == len(times)

    def warn(self, name: str, subject: str, advice: str = "") -> None:
        """Report that a rule has not judged late readings. Only the log names their subject, which may be private."""
        rule = self._rules[name]
        warning = f"late readings were not judged; {advice or rule.late_advice}"
        if not self.describe_warning(name):
            log.warning("%s: %s (for example, those of %s)", rule.path, warning, subject)
        self._warnings[name] = time.monotonic(), warning

    def describe_warning(self, name: str) -> str:
        """Return a rule's warning of the last day, or an empty string. Any thread may call this."""
        warned_at, warning = self._warnings.get(name, (0.0, ""))
        return warning if time.monotonic() - warned_at < _WARNING_DURATION_S else ""
