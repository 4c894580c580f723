"""A follower's question about its leader's connectors, when the leader does not answer it."""

from __future__ import annotations

import asyncio

import pytest
from support.numbered_readings import build_input_settings
from support.waiting import until

from triplewire.broker.config import Config, build_section
from triplewire.gates.connectors.connectors import Connectors
from triplewire.gates.connectors.leader_connectors import LeaderConnectors


@pytest.mark.slow
@pytest.mark.parametrize("status", [503, 401])
async def test_connectors_wait_for_an_unavailable_leader_but_not_for_an_older_one(engine, mosquitto, status):
    async def respond(reader, writer):
        try:
            await reader.readuntil(b"\r\n\r\n")
            writer.write(b"HTTP/1.1 %d X\r\nContent-Length: 0\r\nConnection: close\r\n\r\n" % status)
        finally:
            writer.close()

    async with await asyncio.start_server(respond, "127.0.0.1", 0) as server:
        follow = {"url": f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}"}
        inputs = {"a": build_input_settings(f"mqtt://127.0.0.1:{mosquitto.port}/t")}
        config = build_section(Config, {"follow": follow, "inputs": inputs})
        leader = LeaderConnectors(config, None)
        connectors = Connectors(config, engine.scheduler, engine.scheduler, leader=leader)
        async with connectors.running():
            assert not connectors.health()["inputs"]["of"]
            assert connectors.describe_failing_connectors()["inputs"]
            status = 404
            await until(lambda: connectors.health()["inputs"]["of"])
            assert not connectors.describe_failing_connectors()["inputs"]
