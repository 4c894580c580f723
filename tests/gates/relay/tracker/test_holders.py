"""Tests of charging shared names to the quota of one of their holders."""

from __future__ import annotations

from triplewire.gates.relay.tracker.nodes import Holders


def counts(holders):
    return [holders.count(who) for who in "ab"]


def test_name_is_charged_to_its_earliest_current_holder():
    holders = Holders()
    holders.hold("n", "a")
    holders.hold("n", "b")
    holders.hold("n", "a")
    holders.hold("m", "b")
    assert counts(holders) == [1, 1]
    holders.let_go("n", "a")
    assert counts(holders) == [1, 1]
    holders.let_go("n", "a")
    assert counts(holders) == [0, 2]
    holders.hold("n", "a")
    assert counts(holders) == [0, 2]
    holders.let_go("n", "a")
    holders.let_go("n", "b")
    holders.let_go("m", "b")
    assert counts(holders) == [0, 0]
    assert not holders._holders
    assert not holders._counts
