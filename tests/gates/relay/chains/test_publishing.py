"""Tests of numbering, batching and signing a node's own events."""

from __future__ import annotations

import asyncio

import pytest
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PublicKey
from hypothesis import given, settings
from hypothesis import strategies as st
from support.examples import examples
from support.overlay import items

from triplewire.broker.config.overlay import RelayConfig
from triplewire.broker.errors import EngineError
from triplewire.gates.relay.chains import publishing
from triplewire.gates.relay.chains.counts import RelayNodeCounters
from triplewire.gates.relay.chains.publishing import LocalPublisherChain, wait_until_sent
from triplewire.gates.relay.protocol.signed_batches import (
    BatchLimits,
    derive_chain_id,
    unpack_events,
    verify_batch,
    verify_key_possession_proof,
)
from triplewire.gates.relay.protocol.tickets import decode_base64url


def make_chain(sent, **settings_):
    return LocalPublisherChain("news", "n", RelayConfig(**settings_), RelayNodeCounters(), sent.append)


@settings(max_examples=examples(30), deadline=None)
@given(st.lists(st.tuples(st.integers(1, 8), st.integers(0, 600), st.sampled_from([0, 0, 0.002])), max_size=20))
def test_published_events_are_sent_once_in_order_and_within_the_batch_size(calls):

    async def publish():
        sent = []
        chain = make_chain(sent, batch_s=0.001, batch_bytes=1_500)
        expected, waiting = [], []
        for count, size, pause_s in calls:
            some = items(count, size=size)
            expected += [item.event_id for item in some]
            waiting.append(asyncio.create_task(wait_until_sent(chain.append_events(some))))
            await asyncio.sleep(pause_s)
        await asyncio.gather(*waiting)
        return chain, sent, expected

    chain, sent, expected = asyncio.run(publish())
    assert [item.event_id for parcel in sent for item in unpack_events(parcel)] == expected
    following = 1
    for parcel in sent:
        assert (parcel.chain_id, parcel.first_event_number) == (chain.chain_id, following)
        assert verify_batch(parcel, Ed25519PublicKey.from_public_bytes(decode_base64url(chain.public_key)))
        assert len(parcel.encoded_events) <= 1_500 or parcel.event_count == 1
        following = parcel.last_event_number + 1


async def test_key_proof_is_valid_only_for_its_stream_node_and_key():
    one, other = make_chain([]), make_chain([])
    key, proof = decode_base64url(one.public_key), decode_base64url(one.key_possession_proof)
    assert (one.chain_id, one.chain_id == other.chain_id) == (derive_chain_id("news", "n", key), False)
    assert verify_key_possession_proof("news", "n", key, proof)
    for stream, node, another in (
        ("new", "n", key),
        ("news", "m", key),
        ("news", "n", decode_base64url(other.public_key)),
    ):
        assert not verify_key_possession_proof(stream, node, another, proof)
    assert not verify_key_possession_proof("news", "n", key[1:], proof)


@pytest.mark.usefixtures("simulated_time")
async def test_first_event_after_a_pause_is_sent_at_once_and_later_ones_are_batched():
    sent = []
    chain = make_chain(sent, batch_s=0.05)
    first = chain.append_events(items(1))
    assert len(sent) == 1 and first[0].done()
    second, third = chain.append_events(items(1)), chain.append_events(items(2))
    assert len(sent) == 1
    assert second == third
    await wait_until_sent([*second, *third])
    assert [parcel.event_count for parcel in sent] == [1, 3]


async def test_flush_sends_pending_events_once():
    sent = []
    chain = make_chain(sent, batch_s=10)
    chain.append_events(items(1))
    left = chain.append_events(items(1))
    chain.flush()
    chain.flush()
    await wait_until_sent(left)
    assert len(sent) == 2


async def test_oversized_event_raises_an_error_without_using_up_a_sequence_number(monkeypatch):
    seal = publishing.sign_batch
    monkeypatch.setattr(publishing, "sign_batch", lambda *given: seal(*given, BatchLimits(max_events_bytes=1_000)))
    sent = []
    chain = make_chain(sent)
    with pytest.raises(EngineError, match="cannot send"):
        await wait_until_sent(chain.append_events(items(1, size=2_000)))
    await wait_until_sent(chain.append_events(items(1)))
    assert [parcel.first_event_number for parcel in sent] == [1]


async def test_send_failure_is_raised_to_the_publisher_and_later_events_are_sent(caplog):
    sent = []
    chain = make_chain(sent)
    chain._send_batch = lambda _: {}["nothing"]
    with pytest.raises(EngineError, match="KeyError"):
        await wait_until_sent(chain.append_events(items(1)))
    assert "KeyError" in caplog.text
    chain._send_batch = sent.append
    await wait_until_sent(chain.append_events(items(1)))
    assert len(sent) == 1
