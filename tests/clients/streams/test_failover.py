"""Tests over real sockets that consumers lose no events when relays and trackers fail."""

from __future__ import annotations

import asyncio
import subprocess
import threading
import time
from contextlib import suppress
from dataclasses import replace

import httpx
import pytest
from support.fake_stream import FakeStream
from support.fake_tracker import FakeTracker
from support.lone_stream import LoneStream
from support.requirements import program
from support.waiting import wait_until

from triplewire.broker.errors import BrokerRefused
from triplewire.broker.wire.event_reader import EventReader
from triplewire.broker.wire.items import Item, encode_event
from triplewire.clients.streams import AsyncStreamConsumer, StreamConsumer, StreamPublisher, StreamSettings

QUICK = StreamSettings(backoff_first_s=0.01, backoff_longest_s=0.1, tracker_s=30, retry_after_max_s=0.1)


class FakeOverlay:
    """Two publishers whose events reach all relays, in a different order at neighboring relays."""

    def __init__(self, relays):
        self.relays = list(relays)
        self.published = 0
        self._http = httpx.Client()

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self._http.close()

    def publish(self, rounds=1):
        """Publish one event of each publisher to every relay, `rounds` times."""
        for _ in range(rounds):
            number = self.published
            items = [Item(f"{name}-{number}", name, "text/plain", b"%d" % number) for name in ("left", "right")]
            for place, relay in enumerate(self.relays):
                self._post(relay, items if place % 2 else items[::-1])
            self.published += 1

    def _post(self, relay, items):
        for item in items:
            answer = self._http.post(
                f"{relay.url}/publish",
                content=encode_event(item),
                headers={"Content-Type": "application/ztreamy-event"},
            )
            assert answer.status_code == 200

    def orders(self):
        """Return the event IDs in each relay's history, in that relay's order."""
        results = []
        for relay in self.relays:
            answer = self._http.get(f"{relay.url}/long-polling?last-seen=none")
            results.append([item.event_id for item in EventReader().feed(answer.content)])
        return results


class BackgroundConsumer:
    """A blocking or asyncio consumer on a thread, with the events, gaps and errors that it reported."""

    def __init__(self, kind, *urls, settings=QUICK, **options):
        self.items, self.gaps, self.lost, self.error = [], [], [], None
        self._consumer = StreamConsumer if kind == "blocking" else AsyncStreamConsumer
        self._made = self._consumer(
            *urls, settings=settings, on_gap=self.gaps.append, on_disconnect=self.lost.append, **options
        )
        self._loop = self._stop = None
        self._thread = threading.Thread(target=self._run)
        self._thread.start()

    def _run(self):
        try:
            if self._consumer is StreamConsumer:
                for item in self._made:
                    self.items.append(item)
            else:
                asyncio.run(self._follow())
        except BrokerRefused as error:
            self.error = error

    async def _follow(self):
        self._loop, self._stop = asyncio.get_running_loop(), asyncio.Event()
        following = asyncio.ensure_future(self._each())
        stopping = asyncio.ensure_future(self._stop.wait())
        await asyncio.wait([following, stopping], return_when=asyncio.FIRST_COMPLETED)
        await self._made.close()
        stopping.cancel()
        await following

    async def _each(self):
        async for item in self._made:
            self.items.append(item)

    def close(self):
        if self._consumer is StreamConsumer:
            self._made.close()
        elif self._thread.is_alive():
            wait_until(lambda: self._stop is not None or not self._thread.is_alive())
            with suppress(RuntimeError):  # The loop may have stopped already.
                self._loop.call_soon_threadsafe(self._stop.set)
        self._thread.join(30)
        assert not self._thread.is_alive()

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.close()

    @property
    def ids(self):
        return [item.event_id for item in self.items]

    def numbers_from(self, source):
        """Return the numbers of one publisher's events, in the order of delivery."""
        return [int(item.body) for item in self.items if item.source_id == source]


@pytest.fixture(params=["blocking", "asyncio"])
def kind(request):
    return request.param


@pytest.mark.slow
def test_consumer_loses_no_events_when_relays_are_killed(kind):
    with LoneStream() as one, LoneStream() as two, LoneStream() as three:
        relays = {"one": one, "two": two, "three": three}
        with (
            FakeTracker({name: relay.base for name, relay in relays.items()}) as tracker,
            FakeOverlay(relays.values()) as overlay,
            BackgroundConsumer(kind, tracker.url) as followed,
        ):
            wait_until(lambda: overlay.publish() or followed.items)
            began = int(followed.items[0].body)  # Either publisher can be the first.
            overlay.publish(12)
            wait_until(lambda: len(followed.numbers_from("left")) > 8)
            assert overlay.orders()[0] != overlay.orders()[1]
            one.kill()
            overlay.relays.remove(one)
            overlay.publish(12)
            wait_until(lambda: len(followed.numbers_from("right")) > 20)
            two.kill()
            overlay.relays.remove(two)
            overlay.publish(12)
            last = overlay.published - 1
            wait_until(lambda: {f"left-{last}", f"right-{last}"} <= set(followed.ids))

    for source in ("left", "right"):
        numbers = followed.numbers_from(source)
        # The other publisher's first event may have preceded the connection.
        assert numbers == list(range(numbers[0], last + 1))
        assert numbers[0] in {began, began + 1}
    assert followed.gaps == []
    assert len(followed.lost) == 2
    assert "avoid" not in tracker.asked[0]
    assert {asked["avoid"] for asked in tracker.asked if "avoid" in asked} >= {"one", "two"}


@pytest.mark.slow
def test_switching_to_a_relay_that_lacks_one_received_event_causes_no_loss_or_duplicates(kind):
    with LoneStream() as one, LoneStream() as two:
        with (
            FakeTracker({"one": one.base, "two": two.base}) as tracker,
            FakeOverlay([one, two]) as overlay,
            BackgroundConsumer(kind, tracker.url) as followed,
            StreamPublisher(one.url) as alone,
        ):
            wait_until(lambda: overlay.publish() or followed.items)
            overlay.publish(10)
            alone.publish(Item("alone", "alone", "text/plain", b"1"))
            wait_until(lambda: "alone" in followed.ids)
            one.kill()
            overlay.relays.remove(one)
            overlay.publish(10)
            last = overlay.published - 1
            wait_until(lambda: {f"left-{last}", f"right-{last}"} <= set(followed.ids))

        for source in ("left", "right"):
            numbers = followed.numbers_from(source)
            assert numbers == list(range(numbers[0], last + 1))
        assert followed.gaps == []


def deliver_first_item(stream, followed):
    """Send the event e1 until the consumer has it, even if its first connection attempts time out."""
    item = Item("e1", "s", "text/plain")
    stream.until(lambda: stream.followers)
    stream.publish(item)
    wait_until(lambda: followed.items or stream.send(encode_event(item)))


@pytest.mark.slow
@pytest.mark.parametrize("silence", ["closed", "silent", "busy"])
def test_consumer_reconnects_directly_to_its_previous_relay_if_the_tracker_fails(kind, silence):
    settings = replace(QUICK, tracker_s=0.5) if silence == "silent" else QUICK
    with FakeStream() as stream:
        base = stream.url.removesuffix("/events")
        with (
            FakeTracker({"r1": base}) as tracker,
            BackgroundConsumer(kind, tracker.url, settings=settings) as followed,
        ):
            deliver_first_item(stream, followed)
            if silence == "closed":
                tracker.close()
            elif silence == "silent":
                tracker.speaks.clear()
            else:
                tracker.relays.clear()
            stream.cut()
            stream.publish(Item("e2", "s", "text/plain"), live=False)
            wait_until(lambda: len(followed.items) == 2)
            assert followed.ids == ["e1", "e2"]
            assert "overlap=" in stream.requests[-1][1]


def test_consumer_gets_events_through_the_next_tracker_url_if_earlier_ones_are_down(kind):
    with FakeTracker() as dead, FakeStream() as stream, FakeStream() as second:
        first = FakeTracker({"r1": stream.url.removesuffix("/events")})
        other = FakeTracker({"r2": second.url.removesuffix("/events")})
        dead.close()  # only now, or one of the others could get its port
        with first, other, BackgroundConsumer(kind, dead.url, first.url, other.url) as followed:
            stream.until(lambda: stream.followers)
            for each in (stream, second):
                each.publish(Item("e1", "s", "text/plain"))
            wait_until(lambda: followed.items)
            first.close()
            stream.replies.extend([(503, {}, b"")] * 100)
            stream.cut()
            second.until(lambda: second.followers)
            second.publish(Item("e2", "s", "text/plain"))
            wait_until(lambda: len(followed.items) == 2)
            assert followed.ids == ["e1", "e2"]


@pytest.mark.slow
def test_idle_stream_stays_connected_beyond_the_timeout_for_tracker_responses(kind):
    settings = StreamSettings(backoff_first_s=0.01, backoff_longest_s=0.1, tracker_s=0.3)
    with FakeStream() as stream, FakeTracker({"r1": stream.url.removesuffix("/events")}) as tracker:
        with BackgroundConsumer(kind, tracker.url, settings=settings) as followed:
            deliver_first_item(stream, followed)
            before = len(followed.lost), len(stream.requests)
            time.sleep(1.0)
            stream.publish(Item("e2", "s", "text/plain"))
            wait_until(lambda: "e2" in followed.ids)
        assert (len(followed.lost), len(stream.requests)) == before


def test_relays_are_retried_after_all_failed_once(kind):
    with FakeStream() as one, FakeStream() as two:
        relays = {name: each.url.removesuffix("/events") for name, each in (("r1", one), ("r2", two))}
        for each in (one, two):
            each.replies.append((503, {}, b""))
        with FakeTracker(relays) as tracker, BackgroundConsumer(kind, tracker.url) as followed:
            one.until(lambda: one.followers)
            one.publish(Item("e1", "s", "text/plain"))
            wait_until(lambda: followed.items)
        assert [asked.get("avoid") for asked in tracker.asked] == [None, "r1", "r2", None]


@pytest.mark.slow
@pytest.mark.parametrize("status", [401, 403, 404])
def test_consumer_leaves_refusing_relay_and_fails_if_all_refuse(kind, status):
    with FakeStream() as one, FakeStream() as two:
        relays = {name: each.url.removesuffix("/events") for name, each in (("r1", one), ("r2", two))}
        one.replies.extend([(status, {}, b"")] * 100)
        with FakeTracker(relays) as tracker:
            with BackgroundConsumer(kind, tracker.url, authorization=lambda: "secret") as followed:
                two.until(lambda: two.followers)
                two.publish(Item("e1", "s", "text/plain"))
                wait_until(lambda: followed.items)
            two.replies.extend([(status, {}, b"")] * 100)
            with BackgroundConsumer(kind, tracker.url, authorization=lambda: "secret") as followed:
                wait_until(lambda: followed.error)
            assert followed.error.status == status


def test_endless_or_circular_redirects_fail(kind):
    with FakeTracker() as tracker:
        tracker.replies.extend((307, {"Location": f"/consume/events/stream?n={n}"}) for n in range(20))
        with BackgroundConsumer(kind, tracker.url) as followed:
            wait_until(lambda: followed.error)
        assert followed.error.code == "bad_redirect"
        assert len(tracker.asked) == 6

        tracker.replies.clear()
        tracker.replies.append((308, {"Location": f"{tracker.url}/compressed"}))
        with BackgroundConsumer(kind, tracker.url) as followed:
            wait_until(lambda: followed.error)
        assert "circular" in followed.error.description


def test_token_is_forwarded_only_by_trackers_or_to_trusted_servers(kind):
    with FakeStream() as stream:
        base = stream.url.removesuffix("/events")
        with FakeTracker({"r1": base}) as tracker:
            for url, trusted, expected in (
                (tracker.url, (), "Bearer secret"),
                (f"{tracker.base}/events", (), None),
                (f"{tracker.base}/events", (base,), "Bearer secret"),
            ):
                if url != tracker.url:
                    tracker.replies.append((302, {"Location": f"{stream.url}/compressed"}))
                settings = StreamSettings(trusted_redirects=trusted)
                stream.requests.clear()
                with BackgroundConsumer(kind, url, settings=settings, authorization=lambda: "secret"):
                    stream.until(lambda: stream.requests)
                assert stream.requests[0][2].get("authorization") == expected
                assert tracker.tokens[-1] == "Bearer secret"


def test_curl_redirected_by_tracker_gets_earlier_events_requested_with_overlap_parameter():
    with LoneStream() as one, FakeTracker({"one": one.base}) as tracker, FakeOverlay([one]) as overlay:
        overlay.publish(3)
        url = f"{tracker.url}/long-polling?last-seen=left-2&overlap=60&region=eu"
        value = subprocess.run([program("curl"), "-s", "-L", url], capture_output=True, timeout=30, check=True).stdout
    assert [item.event_id for item in EventReader().feed(value)] == overlay_ids(3)


def overlay_ids(rounds):
    """Return the event IDs in the order of the first relay."""
    return [f"{name}-{number}" for number in range(rounds) for name in ("right", "left")]
