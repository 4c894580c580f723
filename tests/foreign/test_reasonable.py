"""The rules `rdfs-plus` on a real building, compared with `reasonable`, an OWL 2 RL reasoner."""

from __future__ import annotations

import subprocess

import pytest
from pyoxigraph import DefaultGraph, RdfFormat, parse, serialize
from support.automation import AutomatedBroker
from support.building import SODA, find_soda_hall_files, install_brick_tools

from triplewire.broker.model import GraphStoreOperation, GraphStoreWrite
from triplewire.broker.values.namespaces import OWL, RDF

pytestmark = [pytest.mark.interop, pytest.mark.timeout(600)]

PROGRAM = """
import sys, reasonable
reasoner = reasonable.PyReasoner()
for path in sys.argv[1:]:
    reasoner.load_file(path)
for triple in reasoner.reason():
    print(*(" ".join(term.split()) for term in triple), sep="\\t")
"""


def about_instances(triples):
    return {triple for triple in triples if triple[0].startswith(SODA) or triple[2].startswith(SODA)}


def test_soda_hall_has_the_same_instance_types_and_relations_except_owl_thing():
    paths = find_soda_hall_files()
    output = subprocess.check_output([install_brick_tools(), "-c", PROGRAM, *paths], text=True)
    expected = about_instances(tuple(line.split("\t")) for line in output.splitlines())
    with AutomatedBroker(inference={"rules": ["rdfs-plus"]}, limits={"update_s": 300}) as broker:
        for path in paths:
            triples = serialize(parse(path=path), format=RdfFormat.N_TRIPLES).decode()
            broker.execute(GraphStoreWrite(GraphStoreOperation.MERGE, None, triples))
        actual = about_instances(
            tuple(" ".join(term.value.split()) for term in quad.triple)
            for quad in broker.quads
            if quad.graph_name == DefaultGraph()
        )
    print(f"{len(actual)} triples about instances; reasonable has {len(expected)}")
    assert actual <= expected
    assert {triple[1:] for triple in expected - actual} == {(f"{RDF}type", f"{OWL}Thing")}
