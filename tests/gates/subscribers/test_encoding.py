"""The encoding of large deltas in a thread."""

from __future__ import annotations

import asyncio
from collections import Counter

from pyoxigraph import Literal

from triplewire.broker.model import BindingsDelta
from triplewire.gates.subscribers import outbox


def make_delta(count):
    return BindingsDelta(("x",), Counter((Literal(number),) for number in range(count)), Counter())


async def test_large_delta_is_encoded_once_for_all_waiting_subscribers(monkeypatch):
    calls = []
    encode = outbox.encode_delta
    monkeypatch.setattr(outbox, "encode_delta", lambda delta: (calls.append(1), encode(delta))[1])
    delta = make_delta(2000)
    await asyncio.gather(*(outbox.encoded(delta) for _ in range(20)))

    assert calls == [1]
    assert len(delta.encoded) == 1
    assert outbox._encoding == {}


async def test_only_large_unencoded_deltas_need_background_encoding():
    delta = make_delta(outbox.ROWS_ENCODED_HERE + 1)
    assert outbox.is_large(delta)
    assert not outbox.is_large(make_delta(outbox.ROWS_ENCODED_HERE))
    await outbox.encoded(delta)

    assert not outbox.is_large(delta)
