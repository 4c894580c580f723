"""Counting dead quads, and deciding when a compaction is due."""

from __future__ import annotations

import pytest
from pyoxigraph import Literal, NamedNode, Quad

from triplewire.broker.dataset.costs.churn import DeletedQuadTracker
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


@pytest.mark.slow
def test_insertions_alone_never_trigger_a_compaction():
    churn = DeletedQuadTracker(0)
    for number in range(50_000):
        churn.record_delta(QuadDelta(replace_value(1, number).inserted, frozenset()))
    assert not churn.is_compaction_due


@pytest.mark.slow
def test_updates_to_one_subject_trigger_compaction_sooner_than_updates_spread_over_many():
    """Every lookup of that subject has to skip its dead quads."""
    hot, _ = replace_until_due(100_000, 1)
    cool, _ = replace_until_due(100_000, 1000)
    assert hot < cool / 10


def test_compaction_interval_of_a_small_dataset_grows_with_the_square_root_of_its_size():
    small, _ = replace_until_due(10_000, 1)
    large, _ = replace_until_due(250_000, 1)
    assert 4 < large / small < 6


def track_replacements(live, count, *, is_on_disk=False):
    churn = DeletedQuadTracker(live)
    churn.is_on_disk = is_on_disk
    for number in range(1, count):
        churn.record_delta(replace_value(1, number))
    return churn


@pytest.mark.slow
@pytest.mark.parametrize("is_on_disk", [False, True])
def test_fast_sensor_makes_a_compaction_of_a_large_dataset_due_only_on_disk(is_on_disk):
    assert track_replacements(1_000_000, 20_000, is_on_disk=is_on_disk).is_compaction_due is is_on_disk


@pytest.mark.slow
def test_slow_evaluations_make_a_compaction_due_only_if_deleted_quads_can_explain_them():
    few, many = track_replacements(300_000, 10), track_replacements(300_000, 20_000)
    for _ in range(10_000):
        few.record_evaluation(1.0)
        many.record_evaluation(0.0005)
    assert not few.is_compaction_due
    assert not many.is_compaction_due
    for _ in range(10_000):
        many.record_evaluation(0.002)
    assert many.is_compaction_due


@pytest.mark.slow
def test_value_that_alternates_makes_a_compaction_of_a_large_dataset_due():
    """Oxigraph walks all versions of a quad to write it, which no cache can avoid."""
    churn, delta = DeletedQuadTracker(300_000), replace_value(1, 1)
    for _ in range(35_000):
        churn.record_delta(delta)
        churn.record_delta(delta.inverse())
    assert churn.is_compaction_due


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
    churn.record_compaction(dead, dead)
    assert churn.deleted_quad_count == 1
    assert churn.wasted_lookup_time_s == 0
    assert not churn.is_compaction_due
