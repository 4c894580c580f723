"""The runner of SPARQL constraints and targets, which subscribes to their queries and writes their results.

`broker/validation/query_results.py` decides what to evaluate and what to write. Each evaluation is a subscription with
its own subscriber ID, so the dataflow keeps it current, and a slow one moves to the background like a client's.
"""

from __future__ import annotations

import time
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass, replace
from functools import partial
from itertools import count
from typing import Any

from triplewire.broker.engine.core import Core
from triplewire.broker.engine.core_thread import call_core_catching_errors
from triplewire.broker.errors import BrokerError
from triplewire.broker.model import (
    CoreOutputMessage,
    CoreRequest,
    CoreRequestOutcome,
    Failure,
    Notification,
    SubscribeRequest,
    SubscriberId,
    SubscriberLeft,
)
from triplewire.broker.runtime.problems import join_problems
from triplewire.broker.store.embedded import EmbeddedStore
from triplewire.broker.store.protocol import BeforeWriteCallback
from triplewire.broker.validation.evaluation import Evaluation
from triplewire.broker.validation.query_results import QueryResults
from triplewire.broker.validation.shape_queries import ShapeQuery
from triplewire.broker.validation.validator import ShapeValidator
from triplewire.spu.units.unit import EvaluationStrategy

from .retry import RetrySchedule, find_earliest

_SUBSCRIBER_PREFIX = "sh:select "  # no trigger has a space in its name
# After this time, the remaining subscribes and writes yield to the next request.
_MAX_TURN_S = 0.025
_MAX_LOCATIONS_IN_HEALTH = 100
_subscriber_numbers = count(1)


@dataclass(eq=False, slots=True)
class _Subscription:
    """The subscription for an evaluation. `subscriber` is empty while there is none, and `spuid` until its reply."""

    evaluation: Evaluation
    retry: RetrySchedule
    subscriber: str = ""
    spuid: str = ""


class ConstraintRunner:
    """The subscriptions for the queries of one validator. Pass every outcome of the core to `take_messages`.

    Args:
        core: The core that evaluates the queries.
        store: The store, whose validator must have queries.
        execute: A function that lets the core execute a request, and routes the outcome.
        write: The same for a write of the broker itself.
    """

    def __init__(
        self,
        core: Core,
        store: EmbeddedStore,
        execute: Callable[[CoreRequest], None],
        write: Callable[[Callable[[BeforeWriteCallback], None]], object],
    ) -> None:
        assert isinstance(store.derivers.validator, ShapeValidator)
        self.validator = store.derivers.validator
        self._core = core
        self._store = store
        self._execute = execute
        self._write = write
        self._results: QueryResults | None = None
        self._retry = RetrySchedule("writing the results of SPARQL constraints")
        self._subscriptions: dict[Evaluation, _Subscription] = {}
        self._by_subscriber: dict[SubscriberId, _Subscription] = {}
        self._unstarted: deque[_Subscription] = deque()
        self._failed: set[_Subscription] = set()

    @property
    def next_work_at_ns(self) -> int | None:
        """The time at which `run` has something to do without a further request."""
        if self._results is None:
            return self._retry.retry_at_ns
        if self._unstarted or self._results.has_work():
            return 0
        return find_earliest(subscription.retry.retry_at_ns for subscription in self._failed)

    @property
    def has_leftovers(self) -> bool:
        """Whether `run` has used up its time before it had written all results."""
        return self._results is not None and self._results.has_work()

    def reset(self) -> None:
        """End the subscriptions. The next `run` starts again, and compares all results with the reports."""
        results, self._results = self._results, None
        if results is not None:
            results.close()
        for subscription in list(self._by_subscriber.values()):
            self._unsubscribe(subscription)
        self._subscriptions, self._unstarted, self._failed = {}, deque(), set()

    def run(self, *, may_subscribe: bool) -> None:
        """Write the results that have changed, and perhaps start subscriptions, until the time is used up."""
        if self._results is None and self._retry.retry_at_ns > self._core.clock():
            return
        if error := call_core_catching_errors("writing SPARQL results", partial(self._run, may_subscribe)):
            self._retry.record_failure(error, self._core.clock())
            self.reset()

    def _run(self, may_subscribe: bool) -> None:
        with self._store.store_lock:
            results = self._results = self._results or self.validator.open_query_results()
            started, ended = results.update_sources()
        for evaluation in ended:
            subscription = self._subscriptions.pop(evaluation)
            self._failed.discard(subscription)
            self._unsubscribe(subscription)
        for evaluation in started:
            retry = RetrySchedule(f"the SPARQL query of {evaluation.query.location}")
            self._subscriptions[evaluation] = _Subscription(evaluation, retry)
            self._unstarted.append(self._subscriptions[evaluation])
        if may_subscribe:
            self._start_subscriptions()
        deadline = time.monotonic() + _MAX_TURN_S
        while True:
            subscribers = self._core.list_outdated_subscribers() & self._by_subscriber.keys()
            outdated = [self._by_subscriber[subscriber].evaluation for subscriber in subscribers]
            with self._store.store_lock:
                delta = results.build_delta(outdated, self._record_failure)
            if delta:
                self._write(partial(self._store.write_derived_graphs, delta))
            if not results.has_work() or time.monotonic() > deadline:
                break
        if not results.is_pending:
            self._retry.reset()

    def _start_subscriptions(self) -> None:
        now_ns = self._core.clock()
        due = [subscription for subscription in self._failed if subscription.retry.retry_at_ns <= now_ns]
        for subscription in due:
            self._unsubscribe(subscription)
            self._failed.remove(subscription)
        self._unstarted += due
        deadline = time.monotonic() + _MAX_TURN_S
        while self._unstarted and time.monotonic() < deadline:
            subscription = self._unstarted.popleft()
            evaluation = subscription.evaluation
            if evaluation not in self._subscriptions:  # its graph has been dropped
                continue
            subscription.subscriber = f"{_SUBSCRIBER_PREFIX}{next(_subscriber_numbers)}"
            self._by_subscriber[subscription.subscriber] = subscription
            subscribe = partial(
                self._execute, SubscribeRequest(evaluation.request, subscription.subscriber, is_internal=True)
            )
            if error := call_core_catching_errors(f"the SPARQL query of {evaluation.query.location}", subscribe):
                self._record_failure(evaluation, error)

    def _unsubscribe(self, subscription: _Subscription) -> None:
        subscriber, subscription.subscriber, subscription.spuid = subscription.subscriber, "", ""
        if self._by_subscriber.pop(subscriber, None) is not None:
            call_core_catching_errors("ending a SPARQL constraint", partial(self._execute, SubscriberLeft(subscriber)))

    def _record_failure(self, evaluation: Evaluation, error: BrokerError) -> None:
        """Record the error of an evaluation, which will get a new subscription after a delay."""
        assert self._results is not None
        subscription = self._subscriptions[evaluation]
        self._results.record_failure(evaluation, error.description)
        subscription.retry.record_failure(error, self._core.clock())
        self._failed.add(subscription)

    # --- messages -----------------------------------------------------------------------------------------------

    def take_messages(self, outcome: CoreRequestOutcome) -> CoreRequestOutcome:
        """Take the messages for this runner's subscriptions, and return the outcome without them."""
        messages = tuple(entry for entry in outcome.subscriber_messages if not self._take(*entry))
        follow_up = outcome.follow_up
        if follow_up is not None:
            replies = follow_up.subscribe_replies
            follow_up = replace(
                follow_up,
                subscribe_replies=tuple(entry for entry in replies if not self._take(entry[0].subscriber, entry[1])),
                subscriber_messages=tuple(entry for entry in follow_up.subscriber_messages if not self._take(*entry)),
            )
        return replace(outcome, subscriber_messages=messages, follow_up=follow_up)

    def _take(self, subscriber: SubscriberId, message: CoreOutputMessage | BrokerError) -> bool:
        """Process a message, and return whether it is for a current or former subscription of this runner."""
        subscription = self._by_subscriber.get(subscriber)
        if subscription is not None and subscription not in self._failed and self._results is not None:
            if isinstance(message, Notification):
                if message.sequence:  # the first notification does not show that the results can be computed
                    subscription.retry.reset()
                subscription.spuid = message.spuid
                self._results.receive(subscription.evaluation, message.delta)
            elif isinstance(message, Failure | BrokerError):
                self._record_failure(subscription.evaluation, BrokerError(message.description))
        return isinstance(subscriber, str) and subscriber.startswith(_SUBSCRIBER_PREFIX)

    # --- status, for any thread ---------------------------------------------------------------------------------

    def health(self) -> dict[str, Any]:
        """Return the state of the queries. It names their shapes, and no graph."""
        slow_queries: dict[EvaluationStrategy | None, set[ShapeQuery]] = {
            EvaluationStrategy.FULL: set(),
            EvaluationStrategy.BACKGROUND: set(),
        }
        for subscription in self._by_subscriber.copy().values():
            strategy = self._core.find_evaluation_strategy(subscription.spuid)
            slow_queries.get(strategy, set()).add(subscription.evaluation.query)
        results = self._results
        lists = {
            "queries_full": [query.location for query in slow_queries[EvaluationStrategy.FULL]],
            "queries_background": [query.location for query in slow_queries[EvaluationStrategy.BACKGROUND]],
            "queries_failed": self._list_problems(),
        }
        return {
            "queries_pending": results is None or results.is_pending,
            **{name: sorted(texts)[:_MAX_LOCATIONS_IN_HEALTH] for name, texts in lists.items()},
        }

    def describe_problem(self) -> str:
        """Return why the results of some queries are missing from the reports, or ""."""
        return join_problems((self._retry.error, *self._list_problems()))

    def _list_problems(self) -> list[str]:
        results = self._results
        return [] if results is None else sorted(set(results.problems.values()))
