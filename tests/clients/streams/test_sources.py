import pytest

from triplewire.broker.wire.event_reader import EventReader
from triplewire.broker.wire.items import PUBLISHED_EVENT_SIZE_LIMITS, ItemError, encode_event
from triplewire.clients.commands.streams.publish import EventPerLineReader, WholeInputEventReader


def bodies(source, *pieces):
    items = [item for piece in pieces for item in source.feed(piece)]
    return [item.body for item in [*items, *source.finish()]]


def test_event_reader_returns_complete_events_from_input_fed_byte_by_byte(item):
    wire = encode_event(item(1)) + encode_event(item(2))
    source = EventReader()

    assert [each for byte in wire for each in source.feed(bytes([byte]))] == [item(1), item(2)]
    assert source.finish() == []


def test_truncated_event_fails_at_end_of_input(item):
    source = EventReader()
    assert source.feed(encode_event(item(1))[:-1]) == []
    with pytest.raises(ItemError, match="missing"):
        source.finish()


def test_whole_input_becomes_one_event_with_given_headers():
    source = WholeInputEventReader("s", "text/turtle", event_type="T", application_id="a")
    assert source.feed(b"<a> ") == []
    source.feed(b"<b> <c> .\n")
    (created,) = source.finish()

    assert created.body == b"<a> <b> <c> .\n"
    assert (created.source_id, created.syntax, created.event_type, created.application_id) == (
        "s",
        "text/turtle",
        "T",
        "a",
    )


@pytest.mark.parametrize(
    "pieces",
    [(b"one\ntwo\r\n\nthree",), (b"o", b"ne\nt", b"wo\r", b"\n\n", b"thr", b"ee"), (b"one\ntwo\nthree\n",)],
)
def test_each_non_empty_line_becomes_an_event(pieces):
    assert bodies(EventPerLineReader("s", "text/plain"), *pieces) == [b"one", b"two", b"three"]


def test_line_is_emitted_as_soon_as_it_ends():
    assert [item.body for item in EventPerLineReader("s", "text/plain").feed(b"one\ntw")] == [b"one"]


@pytest.mark.parametrize("kind", [EventPerLineReader, WholeInputEventReader])
def test_input_beyond_body_limit_is_rejected(kind):
    source = kind("s", "text/plain")
    for _ in range(PUBLISHED_EVENT_SIZE_LIMITS.max_body_bytes // 1_000_000):
        source.feed(bytes(1_000_000))
    with pytest.raises(ItemError, match="longer than"):
        source.feed(bytes(1_000_000))


@pytest.mark.parametrize("kind", [EventPerLineReader, WholeInputEventReader])
def test_invalid_headers_are_rejected_before_reading_input(kind):
    with pytest.raises(ItemError, match="Syntax"):
        kind("s", "turtle")
