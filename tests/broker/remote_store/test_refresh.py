"""Subscribers have the endpoint's results after bursts, writes that bypass the broker, and outages."""

from __future__ import annotations

import asyncio
import random
import threading
from collections import Counter
from contextlib import asynccontextmanager, suppress

import pyoxigraph
import pytest
from support.examples import examples
from support.scheduling import Inbox
from support.stub_endpoint import StubEndpoint
from support.waiting import until

from triplewire.broker.config import Config, LimitsConfig, StoreConfig
from triplewire.broker.errors import EndpointError, TooManyRequests
from triplewire.broker.model import ClockTick, Query, SubscribeRequest, Update
from triplewire.broker.remote_store.refresh import MAX_REFRESHES_FOR_SUBSCRIBERS
from triplewire.broker.remote_store.store import EndpointStore
from triplewire.broker.server.engine import Engine
from triplewire.spu.units.unit import EvaluationStrategy

VALUES = "SELECT ?o { ?s <urn:p> ?o }"
QUERIES = [
    VALUES,
    "SELECT ?o { <urn:s0> ?p ?o }",
    "SELECT ?s ?o { ?s <urn:q> ?o } ORDER BY DESC(?o) ?s LIMIT 2",
    "SELECT ?s (COUNT(*) AS ?n) { ?s <urn:p> ?a ; <urn:q> ?b } GROUP BY ?s",
]


def insert(value):
    return f"INSERT DATA {{ <urn:s0> <urn:p> {value} }}"


class LiveRows(Inbox):
    """The send queue of one subscription."""

    def __init__(self, query):
        super().__init__()
        self.query = query
        self.is_behind = False

    def report_behind(self, spuids):
        self.is_behind = bool(spuids)

    @property
    def rows(self):
        rows = Counter()
        for sequence, message in enumerate(self.messages):
            assert message.sequence == sequence
            assert not message.delta.removed - rows
            rows = message.delta.apply(rows)
        return rows


class Site:
    """An engine with a manual clock, in front of an endpoint that serves `dataset`."""

    def __init__(self, limits, max_wait_s, settings):
        self.dataset = pyoxigraph.Store()
        self.is_down = False
        self.update_status = 200
        self.evaluation_count = 0
        self.may_respond = threading.Event()
        self.may_respond.set()
        self._update_lock = threading.Lock()
        self.endpoint = StubEndpoint()
        self.endpoint.answer = self._respond
        url = self.endpoint.url
        config = Config(store=StoreConfig(query_endpoint=url, update_endpoint=url, **settings), limits=limits)
        self.store = EndpointStore(config.store, config.sparql, limits, max_wait_s)
        self._now_ns = 10**18
        self.engine = Engine(config, self.store, lambda: self._now_ns)
        self.scheduler = self.engine.scheduler

    def _respond(self, text):
        if self.is_down:
            return 503, "text/plain", "down"
        if "INSERT" in text or "DELETE" in text:
            self.write_directly(text)
            return self.update_status, "text/plain", ""
        results = self.dataset.query(text).serialize(format=pyoxigraph.QueryResultsFormat.JSON)
        if text.endswith(VALUES):
            self.evaluation_count += 1
            self.may_respond.wait(60)
        return 200, "application/sparql-results+json", results

    def write_directly(self, text):
        with self._update_lock:
            self.dataset.update(text)

    def is_current(self, live):
        return live.rows == Counter(tuple(row) for row in self.dataset.query(live.query))

    def set_down(self, *, is_down):
        self.is_down = is_down
        self.store.run_maintenance()

    async def subscribe(self, query=VALUES):
        live = LiveRows(query)
        live.subscriber = self.scheduler.add_subscriber(live)
        await self.scheduler.submit(SubscribeRequest(Query(query), live.subscriber, reports_lag=True))
        return live

    async def update(self, text):
        return await self.scheduler.submit(Update(text))

    async def pass_time(self, seconds):
        self._now_ns += seconds * 10**9
        await self.scheduler.submit(ClockTick(clock_moved_back=seconds < 0))


@asynccontextmanager
async def open_site(limits=None, max_wait_s=60, **settings):
    site = Site(limits or LimitsConfig(), max_wait_s, {"endpoint_burst_s": 600} | settings)
    try:
        yield site
    finally:
        site.may_respond.set()
        await site.scheduler.close()
        site.store.close()
        site.endpoint.close()


@pytest.mark.parametrize("burst_s", [600, 0], ids=["core", "background"])
async def test_new_subscriber_causes_one_evaluation_for_all_subscribers(burst_s):
    async with open_site(endpoint_burst_s=burst_s) as site:
        first = await site.subscribe()
        site.write_directly(insert(1))
        second = await site.subscribe()

        assert site.is_current(first)
        assert site.is_current(second)
        assert (len(second.messages), site.evaluation_count) == (1, 2)


async def test_refused_subscriber_does_not_lose_the_notification_of_the_others():
    async with open_site(LimitsConfig(subscriptions=1)) as site:
        first = await site.subscribe()
        site.write_directly(insert(1))
        with pytest.raises(TooManyRequests):
            await site.subscribe()

        assert site.is_current(first)


@pytest.mark.slow
async def test_thousand_subscribers_share_a_few_evaluations():
    async with open_site() as site:
        crowd = [await site.subscribe() for _ in range(999)]
        site.write_directly(insert(1))
        crowd.append(await site.subscribe())
        await site.pass_time(1)

        assert all(map(site.is_current, crowd))
        assert site.evaluation_count == MAX_REFRESHES_FOR_SUBSCRIBERS + 2


@pytest.mark.parametrize("refresh_s", [10, 0])
@pytest.mark.parametrize("clock_step_s", [0, -3600])
async def test_interval_finds_a_bypassing_write(refresh_s, clock_step_s):
    async with open_site(refresh_s=refresh_s) as site:
        live = await site.subscribe()
        site.write_directly(insert(1))
        await site.pass_time(clock_step_s)
        await site.pass_time(9)
        assert site.evaluation_count == 1

        await site.pass_time(1)
        assert site.is_current(live) is bool(refresh_s)


async def test_end_of_an_outage_causes_one_evaluation():
    async with open_site(refresh_s=0) as site:
        live = await site.subscribe()
        site.set_down(is_down=True)
        site.write_directly(insert(1))
        await site.pass_time(1)
        site.set_down(is_down=False)
        await site.pass_time(1)
        await site.pass_time(1)

        assert site.is_current(live)
        assert site.evaluation_count == 2


async def test_failed_update_refreshes_only_the_queries_that_it_can_affect():
    async with open_site() as site:
        await site.subscribe()
        live = await site.subscribe(QUERIES[2])
        site.update_status = 504
        with pytest.raises(EndpointError):
            await site.update("INSERT DATA { <urn:s1> <urn:q> 1 }")
        site.store.run_maintenance()
        await site.pass_time(1)

        assert live.rows.total() == 1
        assert site.evaluation_count == 1


async def test_burst_shares_evaluations_and_then_returns_to_the_core():
    async with open_site(endpoint_burst_s=0) as site:
        live = await site.subscribe()
        site.may_respond.clear()
        for value in range(20):
            await site.update(insert(value))
            assert live.is_behind
        site.may_respond.set()
        await until(lambda: not live.is_behind)

        assert site.is_current(live)
        assert site.evaluation_count == 3
        assert site.engine.core.find_evaluation_strategy(live.messages[0].spuid) is EvaluationStrategy.FULL


def draw_update(rng):
    subject = f"<urn:s{rng.randrange(3)}>"
    predicate = rng.choice(["<urn:p>", "<urn:q>"])
    value = rng.randrange(4)
    return rng.choice(
        [
            f"INSERT DATA {{ {subject} {predicate} {value} }}",
            f"DELETE DATA {{ {subject} {predicate} {value} }}",
            f"DELETE {{ ?s ?p {value} }} INSERT {{ ?s {predicate} {rng.randrange(4)} }} WHERE {{ ?s ?p {value} }}",
        ]
    )


@pytest.mark.slow
@pytest.mark.hypothesis
@pytest.mark.parametrize("seed", range(examples(20)))
async def test_initial_results_and_changes_equal_a_fresh_evaluation(seed):
    rng = random.Random(seed)
    async with open_site(
        max_wait_s=rng.choice([60, 60, 0.002]), endpoint_burst_s=[0, 0.002, 600][seed % 3], endpoint_evaluations=1
    ) as site:
        lives = [await site.subscribe(query) for query in QUERIES]
        for _ in range(12):
            step = rng.choice(["burst", "subscribers", "interval", "outage"])
            if step == "burst":
                updates = [site.update(draw_update(rng)) for _ in range(rng.randrange(1, 8))]
                *_, live = await asyncio.gather(*updates, site.subscribe(rng.choice(QUERIES)))
                lives.append(live)
                assert all(live.is_behind or site.is_current(live) for live in lives)
            elif step == "subscribers":
                await site.update(draw_update(rng))
                site.write_directly(draw_update(rng))
                lives.extend(await asyncio.gather(*map(site.subscribe, QUERIES)))
                assert all(map(site.is_current, lives))
            elif step == "interval":
                await site.update(draw_update(rng))
                site.write_directly(draw_update(rng))
                await site.pass_time(60)
            else:
                await site.update(draw_update(rng))
                site.set_down(is_down=True)
                site.write_directly(draw_update(rng))
                with suppress(EndpointError):
                    await site.update(draw_update(rng))
                site.set_down(is_down=False)
            for _ in QUERIES:  # each tick refreshes one query
                await site.pass_time(1)
            await until(lambda: not any(live.is_behind for live in lives))
            assert all(map(site.is_current, lives)), step
            if len(lives) > 2:
                site.scheduler.remove_subscriber(lives.pop(rng.randrange(len(lives))).subscriber)
