"""Shared queries, paths, rankings and aggregates agree with `NaiveSpu`, also while their SPUs change the method.

TRIPLEWIRE_EXAMPLES sets the number of scenarios.
"""

from __future__ import annotations

import os
from contextlib import closing
from itertools import accumulate
from random import Random

import pytest
from support.background_evaluation import RandomlyDeferringCore
from support.equivalence import (
    CheckedCore,
    CoverageCounts,
    NotificationMismatch,
    UnsubscribeStep,
    format_reproduction,
    shrink_steps,
)
from support.examples import examples
from support.typical_queries import TypicalScenario

from triplewire.broker import model
from triplewire.spu.lookups import neighbors
from triplewire.spu.units import group_reader, grouped, ranking, sums, switching, totals

pytestmark = pytest.mark.timeout(0 if "TRIPLEWIRE_EXAMPLES" in os.environ else 300)


@pytest.fixture(autouse=True)
def _tiny_limits(monkeypatch):
    """Let a few rows exhaust reserves and caches, and a few writes cause a switch."""
    for module, name, value in [
        (ranking, "_FIRST_RESERVE", 1),
        (ranking, "_MAX_RESERVE", 2),
        (totals, "_MIN_SUCCESSOR_COUNT", 1),
        (totals, "MAX_FLOATS_SUMMED_BY_STORE", 2),
        (sums, "MAX_FLOATS_SUMMED_BY_STORE", 2),
        (group_reader, "_MIN_GROUP_SIZE_FOR_SUCCESSORS", 4),
        (group_reader, "_VALUES_PER_SUCCESSOR", 2),
        (grouped, "_MAX_GROUPS_TO_PRELOAD_TOTALS", 2),
        (model, "_MAX_SMALL_DELTA_QUADS", 4),
        (neighbors, "MAX_NEIGHBORS", 4),
        (neighbors, "_MAX_CACHED_TERMS", 100),
        (switching, "_MIN_EXPENSIVE_WRITES", 1),
        (switching, "_REGRET_IN_EVALUATIONS", 1),
        (switching, "_FIRST_RETRY_FACTOR", 1),
    ]:
        monkeypatch.setattr(module, name, value)


def erratic_clock(seed):
    rng = Random(seed)
    return accumulate(iter(lambda: rng.choice([1e-5, 1e-5, 1e-3]), None)).__next__


@pytest.mark.hypothesis
def test_notifications_agree_with_full_reevaluation():
    tally, count = CoverageCounts(), examples(1500)
    required_units = {"Ranking, shared", "RowMapping, shared", "Describe, shared", "Adaptive, shared"}
    for seed in range(2 * count):  # a small sample may need more seeds to reach every unit
        if seed >= count and {kind.unit for kind in +tally.changed} >= required_units:
            break
        rng = Random(seed)
        scenario, core = (
            TypicalScenario(rng),
            CheckedCore(tally, work_clock=None if seed % 3 else erratic_clock(seed)),
        )
        try:
            assert all(map(core.take, [scenario.initial_data(), *scenario.queries[: rng.choice([1, 2, 2])]])), (
                core.steps[-1]
            )
            for _ in range(15):
                assert core.take(scenario.random_update())
                if rng.random() < 0.25:
                    query = rng.choice(scenario.queries)
                    core.take(rng.choice([query, query, UnsubscribeStep(query)]))
        except NotificationMismatch as error:
            pytest.fail(f"seed {seed}: {error}\n{format_reproduction(shrink_steps(core.steps))}", pytrace=False)
        finally:
            core.store.close()
    assert tally.changed.total() > count
    changed_units = {kind.unit for kind in +tally.changed}
    assert changed_units >= required_units


@pytest.mark.hypothesis
def test_results_stay_exact_when_evaluations_exceed_the_time_budget():
    for seed in range(examples(200)):
        scenario = TypicalScenario(Random(seed))
        with closing(RandomlyDeferringCore(seed, forks=False, work_clock=erratic_clock(seed))) as core:
            core.timeout_probability = 0.15
            core.take(scenario.initial_data())
            for step in range(15):
                if step % 3 == 0:
                    core.subscribe(core.rng.choice(scenario.queries))
                elif step % 7 == 0:
                    core.unsubscribe()
                core.take(scenario.random_update())
                core.work()
            core.check()
