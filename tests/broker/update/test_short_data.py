"""A short INSERT DATA has the general planner's delta, or is declined. `test_plain_data.py` asks Oxigraph too."""

from __future__ import annotations

from random import Random

import pyoxigraph
import pytest
from pyoxigraph import NamedNode

from triplewire.broker.config import LimitsConfig, SparqlConfig
from triplewire.broker.errors import BrokerError
from triplewire.broker.model import Update
from triplewire.broker.rights import ALL_RIGHTS, Rights
from triplewire.broker.update.planners import build_update_planners
from triplewire.broker.update.short_data import ShortInsertDataPlanner

CONFIG = SparqlConfig()
PLANNER = ShortInsertDataPlanner(CONFIG, max_nesting=10)


@pytest.mark.parametrize(
    "update",
    [
        Update(f"INSERT DATA {{ <urn:a> <urn:p> {'[ <urn:p> ' * 10} 1 {']' * 10} }}"),
        Update("INSERT DATA { GRAPH <urn:x-arq:DefaultGraph> { <urn:a> <urn:p> 2 } }"),
        Update("INSERT DATA { GRAPH <urn:triplewire:inferred> { <urn:a> <urn:p> 2 } }"),
        Update("INSERT DATA { <urn:a> <urn:p> 2 }", using_graphs=("no IRI",)),
        Update("INSERT DATA { <urn:a> <urn:p> 2 }", rights=Rights(None, frozenset(), frozenset())),
        Update("INSERT DATA { <urn:a> <urn:p> 2 }\f"),
        Update(f"INSERT DATA {{ <urn:a> <urn:p> '{'x' * 40_000}' }}"),
    ],
)
def test_insert_data_fast_path_declines_long_or_possibly_forbidden_updates(update):
    assert PLANNER.compute_delta(pyoxigraph.Store(), update) is None


def test_insert_data_fast_path_accepts_a_restricted_client_only_for_its_permitted_graph():
    rights = Rights(frozenset(), frozenset({"urn:g"}), frozenset())
    text = "INSERT DATA {{ GRAPH <{}> {{ <urn:a> <urn:p> 2 }} }}".format
    (quad,) = PLANNER.compute_delta(pyoxigraph.Store(), Update(text("urn:g"), rights=rights)).inserted
    assert quad.graph_name == NamedNode("urn:g")
    assert PLANNER.compute_delta(pyoxigraph.Store(), Update(text("urn:other"), rights=rights)) is None


OBJECTS = ["<urn:a>", "<a>", "1", "01", "2.50", "1e1", "'where ('", "'a'@EN", "'1'^^xsd:int", "[ a [ a 1 ] ]", "( 1 )"]
OBJECTS += ["<<( <urn:a> <urn:p> 01 )>>", "<urn:x-arq:DefaultGraph>", "?x", ":a", "rdf:a"]
DECLARATIONS = ["PREFIX xsd: <urn:> ", "BASE <http://b/> ", "PREFIX rdf: <r#> # PREFIX\n", "prefix : <urn:>"] * 3
DECLARATIONS += ["PREFIX unused: <urn:%> "]
GRAPHS = ["<urn:g>", "<urn:new>", "rdf:g", "<urn:triplewire:inferred>"]


def generate_update(rng):
    body = f"<urn:a> <urn:p> {' , '.join(rng.choices(OBJECTS, k=2))}"
    if rng.random() < 0.5:
        body = f"GRAPH {rng.choice(GRAPHS)} {{ {body} }} {rng.choice(['', '.'])}"
    text = f"{''.join(rng.choices(DECLARATIONS, k=rng.randrange(4)))}INSERT DATA {{ {body} }}"
    if rng.random() < 0.2:
        offset = rng.randrange(len(text) + 1)
        text = text[:offset] + rng.choice("{}.;#' \n") + text[offset:]
    graphs = frozenset(rng.sample(["", "urn:g", "urn:new"], 2))
    rights = rng.choice([ALL_RIGHTS, ALL_RIGHTS, Rights(frozenset(), graphs, frozenset())])
    return Update(text, rights=rights, is_trusted=rng.random() < 0.2)


def summarize_delta(delta):
    quads = pyoxigraph.Dataset(delta.inserted)
    quads.canonicalize(pyoxigraph.CanonicalizationAlgorithm.UNSTABLE)
    return set(quads), set(delta.deleted), delta.created_graphs, delta.implicitly_created_graphs


@pytest.mark.parametrize("nesting", [4, 5, 64])
def test_delta_and_refusals_equal_those_of_the_general_planner(nesting):
    rng, store = Random(nesting), pyoxigraph.Store()
    store.update("INSERT DATA { <urn:a> <urn:p> 1 GRAPH <urn:g> { <urn:a> <urn:p> 2.5 } }")
    short, *_, general = build_update_planners(CONFIG, LimitsConfig(nesting=nesting))
    accepted_count = 0
    for _ in range(300):
        update = generate_update(rng)
        delta = short.compute_delta(store, update)
        try:
            expected = general.compute_delta(store, update)
        except BrokerError:
            assert delta is None, update
            continue
        if delta is not None:
            assert summarize_delta(delta) == summarize_delta(expected), update
            accepted_count += 1
    assert accepted_count > 40
