"""Short updates run on the event loop while the core is idle, and all others on the core thread."""

from __future__ import annotations

import asyncio
import threading

import pytest
from support.cores import ALL, insert, values
from support.stores import PROLOGUE
from support.waiting import until

from triplewire.broker.config import LimitsConfig, load
from triplewire.broker.engine.core import Core
from triplewire.broker.engine.subscriptions import SubscriptionRegistry
from triplewire.broker.errors import CannotRunInline, RequestError
from triplewire.broker.model import Query, SubscribeRequest, Update
from triplewire.broker.server.stores import open_store

REPLACE = "DELETE {{ :s :p ?o }} INSERT {{ :s :p {} }} WHERE {{ :s :p ?o }}"


@pytest.fixture
async def engine(running):
    """Return a scheduler over a broker's in-memory store. `threads` records the thread of each update."""
    # With this budget, an evaluation counts as short on a busy machine too.
    engine = running(store=open_store(load(environment={}, overrides=["scheduler.evaluation_s=100"])))
    engine.threads = []
    apply = engine.store.apply_update

    def recording_apply(*arguments):
        engine.threads.append(threading.current_thread())
        return apply(*arguments)

    engine.store.apply_update = recording_apply
    yield engine
    engine.store.close()


def update(text):
    return Update(PROLOGUE + text)


@pytest.mark.parametrize(
    "text",
    [
        "INSERT DATA { :s :p 1, 2 }",
        "DELETE DATA { :s :p 1 }",
        REPLACE.format(5),
        "DELETE WHERE { :s :p ?o } ; INSERT DATA { :s :p 7 } ; DELETE WHERE { :s :p ?o }",
        "INSERT DATA { broken }",
    ],
)
async def test_short_update_runs_on_the_event_loop_and_notifies_subscribers(engine, text):
    send_queue, _ = await engine.subscribed()
    await engine.scheduler.submit(insert(3))
    if "broken" in text:
        with pytest.raises(RequestError):
            await engine.scheduler.submit(update(text))
    else:
        await engine.scheduler.submit(update(text))
    assert set(engine.threads) == {threading.current_thread()}
    fresh = engine.store.evaluate(ALL).bag()
    rows = sum((message.delta.added for message in send_queue.messages), start=type(fresh)())
    for message in send_queue.messages:
        rows.subtract(message.delta.removed)
    assert +rows == fresh


@pytest.mark.parametrize(
    "text",
    [
        "DELETE { ?s :p ?o } WHERE { ?s :p ?o ; :q ?x }",
        "INSERT { :s :p ?n } WHERE { SELECT (COUNT(*) AS ?n) { ?s ?p ?o } }",
        "CLEAR DEFAULT",
        "COPY DEFAULT TO :g",
        f"INSERT DATA {{ :s :p '{'long' * 2000}' }}",
    ],
)
async def test_potentially_slow_update_runs_once_on_a_thread_instead_of_the_event_loop(engine, text):
    await engine.scheduler.submit(insert(1, 2))
    await engine.scheduler.submit(update(text))
    assert engine.threads[-1] is not threading.current_thread()
    assert engine.scheduler.statistics.update_count == 2


async def test_update_with_few_solutions_but_a_long_template_runs_off_the_event_loop(engine):
    await engine.scheduler.submit(insert(*range(50)))
    template = " ".join(f":t{number} :q ?o ." for number in range(50))
    for subject in (":nobody", ":s"):
        await engine.scheduler.submit(update(f"INSERT {{ {template} }} WHERE {{ {subject} :p ?o }}"))
    assert [thread is threading.current_thread() for thread in (engine.threads[1], engine.threads[-1])] == [
        True,
        False,
    ]


async def test_kind_of_update_twice_too_slow_for_the_event_loop_is_retried_there_only_after_a_pause(engine):
    tries = []
    set_mode = engine.store.set_runs_on_event_loop
    engine.store.set_runs_on_event_loop = lambda *, enabled: (
        tries.append(enabled),
        set_mode(enabled=enabled),
    )[1]
    for number in range(60):
        await engine.scheduler.submit(update(f"DELETE {{ ?s :p ?o }} WHERE {{ ?s :p ?o FILTER(?o > {number}) }}"))
    assert tries.count(True) == 3


async def test_kind_of_update_only_occasionally_handed_to_a_thread_stays_on_the_event_loop(engine):
    """This happens whenever a subscription's query has to be timed again."""
    apply, abandoned_updates = engine.store.apply_update, {insert(3), insert(10)}

    def abandon_once(request, before):
        if request in abandoned_updates:
            abandoned_updates.remove(request)
            raise CannotRunInline
        return apply(request, before)

    engine.store.apply_update = abandon_once
    for number in range(20):
        await engine.scheduler.submit(insert(number))
    here = threading.current_thread()
    assert [number for number, thread in enumerate(engine.threads) if thread is not here] == [3, 10]


async def test_update_that_affects_many_subscribed_queries_runs_off_the_event_loop(engine):
    send_queue, subscriber = await engine.subscribed()
    for number in range(5):
        query = Query(f"{PROLOGUE}SELECT ?o {{ ?s :p ?o ; :p {number} }}")
        await engine.scheduler.submit(SubscribeRequest(query, subscriber))
    await engine.scheduler.submit(insert(*range(5)))
    assert engine.threads[-1] is not threading.current_thread()
    notifications = [message for message in send_queue.messages if message.sequence == 1]
    assert len(notifications) == 6
    assert all(values(message.delta.added) == [0, 1, 2, 3, 4] for message in notifications)


async def test_short_update_does_not_overtake_queued_updates(engine):
    engine.gate.clear()
    large = asyncio.create_task(engine.scheduler.submit(update("INSERT { :s :p 1 } WHERE { SELECT * { ?s ?p ?o } }")))
    await until(lambda: engine.scheduler.current_request_seconds() > 0)
    small = [asyncio.create_task(engine.scheduler.submit(insert(number))) for number in range(3)]
    await until(lambda: engine.scheduler.pending_request_count == 4)
    assert not any(task.done() for task in small)
    engine.gate.set()
    await asyncio.gather(large, *small)
    assert [request.sparql for request in engine.order] == [
        update("INSERT { :s :p 1 } WHERE { SELECT * { ?s ?p ?o } }").sparql,
        *(insert(number).sparql for number in range(3)),
    ]


async def test_update_is_queued_if_another_thread_holds_the_store_lock(engine):
    with engine.store.store_lock:
        waiting = asyncio.create_task(engine.scheduler.submit(insert(1)))
        await until(lambda: engine.scheduler.current_request_seconds() > 0)
        assert not waiting.done()
    await waiting
    assert engine.threads[-1] is not threading.current_thread()


def test_store_with_a_journal_never_runs_updates_on_the_event_loop(tmp_path):
    store = open_store(load(overrides=[f"store.data={tmp_path}"]))
    assert Core(store, SubscriptionRegistry(LimitsConfig())).try_update_inline(insert(1)) is None
    store.close()
