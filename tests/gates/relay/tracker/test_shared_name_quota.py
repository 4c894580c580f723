"""Tests of charging shared names to the quota of one of their holders."""

from __future__ import annotations

from triplewire.gates.relay.tracker.nodes import SharedNameQuota


def counts(holders):
    return [holders.count(who) for who in "ab"]


def test_name_is_charged_to_its_earliest_current_holder():
    holders = SharedNameQuota()
    holders.acquire("n", "a")
    holders.acquire("n", "b")
    holders.acquire("n", "a")
    holders.acquire("m", "b")
    assert counts(holders) == [1, 1]
    holders.release("n", "a")
    assert counts(holders) == [1, 1]
    holders.release("n", "a")
    assert counts(holders) == [0, 2]
    holders.acquire("n", "a")
    assert counts(holders) == [0, 2]
    holders.release("n", "a")
    holders.release("n", "b")
    holders.release("m", "b")
    assert counts(holders) == [0, 0]
    assert not holders._holders
    assert not holders._charged_counts
