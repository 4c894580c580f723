"""Helpers that build notifications for an outbox and collect the messages that it sends."""

from __future__ import annotations

import asyncio
from collections import Counter
from typing import TYPE_CHECKING

from pyoxigraph import Literal

from triplewire.broker.model import BindingsDelta, Notification

if TYPE_CHECKING:
    from triplewire.gates.subscribers.send_queue import BoundedSendQueue

SPUID = "sepa://subscription/1"


def delta_of(rows: int) -> BindingsDelta:
    return BindingsDelta(("x",), Counter((Literal(number),) for number in range(rows)), Counter())


def notification(sequence: int, delta: BindingsDelta | None = None, spuid: str = SPUID) -> Notification:
    return Notification(spuid, None, sequence, delta or delta_of(1))


def step(sequence: int, spuid: str = SPUID) -> Notification:
    """Build a notification that replaces one value with the next."""
    came, went = Counter([(Literal(sequence),)]), Counter([(Literal(sequence - 1),)])
    return Notification(spuid, None, sequence, BindingsDelta(("x",), came, went))


async def drain_outbox(outbox: BoundedSendQueue, together: list[int] | None = None) -> list[tuple[object, bytes]]:
    """Collect an outbox's messages until it finishes, recording each batch size in `together`."""
    sent: list[tuple[object, bytes]] = []

    async def send(batch):
        await asyncio.sleep(0)
        sent.extend(batch)
        if together is not None:
            together.append(len(batch))

    await outbox.run_send_loop(send)
    return sent
