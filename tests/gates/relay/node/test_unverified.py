"""Tests of the queue for messages that wait for a tracker's keys."""

from __future__ import annotations

import asyncio

from support.waiting import until

from triplewire.gates.relay.node.unverified import UnverifiedMessageQueue
from triplewire.gates.relay.protocol.messages import LeaveStreamMessage


class FakeLink:
    """A link that records whether it was aborted."""

    peer_id = "x"

    def __init__(self):
        self.is_cut = False

    def abort(self):
        self.is_cut = True

    def run_or_close_on_error(self, what):
        what()


async def test_queued_messages_are_replayed_in_order_after_one_key_refresh():
    delivered, asked, may_learn = [], [], asyncio.Event()

    async def learn():
        asked.append(1)
        await may_learn.wait()

    unproven, a, b = (
        UnverifiedMessageQueue(learn, lambda link, message: delivered.append((link, message))),
        FakeLink(),
        FakeLink(),
    )
    some = [(a, LeaveStreamMessage("one")), (b, LeaveStreamMessage("two")), (a, LeaveStreamMessage("three"))]
    for link, message in some:
        unproven.put(link, message)
    await until(lambda: bool(asked))
    assert (unproven.has_messages_from(a), unproven.has_messages_from(FakeLink()), delivered) == (
        True,
        False,
        [],
    )
    may_learn.set()
    await until(lambda: delivered == some)
    assert len(unproven) == 0
    unproven.put(b, LeaveStreamMessage("four"))
    await until(lambda: len(delivered) == 4)
    assert len(asked) == 2


async def test_messages_are_replayed_even_if_the_key_refresh_fails(caplog):
    delivered = []

    async def learn():
        raise ValueError("a bug")

    unproven = UnverifiedMessageQueue(learn, lambda _, message: delivered.append(message))
    for name in ("one", "two"):
        unproven.put(FakeLink(), LeaveStreamMessage(name))
        await until(lambda name=name: delivered[-1:] == [LeaveStreamMessage(name)])
    assert "a bug" in caplog.text


async def test_full_queue_aborts_the_link_that_overflows_it():
    unproven, good, bad = (
        UnverifiedMessageQueue(asyncio.Event().wait, lambda *_: None),
        FakeLink(),
        FakeLink(),
    )
    unproven.put(good, LeaveStreamMessage("one"))
    for _ in range(1_000):
        unproven.put(bad, LeaveStreamMessage("two"))
    assert (len(unproven), good.is_cut, bad.is_cut) == (1_000, False, True)
    await unproven.close()
    assert len(unproven) == 0
