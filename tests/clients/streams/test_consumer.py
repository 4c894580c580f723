import asyncio
import dataclasses
import random
import threading
import zlib
from itertools import islice

import pytest
from support.waiting import until

from triplewire.broker.errors import BrokerMisbehaved, BrokerRefused, ConnectionLost
from triplewire.clients.streams import AsyncStreamConsumer, StreamConsumer


def numbers(items):
    return [int(item.event_id[1:]) for item in items]


class ThreadedConsumer:
    """A consumer that runs on a thread and collects its events."""

    def __init__(self, stream, settings, **options):
        self.items = []
        self.consumer = StreamConsumer(options.pop("url", stream.url), settings=settings, **options)
        self.thread = threading.Thread(target=self._run)
        self.thread.start()
        stream.until(lambda: stream.followers)

    def _run(self):
        for item in self.consumer:
            self.items.append(item)

    def close(self):
        self.consumer.close()
        self.thread.join(30)
        assert not self.thread.is_alive()


@pytest.fixture
def follow(stream, quick):
    opened = []

    def opens(**options):
        opened.append(ThreadedConsumer(stream, quick, **options))
        return opened[-1]

    yield opens
    for following in opened:
        following.close()


@pytest.mark.parametrize(
    ("access", "coding"),
    [("", "deflate"), ("/compressed", "deflate"), ("/stream", "deflate"), ("/priority", None)],
)
def test_consumer_receives_events_from_compressed_stream_and_priority_endpoints(stream, follow, item, access, coding):
    following = follow(url=stream.url + access)
    stream.publish(item(1))
    stream.until(lambda: following.items)
    stream.publish(item(2), item(3))
    stream.until(lambda: len(following.items) == 3)

    assert following.items == [item(1), item(2), item(3)]
    method, target, headers = stream.requests[0]
    assert (method, target) == ("GET", f"/events{access or '/compressed'}")
    assert headers["accept-encoding"] == "deflate, identity;q=0.5"
    assert "authorization" not in headers


def test_uncompressed_consumer_requests_identity_encoding(stream, follow, item):
    following = follow(compressed=False)
    stream.publish(item(1))
    stream.until(lambda: following.items)

    assert stream.requests[0][1] == "/events/stream"
    assert stream.requests[0][2]["accept-encoding"] == "identity"


@pytest.mark.parametrize("end", ["cut", "end"])
def test_reconnects_neither_lose_nor_duplicate_events(stream, follow, item, end):
    gaps = []
    following = follow(on_gap=gaps.append)
    rng = random.Random(3)
    number = 0
    for _ in range(12):
        for _ in range(rng.randrange(4)):
            number += 1
            stream.publish(item(number))
        getattr(stream, end)()
        number += 1
        stream.publish(item(number))
        stream.until(lambda: stream.followers)
    stream.until(lambda: len(following.items) == number)

    assert numbers(following.items) == list(range(1, number + 1))
    assert gaps == []


def test_first_request_is_retried_after_server_errors(stream, follow, item):
    stream.replies.extend([(503, {"Retry-After": "0"}, b"busy"), (500, {}, b"")])
    following = follow()
    stream.publish(item(1))
    stream.until(lambda: following.items)
    assert len(stream.requests) == 3


def test_client_error_ends_iteration_with_servers_description(stream, quick):
    stream.replies.append((403, {}, b'{"error": "forbidden", "status_code": 403, "error_description": "not you"}'))

    with (
        StreamConsumer(stream.url, settings=quick) as consumer,
        pytest.raises(BrokerRefused, match="not you"),
    ):
        list(consumer)


def test_invalid_stream_data_raises_after_the_preceding_events_are_delivered(stream, quick, item):
    delivered = []
    with StreamConsumer(f"{stream.url}/priority", settings=quick) as consumer:

        def publish():
            stream.until(lambda: stream.followers)
            stream.publish(item(1))
            stream.send(b"\r\n")

        thread = threading.Thread(target=publish)
        thread.start()
        with pytest.raises(BrokerMisbehaved):
            delivered.extend(consumer)
        thread.join()
    assert delivered == [item(1)]
    assert consumer.last_seen == "e1"


def test_unreachable_server_fails_first_connection_immediately():
    with (
        StreamConsumer("http://127.0.0.1:1/events") as consumer,
        pytest.raises(ConnectionLost, match="can't reach"),
    ):
        next(iter(consumer))


def test_token_is_sent_and_replaced_after_401(stream, follow, item):
    tokens = iter(["one", "two", "two"])
    stream.replies.append((401, {}, b""))
    follow(authorization=lambda: next(tokens))

    assert [headers["authorization"] for _, _, headers in stream.requests] == ["Bearer one", "Bearer two"]


def test_new_consumer_resumes_from_state_file(stream, quick, item, tmp_path):
    state = tmp_path / "seen"
    stream.publish(*map(item, range(1, 9)))

    def some(count, *, done=False, **options):
        with StreamConsumer(stream.url, settings=quick, state=state, **options) as consumer:
            delivered = list(islice(consumer, count))
            if done:
                consumer.done()
            return numbers(delivered)

    assert some(3, last_seen="e0") == [1, 2, 3]
    assert some(2, done=True, last_seen="e0") == [3, 4]
    assert some(2) == [5, 6]


def test_event_rejected_by_one_filter_skips_later_filters(stream, follow, item):
    seen = []
    following = follow(
        filters=[lambda item: item.source_id == "s", lambda item: seen.append(item) or item.event_type == "T"]
    )
    from triplewire.clients.streams import Item

    stream.publish(item(1, event_type="T"), item(2), Item("e3", "other", "text/plain"))
    stream.until(lambda: len(seen) == 2)
    stream.until(lambda: following.items)

    assert numbers(following.items) == [1]
    assert numbers(seen) == [1, 2]


def test_ended_stream_calls_on_disconnect_and_then_on_reconnect(stream, follow):
    reported = []
    follow(on_disconnect=reported.append, on_reconnect=lambda: reported.append("back"))
    stream.end()
    stream.until(lambda: len(reported) == 2)

    assert reported == [None, "back"]


async def test_async_consumer_delivers_events_across_reconnects(stream, quick, item):
    delivered = []
    async with AsyncStreamConsumer(stream.url, settings=quick) as consumer:

        async def follow():
            async for each in consumer:
                delivered.append(each)  # noqa: PERF401 - the test reads the list during the iteration

        task = asyncio.create_task(follow())
        for number in range(1, 6):
            await until(lambda: stream.followers)
            stream.publish(item(number))
            stream.cut()
        await until(lambda: len(delivered) == 5)
        assert consumer.last_seen == "e5"
    await task
    assert numbers(delivered) == [1, 2, 3, 4, 5]


@pytest.mark.parametrize("there", [True, False])
async def test_close_ends_iteration_in_another_task(stream, quick, there):
    consumer = AsyncStreamConsumer(
        stream.url, settings=dataclasses.replace(quick, backoff_longest_s=60, backoff_first_s=50)
    )

    async def follow():
        return [each async for each in consumer]

    task = asyncio.create_task(follow())
    await until(lambda: stream.followers)
    if not there:
        stream.cut()
        await asyncio.sleep(0.05)
    await consumer.close()
    async with asyncio.timeout(30):
        assert await task == []


async def test_requesting_next_batch_marks_previous_batch_processed(stream, quick, item):
    stream.publish(item(1), item(2))
    async with AsyncStreamConsumer(stream.url, settings=quick, last_seen="none") as consumer:
        batches = consumer.batches()
        assert await anext(batches) == (item(1), item(2))
        assert consumer.last_seen == "none"
        waiting = asyncio.create_task(anext(batches))
        await until(lambda: consumer.last_seen == "e2")
        stream.publish(item(3))
        assert await waiting == (item(3),)


def test_invalid_url_is_rejected_by_constructor():
    with pytest.raises(ValueError, match="stream URL"):
        StreamConsumer("http://localhost:8001")


def test_consumer_decodes_events_when_server_switches_deflate_compressor_mid_stream(stream, follow, item):
    """The server moves consumers between compression groups."""
    from triplewire.broker.wire.items import encode_event

    following = follow()
    stream.publish(item(1))
    other = zlib.compressobj(wbits=-15)
    block = other.compress(encode_event(item(2))) + other.flush(zlib.Z_SYNC_FLUSH)
    for each in stream._followers:
        each.connection.sendall(b"%x\r\n%b\r\n" % (len(block), block))
    stream.until(lambda: len(following.items) == 2)
    assert numbers(following.items) == [1, 2]
