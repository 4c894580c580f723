"""Tests of flooding and gap recovery for one stream at one node, with fake links."""

from __future__ import annotations

import asyncio
import time

import pytest
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from support.fake_link import FakeLink
from support.overlay import Recorder, items, until

from triplewire.broker.config.overlay import RelayConfig
from triplewire.broker.errors import ProtocolError
from triplewire.gates.relay.chains import gaps
from triplewire.gates.relay.chains.counts import NodeCounts
from triplewire.gates.relay.chains.forwarding import Forwarding
from triplewire.gates.relay.protocol.messages import (
    MOST_NEEDED,
    Absent,
    Certified,
    Head,
    Heads,
    Resent,
    Wanted,
    decode,
)
from triplewire.gates.relay.protocol.parcels import Parcel, seal
from triplewire.gates.relay.protocol.tickets import Certificate

pytestmark = pytest.mark.usefixtures("simulated_time")

KEY = Ed25519PrivateKey.generate()
CHAIN, OTHER = b"12345678", b"abcdefgh"


class ForwarderHarness:
    """A forwarder with fake links and one certified chain. With an empty `source`, the chain is the node's own."""

    def __init__(self, links="abc", *, begun=False, source="a", **settings):
        self.name = f"node {id(self)}"
        self.counted = NodeCounts()
        self.sink = Recorder()
        self.asked_origin = []
        self.forgotten = []
        self.forwarding = Forwarding(
            self.sink,
            RelayConfig(**settings),
            self.counted,
            lambda certificate, want: self.asked_origin.append((certificate.node, want.first, want.last)),
            self.forgotten.append,
            lambda: False,
        )
        self.links = [FakeLink(name) for name in links]
        for link in self.links:
            self.forwarding.share(link)
        assert self.certify(CHAIN, begun=begun, source=source)

    def certify(self, chain, key=KEY, expires=None, source="a", node="origin", **more):
        expires = time.time() + 100 if expires is None else expires
        found = Certificate("news", chain, key.public_key(), "me", node, "ws://x:1/links", expires)
        return self.forwarding.certified(found, "a.b.c", source, **more)


class InMemoryLink:
    """One end of a link between two harnesses. Messages arrive in the next iteration of the event loop."""

    waiting_bytes = 0
    rtt_ms = 1.0

    def __init__(self, peer, there):
        self.peer = peer
        self.there = there
        self.back = None
        self.said = []

    def send(self, message):
        for decoded in decode(message):
            self.said.append(decoded)
            asyncio.get_running_loop().call_soon(self._arrive, decoded)

    send_parcel = send

    def _arrive(self, message):
        if self.back.peer not in self.there.forwarding:
            return
        there = self.there.forwarding
        match message:
            case Parcel():
                there.came(message, self.back)
            case Resent():
                there.resent(message.parcel, self.back)
            case Heads():
                there.heads(message, self.back)
            case Wanted():
                there.wanted(message, self.back)
            case Absent():
                there.absent(message, self.back)


def connect_nodes(one, other):
    """Make two harnesses share the stream, and return the first one's link."""
    there, here = InMemoryLink(other.name, other), InMemoryLink(one.name, one)
    there.back, here.back = here, there
    one.forwarding.share(there)
    other.forwarding.share(here)
    return there


@pytest.fixture
async def here():
    found = ForwarderHarness()
    yield found
    await found.forwarding.close()


def parcel(first, count=1, chain=CHAIN, key=KEY):
    return seal(chain, first, items(count), key)


async def test_batch_is_forwarded_once_to_every_neighbor_but_its_sender(here):
    a, b, c = here.links
    one = parcel(1, 3)
    here.forwarding.came(one, a)
    here.forwarding.came(one, b)
    assert (a.of(Parcel), b.of(Parcel), c.of(Parcel)) == ([], [one], [one])
    assert (here.counted.duplicates, here.counted.duplicate_items, here.counted.items) == (1, 3, 3)
    await until(lambda: len(here.sink.ids) == 3)
    assert here.sink.publishers == {"me"}


async def test_certificate_is_forwarded_only_when_new_or_renewed(here):
    a, b, _ = here.links
    assert (len(a.of(Certified)), len(b.of(Certified))) == (0, 1)
    assert here.certify(CHAIN, expires=time.time() + 50)
    assert len(b.of(Certified)) == 1
    assert here.certify(CHAIN, expires=time.time() + 500)
    assert len(b.of(Certified)) == 2


async def test_forged_batch_raises_and_does_not_hide_the_real_one(here):
    forged = parcel(1, key=Ed25519PrivateKey.generate())
    for give in (here.forwarding.came, here.forwarding.resent):
        with pytest.raises(ProtocolError, match="not signed"):
            give(forged, here.links[0])
    here.forwarding.came(parcel(1), here.links[1])
    assert here.counted.forged == 2 and here.counted.items == 1


async def test_resent_batch_is_forwarded_only_if_it_is_the_newest(here):
    """Otherwise a neighbor could stop new events by marking them as resent."""
    a, b, c = here.links
    here.forwarding.came(parcel(1), a)
    here.forwarding.came(parcel(5), a)
    filling = parcel(2)
    here.forwarding.resent(filling, a)
    assert filling not in b.said
    here.forwarding.heads(Heads({CHAIN: (1, 9)}), b)
    news = parcel(9)
    here.forwarding.resent(news, a)
    assert news not in a.said and news not in b.said and news in c.said


async def test_new_neighbor_receives_the_cached_ranges():
    here = ForwarderHarness(begun=True, kept_bytes=1_200, backfill_s=0.2)
    here.certify(OTHER, begun=True)
    here.forwarding.came(parcel(7, 2), here.links[0])
    late = FakeLink("late")
    here.forwarding.share(late)
    assert late.said == [Certified("a.b.c", begun=True), Heads({CHAIN: (7, 8)})]
    await asyncio.sleep(0.25)
    here.forwarding.came(parcel(9), here.links[0])
    later = FakeLink("later")
    here.forwarding.share(later)
    assert later.of(Heads) == [Heads({CHAIN: (7, 9)}, {CHAIN: 9})]
    here.forwarding.came(parcel(1, 5, chain=OTHER), here.links[0])
    latest = FakeLink("latest")
    here.forwarding.share(latest)
    assert latest.of(Heads) == [Heads({CHAIN: (10, 9)}), Heads({OTHER: (1, 5)})]
    await here.forwarding.close()


async def test_new_neighbor_gets_urgent_certificates_and_must_request_others(here):
    here.certify(OTHER, begun=True)
    here.certify(b"busy....", begun=True)
    here.forwarding.came(parcel(7, chain=b"busy...."), here.links[0])
    here.certify(b"mine....", source="")
    here.forwarding.publish(parcel(1, chain=b"mine...."))
    here.certify(b"ended...", expires=time.time() - 1)
    late = FakeLink("late")
    here.forwarding.share(late)
    begun, begins = Certified("a.b.c", begun=True), Certified("a.b.c")
    assert late.said == [
        *(begun, Heads({b"mine....": (1, 1)})),
        *(begins, Heads({CHAIN: (1, 0)})),
        *(begun, Heads({b"busy....": (7, 7)})),
        Heads({b"ended...": (1, 0)}),
    ]
    late.said.clear()
    for chain in (OTHER, CHAIN, b"ended..."):
        here.forwarding.needed(chain, late)
    assert late.said == [begun, begins, Heads({CHAIN: (1, 0)})]
    late.said.clear()
    here.forwarding.needed(b"busy....", late)
    assert late.said == [begun, Heads({b"busy....": (7, 7)})]
    here.forwarding.needed(CHAIN, stranger := FakeLink("x"))
    here.forwarding.needed(b"mine....", stranger)
    assert stranger.said == [begun]
    assert here.forwarding.lacks(b"ended...") and not here.forwarding.lacks(CHAIN)


async def test_certificate_requests_are_rate_limited():
    here = ForwarderHarness(link_bytes=100)
    for _ in range(1_000):
        here.forwarding.needed(CHAIN, here.links[1])
    assert 0 < len(here.links[1].of(Certified)) < 200
    assert here.counted.resent_refused > 800
    await here.forwarding.close()


async def test_new_link_gets_few_certificates_despite_ten_thousand_chains():
    here = ForwarderHarness("a")
    for number in range(9_999):
        chain = number.to_bytes(8, "big")
        here.certify(chain, begun=bool(number % 2))
        if number % 2:
            here.forwarding._chains[chain].newest = number
    late = FakeLink("late")
    here.forwarding.share(late)
    assert len(late.of(Certified)) == MOST_NEEDED
    assert sum(len(heads.heads) for heads in late.of(Heads)) == 10_000
    assert late.bytes < 250_000
    await here.forwarding.close()


async def test_certificate_of_a_running_chain_is_forwarded_as_begun():
    here = ForwarderHarness()
    a, b, c = here.links
    here.certify(OTHER, begun=True, told={b: Head(3, 2, 3)})
    assert (a.said, b.said) == ([], [Certified("a.b.c")])
    assert c.said == [Certified("a.b.c"), Certified("a.b.c", begun=True), Heads({OTHER: (3, 2)})]
    here.forwarding.came(parcel(3, chain=OTHER), b)
    here.forwarding.came(parcel(3), b)
    await until(lambda: len(here.sink.ids) == 1)
    here.forwarding.came(parcel(1, 2), c)
    await until(lambda: len(here.sink.ids) == 4)
    assert not here.sink.gaps
    await here.forwarding.close()


async def test_claims_about_the_local_chain_are_ignored():
    here = ForwarderHarness("a", source="", backfill_s=0.05)
    here.forwarding.share(other := FakeLink("b"))
    here.forwarding.heads(Heads({CHAIN: (1, 0)}), other)
    here.forwarding.publish(parcel(1, 3))
    await asyncio.sleep(0.06)
    here.forwarding.publish(parcel(4))
    here.forwarding.share(newcomer := FakeLink("c"))
    assert newcomer.of(Heads) == [Heads({CHAIN: (1, 4)}, {CHAIN: 4})]
    await here.forwarding.close()


async def test_certificate_of_a_quiet_chain_is_not_sent_to_new_links(monkeypatch):
    monkeypatch.setattr("triplewire.gates.relay.chains.forwarding._BEGINS_S", 0.1)
    here = ForwarderHarness(begun=True)
    here.forwarding.heads(Heads({CHAIN: (3, 5)}), here.links[0])
    here.forwarding.share(soon := FakeLink("d"))
    assert soon.said == [Certified("a.b.c", begun=True), Heads({CHAIN: (3, 2)})]
    await asyncio.sleep(0.11)
    here.forwarding.share(late := FakeLink("e"))
    assert late.said == [Heads({CHAIN: (3, 2)})]
    await here.forwarding.close()


async def test_rejoining_node_reports_expired_events_at_once():
    here = ForwarderHarness("a", begun=True, backfill_s=0.05)
    (a,) = here.links
    here.forwarding.came(parcel(1, 3), a)
    here.forwarding.unshare("a")
    here.forwarding.leave()
    here.forwarding.share(b := FakeLink("b"))
    here.forwarding.heads(Heads({CHAIN: (8, 9)}, {CHAIN: 9}), b)
    here.forwarding.came(parcel(10), b)
    await until(lambda: here.sink.gaps == [(CHAIN.hex(), 4, 7)], 0.3)
    await until(lambda: b.of(Wanted) == [Wanted(CHAIN, 8, 9)])
    here.forwarding.resent(parcel(8, 2), b)
    await until(lambda: len(here.sink.ids) == 6)
    assert len(here.sink.gaps) == 1
    await here.forwarding.close()


async def test_chain_start_is_announced_before_its_batches_are_forwarded():
    """A publisher's new neighbor fetches the first events while later ones flow, and its own neighbors need them too."""
    here = ForwarderHarness()
    a, b, c = here.links
    b.said.clear()
    here.certify(OTHER, begun=True)
    assert not b.said and not c.of(Heads)
    here.forwarding.heads(Heads({OTHER: (1, 3)}), a)
    told = [Certified("a.b.c", begun=True), Heads({OTHER: (1, 0)})]
    assert b.said == told
    first, fourth = parcel(1, 3, chain=OTHER), parcel(4, chain=OTHER)
    here.forwarding.came(fourth, a)
    here.forwarding.resent(first, a)
    assert b.said == [*told, fourth]

    there = ForwarderHarness("xyz")  # the view of one of those neighbors
    x, y, _ = there.links
    there.certify(OTHER, begun=True, source="x")
    there.forwarding.heads(Heads({OTHER: (1, 0)}), x)
    there.forwarding.came(fourth, x)
    there.forwarding.came(first, y)
    await until(lambda: len(there.sink.ids) == 4)
    assert not there.counted.late
    for each in (here, there):
        await each.forwarding.close()


async def test_unannounced_chain_starts_at_its_first_batch():
    here = ForwarderHarness(begun=True)
    b = here.links[1]
    fifth = parcel(5)
    here.forwarding.came(fifth, here.links[0])
    assert b.said == [Certified("a.b.c", begun=True), Heads({CHAIN: (5, 4)}), fifth]
    b.said.clear()
    here.certify(OTHER, begun=True, expires=(later := time.time() + 60))
    here.certify(OTHER, expires=later, source="c")
    assert b.said == [Certified("a.b.c")]
    here.forwarding.came(parcel(3, chain=OTHER), here.links[2])
    here.forwarding.came(parcel(1, 2, chain=OTHER), here.links[0])
    await until(lambda: len(here.sink.ids) == 4)
    await here.forwarding.close()


async def test_first_events_may_arrive_out_of_order_long_after_the_certificate(here, monkeypatch):
    loop = asyncio.get_running_loop()
    now = loop.time
    monkeypatch.setattr(loop, "time", lambda: now() + 60)
    for first in (3, 1, 2):
        here.forwarding.came(parcel(first), here.links[1])
    await until(lambda: len(here.sink.ids) == 3)
    assert here.counted.duplicates == 0


async def test_events_published_during_a_disconnection_are_recovered():
    """They are still cached, although they are too old for backfill."""
    settings = {"backfill_s": 0.05, "silent_s": 0.05, "ping_s": 0.05}
    one, other = ForwarderHarness("", source="", **settings), ForwarderHarness("", **settings)
    connect_nodes(one, other)
    one.forwarding.publish(parcel(1))
    await until(lambda: len(other.sink.ids) == 1)
    other.forwarding.unshare(one.name)
    one.forwarding.publish(parcel(2, 3))
    await asyncio.sleep(0.15)
    one.forwarding.unshare(other.name)
    assert not one.forwarding.alone
    connect_nodes(one, other)
    await until(lambda: len(other.sink.ids) == 4, 3)
    newcomer = ForwarderHarness("", begun=True, **settings)
    connect_nodes(one, newcomer)
    one.forwarding.publish(parcel(5))
    await until(lambda: len(newcomer.sink.ids) == 1)
    assert not other.sink.gaps and not newcomer.sink.gaps
    for each in (one, other, newcomer):
        await each.forwarding.close()


async def test_expired_events_from_a_disconnection_are_reported_as_a_gap(monkeypatch):
    """The chain's newest batch stays cached, and proves that earlier events existed."""
    monkeypatch.setattr(gaps, "_LAST_WAIT_S", 0.1)
    settings = {"kept_s": 0.1, "backfill_s": 0.1, "silent_s": 0.05, "ping_s": 0.05, "gap_tries": 1}
    one, between, other = (ForwarderHarness("", source=source, **settings) for source in ("", "a", "a"))
    other.forwarding.expect(50.0)
    connect_nodes(one, other)
    connect_nodes(one, between)
    one.forwarding.publish(parcel(1))
    await until(lambda: len(other.sink.ids) == len(between.sink.ids) == 1)
    other.forwarding.unshare(one.name)
    for number in range(2, 6):
        one.forwarding.publish(parcel(number))
    await until(lambda: len(between.sink.ids) == 5)
    await asyncio.sleep(0.15)
    for each in (one, between):
        each.forwarding.tick()
    connect_nodes(between, other)
    await until(lambda: len(other.sink.ids) == 2, 5)
    assert other.sink.gaps == [(CHAIN.hex(), 2, 4)]
    for each in (one, between, other):
        await each.forwarding.close()


@pytest.mark.parametrize(("is_new", "first"), [(True, 3), (False, 1)])
async def test_new_member_requests_only_backfill_and_old_member_everything(is_new, first):
    here = ForwarderHarness("ab", kept_s=0.2, backfill_s=0.1)
    if not is_new:
        await asyncio.sleep(0.11)
    here.certify(OTHER, begun=True)
    here.forwarding.heads(Heads({OTHER: (1, 4)}, {OTHER: 3}), here.links[1])
    await until(lambda: here.links[1].of(Wanted) == [Wanted(OTHER, first, 4)])
    await here.forwarding.close()


async def test_events_sent_to_a_lost_last_neighbor_are_handed_to_the_next():
    here = ForwarderHarness("a", silent_s=0.2, ping_s=0.1)
    here.certify(b"mine....", source="")
    here.forwarding.publish(parcel(1, chain=b"mine...."))
    await asyncio.sleep(0.35)
    some = [parcel(number, chain=b"mine....") for number in (2, 3)]
    for each in some:
        here.forwarding.publish(each)
    here.forwarding.unshare("a")
    assert here.forwarding.alone
    for name in "bc":
        here.forwarding.share(next_one := FakeLink(name))
        assert next_one.of(Parcel) == some and not here.forwarding.alone
        here.forwarding.unshare(name)
        assert here.forwarding.alone
    here.forwarding.share(FakeLink("d"))
    await asyncio.sleep(0.35)
    here.forwarding.unshare("d")
    assert not here.forwarding.alone
    await here.forwarding.close()


async def test_handover_sends_heads_first_so_that_the_newcomer_sees_no_gap():
    one = ForwarderHarness("a", source="")
    for number in range(1, 6):
        one.forwarding.publish(parcel(number))
    one.forwarding._kept.expire(asyncio.get_running_loop().time() + 1000)
    await asyncio.sleep(0.01)
    one.forwarding.unshare("a")
    one.forwarding.publish(parcel(6))
    newcomer = ForwarderHarness("", begun=True)
    said = connect_nodes(one, newcomer).said
    assert [type(each) for each in said if not isinstance(each, Certified)][:2] == [Heads, Parcel]
    await until(lambda: newcomer.sink.ids)
    assert not newcomer.sink.gaps
    for each in (one, newcomer):
        await each.forwarding.close()


async def test_deferred_batches_evicted_from_the_cache_are_requested_again():
    here = ForwarderHarness("a", sink_parcels=2, kept_bytes=3_000)
    here.forwarding.expect(50.0)
    here.sink.may_take = asyncio.Event()
    some = [parcel(number) for number in range(1, 41)]
    for each in some:
        here.forwarding.came(each, here.links[0])
    assert here.counted.items == 40
    here.sink.may_take.set()

    async def answer():
        asked = 0
        while len(here.sink.ids) < 40:
            for want in here.links[0].of(Wanted)[asked:]:
                asked += 1
                for each in some[want.first - 1 : want.last]:
                    here.forwarding.resent(each, here.links[0])
                    await asyncio.sleep(0)
            await asyncio.sleep(0.01)

    await asyncio.wait_for(answer(), 10)
    assert here.sink.ids == sorted(here.sink.ids) and not here.sink.gaps
    assert here.counted.items == 40 and here.counted.wants
    here.forwarding.resent(some[5], here.links[0])
    assert len(here.sink.ids) == 40
    await here.forwarding.close()


async def test_deferred_chain_evicted_entirely_is_reported_as_a_gap(monkeypatch):
    monkeypatch.setattr(gaps, "_LAST_WAIT_S", 0.1)
    here = ForwarderHarness("a", sink_parcels=1, kept_bytes=2_000, gap_tries=1)
    here.forwarding.expect(50.0)
    here.certify(OTHER)
    here.sink.may_take = asyncio.Event()
    here.forwarding.came(parcel(1), here.links[0])
    here.forwarding.came(parcel(1, 3, chain=OTHER), here.links[0])
    for number in range(2, 30):
        here.forwarding.came(parcel(number), here.links[0])
    here.sink.may_take.set()
    await until(lambda: (OTHER.hex(), 1, 3) in here.sink.gaps, 5)
    await here.forwarding.close()


async def test_heads_received_while_the_sink_is_full_apply_later():
    here = ForwarderHarness("a", sink_parcels=1)
    here.sink.may_take = asyncio.Event()
    for number in range(1, 4):
        here.forwarding.came(parcel(number), here.links[0])
    here.forwarding.heads(Heads({CHAIN: (1, 5)}), here.links[0])
    here.sink.may_take.set()
    await until(lambda: here.links[0].of(Wanted) == [Wanted(CHAIN, 4, 5)], 3)
    await here.forwarding.close()


async def test_lost_late_and_forgotten_events_are_counted(monkeypatch):
    monkeypatch.setattr(gaps, "_LAST_WAIT_S", 0.1)
    here = ForwarderHarness("a", gap_tries=1)
    here.forwarding.expect(50.0)
    here.forwarding.came(parcel(1), here.links[0])
    here.forwarding.came(parcel(4), here.links[0])
    await until(lambda: here.sink.gaps == [(CHAIN.hex(), 2, 3)], 5)
    here.forwarding.came(parcel(2), here.links[0])
    here.forwarding.heads(Heads({CHAIN: (1, 9)}), here.links[0])
    await until(lambda: here.counted.forgotten, 5)
    counted = here.counted
    assert (counted.markers, counted.lost, counted.late, counted.early) == (1, 2, 1, 0)
    await here.forwarding.close()


async def test_quiet_chain_is_announced_once_to_all_neighbors(here):
    here.forwarding.came(parcel(1), here.links[0])
    here.forwarding.tick()
    assert not here.links[1].of(Heads)

    def has_announced():
        here.forwarding.tick()
        return here.links[1].of(Heads) == [Heads({CHAIN: (1, 1)})]

    await until(has_announced, 3)
    here.forwarding.tick()
    assert all(len(link.of(Heads)) == 1 for link in here.links)


async def test_resend_reply_has_batches_before_absent_ranges(here):
    """In the other order, the peer would ask another neighbor for events that are on their way."""
    a = here.links[0]
    there = [parcel(3), parcel(4), parcel(8)]
    for each in there:
        here.forwarding.came(each, here.links[1])
    a.said.clear()
    here.forwarding.wanted(Wanted(CHAIN, 1, 10), a)
    assert a.said == [
        *map(Resent, there),
        Absent(CHAIN, 1, 2),
        Absent(CHAIN, 5, 7),
        Absent(CHAIN, 9, 10),
        Heads({CHAIN: (3, 8)}),
    ]
    a.said.clear()
    here.forwarding.wanted(Wanted(CHAIN, 3, 4), a)
    assert a.said == [Resent(there[0]), Resent(there[1])]


async def test_oversized_resend_request_is_answered_in_part(here):
    a = here.links[0]
    for first in (1, 1_000, 1_001, 5_000):
        here.forwarding.came(parcel(first), here.links[1])
    a.said.clear()
    here.forwarding.wanted(Wanted(CHAIN, 1, 10**12), a)
    assert [each.parcel.first for each in a.of(Resent)] == [1, 1_000]
    assert a.of(Absent) == [Absent(CHAIN, 2, 999)]


async def test_non_neighbor_is_served_only_the_local_chain(here):
    x = FakeLink("x")
    here.forwarding.came(parcel(1), here.links[0])
    here.forwarding.wanted(Wanted(CHAIN, 1, 1), x)
    assert x.said == [] and here.counted.resent_refused == 1
    own = b"87654321"
    here.certify(own, source="")
    here.forwarding.publish(parcel(1, chain=own))
    here.forwarding.wanted(Wanted(own, 1, 1), x)
    assert len(x.of(Resent)) == 1


async def test_resend_limit_is_per_node_and_survives_reconnection():
    here = ForwarderHarness(link_bytes=20_000)
    a, b, _ = here.links
    for number in range(1, 101):
        here.forwarding.came(parcel(number), b)
    for _ in range(20):
        here.forwarding.wanted(Wanted(CHAIN, 1, 100), a)
        here.forwarding.unshare("a")
        a.said = a.of(Resent)
        here.forwarding.share(a)
    assert 0 < len(a.of(Resent)) < 120
    assert here.counted.resent_refused >= 18
    here.forwarding.wanted(Wanted(CHAIN, 1, 2), here.links[2])
    assert len(here.links[2].of(Resent)) == 2
    await here.forwarding.close()


async def test_gap_is_requested_from_holders_then_other_neighbors_then_the_origin(here):
    a, b, c = here.links
    here.forwarding.came(parcel(1), a)
    here.forwarding.heads(Heads({CHAIN: (1, 3)}), b)
    here.forwarding.came(parcel(4), a)
    await until(lambda: b.of(Wanted))
    assert b.of(Wanted)[0] == Wanted(CHAIN, 2, 3)
    for link in (b, a, c, b):
        for want in link.of(Wanted)[-1:]:
            here.forwarding.absent(Absent(*(want.chain, want.first, want.last)), link)
    for _ in range(3):
        for link in here.links:
            if link.of(Wanted):
                here.forwarding.absent(Absent(CHAIN, 2, 3), link)
    assert a.of(Wanted) and c.of(Wanted)
    assert ("origin", 2, 3) in here.asked_origin
    here.forwarding.resent(parcel(2, 2), a)
    await until(lambda: len(here.sink.ids) == 4)


async def test_silent_neighbor_that_claims_everything_does_not_block_recovery(here):
    a, b, c = here.links
    here.forwarding.expect(50.0)
    here.forwarding.came(parcel(1), b)
    here.forwarding.heads(Heads({CHAIN: (1, 10**9)}), a)
    here.forwarding.came(parcel(3), b)
    await until(lambda: Wanted(CHAIN, 2, 2) in b.said and Wanted(CHAIN, 2, 2) in c.said, 5)
    assert Wanted(CHAIN, 2, 2) in a.said


async def test_requests_to_a_lost_neighbor_are_redirected_at_once(here):
    _, b, _ = here.links
    here.forwarding.came(parcel(1), b)
    here.forwarding.heads(Heads({CHAIN: (1, 3)}), b)
    here.forwarding.came(parcel(4), b)
    await until(lambda: b.of(Wanted))
    here.forwarding.unshare("b")
    assert any(link.of(Wanted) for link in here.links if link is not b)


async def test_chains_beyond_the_limit_are_refused_until_idle_ones_expire():
    here = ForwarderHarness(chains=2, chain_idle_s=0.2)
    here.forwarding.came(parcel(1), here.links[0])
    assert here.certify(b"second..")
    assert not here.certify(b"third...")
    await asyncio.sleep(0.25)
    assert here.certify(b"third...")
    assert sorted(here.forgotten) == sorted([CHAIN, b"second.."])
    assert list(here.forwarding.chains()) == [b"third..."]
    await here.forwarding.close()


async def test_local_chain_expires_before_remote_chains():
    here = ForwarderHarness(chain_idle_s=1.0)
    assert here.certify(b"mine....", source="")
    here.forwarding.publish(parcel(1, chain=b"mine...."))
    await asyncio.sleep(0.8)
    assert here.certify(CHAIN, expires=time.time() + 500)
    assert here.certify(b"mine....", expires=time.time() + 500, source="")
    now = asyncio.get_running_loop().time()
    here.forwarding._expire(now)
    assert here.forgotten == [b"mine...."]
    here.forwarding._expire(now + 0.9)
    assert here.forgotten == [b"mine...."]
    here.forwarding._expire(now + 1.1)
    assert here.forgotten == [b"mine....", CHAIN]
    await here.forwarding.close()


async def test_heads_include_events_that_the_node_is_still_waiting_for(here):
    a, *_ = here.links
    here.forwarding.heads(Heads({CHAIN: (1, 5)}), a)
    here.forwarding.came(parcel(6), a)
    late = FakeLink("late")
    here.forwarding.share(late)
    (heads,) = late.of(Heads)
    assert heads.heads == {CHAIN: (1, 6)}
    # The view of the node that receives these heads.
    there = ForwarderHarness()
    there.forwarding.heads(heads, there.links[0])
    there.forwarding.came(parcel(7), there.links[0])
    for number in range(1, 7):
        there.forwarding.resent(parcel(number), there.links[1])
    await until(lambda: len(there.sink.ids) == 7)
    assert not there.sink.gaps
    await there.forwarding.close()


async def test_claimed_events_are_requested_again_over_a_new_link():
    here = ForwarderHarness(gap_tries=1)
    a, b, c = here.links
    here.forwarding.came(parcel(1), a)
    for link in (b, c):
        here.forwarding.unshare(link.peer)
    here.forwarding.heads(Heads({CHAIN: (1, 5)}), a)
    here.forwarding.unshare("a")
    await asyncio.sleep(0.1)  # The request would have been due by now.
    again = FakeLink("a")
    here.forwarding.share(again)
    here.forwarding.heads(Heads({CHAIN: (1, 5)}), again)
    await until(lambda: again.of(Wanted) == [Wanted(CHAIN, 2, 5)], 1)
    await here.forwarding.close()


@pytest.mark.parametrize("tries", [1, 5])
async def test_heads_received_before_sharing_apply_once_the_stream_is_shared(tries):
    here = ForwarderHarness(gap_tries=tries)
    a, *others = here.links
    here.forwarding.came(parcel(1), a)
    for link in (a, *others):
        here.forwarding.unshare(link.peer)
    late = FakeLink("late")
    here.forwarding.heads(Heads({CHAIN: (1, 5)}), late)
    await asyncio.sleep(1.2)
    here.forwarding.share(late)
    await until(lambda: late.of(Wanted) == [Wanted(CHAIN, 2, 5)], 1)
    await here.forwarding.close()
