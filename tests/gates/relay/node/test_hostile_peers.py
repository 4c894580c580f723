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
from support.overlay import STREAM, LocalOverlay, items, tracker
from support.resilience import PublishingFlow
from support.waiting import until

from triplewire.gates.relay.protocol.messages import DEFAULT_LINK_FRAME_LIMITS, CertificateMessage
from triplewire.gates.relay.protocol.signed_batches import derive_chain_id, encode_varint
from triplewire.gates.relay.protocol.tickets import TrackerSigningKey, encode_base64url

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("simulated_time")]

PUBLISHERS = ("n01", "n02")


@pytest.fixture
async def three():
    """Three honest nodes."""
    async with tracker(improve_s=0) as url, LocalOverlay(url) as overlay:
        await overlay.grow(3)
        yield overlay


@contextlib.asynccontextmanager
async def attacked(overlay, *, publishes=False, ignored=None):
    """Provide an attacker that is linked to every node, and check at the end that no honest item was lost.

    The check leaves out the attacker's own chain if it `publishes`, or else the source and chain in `ignored`.
    """
    async with Attacker(overlay.trackers[0]) as attacker:
        await attacker.linked(*overlay.nodes)
        async with PublishingFlow(overlay, *PUBLISHERS) as flow:
            yield attacker
            await flow.stop()
            await flow.assert_all_received(but=(attacker.name, attacker.chain.hex()) if publishes else ignored)


async def wait_for_batch(wire, chain=None):
    """Wait for a batch on the link, of `chain` if that is given, and return it."""
    await until(lambda: any(chain in {None, batch.chain_id} for batch in wire.parcels))
    return next(batch for batch in reversed(wire.parcels) if chain in {None, batch.chain_id})


async def test_forged_certificates_are_refused_and_close_their_link(three):
    """The attacker signs certificates itself, alters real ones, and presents a ticket as a certificate."""
    node = three.nodes["n00"]
    async with attacked(three) as attacker:
        attacker.dials = lambda peer: peer != "n00"
        wire = attacker.wires["n00"]
        await wait_for_batch(wire)
        kid = _decode_jwt_part(wire.tokens[0], 0)["kid"]
        forger = TrackerSigningKey(Ed25519PrivateKey.generate())
        forger.kid = kid
        key = attacker.public
        later = time.time() + 60
        forged = [
            forger.sign_publisher_certificate(STREAM, key, "", attacker.name, "ws://a", later),
            _alter_claims(wire.tokens[0], key=encode_base64url(key)),
            _alter_claims(wire.tokens[0], node=attacker.name),
            _strip_signature(wire.tokens[0], key=encode_base64url(key)),
        ]
        for count, token in enumerate(forged, 1):
            await wire.say(*[CertificateMessage(token)] * 40)
            assert await wire.ended() == 1002
            assert node.counters.certificates_refused == count
            await until(lambda: node._link_manager.get("a00") is None)
            wire = attacker.wires["n00"] = await attacker.share("n00")
        await wire.say(CertificateMessage(attacker.names["n00"].ticket))
        await until(lambda: node.counters.certificates_refused == len(forged) + 1)
        await wire.say(attacker.parcel(1, items(1, "forged")))
        await until(lambda: node.counters.uncertified == 1)
        await attacker.certified()
        await wire.say(CertificateMessage(attacker.token))
        await wire.say(attacker.parcel(1, items(1, "a00"), key=Ed25519PrivateKey.generate()))
        await until(lambda: three.nodes["n00"].counters.forged == 1)
        assert three.nodes["n01"].counters.certificates_refused == 0


_JOIN_BOMB = json.dumps({"stream": STREAM, "ticket": "x"}).replace('"x"', "[" * 20_000 + "]" * 20_000).encode()
MALFORMED_FRAMES = {
    "random bytes": bytes(range(200, 256)) * 10,
    "nothing": b"",
    "text": "PARCEL",
    "a type that there is not": b"\x63\x00",
    "an oversized parcel": b"\x01"
    + bytes(8)
    + b"\x01\x01"
    + encode_varint(DEFAULT_LINK_FRAME_LIMITS.batch_limits.max_events_bytes + 1),
    "a parcel with no end": b"\x01" + bytes(8) + b"\x01\x01" + encode_varint(5000) + b"x" * 10,
    "the last of all numbers": b"\x01" + bytes(8) + encode_varint(2**63 - 1) + b"\x05\x00" + bytes(64),
    "a control message over its limit": b"\x03"
    + encode_varint(DEFAULT_LINK_FRAME_LIMITS.max_control_message_bytes + 1)
    + b"x" * 70_000,
    "JSON that is deep": b"\x03" + encode_varint(len(_JOIN_BOMB)) + _JOIN_BOMB,
    "a stream's name that is none": b"\x04\x04\xff\xfe/\x00",
    "a thousand messages and one": b"\x04\x04news" * 1001,
    "an oversized frame": bytes(DEFAULT_LINK_FRAME_LIMITS.max_frame_bytes + 1),
}


async def test_malformed_frame_closes_only_its_own_link(three):
    node = three.nodes["n00"]
    async with attacked(three) as attacker:
        attacker.dials = lambda peer: peer != "n00"
        codes = {}
        for what, frame in MALFORMED_FRAMES.items():
            await attacker.wires["n00"].close()
            await until(lambda: node._link_manager.get("a00") is None)
            wire = attacker.wires["n00"] = await attacker.dial("n00")
            await wire.raw(frame)
            codes[what] = await wire.ended()
        assert codes.pop("an oversized frame") == 1009
        assert set(codes.values()) == {1002}, codes
        # The WebSocket layer rejects text and oversized frames.
        assert node.counters.misfit >= len(MALFORMED_FRAMES) - 2
        assert all(wire.is_open for peer, wire in attacker.wires.items() if peer != "n00")


async def test_publisher_that_skips_sequence_numbers_does_not_make_nodes_overload_the_tracker(three):
    """Every second sequence number is skipped, so the nodes keep asking for the chain's origin."""
    async with attacked(three, publishes=True) as attacker:
        await attacker.certified()
        for wire in attacker.wires.values():
            await wire.say(CertificateMessage(attacker.token))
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


async def test_flood_of_valid_certificates_is_refused_beyond_the_configured_publisher_limit():
    async with tracker(improve_s=0) as url, LocalOverlay(url, chains=200) as overlay:
        await overlay.grow(3)
        key = TrackerSigningKey(Ed25519PrivateKey.generate())
        for node in overlay.nodes.values():
            node._tracker_sessions.trusted_public_keys.add_tracker_keys(key.export_jwks(), "http://a-test")
        async with attacked(overlay, ignored=("x", "")) as attacker:
            await until(lambda: len(overlay.nodes["n00"]._memberships_by_chain) == len(PUBLISHERS))
            wire = attacker.wires["n00"]
            later = time.time() + 600
            for _ in range(600):
                signer = Ed25519PrivateKey.generate()
                token, chain = make_certificate(key, signer, later)
                await wire.say(CertificateMessage(token), attacker.parcel(1, items(1, "x"), chain=chain, key=signer))
            await until(lambda: overlay.nodes["n00"].counters.certificates_refused >= 300)
            for node in overlay.nodes.values():
                assert len(node._memberships_by_chain) <= 200


def make_certificate(key, signer, expires):
    """Return a certificate for the signer's chain, and the chain's ID."""
    public = signer.public_key().public_bytes_raw()
    return key.sign_publisher_certificate(STREAM, public, "", "x", "ws://x", expires), derive_chain_id(
        STREAM, "x", public
    )


def _decode_jwt_part(token, index):
    return json.loads(base64.urlsafe_b64decode(token.split(".")[index] + "=="))


def _encode_jwt_part(document):
    return encode_base64url(json.dumps(document).encode())


def _alter_claims(token, **claims):
    head, _, signature = token.split(".")
    return f"{head}.{_encode_jwt_part(_decode_jwt_part(token, 1) | claims)}.{signature}"


def _strip_signature(token, **claims):
    return (
        f"{_encode_jwt_part(_decode_jwt_part(token, 0) | {'alg': 'none'})}."
        f"{_encode_jwt_part(_decode_jwt_part(token, 1) | claims)}.AA"
    )
