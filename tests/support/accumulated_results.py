"""Check that initial results plus notified changes equal a fresh query result after each update."""

from __future__ import annotations

from collections import Counter

from triplewire.broker.config import LimitsConfig
from triplewire.broker.engine.core import Core
from triplewire.broker.engine.subscriptions import SubscriptionRegistry
from triplewire.broker.model import Query, SubscribeRequest, UnsubscribeRequest, Update

from .sparql_strategies import PROLOGUE
from .stores import embedded


def assert_changes_match_results(analyse, data, texts, updates, alike=lambda bag: bag):
    """Subscribe to the queries `texts`, apply the updates, and compare the accumulated results with fresh ones.

    `analyse` is the broker's query analyzer. `alike` normalizes result bags that the store may return in several
    equivalent forms. Even then, a notification may only remove rows that were sent earlier, and a later subscriber must
    get the same results.
    """
    store = embedded()
    core = Core(store, SubscriptionRegistry(LimitsConfig(), analyze_query=analyse))
    core.execute_request(Update(f"{PROLOGUE} INSERT DATA {{ {data} }}"))
    bags, query_texts = {}, {}
    for text in texts:
        ((_, first),) = core.execute_request(SubscribeRequest(Query(text), 1)).subscriber_messages
        bags[first.spuid], query_texts[first.spuid] = Counter(first.delta.added), text
    for text in updates:
        for _, message in core.execute_request(Update(PROLOGUE + text)).subscriber_messages:
            assert message.delta
            assert not message.delta.added & message.delta.removed
            assert not message.delta.removed - bags[message.spuid]
            bags[message.spuid] = message.delta.apply(bags[message.spuid])
        for spuid, bag in bags.items():
            assert alike(bag) == alike(store.evaluate(Query(query_texts[spuid])).bag()), query_texts[spuid]
            ((_, late),) = core.execute_request(SubscribeRequest(Query(query_texts[spuid]), 2)).subscriber_messages
            assert Counter(late.delta.added) == bag, query_texts[spuid]
            core.execute_request(UnsubscribeRequest(late.spuid, 2))
