"""Assembly of a broker's subscriptions, core and scheduler around its store."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, TypeVar

from triplewire.broker.config import Config
from triplewire.broker.engine.background import BackgroundQueryCoordinator
from triplewire.broker.engine.core import Core, RequestExecutor
from triplewire.broker.engine.scheduler import Scheduler
from triplewire.broker.engine.small_queries import SmallQueryEvaluator
from triplewire.broker.engine.subscriptions import SubscriptionRegistry
from triplewire.broker.engine.timetable import QueryDeadlineSchedule
from triplewire.broker.model import CoreRequestOutcome
from triplewire.broker.store.embedded import EmbeddedStore
from triplewire.broker.store.preconditions import check_precondition

from .query_analyzers import choose_query_analyzer

if TYPE_CHECKING:
    from triplewire.broker.remote_store.store import EndpointStore

_T = TypeVar("_T")
_MAX_REMOTE_ENDPOINT_OUTAGE_S = 600.0  # subscriptions survive a shorter outage of a remote endpoint


class Engine:
    """The components that execute requests. Create it on the event loop.

    `clock` gives subscriptions and triggers the time, in nanoseconds since 1970.

    Attributes:
        embedded_store: The store, unless it is a remote one.
        executor: The core, or the wrapper through which all requests reach it.
    """

    def __init__(self, config: Config, store: EmbeddedStore | EndpointStore, clock: Callable[[], int]) -> None:
        self.store = store
        self.embedded_store = store if isinstance(store, EmbeddedStore) else None
        timetable = QueryDeadlineSchedule(clock, config.scheduler.reevaluation_interval_s)
        analyze = choose_query_analyzer(config, store)
        background = small_queries = None
        max_concurrent = config.scheduler.evaluators
        if isinstance(store, EmbeddedStore):
            self.subscriptions = SubscriptionRegistry(
                config.limits,
                analyze_query=analyze,
                timetable=timetable,
                write_budget=None if store.query_evaluator is None else store.query_evaluator.write_budget,
            )
            if analyze is not None and not store.dataset.is_on_disk:  # the event loop must not wait for a disk
                small_queries = SmallQueryEvaluator(store, analyze, config.limits)
            if store.query_evaluator is not None:
                background = BackgroundQueryCoordinator(
                    store, self.subscriptions, config.limits.query_s, max_concurrent
                )
        else:
            from triplewire.broker.remote_store.background import EndpointSubscriptionUnit
            from triplewire.broker.remote_store.burst_budget import BurstBudget

            budget = BurstBudget(config.store.endpoint_burst_s)
            self.subscriptions = SubscriptionRegistry(
                config.limits,
                partial(EndpointSubscriptionUnit, budget=budget),
                analyze,
                has_exact_deltas=False,
                timetable=timetable,
            )
            store.set_affected_query_finder(self.subscriptions.find_affected_query_groups)
            background = BackgroundQueryCoordinator(
                store, self.subscriptions, _MAX_REMOTE_ENDPOINT_OUTAGE_S, max_concurrent
            )
        self.core = Core(store, self.subscriptions, background)
        self.executor: RequestExecutor = self.core
        if isinstance(store, EmbeddedStore):
            self.core.add_write_check(partial(check_precondition, store.dataset))
        else:
            from triplewire.broker.remote_store.refresh import RefreshingExecutor

            self.executor = RefreshingExecutor(self.core, store, self.subscriptions, budget, config.store.refresh_s)
        self.scheduler = Scheduler(
            self.executor,
            store,
            config.scheduler,
            config.limits,
            small_queries,
            is_remote=bool(config.store.query_endpoint),
        )

    def require_embedded_store(self) -> EmbeddedStore:
        """Return the store, for a feature whose settings exclude a remote one."""
        assert self.embedded_store is not None
        return self.embedded_store

    def replace_executor(self, executor: RequestExecutor) -> None:
        """Pass all further requests to a wrapper of the core. Call this on the core thread."""
        self.executor = executor
        self.scheduler.replace_executor(executor)

    async def compute_on_core(self, compute: Callable[[], _T]) -> _T:
        """Call a short function that writes nothing between two requests. Raise `BrokerError` if it fails."""
        results: list[_T] = []

        def run() -> CoreRequestOutcome:
            results.append(compute())
            return CoreRequestOutcome()

        await self.scheduler.call_on_core(run)
        return results[0]
