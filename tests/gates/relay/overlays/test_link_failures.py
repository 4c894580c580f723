"""Tests of blocking pairs that cannot link, and of the limits that keep a node from choosing its neighbors that way."""

from __future__ import annotations

from triplewire.gates.relay.overlays.link_failures import LinkFailureDetector

AFTER_S, FORGIVE_S, BURST = 10.0, 60.0, 3


def make_detector():
    return LinkFailureDetector(AFTER_S, FORGIVE_S, BURST)


def report_mutually_unreachable(detector, one, other, now):
    """Let both nodes report twice that they cannot reach each other, and return whether the pair is blocked."""
    given_up = [
        detector.block_peers_with_failed_links(here, [there], {there: None}, now)
        for here, there in 2 * [(one, other), (other, one)]
    ]
    return any(given_up)


def test_unreachable_pair_is_blocked_after_two_reports():
    found = make_detector()
    assert found.block_peers_with_failed_links("a", ["b"], {"b": None}, 0.0) == []
    assert found.block_peers_with_failed_links("b", ["a"], {}, 0.1) == []
    assert found.block_peers_with_failed_links("a", ["b"], {"b": None}, 0.2) == ["b"]
    # The reports of both ends were cleared.
    assert found.block_peers_with_failed_links("b", ["a"], {}, 0.3) == []


def test_node_pair_whose_link_is_missing_is_blocked_only_after_the_timeout():
    found = make_detector()
    for now in (0.0, 3.0, 6.0, 9.0):
        assert found.block_peers_with_failed_links("a", ["b"], {}, now) == []
        assert found.block_peers_with_failed_links("b", ["a"], {}, now) == []
    assert found.block_peers_with_failed_links("a", ["b"], {}, 10.0) == ["b"]


def test_recovered_link_resets_the_timeout_for_blocking_its_node_pair():
    found = make_detector()
    found.block_peers_with_failed_links("a", ["b"], {}, 0.0)
    found.block_peers_with_failed_links("b", ["a"], {}, 0.0)
    found.block_peers_with_failed_links("a", ["b"], {"b": 1.0}, 9.0)
    assert found.block_peers_with_failed_links("a", ["b"], {}, 11.0) == []
    assert found.block_peers_with_failed_links("a", ["b"], {}, 12.0) == []


def test_link_failure_reported_by_only_one_end_takes_longer_to_block_the_node_pair():
    found = make_detector()
    for now in (0.0, 5.0, 10.0, 15.0):
        assert found.block_peers_with_failed_links("a", ["b"], {}, now) == []
    assert found.block_peers_with_failed_links("a", ["b"], {}, 20.0) == ["b"]
    for now in (0.0, 5.0):
        assert found.block_peers_with_failed_links("c", ["b"], {"b": None}, now) == []
    assert found.block_peers_with_failed_links("c", ["b"], {"b": None}, 10.0) == ["b"]


def test_peers_that_one_node_can_block_by_reporting_link_failures_are_rate_limited():
    found = make_detector()
    peers = ["b", "c", "d", "e"]
    reported_links = dict.fromkeys(peers)
    assert found.block_peers_with_failed_links("a", peers, reported_links, 0.0) == []
    assert found.block_peers_with_failed_links("a", peers, reported_links, AFTER_S) == ["b", "c", "d"]
    assert found.block_peers_with_failed_links("a", ["e", "f"], {"e": None, "f": None}, AFTER_S + 29.0) == []
    assert found.block_peers_with_failed_links("a", ["e", "f"], {"e": None, "f": None}, AFTER_S + 30.0) == ["e"]


def test_link_failure_reported_by_both_ends_uses_up_the_blocking_quota_of_both_nodes():
    found = make_detector()
    assert all(report_mutually_unreachable(found, "a", peer, 0.0) for peer in "bcd")
    assert not report_mutually_unreachable(found, "a", "e", 1.0)
    assert not report_mutually_unreachable(found, "e", "a", 20.0)
    assert all(report_mutually_unreachable(found, "e", peer, 20.0) for peer in "fb")
    assert report_mutually_unreachable(found, "e", "a", 30.0)
    assert not report_mutually_unreachable(found, "a", "c", 31.0)
    assert not report_mutually_unreachable(found, "e", "c", 31.0)


def test_rejoining_does_not_reset_a_nodes_quota_for_blocking_peers():
    found = make_detector()
    assert all(report_mutually_unreachable(found, "a", peer, 0.0) for peer in "bcd")
    found.remove_node("a")
    assert not report_mutually_unreachable(found, "a", "e", 1.0)


def test_node_pair_is_returned_as_unblocked_exactly_once_after_its_block_expires():
    found = make_detector()
    found.block_peers_with_failed_links("a", ["b"], {"b": None}, 0.0)
    found.block_peers_with_failed_links("b", ["a"], {"a": None}, 0.0)
    assert found.block_peers_with_failed_links("b", ["a"], {"a": None}, 1.0) == ["a"]
    assert found.pop_unblocked_node_pairs(60.9) == []
    assert found.pop_unblocked_node_pairs(61.0) == [("b", "a")]
    assert found.pop_unblocked_node_pairs(100.0) == []


def test_removed_node_loses_its_missing_link_reports():
    found = make_detector()
    found.block_peers_with_failed_links("a", ["b"], {"b": None}, 0.0)
    found.block_peers_with_failed_links("b", ["a"], {"a": None}, 0.0)
    found.remove_node("a")
    assert found.block_peers_with_failed_links("b", ["a"], {"a": None}, 1.0) == []
    found.block_peers_with_failed_links("a", ["b"], {"b": None}, 2.0)
    assert found.block_peers_with_failed_links("a", ["b"], {"b": None}, 3.0) == ["b"]


def test_reports_about_former_neighbors_are_dropped():
    found = make_detector()
    found.block_peers_with_failed_links("a", ["b"], {}, 0.0)
    found.block_peers_with_failed_links("a", ["c"], {"c": 1.0}, 5.0)
    assert found.block_peers_with_failed_links("a", ["b"], {}, 30.0) == []
