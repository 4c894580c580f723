"""Tests of the queue that delivers batches and gap markers to a sink."""

from __future__ import annotations

import asyncio

import pytest
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from support.overlay import RecordingSink, items
from support.waiting import until

from triplewire.broker.errors import Overloaded
from triplewire.gates.relay.chains import delivery
from triplewire.gates.relay.chains.counts import RelayNodeCounters
from triplewire.gates.relay.chains.delivery import EventDeliveryQueue
from triplewire.gates.relay.chains.gaps import BatchSlice, LostEventsMarker
from triplewire.gates.relay.protocol.signed_batches import sign_batch

pytestmark = pytest.mark.usefixtures("simulated_time")

KEY = Ed25519PrivateKey.generate()
CHAIN = b"12345678"


def make_slice(events, first=1, *, since=None):
    return BatchSlice(sign_batch(CHAIN, first, events, KEY), since or first)


def make_queue(sink, most=10, room=lambda: None):
    counted = RelayNodeCounters()
    return EventDeliveryQueue(sink, most, lambda chain: f"of {chain.decode()}", room, counted), counted


async def test_event_batches_and_loss_notices_are_delivered_in_queue_order():
    sink = RecordingSink()
    some = items(5)
    gives, counted = make_queue(sink)
    gives.put([make_slice(some[:3], since=2), LostEventsMarker(CHAIN, 4, 8), make_slice(some[3:], 9)])
    await until(lambda: len(sink.ids) == 4)
    assert sink.ids == [item.event_id for item in some[1:]]
    assert sink.gaps == [(CHAIN.hex(), 4, 8)]
    assert sink.publishers == {"of 12345678"}
    assert counted.gaps == 1
    await gives.close()


async def test_delivery_is_retried_on_overload_and_reported_as_lost_on_an_unexpected_error(monkeypatch):
    monkeypatch.setattr(delivery, "_SINK_RETRY_DELAY_S", 0.01)

    class FailingSink(RecordingSink):
        tries = 0

        async def accept_events(self, some, publisher):
            self.tries += 1
            if self.tries in {1, 2}:
                raise Overloaded("not now")
            if self.tries == 4:
                raise ValueError("a bug")
            await super().accept_events(some, publisher)

    sink = FailingSink()
    some = items(3)
    gives, _ = make_queue(sink)
    gives.put([make_slice(some[:1]), make_slice(some[1:2], 2), make_slice(some[2:], 3)])
    await until(lambda: len(sink.ids) == 2)
    assert sink.ids == [some[0].event_id, some[2].event_id]
    assert sink.gaps == [(CHAIN.hex(), 2, 2)]
    await gives.close()


async def test_failing_capacity_callback_does_not_stop_deliveries(caplog):

    def room():
        raise ValueError("a bug")

    sink = RecordingSink()
    gives, _ = make_queue(sink, room=room)
    for number in range(1, 4):
        gives.put([make_slice(items(1), number)])
        await until(lambda number=number: len(sink.ids) == number)
    assert "a bug" in caplog.text
    await gives.close()


async def test_malformed_events_in_a_signed_batch_are_reported_as_lost():
    sink = RecordingSink()
    gives, counted = make_queue(sink)
    good = sign_batch(CHAIN, 1, items(2), KEY)
    content = good.wire_bytes[: good.events_offset] + b"x" * (len(good.wire_bytes) - good.events_offset - 64)
    bad = type(good)(CHAIN, 1, 2, content + KEY.sign(content), good.events_offset)
    gives.put([BatchSlice(bad, 1), make_slice(items(1), 3)])
    await until(lambda: len(sink.ids) == 1)
    assert sink.gaps == [(CHAIN.hex(), 1, 2)]
    assert counted.gaps == 1
    await gives.close()


async def test_capacity_callback_runs_once_the_queue_is_half_empty():
    sink = RecordingSink(may_take=asyncio.Event())
    queue_lengths = []
    gives, _ = make_queue(sink, 4, lambda: queue_lengths.append(len(gives)))
    for number in range(1, 5):
        assert not gives.is_full
        gives.put([make_slice(items(1), number)])
    assert gives.is_full
    await asyncio.sleep(0.02)
    assert not queue_lengths
    sink.may_take.set()
    await until(lambda: len(sink.ids) == 4)
    assert max(queue_lengths) == 2
    await gives.close()


async def test_close_drains_the_queue_but_does_not_wait_for_a_stuck_sink(monkeypatch):
    sink = RecordingSink()
    gives, _ = make_queue(sink)
    gives.put([make_slice(items(1), number) for number in range(1, 50)])
    await gives.close()
    assert len(sink.ids) == 49
    monkeypatch.setattr(delivery, "_CLOSE_TIMEOUT_S", 0.05)
    stuck = RecordingSink(may_take=asyncio.Event())
    gives, _ = make_queue(stuck)
    gives.put([make_slice(items(1))])
    await gives.close()
    assert stuck.ids == []
