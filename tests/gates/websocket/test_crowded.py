"""Clients that send many subscribes at once, as after a restart, are held back while the core is behind, not refused."""

from __future__ import annotations

import asyncio
import json

import pytest
from support.cores import ALL, insert
from support.scheduling import Running
from support.streams import until
from websockets.asyncio.client import connect

from triplewire.broker.config import LimitsConfig, PathsConfig, WebSocketConfig
from triplewire.broker.security.authority import OpenAuthority
from triplewire.gates.quotas import Quotas
from triplewire.gates.websocket import server


@pytest.fixture
async def behind(monkeypatch):
    """A scheduler whose core is held up, and a client that has sent more subscribes than may wait."""
    monkeypatch.setattr(server, "_ORDERLY_S", 0.01)
    one, limits = Running(queue_size=6), LimitsConfig()
    gate = server.WebSocketGate(one.scheduler, PathsConfig(), limits, OpenAuthority(), Quotas(limits), 0)
    port = await server.listen(gate.handle, WebSocketConfig(host="127.0.0.1", port=0), 2**20)
    url = f"ws://127.0.0.1:{port.sockets[0].getsockname()[1]}/subscribe"
    async with port, connect(url, proxy=None) as client:
        one.gate.clear()
        holding = one.submit(insert(1))
        for number in range(12):
            await client.send(json.dumps({"subscribe": {"sparql": ALL.sparql, "alias": str(number)}}))
        await until(lambda: one.scheduler.is_crowded)
        await asyncio.sleep(0.2)  # many times _ORDERLY_S, after which the gate would read on
        yield one, client
        one.gate.set()
        await holding
    await one.scheduler.close(30)


async def test_all_are_answered_in_order(behind):
    one, client = behind
    one.gate.set()
    heard = [json.loads(await client.recv()) for _ in range(12)]
    assert [each.get("notification", {}).get("alias") for each in heard] == list(map(str, range(12)))


async def test_who_goes_meanwhile_is_not_kept(behind):
    one, client = behind
    await client.close()
    await until(lambda: not one.scheduler.subscribers)
    assert not one.gate.is_set()
