"""Where a consumer begins that has had nothing yet: what comes while it is away is not lost."""

from __future__ import annotations

import threading
from urllib.parse import unquote

import httpx
import pytest
from support.faults import until
from support.lone_stream import LoneStream

from triplewire.clients.streams import Item, StreamConsumer, StreamPublisher


@pytest.fixture(scope="module")
def stream():
    with LoneStream() as running:
        yield running


def publish(stream, *names):
    with StreamPublisher(stream.url) as publisher:
        for name in names:
            publisher.publish(Item(name, "source", "text/plain", b"x"))


def opened(stream, access="stream", accept="application/x-ldjson"):
    """The head of a response, and its first bytes where there are some at once; then the connection is cut."""
    with httpx.stream(
        "GET", f"{stream.url}/{access}", headers={"Accept": accept, "Accept-Encoding": "identity"}, timeout=30
    ) as response:
        first = next(response.iter_raw()) if accept == "text/event-stream" else b""
        return response.headers["Triplewire-Position"], first.decode()


def came_after(stream, seen, **headers):
    params = {} if headers else {"last-seen": seen}
    answer = httpx.get(
        f"{stream.url}/long-polling",
        params=params,
        headers={"Accept": "application/json", **headers},
        timeout=30,
    )
    return [item["Event-Id"] for item in answer.json()]


@pytest.mark.parametrize("access", ["stream", "priority", "compressed"])
@pytest.mark.parametrize("before", [(), ("ä/1 %41?",)])
def test_nothing_is_lost_between_two_connections(stream, access, before):
    """Whether something was published before the first one or not."""
    names = [f"{access} {name}" for name in before]
    publish(stream, *names)
    position, _ = opened(stream, access)
    publish(stream, f"gap {access} {len(before)}")
    assert came_after(stream, unquote(position))[-1:] == [f"gap {access} {len(before)}"]
    if before:
        assert len(came_after(stream, unquote(position))) == 1, "nothing comes twice"


def test_a_browser_has_it_without_reading_headers(stream):
    """An event without data sets the id that an EventSource comes back with."""
    publish(stream, "known")
    _, first = opened(stream, accept="text/event-stream")
    assert first.startswith("id: alive:")
    assert first.endswith(":known\n\n")
    publish(stream, "for the browser")
    seen = first.removeprefix("id: ").strip()
    assert came_after(stream, "", **{"Last-Event-ID": seen}) == ["for the browser"]


def test_an_empty_poll_says_where_the_next_one_begins(stream):
    """A proxy may end it, and the client asks again."""
    publish(stream, "polled before")
    answer = httpx.get(f"{stream.url}/long-polling?non-blocking=1", timeout=30)
    publish(stream, "between two polls")
    assert came_after(stream, unquote(answer.headers["Triplewire-Position"])) == ["between two polls"]


def test_our_consumer_goes_on_there(stream, tmp_path):
    """Also in another process, by its state: the first one ended before anything came."""
    publish(stream, "long ago")
    state = tmp_path / "seen"
    with StreamConsumer(stream.url, state=state) as first:
        thread = threading.Thread(target=list, args=(first,))
        thread.start()
        until(lambda: first.last_seen is not None)
    thread.join()
    publish(stream, "in the gap")
    with StreamConsumer(stream.url, state=state) as second:
        assert next(iter(second)).event_id == "in the gap"
