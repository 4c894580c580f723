"""The encoding of large deltas in a thread."""

from __future__ import annotations

import asyncio
from collections import Counter

from pyoxigraph import Literal

from triplewire.broker.model import BindingsDelta
from triplewire.gates.subscribers import send_queue


def make_delta(count):
    return BindingsDelta(("x",), Counter((Literal(number),) for number in range(count)), Counter())


async def test_large_result_change_is_serialized_once_for_all_waiting_subscribers(monkeypatch):
    calls = []
    encode = send_queue.encode_added_and_removed_rows
    monkeypatch.setattr(send_queue, "encode_added_and_removed_rows", lambda delta: (calls.append(1), encode(delta))[1])
    delta = make_delta(2000)
    await asyncio.gather(*(send_queue.encode_delta_in_thread(delta) for _ in range(20)))

    assert calls == [1]
    assert len(delta.encoded) == 1
    assert send_queue._encoding_tasks_by_delta_id == {}


async def test_only_large_result_changes_not_yet_serialized_need_a_background_thread():
    delta = make_delta(send_queue.MAX_ROWS_ENCODED_ON_EVENT_LOOP + 1)
    assert send_queue.is_too_large_to_encode_on_loop(delta)
    assert not send_queue.is_too_large_to_encode_on_loop(make_delta(send_queue.MAX_ROWS_ENCODED_ON_EVENT_LOOP))
    await send_queue.encode_delta_in_thread(delta)

    assert not send_queue.is_too_large_to_encode_on_loop(delta)
