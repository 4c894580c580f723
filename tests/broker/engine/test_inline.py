"""Small updates are carried out on the event loop, where nobody else wants the core; all others on its thread."""

from __future__ import annotations

import asyncio
import threading

import pytest
from support.cores import ALL, insert, values
from support.stores import PROLOGUE
from support.streams import until

from triplewire.broker.config import LimitsConfig, load
from triplewire.broker.engine.core import Core
from triplewire.broker.engine.subscriptions import Subscriptions
from triplewire.broker.errors import NotAtOnce, RequestError
from triplewire.broker.model import Query, Subscribe, Update
from triplewire.broker.server.app import open_store

REPLACE = "DELETE {{ :s :p ?o }} INSERT {{ :s :p {} }} WHERE {{ :s :p ?o }}"


@pytest.fixture
async def one(running):
    """A scheduler over a store as a broker has it; `threads` are those that updates were carried out on."""
    # With this budget, an evaluation counts as short on a busy machine too.
    found = running(store=open_store(load(environment={}, overrides=["scheduler.evaluation_s=100"])))
    found.threads = []
    apply = found.store.apply

    def noted(*arguments):
        found.threads.append(threading.current_thread())
        return apply(*arguments)

    found.store.apply = noted
    yield found
    found.store.close()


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
async def test_a_small_update_needs_no_other_thread(one, text):
    """Whoever subscribes hears of it before it is answered; errors are the same."""
    inbox, _ = await one.subscribed()
    await one.scheduler.submit(insert(3))
    if "broken" in text:
        with pytest.raises(RequestError):
            await one.scheduler.submit(update(text))
    else:
        await one.scheduler.submit(update(text))
    assert set(one.threads) == {threading.current_thread()}
    fresh = one.store.evaluate(ALL).bag()
    held = sum((message.delta.added for message in inbox.messages), start=type(fresh)())
    for message in inbox.messages:
        held.subtract(message.delta.removed)
    assert +held == fresh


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
async def test_others_are_for_the_core_thread(one, text):
    """And each is done once."""
    await one.scheduler.submit(insert(1, 2))
    await one.scheduler.submit(update(text))
    assert one.threads[-1] is not threading.current_thread()
    assert one.scheduler.statistics.updates == 2


async def test_few_solutions_with_a_long_template_are_for_the_core_thread(one):
    """Whether or not its form is known by then."""
    await one.scheduler.submit(insert(*range(50)))
    made = " ".join(f":t{number} :q ?o ." for number in range(50))
    for subject in (":nobody", ":s"):
        await one.scheduler.submit(update(f"INSERT {{ {made} }} WHERE {{ {subject} :p ?o }}"))
    assert [thread is threading.current_thread() for thread in (one.threads[1], one.threads[-1])] == [
        True,
        False,
    ]


async def test_what_was_too_much_is_tried_again_later(one):
    """The next time, and then not each time: its first part would be done twice."""
    tries = []
    at_once = one.store.hurry
    one.store.hurry = lambda *, hurried: (tries.append(hurried), at_once(hurried=hurried))[1]
    for number in range(60):
        await one.scheduler.submit(update(f"DELETE {{ ?s :p ?o }} WHERE {{ ?s :p ?o ; :q {number} }}"))
    assert tries.count(True) == 3


async def test_what_is_not_known_to_be_short_now_and_then_stays_here_otherwise(one):
    """As when a subscription's query has to be timed anew."""
    apply, doubts = one.store.apply, {insert(3), insert(10)}

    def doubting(request, before):
        if request in doubts:
            doubts.remove(request)
            raise NotAtOnce
        return apply(request, before)

    one.store.apply = doubting
    for number in range(20):
        await one.scheduler.submit(insert(number))
    here = threading.current_thread()
    assert [number for number, thread in enumerate(one.threads) if thread is not here] == [3, 10]


async def test_one_that_touches_many_queries_is_for_the_core_thread(one):
    """Each of their subscribers hears of it once."""
    inbox, subscriber = await one.subscribed()
    for number in range(5):
        query = Query(f"{PROLOGUE}SELECT ?o {{ ?s :p ?o ; :p {number} }}")
        await one.scheduler.submit(Subscribe(query, subscriber))
    await one.scheduler.submit(insert(*range(5)))
    assert one.threads[-1] is not threading.current_thread()
    told = [message for message in inbox.messages if message.sequence == 1]
    assert len(told) == 6
    assert all(values(message.delta.added) == [0, 1, 2, 3, 4] for message in told)


async def test_the_order_stays(one):
    """A small one does not overtake what the core is at, nor what is being made of it beside."""
    one.gate.clear()
    large = asyncio.create_task(
        one.scheduler.submit(update("INSERT { :s :p 1 } WHERE { SELECT * { ?s ?p ?o } }"))
    )
    await until(lambda: one.scheduler.busy_s() > 0)
    small = [asyncio.create_task(one.scheduler.submit(insert(number))) for number in range(3)]
    await until(lambda: one.scheduler.waiting == 4)
    assert not any(task.done() for task in small)
    one.gate.set()
    await asyncio.gather(large, *small)
    assert [request.sparql for request in one.order] == [
        update("INSERT { :s :p 1 } WHERE { SELECT * { ?s ?p ?o } }").sparql,
        *(insert(number).sparql for number in range(3)),
    ]


async def test_nobody_waits_for_the_store_on_the_event_loop(one):
    """While it is copied, say."""
    with one.store.quiet:
        waiting = asyncio.create_task(one.scheduler.submit(insert(1)))
        await until(lambda: one.scheduler.busy_s() > 0)
        assert not waiting.done()
    await waiting
    assert one.threads[-1] is not threading.current_thread()


def test_what_is_kept_on_disk_is_for_the_core_thread(tmp_path):
    """The event loop does not wait for a disk."""
    store = open_store(load(overrides=[f"store.data={tmp_path}"]))
    assert Core(store, Subscriptions(LimitsConfig())).at_once(insert(1)) is None
    store.close()
