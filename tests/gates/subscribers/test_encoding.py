"""The encoding of large deltas in a thread."""

from __future__ import annotations

import asyncio
from collections import Counter

from pyoxigraph import Literal
from support.outboxes import drain_outbox

from triplewire.broker.config import LimitsConfig
from triplewire.broker.errors import NotEnoughMemory, SubscriptionEvaluationFailed
from triplewire.broker.model import BindingsDelta, Failure, Notification
from triplewire.gates.subscribers import encoding
from triplewire.gates.subscribers.send_queue import BoundedSendQueue


def make_delta(count):
    return BindingsDelta(("x",), Counter((Literal(number),) for number in range(count)), Counter())


async def test_large_result_change_is_serialized_once_for_all_waiting_subscribers(monkeypatch):
    calls = []
    encode = encoding.encode_added_and_removed_rows
    monkeypatch.setattr(encoding, "encode_added_and_removed_rows", lambda delta: (calls.append(1), encode(delta))[1])
    delta = make_delta(2000)
    await asyncio.gather(*(encoding.prepare_to_send(delta) for _ in range(20)))

    assert calls == [1]
    assert len(delta.encoded) == 1
    assert encoding._encoding_tasks_by_delta_id == {}


async def test_only_large_result_changes_not_yet_serialized_need_a_background_thread():
    delta = make_delta(encoding.MAX_ROWS_ENCODED_ON_EVENT_LOOP + 1)
    assert not encoding.is_ready_to_send(delta)
    assert encoding.is_ready_to_send(make_delta(encoding.MAX_ROWS_ENCODED_ON_EVENT_LOOP))
    await encoding.prepare_to_send(delta)

    assert encoding.is_ready_to_send(delta)


async def test_notification_that_does_not_fit_ends_a_queue_with_one_subscription(monkeypatch):
    def refuse_long_text(text):
        if len(text) > 10_000:
            raise NotEnoughMemory("too little memory")

    monkeypatch.setattr(encoding, "require_memory_to_send", refuse_long_text)
    queue = BoundedSendQueue(LimitsConfig())
    for sequence, row_count in enumerate([1, 500, 1]):
        queue.put(Notification("urn:s", "name", sequence, make_delta(row_count)))
    first, failure = (message for message, _ in await drain_outbox(queue))

    assert first.sequence == 0
    assert failure == Failure(SubscriptionEvaluationFailed.code, 413, "too little memory", "name", "urn:s")
