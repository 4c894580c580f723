"""A large PUT is compared with its graph before it reaches the core, with the result of comparing it there."""

from __future__ import annotations

import random
from dataclasses import replace
from unittest import mock

import pytest
from support.automation import AutomatedBroker
from support.scheduling import SchedulerHarness
from support.stores import EX

from triplewire.broker.model import GraphStoreOperation, GraphStoreWrite
from triplewire.broker.store import early_plans, embedded
from triplewire.broker.update.document_lines import read_document_lines

TYPE = "<http://www.w3.org/1999/02/22-rdf-syntax-ns#type>"


def build_put(rng, subject="<{}s{}>"):
    lines = {f"{subject.format(EX, rng.randrange(30))} {TYPE} <{EX}{rng.choice('CD')}> .\n" for _ in range(40)}
    write = GraphStoreWrite(GraphStoreOperation.REPLACE, f"{EX}g", "".join(sorted(lines)))
    return replace(write, prepared_quads=read_document_lines(write))


def draw_update(rng):
    action = rng.choice(["INSERT", "DELETE"])
    graph = rng.choice([":g", ":other", ":other"])
    triple = f":s{rng.randrange(30)} a :{rng.choice('CD')}"
    updates = [f"{action} DATA {{ GRAPH {graph} {{ {triple} }} }}"] * 6
    return rng.choice([*updates, f"{action} DATA {{ :C rdfs:subClassOf :D }}", "DROP SILENT GRAPH :g"])


@pytest.mark.parametrize("seed", range(4))
def test_writes_during_and_after_the_comparison_give_the_dataset_of_the_general_path(seed):
    rng = random.Random(seed)
    inference = {"rules": ["rdfs-plus"], "graphs": [f"{EX}g"]} if seed % 2 else {}
    used_plans = []
    with AutomatedBroker(inference=inference) as early, AutomatedBroker(inference=inference) as general:

        def update_both():
            if rng.random() < 0.5:
                text = draw_update(rng)
                early.update(text)
                general.update(text)

        pause = early_plans.EarlyPlanner._pause

        def pause_for_update(planner, plan):
            early.store.store_lock.release()
            update_both()
            early.store.store_lock.acquire()
            pause(planner, plan)

        for _ in range(30):
            write = build_put(rng)
            with mock.patch.object(early_plans.EarlyPlanner, "_pause", pause_for_update):
                planned = early.store.prepare_graph_write(write)
            update_both()
            used_plans.append(planned.early_plan is not None and planned.early_plan.delta is not None)
            early.execute(planned)
            general.execute(write)
            assert early.quads == general.quads
    assert set(used_plans) == {True, False}


@pytest.mark.parametrize(("subject", "comparison_count"), [("<{}s{}>", 0), ("_:b{1}", 1)])
async def test_core_compares_only_a_document_with_blank_nodes(subject, comparison_count):
    rng = random.Random(0)
    harness = SchedulerHarness()
    try:
        await harness.scheduler.submit(build_put(rng, subject))
        compare = embedded.compute_graph_write_delta
        with mock.patch.object(embedded, "compute_graph_write_delta", side_effect=compare) as spy:
            assert (await harness.scheduler.submit(build_put(rng, subject))).delta
        assert spy.call_count == comparison_count
    finally:
        await harness.scheduler.close()
