"""At each step, a client has the same updates in all subscriptions, however slowly it reads."""

from __future__ import annotations

import asyncio
from collections import Counter
from random import Random

import pytest
from pyoxigraph import Literal
from support.examples import slow_after

from triplewire.broker.config import LimitsConfig
from triplewire.broker.model import BindingsDelta, Failure, Notification
from triplewire.broker.wire.subscribe import StepMessage
from triplewire.gates.subscribers import send_queue
from triplewire.gates.subscribers.withholding import WithholdingSendQueue

SPUIDS = "abc"
UPDATE_COUNT = 200


def put_update(queue, number):
    """Replace the only row of each subscription with `number`, and confirm a sync with that ID."""
    removed = Counter([(Literal(number - 1),)] if number else [])
    for spuid in SPUIDS:
        queue.put(Notification(spuid, None, number, BindingsDelta(("n",), Counter([(Literal(number),)]), removed)))
    queue.confirm_sync(number)


@pytest.mark.parametrize("seed", slow_after(4, range(20)))
async def test_steps_stay_whole_while_notifications_are_coalesced_or_withheld(seed, monkeypatch):
    monkeypatch.setattr(send_queue, "MAX_BATCH_BYTES", 1)
    rng = Random(seed)
    queue = WithholdingSendQueue(LimitsConfig(send_queue_messages=rng.choice([1, 4, 10])))
    rows = {spuid: Counter() for spuid in SPUIDS}
    sync_ids = []

    def receive(batch):
        for message, _ in batch:
            if isinstance(message, Notification):
                message.delta.apply_in_place(rows[message.spuid])
            elif isinstance(message, StepMessage):
                assert rows["a"] == rows["b"] == rows["c"]
                if message.sync_id is not None:
                    assert list(rows["a"]) == [(Literal(message.sync_id),)]
                    sync_ids.append(message.sync_id)

    queue.enable_steps()
    sender = asyncio.create_task(queue.run_send_loop(receive))
    for number in range(UPDATE_COUNT):
        put_update(queue, number)
        for _ in range(rng.randrange(3)):
            await asyncio.sleep(0)
        if rng.random() < 0.05:
            queue.withhold_notifications({spuid: Failure("invalid_grant", 401, "", None, spuid) for spuid in SPUIDS})
        elif rng.random() < 0.3:
            queue.release_withheld_notifications(SPUIDS)
    steps_under_load = len(sync_ids)
    queue.release_withheld_notifications(SPUIDS)
    queue.finish()
    await sender
    assert steps_under_load > 5
    assert sync_ids[-1] == UPDATE_COUNT - 1
