"""Tests of how a persistent stream catches up after downtime, with fake neighbors."""

from __future__ import annotations

import asyncio
import time

import pytest
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from hypothesis import given, settings
from hypothesis import strategies as st
from support.carriers import FakeCarrier
from support.overlay import RecordingSink, items
from support.simulated_time import simulate_time
from support.streams import open_memory_stream
from support.waiting import until

from triplewire.broker.config.overlay import RelayConfig
from triplewire.gates.relay.chains import checkpoints, gaps
from triplewire.gates.relay.chains.checkpoints import PublisherChainCheckpoints
from triplewire.gates.relay.chains.counts import RelayNodeCounters
from triplewire.gates.relay.chains.delivery import EventDeliveryQueue
from triplewire.gates.relay.chains.forwarding import StreamForwarder
from triplewire.gates.relay.chains.gaps import BatchSlice, LostEventsMarker
from triplewire.gates.relay.protocol.messages import (
    CachedEventRangesMessage,
    EventsUnavailableReply,
    ResendRequest,
    decode_frame,
)
from triplewire.gates.relay.protocol.signed_batches import sign_batch, unpack_events
from triplewire.gates.relay.protocol.tickets import PublisherChainCertificate
from triplewire.gates.relay.replication import ReplicatedStreamFeed

KEY = Ed25519PrivateKey.generate()
CHAIN, OTHER = b"12345678", b"abcdefgh"


def make_batch(first, count=1, chain=CHAIN):
    return sign_batch(chain, first, items(count), KEY)


class FakeNeighbor:
    """A neighbor that answers resend requests from single-event batches.

    `newest` is the last event that it knows of.
    """

    queued_bytes = 0
    rtt_ms = 1.0

    def __init__(self, peer, kept=(), newest=0):
        self.peer_id = peer
        self.sent_messages = []
        self.kept = {each.first_event_number: each for each in kept}
        self.newest = newest
        self.forwarding = None

    def send_control_message(self, message):
        for each in decode_frame(message):
            self.sent_messages.append(each)
            if isinstance(each, ResendRequest):
                asyncio.get_running_loop().call_soon(self._answer, each)

    send_batch = send_control_message

    def _answer(self, want):
        for number in range(want.first_event_number, want.last_event_number + 1):
            if number in self.kept:
                self.forwarding.handle_resent_batch(self.kept[number], self)
        for number in range(want.first_event_number, want.last_event_number + 1):
            if number not in self.kept:
                self.forwarding.handle_events_unavailable(EventsUnavailableReply(want.chain_id, number, number), self)
        if len(self.kept) < want.last_event_number - want.first_event_number + 1:
            oldest = min(self.kept, default=self.newest + 1)
            self.forwarding.handle_cached_ranges(CachedEventRangesMessage({want.chain_id: (oldest, self.newest)}), self)


def requested_ranges(link):
    """Return the ranges that were requested over the link."""
    return [
        (message.first_event_number, message.last_event_number)
        for message in link.sent_messages
        if isinstance(message, ResendRequest)
    ]


class RestartedNode:
    """The forwarder of a node that has restarted with the given checkpoints."""

    def __init__(self, places, *neighbours):
        self.places = places
        self.sink = RecordingSink()
        self.origin = []
        self.links = neighbours
        self.forwarding = StreamForwarder(
            self.sink,
            RelayConfig(gap_tries=1),
            RelayNodeCounters(),
            lambda _, want: self.origin.append((want.chain_id, want.first_event_number, want.last_event_number)),
            lambda _: None,
            lambda: False,
            places,
        )
        self.forwarding.set_delivery_delay_p99(50.0)
        for link in neighbours:
            link.forwarding = self.forwarding
            self.forwarding.add_neighbor(link)

    def certify(self, chain=CHAIN, source="a"):
        now = time.time()
        found = PublisherChainCertificate("news", chain, KEY.public_key(), "me", "o", "ws://x:1/l", now + 100)
        assert self.forwarding.add_publisher_certificate(found, "a.b.c", source)

    def tell(self, oldest, newest, chain=CHAIN, link=0):
        self.forwarding.handle_cached_ranges(CachedEventRangesMessage({chain: (oldest, newest)}), self.links[link])

    async def settled(self):
        """Wait until the catch-up has finished and no gap is open."""
        clock = asyncio.get_running_loop().time
        end = clock() + 30
        # A partial reply restarts the wait for the rest.
        while (
            not self.forwarding._missed_event_recovery._is_finished
            or self.forwarding._sequencer.next_deadline() is not None
        ):
            assert clock() < end
            self.forwarding.run_periodic_work()
            await asyncio.sleep(0.01)
        await asyncio.sleep(0.02)

    def gap_markers(self):
        """Return the gap markers: a range for the default chain, and the chain's name for any other."""
        return [(first, last) if chain == CHAIN.hex() else chain for chain, first, last in self.sink.gaps]


@pytest.fixture(autouse=True)
def _soon(monkeypatch):
    monkeypatch.setattr(checkpoints, "NEIGHBOR_ANNOUNCEMENT_WAIT_S", 0.1)
    monkeypatch.setattr(gaps, "_MIN_WAIT_AFTER_LAST_RETRY_S", 0.2)


@pytest.fixture
def places_of(tmp_path):
    """Provide a factory for the checkpoints of an ended process whose next event in the chain is `following`."""

    def make(following=None, *, chain=CHAIN, ago_s=1.0, there=True):
        clock = [time.time() - ago_s]
        before = PublisherChainCheckpoints(tmp_path / "p", "me", 9, 1000, lambda: clock[0])
        before.mark_caught_up()
        before.write_if_due(has_neighbors=there)
        if following is not None:
            before.set_next_event_number(chain, following)
        before.write()
        return PublisherChainCheckpoints(tmp_path / "p", "me", 9, 1000)

    return make


@pytest.mark.usefixtures("simulated_time")
async def test_restarted_node_fetches_missed_events_from_a_second_neighbor_if_the_first_lacks_them(places_of):
    kept = [make_batch(number) for number in range(1, 9)]
    link, other = FakeNeighbor("a", kept[7:], 8), FakeNeighbor("b", kept, 8)
    back = RestartedNode(places_of(4), link, other)
    back.certify()
    back.tell(8, 8)
    await until(lambda: len(back.sink.ids) == 5)
    assert requested_ranges(link)[0] == (8, 8) and (4, 7) in requested_ranges(other)
    await back.settled()
    assert back.gap_markers() == [] and back.places.get_last_stored_event_number(CHAIN) == 8
    await back.forwarding.close()


@pytest.mark.usefixtures("simulated_time")
async def test_restarted_node_recovers_events_that_a_neighbor_cached_and_reports_the_rest_lost(places_of):
    back = RestartedNode(places_of(4), FakeNeighbor("a", [make_batch(7), make_batch(8)], 8))
    back.certify()
    back.tell(7, 8)
    await until(lambda: len(back.sink.ids) == 2)
    assert back.gap_markers() == [(4, 6)] and back.places.get_last_stored_event_number(CHAIN) == 8
    await back.settled()
    assert back.gap_markers() == [(4, 6)]
    await back.forwarding.close()


@pytest.mark.usefixtures("simulated_time")
async def test_events_reported_as_possibly_lost_are_still_accepted_when_they_arrive_later(places_of):
    back = RestartedNode(places_of(4), FakeNeighbor("a", newest=8))
    back.certify()
    back.tell(9, 8)
    await back.settled()
    assert back.gap_markers() == [(4, 8)] and back.places.get_last_stored_event_number(CHAIN) == 3
    assert {*back.origin} == {(CHAIN, 8, 8)}
    back.forwarding.handle_received_batch(make_batch(4, 5), back.links[0])
    await until(lambda: len(back.sink.ids) == 5)
    assert back.places.get_last_stored_event_number(CHAIN) == 8
    await back.forwarding.close()


@pytest.mark.usefixtures("simulated_time")
async def test_restarted_node_catches_up_on_a_new_publisher_from_its_first_event(places_of):
    back = RestartedNode(places_of(4), FakeNeighbor("a", [make_batch(number, chain=OTHER) for number in (3, 4)], 4))
    back.certify(OTHER)
    back.tell(4, 4, OTHER)
    await until(lambda: len(back.sink.ids) == 2)
    assert back.sink.gaps == [(OTHER.hex(), 1, 2)]
    await back.forwarding.close()


@pytest.mark.usefixtures("simulated_time")
async def test_node_that_missed_nothing_requests_nothing(places_of):
    places = places_of(9)
    places.mark_locally_published(OTHER)
    link = FakeNeighbor("a", newest=8)
    back = RestartedNode(places, link)
    for chain in (CHAIN, OTHER):
        back.certify(chain)
        back.tell(9, 8, chain)
    await back.settled()
    assert (back.gap_markers(), requested_ranges(link), back.origin) == ([], [], [])
    await back.forwarding.close()


@pytest.mark.usefixtures("simulated_time")
async def test_new_stream_starts_after_its_neighbors_newest_event_without_requesting_older_ones(tmp_path):
    places = PublisherChainCheckpoints(tmp_path / "p", "me", 0, 1000)
    link = FakeNeighbor("a", newest=8)
    back = RestartedNode(places, link)
    back.certify()
    back.tell(9, 8)
    await back.settled()
    assert (
        back.gap_markers(),
        requested_ranges(link),
        places.get_last_stored_event_number(CHAIN),
        places.get_last_stored_event_number(OTHER),
    ) == ([], [], 8, 0)
    back.forwarding.handle_received_batch(make_batch(9), link)
    await until(lambda: len(back.sink.ids) == 1)
    await back.forwarding.close()


@pytest.mark.parametrize(("ago_s", "there", "is_known", "expects_gap"), [
    (30, True, True, False),
    (700, True, True, True),  # Chains may have started and been forgotten meanwhile.
    (30, True, False, True),  # The other nodes are new too.
    (700, False, True, False),  # The node never had neighbors.
])  # fmt: skip
@pytest.mark.usefixtures("simulated_time")
async def test_restarted_node_reports_possible_loss_only_if_whole_publishers_may_have_been_missed(
    places_of, ago_s, there, is_known, expects_gap
):
    left_at = time.time() - ago_s
    back = RestartedNode(places_of(9, ago_s=ago_s, there=there), FakeNeighbor("a", newest=8))
    if is_known:
        back.certify()
        back.tell(9, 8)
    await back.settled()
    assert back.gap_markers() == (["*"] if expects_gap else [])
    if expects_gap:
        ((_, first, last),) = back.sink.gaps
        assert left_at - 1 <= first <= time.time() - ago_s + 1
        assert left_at + ago_s - 1 <= last <= time.time() + 1
    await back.forwarding.close()


@pytest.mark.usefixtures("simulated_time")
async def test_node_with_a_damaged_checkpoint_file_refetches_all_events_and_reports_possible_loss(tmp_path):
    (tmp_path / "p").write_bytes(b"TWSp")
    back = RestartedNode(
        PublisherChainCheckpoints(tmp_path / "p", "me", 9, 1000),
        FakeNeighbor("a", [make_batch(1), make_batch(2)], 2),
    )
    back.certify()
    back.tell(1, 2)
    await back.settled()
    assert len(back.sink.ids) == 2 and back.gap_markers() == ["*"]
    await back.forwarding.close()


@pytest.mark.usefixtures("simulated_time")
async def test_loss_notices_after_a_restart_are_capped_at_100_publishers_plus_one_summary(places_of):
    back = RestartedNode(places_of(), FakeNeighbor("a", newest=8))
    for number in range(150):
        chain = number.to_bytes(8, "big")
        back.certify(chain)
        back.tell(9, 8, chain)
    await back.settled()
    assert len(back.sink.gaps) == 101 and back.gap_markers()[-1] == "*"
    await back.forwarding.close()


@pytest.mark.usefixtures("simulated_time")
async def test_reconnected_node_fetches_the_events_that_it_missed_while_disconnected(places_of):
    back = RestartedNode(
        places_of(1), FakeNeighbor("a", newest=0), FakeNeighbor("b", [make_batch(2), make_batch(3)], 3)
    )
    back.certify()
    back.forwarding.handle_received_batch(make_batch(1), back.links[0])
    await back.settled()
    for link in back.links:
        back.forwarding.remove_neighbor(link.peer_id)
    back.forwarding.run_periodic_work()
    back.forwarding.add_neighbor(back.links[1])
    back.tell(2, 3, link=1)
    await until(lambda: len(back.sink.ids) == 3)
    await back.settled()
    assert back.gap_markers() == [] and back.places.get_last_stored_event_number(CHAIN) == 3
    await back.forwarding.close()


@pytest.mark.usefixtures("simulated_time")
async def test_checkpoints_advance_only_after_the_stream_has_stored_the_events(tmp_path):
    carrier, stream = FakeCarrier(), open_memory_stream()
    places = PublisherChainCheckpoints(tmp_path / "p", "me", 0, 1000)
    feed = ReplicatedStreamFeed(stream, carrier, checkpoints=places)
    assert carrier.places == {feed.name: places}
    given = EventDeliveryQueue(
        carrier.sinks[feed.name],
        10,
        lambda _: "",
        lambda: None,
        RelayNodeCounters(),
        places.set_next_event_number,
    )
    given.put(
        [
            BatchSlice(make_batch(1, 3), 1),
            LostEventsMarker(CHAIN, 4, 5),
            LostEventsMarker(CHAIN, 6, 9, is_loss_certain=False),
        ]
    )
    await until(lambda: len(stream.history) == 5 and not len(given))
    assert places.get_last_stored_event_number(CHAIN) == 5
    places.write()
    assert not PublisherChainCheckpoints(tmp_path / "p", "me", 4, 1000).is_file_valid
    assert PublisherChainCheckpoints(tmp_path / "p", "me", 5, 1000).is_file_valid
    stream.close()
    given.put([BatchSlice(make_batch(6), 6)])
    await until(lambda: not len(given))
    assert places.get_last_stored_event_number(CHAIN) == 5
    await given.close()
    await feed.close()


@settings(max_examples=15, deadline=None)
@given(st.data())
def test_every_missed_event_is_delivered_or_reported(tmp_path_factory, data):
    newest = data.draw(st.integers(1, 12))
    had = data.draw(st.integers(0, newest))
    following = data.draw(st.integers(1, had + 1))
    # The oldest are evicted first.
    some = st.sets(st.integers(1, newest)).map(lambda kept: kept and kept | {newest})
    neighbours = [data.draw(some) for _ in range(data.draw(st.integers(1, 3)))]
    heads = [data.draw(st.sampled_from(sorted(kept) or [newest + 1])) for kept in neighbours]
    goes_on = data.draw(st.booleans())

    async def run():
        before = PublisherChainCheckpoints(path, "me", 9, 1000)
        before.mark_caught_up()
        before.set_next_event_number(CHAIN, following)
        before.write()
        parcels = [make_batch(number) for number in range(1, newest + 2)]
        number_of = {item.event_id: each.first_event_number for each in parcels for item in unpack_events(each)}
        links = [
            FakeNeighbor("abc"[at], [parcels[number - 1] for number in kept], newest)
            for at, kept in enumerate(neighbours)
        ]
        back = RestartedNode(PublisherChainCheckpoints(path, "me", 9, 1000), *links)
        back.certify()
        for at, oldest in enumerate(heads):
            back.tell(oldest, newest, link=at)
        if goes_on:
            back.forwarding.handle_received_batch(parcels[newest], links[0])
        await back.settled()
        await asyncio.sleep(0)
        came = [number_of[event_id] for event_id in back.sink.ids]
        reported_missing = {number for _, first, last in back.sink.gaps for number in range(first, last + 1)}
        await back.forwarding.close()
        assert came == sorted({*came})
        assert {*range(1, had + 1), *came} | reported_missing >= {*range(1, newest + 1 + goes_on)}
        assert back.places.get_last_stored_event_number(CHAIN) == max([following - 1, *came])
        if any(neighbours) or goes_on:
            assert {*came} >= {n for kept in neighbours for n in kept if n >= following}

    async def run_in_simulated_time():
        with simulate_time():
            await run()

    path = tmp_path_factory.mktemp("returning") / "p"
    asyncio.run(run_in_simulated_time())
