"""The order in which an input applies and acknowledges its messages."""

from __future__ import annotations

import asyncio

from support.applications import write_counter_profile
from support.waiting import until

from triplewire.gates.connectors.message import Backlog, InputMessage


class OneBatchSource:
    """A source with one batch of messages. It notes the number of applied updates at each acknowledgment."""

    acknowledges_without_round_trip = True
    has_caught_up = False
    backlog, last_error, dropped_message_count = Backlog(), "", 0

    def __init__(self, messages, statistics):
        self.update_counts = []
        self._statistics = statistics
        self._batches = asyncio.Queue()
        self._batches.put_nowait(messages)

    async def receive(self):
        return await self._batches.get()

    async def acknowledge(self, messages):
        self.update_counts += [self._statistics.update_count] * len(messages)

    async def close(self):
        pass


async def test_message_is_acknowledged_only_after_its_update(connector, engine, tmp_path, monkeypatch):
    messages = [InputMessage("site", b'{"room": "urn:a", "by": 1}', None)] * 3
    source = OneBatchSource(messages, engine.scheduler.statistics)
    monkeypatch.setattr("triplewire.gates.connectors.inputs.assembly.create_source", lambda *_: source)
    profile = str(write_counter_profile(tmp_path))
    async with connector("inputs", url="mqtt://127.0.0.1:1/site", jsap=profile, id="SEEN", in_flight=1):
        await until(lambda: len(source.update_counts) == 3)
    assert all(count >= number for number, count in enumerate(source.update_counts, 1))
