"""Holding NOW() for the broker's own subscriptions, while its inputs catch up after a start.

After a start, the dataset is as old as the last stop, and its timestamps must not be compared with the present. So the
clocks of triggers, outputs and the like begin at the time of that stop, and stay there until the hold ends. They then
advance as after any delay: only the net change is notified. Changes from writes are notified as usual.

Clients get the present time, and therefore never share a clock with these subscriptions (`Query.has_own_clock`).
`broker/server/catch_up.py` decides when a hold begins and ends.
"""

from __future__ import annotations

from triplewire.broker.model import Query
from triplewire.spu.query_clock import HeldTime

from .query_group import QueryGroup


class ClockHold:
    """The clocks of the broker's own subscriptions. The event loop begins and ends a hold, and the core does the rest.

    Attributes:
        held_time: The held value of NOW() and the start of the hold, or None outside a hold.
        needs_release: Whether a hold has ended, and the core has yet to call `release_clocks`.
    """

    def __init__(self) -> None:
        self.held_time: HeldTime | None = None
        self.needs_release = False
        self._groups: set[QueryGroup] = set()
        self._exempt_queries: set[Query] = set()

    def begin(self, held_time: HeldTime) -> None:
        """Hold the clocks that are created from now on."""
        self.needs_release = False
        self.held_time = held_time

    def end(self) -> None:
        """Let the clocks advance from the next tick on."""
        if self.held_time is not None:
            self.held_time = None
            self.needs_release = True

    def is_active_between(self, start_ns: int, end_ns: int) -> bool:
        """Check whether a clock has advanced since `start_ns`, or is due by `end_ns`. Any thread may call this."""
        clocks = [group.query_clock for group in self._groups.copy() if group.query_clock is not None]
        deadlines = [deadline for clock in clocks if (deadline := clock.scheduled_deadline_ns) is not None]
        return any(clock.now_ns >= start_ns for clock in clocks) or any(deadline <= end_ns for deadline in deadlines)

    # --- on the core thread -------------------------------------------------------------------------------------

    def prepare_group(self, group: QueryGroup, query: Query) -> None:
        """Hold the clock of a group that has just been created for `query`, if the hold applies to it."""
        held_time = self.held_time
        if held_time is None or group.query_clock is None or not query.has_own_clock:
            return
        if group.query_clock.time_dependence.may_compare_timestamps and query not in self._exempt_queries:
            group.query_clock.hold(held_time)

    def add_group(self, group: QueryGroup, query: Query) -> None:
        """Track a group that has received its first subscription."""
        if query.has_own_clock and group.query_clock is not None:
            self._groups.add(group)
            if self.held_time is None:  # the hold may have ended while the group was loading its results
                group.query_clock.release()

    def remove_group(self, group: QueryGroup) -> None:
        """Forget a group that has lost its last subscription."""
        self._groups.discard(group)

    def release_early(self, group: QueryGroup) -> None:
        """End the hold of one group, and exempt its queries in later groups, so that their time cannot go back."""
        assert group.query_clock is not None
        self._exempt_queries.update(subscription.query for subscription in group.subscriptions)
        group.query_clock.release()

    def release_clocks(self) -> None:
        """Schedule the deadlines that the hold has delayed."""
        self.needs_release = False
        self._exempt_queries.clear()
        for group in self._groups:
            assert group.query_clock is not None
            group.query_clock.release()
