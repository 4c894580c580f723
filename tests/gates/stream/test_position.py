"""Tests that a consumer that disconnects before its first event can resume without loss."""

from __future__ import annotations

import threading
from urllib.parse import unquote

import httpx
import pytest
from support.lone_stream import LoneStream
from support.waiting import wait_until

from triplewire.clients.streams import Item, StreamConsumer, StreamPublisher


@pytest.fixture(scope="module")
def stream():
    with LoneStream() as running:
        yield running


def publish(stream, *names):
    with StreamPublisher(stream.url) as publisher:
        for name in names:
            publisher.publish(Item(name, "source", "text/plain", b"x"))


def connect_briefly(stream, access="stream", accept="application/x-ldjson"):
    """Connect and disconnect, and return the position header and the first server-sent event, if any."""
    with httpx.stream(
        "GET", f"{stream.url}/{access}", headers={"Accept": accept, "Accept-Encoding": "identity"}, timeout=30
    ) as response:
        first = next(response.iter_raw()) if accept == "text/event-stream" else b""
        return response.headers["Triplewire-Position"], first.decode()


def poll_ids_after(stream, seen, **headers):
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
def test_resuming_from_the_position_response_header_loses_and_repeats_no_events(stream, access, before):
    names = [f"{access} {name}" for name in before]
    publish(stream, *names)
    position, _ = connect_briefly(stream, access)
    publish(stream, f"gap {access} {len(before)}")
    assert poll_ids_after(stream, unquote(position))[-1:] == [f"gap {access} {len(before)}"]
    if before:
        assert len(poll_ids_after(stream, unquote(position))) == 1, "nothing comes twice"


def test_sse_response_starts_with_an_empty_event_whose_id_can_be_used_to_resume(stream):
    publish(stream, "known")
    _, first = connect_briefly(stream, accept="text/event-stream")
    assert first.startswith("id: alive:")
    assert first.endswith(":known\n\n")
    publish(stream, "for the browser")
    seen = first.removeprefix("id: ").strip()
    assert poll_ids_after(stream, "", **{"Last-Event-ID": seen}) == ["for the browser"]


def test_long_poll_without_events_returns_a_position_header_to_resume_from(stream):
    publish(stream, "polled before")
    answer = httpx.get(f"{stream.url}/long-polling?non-blocking=1", timeout=30)
    publish(stream, "between two polls")
    assert poll_ids_after(stream, unquote(answer.headers["Triplewire-Position"])) == ["between two polls"]


def test_client_closed_before_its_first_event_resumes_from_its_state_file_without_loss(stream, tmp_path):
    publish(stream, "long ago")
    state = tmp_path / "seen"
    with StreamConsumer(stream.url, state=state) as first:
        thread = threading.Thread(target=list, args=(first,))
        thread.start()
        wait_until(lambda: first.last_seen is not None)
    thread.join()
    publish(stream, "in the gap")
    with StreamConsumer(stream.url, state=state) as second:
        assert next(iter(second)).event_id == "in the gap"
