"""Loading into a data directory: asserted and inferred triples stay what they are, with either engine."""

from __future__ import annotations

import io
from random import Random

import pytest
from pyoxigraph import DefaultGraph, NamedNode, Quad, RdfFormat, Store, serialize
from support.automation import PREFIXES, AutomatedBroker, compute_naive_closure, compute_naive_closures, random_triple
from support.examples import examples, slow_after

from triplewire.broker.config import JournalConfig, StoreConfig
from triplewire.broker.dataset.offline import OfflineRdfLoader
from triplewire.broker.dataset.opening import open_dataset
from triplewire.broker.errors import Forbidden
from triplewire.broker.model.derived_graphs import INFERRED_GRAPH, is_derived_graph

GRAPH = NamedNode("urn:g")
RULES = {"rules": ["rdfs-plus"], "graphs": [GRAPH.value]}
THERMOMETER = ":Thermo rdfs:subClassOf :Sensor . :t a :Thermo"


def parse_triples(text):
    store = Store()
    store.update(f"INSERT DATA {{ {text} }}", prefixes=PREFIXES)
    return set(store)


def load(directory, *files, engine=None, graph=None):
    with OfflineRdfLoader(directory, engine) as loader:
        for quads in files:
            source = io.BytesIO(serialize(quads, format=RdfFormat.N_QUADS))
            has_markers = any(is_derived_graph(quad.graph_name) for quad in quads)
            loader.load(source, RdfFormat.N_QUADS, "urn:base", graph, may_have_markers=has_markers)


def start(directory, engine="memory", inference=RULES):
    return AutomatedBroker(store={"data": str(directory), "engine": engine}, inference=inference)


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize("engine", ["memory", "disk"])
def test_loaded_triple_that_was_inferred_stays_without_its_derivation(tmp_path, engine):
    with start(tmp_path, engine) as broker:
        broker.update(f"INSERT DATA {{ {THERMOMETER} }}")
    load(tmp_path, parse_triples(":t a :Sensor"))
    with start(tmp_path, engine) as broker:
        broker.update("DELETE DATA { :t a :Thermo }")
        assert broker.select("SELECT ?c { :t a ?c }") == ["Sensor"]


def test_older_dump_does_not_turn_an_asserted_triple_into_an_inferred_one(tmp_path):
    with start(tmp_path) as broker:
        broker.update(f"INSERT DATA {{ {THERMOMETER} }}")
        dump = broker.quads
        broker.update("INSERT DATA { :t a :Sensor }")
    load(tmp_path, dump)
    with start(tmp_path) as broker:
        broker.update("DELETE DATA { :t a :Thermo }")
        assert broker.select("SELECT ?c { :t a ?c }") == ["Sensor"]


@pytest.mark.parametrize("has_history", [False, True])
def test_inferred_triples_of_a_dump_do_not_count_toward_the_limit_of_the_next_start(tmp_path, has_history):
    dump = compute_naive_closure(parse_triples(f"{THERMOMETER} . :u a :Thermo . :v a :Thermo"))
    if has_history:
        with start(tmp_path) as broker:
            broker.update("INSERT DATA { :t a :Thermo }")
    load(tmp_path, dump)
    with start(tmp_path, inference=RULES | {"max_triples": 1}) as broker:
        assert broker.quads == dump


def test_load_into_the_graph_of_inferred_triples_is_forbidden(tmp_path):
    with pytest.raises(Forbidden):
        load(tmp_path, parse_triples(THERMOMETER), graph=INFERRED_GRAPH.value)


@pytest.mark.parametrize("seed", slow_after(1, range(examples(150))))
@pytest.mark.hypothesis
def test_loads_assert_exactly_what_one_of_their_files_asserts(seed, tmp_path, monkeypatch):
    monkeypatch.setattr("triplewire.broker.dataset.offline._QUADS_PER_JOURNAL_RECORD", 3)
    rng, asserted = Random(seed), set()
    for _ in range(3):
        graph = rng.choice([None, None, GRAPH.value])
        files = []
        for _ in range(rng.randint(1, 3)):
            quads = parse_triples(" . ".join(random_triple(rng) for _ in range(rng.choice([0, 6, 12]))))
            asserted |= {Quad(*quad.triple, NamedNode(graph) if graph else DefaultGraph()) for quad in quads}
            own = parse_triples(
                f"GRAPH {GRAPH} {{ {' . '.join(random_triple(rng) for _ in range(rng.choice([0, 6])))} }}"
            )
            asserted |= own
            quads |= own
            lines = sorted(compute_naive_closures(quads, [GRAPH]) if rng.random() < 0.6 else quads, key=str)
            files.append(rng.sample(lines, len(lines)))
        load(tmp_path, *files, graph=graph)
        with start(tmp_path) as broker:
            assert broker.quads == compute_naive_closures(asserted, [GRAPH])


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize("update", ["", ":later :p :o"])
def test_disk_engine_has_what_the_memory_engine_loaded_first(tmp_path, update):
    start(tmp_path, "disk").store.close()
    load(tmp_path, parse_triples(":a :p :o"), engine="memory")
    with start(tmp_path) as broker:
        broker.update(f"INSERT DATA {{ {update} }}")
    with start(tmp_path, "disk") as broker:
        assert broker.quads == parse_triples(f":a :p :o . {update}")


def test_load_after_the_load_of_an_empty_file_is_kept(tmp_path):
    load(tmp_path, [])
    load(tmp_path, parse_triples(":a :p :o"))
    with start(tmp_path) as broker:
        assert broker.quads == parse_triples(":a :p :o")


def test_follower_of_the_empty_dataset_must_fetch_a_snapshot_after_the_first_load(tmp_path):
    with start(tmp_path) as broker:
        epoch = broker.store.dataset.persistent_storage.journal_epochs.current_epoch_id
    load(tmp_path, parse_triples(":a :p :o"))
    dataset = open_dataset(StoreConfig(data=str(tmp_path)), JournalConfig())
    assert not dataset.persistent_storage.journal_epochs.contains_record(epoch, 0)
    dataset.close()
