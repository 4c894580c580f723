"""A bundle has the same effects as its updates one at a time, and shares their syncs."""

from __future__ import annotations

import asyncio
import threading
from dataclasses import replace
from random import Random

import pytest
from support.cores import ALL, insert
from support.scheduling import SchedulerHarness, let_tasks_start
from support.waiting import until

from triplewire.broker.config import LimitsConfig
from triplewire.broker.engine import bundles, pipeline
from triplewire.broker.errors import (
    BrokerError,
    NotTheJournalWriter,
    SparqlSyntaxError,
    StoreError,
    TooManyRequests,
    UpdateOutcomeUnknown,
)
from triplewire.broker.model import SubscribeRequest, Update
from triplewire.broker.rights import NO_RIGHTS
from triplewire.broker.store.embedded import EmbeddedStore
from triplewire.broker.wire.bundles import MAX_BUNDLE_UPDATES

TEXTS = ["INSERT DATA {{ <urn:s> <urn:p> {} }}", "DELETE DATA {{ <urn:s> <urn:p> {} }}", "CLEAR ALL # {}", "wrong {}"]


@pytest.fixture
async def start(monkeypatch):
    """A function that starts a scheduler whose store must sync, and counts its syncs in `sync_count`."""
    monkeypatch.setattr(pipeline, "MAX_PIPELINE_S", 60)
    monkeypatch.setattr(bundles, "MAX_BUNDLE_S", 60)
    monkeypatch.setattr(EmbeddedStore, "requires_sync_before_response", True)
    engines = []

    def start_engine(**config):
        engine = SchedulerHarness(**config)
        engine.sync_count = 0
        engine.store.sync = lambda: setattr(engine, "sync_count", engine.sync_count + 1)
        engines.append(engine)
        return engine

    yield start_engine
    for engine in engines:
        await engine.scheduler.close()


def generate_update(rng):
    update = Update(rng.choices(TEXTS, weights=[20, 10, 1, 1])[0].format(rng.randrange(5)))
    if rng.random() < 0.03:
        return replace(update, rights=NO_RIGHTS)
    if rng.random() < 0.3:
        return replace(update, idempotency_key=f"{update.sparql} {rng.randrange(9)}", request_digest="digest")
    return update


async def submit_one_at_a_time(scheduler, updates):
    outcome = bundles.BundleOutcome()
    try:
        for update in updates:
            outcome.results.append(await scheduler.submit(update))
    except BrokerError as error:
        outcome.error = error
    return outcome


def describe(outcome):
    deltas = [(set(result.delta.inserted), set(result.delta.deleted)) for result in outcome.results]
    return outcome.results, deltas, repr(outcome.error), outcome.unconfirmed_count


def list_changes(inbox):
    return [(message.sequence, message.delta.added, message.delta.removed) for message in inbox.messages]


@pytest.mark.parametrize(("seed", "pipeline_s"), [(0, 60), (1, 60), (2, 0)])
async def test_bundle_equals_its_updates_one_at_a_time(start, monkeypatch, seed, pipeline_s):
    monkeypatch.setattr(pipeline, "MAX_PIPELINE_S", pipeline_s)
    rng = Random(seed)
    bundled, single = start(), start()
    inboxes = [(await engine.subscribed())[0] for engine in (bundled, single)]
    for _ in range(4):
        updates = [generate_update(rng) for _ in range(rng.randint(1, MAX_BUNDLE_UPDATES))]
        outcome = await bundled.scheduler.submit_bundle(updates, bulk=rng.random() < 0.3)
        assert describe(outcome) == describe(await submit_one_at_a_time(single.scheduler, updates))
        assert list_changes(inboxes[0]) == list_changes(inboxes[1])
        assert bundled.scheduler.statistics == single.scheduler.statistics


async def test_whole_bundle_shares_one_sync(start):
    engine = start()
    outcome = await engine.scheduler.submit_bundle([insert(number) for number in range(MAX_BUNDLE_UPDATES)])
    assert (len(outcome.results), engine.sync_count) == (MAX_BUNDLE_UPDATES, 1)


async def test_other_client_has_its_turn_between_two_pipelines(start, monkeypatch):
    monkeypatch.setattr(pipeline, "MAX_PIPELINE_S", 0)
    engine = start()
    engine.gate.clear()
    tasks = [asyncio.create_task(engine.scheduler.submit_bundle([insert(1), insert(2)])), engine.submit(insert(3))]
    await let_tasks_start()
    engine.gate.set()
    await asyncio.gather(*tasks)
    assert engine.order == [insert(1), insert(3), insert(2)]


async def test_bundle_ends_when_its_time_is_over(start, monkeypatch):
    monkeypatch.setattr(pipeline, "MAX_PIPELINE_S", 0)
    monkeypatch.setattr(bundles, "MAX_BUNDLE_S", 0)
    outcome = await start().scheduler.submit_bundle([insert(1), insert(2)])
    assert (len(outcome.results), outcome.error) == (1, None)


async def test_subscriber_never_gets_so_many_notifications_at_once_that_they_would_be_coalesced(start):
    engine = start()
    _, subscriber = await engine.subscribed()
    for _ in range(39):
        await engine.scheduler.submit(SubscribeRequest(ALL, subscriber))
    updates = pipeline.UpdatePipeline([insert(number) for number in range(MAX_BUNDLE_UPDATES)])
    await engine.scheduler.submit_pipeline(updates)
    assert 40 < sum(result.notification_count for result in updates.results) < LimitsConfig().send_queue_messages


async def test_failed_sync_leaves_the_updates_before_a_refusal_unconfirmed(start):
    def fail():
        raise StoreError("the disk has failed")

    engine = start()
    engine.store.sync = fail
    outcome = await engine.scheduler.submit_bundle([insert(1), insert(2), Update("wrong"), insert(3)])
    assert (outcome.results, type(outcome.error), outcome.unconfirmed_count) == ([], StoreError, 2)
    outcome = await engine.scheduler.submit_bundle([Update("wrong"), insert(3)])
    assert (type(outcome.error), outcome.unconfirmed_count) == (SparqlSyntaxError, 0)


async def test_replaced_writer_leaves_a_refusal_to_the_next_one(start):
    rollback = threading.Event()

    def fail_once():
        if not rollback.is_set():
            rollback.set()
            raise UpdateOutcomeUnknown("the writer has changed")

    engine = start()
    engine.store.sync = fail_once
    bundle = asyncio.create_task(engine.scheduler.submit_bundle([Update("DROP GRAPH <urn:new>"), insert(1)]))
    await until(rollback.is_set)
    await engine.scheduler.call_on_core()  # a successful sync ends the rollback
    assert isinstance((await bundle).error, NotTheJournalWriter)


async def test_bundle_is_refused_by_a_full_queue(start):
    engine = start(queue_size=1)
    engine.gate.clear()
    first = engine.submit(insert(1))
    await let_tasks_start()
    outcome = await engine.scheduler.submit_bundle([insert(2), insert(3)])
    engine.gate.set()
    await first
    assert (outcome.results, type(outcome.error), outcome.unconfirmed_count) == ([], TooManyRequests, 0)
