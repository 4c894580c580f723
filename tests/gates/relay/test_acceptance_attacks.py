"""Acceptance: whoever lies, forges, repeats or talks nonsense is refused and counted, and changes nothing for the others.

The attacker is a node by the tracker's lights, with good tickets and links to all of three honest nodes, two of which publish
all the while: each gets each item of the others once, and in order.
"""

from __future__ import annotations

import asyncio
import base64
import contextlib
import json
import time
from itertools import chain, permutations

import pytest
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from support.attacker import Attacker, FalseTracker
from support.aws_delays import REGIONS, one_way_ms
from support.chained import read
from support.overlay import STREAM, Overlay, items, neighbours_of, until
from support.resilience import Flow, either
from support.running_tracker import RunningTracker
from support.simulated_nodes import World

from triplewire.gates.relay.overlays.delays import Delays
from triplewire.gates.relay.protocol.messages import LINK_LIMITS, Certified, Heads, Resent, Wanted
from triplewire.gates.relay.protocol.parcels import chain_name, varint
from triplewire.gates.relay.protocol.tickets import TrackerKey, decoded, encoded

pytestmark = pytest.mark.slow

PUBLISHERS = ("n01", "n02")


@pytest.fixture(scope="module")
def tracker():
    """A process; its URL."""
    running = RunningTracker.start("--set", "tracker.improve_s=0", "--set", "tracker.collect_s=0")
    yield running.http
    running.stop()


@pytest.fixture
async def three(tracker):
    """Three honest nodes."""
    async with Overlay(tracker) as overlay:
        await overlay.grow(3)
        yield overlay


@contextlib.asynccontextmanager
async def attacked(overlay, *, publishes=False):
    """Two of them publish; the attacker, who has links with all.  In the end everybody has everything.

    Where the attacker publishes as well, that need not come.
    """
    async with Attacker(overlay.trackers[0]) as attacker:
        await attacker.linked(*overlay.nodes)
        async with Flow(overlay, *PUBLISHERS) as flow:
            yield attacker
            await flow.stop()
            await flow.all_have(but=(attacker.name, attacker.chain.hex()) if publishes else None)


def counted(overlay, name):
    """Of all nodes together."""
    return sum(getattr(node.counted, name) for node in overlay.nodes.values())


async def a_parcel(wire, chain=None):
    """One that comes over the link, of that chain if one is named."""
    await until(lambda: any(chain in {None, one.chain} for one in wire.parcels))
    return next(one for one in reversed(wire.parcels) if chain in {None, one.chain})


async def test_nobody_publishes_in_anothers_name(three):
    """Parcels of another's chain by the attacker's key, ahead of the true ones; they neither come through nor hide these.

    As nobody passes on what is forged, who sends it is cut off at once, and no signature more of it is looked at.
    """
    node = three.nodes["n00"]
    async with attacked(three) as attacker:
        attacker.dials = lambda peer: peer != "n00"
        for count in range(1, 4):
            wire = attacker.wires["n00"]
            true = await a_parcel(wire)
            forged = [
                attacker.parcel(true.last + ahead, items(1, "forged"), chain=true.chain)
                for ahead in range(1, 40)
            ]
            await wire.say(*(map(Resent, forged) if count % 2 else forged))
            assert await wire.ended(2) == 1002
            assert node.counted.forged == count
            await until(lambda: node._links.get("a00") is None)
            attacker.wires["n00"] = await attacker.share("n00")
        data = bytearray((await a_parcel(attacker.wires["n00"])).data)
        data[-80] ^= 1
        await attacker.wires["n00"].say(read(bytes(data)))  # it is here already: nobody looks at it
    assert counted(three, "forged") == 3


async def test_a_chain_without_a_good_certificate_is_nobodys(three):
    """Certificates that the attacker signed itself, changed, made of a ticket, or that are for another's chain.

    As nobody passes on what is forged, each ends its link, and no signature more is looked at.
    """
    node = three.nodes["n00"]
    async with attacked(three) as attacker:
        attacker.dials = lambda peer: peer != "n00"
        wire = attacker.wires["n00"]
        await a_parcel(wire)
        kid = _part(wire.tokens[0], 0)["kid"]
        forger = TrackerKey(Ed25519PrivateKey.generate())
        forger.kid = kid
        key = attacker.public
        later = time.time() + 60
        forged = [
            forger.certificate(STREAM, key, "", attacker.name, "ws://a", later),
            _changed(wire.tokens[0], key=encoded(key)),
            _changed(wire.tokens[0], node=attacker.name),
            _unsigned(wire.tokens[0], key=encoded(key)),
        ]
        for count, token in enumerate(forged, 1):
            await wire.say(*[Certified(token)] * 40)
            assert await wire.ended(2) == 1002
            assert node.counted.certificates_refused == count
            await until(lambda: node._links.get("a00") is None)
            wire = attacker.wires["n00"] = await attacker.share("n00")
        await wire.say(Certified(attacker.names["n00"].ticket))
        await until(lambda: node.counted.certificates_refused == len(forged) + 1)
        await wire.say(attacker.parcel(1, items(1, "forged")))
        await until(lambda: node.counted.uncertified == 1)
        await attacker.certified()
        await wire.say(Certified(attacker.token))
        await wire.say(attacker.parcel(1, items(1, "a00"), key=Ed25519PrivateKey.generate()))
        await until(lambda: three.nodes["n00"].counted.forged == 1)
        assert three.nodes["n01"].counted.certificates_refused == 0


async def test_a_chain_has_one_publisher_whatever_trackers_sign(three):
    """Of another's key, of the same key at another node or in another stream: each is another chain, and the true one goes on."""
    node = three.nodes["n00"]
    second = TrackerKey(Ed25519PrivateKey.generate())
    node._tracked.keys.add(second.jwks(), "http://another")
    async with attacked(three) as attacker:
        wire = attacker.wires["n00"]
        true = await a_parcel(wire)
        claims = next(
            one
            for one in (_part(token, 1) for token in wire.tokens)
            if chain_name(STREAM, one["node"], decoded(one["key"])) == true.chain
        )
        said = [(attacker.public, claims["node"]), (decoded(claims["key"]), "a00"), (attacker.public, "a00")]
        later = time.time() + 3600
        before = len(node._chains)
        await wire.say(
            *(Certified(second.certificate(STREAM, key, "", name, "ws://a", later)) for key, name in said)
        )
        await until(lambda: len(node._chains) == before + 3)
        chain = node._members[STREAM].forwarding._chains[true.chain]
        assert chain.certificate.node == claims["node"]
        assert chain.certificate.key.public_bytes_raw() == decoded(claims["key"])
        assert await a_parcel(wire, true.chain)


async def test_what_was_there_already_is_not_new(three):
    """All that came is sent once more, to everybody, as a parcel and as one that was asked for."""
    async with attacked(three) as attacker:
        wire = attacker.wires["n00"]
        await until(lambda: len(wire.parcels) > 20)
        old = list(wire.parcels)
        before = counted(three, "parcels")
        for one in attacker.wires.values():
            await one.say(*old, *map(Resent, old))
        await until(lambda: counted(three, "duplicates") >= 3 * len(old) - 50)
        assert counted(three, "parcels") - before < 50


_JOIN_BOMB = (
    json.dumps({"stream": STREAM, "ticket": "x"}).replace('"x"', "[" * 20_000 + "]" * 20_000).encode()
)
NONSENSE = {
    "random bytes": bytes(range(200, 256)) * 10,
    "nothing": b"",
    "text": "PARCEL",
    "a type that there is not": b"\x63\x00",
    "an oversized parcel": b"\x01" + bytes(8) + b"\x01\x01" + varint(LINK_LIMITS.parcel.items_bytes + 1),
    "a parcel with no end": b"\x01" + bytes(8) + b"\x01\x01" + varint(5000) + b"x" * 10,
    "the last of all numbers": b"\x01" + bytes(8) + varint(2**63 - 1) + b"\x05\x00" + bytes(64),
    "a control message over its limit": b"\x03" + varint(LINK_LIMITS.control_bytes + 1) + b"x" * 70_000,
    "JSON that is deep": b"\x03" + varint(len(_JOIN_BOMB)) + _JOIN_BOMB,
    "a stream's name that is none": b"\x04\x04\xff\xfe/\x00",
    "a thousand messages and one": b"\x04\x04news" * 1001,
    "an oversized frame": bytes(LINK_LIMITS.frame_bytes + 1),
}


async def test_nonsense_ends_the_link_it_came_over_and_nothing_else(three):
    """One thing after the other, each over a link of its own."""
    node = three.nodes["n00"]
    async with attacked(three) as attacker:
        attacker.dials = lambda peer: peer != "n00"
        codes = {}
        for what, frame in NONSENSE.items():
            await attacker.wires["n00"].close()
            await until(lambda: node._links.get("a00") is None)
            wire = attacker.wires["n00"] = await attacker.dial("n00")
            await wire.raw(frame)
            codes[what] = await wire.ended(2)
        assert codes.pop("an oversized frame") == 1009
        assert set(codes.values()) == {1002}, codes
        assert (
            node.counted.misfit >= len(NONSENSE) - 2
        )  # text and oversized frames are the WebSocket's affair
        assert all(wire.is_open for peer, wire in attacker.wires.items() if peer != "n00")


async def test_heads_that_lie_cost_only_who_lies(three):
    """Of chains that are and are not, up to numbers that no item will have: the liar is asked, and nobody waits for it."""
    async with attacked(three) as attacker:
        wire = attacker.wires["n00"]
        true = await a_parcel(wire)
        most = 2**62 - 2
        for begin in (1, true.first, true.last + 1, true.last + 1000, most):
            heads = {true.chain: (begin, most)} | {bytes([0] * 7 + [n]): (1, most) for n in range(200)}
            await wire.say(Heads(heads))
            await asyncio.sleep(0.2)
        await until(lambda: any(isinstance(one, Wanted) for one in wire.heard))
        asked = [one for one in wire.heard if isinstance(one, Wanted)]
        assert len(asked) < 60
        assert all(one.last - one.first < 1000 for one in asked)


async def test_an_item_that_a_neighbour_resends_unasked_goes_on_to_the_others(three):
    """Who answers what nobody asked cannot stop the flood at its neighbours."""
    async with Attacker(three.trackers[0]) as attacker:
        await attacker.linked(*three.nodes)
        three.networks["n01"].silent |= {"n00", "n02"}  # only the attacker hears it
        sent = items(1, "n01")
        await three.nodes["n01"].ready(STREAM)
        await asyncio.sleep(0.3)  # its certificate is everywhere
        began = time.perf_counter()
        await three.nodes["n01"].publish(STREAM, sent)
        parcel = await a_parcel(attacker.wires["n01"])
        await attacker.wires["n00"].say(Resent(parcel))
        await until(lambda: three.sinks["n02"].ids == [sent[0].event_id], 5)
        assert three.sinks["n02"].times[sent[0].event_id] - began < 0.4  # heads are told after 0.5 s


async def test_a_publisher_of_gaps_does_not_make_its_hearers_overrun_the_tracker(three):
    """Every second number is never published: nodes ask for them in vain, and stay members all the while."""
    async with attacked(three, publishes=True) as attacker:
        await attacker.certified()
        for wire in attacker.wires.values():
            await wire.say(Certified(attacker.token))
        refused = {name: [] for name in three.nodes}
        deadline = time.monotonic() + either(2, 15)
        number = 1
        while time.monotonic() < deadline:
            parcels = [attacker.parcel(number + 2 * k, items(1, "a00")) for k in range(20)]
            number += 40
            for wire in attacker.wires.values():
                await wire.say(*parcels)
            for name, node in three.nodes.items():
                if node.health()["tracker_trouble"]:
                    refused[name].append(node.health()["tracker_trouble"])
            await asyncio.sleep(0.2)
        assert not any(refused.values()), refused


async def test_stale_instructions_and_those_of_another_tracker_are_ignored(tracker, three):
    """A tracker between says again what was true before, of this epoch and of one that is over; and another one speaks up."""
    async with FalseTracker(tracker) as false:
        node = await three.add("m00", trackers=(false.url,))
        await three.linked()
        before = set(neighbours_of(node))
        stale = false.answers[-1]
        async with Attacker(tracker) as attacker:
            await until(lambda: "a00" in {one.node for one in attacker.names.values()} or attacker.told)
            await until(
                lambda: (
                    json.loads(false.answers[-1])["streams"][STREAM] != json.loads(stale)["streams"][STREAM]
                )
            )
        await three.linked()
        now = set(neighbours_of(node))
        ignored = node.counted.instructions_ignored
        false.says = stale
        await until(lambda: node.counted.instructions_ignored > ignored, 5)
        assert set(neighbours_of(node)) == now == before
        false.says = None
        await until(lambda: not node.health()["tracker_trouble"])


def arranged(says, *, seed=7, improve_s=0.0, count=32, seconds=0):
    """The links of a simulated overlay in which the 20th node says its round trips so, and whom it had for neighbours in time.

    The decisions are the tracker's own, and the same for the same seed; what is said goes through the wire's form.
    """
    world = World(seed=seed, improve_s=improve_s)
    places = {}

    def rtt_ms(node, peer):
        true_ms = one_way_ms(places[node], places[peer]) + one_way_ms(places[peer], places[node])
        return says(true_ms) if node == LIAR else true_ms

    for number in range(count):
        name = LIAR if number == 20 else f"n{number:02d}"
        places[name] = number % len(REGIONS)
        world.join(name, region=REGIONS[places[name]], rtt_ms=rtt_ms)
        for _ in range(2):
            world.settle()
            for each in list(world.nodes):
                world.speak(each)
    had = set()
    for _ in range(seconds + 1):
        links = world.links()
        had |= {peer for link in links if LIAR in link for peer in link - {LIAR}}
        if seconds:
            world.run(1.0)
    return links, had


LIAR = "liar"


@pytest.mark.parametrize("said_ms", [0.001, 1.0])
@pytest.mark.parametrize(("improve_s", "seed"), [(0.0, 7), (2.0, 7), (2.0, 2), (2.0, 5)])
def test_a_round_trip_that_is_said_to_be_short_changes_no_link_at_all(said_ms, improve_s, seed):
    """The same overlay to the last link, as the other ends say what is true."""
    how = {"improve_s": improve_s, "seed": seed, "seconds": 20 if improve_s else 0}
    true = arranged(lambda ms: ms, **how)
    assert arranged(lambda ms: min(said_ms, ms), **how) == true


def test_a_round_trip_of_nothing_brings_nobody_nearer():
    """0 says that nothing was measured: a link is then as long as its other end says, or longer."""
    links, neighbours = arranged(lambda ms: ms)
    places = {
        name: number % len(REGIONS) for number, name in enumerate(sorted({*chain.from_iterable(links)}))
    }
    true, nothing = Delays(), Delays()
    for delays in (true, nothing):
        for name, place in places.items():
            delays.place(name, REGIONS[place])
        for one, other in (pair for link in links for pair in permutations(link)):
            if one != LIAR or delays is true:
                rtt_ms = one_way_ms(places[one], places[other]) + one_way_ms(places[other], places[one])
                delays.report(one, other, rtt_ms)
    assert len(neighbours) == 4
    assert all(nothing.between(LIAR, peer) >= true.between(LIAR, peer) for peer in neighbours)


def test_who_says_that_all_its_round_trips_are_long_is_not_given_others_for_ever():
    """Who could choose among many neighbours by that could seek out a victim."""
    seconds = either(60, 280)
    _, had = arranged(lambda _: 59_999.0, improve_s=2.0, count=40, seconds=seconds)
    print(f"{len(had)} different neighbours in {seconds} s")
    assert (
        len(had) <= 4 + 16 + seconds / 18
    )  # 16 others in five minutes; without a bound it had 21 in half a minute


def _part(token, at):
    return json.loads(base64.urlsafe_b64decode(token.split(".")[at] + "=="))


def _encoded(document):
    return encoded(json.dumps(document).encode())


def _changed(token, **claims):
    head, _, signature = token.split(".")
    return f"{head}.{_encoded(_part(token, 1) | claims)}.{signature}"


def _unsigned(token, **claims):
    return f"{_encoded(_part(token, 0) | {'alg': 'none'})}.{_encoded(_part(token, 1) | claims)}.AA"
