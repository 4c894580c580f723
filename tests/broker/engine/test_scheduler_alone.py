"""An update that comes alone to a dataset with a journal is waited for, a moment: the disk is the core thread's."""

from __future__ import annotations

import asyncio
import threading

import pytest
from support.cores import insert, values
from support.scheduling import turn

from triplewire.broker.config import load
from triplewire.broker.engine import scheduler
from triplewire.broker.errors import RequestError, ShuttingDown, TooManyRequests
from triplewire.broker.model import Update, Updated
from triplewire.broker.server.app import open_store

BROKEN = Update("INSERT DATA { broken }")


@pytest.fixture
async def kept(running, tmp_path, monkeypatch):
    """Makes a scheduler that waits so long for the core."""
    made = []

    def start(wait_s, *settings, **config):
        monkeypatch.setattr(scheduler, "_EACH_S", wait_s)
        store = open_store(load(overrides=[f"store.data={tmp_path}", *settings]))
        made.append(running(store=store, **config))
        return made[-1]

    yield start
    for one in made:
        one.gate.set()
        await one.scheduler.close(30)
        one.store.close()


def alone(one, update):
    return one.scheduler.queue(update, is_alone=True)


async def test_it_has_its_reply_at_once(kept):
    """Written by the core thread, told and counted as any other; so is an error."""
    one, threads = kept(60), []
    inbox, _ = await one.subscribed()
    one.store.dataset.listen(lambda _: threads.append(threading.current_thread().name))
    updated = alone(one, insert(1))
    assert (updated, updated.sequence, threads) == (Updated(notified=1), 1, ["core-0"])
    assert (values(inbox.messages[1].delta.added), inbox.flushed) == ([1], 2)
    with pytest.raises(RequestError):
        alone(one, BROKEN)
    counted = one.scheduler.statistics
    assert (counted.updates, counted.failed, one.scheduler.waiting, one.scheduler.busy_s()) == (1, 1, 0, 0)


async def test_a_disk_that_stalls_makes_it_a_request_as_any_other(kept):
    """It counts for the bound, nobody overtakes it, and each gets its own reply."""
    one = kept(0.01, queue_size=3)
    inbox, _ = await one.subscribed()
    one.gate.clear()
    waiting = [alone(one, update) for update in (insert(1), BROKEN, insert(2))]
    await turn()
    assert one.scheduler.waiting == 3
    assert min(one.scheduler.busy_s(), one.scheduler.unanswered_s()) > 0
    with pytest.raises(TooManyRequests):
        alone(one, insert(3))
    one.gate.set()
    first, broken, last = await asyncio.gather(*waiting, return_exceptions=True)
    assert (first.sequence, isinstance(broken, RequestError), last.sequence) == (1, True, 2)
    assert [values(message.delta.added) for message in inbox.messages[1:]] == [[1], [2]]
    assert (one.scheduler.waiting, one.scheduler.busy_s()) == (0, 0)


async def test_each_gets_its_own_reply_whenever_the_wait_ends(kept, monkeypatch):
    one = kept(0)
    for number in range(300):
        monkeypatch.setattr(scheduler, "_EACH_S", number % 30 * 2e-5)
        found = alone(one, insert(number))
        assert (found if isinstance(found, Updated) else await found).sequence == number + 1
    assert (one.scheduler.statistics.updates, one.scheduler.waiting) == (300, 0)


async def test_the_end_waits_for_it(kept):
    one = kept(0.01)
    one.gate.clear()
    waiting = alone(one, insert(1))
    closing = asyncio.create_task(one.scheduler.close(30))
    await turn()
    with pytest.raises(ShuttingDown):
        alone(one, insert(2))
    assert not closing.done()
    one.gate.set()
    await closing
    assert waiting.result().sequence == 1


async def test_it_is_not_answered_before_a_sync_that_is_asked_for(kept):
    one = kept(60, "journal.fsync=always")
    await alone(one, insert(1))
    assert one.store.dataset.kept.journal.statistics().unsynced_bytes == 0
