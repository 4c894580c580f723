"""Counting dead quads, and deciding when a compaction is due."""

from __future__ import annotations

import pytest
from pyoxigraph import Literal, NamedNode, Quad

from triplewire.broker.dataset.churn import DeletedQuadTracker
from triplewire.broker.model import QuadDelta


def replace_value(sensor, number):
    def quad(value):
        return Quad(NamedNode(f"urn:s{sensor}"), NamedNode("urn:p"), Literal(str(value)))

    return QuadDelta(frozenset({quad(number)}), frozenset({quad(number - 1)}))


def replace_until_due(live, sensors, max_updates=10_000_000):
    churn = DeletedQuadTracker(live)
    for number in range(1, max_updates):
        churn.record_delta(replace_value(number % sensors, number))
        if churn.is_compaction_due:
            return number, churn
    raise AssertionError("never due")


def test_tracker_counts_current_and_deleted_quads_exactly():
    churn = DeletedQuadTracker(10)
    churn.record_delta(QuadDelta(replace_value(1, 1).inserted, frozenset()))
    churn.record_delta(replace_value(1, 2))
    churn.record_delta(QuadDelta(frozenset(), replace_value(1, 2).inserted))
    assert (churn.current_quad_count, churn.deleted_quad_count) == (10, 2)


def test_insertions_alone_never_trigger_a_compaction():
    churn = DeletedQuadTracker(0)
    for number in range(50_000):
        churn.record_delta(QuadDelta(replace_value(1, number).inserted, frozenset()))
    assert not churn.is_compaction_due


def test_updates_to_one_subject_trigger_compaction_sooner_than_updates_spread_over_many():
    """Every lookup of that subject has to skip its dead quads."""
    hot, _ = replace_until_due(100_000, 1)
    cool, _ = replace_until_due(100_000, 1000)
    assert hot < cool / 10


def test_compaction_interval_grows_with_the_square_root_of_the_dataset_size():
    small, _ = replace_until_due(10_000, 1)
    large, _ = replace_until_due(1_000_000, 1)
    assert 7 < large / small < 13


@pytest.mark.parametrize("live", [0, 10_000, 100_000])
@pytest.mark.slow
def test_deletions_spread_over_many_subjects_still_trigger_compaction_within_a_bound(live):
    number, churn = replace_until_due(live, 10_000_000)
    assert churn.deleted_quad_count <= 20_001 + live / 2
    assert number == churn.deleted_quad_count


def test_compaction_resets_the_deleted_quad_count_except_for_deletions_made_meanwhile():
    _, churn = replace_until_due(10_000, 1)
    dead = churn.deleted_quad_count
    churn.record_delta(replace_value(2, 1))
    churn.record_compaction(dead)
    assert churn.deleted_quad_count == 1
    assert churn.wasted_lookup_time_s == 0
    assert not churn.is_compaction_due
