"""The queries of triggers and alarm rules, which must see every state of the dataset (`Query.is_awaited`).

A client's slow query moves to the background, and skips the states that pass during an evaluation. An awaited query is
slow in the same two ways, but the core waits for it:

1. It has a time budget of its own, which is much larger than a client's. The update waits in any case, and the dataflow
   usually needs far less time than a full evaluation.
2. Beyond that budget it moves to the background too. The core then runs its evaluations before it ends the request,
   with the store's lock released so that queries go on.

So once a subscription has its initial results, each outcome of the core brings it up to date. Until then the core does
not wait, and the subscriber must hold the updates back (`held_updates.py`).
"""

from __future__ import annotations

import time
from collections.abc import Callable, Collection, Iterable
from functools import partial
from typing import NamedTuple, TypeVar

from triplewire.broker.model import SubscriberId, Subscription
from triplewire.broker.runtime.write_budget import WriteBudget
from triplewire.broker.store.protocol import Store

from .background import BackgroundQueryCoordinator
from .query_group import QueryGroup

_ResultT = TypeVar("_ResultT")

# With this multiple of `scheduler.evaluation_s`, the free time of a turn is that setting. So the budget is charged only
# for a query that would be too slow for a client.
_BUDGET_FACTOR = 25
_DELAY_MEMORY_S = 60.0


class _Delay(NamedTuple):
    """The time for which the core has waited for one subscriber, and the end of its last wait."""

    total_s: float
    ended_at: float


class AwaitedQueries:
    """The part of the core that waits for slow queries, and records for whom it has waited."""

    def __init__(self, store: Store, background: BackgroundQueryCoordinator, budget: WriteBudget) -> None:
        self._store_lock = store.store_lock
        self._background = background
        self._budget = budget
        self._delays: dict[SubscriberId, _Delay] = {}
        self._current_wait: tuple[Collection[SubscriberId], float] | None = None  # with the time of its start

    def compute_changes(self, group: QueryGroup, compute: Callable[[], _ResultT]) -> _ResultT:
        """Call `compute` with the time budget of an awaited group."""
        budget = self._budget
        charged_s = budget.charged_s
        previous = budget.begin_own_pool(_BUDGET_FACTOR * budget.limit_s)
        budget.on_long_turn = partial(self._let_queries_start, group)
        try:
            return compute()
        finally:
            budget.on_long_turn = self._current_wait = None
            budget.end_own_pool(previous)
            if budget.charged_s > charged_s:
                self._record_delay(_list_subscribers(group.subscriptions), budget.charged_s - charged_s)

    def _let_queries_start(self, group: QueryGroup) -> None:
        """Show that the core is waiting for a group, and let a waiting thread fork a reader process."""
        if self._current_wait is None:
            self._current_wait = _list_subscribers(group.subscriptions), time.monotonic()
        with self._store_lock.pause():
            pass

    def finish_evaluations(self) -> None:
        """Run background evaluations until the awaited subscriptions are current. The caller holds the store's lock."""
        while (task := self._background.find_awaited_task()) is not None:
            subscribers, started_at = _list_subscribers(task.list_subscriptions()), time.monotonic()
            self._current_wait = subscribers, started_at
            self._store_lock.release()
            try:
                task.run()
            finally:
                self._store_lock.acquire()
                self._record_delay(subscribers, time.monotonic() - started_at)
                self._current_wait = None
            self._background.finish_task(task)

    def _record_delay(self, subscribers: Iterable[SubscriberId], seconds: float) -> None:
        now = time.monotonic()
        for subscriber in subscribers:
            self._delays[subscriber] = _Delay(self._find_past_delay_s(subscriber, now - seconds) + seconds, now)

    def remove_subscriber(self, subscriber: SubscriberId) -> None:
        """Forget the delays of a subscriber that has left."""
        self._delays.pop(subscriber, None)

    # --- for any thread -----------------------------------------------------------------------------------------

    @property
    def is_waiting(self) -> bool:
        """Whether the core is waiting for a slow query, which ends within its budget and `limits.query_s`."""
        return self._current_wait is not None

    def find_delay_s(self, subscriber: SubscriberId) -> float:
        """Return how long the core has waited for a subscriber, since the last minute in which it did not."""
        now = time.monotonic()
        # Read once, because the core may end its wait at any moment.
        subscribers, started_at = self._current_wait or ((), now)
        return self._find_past_delay_s(subscriber, now) + (now - started_at if subscriber in subscribers else 0.0)

    def _find_past_delay_s(self, subscriber: SubscriberId, now: float) -> float:
        delay = self._delays.get(subscriber)
        return delay.total_s if delay is not None and now - delay.ended_at < _DELAY_MEMORY_S else 0.0


def _list_subscribers(subscriptions: Iterable[Subscription]) -> set[SubscriberId]:
    return {subscription.subscriber for subscription in subscriptions}
