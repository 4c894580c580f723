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


def test_live_and_dead_quads_are_counted_exactly():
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


def test_one_hot_subject_triggers_compaction_sooner_than_many_subjects():
    """Every lookup of that subject has to skip its dead quads."""
    hot, _ = replace_until_due(100_000, 1)
    cool, _ = replace_until_due(100_000, 1000)
    assert hot < cool / 10


def test_compaction_interval_grows_with_the_square_root_of_live_quads():
    small, _ = replace_until_due(10_000, 1)
    large, _ = replace_until_due(1_000_000, 1)
    assert 7 < large / small < 13


@pytest.mark.parametrize("live", [0, 10_000, 100_000])
@pytest.mark.slow
def test_dead_quads_are_bounded_even_without_a_hot_subject(live):
    number, churn = replace_until_due(live, 10_000_000)
    assert churn.deleted_quad_count <= 20_001 + live / 2
    assert number == churn.deleted_quad_count


def test_compaction_resets_the_counts_except_for_later_deletions():
    _, churn = replace_until_due(10_000, 1)
    dead = churn.deleted_quad_count
    churn.record_delta(replace_value(2, 1))
    churn.record_compaction(dead)
    assert churn.deleted_quad_count == 1
    assert churn.wasted_lookup_time_s == 0
    assert not churn.is_compaction_due
