"""The queries that one write runs in reader processes share its time."""

from __future__ import annotations

import pytest

from triplewire.broker.errors import EvaluationTooSlow
from triplewire.broker.runtime.write_budget import WriteBudget


def run_heavy_query(budget):
    granted_s = budget.grant_reader_time()
    budget.count_reader_wait(granted_s)
    return granted_s


def test_later_heavy_queries_of_a_write_get_less_time_but_never_none():
    budget = WriteBudget(1)
    for _ in range(2):
        budget.begin_write()
        granted = []
        for _ in range(8):
            budget.start_turn()
            granted.append(run_heavy_query(budget))
        budget.end_write()
        assert granted[0] == 1
        assert min(granted) > 0.2
        assert sum(granted) < 5


def test_one_query_cannot_ask_the_store_without_end():
    budget = WriteBudget(1)
    budget.begin_write()
    with pytest.raises(EvaluationTooSlow):
        [run_heavy_query(budget) for _ in range(8)]


def test_queries_outside_a_write_have_the_whole_limit():
    budget = WriteBudget(1)
    assert [run_heavy_query(budget) for _ in range(8)] == [1] * 8
