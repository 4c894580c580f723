"""Tests that the stream port does not have the known defects of Ztreamy 0.5."""

from __future__ import annotations

import asyncio
import gc
import gzip
import json
import random
import re
import subprocess
import sys
from collections import Counter
from importlib import metadata
from urllib.parse import urlsplit

import psutil
import pytest
from support.running import RunningBroker
from support.waiting import until

from triplewire.broker.wire.items import encode_event
from triplewire.gates.stream.fanout.consumers import HttpConsumer

from .serving import Client, item, on_uvloop, serving

pytestmark = pytest.mark.slow

PATHS = ["stream", "compressed", "priority"]


@pytest.mark.parametrize("window_s", [0.0, 0.1])
@pytest.mark.parametrize("path", [*PATHS, "ldjson"])
async def test_disconnect_does_not_make_other_consumers_lose_a_batch(path, window_s):
    header = "Accept: application/x-ldjson" if path == "ldjson" else "X: y"
    async with serving({"window_s": window_s, "max_window_s": window_s}) as port:
        at = "/events/stream" if path == "ldjson" else f"/events/{path}"
        consumers = [await port.follow(at, header) for _ in range(6)]
        await port.publish(1)
        await consumers.pop(1).close()
        await port.publish(2)
        await asyncio.sleep(0)
        consumers[3].writer.transport.abort()
        del consumers[3]
        await port.publish(3)
        for consumer in consumers:
            if path != "ldjson":
                assert await consumer.ids(3) == ["1", "2", "3"]
                assert consumer.nothing_more()
                continue
            lines = []
            while len(lines) < 3:
                lines += (await consumer.text()).splitlines()
            assert [json.loads(line)["Event-Id"] for line in lines] == ["1", "2", "3"]


@on_uvloop
async def test_mass_disconnects_do_not_affect_remaining_consumers():
    rng = random.Random(5)
    async with serving() as port:
        consumers = [await port.follow(f"/events/{rng.choice(PATHS)}") for _ in range(200)]
        for number in range(60):
            for _ in range(3):
                consumers.pop(rng.randrange(len(consumers))).writer.transport.abort()
            await port.publish(number)
            await asyncio.sleep(0)
        for consumer in consumers:
            assert await consumer.ids(60) == [str(number) for number in range(60)]
            assert consumer.nothing_more()


@pytest.mark.parametrize("window_s", [0.0, 0.1])
async def test_short_lived_compressed_consumer_does_not_affect_others(window_s):
    async with serving({"window_s": window_s, "max_window_s": window_s}) as port:
        before = await port.follow("/events/compressed")
        for number in range(5):
            await (await port.follow("/events/compressed")).close()
            client = await port.connect()
            await client.ask("GET", "/events/compressed")
            client.writer.transport.abort()
            assert await port.post([item(number)]) == 200
        after = await port.follow("/events/compressed?last-seen=2")
        plain = await port.follow("/events/stream?last-seen=2")
        assert await before.ids(5) == ["0", "1", "2", "3", "4"]
        assert await after.ids(2) == await plain.ids(2) == ["3", "4"]
        await until(lambda: port.server.consumer_count == 3)


@on_uvloop
async def test_stalled_consumers_buffer_a_bounded_number_of_bytes():
    async with serving(gate={"unread_bytes": 100_000}) as port:
        stuck = [await port.follow() for _ in range(20)]
        for consumer in stuck:
            consumer.reader._transport.pause_reading()
        good = await port.follow()
        reading = asyncio.create_task(good.ids(200))
        for number in range(200):
            await port.publish(number, body=bytes(100_000))
            await until(lambda: port.stream.last_sent_event_number == port.stream.history.last_event_number)
        assert await reading == [str(number) for number in range(200)]
        (fanout,) = port.server._consumers._groups_by_feed_and_endpoint.values()
        (output,) = fanout._broadcasters
        consumers = [*output._catching_up_consumers, *output._direct_consumers.list_consumers()]
        unread = [each.transport.get_write_buffer_size() for each in consumers]
        assert len(unread) == 21
        assert 0 < max(unread) < 250_000


async def test_bodies_are_forwarded_byte_for_byte():
    bodies = [b"@prefix a: <b> .\n", b"<a> <b> nonsense", b"\x00\xff\r\n\r\n", b'{"a": 1}', b""]
    async with serving() as port:
        plain, compressed = await port.follow(), await port.follow("/events/compressed")
        for number, body in enumerate(bodies):
            assert await port.post([item(number, body)]) == 200
        assert [each.body for each in await plain.items(5)] == bodies
        assert [each.body for each in await compressed.items(5)] == bodies


@pytest.mark.parametrize("path", PATHS)
async def test_response_headers_are_sent_before_the_first_event(path):
    async with serving({"window_s": 60, "max_window_s": 60}) as port:
        consumer = await port.follow(f"/events/{path}")
        assert consumer.headers["cache-control"] == "no-store"
        assert consumer.headers["x-accel-buffering"] == "no"
        assert "accept-encoding" in consumer.headers["vary"].lower()


async def test_connected_consumer_holds_no_asyncio_task_or_http_request_objects_in_memory():
    async with serving() as port:
        before = len(asyncio.all_tasks())
        for number in range(100):
            await port.follow(f"/events/{PATHS[number % 3]}")
        gc.collect()
        assert len(asyncio.all_tasks()) == before
        assert not port.server._connections
        alive = [each for each in gc.get_objects() if type(each).__name__ in {"StreamPortConnection", "StreamRequest"}]
        assert not [each for each in alive if type(each).__module__.startswith("triplewire.gates.stream")]


async def test_decompression_bomb_is_rejected():
    bomb = gzip.compress(gzip.compress(bytes(100_000_000), 9), 9)
    inner = gzip.decompress(bomb)
    async with serving(gate={"body_bytes": 1_000_000}) as port:
        head = encode_event(item(1))
        sent = asyncio.create_task(
            port.post(inner, "/events/publish", "application/ztreamy-event", "Content-Encoding: gzip")
        )
        assert await port.post(head) == 200
        assert await sent in {400, 413}
        whole = gzip.compress(head.replace(b"Body-Length: 13", b"Body-Length: 99000000")[:-13] + bytes(99_000_000))
        status = await port.post(whole, "/events/publish", "application/ztreamy-event", "Content-Encoding: gzip")
        assert status in {400, 413}
        assert len(port.stream.history) == 1


@on_uvloop
async def test_disconnected_consumers_are_freed():
    async with serving() as port:
        stays = await port.follow("/events/compressed")
        for number in range(20):
            for path in PATHS:
                for _ in range(5):
                    client = Client(*await asyncio.open_connection("127.0.0.1", port.number))
                    await client.ask("GET", f"/events/{path}")
                    await client.head()
                    await client.close()
            await port.publish(number)
        await until(lambda: port.server.consumer_count == 1)
        await stays.ids(20)
        await until(lambda: len(port.server._consumers) == 1)
        gc.collect()
        served = [each.event_writer._fanout for each in gc.get_objects() if isinstance(each, HttpConsumer)]
        assert len([each for each in served if each.feed is port.stream]) == 1


async def test_sse_response_starts_with_a_resume_id_and_last_event_id_resumes_after_that_event():
    async with serving() as port:
        page = await port.follow("/events/stream", "Accept: text/event-stream")
        assert (await page.text()).startswith(b"id: alive:"), "the start position comes before the first event"
        await port.publish(1)
        event = (await page.text()).decode()
        assert event.startswith("id: 1\ndata: {")
        again = await port.follow("/events/stream", "Accept: text/event-stream", "Last-Event-ID: 1")
        await port.publish(2)
        assert (await again.text()).startswith(b"id: 2\n")


def owners(broker, clients):
    """Return the ID of the broker process that holds each client's connection."""
    main = psutil.Process(broker.process.pid)
    results = {}
    for process in (main, *broker.list_children("triplewire.gates.stream.workers.worker")):
        for connection in process.net_connections(kind="tcp"):
            if connection.raddr:
                results[connection.raddr.port] = process.pid
    return [results[client.writer.get_extra_info("sockname")[1]] for client in clients]


async def test_three_workers_share_consumers_and_deliver_all_events():
    broker = RunningBroker.start("--stream-workers", "3", "--set", "log.level=WARNING")
    place = urlsplit(broker.streams)
    clients = []
    try:
        for number in range(60):
            clients.append(Client(*await asyncio.open_connection(place.hostname, place.port)))
            await clients[-1].ask("GET", f"/events/{PATHS[number % 3]}")
            assert await clients[-1].head() == 200
            if clients[-1].headers.get("content-encoding"):
                assert await clients[-1].text() == b""
        serving_them = Counter(owners(broker, clients))
        assert broker.process.pid not in serving_them
        assert len(serving_them) == 3
        assert min(serving_them.values()) >= 3  # The kernel distributes them by hash, 20 on average.
        taken_by, ids = set(), []
        while len(taken_by) < 3:
            publisher = Client(*await asyncio.open_connection(place.hostname, place.port))
            ids.append(str(len(ids)))
            headers = ("Content-Type: application/ztreamy-event",)
            await publisher.ask("POST", "/events/publish", *headers, body=encode_event(item(ids[-1])))
            assert await publisher.head() == 200
            taken_by.update(owners(broker, [publisher]))
            await publisher.close()
        for client in clients:
            assert await client.ids(len(ids)) == ids
            assert client.nothing_more()
    finally:
        await asyncio.gather(*(client.close() for client in clients))
        broker.stop()


def test_package_supports_this_python_without_ztreamy_dependencies():
    about = metadata.metadata("triplewire")
    running = f"Programming Language :: Python :: {sys.version_info.major}.{sys.version_info.minor}"
    assert running in about.get_all("Classifier")
    names = (
        "triplewire.broker.server.app, triplewire.gates.stream.workers.worker, triplewire.clients.streams, "
        "triplewire.clients.cli"
    )
    look = f"import sys, {names}; print(*(sys.modules.keys() & {{'tornado', 'pycurl', 'ztreamy'}}))"
    asked = [sys.executable, "-P", "-c", look]
    assert subprocess.run(asked, capture_output=True, text=True, check=True).stdout == "\n"
    wanted = {re.split(r"[^\w.-]", each)[0].lower() for each in metadata.requires("triplewire")}
    assert not wanted & {"tornado", "pycurl", "ztreamy"}
