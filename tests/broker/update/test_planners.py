"""Every fast planner computes the same delta as the general planner, on seeded random updates and datasets."""

from __future__ import annotations

from random import Random

import pytest

from triplewire.broker.config import LimitsConfig, SparqlConfig
from triplewire.broker.dataset.writes.delta_writer import write_delta
from triplewire.broker.model import Update
from triplewire.broker.sparql.oxigraph.store import OxigraphStore
from triplewire.broker.update.operations import parse_operations
from triplewire.broker.update.plan import UpdateDeltaBuilder
from triplewire.broker.update.planners import build_update_planners

pytestmark = pytest.mark.slow

CONFIG = SparqlConfig()
UPDATES_PER_SEED = 300
IRIS = ["<urn:a>", "<urn:b>", "<urn:c>", "rdf:type"]
OBJECTS = [*IRIS, "1", "2", "01", "2.50", "1e1", "true", "'x'", '"x"@en', '"1"^^xsd:int']
GRAPHS = ["<urn:g>", "<urn:h>"]
UPDATE_TEMPLATES = [
    "INSERT DATA {{ {s} {p} {o} , {o2} }}",
    "INSERT DATA {{ GRAPH {g} {{ {s} {p} {o} . {p} {s} {o2} }} }}",
    "DELETE DATA {{ {s} {p} {o} }}",
    "DELETE DATA {{ GRAPH {g} {{ {s} {p} {o} , {o2} }} }}",
    "DELETE {{ {s} {p} ?old }} INSERT {{ {s} {p} {o} }} WHERE {{ OPTIONAL {{ {s} {p} ?old }} }}",
    "WITH {g} DELETE {{ {s} {p} ?old }} INSERT {{ {s} {p} {o} }} WHERE {{ {s} {p} ?old }}",
    "INSERT {{ GRAPH {g} {{ ?o ?p {o} }} }} WHERE {{ {s} ?p ?o }}",
    "INSERT {{ {s} ?x {o} }} WHERE {{ {s} ?x ?x }}",
    "DELETE WHERE {{ GRAPH {g} {{ {s} ?p {o} }} }}",
    "INSERT DATA {{ {s} {p} {o} }} ; DELETE {{ {s} ?p {o2} }} WHERE {{ {s} ?p {o} }}",
    "DELETE DATA {{ {s} {p} {o} }} ; INSERT {{ {p} {s} ?o }} WHERE {{ {s} {p} ?o }}",
    "DROP SILENT GRAPH {g}",
]


def generate_update(rng):
    subject, predicate = rng.choices(IRIS, k=2)
    first_object, second_object = rng.choices(OBJECTS, k=2)
    template = rng.choice(UPDATE_TEMPLATES)
    return template.format(s=subject, p=predicate, o=first_object, o2=second_object, g=rng.choice(GRAPHS))


def plan_without_fast_paths(store, sparql):
    """Compute a delta without the shape cache, so that Oxigraph evaluates every WHERE clause."""
    operations = parse_operations(sparql, CONFIG.prefixes, CONFIG.base_iri)
    return UpdateDeltaBuilder(store, "", operations, CONFIG.base_iri).compute_delta()


def summarize_delta(delta):
    return (
        set(delta.inserted),
        set(delta.deleted),
        delta.created_graphs,
        delta.dropped_graphs,
        delta.implicitly_created_graphs,
    )


@pytest.mark.parametrize("seed", range(3))
def test_every_fast_update_planner_computes_the_same_changes_as_unoptimized_planning(seed):
    rng, store = Random(seed), OxigraphStore()
    planners = build_update_planners(CONFIG, LimitsConfig())
    used_planners = set()
    for _ in range(UPDATES_PER_SEED):
        sparql = generate_update(rng)
        expected = plan_without_fast_paths(store, sparql)
        for planner in planners:
            delta = planner.compute_delta(store, Update(sparql))
            if delta is not None:
                assert summarize_delta(delta) == summarize_delta(expected), (planner, sparql)
                used_planners.add(planner)
        write_delta(store, expected)
    assert used_planners == set(planners)
