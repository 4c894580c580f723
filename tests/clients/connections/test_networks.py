"""`connect` on networks that are slow, silent or down."""

from __future__ import annotations

import asyncio
from dataclasses import replace
from urllib.parse import urlsplit

import httpx
import pytest
from support.cutting_proxy import CuttingProxy
from support.running import free_port
from support.waiting import until

from triplewire.clients import AsyncProducer, BrokerRefused, UpdateUnconfirmed, connect
from triplewire.clients.connections.asynchronous import create_profile_for_url

APPEND = "INSERT { [] <urn:item> ?item; <urn:place> ?n } WHERE { SELECT (COUNT(*) AS ?n) { ?s <urn:place> ?any } }"
ITEMS = "SELECT ?item { ?s <urn:item> ?item; <urn:place> ?n } ORDER BY ?n"


@pytest.fixture
def settings(quick):
    """Settings with which only the checks for silence can end a wait."""
    return replace(quick, check_after_s=0.1, timeout_s=3600, ping_timeout_s=3600)


@pytest.fixture
async def proxy(empty_broker):
    async with CuttingProxy(lambda _: urlsplit(empty_broker.http).port) as proxy:
        yield proxy


def list_items(rows):
    return [row.item for row in rows]


async def append_all(app, items):
    return await asyncio.gather(*(app.update(APPEND, item=item) for item in items))


@pytest.mark.slow
@pytest.mark.parametrize(("http", "websockets"), [(True, True), (True, False), (False, True)])
async def test_silent_connections_are_replaced(proxy, settings, http, websockets):
    async with connect(proxy.url, settings=settings) as app, app.live(ITEMS) as live:
        await asyncio.gather(app.query(ITEMS), app.query(ITEMS), app.update(APPEND, item=0))  # fills the pool
        proxy.silence(http=http, websockets=websockets)
        assert await append_all(app, [1, 2, 3]) == [(2, 0)] * 3
        assert list_items((await anext(aiter(live))).rows) == [0, 1, 2, 3]


async def test_client_that_only_reads_notices_the_silence_and_repeats_its_query(proxy, empty_broker, settings):
    async with (
        connect(proxy.url, settings=settings) as app,
        app.live(ITEMS) as live,
        connect(empty_broker.http) as other,
    ):
        await app.query(ITEMS)
        proxy.silence()
        await other.update(APPEND, item=0)
        assert list_items(await app.query(ITEMS)) == [0]
        await until(lambda: live.rows)


async def test_producer_replaces_a_silent_connection(proxy, settings):
    async with AsyncProducer(create_profile_for_url(proxy.url), APPEND, settings=settings) as producer:
        await producer.update(item=0)
        proxy.silence()
        assert await producer.update(item=1) == (2, 0)


class SlowBroker(httpx.AsyncBaseTransport):
    """A transport at which no request is answered until some probes have waited in vain, as behind a slow update."""

    def __init__(self):
        self.bodies = []
        self._is_done = asyncio.Event()

    async def handle_async_request(self, request):
        self.bodies.append(await request.aread())
        if len(self.bodies) == 4:
            self._is_done.set()
        await self._is_done.wait()
        return httpx.Response(200, json={"response": {}, "receipt": {"added": 0, "removed": 0, "position": ""}})


async def test_slow_update_is_sent_only_once(settings):
    transport = SlowBroker()
    async with connect(settings=settings, in_process=transport) as app:
        await app.update("CLEAR ALL")
    assert sum(b"CLEAR" in body for body in transport.bodies) == 1


async def test_queued_updates_share_requests_and_keep_their_outcomes(proxy):
    async with connect(proxy.url) as app:
        updates = [app.update("CLEAR NONSENSE") if n % 70 == 9 else app.update(APPEND, item=n) for n in range(100)]
        outcomes = await asyncio.gather(*updates, return_exceptions=True)
        assert proxy.post_count <= 25  # a busy broker ends each bundle early
        assert [n for n, outcome in enumerate(outcomes) if outcome != (2, 0)] == [9, 79]
        assert isinstance(outcomes[9], BrokerRefused)
        assert list_items(await app.query(ITEMS)) == [n for n in range(100) if n % 70 != 9]


async def test_bundle_whose_response_is_lost_is_applied_once_and_counted(proxy, quick):
    proxy.should_cut = lambda data: data.startswith(b"HTTP/") and proxy.post_count == 2 and not proxy.cut_count
    async with connect(proxy.url, settings=quick) as app:
        assert await append_all(app, range(60)) == [(2, 0)] * 60
        assert (proxy.cut_count, list_items(await app.query(ITEMS))) == (1, list(range(60)))


async def test_broker_without_bundles_is_sent_only_one(fake, quick):
    applied = (200, {}, b'{"response": {}, "receipt": {"added": 1, "removed": 0, "position": ""}}')
    fake.replies.extend([applied, (415, {}, b""), *[applied] * 4])
    async with connect(fake.http, settings=quick) as app:
        assert await append_all(app, range(5)) == [(1, 0)] * 5
    assert [request["headers"]["Content-Type"] for request in fake.requests].count("application/json") == 1


async def test_updates_that_are_given_up_before_they_have_left_are_never_applied(settings):
    settings = replace(settings, backoff_first_s=3600, backoff_longest_s=3600)  # closing must not wait for a retry
    async with connect(f"http://127.0.0.1:{free_port()}", settings=settings) as app:
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(app.update(APPEND, item=0), 0.1)
        with pytest.raises(UpdateUnconfirmed) as raised:
            await app.update(APPEND, item=1, timeout_s=0.1)
        assert (raised.value.may_be_applied, app.unsaved_count) == (False, 0)


async def test_update_that_is_cancelled_while_its_request_is_prepared_is_never_applied(proxy):
    def cancel_update():
        cancelled.cancel()
        return "token"

    async with connect(proxy.url, authorization=cancel_update) as app:
        cancelled = asyncio.create_task(app.update(APPEND, item=0))
        await asyncio.wait({cancelled})
        await app.update(APPEND, item=1)
        assert list_items(await app.query(ITEMS)) == [1]


@pytest.mark.slow
async def test_update_that_has_left_stays_unsaved_after_its_time_limit(proxy):
    async with connect(proxy.url) as app:
        await app.query(ITEMS)
        proxy.is_flowing.clear()
        with pytest.raises(UpdateUnconfirmed) as raised:
            await app.update(APPEND, item=0, timeout_s=0.5)
        assert (raised.value.may_be_applied, app.unsaved_count) == (True, 1)
        proxy.is_flowing.set()
        await app.flush()
        assert list_items(await app.query(ITEMS)) == [0]


def test_variable_that_is_named_like_the_time_limit_gets_its_value(empty_broker):
    with connect(empty_broker.http) as app:
        app.update("INSERT DATA { <urn:s> <urn:p> ?timeout_s }", timeout_s=0)
        assert app.query("SELECT ?o { ?s ?p ?o }") == [{"o": 0}]


@pytest.mark.parametrize("finish", ["flush", "close"])
async def test_update_that_follows_a_withdrawn_one_is_waited_for(proxy, finish):
    def cancel_first_update():
        first.cancel()

    async with connect(proxy.url) as other, connect(proxy.url, authorization=cancel_first_update) as app:
        first = asyncio.create_task(app.update(APPEND, item=0))
        with pytest.raises(asyncio.CancelledError):
            await first
        app.send(APPEND, item=1)  # while the sender is still busy with the first
        await getattr(app, finish)()
        assert app.unsaved_count == 0
        assert list_items(await other.query(ITEMS)) == [1]
