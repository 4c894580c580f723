"""Background queries and writes, so that subscriptions and updates survive a slow or unavailable endpoint.

The core thread waits only briefly for the endpoint, so that other clients are not held up. A slow write
continues on a worker thread. A query that is slow, or fails temporarily, moves to background evaluation
(`broker/engine/background/`) and is retried there.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Sequence
from concurrent.futures import Future
from functools import partial

from triplewire.broker.errors import (
    DeadlineExceeded,
    EndpointRetryRequired,
    EndpointUnavailable,
    EvaluationPostponed,
    RemoteWritePending,
)
from triplewire.broker.model import (
    Bindings,
    BindingsDelta,
    DatasetView,
    PossibleDatasetChanges,
    QuadDelta,
    QuadMatcher,
    Query,
    VariableValues,
)
from triplewire.broker.runtime.backoff import Backoff
from triplewire.broker.runtime.threads import WorkerThreads
from triplewire.broker.store.protocol import BeforeWriteCallback
from triplewire.spu.units.naive import NaiveSpu

from .burst_budget import BurstBudget

_FIRST_RETRY_DELAY_S, _MAX_RETRY_DELAY_S = 0.25, 30.0
# An endpoint that keeps responding with errors may be failing on this very query.
_MAX_ERROR_RESPONSES_PER_QUERY = 8
_CANCEL_CHECK_INTERVAL_S = 0.1


class EndpointSubscriptionUnit(NaiveSpu):
    """An evaluator of a subscription's query that moves to the background during a burst or an outage."""

    def __init__(self, query: Query, results: Bindings | None = None, *, budget: BurstBudget) -> None:
        super().__init__(query, results)
        self._budget = budget

    def evaluate_in_full(self, delta: QuadDelta | None, dataset: DatasetView) -> BindingsDelta:
        """Evaluate the query after an update and return its delta.

        Raise `EvaluationPostponed` if the budget is exhausted, or the endpoint is unavailable.
        """
        if self._budget.is_exhausted:
            raise EvaluationPostponed("a burst of requests shares its evaluations")
        try:
            with self._budget.spend():
                return super().evaluate_in_full(delta, dataset)
        except EndpointUnavailable as error:
            raise EndpointRetryRequired(error.description) from error


class RetryingEndpointView:
    """A view of the endpoint for background evaluation, which retries queries until the endpoint is available.

    `check_canceled` is called between attempts, and raises if the query was canceled or has passed its deadline.
    `count_recoveries` returns the number of outages that have ended. The end of one cuts the back-off short.
    """

    def __init__(
        self,
        run_query: Callable[[Query], Bindings],
        check_canceled: Callable[[], None],
        count_recoveries: Callable[[], int],
    ) -> None:
        self._count_recoveries = count_recoveries
        self._run_query = run_query
        self._check_canceled = check_canceled
        self.now_ns = 0  # the endpoint uses its own clock
        self.quad_count = 0  # unknown

    @property
    def match_quads(self) -> QuadMatcher:
        """Unsupported attribute: an endpoint evaluates only queries, not quad patterns."""
        raise AssertionError("an endpoint evaluates only queries")

    def try_check_query(self, query: Query) -> bool:
        """Return False, because only an evaluation shows whether the endpoint accepts a query."""
        return False

    def evaluate(self, query: Query, given: Sequence[VariableValues] | None = None) -> Bindings:
        """Evaluate a query, retrying with exponential back-off, and return its rows.

        Raises:
            RequestError, EndpointError: The query failed for good.
        """
        assert given is None, "an endpoint does not support substitutions"
        backoff = Backoff(_FIRST_RETRY_DELAY_S, _MAX_RETRY_DELAY_S, jitter=False)
        error_responses = 0
        while True:
            try:
                return self._run_query(query)
            except EndpointUnavailable as error:
                error_responses += error.is_reachable
                if error_responses == _MAX_ERROR_RESPONSES_PER_QUERY:
                    raise
                try:
                    self._sleep_cancelably(max(backoff.next_delay_s(), error.retry_after_s or 0.0))
                except DeadlineExceeded:
                    raise error from None  # the endpoint's error explains the delay

    def close(self) -> None:
        """Do nothing, because the view holds no resources."""

    def _sleep_cancelably(self, seconds: float) -> None:
        deadline = time.monotonic() + seconds
        recovery_count = self._count_recoveries()
        while (remaining_s := deadline - time.monotonic()) > 0 and self._count_recoveries() == recovery_count:
            self._check_canceled()
            time.sleep(min(remaining_s, _CANCEL_CHECK_INTERVAL_S))
        self._check_canceled()


class EndpointWriter:
    """A runner of writes on worker threads, so that a slow endpoint does not block the core.

    Only the core thread uses it.

    Args:
        max_concurrent: The number of worker threads.
        max_wait_s: How long the core waits for a write. With None, writes run on the core thread until they end.
        on_failure: Called with the possible changes of a failed write, which may have been applied all the same.
    """

    def __init__(
        self,
        max_concurrent: int,
        max_wait_s: float | None,
        on_failure: Callable[[PossibleDatasetChanges | None], None],
    ) -> None:
        self._max_wait_s = max_wait_s
        self._workers = None if max_wait_s is None else WorkerThreads(max_concurrent, "endpoint")
        self._on_failure = on_failure
        self._background_write_count = 0  # writes that the core no longer waits for

    @property
    def has_background_writes(self) -> bool:
        """Whether a slow write can still change the endpoint's data at any time."""
        return self._background_write_count > 0

    def run_write(self, write: Callable[[], bool], possible_changes: PossibleDatasetChanges | None) -> bool:
        """Run `write`, which changes at most `possible_changes`, and return its result.

        Raises:
            BrokerError: The write failed.
            RemoteWritePending: The write is slow, and continues in the background.
        """
        future: Future[bool] = Future()
        if self._workers is None or self._max_wait_s is None:
            _run_and_set_future_result(write, future)
            return self._get_write_result(future, possible_changes)
        self._workers.submit(partial(_run_and_set_future_result, write, future))
        try:
            # Halve the wait for each pending write. An endpoint that is slow for all writes, for example because it
            # serializes them, then blocks the core for at most twice `wait_s` in total.
            future.exception(self._max_wait_s / 2**self._background_write_count)
        except TimeoutError:
            self._background_write_count += 1
            raise RemoteWritePending(future, partial(self._finish_background_write, future, possible_changes)) from None
        return self._get_write_result(future, possible_changes)

    def close(self) -> None:
        """Stop the worker threads from starting further writes."""
        if self._workers is not None:
            self._workers.stop()

    def _finish_background_write(
        self,
        future: Future[bool],
        possible_changes: PossibleDatasetChanges | None,
        before_write: BeforeWriteCallback,
    ) -> bool:
        """Return the result of a slow write that has now ended, and report its possible changes to `before_write`.

        This runs on the core thread. `before_write` may come late, because subscriptions to an endpoint keep their
        last results.
        """
        self._background_write_count -= 1
        result = self._get_write_result(future, possible_changes)
        before_write(possible_changes)
        return result

    def _get_write_result(self, future: Future[bool], possible_changes: PossibleDatasetChanges | None) -> bool:
        if future.exception() is not None:
            self._on_failure(possible_changes)
        return future.result()


def _run_and_set_future_result(write: Callable[[], bool], future: Future[bool]) -> None:
    try:
        future.set_result(write())
    except BaseException as error:  # noqa: BLE001 - the core thread raises it again
        future.set_exception(error)
