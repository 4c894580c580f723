"""A subscription is either current, or reported as behind."""

from __future__ import annotations

from contextlib import closing

import pytest
from support.background_evaluation import InProcessSnapshot, RandomlyDeferringCore

from triplewire.broker.model import Query, Update

pytestmark = pytest.mark.slow

QUERIES = [
    "SELECT * { ?s <urn:p> ?o }",
    "SELECT * { ?s <urn:p> ?o . ?t <urn:p> ?o }",
    "SELECT ?s (SUM(?o) AS ?sum) { ?s <urn:p> ?o } GROUP BY ?s",
    "SELECT * { ?s <urn:p>* ?o }",
]


@pytest.mark.parametrize("seed", range(10))
def test_subscriptions_that_are_not_reported_as_behind_are_current(seed):
    with closing(RandomlyDeferringCore(seed, forks=False)) as broker:
        rng, was_behind = broker.rng, False
        for _ in range(100):
            broker.now_s += 1
            if rng.random() < 0.15:
                broker.subscribe(Query(rng.choice(QUERIES)), reports_lag=True)
            elif rng.random() < 0.5:
                broker.work()
            else:
                triple = f"<urn:s{rng.randrange(4)}> <urn:p> {rng.randrange(4)}"
                broker.take(Update(f"{rng.choice(['INSERT', 'DELETE'])} DATA {{ {triple} }}"))
            was_behind |= bool(broker.behind_spuids)
            with closing(InProcessSnapshot(broker.store.dataset.store)) as dataset:
                for spuid, results in broker.results_by_spuid.items():
                    assert spuid in broker.behind_spuids or results.rows == dataset.evaluate(results.query).bag()
        broker.check()
        assert was_behind
        assert not broker.behind_spuids
