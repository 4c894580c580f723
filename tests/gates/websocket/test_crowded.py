"""While the core is overloaded, a burst of subscribe requests, as after a restart, is delayed instead of rejected."""

from __future__ import annotations

import asyncio
import json

import pytest
from support.cores import ALL, insert
from support.scheduling import SchedulerHarness
from support.waiting import until
from websockets.asyncio.client import connect

from triplewire.broker.config import LimitsConfig, PathsConfig, WebSocketConfig
from triplewire.broker.security.authority import AllowAllAuthority
from triplewire.gates.quotas import Quotas
from triplewire.gates.websocket import gate as gate_module
from triplewire.gates.websocket import server


@pytest.fixture
async def crowded_scheduler(monkeypatch):
    """A scheduler whose core is blocked, and a client that has sent more subscribe requests than fit into its queue."""
    monkeypatch.setattr(gate_module, "_MAX_PREVIOUS_MESSAGE_WAIT_S", 0.01)
    running, limits = SchedulerHarness(queue_size=6), LimitsConfig()
    gate = gate_module.WebSocketGate(running.scheduler, PathsConfig(), limits, AllowAllAuthority(), Quotas(limits), 0)
    port = await server.listen(gate.serve_connection, WebSocketConfig(host="127.0.0.1", port=0), 2**20)
    url = f"ws://127.0.0.1:{port.sockets[0].getsockname()[1]}/subscribe"
    async with port, connect(url, proxy=None) as client:
        running.gate.clear()
        blocked_update = running.submit(insert(1))
        for number in range(12):
            await client.send(json.dumps({"subscribe": {"sparql": ALL.sparql, "alias": str(number)}}))
        await until(lambda: running.scheduler.is_write_queue_half_full)
        await asyncio.sleep(0.2)  # long enough for the gate to read on, if it ignored the crowded queue
        yield running, client
        running.gate.set()
        await blocked_update
    await running.scheduler.close(30)


async def test_subscribe_requests_delayed_by_an_overloaded_broker_all_succeed_in_order(crowded_scheduler):
    running, client = crowded_scheduler
    running.gate.set()
    received = [json.loads(await client.recv()) for _ in range(12)]
    assert [message.get("notification", {}).get("alias") for message in received] == list(map(str, range(12)))


async def test_client_that_disconnects_while_its_requests_wait_for_an_overloaded_broker_is_removed(
    crowded_scheduler,
):
    running, client = crowded_scheduler
    await client.close()
    await until(lambda: not running.scheduler.subscriber_count)
    assert not running.gate.is_set()
