import gzip
import json

import pytest
from hypothesis import given
from hypothesis import strategies as st

from triplewire.broker.config import StreamConfig
from triplewire.broker.errors import BrokerRefused
from triplewire.broker.wire.event_json import decode_json_events
from triplewire.broker.wire.items import PUBLISHED_EVENT_SIZE_LIMITS, encode_event
from triplewire.clients.protocol.flows import ConnectionDropped, HttpReply, SleepAction
from triplewire.clients.streams import Item, StreamSettings
from triplewire.clients.streams.continuous import MAX_UNACKNOWLEDGED_EVENTS
from triplewire.clients.streams.publisher import PublishRequestFlows, split_into_batches
from triplewire.gates.stream.replay.evicted import MIN_REMEMBERED_EVENTS

URL = "http://h/events/publish"


def flow(*items, settings=None, as_json=False, compressed=False):
    flows = PublishRequestFlows(settings or StreamSettings(), None, sends_json=as_json, uses_gzip=compressed)
    return flows.publish(URL, items)


def test_publish_request_body_is_the_encoded_events_concatenated_without_compression(item):
    call = next(flow(item(1), item(2)))

    assert (call.method, call.url, call.headers["content-type"]) == ("POST", URL, "application/ztreamy-event")
    assert call.body == encode_event(item(1)) + encode_event(item(2))
    assert "content-encoding" not in call.headers


def test_as_json_sends_a_json_array(item):
    call = next(flow(item(1), as_json=True))

    assert call.headers["content-type"] == "application/json"
    assert [each["Event-Id"] for each in json.loads(call.body)] == ["e1"]


def test_json_requests_stay_within_the_token_limit_of_the_server():
    events = [Item(f"e{number}", "us", "application/json", json.dumps([0] * 200).encode()) for number in range(300)]
    sending = flow(*events, as_json=True)
    received = decode_json_events(next(sending).body, PUBLISHED_EVENT_SIZE_LIMITS)
    received += decode_json_events(sending.send(HttpReply(200)).body, PUBLISHED_EVENT_SIZE_LIMITS)

    assert [event.event_id for event in received] == [event.event_id for event in events]


def test_default_request_is_well_below_what_a_default_server_remembers():
    assert StreamSettings().post_items <= MIN_REMEMBERED_EVENTS
    assert StreamConfig().max_history_events / 2 >= MAX_UNACKNOWLEDGED_EVENTS
    assert StreamSettings().post_bytes <= StreamConfig().history_bytes / 2


def test_compressed_option_sends_gzip(item):
    call = next(flow(item(1), compressed=True))

    assert call.headers["content-encoding"] == "gzip"
    assert gzip.decompress(call.body) == encode_event(item(1))


def test_publishing_no_events_sends_no_request():
    with pytest.raises(StopIteration):
        next(flow())


def test_400_response_to_one_batch_raises_instead_of_sending_the_remaining_batches(item):
    sending = flow(item(1), item(2), item(3), settings=StreamSettings(post_items=1))
    next(sending)
    assert sending.send(HttpReply(200)).body == encode_event(item(2))
    with pytest.raises(BrokerRefused):
        sending.send(HttpReply(400))


def test_request_is_repeated_after_lost_response(item):
    sending = flow(item(1))
    call = next(sending)
    assert sending.throw(ConnectionDropped("broken")).body == call.body
    with pytest.raises(StopIteration):
        sending.send(HttpReply(200))


def test_publisher_waits_for_retry_after(item):
    sending = flow(item(1))
    next(sending)
    assert sending.send(HttpReply(503, {"retry-after": "2"})) == SleepAction(2)


@given(st.lists(st.binary(max_size=60), max_size=20), st.integers(1, 5), st.integers(1, 400))
def test_batches_keep_order_and_respect_limits(bodies, most_items, most_bytes):
    items = [Item(str(number), "s", "a/b", body) for number, body in enumerate(bodies)]
    created = list(split_into_batches(items, most_items, most_bytes))

    assert [item for batch in created for item in batch] == items
    for batch in created:
        assert 1 <= len(batch) <= most_items
        assert len(batch) == 1 or sum(len(encode_event(item)) for item in batch) <= most_bytes
