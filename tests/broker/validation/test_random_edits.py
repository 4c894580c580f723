"""The maintained report equals pySHACL's, and a new validation, after random edits under random shapes."""

from __future__ import annotations

from itertools import product
from random import Random

import pytest
from pyoxigraph import NamedNode
from support.examples import examples
from support.shape_generation import COMPONENTS, PATH_KINDS, TARGET_KINDS, ShapeGenerator, draw_edit, draw_triple
from support.stores import EX
from support.validation import ValidatingBroker, parse_turtle, summarize_results, to_rdflib, validate_with_pyshacl

from triplewire.broker.errors import StoreError, ValidationFailed
from triplewire.broker.model.derived_graphs import REPORT_GRAPH

pytestmark = [pytest.mark.slow, pytest.mark.hypothesis]

GRAPH = NamedNode(f"{EX}g")
KINDS = list(product([None, *PATH_KINDS], TARGET_KINDS))


def fill(broker, rng, graph=""):
    triples = " . ".join(draw_triple(rng) for _ in range(12))
    broker.update(f"INSERT DATA {{ GRAPH {graph} {{ {triples} }} }}" if graph else f"INSERT DATA {{ {triples} }}")


@pytest.mark.parametrize("component", COMPONENTS)
def test_report_equals_that_of_pyshacl_after_each_edit(tmp_path, component):
    """The examples continue until the component has had a result. The path kinds and the target kinds take turns."""
    has_had_result = component == "property"  # which has no results of its own
    example_count = max(2, examples(900) // len(COMPONENTS))
    for number in range(example_count + 100):
        if has_had_result and number >= example_count:
            return
        rng = Random(f"{component} {number}")
        path_kind, target_kind = KINDS[(COMPONENTS.index(component) * example_count + number) % len(KINDS)]
        shapes = ShapeGenerator(rng).generate(component, path_kind, target_kind)
        print(shapes)
        oracle_shapes = to_rdflib(parse_turtle(shapes))
        with ValidatingBroker(tmp_path, shapes) as broker:
            fill(broker, rng)
            for _ in range(8):
                results = summarize_results(broker.read_graph(REPORT_GRAPH))
                assert results == validate_with_pyshacl(broker.read_graph(), oracle_shapes), broker.read_graph()
                has_had_result |= any(f"#{component.lower()}constraint" in result[3].lower() for result in results)
                broker.update(draw_edit(rng, broker.read_graph()))
    pytest.fail("the component never had a result")


@pytest.mark.parametrize("seed", range(max(4, examples(300) // 3)))
def test_reports_need_no_correction_after_recursive_shapes_inference_refusals_and_failed_writes(tmp_path, seed):
    rng = Random(seed)
    shapes = ShapeGenerator(rng, is_recursive=True).generate("node", *rng.choice(KINDS))
    settings = {"graphs": ["*"], "skip_unsupported": True, "refuse": seed % 4 == 0}
    rules = {"rules": ["rdfs-plus"] if seed % 3 == 0 else []}
    operations = [
        "CLEAR DEFAULT",
        "DROP ALL",
        "DROP SILENT GRAPH :g",
        "CLEAR SILENT GRAPH :g",
        "CREATE SILENT GRAPH :g",
    ]
    operations += ["COPY DEFAULT TO :g", "MOVE SILENT :g TO DEFAULT", "ADD DEFAULT TO :g", "CLEAR NAMED"]
    with ValidatingBroker(tmp_path, shapes, settings, inference=rules) as broker:
        broker.subscribe("SELECT * { GRAPH ?g { ?result sh:focusNode ?node } }")
        for _ in range(25):
            edits = [draw_edit(rng, broker.read_graph()), draw_edit(rng, broker.read_graph(GRAPH), ":g")]
            update = " ; ".join(rng.choices([*edits * 20, *operations], k=rng.randint(1, 3)))
            before = broker.quads
            try:
                if rng.random() < 0.1:
                    with broker.failing_writes():
                        broker.update(update)
                else:
                    broker.update(update)
            except (StoreError, ValidationFailed):
                assert broker.quads == before
            health = broker.health
            assert not broker.store.derivers.validator.recompute(), update
            assert (health["results"], health["graphs"]) == (broker.health["results"], broker.health["graphs"])
        broker.check_subscriptions()
