"""Inference in named graphs, against a naive fixpoint and against brokers that have one graph as their default."""

from __future__ import annotations

import contextlib
from functools import partial
from random import Random

import pytest
from pyoxigraph import BlankNode, DefaultGraph, NamedNode, Quad, RdfFormat, Store, parse, serialize
from support.automation import (
    PREFIXES,
    RDFS_PLUS,
    READER_PROCESSES,
    AutomatedBroker,
    compute_naive_closures,
    random_rule,
    random_triple,
    retention,
    triggers,
)
from support.examples import examples
from support.reference_updates import apply_reference_update
from support.stores import EX

from triplewire.broker.errors import DeadlineExceeded, Forbidden, InvalidSetting, RequestTooLarge, StoreError
from triplewire.broker.model import (
    ClockTick,
    GraphStoreOperation,
    GraphStoreWrite,
    JournalReplayRequest,
    Update,
)
from triplewire.broker.model.derived_graphs import is_derived_graph
from triplewire.broker.rights import Rights
from triplewire.broker.store.protocol import ignore_before_write

G1, G2, OTHER = (NamedNode(EX + name) for name in ("g1", "g2", "other"))
INFERENCE = {"rules": ["rdfs-plus"], "graphs": [f"{EX}g*"]}
SCHEMA = "INSERT DATA { :C rdfs:subClassOf :D }"
TYPES = "SELECT ?g ?s ?c { GRAPH ?g { ?s a ?c } FILTER(STRSTARTS(STR(?g), 'http')) }"
PROLOGUE = "".join(f"PREFIX {name}: <{iri}> " for name, iri in PREFIXES.items())


@pytest.fixture(params=[1, 10**9], ids=["recomputing", "incremental"])
def method(request, monkeypatch):
    """Prefer one of the two ways in which a change of the default graph reaches a named graph."""
    monkeypatch.setattr("triplewire.broker.inference.correction._STEPS_PER_RECOMPUTED_TRIPLE", request.param)


def draw_triples(rng, graph):
    triples = " . ".join(random_triple(rng) for _ in range(rng.randint(1, 4)))
    return list(parse(f"{PROLOGUE} {graph} {{ {triples.replace('01', '1')} }}", RdfFormat.TRIG))


def format_quads(quads):
    return " ".join(
        f"{quad.triple} ." if quad.graph_name == DefaultGraph() else f"GRAPH {quad.graph_name} {{ {quad.triple} }}"
        for quad in quads
    )


def draw_operation(rng, stored):
    """Return an operation whose effect on the asserted quads does not depend on the inferred ones."""
    graph, other = rng.choices([":g1", ":g1", ":g2", ":other"], k=2)
    new = format_quads(draw_triples(rng, rng.choice(["", graph, graph])))
    old = rng.sample(stored, min(len(stored), 3))
    moved = format_quads(Quad(*quad.triple, rng.choice([DefaultGraph(), G1, G2])) for quad in old)
    target = rng.choice(["DEFAULT", other, other, other])
    rare = ["ALL", "NAMED", "DEFAULT", "DEFAULT", *[f"GRAPH {graph}"] * 4]
    return rng.choice(
        [
            *[f"INSERT DATA {{ {new} }}"] * 7,
            *[f"INSERT DATA {{ {moved} }}", f"DELETE DATA {{ {format_quads(old)} }}"] * 2,
            f"DELETE WHERE {{ GRAPH ?g {{ ?s :{rng.choice('pqr')} ?o }} }}",
            f"DELETE WHERE {{ ?s :{rng.choice('pqr')} ?o }}",
            f"{rng.choice(['DROP', 'CLEAR'])} SILENT {rng.choice(rare)}",
            *[f"{rng.choice(['ADD', 'COPY', 'MOVE'])} SILENT {graph} TO {target}"] * 2,
        ]
    )


def draw_update(rng, broker):
    stored = sorted((quad for quad in broker.quads if not is_derived_graph(quad.graph_name)), key=str)
    return " ; ".join(draw_operation(rng, stored) for _ in range(rng.choice([1, 1, 2, 4])))


def check_health(broker):
    health = broker.store.derivers.reasoner.health()
    assert health["triples"] == sum(is_derived_graph(quad.graph_name) for quad in broker.quads)
    return health


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(examples(16)))
@pytest.mark.hypothesis
@pytest.mark.usefixtures("method")
def test_dataset_equals_naive_fixpoint_across_failed_writes_and_restarts_with_other_settings(seed, tmp_path):
    rng, asserted, path = Random(seed), Store(), tmp_path / "rules.rq"
    store = {"data": str(tmp_path / "data"), "engine": "memory" if seed % 8 else "disk"}
    settings = {"store": store, "journal": {"fsync": "never"}}
    custom = "".join(random_rule(rng) for _ in range(4))
    for _ in range(3):
        rules = rng.choice([RDFS_PLUS, RDFS_PLUS, custom])
        graphs = rng.choice([[G1, G2], [G1, G2], [G1], [G2, OTHER]])
        path.write_text(rules)
        inference = {"rules": [str(path)], "graphs": [graph.value for graph in graphs]}
        with AutomatedBroker(inference=inference, **settings) as broker:
            assert broker.quads == compute_naive_closures(asserted, graphs, rules)
            for pattern in ("?x a :C", ""):
                broker.subscribe(f"SELECT * {{ GRAPH ?g {{ {pattern} }} }}")
            for _ in range(12):
                update = draw_update(rng, broker)
                if rng.random() < 0.1:
                    with broker.failing_writes(), contextlib.suppress(StoreError):
                        broker.update(update)
                else:
                    broker.update(update)
                    apply_reference_update(asserted, update, prefixes=PREFIXES)
                assert broker.quads == compute_naive_closures(asserted, graphs, rules), update
                assert check_health(broker)["graphs"] == sum(
                    map(broker.store.dataset.store.contains_named_graph, graphs)
                )
                broker.check_subscriptions()
    with AutomatedBroker(**settings) as broker:
        assert broker.quads == set(asserted)
        assert not any(map(is_derived_graph, broker.store.dataset.store.named_graphs()))


def select_triples(quads, *graphs):
    return {Quad(*quad.triple) for quad in quads if quad.graph_name in graphs}


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(examples(8)))
@pytest.mark.hypothesis
@pytest.mark.usefixtures("method")
def test_each_graph_equals_a_broker_that_has_it_and_the_schema_in_its_default_graph(seed):
    """Two of the properties are blank nodes, and some updates are rolled back as after a lost term on Kafka."""
    rng, asserted = Random(seed), set()
    nodes = {NamedNode(EX + name): BlankNode(name) for name in "qr"}
    with AutomatedBroker(inference=INFERENCE) as broker:
        for _ in range(25):
            quads = [quad for graph in rng.sample(["", ":g1", ":g2"], 2) for quad in draw_triples(rng, graph)]
            inserted = {Quad(*(nodes.get(term, term) for term in q)) for q in quads if q.predicate not in nodes}
            deleted = {quad for quad in sorted(asserted, key=str) if rng.random() < 0.1}
            if rng.random() < 0.1:
                graph = rng.choice([DefaultGraph(), G1])
                broker.update("DROP SILENT GRAPH :g1" if graph == G1 else "CLEAR DEFAULT")
                asserted = {quad for quad in asserted if quad.graph_name != graph}
            elif rng.random() < 0.1:
                write_and_roll_back(broker, deleted, inserted)
            else:
                broker.store.write_quads(deleted, inserted, ignore_before_write)
                asserted = (asserted - deleted) | inserted
            check_health(broker)
            for graph in (G1, G2):
                with AutomatedBroker(inference={"rules": ["rdfs-plus"]}) as single:
                    single.store.write_quads((), select_triples(asserted, DefaultGraph(), graph), ignore_before_write)
                    expected = select_triples(single.quads, DefaultGraph())
                assert select_triples(broker.quads, DefaultGraph(), graph) == expected


def write_and_roll_back(broker, deleted, inserted):
    deltas = []
    broker.store.write_quads(deleted, inserted, deltas.append)
    broker.core.end_term()
    broker.execute(JournalReplayRequest(deltas[0].inverse(), 1, allows_sequence_gap=True))
    broker.core.start_term()
    broker.execute(ClockTick())


@pytest.fixture
def broker():
    with AutomatedBroker(inference=INFERENCE) as running:
        running.update(f"{SCHEMA} ; INSERT DATA {{ GRAPH :g1 {{ :a a :C }} }}")
        yield running


def test_nothing_follows_from_two_named_graphs_or_in_a_graph_that_is_not_listed(broker):
    broker.update("INSERT DATA { GRAPH :g2 { :D rdfs:subClassOf :E } GRAPH :other { :b a :C } }")
    assert broker.select(TYPES) == ["g1 a C", "g1 a D", "other b C"]


def test_dropped_graph_leaves_no_graph_of_inferred_triples(broker):
    broker.update("DROP GRAPH :g1")
    assert broker.select("SELECT ?g { GRAPH ?g {} }") == []


@pytest.mark.parametrize(
    ("operations", "seen"),
    [
        ("COPY :g1 TO :other", ["a C"]),
        ("INSERT DATA { GRAPH :g1 { :a a :D . [] :p 1 } } ; MOVE :g1 TO :other", ["a C", "a D"]),
        ("WITH :g1 INSERT { ?s a :D } WHERE { ?s a :C } ; ADD :g1 TO :other", ["a C", "a D"]),
        ("INSERT DATA { GRAPH :x { :a a :D } } ; ADD :x TO :g1 ; COPY :g1 TO :other", ["a C", "a D"]),
        ("INSERT DATA { GRAPH :x { :a a :D } } ; CLEAR GRAPH :g1 ; MOVE :x TO :g1 ; COPY :g1 TO :other", ["a D"]),
    ],
)
def test_where_clause_after_a_transfer_sees_only_the_asserted_triples_in_the_target(broker, operations, seen):
    broker.update(f"{operations} ; INSERT {{ ?s :was ?c }} WHERE {{ GRAPH :other {{ ?s a ?c FILTER(isIRI(?c)) }} }}")
    assert broker.select("SELECT ?s ?c { ?s :was ?c }") == seen
    assert broker.select("SELECT ?s ?c { GRAPH :other { ?s a ?c } }") == seen


def test_property_without_a_name_in_a_named_graph_survives_a_restart(tmp_path):
    for update in (
        "INSERT DATA { :p rdfs:subPropertyOf [ owl:inverseOf :q ] GRAPH :g1 { :a :p :b, :c } }",
        "DELETE DATA { GRAPH :g1 { :a :p :b } }",
    ):
        with AutomatedBroker(inference=INFERENCE, store={"data": str(tmp_path)}) as broker:
            broker.update(update)
            subjects = broker.select("SELECT ?s { GRAPH :g1 { ?s :q :a } }")
    assert subjects == ["c"]


def test_graph_store_writes_replace_and_drop_the_inferred_triples(broker):
    triples = serialize(parse(f"{PROLOGUE} :a a :D . :b a :C .", RdfFormat.TURTLE), format=RdfFormat.N_TRIPLES)
    broker.execute(GraphStoreWrite(GraphStoreOperation.REPLACE, G1.value, triples.decode()))
    assert broker.select(TYPES) == ["g1 a D", "g1 b C", "g1 b D"]
    assert check_health(broker)["triples"] == 1
    broker.execute(GraphStoreWrite(GraphStoreOperation.DROP, G1.value))
    assert len(broker.quads) == 1


def test_trigger_and_retention_work_with_inferred_triples():
    flag = "INSERT { GRAPH ?g { ?s :flag true } } WHERE { GRAPH ?g { ?s a :D } }"
    with AutomatedBroker(inference=INFERENCE, triggers=triggers(flag=flag), retention=retention()) as broker:
        broker.update(f"{SCHEMA} ; INSERT DATA {{ :seen rdfs:subPropertyOf :at . :flag rdfs:domain :Flagged }}")
        broker.update("INSERT DATA { GRAPH :g1 { :a a :C ; :seen '2999-01-01T00:00:00Z'^^xsd:dateTime } }")
        broker.advance()
        assert broker.select(TYPES) == ["g1 a C", "g1 a D", "g1 a Flagged"]
        assert broker.core.status().report["retention"]["watched"] == 1
        broker.update("INSERT DATA { GRAPH :g2 { :b a :C ; :seen '2000-01-01T00:00:00Z'^^xsd:dateTime } }")
        broker.advance(1)
        assert broker.select("SELECT ?p { GRAPH ?g { :b ?p ?o } }") == []
        assert not any(broker.core.status().problems.values())


def test_retention_comes_to_rest_if_an_expired_time_follows_from_the_default_graph():
    with AutomatedBroker(inference=INFERENCE, retention=retention(graphs=[G1.value])) as broker:
        broker.update(
            "INSERT DATA { :a :seen '2000-01-01T00:00:00Z'^^xsd:dateTime GRAPH :g1 { :seen rdfs:subPropertyOf :at } }"
        )
        before = broker.quads
        assert broker.advance(60) < 10
        assert broker.quads == before


def test_refusal_of_an_append_does_not_name_a_subject_of_an_unreadable_graph():
    with AutomatedBroker(inference=INFERENCE, retention=retention()) as broker:
        broker.update("INSERT DATA { GRAPH :g1 { :secret :seen '2000-01-01T00:00:00Z'^^xsd:dateTime } }")
        with pytest.raises(Forbidden) as refusal:
            broker.execute(
                Update("INSERT DATA { :seen rdfs:subPropertyOf :at }", rights=Rights(*[frozenset({""})] * 3))
            )
        assert "secret" not in str(refusal.value)


def fill_graphs(broker, count):
    broker.update(f"INSERT DATA {{ {' '.join(f'GRAPH :g{n} {{ :a{n} a :C }}' for n in range(count))} }}")


@pytest.mark.slow
def test_thousand_graphs_follow_the_schema_but_not_the_readings_of_the_default_graph(monkeypatch):
    monkeypatch.setattr("triplewire.broker.inference.reasoner._MAX_CORE_THREAD_STEPS", 25_000)
    with AutomatedBroker(inference=INFERENCE, scheduler=READER_PROCESSES) as broker:
        fill_graphs(broker, 1000)
        assert broker.core.try_update_inline(Update("INSERT DATA { :a1 :value 1 }")) is not None
        assert broker.core.try_update_inline(Update("INSERT DATA { GRAPH :g1 { :b a :C } }")) is not None
        assert broker.core.try_update_inline(Update(SCHEMA)) is None
        broker.update("INSERT DATA { :C rdfs:subClassOf :D, :E }")
        assert check_health(broker) | {"busy_s": 0} == {
            "rules": 12, "graphs": 1000, "triples": 2002, "busy_s": 0, "background": 1, "refused": 0
        }  # fmt: skip
        broker.update("DELETE DATA { :C rdfs:subClassOf :D }")
        assert check_health(broker)["triples"] == 1001


@pytest.mark.parametrize(
    ("settings", "error"),
    [
        ({"inference": INFERENCE | {"max_triples": 99}}, RequestTooLarge),
        ({"inference": INFERENCE, "limits": {"update_s": 0.0}}, DeadlineExceeded),
    ],
)
def test_limits_apply_to_all_graphs_together_and_the_error_names_a_readable_one(settings, error):
    with AutomatedBroker(**settings) as broker:
        for count in range(10, 101, 10):
            fill_graphs(broker, count)
        update = partial(Update, "INSERT DATA { :C rdfs:subClassOf :D, :E }")
        with pytest.raises(error, match=rf"<{EX}g\d+>"):
            broker.execute(update())
        with pytest.raises(error) as refusal:
            broker.execute(update(rights=Rights(frozenset({""}))))
        assert EX not in str(refusal.value)
        assert len(broker.quads) == 100


@pytest.mark.parametrize("entry", ["building", "urn:triplewire:*"])
def test_invalid_graph_stops_the_start(entry):
    with pytest.raises(InvalidSetting, match=r"inference\.graphs"):
        AutomatedBroker(inference=INFERENCE | {"graphs": [entry]})
