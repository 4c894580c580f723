import asyncio
import dataclasses
import threading

import pytest
from support.waiting import until

from triplewire.broker.errors import BrokerRefused, ConnectionLost
from triplewire.clients.protocol.authorization import BearerToken
from triplewire.clients.streams import AsyncContinuousPublisher, ContinuousPublisher


def posted(stream):
    return [item for post in stream.posts for item in post]


async def test_events_share_one_post_until_flush(stream, quick, item):
    async with AsyncContinuousPublisher(stream.url, settings=quick) as publisher:
        for number in range(1, 51):
            await publisher.publish(item(number))
        assert publisher.unanswered == 50
        await publisher.flush(30)
        assert publisher.unanswered == 0

    assert stream.posts == [[item(number) for number in range(1, 51)]]
    method, target, headers = stream.requests[0]
    assert (method, target) == ("POST", "/events/publish-cont")
    assert headers["content-type"] == "application/ztreamy-stream"
    assert headers["transfer-encoding"] == "chunked"


async def test_publisher_ends_each_post_request_at_its_event_count_or_time_limit(stream, quick, item):
    settings = dataclasses.replace(quick, post_items=10, post_s=0.05)
    async with AsyncContinuousPublisher(stream.url, settings=settings) as publisher:
        await publisher.publish(*map(item, range(25)))
        async with asyncio.timeout(30):
            while publisher.unanswered:
                await asyncio.sleep(0.005)

    assert [len(post) for post in stream.posts] == [10, 10, 5]
    assert posted(stream) == [item(number) for number in range(25)]


async def test_unacknowledged_post_is_resent_with_same_ids(stream, quick, item):
    stream.cuts_posts = 2
    async with AsyncContinuousPublisher(stream.url, settings=quick) as publisher:
        await publisher.publish(item(1), item(2))
        await publisher.flush(30)

    assert stream.posts == [[item(1), item(2)]] * 3
    assert list(stream.items) == [item(1), item(2)]


async def test_post_is_retried_after_5xx_and_429(stream, quick, item):
    stream.replies.extend([(503, {"Retry-After": "0"}, b""), (500, {}, b""), (429, {}, b"")])
    async with AsyncContinuousPublisher(stream.url, settings=quick) as publisher:
        await publisher.publish(item(1))
        await publisher.flush(30)

    assert posted(stream) == [item(1)]
    assert len(stream.requests) == 4


async def test_403_from_server_is_raised_by_all_later_flush_publish_and_close_calls(stream, quick, item):
    stream.replies.append((403, {}, b"not you"))
    publisher = AsyncContinuousPublisher(stream.url, settings=quick)
    await publisher.publish(item(1))
    for work in (publisher.flush(30), publisher.publish(item(2)), publisher.close()):
        with pytest.raises(BrokerRefused, match="not you"):
            await work


async def test_publisher_resends_events_with_a_new_token_after_401(stream, quick, item):

    class Source:
        def known(self, refused=None):
            return BearerToken("old") if refused is None else None

        async def token_async(self, refused=None):
            assert refused == "old"
            return BearerToken("new")

    stream.replies.append((401, {}, b""))
    async with AsyncContinuousPublisher(stream.url, settings=quick, authorization=Source()) as publisher:
        await publisher.publish(item(1))
        await publisher.flush(30)

    assert [headers["authorization"] for *_, headers in stream.requests] == ["Bearer old", "Bearer new"]
    assert posted(stream) == [item(1)]


async def test_publish_waits_while_queue_is_full(quick, item):
    settings = dataclasses.replace(quick, waiting_items=3)
    publisher = AsyncContinuousPublisher("http://127.0.0.1:1/events", settings=settings)
    with pytest.raises(TimeoutError):
        await asyncio.wait_for(publisher.publish(*map(item, range(20))), 0.1)
    assert publisher.unanswered <= 3 + 3, "the queue plus the failing POST"
    await until(lambda: publisher._last_connection_error)
    with pytest.raises(ConnectionLost, match="in time: can't reach"):
        await publisher.close(0.05)


async def test_events_queued_while_server_is_down_are_delivered_later(stream, quick, item):
    publisher = AsyncContinuousPublisher(stream.url, settings=quick)
    right, publisher._url = publisher._url, "http://127.0.0.1:1/events/publish-cont"
    await publisher.publish(item(1))
    await until(lambda: publisher._last_connection_error)
    publisher._url = right
    await publisher.close()
    assert posted(stream) == [item(1)]


async def test_unused_publisher_closes_without_connecting(stream):
    async with AsyncContinuousPublisher(stream.url) as publisher:
        await publisher.flush(1)
    assert stream.requests == []


def test_blocking_publisher_can_be_shared_by_threads(stream, quick, item):
    with ContinuousPublisher(stream.url, settings=quick) as publisher:
        threads = [threading.Thread(target=publisher.publish, args=[item(number)]) for number in range(8)]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()
        publisher.flush(30)
        assert publisher.unanswered == 0
        publisher.publish(item(8))

    assert sorted(item.event_id for item in posted(stream)) == [f"e{number}" for number in range(9)]


def test_invalid_url_is_rejected_by_constructor():
    with pytest.raises(ValueError, match="stream URL"):
        ContinuousPublisher("http://localhost")
