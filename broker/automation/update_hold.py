"""The decision whether updates must wait for the triggers, and the report of those that they wait for.

An update could remove a solution before its run. So updates wait (`engine/held_updates.py`) as follows:

| a trigger, or a transition of an alarm rule | updates wait |
|---|---|
| has yet to get its first solutions | until it has them, or its subscription fails |
| has solutions that an update has caused, also through other triggers | until it has run for all of them |
| has solutions that it has caused itself, or that time has brought | for at most half a second at a stretch |
| has a slow query | within each request, in the core (`engine/awaited_queries.py`) |
| has failed, or is stopped | not at all, because it may take an update to repair that |

An update causes finitely many solutions of the first kind, because no trigger is twice in their chains (`loops.py`).
If a run replaces some of those, as by changing a counter that they read, as many new ones count as that kind.
So does the end of an alarm's delay.

The second kind may never end, as with a timer. If updates have waited for half a second in which only such solutions
have run, the triggers that ran are *lagging* until all triggers have caught up. Their solutions of that kind then hold
up no update, and run only when no others are pending.

The trigger reports each case in which updates do not wait.
"""

from __future__ import annotations

import logging
from collections.abc import Collection

from triplewire.broker.engine.awaited_queries import AwaitedQueries
from triplewire.spu.deadlines import NS_PER_SECOND

from .trigger import Cause, Trigger

log = logging.getLogger("triplewire.broker.automation")

_MAX_UNREPORTED_WAIT_S = 1.0
_MAX_BRIEF_WAIT_NS = NS_PER_SECOND // 2


class UpdateHold:
    """The triggers for which updates wait. The core thread calls `refresh` at the end of each request."""

    def __init__(self, awaited_queries: AwaitedQueries | None) -> None:
        self._awaited_queries = awaited_queries
        self._holding_since_ns: dict[Trigger, int] = {}  # replaced and never changed, because the event loop reads it
        self._brief_wait_since_ns: int | None = None
        self._briefly_awaited_triggers: set[Trigger] = set()  # which have run in that time
        self._lagging_triggers: set[Trigger] = set()
        self._reported_sections: Collection[str] = ()

    @property
    def is_active(self) -> bool:
        """Whether updates must wait."""
        return bool(self._holding_since_ns)

    def refresh(self, busy_triggers: Collection[Trigger], now_ns: int) -> None:
        """Decide from the triggers that have work whether the next update must wait."""
        if not (busy_triggers or self._holding_since_ns or self._lagging_triggers or self._briefly_awaited_triggers):
            return
        holding = [trigger for trigger in busy_triggers if trigger.is_starting]
        if holding:
            self._end_brief_wait()
        else:
            self._find_lagging_triggers(busy_triggers, now_ns)
            holding = [trigger for trigger in busy_triggers if trigger.holds_updates]
        self._holding_since_ns = {trigger: self._holding_since_ns.get(trigger, now_ns) for trigger in holding}

    def record_batch(self, trigger: Trigger, cause: Cause) -> None:
        """Note that a trigger is about to run for solutions with this cause."""
        if cause.chain.is_awaited_for(trigger.subscriber_id):
            self._end_brief_wait()
        elif not trigger.is_lagging:
            self._briefly_awaited_triggers.add(trigger)

    def _end_brief_wait(self) -> None:
        self._brief_wait_since_ns = None
        self._briefly_awaited_triggers.clear()

    def _find_lagging_triggers(self, busy_triggers: Collection[Trigger], now_ns: int) -> None:
        # Triggers that cause each other take turns, so one that is idle at the moment may not have caught up.
        if not any(trigger.has_new_solutions for trigger in busy_triggers):
            while self._lagging_triggers:
                self._lagging_triggers.pop().is_lagging = False
        if not any(trigger.holds_updates for trigger in busy_triggers):
            self._end_brief_wait()
        elif self._brief_wait_since_ns is None:
            self._brief_wait_since_ns = now_ns
        elif abs(now_ns - self._brief_wait_since_ns) > _MAX_BRIEF_WAIT_NS:  # The clock may have been set back.
            for trigger in self._briefly_awaited_triggers:
                trigger.is_lagging = True
            self._lagging_triggers |= self._briefly_awaited_triggers
            self._end_brief_wait()

    def report(self, triggers: Collection[Trigger], now_ns: int) -> dict[str, str]:
        """Return by section why it delays updates or lags, and log the new sections. The event loop calls this."""
        reasons = {}
        for trigger in triggers:
            if reason := self._describe_wait(trigger, now_ns):
                reasons[trigger.section] = reason
        for section, reason in reasons.items():
            if section not in self._reported_sections:
                log.warning("%s: %s", section, reason)
        self._reported_sections = reasons.keys()
        return reasons

    def _describe_wait(self, trigger: Trigger, now_ns: int) -> str:
        awaited = self._awaited_queries
        if awaited is not None and awaited.find_delay_s(trigger.subscriber_id) > _MAX_UNREPORTED_WAIT_S:
            return (
                "updates wait for its slow query; simplify that query with the help of `triplewire explain`, "
                "or let a summary evaluate it"
            )
        if trigger.is_lagging and trigger not in self._holding_since_ns:
            return (
                "it is behind with solutions that it has caused itself or that time has brought, and an update can "
                "remove those before their runs; look for a time that is far in the past, or for too many timers"
            )
        if now_ns - self._holding_since_ns.get(trigger, now_ns) <= _MAX_UNREPORTED_WAIT_S * NS_PER_SECOND:
            return ""
        if trigger.spuid:
            return "updates wait until it has run for all its solutions"
        return "updates wait until it has started"
