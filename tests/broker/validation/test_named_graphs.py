"""A named graph is validated together with the default graph, without the results that only the latter has."""

from __future__ import annotations

from collections import Counter
from random import Random
from types import SimpleNamespace
from unittest import mock

import pytest
from pyoxigraph import DefaultGraph, NamedNode, Quad, RdfFormat, parse, serialize
from support.automation import compute_naive_closure
from support.examples import examples
from support.requirements import ASHRAE_DATA
from support.shape_generation import (
    CLASSES,
    COMPONENTS,
    LINKS,
    NODES,
    PATH_KINDS,
    TARGET_KINDS,
    ShapeGenerator,
    draw_edit,
)
from support.stores import EX
from support.validation import SENSOR_SHAPE, ValidatingBroker, summarize_results

from triplewire.broker.config import LimitsConfig, ValidationConfig
from triplewire.broker.errors import ValidationFailed
from triplewire.broker.model import GraphStoreOperation, GraphStoreWrite
from triplewire.broker.model.derived_graphs import REPORT_GRAPH, DerivedKind
from triplewire.broker.sparql.oxigraph.store import OxigraphStore
from triplewire.broker.validation.data_graph import DataGraph, GraphChanges, StoreReader
from triplewire.broker.validation.interpreter import Interpreter
from triplewire.broker.validation.paths import Hop
from triplewire.broker.validation.reader import load_shapes
from triplewire.broker.validation.shapes import Check
from triplewire.broker.values.namespaces import SHACL

GRAPH, OTHER_GRAPH = NamedNode(f"{EX}g"), NamedNode(f"{EX}h")
REPORT = DerivedKind.REPORT.name_graph(GRAPH)
NAMED = {"graphs": [f"{EX}*"]}
INFERENCE = {"rules": ["rdfs-plus"], "graphs": [f"{EX}*"]}
UNIT_SHAPES = """:Shape sh:targetSubjectsOf :unit ; sh:property [ sh:path :unit ; sh:class :Unit ] .
    :UnitShape sh:targetClass :Unit ; sh:property [ sh:path :symbol ; sh:minCount 1 ] ."""


def insert(broker, default="", named=""):
    broker.update(f"INSERT DATA {{ {default} {f'GRAPH :g {{ {named} }}' if named else ''} }}")


@pytest.mark.parametrize("constraint", ["sh:path :watt ; sh:maxInclusive 100", "sh:path :label ; sh:minCount 1"])
def test_triple_in_the_default_graph_does_not_switch_a_constraint_off(tmp_path, constraint):
    shapes = f":Shape sh:targetClass :Device ; sh:property [ {constraint} ] ."
    with ValidatingBroker(tmp_path, shapes, NAMED | {"refuse": True}, inference=INFERENCE) as broker:
        insert(broker, named=":other :note 1")
        for triple in ":watt rdfs:domain :Device", ":d a :Device":
            insert(broker, triple)
            with pytest.raises(ValidationFailed):
                insert(broker, named=":d :watt 500")


def test_triple_that_is_now_inferred_in_the_default_graph_stays_visible(tmp_path):
    with ValidatingBroker(tmp_path, SENSOR_SHAPE, NAMED, inference=INFERENCE) as broker:
        insert(broker, ":in rdfs:range :Room", ":t a :Sensor ; :in :kitchen")
        insert(broker, ":other :in :kitchen")
        assert broker.list_results(REPORT) == []


def test_report_follows_the_terms_of_the_schema_but_does_not_repeat_its_faults(tmp_path):
    with ValidatingBroker(tmp_path, UNIT_SHAPES, {"graphs": ["*"]}) as broker:
        insert(broker, named=":t :unit :degC")
        assert broker.list_results(REPORT) == ["t Class degC"]
        insert(broker, ":degC a :Unit")
        assert (broker.list_results(), broker.list_results(REPORT)) == (["degC MinCount"], [])
        insert(broker, named=":degC :note 1")
        assert broker.list_results(REPORT) == ["degC MinCount"]


def test_change_of_the_default_graph_is_refused_for_a_violation_in_a_named_graph(tmp_path):
    with ValidatingBroker(tmp_path, UNIT_SHAPES, NAMED | {"refuse": True}) as broker:
        insert(broker, ":degC a :Unit", ":t :unit :degC")
        with pytest.raises(ValidationFailed) as refusal:
            broker.update("DELETE DATA { :degC a :Unit }")
        assert [result["graph"] for result in refusal.value.results] == [GRAPH]


def test_graph_is_invalid_if_it_invalidates_a_node_that_only_the_default_graph_mentions(tmp_path):
    shapes = ":Shape sh:targetClass :Floor ; sh:path ( :hasRoom [ sh:inversePath :in ] ) ; sh:maxCount 1 ."
    with ValidatingBroker(tmp_path, shapes, NAMED) as broker:
        insert(broker, ":floor a :Floor ; :hasRoom :hall", ":s :in :hall . :t :in :hall")
        assert broker.list_results(REPORT) == ["floor MaxCount"]


def test_named_target_is_required_of_every_graph_until_the_default_graph_describes_it(tmp_path):
    with ValidatingBroker(tmp_path, ":Shape sh:targetNode :site ; sh:path :name ; sh:minCount 1 .", NAMED) as broker:
        insert(broker, named=":s :note 1")
        assert broker.list_results(REPORT) == ["site MinCount"]
        insert(broker, ":site :note 1")
        assert broker.list_results(REPORT) == []
        broker.update("DELETE DATA { :site :note 1 }")
        assert broker.list_results(REPORT) == ["site MinCount"]


def test_change_of_the_default_graph_reads_no_unaffected_graph(tmp_path):
    lookup_counts = []
    for graph_count in 2, 40:
        with ValidatingBroker(tmp_path, UNIT_SHAPES, {"graphs": ["*"]}) as broker:
            graphs = " ".join(f"GRAPH :g{number} {{ :s{number} :unit :volt }}" for number in range(graph_count))
            insert(broker, f":volt a :Unit . {graphs}", ":t :unit :degC")
            with mock.patch.object(StoreReader, "match", autospec=True, side_effect=StoreReader.match) as match:
                insert(broker, ":degC a :Celsius . :Celsius rdfs:subClassOf :Unit")
            assert broker.list_results(REPORT) == []
            lookup_counts.append(match.call_count)
    assert 0 < lookup_counts[0] == lookup_counts[1]


@pytest.mark.slow
@pytest.mark.needs_data("223p")
def test_223p_building_has_the_same_results_in_a_named_graph_as_in_the_default_graph(tmp_path):
    ontology, building = (
        serialize(parse(path=ASHRAE_DATA / name), format=RdfFormat.N_TRIPLES).decode()
        for name in ("223p.ttl", "nist-bdg1-1.ttl")
    )
    # The constraints in SPARQL are renamed away, so that the reports have only the results of SHACL Core.
    shapes = ontology.replace(f"<{SHACL}sparql>", "<urn:ignored>")
    settings = {"graphs": ["*"], "skip_unsupported": True}
    with ValidatingBroker(tmp_path, shapes, settings, limits={"update_s": 600.0}) as broker:
        broker.execute(GraphStoreWrite(GraphStoreOperation.MERGE, None, ontology))
        of_ontology = summarize_results(broker.read_graph(REPORT_GRAPH))
        links = sorted(line for line in building.splitlines() if "_:" not in line)
        damaged = "\n".join({*building.splitlines()} - {*Random(0).sample(links, 40)})
        for triples, is_damaged in (building, False), (damaged, True):
            broker.execute(GraphStoreWrite(GraphStoreOperation.REPLACE, GRAPH.value, triples))
            in_named_graph = summarize_results(broker.read_graph(REPORT))
            # QUDT is not loaded, so no unit has a class.
            assert any("qudt.org" not in path for _, path, *_ in in_named_graph) == is_damaged
            broker.update("ADD :g TO DEFAULT ; CLEAR GRAPH :g")
            assert summarize_results(broker.read_graph(REPORT_GRAPH)) == of_ontology + in_named_graph
            broker.execute(GraphStoreWrite(GraphStoreOperation.REPLACE, None, ontology))


# --- random edits ---------------------------------------------------------------------------------------------------


def run_every_check(shapes, triples):
    """Return the results of each constraint for each term, with the triples in the default graph of a new store."""
    store = OxigraphStore()
    store.extend(Quad(*triple) for triple in triples)
    reader = StoreReader(SimpleNamespace(match_quads=store.quads_for_pattern), lambda _: None)
    nodes = {node for triple in triples for node in (triple.subject, triple.object)}
    checks = [
        Check(node, constraint)
        for shape in shapes
        if shape.has_targets
        for node in nodes | shape.target_nodes
        for constraint in shape.constraints
    ]
    return dict(Interpreter(DataGraph(reader, DefaultGraph(), GraphChanges()), lambda _: None).run_checks(checks))


def compute_expected_results(broker, shapes, graph, *, has_inference):
    """Apply the definition of a named graph's results, with a naive reasoner."""
    named, default = broker.read_graph(graph), broker.read_graph()
    union = {*named, *default}
    if has_inference:
        union = {quad.triple for quad in compute_naive_closure(Quad(*triple) for triple in union)}
    in_default = run_every_check(shapes, default)
    expected = Counter()
    for check, results in run_every_check(shapes, union).items():
        node, shape = check.node, check.constraint.shape
        is_own = (
            any(triple.subject == node for triple in named)
            or any(
                triple.object == node and Hop(triple.predicate, is_inverse=True) in shape.target_lookups
                for triple in named
            )
            or (node in shape.target_nodes and all(triple.subject != node for triple in default))
        )
        for result in (Counter(results) - Counter([] if is_own else in_default.get(check, []))).elements():
            expected[result.focus, result.constraint.shape.name, result.failure.value] += 1
    return expected


def read_results(broker, graph):
    query = f"""SELECT ?focus ?shape ?value {{ GRAPH {DerivedKind.REPORT.name_graph(graph)} {{
        ?result sh:focusNode ?focus ; sh:sourceShape ?shape OPTIONAL {{ ?result sh:value ?value }} }} }}"""
    return Counter(map(tuple, broker.store.dataset.store.query(query, prefixes={"sh": SHACL})))


def draw_update(rng, broker):
    link, other_link = rng.sample(LINKS, 2)
    schema = rng.choice(
        [
            f"{link} rdfs:{rng.choice(['domain', 'range'])} {rng.choice(CLASSES)}",
            f"{link} {rng.choice(['owl:inverseOf', 'rdfs:subPropertyOf'])} {other_link}",
        ]
    )
    note = f"{rng.choice(NODES)} :unused 1"
    graph = rng.choice([GRAPH, OTHER_GRAPH])
    edits = [draw_edit(rng, broker.read_graph()), draw_edit(rng, broker.read_graph(graph), str(graph))]
    small_edits = [
        f"{rng.choice(['INSERT', 'DELETE'])} DATA {{ {text} }}"
        for text in (schema, note, f"GRAPH {graph} {{ {note} }}")
    ]
    small_edits += [
        f"DELETE WHERE {{ {text} }}"
        for text in (f"{rng.choice(NODES)} ?p ?o", f"GRAPH {graph} {{ {rng.choice(NODES)} ?p ?o }}")
    ]
    operations = ["CLEAR DEFAULT", f"DROP SILENT GRAPH {graph}", "COPY SILENT :g TO :h", "ADD SILENT :g TO DEFAULT"]
    return " ; ".join(rng.choices([*edits * 20, *small_edits * 4, *operations], k=rng.choice([1, 1, 2])))


@pytest.mark.slow
@pytest.mark.hypothesis
@pytest.mark.parametrize("seed", range(max(4, examples(300) // 5)))
def test_reports_follow_the_definition_after_each_random_edit(tmp_path, seed):
    rng = Random(seed)
    turtle = ShapeGenerator(rng, is_recursive=seed % 4 == 0).generate(
        rng.choice([*COMPONENTS, *["class"] * 10]), rng.choice([None, *PATH_KINDS]), rng.choice(TARGET_KINDS)
    )
    settings = {"graphs": ["*" if seed % 3 else f"{EX}*"], "skip_unsupported": True}
    has_inference = seed % 2 == 1
    with ValidatingBroker(tmp_path, turtle, settings, inference=INFERENCE if has_inference else {}) as broker:
        config = ValidationConfig(shapes=[str(tmp_path / "shapes.ttl")], skip_unsupported=True)
        shapes = load_shapes(config, LimitsConfig()).shapes
        for _ in range(40):
            broker.update(update := draw_update(rng, broker))
            for graph in filter(broker.store.dataset.store.contains_named_graph, (GRAPH, OTHER_GRAPH)):
                expected = compute_expected_results(broker, shapes, graph, has_inference=has_inference)
                assert read_results(broker, graph) == expected, (turtle, update)
            assert not broker.store.derivers.validator.recompute(), (turtle, update)
