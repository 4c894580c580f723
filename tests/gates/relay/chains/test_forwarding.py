"""Tests of flooding and gap recovery for one stream at one node, with fake links."""

from __future__ import annotations

import asyncio
import time

import pytest
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from support.fake_link import FakeLink
from support.overlay import RecordingSink, items
from support.waiting import until

from triplewire.broker.config.overlay import RelayConfig
from triplewire.broker.errors import ProtocolError
from triplewire.gates.relay.chains import gaps
from triplewire.gates.relay.chains.counts import RelayNodeCounters
from triplewire.gates.relay.chains.forwarding import StreamForwarder
from triplewire.gates.relay.protocol.messages import (
    MAX_CERTIFICATES_PER_REQUEST,
    AnnouncedEventRange,
    CachedEventRangesMessage,
    CertificateMessage,
    EventsUnavailableReply,
    ResendRequest,
    ResentBatch,
    decode_frame,
)
from triplewire.gates.relay.protocol.signed_batches import SignedBatch, sign_batch
from triplewire.gates.relay.protocol.tickets import PublisherChainCertificate

pytestmark = pytest.mark.usefixtures("simulated_time")

KEY = Ed25519PrivateKey.generate()
CHAIN, OTHER = b"12345678", b"abcdefgh"


class ForwarderHarness:
    """A forwarder with fake links and one certified chain. With an empty `source`, the chain is the node's own."""

    def __init__(self, links="abc", *, has_events=False, source="a", **settings):
        self.name = f"node {id(self)}"
        self.counted = RelayNodeCounters()
        self.sink = RecordingSink()
        self.asked_origin = []
        self.forgotten = []
        self.has_tracker = False
        self.forwarding = StreamForwarder(
            self.sink,
            RelayConfig(**settings),
            self.counted,
            lambda certificate, want: self.asked_origin.append(
                (certificate.node_id, want.first_event_number, want.last_event_number)
            ),
            self.forgotten.append,
            lambda: self.has_tracker,
        )
        self.links = [FakeLink(name) for name in links]
        for link in self.links:
            self.forwarding.add_neighbor(link)
        assert self.certify(CHAIN, has_events=has_events, source=source)

    def certify(self, chain, key=KEY, expires=None, source="a", node="origin", **more):
        expires = time.time() + 100 if expires is None else expires
        found = PublisherChainCertificate("news", chain, key.public_key(), "me", node, "ws://x:1/links", expires)
        return self.forwarding.add_publisher_certificate(found, "a.b.c", source, **more)


class InMemoryLink:
    """One end of a link between two harnesses. Messages arrive in the next iteration of the event loop."""

    queued_bytes = 0
    rtt_ms = 1.0

    def __init__(self, peer, there):
        self.peer_id = peer
        self.there = there
        self.back = None
        self.sent_messages = []

    def send_control_message(self, message):
        for decoded in decode_frame(message):
            self.sent_messages.append(decoded)
            asyncio.get_running_loop().call_soon(self._arrive, decoded)

    send_batch = send_control_message

    def _arrive(self, message):
        if self.back.peer_id not in self.there.forwarding:
            return
        there = self.there.forwarding
        match message:
            case SignedBatch():
                there.handle_received_batch(message, self.back)
            case ResentBatch():
                there.handle_resent_batch(message.batch, self.back)
            case CachedEventRangesMessage():
                there.handle_cached_ranges(message, self.back)
            case ResendRequest():
                there.handle_resend_request(message, self.back)
            case EventsUnavailableReply():
                there.handle_events_unavailable(message, self.back)


def connect_nodes(one, other):
    """Make two harnesses share the stream, and return the first one's link."""
    there, here = InMemoryLink(other.name, other), InMemoryLink(one.name, one)
    there.back, here.back = here, there
    one.forwarding.add_neighbor(there)
    other.forwarding.add_neighbor(here)
    return there


@pytest.fixture
async def here():
    found = ForwarderHarness()
    yield found
    await found.forwarding.close()


def make_batch(first, count=1, chain=CHAIN, key=KEY):
    return sign_batch(chain, first, items(count), key)


async def test_batch_is_forwarded_once_to_every_neighbor_but_its_sender(here):
    a, b, c = here.links
    one = make_batch(1, 3)
    here.forwarding.handle_received_batch(one, a)
    here.forwarding.handle_received_batch(one, b)
    assert (a.of(SignedBatch), b.of(SignedBatch), c.of(SignedBatch)) == ([], [one], [one])
    assert (here.counted.duplicates, here.counted.duplicate_items, here.counted.items) == (1, 3, 3)
    await until(lambda: len(here.sink.ids) == 3)
    assert here.sink.publishers == {"me"}


async def test_certificate_is_forwarded_only_when_new_or_renewed(here):
    a, b, _ = here.links
    assert (len(a.of(CertificateMessage)), len(b.of(CertificateMessage))) == (0, 1)
    assert here.certify(CHAIN, expires=time.time() + 50)
    assert len(b.of(CertificateMessage)) == 1
    assert here.certify(CHAIN, expires=time.time() + 500)
    assert len(b.of(CertificateMessage)) == 2


async def test_forged_batch_raises_and_does_not_hide_the_real_one(here):
    forged = make_batch(1, key=Ed25519PrivateKey.generate())
    for give in (here.forwarding.handle_received_batch, here.forwarding.handle_resent_batch):
        with pytest.raises(ProtocolError, match="not signed"):
            give(forged, here.links[0])
    here.forwarding.handle_received_batch(make_batch(1), here.links[1])
    assert here.counted.forged == 2 and here.counted.items == 1


async def test_resent_batch_is_forwarded_only_if_it_is_the_newest(here):
    """Otherwise a neighbor could stop new events by marking them as resent."""
    a, b, c = here.links
    here.forwarding.handle_received_batch(make_batch(1), a)
    here.forwarding.handle_received_batch(make_batch(5), a)
    filling = make_batch(2)
    here.forwarding.handle_resent_batch(filling, a)
    assert filling not in b.sent_messages
    here.forwarding.handle_cached_ranges(CachedEventRangesMessage({CHAIN: (1, 9)}), b)
    news = make_batch(9)
    here.forwarding.handle_resent_batch(news, a)
    assert news not in a.sent_messages and news not in b.sent_messages and news in c.sent_messages


async def test_new_neighbor_receives_the_cached_ranges():
    here = ForwarderHarness(has_events=True, kept_bytes=1_200, backfill_s=0.2)
    here.certify(OTHER, has_events=True)
    here.forwarding.handle_received_batch(make_batch(7, 2), here.links[0])
    late = FakeLink("late")
    here.forwarding.add_neighbor(late)
    assert late.sent_messages == [
        CertificateMessage("a.b.c", has_published_events=True),
        CachedEventRangesMessage({CHAIN: (7, 8)}),
    ]
    await asyncio.sleep(0.25)
    here.forwarding.handle_received_batch(make_batch(9), here.links[0])
    later = FakeLink("later")
    here.forwarding.add_neighbor(later)
    assert later.of(CachedEventRangesMessage) == [CachedEventRangesMessage({CHAIN: (7, 9)}, {CHAIN: 9})]
    here.forwarding.handle_received_batch(make_batch(1, 5, chain=OTHER), here.links[0])
    latest = FakeLink("latest")
    here.forwarding.add_neighbor(latest)
    assert latest.of(CachedEventRangesMessage) == [
        CachedEventRangesMessage({CHAIN: (10, 9)}),
        CachedEventRangesMessage({OTHER: (1, 5)}),
    ]
    await here.forwarding.close()


async def test_new_neighbor_gets_certificates_of_active_publishers_and_must_request_the_rest(here):
    here.certify(OTHER, has_events=True)
    here.certify(b"busy....", has_events=True)
    here.forwarding.handle_received_batch(make_batch(7, chain=b"busy...."), here.links[0])
    here.certify(b"mine....", source="")
    here.forwarding.publish_local_batch(make_batch(1, chain=b"mine...."))
    here.certify(b"ended...", expires=time.time() - 1)
    late = FakeLink("late")
    here.forwarding.add_neighbor(late)
    begun, begins = CertificateMessage("a.b.c", has_published_events=True), CertificateMessage("a.b.c")
    assert late.sent_messages == [
        *(begun, CachedEventRangesMessage({b"mine....": (1, 1)})),
        *(begins, CachedEventRangesMessage({CHAIN: (1, 0)})),
        *(begun, CachedEventRangesMessage({b"busy....": (7, 7)})),
        CachedEventRangesMessage({b"ended...": (1, 0)}),
    ]
    late.sent_messages.clear()
    for chain in (OTHER, CHAIN, b"ended..."):
        here.forwarding.handle_certificate_request(chain, late)
    assert late.sent_messages == [begun, begins, CachedEventRangesMessage({CHAIN: (1, 0)})]
    late.sent_messages.clear()
    here.forwarding.handle_certificate_request(b"busy....", late)
    assert late.sent_messages == [begun, CachedEventRangesMessage({b"busy....": (7, 7)})]
    here.forwarding.handle_certificate_request(CHAIN, stranger := FakeLink("x"))
    here.forwarding.handle_certificate_request(b"mine....", stranger)
    assert stranger.sent_messages == [begun]
    assert here.forwarding.is_certificate_expiring(b"ended...") and not here.forwarding.is_certificate_expiring(CHAIN)


async def test_certificate_requests_are_rate_limited():
    here = ForwarderHarness(link_bytes=100)
    for _ in range(1_000):
        here.forwarding.handle_certificate_request(CHAIN, here.links[1])
    assert 0 < len(here.links[1].of(CertificateMessage)) < 200
    assert here.counted.resent_refused > 800
    await here.forwarding.close()


async def test_new_link_gets_a_bounded_number_of_certificates_despite_ten_thousand_publishers():
    here = ForwarderHarness("a")
    for number in range(9_999):
        chain = number.to_bytes(8, "big")
        here.certify(chain, has_events=bool(number % 2))
        if number % 2:
            here.forwarding._publisher_chains_by_id[chain].newest_event_number = number
    late = FakeLink("late")
    here.forwarding.add_neighbor(late)
    assert len(late.of(CertificateMessage)) == MAX_CERTIFICATES_PER_REQUEST
    assert sum(len(heads.ranges_by_chain_id) for heads in late.of(CachedEventRangesMessage)) == 10_000
    assert late.bytes < 250_000
    await here.forwarding.close()


async def test_forwarded_certificate_says_whether_its_publisher_has_already_sent_events():
    here = ForwarderHarness()
    a, b, c = here.links
    here.certify(OTHER, has_events=True, earlier_claims={b: AnnouncedEventRange(3, 2, 3)})
    assert (a.sent_messages, b.sent_messages) == ([], [CertificateMessage("a.b.c")])
    assert c.sent_messages == [
        CertificateMessage("a.b.c"),
        CertificateMessage("a.b.c", has_published_events=True),
        CachedEventRangesMessage({OTHER: (3, 2)}),
    ]
    here.forwarding.handle_received_batch(make_batch(3, chain=OTHER), b)
    here.forwarding.handle_received_batch(make_batch(3), b)
    await until(lambda: len(here.sink.ids) == 1)
    here.forwarding.handle_received_batch(make_batch(1, 2), c)
    await until(lambda: len(here.sink.ids) == 4)
    assert not here.sink.gaps
    await here.forwarding.close()


async def test_neighbors_announcement_does_not_change_the_range_a_node_offers_of_its_own_events():
    here = ForwarderHarness("a", source="", backfill_s=0.05)
    here.forwarding.add_neighbor(other := FakeLink("b"))
    here.forwarding.handle_cached_ranges(CachedEventRangesMessage({CHAIN: (1, 0)}), other)
    here.forwarding.publish_local_batch(make_batch(1, 3))
    await asyncio.sleep(0.06)
    here.forwarding.publish_local_batch(make_batch(4))
    here.forwarding.add_neighbor(newcomer := FakeLink("c"))
    assert newcomer.of(CachedEventRangesMessage) == [CachedEventRangesMessage({CHAIN: (1, 4)}, {CHAIN: 4})]
    await here.forwarding.close()


async def test_certificate_of_an_idle_publisher_is_not_sent_to_new_neighbors(monkeypatch):
    monkeypatch.setattr("triplewire.gates.relay.chains.forwarding._FIRST_BATCH_EXPECTED_WITHIN_S", 0.1)
    here = ForwarderHarness(has_events=True)
    here.forwarding.handle_cached_ranges(CachedEventRangesMessage({CHAIN: (3, 5)}), here.links[0])
    here.forwarding.add_neighbor(soon := FakeLink("d"))
    assert soon.sent_messages == [
        CertificateMessage("a.b.c", has_published_events=True),
        CachedEventRangesMessage({CHAIN: (3, 2)}),
    ]
    await asyncio.sleep(0.11)
    here.forwarding.add_neighbor(late := FakeLink("e"))
    assert late.sent_messages == [CachedEventRangesMessage({CHAIN: (3, 2)})]
    await here.forwarding.close()


async def test_rejoining_node_at_once_reports_events_that_are_no_longer_cached_as_lost():
    here = ForwarderHarness("a", has_events=True, backfill_s=0.05)
    (a,) = here.links
    here.forwarding.handle_received_batch(make_batch(1, 3), a)
    here.forwarding.remove_neighbor("a")
    here.forwarding.leave_stream()
    here.forwarding.add_neighbor(b := FakeLink("b"))
    here.forwarding.handle_cached_ranges(CachedEventRangesMessage({CHAIN: (8, 9)}, {CHAIN: 9}), b)
    here.forwarding.handle_received_batch(make_batch(10), b)
    await until(lambda: here.sink.gaps == [(CHAIN.hex(), 4, 7)], 0.3)
    await until(lambda: b.of(ResendRequest) == [ResendRequest(CHAIN, 8, 9)])
    here.forwarding.handle_resent_batch(make_batch(8, 2), b)
    await until(lambda: len(here.sink.ids) == 6)
    assert len(here.sink.gaps) == 1
    await here.forwarding.close()


async def test_publishers_start_number_is_announced_before_its_batches_are_forwarded():
    """A publisher's new neighbor fetches the first events while later ones flow, and its neighbors need them too."""
    here = ForwarderHarness()
    a, b, c = here.links
    b.sent_messages.clear()
    here.certify(OTHER, has_events=True)
    assert not b.sent_messages and not c.of(CachedEventRangesMessage)
    here.forwarding.handle_cached_ranges(CachedEventRangesMessage({OTHER: (1, 3)}), a)
    announcements = [
        CertificateMessage("a.b.c", has_published_events=True),
        CachedEventRangesMessage({OTHER: (1, 0)}),
    ]
    assert b.sent_messages == announcements
    first, fourth = make_batch(1, 3, chain=OTHER), make_batch(4, chain=OTHER)
    here.forwarding.handle_received_batch(fourth, a)
    here.forwarding.handle_resent_batch(first, a)
    assert b.sent_messages == [*announcements, fourth]

    there = ForwarderHarness("xyz")  # the view of one of those neighbors
    x, y, _ = there.links
    there.certify(OTHER, has_events=True, source="x")
    there.forwarding.handle_cached_ranges(CachedEventRangesMessage({OTHER: (1, 0)}), x)
    there.forwarding.handle_received_batch(fourth, x)
    there.forwarding.handle_received_batch(first, y)
    await until(lambda: len(there.sink.ids) == 4)
    assert not there.counted.late
    for each in (here, there):
        await each.forwarding.close()


async def test_first_received_batch_sets_the_announced_start_of_a_publisher_if_none_is_known():
    here = ForwarderHarness(has_events=True)
    b = here.links[1]
    fifth = make_batch(5)
    here.forwarding.handle_received_batch(fifth, here.links[0])
    assert b.sent_messages == [
        CertificateMessage("a.b.c", has_published_events=True),
        CachedEventRangesMessage({CHAIN: (5, 4)}),
        fifth,
    ]
    b.sent_messages.clear()
    here.certify(OTHER, has_events=True, expires=(later := time.time() + 60))
    here.certify(OTHER, expires=later, source="c")
    assert b.sent_messages == [CertificateMessage("a.b.c")]
    here.forwarding.handle_received_batch(make_batch(3, chain=OTHER), here.links[2])
    here.forwarding.handle_received_batch(make_batch(1, 2, chain=OTHER), here.links[0])
    await until(lambda: len(here.sink.ids) == 4)
    await here.forwarding.close()


async def test_first_events_arriving_out_of_order_long_after_the_certificate_are_all_delivered(here, monkeypatch):
    loop = asyncio.get_running_loop()
    now = loop.time
    monkeypatch.setattr(loop, "time", lambda: now() + 60)
    for first in (3, 1, 2):
        here.forwarding.handle_received_batch(make_batch(first), here.links[1])
    await until(lambda: len(here.sink.ids) == 3)
    assert here.counted.duplicates == 0


async def test_events_published_during_a_disconnection_are_recovered():
    """They are still cached, although they are too old for backfill."""
    settings = {"backfill_s": 0.05, "silent_s": 0.05, "ping_s": 0.05}
    one, other = ForwarderHarness("", source="", **settings), ForwarderHarness("", **settings)
    connect_nodes(one, other)
    one.forwarding.publish_local_batch(make_batch(1))
    await until(lambda: len(other.sink.ids) == 1)
    other.forwarding.remove_neighbor(one.name)
    one.forwarding.publish_local_batch(make_batch(2, 3))
    await asyncio.sleep(0.15)
    one.forwarding.remove_neighbor(other.name)
    assert not one.forwarding.has_unreplicated_events
    connect_nodes(one, other)
    await until(lambda: len(other.sink.ids) == 4, 3)
    newcomer = ForwarderHarness("", has_events=True, **settings)
    connect_nodes(one, newcomer)
    one.forwarding.publish_local_batch(make_batch(5))
    await until(lambda: len(newcomer.sink.ids) == 1)
    assert not other.sink.gaps and not newcomer.sink.gaps
    for each in (one, other, newcomer):
        await each.forwarding.close()


async def test_events_that_left_the_cache_during_a_disconnection_are_reported_as_lost(monkeypatch):
    """The chain's newest batch stays cached, and proves that earlier events existed."""
    monkeypatch.setattr(gaps, "_MIN_WAIT_AFTER_LAST_RETRY_S", 0.1)
    settings = {"kept_s": 0.1, "backfill_s": 0.1, "silent_s": 0.05, "ping_s": 0.05, "gap_tries": 1}
    one, between, other = (ForwarderHarness("", source=source, **settings) for source in ("", "a", "a"))
    other.forwarding.set_delivery_delay_p99(50.0)
    connect_nodes(one, other)
    connect_nodes(one, between)
    one.forwarding.publish_local_batch(make_batch(1))
    await until(lambda: len(other.sink.ids) == len(between.sink.ids) == 1)
    other.forwarding.remove_neighbor(one.name)
    for number in range(2, 6):
        one.forwarding.publish_local_batch(make_batch(number))
    await until(lambda: len(between.sink.ids) == 5)
    await asyncio.sleep(0.15)
    for each in (one, between):
        each.forwarding.run_periodic_work()
    connect_nodes(between, other)
    await until(lambda: len(other.sink.ids) == 2, 5)
    assert other.sink.gaps == [(CHAIN.hex(), 2, 4)]
    for each in (one, between, other):
        await each.forwarding.close()


@pytest.mark.parametrize(("is_new", "first"), [(True, 3), (False, 1)])
async def test_newly_joined_node_requests_only_recent_events_and_an_established_node_requests_all(is_new, first):
    here = ForwarderHarness("ab", kept_s=0.2, backfill_s=0.1)
    if not is_new:
        await asyncio.sleep(0.11)
    here.certify(OTHER, has_events=True)
    here.forwarding.handle_cached_ranges(CachedEventRangesMessage({OTHER: (1, 4)}, {OTHER: 3}), here.links[1])
    await until(lambda: here.links[1].of(ResendRequest) == [ResendRequest(OTHER, first, 4)])
    await here.forwarding.close()


async def test_events_sent_just_before_the_last_neighbor_was_lost_are_resent_to_the_next_neighbor():
    here = ForwarderHarness("a", silent_s=0.2, ping_s=0.1)
    here.certify(b"mine....", source="")
    here.forwarding.publish_local_batch(make_batch(1, chain=b"mine...."))
    await asyncio.sleep(0.35)
    some = [make_batch(number, chain=b"mine....") for number in (2, 3)]
    for each in some:
        here.forwarding.publish_local_batch(each)
    here.forwarding.remove_neighbor("a")
    assert here.forwarding.has_unreplicated_events
    for name in "bc":
        here.forwarding.add_neighbor(next_one := FakeLink(name))
        assert next_one.of(SignedBatch) == some and not here.forwarding.has_unreplicated_events
        here.forwarding.remove_neighbor(name)
        assert here.forwarding.has_unreplicated_events
    here.forwarding.add_neighbor(FakeLink("d"))
    await asyncio.sleep(0.35)
    here.forwarding.remove_neighbor("d")
    assert not here.forwarding.has_unreplicated_events
    await here.forwarding.close()


async def test_new_neighbor_gets_cached_ranges_before_unsent_batches_and_reports_no_loss():
    one = ForwarderHarness("a", source="")
    for number in range(1, 6):
        one.forwarding.publish_local_batch(make_batch(number))
    one.forwarding._cache.evict_over_limits(asyncio.get_running_loop().time() + 1000)
    await asyncio.sleep(0.01)
    one.forwarding.remove_neighbor("a")
    one.forwarding.publish_local_batch(make_batch(6))
    newcomer = ForwarderHarness("", has_events=True)
    sent_messages = connect_nodes(one, newcomer).sent_messages
    assert [type(each) for each in sent_messages if not isinstance(each, CertificateMessage)][:2] == [
        CachedEventRangesMessage,
        SignedBatch,
    ]
    await until(lambda: newcomer.sink.ids)
    assert not newcomer.sink.gaps
    for each in (one, newcomer):
        await each.forwarding.close()


async def test_batches_evicted_while_waiting_for_a_slow_sink_are_requested_again():
    here = ForwarderHarness("a", store_queue_batches=2, kept_bytes=3_000)
    here.forwarding.set_delivery_delay_p99(50.0)
    here.sink.may_take = asyncio.Event()
    some = [make_batch(number) for number in range(1, 41)]
    for each in some:
        here.forwarding.handle_received_batch(each, here.links[0])
    assert here.counted.items == 40
    here.sink.may_take.set()

    async def answer():
        asked = 0
        while len(here.sink.ids) < 40:
            for want in here.links[0].of(ResendRequest)[asked:]:
                asked += 1
                for each in some[want.first_event_number - 1 : want.last_event_number]:
                    here.forwarding.handle_resent_batch(each, here.links[0])
                    await asyncio.sleep(0)
            await asyncio.sleep(0.01)

    await asyncio.wait_for(answer(), 10)
    assert here.sink.ids == sorted(here.sink.ids) and not here.sink.gaps
    assert here.counted.items == 40 and here.counted.wants
    here.forwarding.handle_resent_batch(some[5], here.links[0])
    assert len(here.sink.ids) == 40
    await here.forwarding.close()


async def test_publishers_events_all_evicted_while_waiting_for_a_slow_sink_are_reported_as_lost(monkeypatch):
    monkeypatch.setattr(gaps, "_MIN_WAIT_AFTER_LAST_RETRY_S", 0.1)
    here = ForwarderHarness("a", store_queue_batches=1, kept_bytes=2_000, gap_tries=1)
    here.forwarding.set_delivery_delay_p99(50.0)
    here.certify(OTHER)
    here.sink.may_take = asyncio.Event()
    here.forwarding.handle_received_batch(make_batch(1), here.links[0])
    here.forwarding.handle_received_batch(make_batch(1, 3, chain=OTHER), here.links[0])
    for number in range(2, 30):
        here.forwarding.handle_received_batch(make_batch(number), here.links[0])
    here.sink.may_take.set()
    await until(lambda: (OTHER.hex(), 1, 3) in here.sink.gaps, 5)
    await here.forwarding.close()


async def test_events_announced_while_the_sink_is_full_are_requested_once_it_has_room():
    here = ForwarderHarness("a", store_queue_batches=1)
    here.sink.may_take = asyncio.Event()
    for number in range(1, 4):
        here.forwarding.handle_received_batch(make_batch(number), here.links[0])
    here.forwarding.handle_cached_ranges(CachedEventRangesMessage({CHAIN: (1, 5)}), here.links[0])
    here.sink.may_take.set()
    await until(lambda: here.links[0].of(ResendRequest) == [ResendRequest(CHAIN, 4, 5)], 3)
    await here.forwarding.close()


async def test_counters_record_lost_events_late_arrivals_and_abandoned_resend_requests(monkeypatch):
    monkeypatch.setattr(gaps, "_MIN_WAIT_AFTER_LAST_RETRY_S", 0.1)
    here = ForwarderHarness("a", gap_tries=1)
    here.forwarding.set_delivery_delay_p99(50.0)
    here.forwarding.handle_received_batch(make_batch(1), here.links[0])
    here.forwarding.handle_received_batch(make_batch(4), here.links[0])
    await until(lambda: here.sink.gaps == [(CHAIN.hex(), 2, 3)], 5)
    here.forwarding.handle_received_batch(make_batch(2), here.links[0])
    here.forwarding.handle_cached_ranges(CachedEventRangesMessage({CHAIN: (1, 9)}), here.links[0])
    await until(lambda: here.counted.forgotten, 5)
    counted = here.counted
    assert (counted.markers, counted.lost, counted.late, counted.early) == (1, 2, 1, 0)
    await here.forwarding.close()


async def test_event_range_of_an_idle_publisher_is_announced_once_to_all_neighbors(here):
    here.forwarding.handle_received_batch(make_batch(1), here.links[0])
    here.forwarding.run_periodic_work()
    assert not here.links[1].of(CachedEventRangesMessage)

    def has_announced():
        here.forwarding.run_periodic_work()
        return here.links[1].of(CachedEventRangesMessage) == [CachedEventRangesMessage({CHAIN: (1, 1)})]

    await until(has_announced, 3)
    here.forwarding.run_periodic_work()
    assert all(len(link.of(CachedEventRangesMessage)) == 1 for link in here.links)


async def test_resend_reply_sends_cached_batches_before_listing_unavailable_events(here):
    """In the other order, the peer would ask another neighbor for events that are on their way."""
    a = here.links[0]
    there = [make_batch(3), make_batch(4), make_batch(8)]
    for each in there:
        here.forwarding.handle_received_batch(each, here.links[1])
    a.sent_messages.clear()
    here.forwarding.handle_resend_request(ResendRequest(CHAIN, 1, 10), a)
    assert a.sent_messages == [
        *map(ResentBatch, there),
        EventsUnavailableReply(CHAIN, 1, 2),
        EventsUnavailableReply(CHAIN, 5, 7),
        EventsUnavailableReply(CHAIN, 9, 10),
        CachedEventRangesMessage({CHAIN: (3, 8)}),
    ]
    a.sent_messages.clear()
    here.forwarding.handle_resend_request(ResendRequest(CHAIN, 3, 4), a)
    assert a.sent_messages == [ResentBatch(there[0]), ResentBatch(there[1])]


async def test_oversized_resend_request_is_answered_in_part(here):
    a = here.links[0]
    for first in (1, 1_000, 1_001, 5_000):
        here.forwarding.handle_received_batch(make_batch(first), here.links[1])
    a.sent_messages.clear()
    here.forwarding.handle_resend_request(ResendRequest(CHAIN, 1, 10**12), a)
    assert [each.batch.first_event_number for each in a.of(ResentBatch)] == [1, 1_000]
    assert a.of(EventsUnavailableReply) == [EventsUnavailableReply(CHAIN, 2, 999)]


async def test_non_neighbor_may_request_resends_only_of_locally_published_events(here):
    x = FakeLink("x")
    here.forwarding.handle_received_batch(make_batch(1), here.links[0])
    here.forwarding.handle_resend_request(ResendRequest(CHAIN, 1, 1), x)
    assert x.sent_messages == [] and here.counted.resent_refused == 1
    own = b"87654321"
    here.certify(own, source="")
    here.forwarding.publish_local_batch(make_batch(1, chain=own))
    here.forwarding.handle_resend_request(ResendRequest(own, 1, 1), x)
    assert len(x.of(ResentBatch)) == 1


async def test_resend_limit_is_per_node_and_survives_reconnection():
    here = ForwarderHarness(link_bytes=20_000)
    a, b, _ = here.links
    for number in range(1, 101):
        here.forwarding.handle_received_batch(make_batch(number), b)
    for _ in range(20):
        here.forwarding.handle_resend_request(ResendRequest(CHAIN, 1, 100), a)
        here.forwarding.remove_neighbor("a")
        a.sent_messages = a.of(ResentBatch)
        here.forwarding.add_neighbor(a)
    assert 0 < len(a.of(ResentBatch)) < 120
    assert here.counted.resent_refused >= 18
    here.forwarding.handle_resend_request(ResendRequest(CHAIN, 1, 2), here.links[2])
    assert len(here.links[2].of(ResentBatch)) == 2
    await here.forwarding.close()


async def test_missing_events_are_requested_from_announcers_then_neighbors_then_the_publisher(here):
    a, b, c = here.links
    here.forwarding.handle_received_batch(make_batch(1), a)
    here.forwarding.handle_cached_ranges(CachedEventRangesMessage({CHAIN: (1, 3)}), b)
    here.forwarding.handle_received_batch(make_batch(4), a)
    await until(lambda: b.of(ResendRequest))
    assert b.of(ResendRequest)[0] == ResendRequest(CHAIN, 2, 3)
    for link in (b, a, c, b):
        for want in link.of(ResendRequest)[-1:]:
            here.forwarding.handle_events_unavailable(
                EventsUnavailableReply(*(want.chain_id, want.first_event_number, want.last_event_number)),
                link,
            )
    for _ in range(3):
        for link in here.links:
            if link.of(ResendRequest):
                here.forwarding.handle_events_unavailable(EventsUnavailableReply(CHAIN, 2, 3), link)
    assert a.of(ResendRequest) and c.of(ResendRequest)
    assert ("origin", 2, 3) in here.asked_origin
    here.forwarding.handle_resent_batch(make_batch(2, 2), a)
    await until(lambda: len(here.sink.ids) == 4)


async def test_missing_event_is_requested_from_other_neighbors_if_its_announcer_never_answers(here):
    a, b, c = here.links
    here.forwarding.set_delivery_delay_p99(50.0)
    here.forwarding.handle_received_batch(make_batch(1), b)
    here.forwarding.handle_cached_ranges(CachedEventRangesMessage({CHAIN: (1, 10**9)}), a)
    here.forwarding.handle_received_batch(make_batch(3), b)
    await until(
        lambda: ResendRequest(CHAIN, 2, 2) in b.sent_messages and ResendRequest(CHAIN, 2, 2) in c.sent_messages,
        5,
    )
    assert ResendRequest(CHAIN, 2, 2) in a.sent_messages


async def test_resend_requests_to_a_disconnected_neighbor_go_to_another_neighbor_at_once(here):
    _, b, _ = here.links
    here.forwarding.handle_received_batch(make_batch(1), b)
    here.forwarding.handle_cached_ranges(CachedEventRangesMessage({CHAIN: (1, 3)}), b)
    here.forwarding.handle_received_batch(make_batch(4), b)
    await until(lambda: b.of(ResendRequest))
    here.forwarding.remove_neighbor("b")
    assert any(link.of(ResendRequest) for link in here.links if link is not b)


async def test_publishers_beyond_the_limit_are_refused_until_idle_ones_expire():
    here = ForwarderHarness(chains=2, chain_idle_s=0.2)
    here.forwarding.handle_received_batch(make_batch(1), here.links[0])
    assert here.certify(b"second..")
    assert not here.certify(b"third...")
    await asyncio.sleep(0.25)
    assert here.certify(b"third...")
    assert sorted(here.forgotten) == sorted([CHAIN, b"second.."])
    assert list(here.forwarding.list_publisher_chain_ids()) == [b"third..."]
    await here.forwarding.close()


async def test_idle_local_publisher_is_evicted_sooner_than_an_idle_remote_publisher():
    here = ForwarderHarness(chain_idle_s=1.0)
    assert here.certify(b"mine....", source="")
    here.forwarding.publish_local_batch(make_batch(1, chain=b"mine...."))
    await asyncio.sleep(0.8)
    assert here.certify(CHAIN, expires=time.time() + 500)
    assert here.certify(b"mine....", expires=time.time() + 500, source="")
    now = asyncio.get_running_loop().time()
    here.forwarding._evict_idle_publisher_chains(now)
    assert here.forgotten == [], "without a tracker, the node could not start another chain"
    here.has_tracker = True
    here.forwarding._evict_idle_publisher_chains(now)
    assert here.forgotten == [b"mine...."]
    here.forwarding._evict_idle_publisher_chains(now + 0.9)
    assert here.forgotten == [b"mine...."]
    here.forwarding._evict_idle_publisher_chains(now + 1.1)
    assert here.forgotten == [b"mine....", CHAIN]
    await here.forwarding.close()


async def test_range_announced_to_a_new_neighbor_includes_events_the_node_is_still_waiting_for(here):
    a, *_ = here.links
    here.forwarding.handle_cached_ranges(CachedEventRangesMessage({CHAIN: (1, 5)}), a)
    here.forwarding.handle_received_batch(make_batch(6), a)
    late = FakeLink("late")
    here.forwarding.add_neighbor(late)
    (heads,) = late.of(CachedEventRangesMessage)
    assert heads.ranges_by_chain_id == {CHAIN: (1, 6)}
    # The view of the node that receives these heads.
    there = ForwarderHarness()
    there.forwarding.handle_cached_ranges(heads, there.links[0])
    there.forwarding.handle_received_batch(make_batch(7), there.links[0])
    for number in range(1, 7):
        there.forwarding.handle_resent_batch(make_batch(number), there.links[1])
    await until(lambda: len(there.sink.ids) == 7)
    assert not there.sink.gaps
    await there.forwarding.close()


async def test_announced_events_are_requested_when_their_neighbor_reconnects():
    here = ForwarderHarness(gap_tries=1)
    a, b, c = here.links
    here.forwarding.handle_received_batch(make_batch(1), a)
    for link in (b, c):
        here.forwarding.remove_neighbor(link.peer_id)
    here.forwarding.handle_cached_ranges(CachedEventRangesMessage({CHAIN: (1, 5)}), a)
    here.forwarding.remove_neighbor("a")
    await asyncio.sleep(0.1)  # The request would have been due by now.
    again = FakeLink("a")
    here.forwarding.add_neighbor(again)
    here.forwarding.handle_cached_ranges(CachedEventRangesMessage({CHAIN: (1, 5)}), again)
    await until(lambda: again.of(ResendRequest) == [ResendRequest(CHAIN, 2, 5)], 1)
    await here.forwarding.close()


@pytest.mark.parametrize("tries", [1, 5])
async def test_events_announced_by_a_peer_are_requested_once_it_becomes_a_neighbor(tries):
    here = ForwarderHarness(gap_tries=tries)
    a, *others = here.links
    here.forwarding.handle_received_batch(make_batch(1), a)
    for link in (a, *others):
        here.forwarding.remove_neighbor(link.peer_id)
    late = FakeLink("late")
    here.forwarding.handle_cached_ranges(CachedEventRangesMessage({CHAIN: (1, 5)}), late)
    await asyncio.sleep(1.2)
    here.forwarding.add_neighbor(late)
    await until(lambda: late.of(ResendRequest) == [ResendRequest(CHAIN, 2, 5)], 1)
    await here.forwarding.close()
