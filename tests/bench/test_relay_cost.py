"""CPU cost of forwarding an event in a relay, without sockets, by the size of the signed batch.

A node with `LINKS` neighbors reads each batch from all but one of them and drops the duplicates. It then verifies,
retains, forwards, orders and unpacks the batch.
"""

from __future__ import annotations

import time
from random import Random

import pytest
from support.benchmarks import BenchmarkTable
from support.signed_batches import CHAIN, KEY

from triplewire.broker.wire.items import Item, encode_event
from triplewire.gates.relay.chains.batch_cache import BatchCache
from triplewire.gates.relay.chains.duplicates import DuplicateEventFilter
from triplewire.gates.relay.chains.sequencer import EventSequencer
from triplewire.gates.relay.protocol.messages import coalesce_messages, decode_frame, encode_message
from triplewire.gates.relay.protocol.signed_batches import sign_batch, unpack_events, verify_batch

ITEMS = 4_000
ITEM_BYTES = 308  # as in Helsinki's public transport feed
LINKS = 4
PUBLIC = KEY.public_key()


def item(number):
    """Build an event of exactly ITEM_BYTES bytes."""
    head = Item(f"{number:036}", "src-1", "text/turtle", b"", timestamp="2026-01-01T00:00:00.000Z")
    body = b"<a> <b> <c> .\n" * 30
    return Item(
        head.event_id,
        head.source_id,
        head.syntax,
        body[: ITEM_BYTES - len(encode_event(head)) - 2],
        timestamp=head.timestamp,
    )


class StepTimer:
    """Thread CPU time by step."""

    def __init__(self):
        self.spent = {}
        self._at = time.thread_time()

    def begin(self):
        self._at = time.thread_time()

    def done(self, what):
        now = time.thread_time()
        self.spent[what] = self.spent.get(what, 0.0) + now - self._at
        self._at = time.thread_time()


def relay_batches(parcels):
    """Pass batches through one node. Return the time of each step, the events, and the bytes sent."""
    duplicates, kept, sequencer = (
        DuplicateEventFilter(),
        BatchCache(64 * 2**20, 60.0),
        EventSequencer(Random(1)),
    )
    clock, items, out, now = StepTimer(), [], 0, 0.0
    frames_in = [bytes(memoryview(parcel.wire_bytes)) for parcel in parcels]
    clock.begin()
    decoded = [[decode_frame(frame)[0] for _ in range(LINKS - 1)] for frame in frames_in]
    clock.done("read")
    fresh = []
    for copies in decoded:
        for parcel in copies:
            if not duplicates.is_duplicate(parcel.chain_id, parcel.first_event_number, parcel.last_event_number):
                duplicates.mark_seen(parcel.chain_id, parcel.first_event_number, parcel.last_event_number, now)
                fresh.append(parcel)
    clock.done("duplicates")
    assert all(verify_batch(parcel, PUBLIC) for parcel in fresh)
    clock.done("verify")
    for parcel in fresh:
        kept.add(parcel, now)
    clock.done("keep")
    for parcel in fresh:
        for _ in range(LINKS - 1):
            out += len(next(coalesce_messages((encode_message(parcel),))))
    clock.done("pass on")
    pieces = [piece for parcel in fresh for piece in sequencer.add_batch(parcel, now)]
    clock.done("order")
    for piece in pieces:
        items += piece.select_undelivered_events(unpack_events(piece.batch))
    clock.done("unpack")
    return clock.spent, items, out


@pytest.mark.parametrize("together", [1, 8, 100])
def test_reports_cpu_time_of_relaying_an_event_by_batch_size(together):
    sent = [item(number) for number in range(ITEMS)]
    assert {len(encode_event(each)) for each in sent} == {ITEM_BYTES}
    started_at = time.thread_time()
    parcels = [sign_batch(CHAIN, first + 1, sent[first : first + together], KEY) for first in range(0, ITEMS, together)]
    sealing = time.thread_time() - started_at

    spent, items, out = min((relay_batches(parcels) for _ in range(3)), key=lambda result: sum(result[0].values()))

    assert items == sent
    assert out == (LINKS - 1) * sum(len(parcel.wire_bytes) for parcel in parcels)
    overhead = sum(len(parcel.wire_bytes) for parcel in parcels) / ITEMS - ITEM_BYTES
    table = BenchmarkTable(
        f"{together} items of {ITEM_BYTES} bytes a parcel, {overhead:.1f} bytes more each, {LINKS} links",
        "step",
        "us/item",
        "us/parcel",
    )
    total = sum(spent.values())
    for name, seconds in {**spent, "all of these": total, "seal (where it begins)": sealing}.items():
        table.add(name, seconds / ITEMS * 1e6, seconds / len(parcels) * 1e6)
    table.add("items a second on a core, without sockets", ITEMS / total, len(parcels) / total)
    table.print()
