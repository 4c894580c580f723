"""Tests of charging shared names to the quota of one of their holders."""

from __future__ import annotations

from triplewire.gates.relay.tracker.nodes import StreamNameQuota


def counts(holders):
    return [holders.count_names_charged_to(who) for who in "ab"]


def test_shared_stream_name_counts_against_the_quota_of_its_earliest_remaining_user():
    holders = StreamNameQuota()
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
    assert not holders._holders_by_stream_name
    assert not holders._name_counts_by_holder
