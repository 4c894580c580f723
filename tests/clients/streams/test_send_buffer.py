from hypothesis import given
from hypothesis import strategies as st

from triplewire.clients.streams.continuous import MAX_UNACKNOWLEDGED_EVENTS, UnacknowledgedEventBuffer
from triplewire.clients.streams.settings import StreamSettings


def send_buffer(**settings):
    return UnacknowledgedEventBuffer(StreamSettings(**settings))


def test_queued_events_are_added_to_the_request_body_once_and_in_order():
    buffer = send_buffer()
    buffer.enqueue(b"a")
    buffer.enqueue(b"b")

    assert buffer.move_queued_events_to_post() == b"ab"
    buffer.enqueue(b"c")
    assert buffer.move_queued_events_to_post() == b"c"
    assert buffer.move_queued_events_to_post() == b""
    assert buffer.current_post_body() == b"abc"


def test_acknowledgment_drops_posted_events_but_not_queued_ones():
    buffer = send_buffer(post_items=1)
    buffer.enqueue(b"a")
    buffer.enqueue(b"b")
    assert buffer.move_queued_events_to_post() == b"a"
    assert buffer.is_current_post_full
    assert buffer.move_queued_events_to_post() == b""

    buffer.acknowledge_post()
    assert (
        buffer.published_event_count,
        buffer.acknowledged_event_count,
        buffer.is_fully_acknowledged,
        buffer.is_current_post_full,
    ) == (
        2,
        1,
        False,
        False,
    )
    assert buffer.move_queued_events_to_post() == b"b"
    buffer.acknowledge_post()
    assert buffer.is_fully_acknowledged


def test_buffer_reports_flush_as_sent_once_its_events_are_in_the_unacknowledged_request():
    buffer = send_buffer()
    buffer.enqueue(b"a")
    buffer.flush_until_event_count = buffer.published_event_count
    assert not buffer.has_posted_all_events_to_flush
    buffer.move_queued_events_to_post()
    assert buffer.has_posted_all_events_to_flush
    buffer.acknowledge_post()
    assert not buffer.has_posted_all_events_to_flush


def test_queue_limit_does_not_count_posted_events():
    buffer = send_buffer(waiting_items=2)
    buffer.enqueue(b"a")
    assert not buffer.is_queue_full
    buffer.enqueue(b"b")
    assert buffer.is_queue_full
    assert not buffer.is_queue_empty
    buffer.move_queued_events_to_post()
    assert buffer.is_queue_empty
    assert not buffer.is_queue_full


def test_event_larger_than_the_request_size_limit_is_sent_in_a_request_of_its_own():
    buffer = send_buffer(post_bytes=3)
    for wire in (b"aaaaa", b"b"):
        buffer.enqueue(wire)

    assert buffer.move_queued_events_to_post() == b"aaaaa"
    assert buffer.is_current_post_full


@given(st.lists(st.sampled_from(["put", "take", "answered"]), max_size=60), st.integers(1, 4))
def test_any_operation_sequence_sends_each_event_once(steps, most):
    buffer, sent = send_buffer(post_items=most), b""
    for number, step in enumerate(steps):
        if step == "put":
            buffer.enqueue(bytes([number]))
        elif step == "take":
            sent += buffer.move_queued_events_to_post()
        else:
            buffer.acknowledge_post()
    while not buffer.is_fully_acknowledged:
        sent += buffer.move_queued_events_to_post()
        buffer.acknowledge_post()

    assert sent == bytes(number for number, step in enumerate(steps) if step == "put")


def test_request_has_few_enough_events_for_a_server_to_recognize_them_all():
    buffer = send_buffer()
    for _ in range(2 * MAX_UNACKNOWLEDGED_EVENTS):
        buffer.enqueue(b"a")

    assert len(buffer.move_queued_events_to_post()) == MAX_UNACKNOWLEDGED_EVENTS
