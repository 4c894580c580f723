from hypothesis import given
from hypothesis import strategies as st

from triplewire.clients.streams.continuous import SendBuffer
from triplewire.clients.streams.settings import StreamSettings


def send_buffer(**settings):
    return SendBuffer(StreamSettings(**settings))


def test_queued_events_enter_post_once_and_in_order():
    buffer = send_buffer()
    buffer.put(b"a")
    buffer.put(b"b")

    assert buffer.take() == b"ab"
    buffer.put(b"c")
    assert buffer.take() == b"c"
    assert buffer.take() == b""
    assert buffer.again() == b"abc"


def test_acknowledgment_drops_posted_events_but_not_queued_ones():
    buffer = send_buffer(post_items=1)
    buffer.put(b"a")
    buffer.put(b"b")
    assert buffer.take() == b"a"
    assert buffer.is_full
    assert buffer.take() == b""

    buffer.answered()
    assert (buffer.published, buffer.taken, buffer.is_idle, buffer.is_full) == (2, 1, False, False)
    assert buffer.take() == b"b"
    buffer.answered()
    assert buffer.is_idle


def test_flush_is_ready_when_all_its_events_are_in_the_post():
    buffer = send_buffer()
    buffer.put(b"a")
    buffer.wanted = buffer.published
    assert not buffer.is_asked
    buffer.take()
    assert buffer.is_asked
    buffer.answered()
    assert not buffer.is_asked


def test_queue_limit_does_not_count_posted_events():
    buffer = send_buffer(waiting_items=2)
    buffer.put(b"a")
    assert not buffer.is_crowded
    buffer.put(b"b")
    assert buffer.is_crowded
    assert not buffer.is_hungry
    buffer.take()
    assert buffer.is_hungry
    assert not buffer.is_crowded


def test_oversized_event_is_posted_alone():
    buffer = send_buffer(post_bytes=3)
    for wire in (b"aaaaa", b"b"):
        buffer.put(wire)

    assert buffer.take() == b"aaaaa"
    assert buffer.is_full


@given(st.lists(st.sampled_from(["put", "take", "answered"]), max_size=60), st.integers(1, 4))
def test_any_operation_sequence_sends_each_event_once(steps, most):
    buffer, sent = send_buffer(post_items=most), b""
    for number, step in enumerate(steps):
        if step == "put":
            buffer.put(bytes([number]))
        elif step == "take":
            sent += buffer.take()
        else:
            buffer.answered()
    while not buffer.is_idle:
        sent += buffer.take()
        buffer.answered()

    assert sent == bytes(number for number, step in enumerate(steps) if step == "put")
