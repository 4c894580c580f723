import pytest

from triplewire.broker.errors import BrokerRefused, ConnectionLost
from triplewire.clients.streams import AsyncStreamPublisher, StreamPublisher


@pytest.mark.parametrize("options", [{}, {"as_json": True}, {"compressed": True}])
def test_published_events_reach_server_in_every_format(stream, quick, item, options):
    with StreamPublisher(stream.url, settings=quick, **options) as publisher:
        publisher.publish(item(1))
        publisher.publish(item(2), item(3))

    assert stream.posts == [[item(1)], [item(2), item(3)]]
    assert {target for _, target, _ in stream.requests} == {"/events/publish"}


async def test_async_publisher_sends_events_with_token(stream, quick, item):
    async with AsyncStreamPublisher(stream.url, settings=quick, authorization=lambda: "t") as publisher:
        await publisher.publish(item(1), item(2))

    assert stream.posts == [[item(1), item(2)]]
    assert stream.requests[0][2]["authorization"] == "Bearer t"


def test_lost_response_is_retried_without_duplicating_event(stream, quick, item):
    stream.cuts_posts = 1
    with StreamPublisher(stream.url, settings=quick) as publisher:
        publisher.publish(item(1))

    assert stream.posts == [[item(1)], [item(1)]]
    assert list(stream.items) == [item(1)]


def test_rejection_raises_broker_refused_with_description(stream, quick, item):
    stream.replies.append((403, {}, b"not you"))
    with (
        StreamPublisher(stream.url, settings=quick) as publisher,
        pytest.raises(BrokerRefused, match="not you"),
    ):
        publisher.publish(item(1))


def test_unreachable_server_raises_connection_lost(item):
    with StreamPublisher("http://127.0.0.1:1/events") as publisher, pytest.raises(ConnectionLost):
        publisher.publish(item(1))
