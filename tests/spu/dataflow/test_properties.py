"""Many instances of one generated plan agree with `NaiveSpu`, with tiny caches, blank nodes and erratic limits.

TRIPLEWIRE_EXAMPLES sets the number of queries.
"""

from __future__ import annotations

import os
import re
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
from support.grammar import DATASETS, expand_rule, vary_query
from support.sparql_strategies import PROLOGUE
from support.tiny_limits import set_tiny_limits

from triplewire.broker.model import Query, Update

pytestmark = [
    pytest.mark.slow,
    pytest.mark.hypothesis,
    pytest.mark.timeout(0 if "TRIPLEWIRE_EXAMPLES" in os.environ else 300),
]
WHOLE_GRAPH_UPDATES = ["CLEAR GRAPH :g", "COPY SILENT DEFAULT TO :h", "DELETE WHERE { ?s :p ?o }", "ADD :g TO DEFAULT"]


@pytest.fixture(autouse=True)
def _tiny_limits(monkeypatch):
    set_tiny_limits(monkeypatch)


def draw_data(rng, size):
    """Return an update that inserts quads, in which a blank node takes the place of `:d`."""
    quads = " ".join(expand_rule(rng, "QUAD") for _ in range(size))
    quads = re.sub(r":d\b", "_:d", quads) if rng.random() < 0.3 else quads
    return Update(f"{PROLOGUE}INSERT DATA {{ {quads} }}")


def draw_update(rng):
    if rng.random() < 0.1:
        return rng.choice([draw_data(rng, 8), Update(PROLOGUE + rng.choice(WHOLE_GRAPH_UPDATES))])
    return Update(PROLOGUE + expand_rule(rng, "UPDATE"))


def draw_queries(rng, rule="QUERY"):
    text, dataset = expand_rule(rng, rule), rng.choice(DATASETS)
    return [Query(PROLOGUE + vary_query(rng, text), **dataset) for _ in range(5)]


def check_instances(seed, tally, rule):
    rng = Random(f"instances {seed}")
    queries, union = draw_queries(rng, rule), rng.random() < 0.25
    core = CheckedCore(tally, union=union)
    try:
        core.take(draw_data(rng, rng.choice([4, 15, 30])))
        for _ in range(14):
            query = rng.choice(queries)
            core.take(rng.choice([query, query, UnsubscribeStep(query)]))
            core.take(draw_update(rng))
    except NotificationMismatch:
        pytest.fail(f"seed {seed}\n{format_reproduction(shrink_steps(core.steps, union=union), union=union)}")
    finally:
        core.store.close()


@pytest.mark.parametrize(("rule", "full_count"), [("QUERY", 600), ("CHOICE", 400)])
def test_instances_that_come_and_go_agree_with_full_reevaluation(rule, full_count):
    tally, count = CoverageCounts(), max(40, examples(full_count))  # fewer give too few changes
    for seed in range(count):
        check_instances(seed, tally, rule)
    assert tally.changed.total() > count / 2


def check_background(seed):
    rng = Random(f"background {seed}")
    queries = draw_queries(rng)
    with closing(RandomlyDeferringCore(seed, forks=False)) as core:
        core.timeout_probability = rng.choice([0.1, 0.4])
        core.take(draw_data(rng, 20))
        for step in range(14):
            if step % 2 == 0:
                core.subscribe(rng.choice(queries))
            elif step % 5 == 0:
                core.unsubscribe()
            core.take(draw_update(rng))
            core.work()
        core.check()
        core.check_state_is_freed()


def test_instances_stay_exact_when_they_load_in_the_background_or_exceed_limits():
    for seed in range(examples(300)):
        check_background(seed)
