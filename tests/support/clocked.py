"""Broker core with a manual clock, and subscribers that accumulate their notifications."""

from __future__ import annotations

from collections import Counter
from functools import partial

from triplewire.broker.config import LimitsConfig, SparqlConfig
from triplewire.broker.engine.core import Core
from triplewire.broker.engine.subscriptions import SubscriptionRegistry
from triplewire.broker.engine.timetable import QueryDeadlineSchedule
from triplewire.broker.model import ClockTick, Notification, Query, SubscribeRequest, Update
from triplewire.broker.sparql.now import format_now_literal
from triplewire.spu.analysis.analysis import analyze_query
from triplewire.spu.units.construct_template import StableBlankNodeConstruct

from .stores import embedded

SECOND = 10**9
START = 1_800_000_000 * SECOND  # 2027-01-15T08:00:00Z
PROLOGUE = "PREFIX : <http://example.org/> PREFIX xsd: <http://www.w3.org/2001/XMLSchema#> "
SPARQL = SparqlConfig()
ANALYSE = partial(analyze_query, base_iri=SPARQL.base_iri, prefixes=SPARQL.prefixes)


class AccumulatedSubscription:
    """Client-side view of a subscription's results."""

    def __init__(self, query: Query, first: Notification) -> None:
        self.query = query
        self.first = first
        self.sequence = first.sequence
        self.bag = Counter(first.delta.added)
        self.notifications: list[Notification] = []

    def hear(self, notification: Notification) -> None:
        assert isinstance(notification, Notification), notification
        assert notification.sequence == self.sequence + 1
        assert notification.delta, "the notification is empty"
        assert not notification.delta.removed - self.bag, "a removed row was not in the results"
        self.sequence = notification.sequence
        self.bag = notification.delta.apply(self.bag)
        self.notifications.append(notification)


class ManualClockCore:
    """Broker core whose current time, `now`, is set by the test."""

    def __init__(self, every_s: float = 10.0, *, union_default_graph: bool = False) -> None:
        self.now = START
        self.store = embedded(union_default_graph=union_default_graph)
        analyze = partial(ANALYSE, union_default_graph=union_default_graph)
        self.subscriptions = SubscriptionRegistry(
            LimitsConfig(), analyze_query=analyze, timetable=QueryDeadlineSchedule(lambda: self.now, every_s)
        )
        self.core = Core(self.store, self.subscriptions)
        self.views_by_spuid: dict[str, AccumulatedSubscription] = {}

    def subscribe(self, text: str) -> AccumulatedSubscription:
        query = Query(PROLOGUE + text)
        ((_, first),) = self.core.execute_request(SubscribeRequest(query, 1)).subscriber_messages
        found = self.views_by_spuid[first.spuid] = AccumulatedSubscription(query, first)
        return found

    def update(self, text: str) -> None:
        self._hear(self.core.execute_request(Update(PROLOGUE + text)))

    def pass_to(self, now: int, *, set_back: bool = False) -> int:
        """Advance the clock to `now`, waking the core whenever it asks, and return the number of wakeups."""
        self.now, ticks = now, 0
        while set_back or (self.core.next_clock_tick_at_ns is not None and self.core.next_clock_tick_at_ns <= now):
            self._hear(self.core.execute_request(ClockTick(set_back)))
            set_back, ticks = False, ticks + 1
            assert ticks < 1000, "it is never done"
        return ticks

    def _hear(self, outcome) -> None:
        for _, message in outcome.subscriber_messages:
            self.views_by_spuid[message.spuid].hear(message)

    def fresh(self, query: Query) -> Counter:
        """Evaluate a query at the current time."""
        self.store.now_ns = self.now
        construct = StableBlankNodeConstruct.from_query(query)
        return (self.store.evaluate(query) if construct is None else construct.evaluate(self.store)).bag()


def time_literal(seconds: float) -> str:
    """Return the SPARQL literal for the time `seconds` after the start."""
    return format_now_literal(START + round(seconds * SECOND))
