"""Which updates the planner for a short INSERT DATA accepts. `test_plain_data.py` checks its deltas."""

from __future__ import annotations

import pyoxigraph
import pytest
from pyoxigraph import NamedNode

from triplewire.broker.config import SparqlConfig
from triplewire.broker.model import Update
from triplewire.broker.rights import Rights
from triplewire.broker.update.short_data import ShortInsertDataPlanner

CONFIG = SparqlConfig()
PLANNER = ShortInsertDataPlanner(CONFIG, max_nesting=10)


@pytest.mark.parametrize(
    "update",
    [
        Update(f"INSERT DATA {{ <urn:a> <urn:p> {'[ <urn:p> ' * 10} 1 {']' * 10} }}"),
        Update("INSERT DATA { GRAPH <urn:x-arq:DefaultGraph> { <urn:a> <urn:p> 2 } }"),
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
