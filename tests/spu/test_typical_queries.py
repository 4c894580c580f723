"""Shared queries, paths, rankings and aggregates agree with `NaiveSpu`, also with tiny caches and reserves.

TRIPLEWIRE_EXAMPLES sets the number of scenarios.
"""

from __future__ import annotations

import os
from contextlib import closing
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
from support.tiny_limits import set_tiny_limits
from support.typical_queries import TypicalScenario

pytestmark = [
    pytest.mark.slow,
    pytest.mark.timeout(0 if "TRIPLEWIRE_EXAMPLES" in os.environ else 300),
]


@pytest.fixture(autouse=True)
def _tiny_limits(monkeypatch):
    set_tiny_limits(monkeypatch)


@pytest.mark.hypothesis
def test_notifications_agree_with_full_reevaluation():
    tally, count = CoverageCounts(), examples(1500)
    required_units = {"keyed", "counted", "grouped", "sliced"}
    for seed in range(2 * count):  # a small sample may need more seeds to reach every unit
        if seed >= count and {kind.unit for kind in +tally.changed} >= required_units:
            break
        rng = Random(seed)
        scenario, core = (
            TypicalScenario(rng),
            CheckedCore(tally),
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
        with closing(RandomlyDeferringCore(seed, forks=False)) as core:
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
            core.check_state_is_freed()
