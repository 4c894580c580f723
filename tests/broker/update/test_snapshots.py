"""A snapshot's two parts, planned separately, give the general planner's delta and effects."""

from __future__ import annotations

from random import Random

import pytest

from triplewire.broker.config import LimitsConfig, SparqlConfig
from triplewire.broker.model import Update
from triplewire.broker.sparql.oxigraph.store import OxigraphStore
from triplewire.broker.update.combined import combine_updates
from triplewire.broker.update.planners import build_update_planners
from triplewire.broker.update.snapshots import plan_snapshot

pytestmark = pytest.mark.slow

PREFIXES = {"": "urn:x:"}
BEFORE = [
    "CLEAR SILENT GRAPH :g",
    "DROP SILENT GRAPH :g",
    "DROP ALL",
    "DELETE WHERE { GRAPH :g { ?s :v ?o } }",
    "DELETE WHERE { ?s :v ?o } ; INSERT DATA { :s0 :v 0 GRAPH :g { :s1 :v 1 } }",
    "DROP SILENT GRAPH :g ; CREATE GRAPH :g",
    "MOVE SILENT :g TO :previous",
]
ELEMENTS = [
    "INSERT DATA { GRAPH :g { SUBJECT :v NUMBER } }",
    "WITH :g DELETE { SUBJECT :v ?o } INSERT { SUBJECT :v NUMBER } WHERE { OPTIONAL { SUBJECT :v ?o } }",
    "DELETE { SUBJECT :v ?o } INSERT { SUBJECT :v NUMBER } WHERE { OPTIONAL { SUBJECT :v ?o } }",
    "INSERT { GRAPH :g { ?s :v NUMBER } } WHERE { ?s :v NUMBER }",
    "INSERT { SUBJECT :w NUMBER } WHERE { GRAPH :g { OPTIONAL { SUBJECT :v ?o } } }",
]


@pytest.mark.parametrize("before", BEFORE)
def test_snapshot_equals_the_general_plan(before):
    random = Random(before)
    *_, prepared, general = build_update_planners(SparqlConfig(prefixes=PREFIXES), LimitsConfig())
    store = OxigraphStore()

    def plan(update):
        effects = []
        return general.compute_delta(store, update, effects), effects

    def fill(template):
        return template.replace("SUBJECT", f":s{random.randrange(3)}").replace("NUMBER", str(random.randrange(2)))

    planned_count = 0
    for template in ELEMENTS * 6:
        store.update("DROP ALL")
        for old in random.choices(ELEMENTS, k=6):
            store.update(fill(old), prefixes=PREFIXES)
        update = combine_updates([Update(fill(template)) for _ in range(random.randint(1, 3))], Update(before))
        if (result := plan_snapshot(store, update, plan, prepared)) is not None:
            assert result == plan(update), update.sparql
            planned_count += 1
    assert planned_count >= 20
