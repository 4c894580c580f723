import asyncio
import dataclasses
import threading
import time
from itertools import chain

import httpx
import pytest
from support.fake_tracker import FakeTracker

from triplewire.broker.errors import ConnectionLost
from triplewire.clients.protocol.authorization import BearerToken, FetchTokenAction
from triplewire.clients.protocol.flows import HttpRequestAction, SleepAction
from triplewire.clients.streams.driver import AsyncConsumerHttpDriver, ConsumerHttpDriver
from triplewire.clients.streams.following import ReadResponseChunkAction
from triplewire.clients.streams.settings import StreamSettings

CALL = HttpRequestAction(
    "GET", "http://h/events/stream?source=a", (("last-seen", "é&1"),), {"x-a": "b"}, is_response_streamed=True
)


def steps(*before):
    """Perform each step, and yield its result as a batch."""
    for step in before:
        received = yield step
        yield (received,)


def run(flow, transport, settings=None):
    driver = ConsumerHttpDriver(settings or StreamSettings(), transport)
    try:
        return list(chain.from_iterable(driver.iter_event_batches(flow)))
    finally:
        driver.close()


async def run_async(flow, transport, settings=None):
    driver = AsyncConsumerHttpDriver(settings or StreamSettings(), transport)
    try:
        return [received async for batch in driver.iter_event_batches(flow) for received in batch]
    finally:
        await driver.close()


@pytest.fixture(params=["blocking", "asyncio"])
def runs(request):
    async def blocking(*given):
        return run(*given)

    return blocking if request.param == "blocking" else run_async


def reading(read):
    reply = yield CALL
    yield (reply,)
    for _ in range(read):
        yield ((yield ReadResponseChunkAction(reply)),)


async def test_response_body_chunks_are_returned_undecompressed_and_empty_ones_are_skipped(runs):
    seen = []

    def answer(request):
        seen.append(request)
        return httpx.Response(200, headers={"Content-Encoding": "deflate"}, stream=Pieces(b"a", b"", b"b"))

    reply, *read = await runs(reading(4), httpx.MockTransport(answer))
    assert (reply.status, reply.headers["content-encoding"]) == (200, "deflate")
    assert read == [b"a", b"b", b"", b""]
    assert str(seen[0].url) == "http://h/events/stream?source=a&last-seen=%C3%A9%261"
    assert seen[0].headers["x-a"] == "b"


class Pieces(httpx.SyncByteStream, httpx.AsyncByteStream):
    def __init__(self, *pieces):
        self.pieces = pieces

    def __iter__(self):
        yield from self.pieces

    async def __aiter__(self):
        for piece in self.pieces:
            yield piece


async def test_error_body_is_read_up_to_size_limit(runs):
    pieces = Pieces(*[b"x" * 30_000] * 100)

    (reply,) = await runs(steps(CALL), httpx.MockTransport(lambda _: httpx.Response(404, stream=pieces)))
    assert reply.status == 404
    assert 64 * 1024 <= len(reply.body) < 100_000


class Trickle(httpx.SyncByteStream, httpx.AsyncByteStream):
    def __iter__(self):
        for _ in range(400):
            time.sleep(0.05)
            yield b"x"

    async def __aiter__(self):
        for _ in range(400):
            await asyncio.sleep(0.05)
            yield b"x"


@pytest.mark.slow
async def test_trickling_error_body_is_read_up_to_time_limit(runs):
    seen = []

    def answer(request):
        seen.append(request)
        return httpx.Response(307, stream=Trickle())

    settings = StreamSettings(timeout_s=0.4)
    for call in (dataclasses.replace(CALL, response_timeout_s=0.2), CALL):
        (reply,) = await runs(steps(call), httpx.MockTransport(answer), settings)
        assert reply.status == 307
        assert len(reply.body) < 20
    assert [request.extensions["timeout"]["read"] for request in seen] == [0.2, 0.4]


async def test_httpx_error_becomes_connection_lost_with_url(runs):

    def answer(_):
        raise httpx.ConnectError("nobody")

    with pytest.raises(ConnectionLost, match="can't reach http://h/events/stream"):
        await runs(steps(CALL), httpx.MockTransport(answer))


async def test_driver_sleeps_and_fetches_a_token_when_the_consumer_requests_it(runs):

    class Source:
        def token(self, refused):
            return BearerToken(refused)

        async def token_async(self, refused):
            return BearerToken(refused)

    assert await runs(steps(SleepAction(0.001), FetchTokenAction(Source(), "t")), None) == [
        None,
        BearerToken("t"),
    ]


def test_stream_that_stays_silent_beyond_the_idle_timeout_raises_connection_lost(stream, quick):
    settings = dataclasses.replace(quick, silence_s=0.05)
    call = HttpRequestAction("GET", f"{stream.url}/stream", is_response_streamed=True)

    def flow():
        yield ((yield ReadResponseChunkAction((yield call))),)

    with pytest.raises(ConnectionLost, match="no response"):
        run(flow(), None, settings)


@pytest.mark.slow
async def test_per_request_response_timeout_overrides_timeouts_in_settings(runs):
    settings = StreamSettings(timeout_s=3600, silence_s=3600)
    with FakeTracker() as server:
        server.speaks.clear()
        with pytest.raises(ConnectionLost, match=r"no response|no connection in time"):
            await runs(
                steps(HttpRequestAction("GET", server.url, is_response_streamed=True, response_timeout_s=0.2)),
                None,
                settings,
            )


@pytest.mark.parametrize(
    ("promised", "silence_s", "waited_s"),
    [
        ("11", 900.0, 33.0),
        ("0.5", 900.0, 5.0),
        ("301", 900.0, 900.0),
        ("11", 20.0, 20.0),
        ("1", 2.0, 2.0),
        (None, 900.0, 900.0),
        ("soon", 900.0, 900.0),
        ("-1", 900.0, 900.0),
        ("nan", 900.0, 900.0),
        ("1e3", 900.0, 900.0),
        ("9" * 400, 900.0, 900.0),
    ],
)
async def test_announced_heartbeat_interval_shortens_idle_timeout(runs, promised, silence_s, waited_s):
    seen = []

    def answer(request):
        seen.append(request)
        headers = {} if promised is None else {"Triplewire-Sign-Of-Life": promised}
        return httpx.Response(200, headers=headers, stream=Pieces(b"a"))

    call = dataclasses.replace(CALL, response_timeout_s=5.0)
    await runs(steps(call), httpx.MockTransport(answer), StreamSettings(silence_s=silence_s))
    assert seen[0].extensions["timeout"]["read"] == waited_s


def test_close_interrupts_waiting_for_response_headers():
    """Some servers delay the head until they have an event."""
    with FakeTracker({"r1": "http://r"}) as server:
        for before in (0, 1):
            driver = ConsumerHttpDriver(StreamSettings())

            def flow(before=before):
                for _ in range(before):
                    server.speaks.set()
                    yield HttpRequestAction("GET", server.url, is_response_streamed=True)
                server.speaks.clear()
                yield HttpRequestAction("GET", server.url, is_response_streamed=True)
                yield ("more",)

            ended, asked = [], len(server.asked)
            thread = threading.Thread(target=lambda: ended.extend(driver.iter_event_batches(flow())))  # noqa: B023
            thread.start()
            deadline = time.monotonic() + 30
            while len(server.asked) <= asked + before:
                assert time.monotonic() < deadline
                time.sleep(0.005)
            driver.close()
            thread.join(30)
            server.speaks.set()
            assert not thread.is_alive()
            assert ended == []


@pytest.mark.parametrize("step", ["read", "wait"])
def test_close_from_another_thread_interrupts_a_blocked_read_or_sleep(stream, step):
    driver = ConsumerHttpDriver(StreamSettings())

    def flow():
        reply = yield HttpRequestAction("GET", f"{stream.url}/stream", is_response_streamed=True)
        yield ReadResponseChunkAction(reply) if step == "read" else SleepAction(60)
        yield ("more",)

    ended = []
    thread = threading.Thread(target=lambda: ended.extend(driver.iter_event_batches(flow())))
    thread.start()
    stream.until(lambda: stream.followers)
    time.sleep(0.05)
    driver.close()
    thread.join(30)

    assert not thread.is_alive()
    assert ended == []
