"""The cost model that chooses between evaluation by key and full evaluation."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from triplewire.spu.units.keyed import Costs

seconds = st.floats(1e-6, 10)


@pytest.mark.parametrize("limit", [0, 1, 64])
def test_default_ratio_applies_until_both_costs_are_measured(limit):
    new, keys, whole = Costs(limit), Costs(limit), Costs(limit)
    keys.saw_keys(5, 1000)
    whole.saw_whole(1000)
    for costs in (new, keys, whole):
        assert costs.is_worth(limit)
        assert not costs.is_worth(limit + 1)


@given(seconds, seconds, st.integers(1, 1000), st.integers(0, 100_000))
def test_cheaper_method_is_chosen_after_one_measurement_of_each(for_keys, for_whole, keys, key_count):
    costs = Costs(3)
    costs.saw_keys(keys, for_keys)
    costs.saw_whole(for_whole)
    assert costs.is_worth(key_count) is (key_count * (for_keys / keys) <= for_whole)


def test_evaluation_of_zero_keys_is_not_a_measurement():
    costs = Costs(10)
    costs.saw_keys(0, 100)
    costs.saw_whole(0.1)
    assert costs.is_worth(10)
    assert not costs.is_worth(11)


@given(st.lists(seconds, min_size=1, max_size=60), st.lists(seconds, min_size=1, max_size=60))
def test_estimate_stays_between_the_lowest_and_highest_measurement(for_keys, for_wholes):
    costs = Costs(3)
    for sample in for_keys:
        costs.saw_keys(1, sample)
    for sample in for_wholes:
        costs.saw_whole(sample)
    assert costs.is_worth(int(min(for_wholes) / max(for_keys) * 0.999))
    assert not costs.is_worth(int(max(for_wholes) / min(for_keys) * 1.001) + 1)


@pytest.mark.parametrize(("first", "later"), [(1.0, 100.0), (100.0, 1.0)])
def test_old_measurements_fade_out(first, later):
    costs = Costs(3)
    costs.saw_keys(1, 1.0)
    costs.saw_whole(first)
    costs.saw_whole(later)
    after_one = first + 0.2 * (later - first)
    assert costs.is_worth(int(after_one * 0.99))
    assert not costs.is_worth(int(after_one * 1.01) + 1)
    for _ in range(30):
        costs.saw_whole(later)
    assert costs.is_worth(int(later * 0.9))
    assert not costs.is_worth(int(later * 1.2) + 1)
