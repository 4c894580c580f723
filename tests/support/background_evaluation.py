"""Broker core that randomly moves query evaluations to the background and completes them in random order."""

from __future__ import annotations

import time
from collections import Counter
from functools import partial
from random import Random
from unittest.mock import Mock

from triplewire.broker.config import Config, LimitsConfig, SparqlConfig
from triplewire.broker.engine.background import BackgroundQueryCoordinator
from triplewire.broker.engine.core import Core
from triplewire.broker.engine.subscriptions import SubscriptionRegistry
from triplewire.broker.engine.timetable import QueryDeadlineSchedule
from triplewire.broker.errors import BackgroundPreferred, BrokerError, DeadlineExceeded, EvaluationTooSlow, RequestError
from triplewire.broker.model import (
    ClockTick,
    Failure,
    Notification,
    OffloadedTaskDone,
    SnapshotPurpose,
    SubscribeRequest,
    SubscriptionResumePoint,
    SubscriptionsBehind,
    UnsubscribeRequest,
    Update,
)
from triplewire.broker.server.stores import open_store
from triplewire.broker.store.rows import evaluate_with_variable_values
from triplewire.spu.analysis.analysis import analyze_query
from triplewire.spu.units.naive import NaiveSpu
from triplewire.spu.units.unit import EvaluationStrategy

from .clocked import START
from .stores import embedded


class ReceivedResults:
    """Results that one subscription has received so far."""

    def __init__(self, query):
        self.query = query
        self.spuid = None
        self.rows = Counter()
        self.last_sequence_number = -1

    def receive(self, message):
        assert message.sequence == self.last_sequence_number + 1
        assert message.delta.removed <= self.rows
        self.last_sequence_number, self.spuid = message.sequence, message.spuid
        self.rows = message.delta.apply(self.rows)


class InProcessSnapshot:
    """In-process copy of the dataset, which is faster than a snapshot in a reader process."""

    def __init__(self, store, undo=None, now=0):
        quads, graphs = set(store), set(store.named_graphs())
        if undo is not None:
            quads = quads - undo.inserted | undo.deleted
            graphs = graphs - undo.created_graphs - undo.implicitly_created_graphs | undo.dropped_graphs
        inner = embedded()
        inner.dataset.store.extend(quads)
        for graph in graphs:
            inner.dataset.store.add_graph(graph)
        inner.now_ns = self.now_ns = now
        self.evaluate, self.match_quads, self.close = inner.evaluate, inner.match_quads, inner.close
        self.try_check_query = inner.try_check_query
        self.quad_count = len(quads) % 2 * 10**6  # so that the rules load some states, and the store the others


class _ErraticLimits:
    """Limits of the dataflow that are tiny as often as the evaluations of `core` time out."""

    state_rows = result_rows = 10**6

    def __init__(self, core):
        self._core = core

    def _choose(self, small_values):
        rng = self._core.rng
        return rng.choice(small_values) if rng.random() < self._core.timeout_probability else 10**6

    def grant_allowance(self, *_):
        return self._choose([1, 10, 110, 200]) if self._core.steps is None else self._core.steps, 0.0

    @property
    def state_rows_per_query(self):
        return self._choose([2, 10**6]) if self._core.steps is None else 10**6

    path_rows = state_rows_per_query


class RandomlyDeferringCore:
    """Broker core whose evaluations time out at random, and whose background work finishes at random times.

    With `forks`, snapshots and evaluations use reader processes, so an evaluation can also time out because the machine
    is busy. `real_timeouts=False` prevents that by using readers for snapshots only.
    """

    def __init__(self, seed, *, forks, real_timeouts=True, clock=time.time_ns, write_budget=None, query_s=60):
        uses_readers = forks and real_timeouts
        self.rng = Random(seed)
        self.timeout_probability = 0.3
        self.steps = None  # that each plan may take for a write, if they are not to be random
        self.now_s = 0.0  # the time for the delays before a query returns from the background
        self.store = open_store(Config())
        if not forks:
            self.store.take_snapshot = self._copy_dataset
        if not uses_readers:
            self.store.query_evaluator._time_budget.is_query_known_fast = lambda *_: True
        analyze = partial(analyze_query, base_iri="http://localhost/", prefixes=SparqlConfig().prefixes)
        self.subscriptions = SubscriptionRegistry(
            LimitsConfig(), analyze_query=analyze, timetable=QueryDeadlineSchedule(clock), write_budget=write_budget
        )
        self.subscriptions.network.limits = _ErraticLimits(self)
        self.background = BackgroundQueryCoordinator(
            self.store, self.subscriptions, query_s, max_concurrent_tasks=2, clock=lambda: self.now_s
        )
        self.core = Core(self.store, self.subscriptions, self.background)
        self.tasks = []
        self.pending_subscribes = {}
        self.timeout_errors = None  # a list, if subscribe requests may time out
        self.results_by_spuid = {}
        self.behind_spuids = frozenset()
        evaluate = self.store.query_evaluator.evaluate
        here = partial(evaluate_with_variable_values, run_query=self.store.queries._evaluate_on_this_thread)

        def sometimes(query, given):
            if self.rng.random() < self.timeout_probability:
                # With a probability of 1, a test wants the background, and not the rules that a declined query gets.
                is_declined = self.timeout_probability < 1 and self.rng.random() < 0.5
                raise (BackgroundPreferred if is_declined else EvaluationTooSlow)("simulated timeout")
            return evaluate(query, given) if uses_readers else here(query, given)

        self.store.query_evaluator.evaluate = sometimes
        try_check_query = self.store.try_check_query  # without this check, a plan's first query cannot use the rules
        self.store.try_check_query = lambda query: (
            self.rng.random() >= self.timeout_probability and try_check_query(query)
        )

    def _copy_dataset(self, _, undo=None, purpose=None):
        snapshot = InProcessSnapshot(self.store.dataset.store, undo, self.store.now_ns)
        if purpose is SnapshotPurpose.TRIAL and self.rng.random() < self.timeout_probability:
            snapshot.evaluate = Mock(side_effect=EvaluationTooSlow("simulated timeout"))
        return snapshot

    def take(self, request):
        try:
            try_inline = isinstance(request, Update) and self.rng.random() < 0.5
            outcome = (try_inline and self.core.try_update_inline(request)) or self.core.execute_request(request)
        except RequestError:  # some generated texts are invalid SPARQL
            self.pending_subscribes.pop(id(request), None)
            return
        for _, message in outcome.subscriber_messages:
            if isinstance(request, SubscribeRequest):
                self.answer(request, message)
            elif isinstance(message, Notification):
                self.results_by_spuid[message.spuid].receive(message)
            else:
                assert not isinstance(message, Failure), message
        if outcome.follow_up is not None:
            for subscribe, answer in outcome.follow_up.subscribe_replies:
                self.answer(subscribe, answer)
            for _, message in outcome.follow_up.subscriber_messages:
                if isinstance(message, SubscriptionsBehind):
                    self.behind_spuids = message.spuids
                else:
                    self.results_by_spuid[message.spuid].receive(message)
            self.tasks += outcome.follow_up.tasks_to_start

    def answer(self, request, answer):
        results = self.pending_subscribes.pop(id(request))[1]
        if isinstance(answer, RequestError):
            return
        if isinstance(answer, DeadlineExceeded) and self.timeout_errors is not None:
            self.timeout_errors.append(answer)
            return
        assert not isinstance(answer, BrokerError), answer
        results.receive(answer)
        self.results_by_spuid[results.spuid] = results
        if request.resume_point is not None:
            self.results_by_spuid.pop(request.resume_point.spuid, None)

    def subscribe(self, query, resume=None, **options):
        request = SubscribeRequest(query, 1, resume_point=resume, **options)
        self.pending_subscribes[id(request)] = request, ReceivedResults(query)
        self.take(request)

    def unsubscribe(self):
        if self.results_by_spuid:
            spuid = self.rng.choice(sorted(self.results_by_spuid))
            self.take(UnsubscribeRequest(spuid, 1))
            del self.results_by_spuid[spuid]

    def resubscribe(self):
        """Simulate a client that reconnects after its missed notifications were discarded."""
        if self.results_by_spuid:
            spuid = self.rng.choice(sorted(self.results_by_spuid))
            self.subscribe(self.results_by_spuid[spuid].query, SubscriptionResumePoint(spuid, None))

    def is_lagging(self, spuid):
        """Check whether a subscription is in the background, or on its way back to the core."""
        is_outdated = any(each.spuid == spuid for each in self.background.list_outdated_subscriptions())
        return is_outdated or self.core.find_evaluation_strategy(spuid) is EvaluationStrategy.BACKGROUND

    def work(self):
        """Complete some of the background evaluations, in random order."""
        while self.tasks and self.rng.random() < 0.5:
            task = self.tasks.pop(self.rng.randrange(len(self.tasks)))
            task.run()
            self.take(OffloadedTaskDone(task))

    def close(self):
        for task in self.tasks:
            task.abandon()
            task.run()
        self.store.close()

    def check(self):
        while self.tasks:
            self.work()
        assert not self.pending_subscribes
        for results in self.results_by_spuid.values():
            copy = self.store.take_snapshot(lambda: None)
            now = NaiveSpu(results.query).current_results(copy)
            copy.close()
            assert results.rows == now.bag(), results.query.sparql

    def check_state_is_freed(self):
        """End all subscriptions, and check that the dataflow keeps nothing."""
        while self.results_by_spuid:
            self.unsubscribe()
        assert (len(self.subscriptions.network._user_counts), self.subscriptions.network.state_row_count) == (0, 0)
        assert self.subscriptions.network.window_row_count == 0


class CoreWithFakeClock(RandomlyDeferringCore):
    """A core that sends evaluations to the background at random, and whose clock the test sets."""

    def __init__(self, seed):
        self.now = START
        super().__init__(seed, forks=False, clock=lambda: self.now)

    def pass_to(self, now):
        self.now = now
        if self.rng.random() < 0.8:  # otherwise the tick comes late
            self.tick()

    def tick(self):
        if self.core.next_clock_tick_at_ns is not None and self.core.next_clock_tick_at_ns <= self.now:
            self.take(ClockTick())

    def run_until_idle(self):
        """Run ticks and background tasks until nothing is due."""
        for _ in range(1000):
            if not self.tasks and (
                self.core.next_clock_tick_at_ns is None or self.core.next_clock_tick_at_ns > self.now
            ):
                return
            self.work()
            self.tick()
        raise AssertionError("the core never becomes idle")
