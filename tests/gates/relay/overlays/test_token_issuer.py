"""Tests of signing, caching and renewing tickets and certificates."""

from __future__ import annotations

import pytest
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from triplewire.gates.relay.overlays.counts import TrackerCounters
from triplewire.gates.relay.overlays.token_issuer import StreamTokenIssuer
from triplewire.gates.relay.protocol.signed_batches import create_key_possession_proof, derive_chain_id
from triplewire.gates.relay.protocol.tickets import (
    MAX_CLOCK_SKEW_S,
    TrackerSigningKey,
    TrustedTrackerKeys,
    decode_base64url,
    encode_base64url,
)

LIFE_S = 300.0
PRIVATE = [Ed25519PrivateKey.generate() for _ in range(70)]
KEYS = [encode_base64url(each.public_key().public_bytes_raw()) for each in PRIVATE]
KEY, OTHER = KEYS[:2]


class Clock:
    now = 1_800_000_000.0

    def __call__(self):
        return self.now


def make_issuer():
    clock = Clock()
    key = TrackerSigningKey.load_or_create(None, clock)
    keys = TrustedTrackerKeys()
    keys.add_tracker_keys(key.export_jwks(), "http://t")
    return StreamTokenIssuer(key, "S", "epoch", LIFE_S, clock, TrackerCounters()), clock, keys


def issue_certificate(issuer, key=KEY, publisher="p", node="n", proof=None):
    proof = proof or encode_base64url(create_key_possession_proof("S", node, PRIVATE[KEYS.index(key)]))
    return issuer.get_publisher_certificate(key, proof, publisher, node, "ws://n/links")


def chain_id_of(key=KEY, node="n"):
    return derive_chain_id("S", node, decode_base64url(key)).hex()


def test_both_ends_get_the_same_ticket_signed_once():
    issuer, clock, keys = make_issuer()
    token = issuer.get_link_ticket("a", "b")
    assert issuer.get_link_ticket("b", "a") == token
    assert issuer._counters.signed == 1
    verified_ticket = keys.verify_link_ticket(token, clock.now)
    assert (verified_ticket.stream_name, verified_ticket.node_id_pair) == ("S", {"a", "b"})
    assert verified_ticket.expires_at == clock.now + LIFE_S


def test_ticket_is_always_valid_for_at_least_half_its_lifetime():
    issuer, clock, keys = make_issuer()
    for _ in range(50):
        verified_ticket = keys.verify_link_ticket(issuer.get_link_ticket("a", "b"), clock.now)
        assert LIFE_S / 2 <= verified_ticket.expires_at - clock.now <= LIFE_S
        clock.now += 17.0
    assert issuer._counters.signed == 1 + 50 * 17 // 151


def test_ticket_is_renewed_after_the_clock_is_set_back():
    issuer, clock, keys = make_issuer()
    issuer.get_link_ticket("a", "b")
    clock.now -= 3600
    assert keys.verify_link_ticket(issuer.get_link_ticket("a", "b"), clock.now).expires_at == clock.now + LIFE_S


def test_discarded_ticket_is_signed_again():
    issuer, clock, _ = make_issuer()
    first = issuer.get_link_ticket("a", "b")
    issuer.discard_link_ticket("b", "a")
    clock.now += 1
    assert issuer.get_link_ticket("a", "b") != first
    issuer.discard_link_ticket("x", "y")


def test_certificate_is_renewed_at_half_its_lifetime_or_when_its_publisher_changes():
    issuer, clock, keys = make_issuer()
    first = issue_certificate(issuer)
    assert issue_certificate(issuer) == first
    clock.now += 100
    other = issue_certificate(issuer, publisher="q")
    assert keys.verify_certificate(other, clock.now).publisher_client_id == "q"
    clock.now += LIFE_S / 2 + 1
    newer = issue_certificate(issuer, publisher="q")
    assert newer != other
    assert keys.verify_certificate(newer, clock.now).expires_at == clock.now + LIFE_S
    assert issuer.find_publishing_node_id(chain_id_of()) == "n"


def test_publisher_id_in_a_certificate_differs_for_each_node_and_key():
    issuer, clock, keys = make_issuer()
    chains = {
        keys.verify_certificate(issue_certificate(issuer, key, node=node), clock.now).chain_id.hex()
        for key in (KEY, OTHER)
        for node in "nm"
    }
    assert chains == {chain_id_of(key, node) for key in (KEY, OTHER) for node in "nm"}
    assert len(chains) == 4


def test_invalid_proof_of_key_possession_gets_no_new_certificate():
    issuer, clock, _ = make_issuer()
    true, wrong = (
        issue_certificate(issuer),
        encode_base64url(create_key_possession_proof("S", "n", PRIVATE[1])),
    )
    assert issue_certificate(issuer, proof=wrong) == true  # The existing certificate is public anyway.
    assert issue_certificate(issuer, proof=wrong, publisher="thief") == ""
    clock.now += LIFE_S / 2 + 1
    for proof in (
        wrong,
        encode_base64url(create_key_possession_proof("T", "n", PRIVATE[0])),
        encode_base64url(create_key_possession_proof("S", "m", PRIVATE[0])),
    ):
        assert issue_certificate(issuer, proof=proof) == ""
    assert issuer._counters.unproven == 4
    assert issuer.find_publishing_node_id(chain_id_of()) == "n"
    assert issue_certificate(issuer) not in {"", true}


def test_repeated_invalid_proof_of_key_possession_is_verified_only_once(monkeypatch):
    monkeypatch.setattr("triplewire.gates.relay.overlays.token_issuer._MAX_CACHED_REJECTED_KEY_PROOFS", 2)
    issuer, _, _ = make_issuer()
    wrong = encode_base64url(create_key_possession_proof("S", "n", PRIVATE[1]))
    for _ in range(10):
        assert issue_certificate(issuer, proof=wrong) == ""
    assert (issuer._counters.proofs, issuer._counters.unproven) == (1, 10)
    assert issue_certificate(issuer)
    assert issuer._counters.proofs == 2
    for node in "mop":
        assert issue_certificate(issuer, node=node, proof=wrong) == ""
    assert [*issuer._rejected_key_proofs_by_node] == ["o", "p"]
    assert issuer._counters.proofs == 5


def test_node_with_64_publisher_certificates_gets_no_more_until_they_expire():
    issuer, clock, _ = make_issuer()
    for key in KEYS[:64]:
        assert issue_certificate(issuer, key)
    assert issue_certificate(issuer, KEYS[64]) == ""
    assert issue_certificate(issuer, KEYS[65], node="m")
    clock.now += LIFE_S + MAX_CLOCK_SKEW_S
    assert issue_certificate(issuer, KEYS[64])
    assert issuer.find_publishing_node_id(chain_id_of(KEYS[0])) is None


def test_certificates_from_a_clock_that_was_ahead_do_not_block_new_ones():
    issuer, clock, _ = make_issuer()
    clock.now += 365 * 86_400
    for key in KEYS[:64]:
        assert issue_certificate(issuer, key)
    clock.now -= 365 * 86_400
    assert issue_certificate(issuer, KEYS[64])
    assert issue_certificate(issuer, KEYS[64])


@pytest.mark.slow
def test_oldest_publisher_certificates_are_evicted_beyond_the_per_stream_limit(monkeypatch):
    monkeypatch.setattr("triplewire.gates.relay.overlays.token_issuer._MAX_CERTIFICATES_PER_STREAM", 100)
    issuer, _, _ = make_issuer()
    assert issue_certificate(issuer)
    for number in range(1, 1000):
        assert issue_certificate(issuer, node=f"n{number}")
        if number % 50 == 0:
            assert issue_certificate(issuer)
            assert issuer.find_publishing_node_id(chain_id_of()) == "n"
    assert len(issuer._certificates_by_chain_id) <= 100
    assert sum(issuer._certificate_counts_by_node.values()) == len(issuer._certificates_by_chain_id)
