"""A follower's question about its leader's connectors, when the leader does not answer it."""

from __future__ import annotations

import asyncio

import pytest
from support.connectors import running_connectors
from support.numbered_readings import build_input_settings
from support.waiting import until

from triplewire.broker.config import Config, build_section
from triplewire.gates.connectors.leader_connectors import LeaderConnectors


@pytest.mark.slow
@pytest.mark.parametrize("status", [503, 401, 404, 200])
async def test_connectors_wait_until_the_leader_has_named_its_own(engine, mosquitto, status):
    body = b"<html>"

    async def respond(reader, writer):
        try:
            await reader.readuntil(b"\r\n\r\n")
            writer.write(b"HTTP/1.1 %d X\r\nConnection: close\r\n\r\n%b" % (status, body))
        finally:
            writer.close()

    async with await asyncio.start_server(respond, "127.0.0.1", 0) as server:
        follow = {"url": f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}"}
        inputs = {"a": build_input_settings(f"mqtt://127.0.0.1:{mosquitto.port}/t")}
        config = build_section(Config, {"follow": follow, "inputs": inputs})
        leader = LeaderConnectors(config, None)
        async with running_connectors(config, engine.scheduler, leader=leader) as connectors:
            assert not connectors.status().report["inputs"]["of"]
            assert connectors.status().problems["inputs"]
            status, body = 200, b'{"fingerprints": []}'
            await until(lambda: connectors.status().report["inputs"]["of"])
            assert not connectors.status().problems["inputs"]
