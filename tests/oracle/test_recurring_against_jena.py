"""Updates, queries and subscriptions that recur with other terms give the results of Apache Jena, on both engines."""

from __future__ import annotations

import os
from contextlib import closing
from itertools import product
from random import Random

import httpx
import pytest
from foreign.driver_process import DriverError
from oracle.building import PROLOGUE
from oracle.comparison import ALL_QUADS, Comparison
from oracle.operations import Query
from oracle.recurring import draw_dataset, draw_select_shape, draw_update_shape, fill
from support.running import RunningBroker

pytestmark = [pytest.mark.interop, pytest.mark.timeout(900)]

SEED_VARIABLE = "TRIPLEWIRE_ORACLE_SEED"
SEEDS_BY_ENGINE = {"memory": range(120), "disk": range(120, 160)}


@pytest.fixture(params=SEEDS_BY_ENGINE)
def engine(request):
    return request.param


@pytest.fixture
def broker(engine, tmp_path):
    # On a busy machine, the default would move ordinary subscriptions to the background.
    settings = ["--set", f"store.engine={engine}", "--set", "scheduler.evaluation_s=10"]
    running = RunningBroker.start("--data", str(tmp_path), *settings, memory=False)
    yield running
    assert running.stop() == 0


def run_scenario(comparison: Comparison, random: Random) -> None:
    """Send four shapes of updates three times. Subscribers of three shapes join before the first two rounds."""
    comparison.load(draw_dataset(random))
    selects = [draw_select_shape(random) for _ in range(3)]
    updates = [draw_update_shape(random) for _ in range(4)]
    for round_number in range(3):
        for shape in selects:
            query = Query(fill(shape, random))
            comparison.query(query)
            if round_number < 2:
                comparison.subscribe(query)
        if not all(comparison.update(fill(shape, random)) for shape in updates):
            return


def test_recurring_requests_give_jenas_results(broker, engine, jena):
    seeds = [int(os.environ[SEED_VARIABLE])] if SEED_VARIABLE in os.environ else SEEDS_BY_ENGINE[engine]
    reports = []

    with closing(Comparison(broker, jena)) as comparison:
        for seed in seeds:
            run_scenario(comparison, Random(seed))
            reports += [f"{SEED_VARIABLE}={seed}: {text}" for text in comparison.differences[len(reports) :]]

    counts = comparison.counts
    print(dict(counts))
    assert not reports, "\n\n".join(sorted(reports, key=len)[:20])
    if len(seeds) > 1:  # the generator has not degenerated into requests that prove nothing
        assert counts["undetermined"] < counts["update"] / 10
        assert counts["results with rows"] > counts["results"] / 2


def test_transfer_from_a_missing_graph_changes_nothing(broker, jena):
    with closing(Comparison(broker, jena)) as comparison:
        comparison.load(draw_dataset(Random(0)))
        for operation, target in product(["ADD", "COPY", "MOVE"], [":g", "DEFAULT", ":new"]):
            comparison.update(f"{operation} SILENT :missing TO {target}")
            text = f"{operation} :missing TO {target}"
            with pytest.raises(DriverError):
                jena.update(text)
            response = httpx.post(f"{broker.http}/update", data={"update": PROLOGUE + text})
            # An error is optional (SPARQL 1.1 Update, 3.2.5), and ADD can destroy nothing.
            assert response.is_success if operation == "ADD" else response.is_client_error
            comparison.query(ALL_QUADS)

    assert not comparison.differences
