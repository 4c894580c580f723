"""A new consumer of a query's stream can begin with the present rows, and continues without a gap or a repeat."""

from __future__ import annotations

import asyncio
import json
from collections import Counter
from contextlib import asynccontextmanager
from random import Random
from urllib.parse import quote

import httpx
import pytest
from support.scheduling import SchedulerHarness
from support.waiting import until

from triplewire.broker.config import Config, LimitsConfig, StreamConfig, StreamGateConfig
from triplewire.broker.model import Update
from triplewire.broker.security.authority import AllowAllAuthority
from triplewire.broker.wire.subscribe import decode_broker_message
from triplewire.clients.streams import StreamConsumer
from triplewire.gates.stream.hub import StreamHub
from triplewire.gates.stream.port.server import StreamServer
from triplewire.gates.stream.workers.workers import StreamWorkerPool

VALUES = "SELECT ?v { ?s <urn:v> ?v }"
JSON_LINES = {"Accept": "application/x-ldjson"}


class Broker:
    def __init__(self, scheduler, hub, client):
        self.scheduler = scheduler
        self.history = hub.feeds_by_stream_name["values"].history
        self.client = client
        self.values = {}

    async def put(self, sensor, value):
        self.values[sensor] = value
        pattern = f"<urn:{sensor}> <urn:v>"
        await self.scheduler.submit(Update(f"DELETE WHERE {{ {pattern} ?v }} ; INSERT DATA {{ {pattern} {value} }}"))

    async def put_and_wait(self, sensor, value):
        number = self.history.last_event_number
        await self.put(sensor, value)
        await until(lambda: self.history.last_event_number > number)

    async def poll(self, last_seen="", name="values"):
        url = f"/{name}/long-polling?initial-results=1&non-blocking=1&last-seen={last_seen}"
        response = await self.client.get(url, headers={"Accept": "application/json"})
        assert "triplewire-gap" not in response.headers
        return response.json(), response.headers["triplewire-position"]


@asynccontextmanager
async def serve(workers=0, **settings):
    harness = SchedulerHarness()
    streams = {
        "values": StreamConfig(kind="subscription", query=VALUES, **settings),
        "graph": StreamConfig(kind="subscription", query="CONSTRUCT WHERE { ?s <urn:v> ?v }"),
        "events": StreamConfig(),
    }
    hub = StreamHub(Config(streams=streams), harness.scheduler, harness.scheduler)
    hub.open_configured_streams()
    arguments = hub.feeds_by_stream_name, AllowAllAuthority(), LimitsConfig(), StreamGateConfig(port=0, workers=workers)
    server = StreamWorkerPool(*arguments, "WARNING") if workers else StreamServer(*arguments)
    port, *_ = await server.start()
    try:
        async with httpx.AsyncClient(base_url=f"http://127.0.0.1:{port}", trust_env=False) as client:
            broker = Broker(harness.scheduler, hub, client)
            await until(lambda: broker.history.last_event_number)
            yield broker
    finally:
        await hub.close()
        await server.close()
        await harness.scheduler.close()


def read_change(event):
    return decode_broker_message(event["Body"].encode())


def list_values(rows):
    return sorted(int(row[0].value) for row in rows.elements())


async def follow(broker, endpoint, final_value):
    """Add up the events until the final value has come, and check that their sequence numbers are consecutive."""
    rows, sequence = Counter(), None
    async with broker.client.stream("GET", f"/values/{endpoint}?initial-results=1", headers=JSON_LINES) as response:
        assert "triplewire-position" not in response.headers
        async for line in response.aiter_lines():
            event = json.loads(line)
            change = read_change(event)
            assert (event["Event-Type"] == "first") == (sequence is None)
            assert sequence in {None, change.sequence - 1}
            sequence = change.sequence
            rows = change.delta.apply(rows)
            if final_value in list_values(rows):
                break
    return list_values(rows)


@pytest.mark.slow
@pytest.mark.parametrize("workers", [0, 2])
async def test_consumers_that_join_during_updates_get_each_change_once(workers):
    rng, consumers = Random(workers), []
    async with serve(workers, window_s=0.02) as broker:
        await broker.put("quiet", 300)
        for step in range(90):
            await broker.put(rng.choice("abc"), rng.randrange(4))
            if step % 5 == 0:
                endpoint = ("stream", "compressed", "priority")[step % 3]
                consumers.append(asyncio.create_task(follow(broker, endpoint, 999)))
            await asyncio.sleep(rng.choice([0, 0, 0.005]))
        await broker.put("last", 999)
        assert await asyncio.gather(*consumers) == [sorted(broker.values.values())] * len(consumers)


async def test_consumer_resumes_after_its_initial_results_and_gets_new_ones_after_a_gap():
    async with serve(history_items=3) as broker:
        for value in range(6):
            await broker.put_and_wait("quiet" if not value else "busy", value)
        (first,), position = await broker.poll()
        assert (first["Event-Type"], list_values(read_change(first).delta.added)) == ("first", [0, 5])
        assert (await broker.poll(position))[0] == []
        await broker.put_and_wait("busy", 6)
        for last_seen in (position, quote(first["Event-Id"])):
            (change,), _ = await broker.poll(last_seen)
            assert (change["Event-Type"], list_values(read_change(change).delta.added)) == ("changed", [6])
        for value in range(7, 12):
            await broker.put_and_wait("busy", value)
        (first,), _ = await broker.poll(position)
        assert (first["Event-Type"], list_values(read_change(first).delta.added)) == ("first", [0, 11])


async def test_python_consumer_resumes_after_its_initial_results(tmp_path):
    def read_event_type():
        url = f"{broker.client.base_url}/values?initial-results=1"
        with StreamConsumer(url, state=tmp_path / "seen") as consumer:
            event = next(iter(consumer))
            consumer.done()
        return event.event_type

    async with serve() as broker:
        await broker.put_and_wait("a", 1)
        assert await asyncio.to_thread(read_event_type) == "first"
        await broker.put_and_wait("a", 2)
        assert await asyncio.to_thread(read_event_type) == "changed"


async def test_initial_results_of_a_graph_are_turtle():
    async with serve() as broker:
        await broker.put_and_wait("a", 1)
        await broker.put_and_wait("a", 2)
        await broker.put_and_wait("b", 3)
        (first,), _ = await broker.poll(name="graph")
        assert (first["Syntax"], first["Body"].count("<urn:a>")) == ("text/turtle", 1)
        assert "<urn:a> <urn:v> 2" in first["Body"]


@pytest.mark.parametrize("url", ["/events/stream?initial-results=1", "/values/stream?initial-results=1&source=a"])
async def test_initial_results_need_all_events_of_a_query(url):
    async with serve() as broker:
        assert (await broker.client.get(url)).status_code == 400
