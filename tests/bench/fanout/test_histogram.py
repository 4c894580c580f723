"""The delay histogram: quantiles to 0.1 ms, and merging across processes."""

from __future__ import annotations

import json
import random

from bench.fanout.histogram import Delays


def test_histogram_quantiles_are_within_0_1_ms_of_the_exact_values():
    values = [random.Random(n).expovariate(20) for n in range(1000)]
    delays = Delays()
    for value in values:
        delays.add(value)
    for share in (0.01, 0.5, 0.95, 0.99, 1.0):
        exact = sorted(values)[int(share * 1000) - 1] * 1000
        assert exact <= delays.quantile_ms(share) <= exact + 0.11


def test_empty_histogram_has_no_quantile():
    assert Delays().quantile_ms(0.5) is None


def test_merged_histogram_has_the_sum_of_counts():
    one, other, both = Delays(), Delays(), Delays()
    one.add(0.001, 3)
    other.add(0.25)
    both.add(0.25)
    both.add(0.001, 3)
    one.merge(Delays.decode(json.loads(json.dumps(other.encode()))))
    assert one.counts == both.counts
    assert len(one) == 4


def test_negative_delay_counts_as_zero():
    delays = Delays()
    delays.add(-0.002)
    assert delays.quantile_ms(1.0) == 0.1
