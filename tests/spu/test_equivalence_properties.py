"""The central invariant: after every update, the initial results plus all notifications equal a new evaluation."""

from __future__ import annotations

from collections import Counter
from functools import partial

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st
from support.examples import examples
from support.sparql_strategies import GRAPHS, PROLOGUE, data_blocks, queries, updates
from support.stores import embedded

from triplewire.broker.config import LimitsConfig, SparqlConfig
from triplewire.broker.engine.core import Core
from triplewire.broker.engine.subscriptions import SubscriptionRegistry
from triplewire.broker.errors import BrokerError
from triplewire.broker.model import (
    GraphStoreOperation,
    GraphStoreWrite,
    Notification,
    Query,
    SubscribeRequest,
    Update,
)
from triplewire.broker.store.embedded import EmbeddedStore
from triplewire.spu.analysis.analysis import analyze_query
from triplewire.spu.units.construct_template import StableBlankNodeConstruct

pytestmark = pytest.mark.slow

LIMITS, SPARQL = LimitsConfig(), SparqlConfig()
WRITES = st.builds(
    GraphStoreWrite,
    st.sampled_from(GraphStoreOperation),
    st.sampled_from([None, *(f"http://example.org/{graph[1:]}" for graph in GRAPHS)]),
    st.sampled_from(["", "<http://example.org/a> <http://example.org/p> _:x .", '_:x <http://example.org/p> "1" .']),
)
CHANGES = st.lists(st.one_of(updates.map(Update), updates.map(Update), WRITES), min_size=1, max_size=5)
RELAXED = settings(
    max_examples=examples(300),
    deadline=None,
    suppress_health_check=[HealthCheck.too_slow, HealthCheck.data_too_large],
)


class ClientView:
    """A subscription as its client sees it: the bag of rows that its notifications add up to."""

    def __init__(self, core: Core, query: Query, subscriber: int) -> None:
        self.query = query
        self.subscriber = subscriber
        ((_, first),) = core.execute_request(SubscribeRequest(query, subscriber)).subscriber_messages
        assert isinstance(first, Notification)
        assert not first.delta.removed
        self.spuid, self.last_sequence_number, self.bag = (
            first.spuid,
            first.sequence,
            Counter(first.delta.added),
        )

    def apply_notification(self, notification: Notification) -> None:
        assert notification.sequence == self.last_sequence_number + 1, "sequences have no gaps"
        assert notification.delta, "a notification is never empty"
        assert not notification.delta.added & notification.delta.removed, "no row is both added and removed"
        assert not notification.delta.removed - self.bag, "only existing rows are removed"
        self.last_sequence_number = notification.sequence
        self.bag = notification.delta.apply(self.bag)


ANALYSE = partial(analyze_query, base_iri=SPARQL.base_iri, prefixes=SPARQL.prefixes)


def evaluate_afresh(store: EmbeddedStore, query: Query) -> Counter:
    construct = StableBlankNodeConstruct.from_query(query)
    return (store.evaluate(query) if construct is None else construct.evaluate(store)).bag()


def start_core(data: list[str]) -> tuple[EmbeddedStore, Core]:
    store = embedded(limits=LIMITS)
    core = Core(store, SubscriptionRegistry(LIMITS, analyze_query=ANALYSE))
    for block in data:
        core.execute_request(Update(f"{PROLOGUE} INSERT DATA {{ {block} }}"))
    return store, core


@RELAXED
@given(st.lists(data_blocks(), max_size=5), st.lists(queries, min_size=1, max_size=4), CHANGES)
def test_initial_results_plus_notifications_equal_a_new_evaluation(data, texts, changes):
    """This covers SELECT, ASK, CONSTRUCT and DESCRIBE, with duplicates, unbound variables and blank nodes."""
    store, core = start_core(data)
    views: dict[str, ClientView] = {}
    for number, text in enumerate(texts):
        try:
            view = ClientView(core, Query(text), number)
        except BrokerError:
            continue  # a random text that Oxigraph refuses
        views[view.spuid] = view
    for change in changes:
        try:
            outcome = core.execute_request(change)
        except BrokerError:
            pass  # nothing may have changed, which the comparison below verifies
        else:
            assert len({message.spuid for _, message in outcome.subscriber_messages}) == len(
                outcome.subscriber_messages
            )
            for subscriber, notification in outcome.subscriber_messages:
                assert isinstance(notification, Notification)
                assert views[notification.spuid].subscriber == subscriber
                views[notification.spuid].apply_notification(notification)
        for view in views.values():
            assert view.bag == evaluate_afresh(store, view.query), view.query.sparql


@RELAXED
@given(st.lists(data_blocks(), min_size=1, max_size=5), queries, CHANGES)
def test_late_and_early_subscribers_have_the_same_results(data, text, changes):
    _, core = start_core(data)
    query = Query(text)
    try:
        early = ClientView(core, query, 1)
    except BrokerError:
        return
    for number, change in enumerate(changes):
        try:
            messages = core.execute_request(change).subscriber_messages
        except BrokerError:
            messages = ()
        for _, notification in messages:
            if notification.spuid == early.spuid:
                early.apply_notification(notification)
        assert ClientView(core, query, 10 + number).bag == early.bag
