"""The cost model that chooses between evaluation by key and full evaluation."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from triplewire.spu.units.keyed import EvaluationCostModel

seconds = st.floats(1e-6, 10)


@pytest.mark.parametrize("limit", [0, 1, 64])
def test_cost_model_uses_its_default_limit_until_partial_and_full_evaluation_are_timed(limit):
    new, keys, whole = EvaluationCostModel(limit), EvaluationCostModel(limit), EvaluationCostModel(limit)
    keys.record_per_key_duration(5, 1000)
    whole.record_full_evaluation_duration(1000)
    for costs in (new, keys, whole):
        assert costs.is_per_key_evaluation_cheaper(limit)
        assert not costs.is_per_key_evaluation_cheaper(limit + 1)


@given(seconds, seconds, st.integers(1, 1000), st.integers(0, 100_000))
def test_cheaper_method_is_chosen_after_one_measurement_of_each(for_keys, for_whole, keys, key_count):
    costs = EvaluationCostModel(3)
    costs.record_per_key_duration(keys, for_keys)
    costs.record_full_evaluation_duration(for_whole)
    assert costs.is_per_key_evaluation_cheaper(key_count) is (key_count * (for_keys / keys) <= for_whole)


def test_cost_model_ignores_the_timing_of_a_partial_evaluation_that_covered_nothing():
    costs = EvaluationCostModel(10)
    costs.record_per_key_duration(0, 100)
    costs.record_full_evaluation_duration(0.1)
    assert costs.is_per_key_evaluation_cheaper(10)
    assert not costs.is_per_key_evaluation_cheaper(11)


@given(st.lists(seconds, min_size=1, max_size=60), st.lists(seconds, min_size=1, max_size=60))
def test_estimate_stays_between_the_lowest_and_highest_measurement(for_keys, for_wholes):
    costs = EvaluationCostModel(3)
    for sample in for_keys:
        costs.record_per_key_duration(1, sample)
    for sample in for_wholes:
        costs.record_full_evaluation_duration(sample)
    assert costs.is_per_key_evaluation_cheaper(int(min(for_wholes) / max(for_keys) * 0.999))
    assert not costs.is_per_key_evaluation_cheaper(int(max(for_wholes) / min(for_keys) * 1.001) + 1)


@pytest.mark.parametrize(("first", "later"), [(1.0, 100.0), (100.0, 1.0)])
def test_cost_estimate_converges_to_the_recent_evaluation_times(first, later):
    costs = EvaluationCostModel(3)
    costs.record_per_key_duration(1, 1.0)
    costs.record_full_evaluation_duration(first)
    costs.record_full_evaluation_duration(later)
    after_one = first + 0.2 * (later - first)
    assert costs.is_per_key_evaluation_cheaper(int(after_one * 0.99))
    assert not costs.is_per_key_evaluation_cheaper(int(after_one * 1.01) + 1)
    for _ in range(30):
        costs.record_full_evaluation_duration(later)
    assert costs.is_per_key_evaluation_cheaper(int(later * 0.9))
    assert not costs.is_per_key_evaluation_cheaper(int(later * 1.2) + 1)
