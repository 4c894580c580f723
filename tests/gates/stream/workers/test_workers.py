"""Tests that worker processes on one port deliver every event once and in order, even if some die."""

from __future__ import annotations

import asyncio
import json
import os
import signal
import sys
from contextlib import asynccontextmanager

import pytest
from support.processes import has_exited
from support.waiting import until

from triplewire.broker.config import LimitsConfig, StreamConfig, StreamGateConfig
from triplewire.broker.errors import Unauthorized
from triplewire.broker.rights import Access
from triplewire.broker.security.authority import AllowAllAuthority
from triplewire.gates.stream.stream import open_stream
from triplewire.gates.stream.workers.workers import StreamWorkerPool

from ..serving import Port, item

pytestmark = pytest.mark.slow


@asynccontextmanager
async def working(count=2, *, stream=None, authority=None, gate=None, limits=None, **more):
    """Run `count` workers for the stream `events`. `port.server` is the worker pool."""
    loop = asyncio.get_running_loop()
    events = open_stream("events", StreamConfig(**(stream or {})), loop)
    feeds = {"events": events}
    config = StreamGateConfig(**({"port": 0, "workers": count} | (gate or {})))
    workers = StreamWorkerPool(
        feeds, authority or AllowAllAuthority(), LimitsConfig(**(limits or {})), config, "WARNING", **more
    )
    port = Port(workers, events, (await workers.start())[0])
    port.feeds = feeds
    try:
        yield port
    finally:
        for client in port.clients:
            await client.close()
        events.close()
        await workers.close()


async def test_all_workers_deliver_all_events():
    async with working() as port:
        await port.publish("before")
        paths = ["stream", "compressed", "priority", "stream?last-seen=x"]
        consumers = [(path, await port.follow(f"/events/{path}")) for path in paths * 10]
        await until(lambda: port.server.consumer_count == 40)
        assert all(worker.stats.consumer_count for worker in port.server._workers.values())
        for number in range(20):
            assert await port.post([item(number)]) == 200
        for path, consumer in consumers:
            expected = [str(number) for number in range(20)]
            if "last-seen" in path:
                expected = ["before", *expected]
            assert await consumer.ids(len(expected)) == expected
            assert consumer.nothing_more()


async def test_list_of_streams_served_by_a_worker_links_to_the_relay_discovery_servers():
    trackers = ["http://t.example:8003"]
    async with working(1, stream={"overlay": True}, trackers=trackers) as port:
        client = await port.request("GET", "/streams", "Accept: application/ld+json")
        (reported,) = json.loads(await client.body())["dcat:dataset"]
        assert reported["tw:tracker"] == [{"@id": "http://t.example:8003/#events"}]


async def test_streams_consumer_count_includes_the_consumers_of_all_worker_processes():
    async with working() as port:
        changes = [1]  # the workers' copies
        port.stream.adjust_consumer_count = changes.append
        clients = [await port.follow("/events/stream") for _ in range(6)]
        await until(lambda: sum(changes) == 7)
        for client in clients[:4]:
            await client.close()
        await until(lambda: sum(changes) == 3)
    assert sum(changes) == 0


async def test_killed_worker_is_replaced_without_losing_events():
    async with working() as port:
        seen = {}
        consumers = {index: await port.follow("/events/compressed?last-seen=none") for index in range(24)}
        await port.publish(*range(5))
        for index, consumer in consumers.items():
            seen[index] = await consumer.ids(5)
        victim = port.server.pids[0]
        os.kill(victim, signal.SIGKILL)
        await port.publish(*range(5, 8))
        came_back = 0
        for index in range(24):
            while len(seen[index]) < 8:
                try:
                    seen[index] += await consumers[index].ids(1)
                except (asyncio.IncompleteReadError, ConnectionError, ValueError):
                    came_back += 1
                    consumers[index] = await _reconnect(port, seen[index][-1])
            assert seen[index] == [str(number) for number in range(8)]
        assert 0 < came_back < 24
        await until(lambda: len(port.server._workers) == 2)
        await asyncio.gather(*(worker.ready_future for worker in port.server._workers.values()))
        assert victim not in port.server.pids
        assert port.server.replaced_worker_count == 1


class ReconnectingConsumer:
    """A consumer that reconnects with `last-seen` whenever its connection breaks."""

    def __init__(self, port, access):
        self.port = port
        self.access = access
        self.seen = []
        self.cuts = 0

    async def follow(self, count):
        """Consume until `count` events have been received."""
        while len(self.seen) < count:
            try:
                path = f"/events/{self.access}?last-seen={self.seen[-1] if self.seen else 'none'}"
                client = await self.port.follow(path)
                while len(self.seen) < count:
                    self.seen += await client.ids(1)
            except (asyncio.IncompleteReadError, ConnectionError, ValueError):
                self.cuts += 1
                await asyncio.sleep(0.02)


async def test_consumers_get_each_event_once_while_workers_are_killed():
    async with working() as port:
        consumers = [ReconnectingConsumer(port, ("stream", "compressed", "priority")[n % 3]) for n in range(24)]
        following = [asyncio.create_task(consumer.follow(150)) for consumer in consumers]
        for number in range(150):
            await port.publish(number)
            await asyncio.sleep(0.02)
            if number % 40 == 20:
                await until(lambda seen=number: all(len(consumer.seen) > seen for consumer in consumers))
                os.kill(port.server.pids[number % len(port.server.pids)], signal.SIGKILL)
        async with asyncio.timeout(30):
            await asyncio.gather(*following)
        for consumer in consumers:
            assert consumer.seen == [str(number) for number in range(150)]
        assert sum(consumer.cuts for consumer in consumers) >= 3


async def _reconnect(port, last_seen):
    while True:
        try:
            return await port.follow(f"/events/compressed?last-seen={last_seen}")
        except (asyncio.IncompleteReadError, ConnectionError):
            await asyncio.sleep(0.05)


async def test_unresponsive_worker_is_replaced(monkeypatch):
    monkeypatch.setattr("triplewire.gates.stream.workers.process.UNRESPONSIVE_TIMEOUT_S", 1.5)
    async with working(1) as port:
        (victim,) = port.server.pids
        os.kill(victim, signal.SIGSTOP)
        await until(lambda: port.server.pids not in ([], [victim]))
        monkeypatch.undo()
        assert await _publish_with_retry(port)


async def _publish_with_retry(port):
    while True:
        try:
            return await port.post([item("again")]) == 200
        except (asyncio.IncompleteReadError, ConnectionError):
            await asyncio.sleep(0.05)


async def test_publish_rejected_by_the_main_process_returns_its_error_status_through_the_worker():
    async with working(1) as port:
        assert await port.post(b"nonsense") == 400
        assert await port.post([item(1)], "/none/publish") == 404
        command = b"Event-Id: c\r\nSource-Id: s\r\nSyntax: ztreamy-command\r\nBody-Length: 15\r\n\r\nStream-Finished"
        assert await port.post(command) == 403
        assert (await port.request("GET", "/streams", "Accept: application/ld+json")).status == 200


async def test_workers_serve_added_streams_and_end_closed_ones():
    async with working(1) as port:
        other = open_stream("other", StreamConfig(), asyncio.get_running_loop())
        port.feeds["other"] = other
        port.server.sync_stream_list_to_workers()
        consumer = await port.follow("/other/stream")
        assert await port.post([item(1)], "/other/publish") == 200
        assert await consumer.ids(1) == ["1"]
        other.close()
        assert await consumer.chunk() == b""
        assert (await port.request("GET", "/other/stream")).status == 404


class RevocableAuthority:
    """An authority whose tokens can be revoked."""

    def __init__(self):
        self.good = {"t1", "t2"}
        self.asked = 0
        self.notify_permissions_changed = []

    def get_cached_token_access(self, token):
        return None

    async def verify_token(self, token):
        self.asked += 1
        if token not in self.good:
            raise Unauthorized("the token was revoked", code="invalid_token")
        return Access(token)

    def revalidate_access(self, access):
        return access

    def add_permission_change_listener(self, changed):
        self.notify_permissions_changed.append(changed)
        return lambda: self.notify_permissions_changed.remove(changed)


async def test_workers_validate_tokens_once_and_again_after_revocation():
    office = RevocableAuthority()
    async with working(1, authority=office) as port:
        first = await port.follow("/events/stream", "Authorization: Bearer t1")
        second = await port.follow("/events/stream", "Authorization: Bearer t2")
        await port.follow("/events/stream", "Authorization: Bearer t2")
        assert office.asked == 2
        refused = await port.request("GET", "/events/stream", "Authorization: Bearer t3")
        assert refused.status == 401
        assert "www-authenticate" in refused.headers
        office.good.discard("t1")
        for changed in office.notify_permissions_changed:
            changed()
        assert await first.chunk() == b""
        await port.publish(1)
        assert await second.ids(1) == ["1"]
        assert (await port.request("GET", "/events/stream", "Authorization: Bearer t1")).status == 401


async def test_worker_returns_503_beyond_its_share_of_the_consumer_limit():
    async with working(1, gate={"consumers": 2}) as port:
        for _ in range(2):
            await port.follow()
        assert (await port.request("GET", "/events/stream")).status == 503
        assert port.server._worker_config.consumers == 2


MAIN = """
import asyncio, sys
from triplewire.broker.config import LimitsConfig, StreamGateConfig
from triplewire.broker.security.authority import AllowAllAuthority
from triplewire.gates.stream.workers.workers import StreamWorkerPool

async def main():
    workers = StreamWorkerPool({}, AllowAllAuthority(), LimitsConfig(), StreamGateConfig(port=0, workers=2), "WARNING")
    await workers.start()
    print(*workers.pids, flush=True)
    await asyncio.sleep(600)

asyncio.run(main())
"""


async def test_workers_exit_when_main_process_is_killed():
    main = await asyncio.create_subprocess_exec(sys.executable, "-P", "-c", MAIN, stdout=asyncio.subprocess.PIPE)
    pids = [int(pid) for pid in (await asyncio.wait_for(main.stdout.readline(), 30)).split()]
    assert len(pids) == 2
    main.kill()
    await main.wait()
    await until(lambda: all(map(has_exited, pids)))
    await main.communicate()  # The workers shared its stdout.


async def test_closing_pool_ends_responses_and_processes():
    async with working() as port:
        consumers = [await port.follow() for _ in range(6)]
        pids = port.server.pids
        await port.server.close()
        for consumer in consumers:
            assert await consumer.chunk() == b""
        for pid in pids:
            with pytest.raises(ProcessLookupError):
                os.kill(pid, 0)
