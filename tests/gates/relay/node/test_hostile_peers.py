"""A misbehaving member of an overlay is refused and counted, and does not affect the other members.

The attacker has valid tickets and links to three honest nodes. Two of these publish throughout each test, and every
honest node must receive every item once and in order.
"""

from __future__ import annotations

import asyncio
import base64
import contextlib
import json
import time

import pytest
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from support.attacker import Attacker
from support.overlay import STREAM, Overlay, items, tracker, until
from support.resilience import Flow

from triplewire.gates.relay.protocol.messages import LINK_LIMITS, Certified
from triplewire.gates.relay.protocol.parcels import chain_name, varint
from triplewire.gates.relay.protocol.tickets import TrackerKey, encoded

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("simulated_time")]

PUBLISHERS = ("n01", "n02")


@pytest.fixture
async def three():
    """Three honest nodes."""
    async with tracker(improve_s=0) as url, Overlay(url) as overlay:
        await overlay.grow(3)
        yield overlay


@contextlib.asynccontextmanager
async def attacked(overlay, *, publishes=False, ignored=None):
    """Provide an attacker that is linked to every node, and check at the end that no honest item was lost.

    The check leaves out the attacker's own chain if it `publishes`, or else the source and chain in `ignored`.
    """
    async with Attacker(overlay.trackers[0]) as attacker:
        await attacker.linked(*overlay.nodes)
        async with Flow(overlay, *PUBLISHERS) as flow:
            yield attacker
            await flow.stop()
            await flow.all_have(but=(attacker.name, attacker.chain.hex()) if publishes else ignored)


async def a_parcel(wire, chain=None):
    """One that comes over the link, of that chain if one is named."""
    await until(lambda: any(chain in {None, one.chain} for one in wire.parcels))
    return next(one for one in reversed(wire.parcels) if chain in {None, one.chain})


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
            assert await wire.ended() == 1002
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
            codes[what] = await wire.ended()
        assert codes.pop("an oversized frame") == 1009
        assert set(codes.values()) == {1002}, codes
        assert (
            node.counted.misfit >= len(NONSENSE) - 2
        )  # text and oversized frames are the WebSocket's affair
        assert all(wire.is_open for peer, wire in attacker.wires.items() if peer != "n00")


async def test_a_publisher_of_gaps_does_not_make_its_hearers_overrun_the_tracker(three):
    """Every second number is never published: nodes ask for them in vain, and stay members all the while."""
    async with attacked(three, publishes=True) as attacker:
        await attacker.certified()
        for wire in attacker.wires.values():
            await wire.say(Certified(attacker.token))
        refused = {name: [] for name in three.nodes}
        for number in range(1, 600, 40):
            parcels = [attacker.parcel(number + 2 * k, items(1, "a00")) for k in range(20)]
            for wire in attacker.wires.values():
                await wire.say(*parcels)
            for name, node in three.nodes.items():
                if node.health()["tracker_trouble"]:
                    refused[name].append(node.health()["tracker_trouble"])
            await asyncio.sleep(0.2)
        assert not any(refused.values()), refused


async def test_a_flood_of_certificates_takes_what_is_set_and_no_more():
    """Good ones, of a tracker that the node trusts; each with a first parcel."""
    async with tracker(improve_s=0) as url, Overlay(url, chains=200) as overlay:
        await overlay.grow(3)
        key = TrackerKey(Ed25519PrivateKey.generate())
        for node in overlay.nodes.values():
            node._tracked.keys.add(key.jwks(), "http://a-test")
        async with attacked(overlay, ignored=("x", "")) as attacker:
            await until(lambda: len(overlay.nodes["n00"]._chains) == len(PUBLISHERS))
            wire = attacker.wires["n00"]
            later = time.time() + 600
            for _ in range(600):
                signer = Ed25519PrivateKey.generate()
                token, chain = certificate_of(key, signer, later)
                await wire.say(Certified(token), attacker.parcel(1, items(1, "x"), chain=chain, key=signer))
            await until(lambda: overlay.nodes["n00"].counted.certificates_refused >= 300)
            for node in overlay.nodes.values():
                assert len(node._chains) <= 200


def certificate_of(key, signer, expires):
    """A chain's certificate and its name."""
    public = signer.public_key().public_bytes_raw()
    return key.certificate(STREAM, public, "", "x", "ws://x", expires), chain_name(STREAM, "x", public)


def _part(token, at):
    return json.loads(base64.urlsafe_b64decode(token.split(".")[at] + "=="))


def _encoded(document):
    return encoded(json.dumps(document).encode())


def _changed(token, **claims):
    head, _, signature = token.split(".")
    return f"{head}.{_encoded(_part(token, 1) | claims)}.{signature}"


def _unsigned(token, **claims):
    return f"{_encoded(_part(token, 0) | {'alg': 'none'})}.{_encoded(_part(token, 1) | claims)}.AA"
