"""The broker serves ordinary clients during an attack, in bounded memory, and keeps nothing of the attackers.

tests/bench/test_hostile_clients.py measures the latency of the ordinary clients.
"""

from __future__ import annotations

import json
from pathlib import Path
from typing import TYPE_CHECKING

import pytest
from stress.attackers import bomb
from stress.attacks import ATTACKS, SETTINGS, attacking
from stress.peers import BrokerProcess, Publisher
from support.raw import RawHttpConnection

if TYPE_CHECKING:
    from collections.abc import Callable

    from support.running import RunningBroker

pytestmark = pytest.mark.slow

ROUNDS = 10


async def update_and_query(publisher: Publisher) -> None:
    """Send ROUNDS updates, and check each with a query."""
    for number in range(ROUNDS):
        await publisher.update(f"DELETE WHERE {{ <urn:a> <urn:v> ?o }} ; INSERT DATA {{ <urn:a> <urn:v> {number} }}")
        (row,) = await publisher.rows("SELECT ?v { <urn:a> <urn:v> ?v }")
        assert json.loads(row)["v"]["value"] == str(number)


@pytest.mark.parametrize("kind", ATTACKS)
async def test_other_clients_are_served_during_an_attack(start: Callable[..., RunningBroker], kind: str) -> None:
    broker = start(*SETTINGS)
    broker_process = BrokerProcess(broker)
    async with Publisher(broker) as publisher:
        await update_and_query(publisher)
        rss, descriptors = broker_process.rss, broker_process.descriptors
        with attacking(broker, kind, ATTACKS[kind]) as responses:
            await update_and_query(publisher)
            assert broker_process.rss - rss < 400_000_000
        assert not responses.keys() & {"200", "201", "204", "500"}
        await publisher.wait_for_health(status="ok", sockets=0)
        await broker_process.wait_for_descriptors(descriptors + 5)


def read_peak_memory(broker: RunningBroker) -> int:
    """Return the peak resident memory of the broker process, in bytes."""
    status = Path(f"/proc/{broker.process.pid}/status").read_text()
    return int(next(line.split()[1] for line in status.splitlines() if line.startswith("VmHWM"))) * 1024


@pytest.mark.skipif(not Path("/proc/self/status").exists(), reason="/proc is needed to read the peak memory")
@pytest.mark.parametrize("path", ["/update", "/query", "/rdf-graph-store?default"])
def test_gzip_bomb_is_refused_in_bounded_memory(start: Callable[..., RunningBroker], path: str) -> None:
    broker = start()
    media = {"/update": "application/sparql-update", "/query": "application/sparql-query"}.get(path, "text/turtle")
    sent = bomb()
    before = read_peak_memory(broker)
    with RawHttpConnection(broker.http) as raw:
        raw.send(f"POST {path} HTTP/1.1\r\nHost: x\r\nContent-Encoding: gzip\r\nContent-Type: {media}\r\n")
        raw.send(f"Content-Length: {len(sent)}\r\n\r\n", sent)
        status, _, body = raw.response("POST")
    grown = read_peak_memory(broker) - before

    assert (status, json.loads(body)["error"]) == (413, "too_large")
    assert grown < 100_000_000
