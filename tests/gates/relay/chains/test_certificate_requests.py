"""Tests of fetching missing certificates: which link is asked, how many at a time, and what happens on a timeout."""

from __future__ import annotations

import pytest
from support.fake_link import FakeLink
from support.signed_batches import CHAIN, make_chain_id

from triplewire.gates.relay.node.chain_router import AnnouncedEventRange, CertificateFetcher
from triplewire.gates.relay.protocol.messages import MAX_CERTIFICATES_PER_REQUEST, CertificateRequest

HEAD = AnnouncedEventRange(1, 5, 3)


def request_sizes(link):
    """Return the number of chains in each certificate request sent over the link."""
    return [len(need.chain_ids) for need in link.of(CertificateRequest)]


def test_certificates_are_requested_in_limited_groups():
    needs, link = CertificateFetcher(1_000), FakeLink("a")
    chains = [make_chain_id(number) for number in range(2 * MAX_CERTIFICATES_PER_REQUEST + 50)]
    for chain in chains:
        needs.queue_certificate_request(chain, link, HEAD)
    needs.send_requests(0.0)
    for number, chain in enumerate(chains):
        assert len(request_sizes(link)) == number // MAX_CERTIFICATES_PER_REQUEST + 1
        assert needs.mark_certificate_received(chain, 0.1) == {link: HEAD}
    assert request_sizes(link) == [MAX_CERTIFICATES_PER_REQUEST, MAX_CERTIFICATES_PER_REQUEST, 50]
    assert [chain for need in link.of(CertificateRequest) for chain in need.chain_ids] == chains
    assert len(needs) == 0 and needs.mark_certificate_received(CHAIN, 0.2) == {}


def test_second_peer_is_asked_for_a_certificate_only_after_the_first_times_out():
    needs, a, b = CertificateFetcher(1_000), FakeLink("a"), FakeLink("b")
    needs.queue_certificate_request(CHAIN, a, HEAD)
    needs.send_requests(0.0)
    needs.queue_certificate_request(CHAIN, b, AnnouncedEventRange(4, 9, 4))
    needs.queue_certificate_request(CHAIN, a, AnnouncedEventRange(1, 6, 3))
    needs.queue_certificate_request(CHAIN, b)
    needs.send_requests(0.9)
    assert (request_sizes(a), request_sizes(b)) == ([1], [])
    needs.send_requests(1.0)
    assert (request_sizes(a), request_sizes(b)) == ([1], [1])
    assert needs.mark_certificate_received(CHAIN, 1.1) == {
        a: AnnouncedEventRange(1, 6, 3),
        b: AnnouncedEventRange(4, 9, 4),
    }


def test_unanswered_certificate_request_is_dropped_after_three_attempts():
    needs, liar, b = CertificateFetcher(1_000), FakeLink("liar"), FakeLink("b")
    for number in range(500):
        needs.queue_certificate_request(make_chain_id(number), liar, HEAD)
    needs.send_requests(0.0)
    needs.queue_certificate_request(CHAIN, b, HEAD)
    now = 0.0
    while len(needs) > 1:
        now += 1.0
        needs.send_requests(now)
        assert now < 100
    assert request_sizes(b)[0] == 1
    assert sum(request_sizes(liar)) == 1_500


def test_peer_announcing_many_fake_publishers_does_not_block_requests_to_other_peers():
    needs, liar, b = CertificateFetcher(1_000), FakeLink("liar"), FakeLink("b")
    made_up = 0
    for now in range(20):
        for _ in range(1_000):
            needs.queue_certificate_request(make_chain_id(made_up := made_up + 1), liar, HEAD)
        needs.request_certificate_for_batch(CHAIN, b, float(now))
        assert request_sizes(b) == [1] * (now + 1)
        assert needs.mark_certificate_received(CHAIN, now + 0.1) == {b: None}


@pytest.mark.parametrize("liar_is_first", [True, False])
def test_real_certificate_is_requested_from_an_honest_peer_despite_fake_announcements(liar_is_first):
    needs, liar, b = CertificateFetcher(1_000), FakeLink("liar"), FakeLink("b")
    for number in range(MAX_CERTIFICATES_PER_REQUEST):
        needs.queue_certificate_request(make_chain_id(number), liar, HEAD)
    for link in (liar, b) if liar_is_first else (b, liar):
        needs.queue_certificate_request(CHAIN, link, HEAD)
    needs.send_requests(0.0)
    assert request_sizes(b) == [1]


def test_number_of_pending_certificates_is_bounded():
    needs, links = CertificateFetcher(10), [FakeLink(str(number)) for number in range(100)]
    for number in range(100):
        needs.queue_certificate_request(make_chain_id(number), links[0], HEAD)
    assert len(needs) == 10
    for number, link in enumerate(links[1:]):
        for which in range(100):
            needs.queue_certificate_request(make_chain_id(100 * number + which), link, HEAD)
    assert 80 <= len(needs) < 300


def test_certificate_requests_move_to_another_peer_when_a_link_closes():
    needs, a, b = CertificateFetcher(1_000), FakeLink("a"), FakeLink("b")
    for number in range(2):
        needs.queue_certificate_request(make_chain_id(number), a, HEAD)
    needs.queue_certificate_request(make_chain_id(1), b, HEAD)
    needs.send_requests(0.0)
    needs.remove_link(a)
    needs.send_requests(0.1)
    assert [need.chain_ids for need in b.of(CertificateRequest)] == [(make_chain_id(1),)]
    needs.remove_link(b)
    needs.remove_link(b)
    assert len(needs) == 0


def test_batches_of_unknown_publishers_cause_one_certificate_request_per_link_per_second():
    needs, a, b = CertificateFetcher(1_000), FakeLink("a"), FakeLink("b")
    for number in range(100):
        needs.request_certificate_for_batch(make_chain_id(number), a, number / 100)
    needs.request_certificate_for_batch(CHAIN, b, 0.5)
    assert (len(needs), request_sizes(a), request_sizes(b)) == (2, [1], [1])
    needs.mark_certificate_received(make_chain_id(0), 1.0)
    needs.request_certificate_for_batch(make_chain_id(0), a, 1.0)
    assert request_sizes(a) == [1, 1]
    assert needs.mark_certificate_received(make_chain_id(0), 1.1) == {a: None}
