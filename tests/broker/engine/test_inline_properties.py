"""The inline fast path and the queued path give the same responses, notifications and data for random updates."""

from __future__ import annotations

from collections import Counter
from functools import partial
from random import Random

import pytest
from support.scheduling import Inbox
from support.stores import PROLOGUE

from triplewire.broker.config import load
from triplewire.broker.engine.core import Core
from triplewire.broker.engine.scheduler import Scheduler
from triplewire.broker.engine.subscriptions import SubscriptionRegistry
from triplewire.broker.errors import BrokerError
from triplewire.broker.model import Query, SubscribeRequest, Update
from triplewire.broker.server.stores import open_store
from triplewire.spu.analysis.analysis import analyze_query

pytestmark = pytest.mark.slow

UPDATES_PER_SEED = 150
# One query for each kind of SPU. Five of them use :p, which is more than an inline update may affect.
QUERIES = (
    "SELECT * { ?s :p ?o }",
    "SELECT * { ?s :p ?o ; :q ?x }",
    "SELECT * { ?s :p ?o OPTIONAL { ?s :r ?x } }",
    "SELECT ?s (SUM(?o) AS ?n) { ?s :p ?o } GROUP BY ?s",
    "ASK { :a :p 1 }",
    "SELECT ?o { ?s :q ?o } ORDER BY ?o LIMIT 2",
    "CONSTRUCT { ?s :made ?o } { GRAPH ?g { ?s :r ?o } }",
    "SELECT * { ?s :r ?o MINUS { ?x :unused ?y } }",
)
UPDATE_TEMPLATES = (
    "INSERT DATA {{ {s} {p} {o} }}",
    "INSERT DATA {{ {s} {p} {o}, 9 . GRAPH :g {{ {s} :r {o} }} }}",
    "DELETE DATA {{ {s} {p} {o} }}",
    "DELETE WHERE {{ {s} {p} ?o }}",
    "DELETE {{ {s} {p} ?o }} INSERT {{ {s} {p} {o} }} WHERE {{ OPTIONAL {{ {s} {p} ?o }} }}",
    # The inline attempt is abandoned for these, in the second case after its first operation was planned.
    "DELETE {{ ?s {p} ?o }} WHERE {{ ?s {p} ?o FILTER(?o > {o}) }}",
    "INSERT DATA {{ {s} {p} {o} }} ; INSERT {{ ?s :q ?o }} WHERE {{ ?s :r ?o FILTER(?o < {o}) }}",
    "DROP GRAPH :g",
    "INSERT DATA {{ {s} {p} }}",
)


class ObservedBroker:
    """A scheduler over an in-memory store, with one subscriber."""

    def __init__(self):
        # With this budget, an evaluation counts as short on a busy machine too.
        config = load(environment={}, overrides=["scheduler.evaluation_s=100"])
        self.store = open_store(config)
        analyze = partial(analyze_query, base_iri=config.sparql.base_iri, prefixes=config.sparql.prefixes)
        core = Core(self.store, SubscriptionRegistry(config.limits, analyze_query=analyze))
        self.scheduler = Scheduler(core, self.store, config.scheduler, config.limits)
        self.send_queue = Inbox()
        self.subscriber = self.scheduler.add_subscriber(self.send_queue)
        self.path_counts = Counter()

    async def subscribe(self, text):
        await self.scheduler.submit(SubscribeRequest(Query(PROLOGUE + text), self.subscriber, alias=text))

    async def apply(self, update, *, try_inline):
        """Apply an update, and return its result or error, its notifications, and the data afterwards."""
        self.send_queue.messages.clear()
        try:
            result = self.scheduler.try_update_inline(update) if try_inline else None
            self.path_counts["queued" if result is None else "inline"] += 1
            if result is None:
                result = await self.scheduler.enqueue_update(update)
            response = result, result.delta
        except BrokerError as error:
            response = type(error), error.description
        notifications = [
            (message.alias, message.sequence, message.delta.added, message.delta.removed)
            for message in self.send_queue.messages
        ]
        return response, notifications, set(self.store.dataset.store)


@pytest.fixture
async def brokers():
    pair = ObservedBroker(), ObservedBroker()
    yield pair
    for broker in pair:
        await broker.scheduler.close()
        broker.store.close()


@pytest.mark.parametrize("seed", range(4))
async def test_updates_give_same_responses_notifications_and_data_on_event_loop_as_when_queued(brokers, seed):
    inline_broker, queued_broker = brokers
    rng = Random(seed)
    for text in QUERIES if seed % 2 else rng.sample(QUERIES, 4):
        for broker in brokers:
            await broker.subscribe(text)
    for _ in range(UPDATES_PER_SEED):
        text = rng.choice(UPDATE_TEMPLATES).format(
            s=rng.choice([":a", ":b"]), p=rng.choice([":p", ":q", ":r"]), o=rng.randrange(4)
        )
        update = Update(PROLOGUE + text)
        actual = await inline_broker.apply(update, try_inline=True)
        assert actual == await queued_broker.apply(update, try_inline=False), text
    assert inline_broker.scheduler.statistics == queued_broker.scheduler.statistics
    assert min(inline_broker.path_counts["inline"], inline_broker.path_counts["queued"]) >= 10
