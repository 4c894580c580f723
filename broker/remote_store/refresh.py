"""Refreshing subscriptions, because the broker does not own the data of a remote store.

A query group's stored results are only a cache: other programs can write to the endpoint, and it can restart with other
data. To *refresh* a group is to treat it as affected by a write (`Core.refresh_query_group`). Its query is evaluated
once, and all its subscribers get the difference. As after a write, that moves to the background if the endpoint is slow
or down, or if the `BurstBudget` is exhausted. There, one evaluation serves all requests since the previous one.

A new subscriber has its group refreshed at once. For all other causes, a *check* once a second queues the stale groups,
and each clock tick refreshes one of them, so that requests get their turns in between:

    cause                                                        stale groups
    the endpoint is back after an outage                         all
    `store.refresh_s` has passed                                 all
    an update has failed at the endpoint, but may be applied     those that it can affect
    a subscriber has resumed, or was one of a crowd              those of its query
"""

from __future__ import annotations

from collections import Counter, OrderedDict
from dataclasses import replace

from triplewire.broker.engine.core import Core
from triplewire.broker.engine.query_group import BackgroundQueryGroup, QueryGroup
from triplewire.broker.engine.subscriptions import SubscriptionRegistry
from triplewire.broker.errors import BrokerError, EndpointError, strip_tracebacks
from triplewire.broker.model import (
    ClockTick,
    CoreRequest,
    CoreRequestOutcome,
    FollowUp,
    Query,
    SubscribeRequest,
    Update,
)
from triplewire.broker.telemetry.tracing import Trace

from .burst_budget import BurstBudget
from .store import EndpointStore

_CHECK_INTERVAL_NS = 10**9
# For one query between two checks. Further subscribers start with the stored results, which the next check refreshes.
MAX_REFRESHES_FOR_SUBSCRIBERS = 5


class RefreshingExecutor:
    """A `RequestExecutor` that wraps the core of a remote store, and refreshes results that may be stale.

    Args:
        core: The core that executes the requests.
        store: The core's store.
        subscriptions: The core's registry of subscriptions.
        budget: The budget of the registry's SPUs.
        interval_s: The pause between two refreshes of all groups, or 0 for no such refreshes.
    """

    def __init__(
        self,
        core: Core,
        store: EndpointStore,
        subscriptions: SubscriptionRegistry,
        budget: BurstBudget,
        interval_s: float,
    ) -> None:
        self.clock = core.clock
        self._core = core
        self._store = store
        self._subscriptions = subscriptions
        self._budget = budget
        self._interval_ns = interval_s * 1e9
        self._checked_at_ns = self._all_refreshed_at_ns = self.clock()
        self._stale_groups: OrderedDict[QueryGroup, None] = OrderedDict()
        self._groups_left_of_all = 0  # the number of queued groups up to the end of a refresh of all groups
        # The events since the last check.
        self._handled_recovery_count = store.recovery_count
        self._refresh_counts: Counter[Query] = Counter()
        self._stale_queries: set[Query] = set()
        self._has_write_failed = False

    @property
    def next_clock_tick_at_ns(self) -> int | None:
        """The time at which the next `ClockTick` is needed. Any thread may read it."""
        core_due_ns = self._core.next_clock_tick_at_ns
        if self._stale_groups:
            return self._checked_at_ns
        if not self._subscriptions:
            return core_due_ns
        check_due_ns = self._checked_at_ns + _CHECK_INTERVAL_NS
        return check_due_ns if core_due_ns is None else min(check_due_ns, core_due_ns)

    @property
    def holds_updates(self) -> bool:
        """Whether updates must wait. A remote store has no triggers, so they never do."""
        return False

    def try_update_inline(self, update: Update) -> None:
        """Return None, because a request over the network can never run on the event loop."""

    def execute_request(self, request: CoreRequest, trace: Trace | None = None) -> CoreRequestOutcome:
        """Execute one request, and return its outcome together with the messages of any refresh.

        Raises:
            BrokerError: The request was rejected.
        """
        self._budget.begin_request()
        try:
            match request:
                case SubscribeRequest():
                    return self._subscribe(request)
                case ClockTick():
                    return self._tick(request)
                case _:
                    return self._core.execute_request(request, trace)
        except EndpointError:
            self._has_write_failed |= not isinstance(request, SubscribeRequest)
            raise
        finally:
            self._store.has_subscribers = bool(self._subscriptions)

    def _subscribe(self, request: SubscribeRequest) -> CoreRequestOutcome:
        query = request.query
        if not self._subscriptions:  # there have been no checks, and nothing is stale
            self._checked_at_ns = self._all_refreshed_at_ns = self.clock()
            self._handled_recovery_count = self._store.recovery_count
            self._refresh_counts.clear()
        group = self._subscriptions.find_full_evaluation_group(query)
        if group is None or request.is_cancelled:
            return self._core.execute_request(request)
        # The notification for a resuming subscriber would still be addressed to its old connection.
        if request.resume_point or self._store.is_down or self._refresh_counts[query] >= MAX_REFRESHES_FOR_SUBSCRIBERS:
            self._stale_queries.add(query)
            return self._core.execute_request(request)
        self._refresh_counts[query] += 1
        refresh = self._core.refresh_query_group(group)
        try:
            outcome = self._core.execute_request(request)
        except BrokerError as error:  # the other subscribers must still get their notifications
            outcome = CoreRequestOutcome(follow_up=FollowUp(subscribe_replies=((request, strip_tracebacks(error)),)))
        return replace(outcome, follow_up=_join_outputs([refresh, CoreRequestOutcome(follow_up=outcome.follow_up)]))

    def _tick(self, tick: ClockTick) -> CoreRequestOutcome:
        outcomes = [self._core.execute_request(tick)]
        now_ns = self.clock()
        if tick.clock_moved_back or now_ns >= self._checked_at_ns + _CHECK_INTERVAL_NS:
            self._checked_at_ns = now_ns
            self._all_refreshed_at_ns = min(self._all_refreshed_at_ns, now_ns)
            outcomes += self._check()
        if self._stale_groups:
            group, _ = self._stale_groups.popitem(last=False)
            if group.subscriptions_by_instance:  # if they have moved to the background, they are evaluated there
                outcomes.append(self._core.refresh_query_group(group))
            if self._groups_left_of_all:
                self._groups_left_of_all -= 1
                self._all_refreshed_at_ns = self.clock()
        return CoreRequestOutcome(follow_up=_join_outputs(outcomes))

    def _check(self) -> list[CoreRequestOutcome]:
        """Queue the groups that have become stale, and return the outcomes of those that need not wait."""
        self._refresh_counts.clear()
        recovery_count = self._store.recovery_count
        if self._store.is_down:  # the end of the outage refreshes all groups
            groups = []
            self._stale_groups.clear()
            self._groups_left_of_all = 0
        elif recovery_count != self._handled_recovery_count or self._has_interval_passed():
            self._handled_recovery_count = recovery_count
            self._all_refreshed_at_ns = self._checked_at_ns
            groups = self._subscriptions.find_affected_query_groups(None)
            self._queue(groups)
            self._groups_left_of_all = len(self._stale_groups)
        else:
            groups = self._find_stale_groups()
            self._queue(groups)
        self._stale_queries.clear()
        self._has_write_failed = False
        # In the queue, a background group could return to the core with its stale results. Its refresh takes no time.
        return [self._core.refresh_query_group(group) for group in groups if isinstance(group, BackgroundQueryGroup)]

    def _queue(self, groups: list[QueryGroup]) -> None:
        self._stale_groups.update((group, None) for group in groups if not isinstance(group, BackgroundQueryGroup))

    def _has_interval_passed(self) -> bool:
        return not self._groups_left_of_all and 0 < self._interval_ns <= self._checked_at_ns - self._all_refreshed_at_ns

    def _find_stale_groups(self) -> list[QueryGroup]:
        """Return the groups of the stale queries, and those that a failed write can have affected."""
        find_groups = self._subscriptions.find_affected_query_groups
        groups = find_groups(self._store.possible_failed_write_changes) if self._has_write_failed else []
        if self._stale_queries:
            groups += [group for group in find_groups(None) if group.example_query in self._stale_queries]
        return groups


def _join_outputs(outcomes: list[CoreRequestOutcome]) -> FollowUp:
    """Combine the messages, replies and tasks of successive outcomes, in their order."""
    parts = [
        part
        for outcome in outcomes
        for part in (FollowUp(outcome.subscriber_messages), outcome.follow_up or FollowUp())
    ]
    return FollowUp(
        tuple(message for part in parts for message in part.subscriber_messages),
        tuple(reply for part in parts for reply in part.subscribe_replies),
        tuple(task for part in parts for task in part.tasks_to_start),
    )
