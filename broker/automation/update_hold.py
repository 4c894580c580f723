"""The decision whether updates must wait for the triggers, and the report of those that they wait for.

An update could remove a solution before its run. So updates wait (`engine/held_updates.py`) as follows:

| a trigger, or a transition of an alarm rule | updates wait |
|---|---|
| has yet to get its first solutions | until it has them, or its subscription fails |
| has pending solutions | for as long as the number of all those falls |
| has a slow query | within each request, in the core (`engine/awaited_queries.py`) |
| has failed, or is stopped | not at all, because it may take an update to repair that |

The trigger reports each case in which updates do not wait.
"""

from __future__ import annotations

import logging
from collections.abc import Collection

from triplewire.broker.engine.awaited_queries import AwaitedQueries
from triplewire.spu.deadlines import NS_PER_SECOND

from .trigger import MAX_HEALTHY_BACKLOG_S, Trigger

log = logging.getLogger("triplewire.broker.automation")

_MAX_UNREPORTED_WAIT_S = 1.0


class UpdateHold:
    """The triggers for which updates wait. The core thread calls `refresh` at the end of each request."""

    def __init__(self, awaited_queries: AwaitedQueries | None) -> None:
        self._awaited_queries = awaited_queries
        self._holding_since_ns: dict[Trigger, int] = {}  # replaced and never changed, because the event loop reads it
        self._smallest_backlog = self._largest_backlog = self._backlog_shrank_at_ns = 0
        self._reported_sections: Collection[str] = ()

    @property
    def is_active(self) -> bool:
        """Whether updates must wait."""
        return bool(self._holding_since_ns)

    def refresh(self, busy_triggers: Collection[Trigger], now_ns: int) -> None:
        """Decide from the triggers that have work whether the next update must wait."""
        if not (busy_triggers or self._holding_since_ns or self._largest_backlog):
            return
        holding = [trigger for trigger in busy_triggers if trigger.is_starting]
        if holding:
            self._largest_backlog = 0
        else:
            holding = [trigger for trigger in busy_triggers if trigger.has_new_solutions]
            if self._is_backlog_stuck(sum(trigger.pending_count for trigger in holding), now_ns):
                holding = []
        self._holding_since_ns = {trigger: self._holding_since_ns.get(trigger, now_ns) for trigger in holding}

    def _is_backlog_stuck(self, size: int, now_ns: int) -> bool:
        """Check whether solutions keep coming as fast as they run, as with timers. Updates would wait forever."""
        if not size:
            self._largest_backlog = 0
            return False
        if not self._largest_backlog or size < self._smallest_backlog:
            self._smallest_backlog = size
            self._backlog_shrank_at_ns = now_ns
        if size > self._largest_backlog:  # one run can bring many solutions, whose number must then fall
            self._smallest_backlog = self._largest_backlog = size
        return now_ns - self._backlog_shrank_at_ns > MAX_HEALTHY_BACKLOG_S * NS_PER_SECOND

    def report(self, triggers: Collection[Trigger], now_ns: int) -> dict[str, str]:
        """Return by section why updates wait for it, and log the new sections. The event loop calls this."""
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
        if now_ns - self._holding_since_ns.get(trigger, now_ns) <= _MAX_UNREPORTED_WAIT_S * NS_PER_SECOND:
            return ""
        if trigger.spuid:
            return "updates wait until it has run for all its solutions"
        return "updates wait until it has started"
