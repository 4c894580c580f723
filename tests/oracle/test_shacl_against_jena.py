"""The report on an ASHRAE 223P building, with its 75 SPARQL constraints, equals Jena's after random edits.

With `-s`, the test prints the cost of an edit and that of a validation by Jena.
"""

from __future__ import annotations

import contextlib
import statistics
import time
from collections import Counter
from random import Random

import pytest
from oracle.jena import JenaShacl
from pyoxigraph import BlankNode, NamedNode, RdfFormat, Triple, parse, serialize
from support.requirements import ASHRAE_DATA
from support.stores import EX
from support.validation import ValidatingBroker, summarize_results

from triplewire.broker.model import GraphStoreOperation, GraphStoreWrite, Update
from triplewire.broker.model.derived_graphs import FAILURE, PENDING, REPORT_GRAPH, DerivedKind
from triplewire.broker.values.namespaces import OWL, SHACL

pytestmark = [pytest.mark.slow, pytest.mark.needs_data("223p")]

GRAPH = NamedNode(f"{EX}building")
SPARQL, PROPERTY = NamedNode(f"{SHACL}sparql"), NamedNode(f"{SHACL}property")
COPY_SUFFIX = "/node"
EDITS_PER_ROUND = 60


@pytest.fixture(scope="module")
def jena(tmp_path_factory):
    with contextlib.closing(JenaShacl(tmp_path_factory.mktemp("jena"))) as running:
        yield running


def read(name):
    """Return the triples of a file. Property shapes get IRIs, so that both reports give them the same name."""
    triples = [quad.triple for quad in parse(path=ASHRAE_DATA / name, rename_blank_nodes=True)]
    assert not any(triple.predicate.value == f"{OWL}imports" or "SERVICE <" in str(triple) for triple in triples)
    shapes = [shape for _, predicate, shape in triples if predicate == PROPERTY and isinstance(shape, BlankNode)]
    names = {shape: NamedNode(f"urn:shape:{number}") for number, shape in enumerate(shapes)}
    return [Triple(*(names.get(term, term) for term in triple)) for triple in triples]


def move_constraints_to_node_shapes(shapes):
    """Give each SPARQL constraint of a property shape to a node shape with the same focus nodes.

    Jena does not evaluate the query of a property shape for a focus node that has no value.
    """
    owners = {subject for subject, predicate, _ in shapes if predicate == SPARQL}
    parents = [(shape, parent) for parent, predicate, shape in shapes if predicate == PROPERTY and shape in owners]
    moved = {shape: NamedNode(shape.value + COPY_SUFFIX) for shape, _ in parents}
    result = [Triple(moved.get(s, s) if p == SPARQL else s, p, o) for s, p, o in shapes]
    result += [Triple(moved[s], p, o) for s, p, o in shapes if s in moved and p.value == f"{SHACL}severity"]
    for shape, parent in parents:
        result += [Triple(moved[shape], p, o) for s, p, o in shapes if s == parent and f"{SHACL}target" in p.value]
        result.append(Triple(moved[shape], NamedNode(f"{SHACL}targetClass"), parent))
    return result


def summarize(report):
    """Return the results as a bag. Moving a constraint to a node shape changes the path and value of its results."""
    results = Counter()
    for (focus, path, value, component, severity, shape), count in summarize_results(report).items():
        details = () if "SPARQL" in component else (path, value)
        results[focus, component, severity, shape.replace(COPY_SUFFIX, ""), *details] += count
    return results


def draw_edit(rng, triples):
    """Return an update that deletes a triple, or inserts it with the object of a similar one."""
    subject, predicate, _ = triple = rng.choice(triples)
    if rng.random() < 0.4:
        return "DELETE", triple
    return "INSERT", Triple(subject, predicate, rng.choice([o for _, p, o in triples if p == predicate]))


def to_ntriples(triples):
    return serialize(triples, format=RdfFormat.N_TRIPLES).decode()


@pytest.mark.parametrize("graph", [None, GRAPH])
def test_report_on_223p_building_equals_that_of_jena(tmp_path, jena, graph):
    ontology, building = read("223p.ttl"), read("nist-bdg1-1.ttl")
    shapes_for_jena = move_constraints_to_node_shapes(ontology)
    editable = sorted((triple for triple in building if "_:" not in str(triple)), key=str)
    reports = [REPORT_GRAPH] + ([DerivedKind.REPORT.name_graph(graph)] if graph else [])
    rng, durations_s = Random(int(graph is None)), []
    with ValidatingBroker(tmp_path, to_ntriples(ontology), {"graphs": ["*"]}, limits={"update_s": 600.0}) as broker:

        def compare():
            broker.settle()
            data = {*broker.read_graph(), *(broker.read_graph(graph) if graph else ())}
            expected = summarize(jena.validate(shapes_for_jena, data))
            triples = [triple for report in reports for triple in broker.read_graph(report)]
            actual = summarize(triples)
            assert (actual - expected, expected - actual) == ({}, {}), (actual - expected, expected - actual)
            assert not any(triple.predicate in (PENDING, FAILURE) for triple in triples)
            return {result[3] for result in expected if "SPARQL" in result[1]}

        broker.execute(GraphStoreWrite(GraphStoreOperation.MERGE, None, to_ntriples(ontology)))
        broker.execute(GraphStoreWrite(GraphStoreOperation.MERGE, graph and graph.value, to_ntriples(building)))
        violated_shapes = compare()
        for _ in range(2):
            for _ in range(EDITS_PER_ROUND):
                verb, triple = draw_edit(rng, editable)
                quad = f"GRAPH {graph} {{ {triple} }}" if graph else triple
                started_at = time.process_time()
                broker.execute(Update(f"{verb} DATA {{ {quad} }}"))
                durations_s.append(time.process_time() - started_at)
            violated_shapes |= compare()
        assert len(violated_shapes) >= 8
        state = broker.core.status().report["validation"]
        assert broker.health["queries"] - len(state["queries_full"]) - len(state["queries_background"]) >= 70
    print(f"\nan edit: median {statistics.median(durations_s):.4f} s, mean {statistics.mean(durations_s):.4f} s")
    print(f"Jena: {jena.durations_s[-3:]} s; {len(violated_shapes)} SPARQL constraints had results; {state}")
