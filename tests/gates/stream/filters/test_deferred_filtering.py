"""Tests for filtering that takes longer than one iteration of the event loop: replays, and filters that lag."""

from __future__ import annotations

import asyncio
import json
from random import Random
from urllib.parse import quote

import pytest
from support.examples import examples
from support.stepped import BatchRecorder, SteppedLoop, item, stream_of

from triplewire.broker.config import LimitsConfig, StreamGateConfig
from triplewire.broker.wire.event_reader import EventReader
from triplewire.broker.wire.items import CONSUMED_EVENT_SIZE_LIMITS, HEARTBEAT_COMMAND
from triplewire.gates.stream.fanout.fanout import ResponseEncoding, StreamFanout
from triplewire.gates.stream.filters.filtered_feeds import FilteredFeedCache
from triplewire.gates.stream.filters.filters import UrlParameterFilter
from triplewire.gates.stream.formats import ZTREAMY_WIRE_FORMAT
from triplewire.gates.stream.port.resuming import decide_resumption
from triplewire.gates.stream.requests import ReplayParameters

from ..serving import serving

ASK = "ASK { ?s <urn:value> ?v FILTER(?v > 0) }"
ALARM = [("ask", ASK)]


def reading(number, is_alarm):
    return item(f"e{number}", b"<urn:s> <urn:value> %d ." % is_alarm)


class Site:
    """A stream on a stepped loop, on whose clock each evaluation of a filter takes `evaluation_s`."""

    def __init__(self, monkeypatch, evaluation_s, **settings):
        self.loop = SteppedLoop()
        self.stream = stream_of(self.loop, **settings)
        self.cache = FilteredFeedCache(StreamGateConfig(), LimitsConfig(), self.loop.time, self.loop.call_later)
        self.is_alarm_by_id = {}
        self.evaluation_count = 0

        def accepts_event(_, parsed):
            self.loop.now += evaluation_s
            self.evaluation_count += 1
            return self.is_alarm_by_id[parsed.event.event_id]

        monkeypatch.setattr(UrlParameterFilter, "accepts_event", accepts_event)

    def publish(self, alarms):
        events = [reading(number, each) for number, each in enumerate(alarms, len(self.is_alarm_by_id))]
        self.is_alarm_by_id.update(zip((event.event_id for event in events), alarms, strict=True))
        self.stream.accept_events(events, "us")

    def list_alarms(self, after=-1):
        return [name for name, is_alarm in self.is_alarm_by_id.items() if is_alarm and int(name[1:]) > after]


class Consumer(asyncio.Transport):
    """The far end of a connection, which resumes after its last event whenever it connects."""

    def __init__(self, site, last_seen=None, *, is_unbatched=False):
        super().__init__()
        self.site, self.last_seen, self.is_unbatched = site, last_seen, is_unbatched
        self.received = []  # with None for each notice of a gap
        self.connect()

    def connect(self):
        view = self.site.cache.get_feed(self.site.stream, ALARM)
        replay = ReplayParameters(self.last_seen, None)
        self.is_connected, self._reader = True, None
        self.received += [None] if decide_resumption(view, replay).has_gap else []
        self.fanout = StreamFanout(view, StreamGateConfig(), None, sends_events_immediately=self.is_unbatched)
        self.last_seen = self.last_seen or view.history.new_heartbeat_id(self.fanout.last_sent_event_number)
        self.fanout.add_consumer(self, ResponseEncoding(ZTREAMY_WIRE_FORMAT, False, False), replay)

    def write(self, data):
        if self._reader is None:  # the response head
            self._reader = EventReader(CONSUMED_EVENT_SIZE_LIMITS)
            return
        for event in self._reader.feed(data):
            self.last_seen = event.event_id
            if event.command != HEARTBEAT_COMMAND:
                self.received.append(event.event_id)

    def close(self):
        self.is_connected = False
        self.fanout.stop_listening_to_feed()

    def get_write_buffer_size(self):
        return 0

    def set_write_buffer_limits(self, high=None, low=None):
        pass

    def set_protocol(self, protocol):
        pass


def test_replay_is_sent_bit_by_bit_and_completely_however_long_it_takes(monkeypatch):
    site = Site(monkeypatch, 0.01)
    site.publish([True, False] * 300)
    site.loop.settle()
    consumer = Consumer(site, "e99")
    site.loop.advance(1)
    assert 0 < len(consumer.received) < 30, "the filter gets half of the time"
    site.publish([True])
    site.loop.advance(60)
    assert consumer.received == site.list_alarms(after=99)
    assert site.evaluation_count == 501


def test_consumer_without_a_position_makes_the_filter_read_no_past_events(monkeypatch):
    site = Site(monkeypatch, 0.01)
    site.publish([True] * 10)
    site.loop.settle()
    consumer = Consumer(site)
    site.publish([True])
    site.loop.advance(1)
    assert (consumer.received, site.evaluation_count) == (["e10"], 1)


def test_replay_from_the_start_of_a_full_buffer_survives_further_events(monkeypatch):
    site = Site(monkeypatch, 0.01, history_items=100)
    site.publish([True, False] * 100)
    site.loop.settle()
    consumer = Consumer(site, "e99")
    site.publish([False] * 50)
    site.loop.advance(0.1)
    consumer.close()
    consumer.connect()
    site.loop.advance(60)
    assert consumer.received == site.list_alarms(after=99)


def test_slow_filter_falls_behind_without_delaying_others_and_catches_up(monkeypatch):
    site = Site(monkeypatch, 0.1, history_items=100)
    consumer, unfiltered = Consumer(site), BatchRecorder(site.stream, site.loop)
    for _ in range(3):
        site.publish([True, False] * 20)
        site.loop.step()
    assert len(unfiltered.heard) == 120
    assert site.evaluation_count < 20
    site.loop.advance(60)
    assert consumer.received == site.list_alarms()
    site.publish([True])
    site.loop.step()
    assert consumer.received == site.list_alarms()


def test_consumer_of_a_filter_that_cannot_keep_up_is_told_of_the_gap_and_gets_the_rest(monkeypatch):
    site = Site(monkeypatch, 0.1, history_items=20)
    consumer = Consumer(site)
    for _ in range(10):
        site.publish([True] * 10)
        site.loop.step()
    assert not consumer.is_connected
    consumer.connect()
    site.loop.advance(60)
    assert consumer.received[-21:] == [None, *site.list_alarms(after=79)]


def take_random_steps(site, rng):
    """Publish, connect, disconnect and wait. Return the consumers, with the event after which each began."""
    consumers, density = {}, rng.choice([0.05, 0.5, 1])
    for _ in range(40):
        action = rng.random()
        if action < 0.4:
            site.publish([rng.random() < density for _ in range(rng.choice([1, 3, 20]))])
        elif action < 0.5 and site.is_alarm_by_id:
            start = rng.randrange(len(site.is_alarm_by_id))
            consumers[Consumer(site, f"e{start}", is_unbatched=rng.random() < 0.3)] = start
        elif action < 0.55 and site.stream.last_sent_event_number == site.stream.history.last_event_number:
            consumers[Consumer(site)] = None, len(site.is_alarm_by_id) - 1
        elif action < 0.75 and consumers:
            consumer = rng.choice([*consumers])
            consumer.close() if consumer.is_connected else consumer.connect()
        else:
            site.loop.advance(rng.choice([0, 0.01, 0.5, 3, 70]))
    return consumers


@pytest.mark.slow
@pytest.mark.hypothesis
def test_each_consumer_gets_each_match_once_and_in_order_or_is_told_of_a_gap(monkeypatch):
    for seed in range(examples(300)):
        rng = Random(seed)
        history_items = rng.choice([5, 30, 10_000])
        settings = {"history_items": history_items, "window_s": rng.choice([0, 1]), "silence_s": rng.choice([0, 5])}
        site = Site(monkeypatch, rng.choice([0, 0.002, 0.2]), **settings)
        consumers = take_random_steps(site, rng)
        for _ in range(3):
            for consumer in consumers:
                if not consumer.is_connected:
                    consumer.connect()
            site.loop.advance(400)
        for consumer, start in consumers.items():
            assert consumer.is_connected, seed
            check_received(site, consumer.received, start, f"seed {seed}")
            assert history_items < 10_000 or None not in consumer.received, seed


def check_received(site, received, start, message):
    if isinstance(start, tuple):  # A new consumer of a filter that lags also gets the backlog.
        start = min(start[1], int(received[0][1:]) - 1 if received and received[0] else start[1])
    is_after_gap = False
    for name in [*received, "end"]:
        if name is None:
            is_after_gap = True
            continue
        remaining = [*site.list_alarms(after=start), "end"]
        assert is_after_gap or name == remaining[0], message
        is_after_gap = False
        start = int(name[1:]) if name != "end" else start


def serve_filters(**stream):
    return serving(stream, get_filtered_feed=FilteredFeedCache(StreamGateConfig(), LimitsConfig()).get_feed)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("query", "first"),
    [("last-seen=e9", 100), ("past-events-limit=8", 400), ("last-seen=e999&past-events-limit=9", 1000)],
)
@pytest.mark.parametrize("endpoint", ["stream", "long-polling"])
async def test_request_gets_the_past_matches_that_it_asks_for(endpoint, query, first):
    async with serve_filters() as port:
        port.stream.accept_events([reading(n, n % 100 == 0) for n in range(1200)], "us")
        await asyncio.sleep(0)
        expected = [f"e{number}" for number in range(first, 1200, 100)]
        pattern = quote('* * "1"^^<http://www.w3.org/2001/XMLSchema#integer>')
        path = f"/events/{endpoint}?{query}&triple={pattern}"
        if endpoint == "stream":
            assert await (await port.follow(path)).ids(len(expected)) == expected
        else:
            client = await port.request("GET", path, "Accept: application/json")
            assert [event["Event-Id"] for event in json.loads(await client.body())] == expected


@pytest.mark.parametrize(
    "condition", ["vocabulary=urn:alarm", "triple=* <urn:alarm> *", "ask=ASK { ?s <urn:alarm> [] }"]
)
async def test_large_event_is_filtered_like_a_small_one(condition):
    padding = b'<urn:s> <urn:p> "%b" .' % (b"x" * 300_000)
    async with serve_filters() as port:
        consumer = await port.follow(f"/events/stream?{quote(condition, safe='=')}")
        port.stream.accept_events([item("other", padding), item("alarm", padding + b"<urn:s> <urn:alarm> 1 .")], "us")
        assert await consumer.ids(1) == ["alarm"]
