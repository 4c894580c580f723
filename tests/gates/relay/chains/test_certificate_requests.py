"""Tests of fetching missing certificates: which link is asked, how many at a time, and what happens on a timeout."""

from __future__ import annotations

import pytest
from support.chained import CHAIN, chain_of
from support.fake_link import FakeLink

from triplewire.gates.relay.node.announced_chains import (
    CertificateRequests,
    Head,
)
from triplewire.gates.relay.protocol.messages import MOST_NEEDED, Need

HEAD = Head(1, 5, 3)


def request_sizes(link):
    """Return the number of chains in each certificate request sent over the link."""
    return [len(need.chains) for need in link.of(Need)]


def test_certificates_are_requested_in_limited_groups():
    needs, link = CertificateRequests(1_000), FakeLink("a")
    chains = [chain_of(number) for number in range(2 * MOST_NEEDED + 50)]
    for chain in chains:
        needs.told(chain, link, HEAD)
    needs.ask(0.0)
    for number, chain in enumerate(chains):
        assert len(request_sizes(link)) == number // MOST_NEEDED + 1
        assert needs.came(chain, 0.1) == {link: HEAD}
    assert request_sizes(link) == [MOST_NEEDED, MOST_NEEDED, 50]
    assert [chain for need in link.of(Need) for chain in need.chains] == chains
    assert len(needs) == 0 and needs.came(CHAIN, 0.2) == {}


def test_second_announcer_is_asked_only_after_the_first_times_out():
    needs, a, b = CertificateRequests(1_000), FakeLink("a"), FakeLink("b")
    needs.told(CHAIN, a, HEAD)
    needs.ask(0.0)
    needs.told(CHAIN, b, Head(4, 9, 4))
    needs.told(CHAIN, a, Head(1, 6, 3))
    needs.told(CHAIN, b)
    needs.ask(0.9)
    assert (request_sizes(a), request_sizes(b)) == ([1], [])
    needs.ask(1.0)
    assert (request_sizes(a), request_sizes(b)) == ([1], [1])
    assert needs.came(CHAIN, 1.1) == {a: Head(1, 6, 3), b: Head(4, 9, 4)}


def test_invented_chains_are_dropped_after_three_attempts():
    needs, liar, b = CertificateRequests(1_000), FakeLink("liar"), FakeLink("b")
    for number in range(500):
        needs.told(chain_of(number), liar, HEAD)
    needs.ask(0.0)
    needs.told(CHAIN, b, HEAD)
    now = 0.0
    while len(needs) > 1:
        now += 1.0
        needs.ask(now)
        assert now < 100
    assert request_sizes(b)[0] == 1
    assert sum(request_sizes(liar)) == 1_500


def test_flood_of_invented_chains_does_not_block_other_links():
    needs, liar, b = CertificateRequests(1_000), FakeLink("liar"), FakeLink("b")
    made_up = 0
    for now in range(20):
        for _ in range(1_000):
            needs.told(chain_of(made_up := made_up + 1), liar, HEAD)
        needs.parcel(CHAIN, b, float(now))
        assert request_sizes(b) == [1] * (now + 1)
        assert needs.came(CHAIN, now + 0.1) == {b: None}


@pytest.mark.parametrize("liar_is_first", [True, False])
def test_real_chain_among_invented_ones_is_requested_from_the_honest_link(liar_is_first):
    needs, liar, b = CertificateRequests(1_000), FakeLink("liar"), FakeLink("b")
    for number in range(MOST_NEEDED):
        needs.told(chain_of(number), liar, HEAD)
    for link in (liar, b) if liar_is_first else (b, liar):
        needs.told(CHAIN, link, HEAD)
    needs.ask(0.0)
    assert request_sizes(b) == [1]


def test_number_of_pending_certificates_is_bounded():
    needs, links = CertificateRequests(10), [FakeLink(str(number)) for number in range(100)]
    for number in range(100):
        needs.told(chain_of(number), links[0], HEAD)
    assert len(needs) == 10
    for number, link in enumerate(links[1:]):
        for which in range(100):
            needs.told(chain_of(100 * number + which), link, HEAD)
    assert 80 <= len(needs) < 300


def test_closed_link_passes_its_requests_to_other_announcers():
    needs, a, b = CertificateRequests(1_000), FakeLink("a"), FakeLink("b")
    for number in range(2):
        needs.told(chain_of(number), a, HEAD)
    needs.told(chain_of(1), b, HEAD)
    needs.ask(0.0)
    needs.closed(a)
    needs.ask(0.1)
    assert [need.chains for need in b.of(Need)] == [(chain_of(1),)]
    needs.closed(b)
    needs.closed(b)
    assert len(needs) == 0


def test_unknown_batches_trigger_one_request_per_link_and_second():
    needs, a, b = CertificateRequests(1_000), FakeLink("a"), FakeLink("b")
    for number in range(100):
        needs.parcel(chain_of(number), a, number / 100)
    needs.parcel(CHAIN, b, 0.5)
    assert (len(needs), request_sizes(a), request_sizes(b)) == (2, [1], [1])
    needs.came(chain_of(0), 1.0)
    needs.parcel(chain_of(0), a, 1.0)
    assert request_sizes(a) == [1, 1]
    assert needs.came(chain_of(0), 1.1) == {a: None}
