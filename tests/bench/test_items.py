"""Events per second that one process builds, encodes and parses."""

from __future__ import annotations

import time

import pytest

from triplewire.broker.wire.event_json import JsonLinesReader, encode_events_as_json_lines
from triplewire.broker.wire.event_reader import EventReader
from triplewire.broker.wire.items import Item, encode_event

ITEMS = 20_000
ROUNDS = 5
CHUNK_BYTES = 65_536  # the size of a socket read
TURTLE = b"<http://example.org/o/1> <http://www.w3.org/ns/sosa/hasSimpleResult> 21.5 .\n"
SIZES = {
    "small": lambda number: Item(
        f"{number:036}", "src-1", "text/turtle", b"<a> <b> <c> .", timestamp="2026-01-01T00:00:00.000Z"
    ),
    "every header": lambda number: Item(
        f"{number:036}",
        "src-1",
        "text/turtle",
        b"<a> <b> <c> .",
        application_id="app",
        aggregator_ids=("f2bf3339-0000-0000-0000-000000000000",),
        event_type="T",
        timestamp="2026-01-01T00:00:00.000Z",
        headers=(("X-Foo", "bar:baz"),),
    ),
    "880 bytes": lambda number: Item(f"{number:036}", "src-1", "text/turtle", (TURTLE * 12)[:880]),
}


def time_best_round(work):
    """Return the shortest time of several rounds, and the last round's result."""
    seconds = []
    for _ in range(ROUNDS):
        started = time.perf_counter()
        result = work()
        seconds.append(time.perf_counter() - started)
    return min(seconds), result


def read(reader, data):
    """Parse all events from `data`, fed in chunks."""
    result = []
    for offset in range(0, len(data), CHUNK_BYTES):
        result += reader.feed(data[offset : offset + CHUNK_BYTES])
    return result + reader.finish()


@pytest.mark.parametrize("size", SIZES)
def test_reports_events_built_encoded_and_parsed_per_second(size):
    items = [SIZES[size](number) for number in range(ITEMS)]
    making, again = time_best_round(lambda: [SIZES[size](number) for number in range(ITEMS)])
    assert again == items
    seconds = time.perf_counter()
    wire = b"".join(map(encode_event, items))
    writing = time.perf_counter() - seconds
    lines_seconds, lines = time_best_round(lambda: encode_events_as_json_lines(items))
    reading, result = time_best_round(lambda: read(EventReader(), wire))
    assert result == items
    reading_lines, result = time_best_round(lambda: read(JsonLinesReader(), lines))
    assert result == items
    print(f"\n{size} ({len(wire) // ITEMS} bytes), items/s:")
    for name, took in {
        "made": making,
        "written": writing,
        "read": reading,
        "written as lines of JSON": lines_seconds,
        "read from lines of JSON": reading_lines,
    }.items():
        print(f"  {name:25} {ITEMS / took:10,.0f}")
