"""With `batch`, messages gather after each update, unless the server may be waiting for acknowledgments."""

from __future__ import annotations

import asyncio

import pytest
from support.connectors import changing_settings, running_connectors
from support.feeds import read_health
from support.numbered_readings import build_input_settings, publish_readings
from support.waiting import until

from triplewire.broker.config import Config, build_section
from triplewire.clients.mqtt.batch_filling import BatchFiller
from triplewire.gates.connectors.inputs import source_intake

FOREVER_S = 3600


async def test_messages_gather_once_a_reload_has_set_batch(engine, mosquitto, monkeypatch):
    def build_config(batch):
        settings = build_input_settings(f"mqtt://127.0.0.1:{mosquitto.port}/readings/a", batch=batch)
        return build_section(Config, {"inputs": {"a": settings}})

    async def send(*numbers):
        for number in numbers:
            await asyncio.to_thread(publish_readings, mosquitto, [number])
        await until(lambda: read_health(connectors)["taken"] == numbers[-1])

    monkeypatch.setattr(source_intake, "_MAX_BATCH_DELAY_S", FOREVER_S)
    async with running_connectors(build_config(1), engine.scheduler) as connectors:
        await until(lambda: "SUBACK" in mosquitto.log.read_text())
        await send(1)
        await send(2)
        async with changing_settings(connectors, build_config(5)):
            pass
        await send(3)
        await send(4, 5, 6, 7, 8)
        assert engine.scheduler.statistics.update_count == 4


class StrictServer:
    """A server with an endless backlog, which never has more than `window` messages unacknowledged."""

    def __init__(self, window):
        self.window, self.count, self.now = window, 0, 0
        self.filler = BatchFiller(lambda: (self.count, self.count), lambda: self.now)

    async def send_batch(self, timeout_s):
        """Return the number of messages at which the wait ends."""
        self.count = 0
        waiting = asyncio.create_task(self.filler.wait(200, timeout_s))
        await asyncio.sleep(0)
        while self.count < self.window and not waiting.done():
            self.count += 1
            self.filler.record_message()
            await asyncio.sleep(0)
        await waiting
        return self.count


@pytest.mark.slow
async def test_only_probes_wait_while_the_window_is_full():
    server = StrictServer(window=5)
    for _ in range(2):
        await server.send_batch(0.2)
    assert [await server.send_batch(FOREVER_S) for _ in range(50)] == [5] * 50
    server.window = 1000
    assert await server.send_batch(FOREVER_S) == 5
    server.now += 10
    assert await server.send_batch(FOREVER_S) == 200
