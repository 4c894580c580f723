"""Inference as part of an update: notifications, the graph of inferred triples, limits and large changes."""

from __future__ import annotations

import pytest
from support.automation import READER_PROCESSES, AutomatedBroker, compute_naive_closure
from support.stores import PROLOGUE

from triplewire.broker.errors import ConfigError, DeadlineExceeded, Forbidden, RequestTooLarge
from triplewire.broker.model import Update
from triplewire.broker.model.derived_graphs import INFERRED_GRAPH

RULES = {"rules": ["rdfs-plus"]}
SCHEMA = "INSERT DATA { :C rdfs:subClassOf :D . :D rdfs:subClassOf :E }"
INFERRED_TYPES = f"SELECT ?c {{ GRAPH {INFERRED_GRAPH} {{ :a a ?c }} }}"


def insert_instances(count):
    return f"INSERT DATA {{ {'[] a :C . ' * count} }}"


@pytest.fixture
def early_forks(monkeypatch):
    monkeypatch.setattr("triplewire.broker.inference.reasoner._MAX_CORE_THREAD_STEPS", 5000)


@pytest.fixture
def broker():
    with AutomatedBroker(inference=RULES) as running:
        running.update(SCHEMA)
        yield running


def test_triple_and_its_consequences_are_one_notification(broker):
    types = broker.subscribe("SELECT ?c { :a a ?c }")
    broker.update("INSERT DATA { :a a :C }")
    assert [len(notification.delta.added) for notification in types.notifications] == [3]
    assert broker.select(INFERRED_TYPES) == ["D", "E"]


def test_inferred_triple_stays_without_its_derivation_once_it_is_asserted(broker):
    broker.update("INSERT DATA { :a a :C }")
    broker.update("INSERT DATA { :a a :D }")
    broker.update("DELETE DATA { :a a :C, :E }")
    assert broker.select("SELECT ?c { :a a ?c }") == ["D", "E"]
    assert broker.select(INFERRED_TYPES) == ["E"]


@pytest.mark.parametrize("triple", [":a :b :c", ":C rdfs:subClassOf :E"])
def test_inserting_into_the_graph_of_inferred_triples_is_forbidden(broker, triple):
    before = broker.quads
    with pytest.raises(Forbidden):
        broker.update(f"INSERT DATA {{ :a a :C GRAPH {INFERRED_GRAPH} {{ {triple} }} }}")
    assert broker.quads == before


@pytest.mark.parametrize("is_trigger", [False, True])
def test_template_with_a_graph_variable_leaves_out_the_graph_of_inferred_triples(is_trigger):
    update = "INSERT { GRAPH ?g { ?s :checked true } } WHERE { GRAPH ?g { ?s a :D } }"
    with AutomatedBroker(inference=RULES, triggers={"check": {"update": update}} if is_trigger else {}) as broker:
        broker.update(f"{SCHEMA} ; INSERT DATA {{ :a a :C GRAPH :g {{ :b a :D }} }}")
        if not is_trigger:
            broker.update(update)
        broker.advance()
        assert broker.select("SELECT ?g ?s { GRAPH ?g { ?s :checked true } }") == ["g b"]
        assert not any(broker.core.status().problems.values())


@pytest.mark.parametrize("update", ["CREATE GRAPH %s", "INSERT DATA { GRAPH %s { :a :b :c } }"])
def test_graph_of_inferred_triples_is_reserved_without_inference_too(update):
    with AutomatedBroker() as broker, pytest.raises(Forbidden):
        broker.update(update % INFERRED_GRAPH)


@pytest.mark.parametrize(
    ("schema", "consequences"),
    [
        (":p rdfs:subPropertyOf [ owl:inverseOf :q ]", [":b :q :a", ":c :q :b"]),
        (":p owl:equivalentProperty [ owl:inverseOf :q ]", [":b :q :a", ":c :q :b"]),
        ("[ owl:inverseOf :p ] rdfs:subPropertyOf [ owl:inverseOf :q ]", [":a :q :b", ":b :q :c"]),
        ("[ owl:inverseOf :p ] rdfs:domain :X", [":b a :X", ":c a :X"]),
        (":p rdfs:subPropertyOf [ rdfs:range :X ]", [":b a :X", ":c a :X"]),
        ("[ owl:inverseOf :p ] a owl:TransitiveProperty", [":a :p :c"]),
    ],
)
def test_property_without_a_name_takes_part_in_inference(broker, schema, consequences):
    def find_consequences():
        return [triple for triple in consequences if broker.select(f"SELECT (1 AS ?n) {{ {triple} }}")]

    data = "DATA { :a :p :b . :b :p :c }"
    broker.update(f"INSERT {data}")
    broker.update(f"INSERT DATA {{ {schema} }}")
    assert find_consequences() == consequences
    broker.update(f"DELETE {data}")
    assert find_consequences() == []
    broker.update(f"INSERT {data}")
    assert find_consequences() == consequences


@pytest.mark.slow
@pytest.mark.usefixtures("early_forks")
def test_large_change_of_a_property_without_a_name_survives_a_fork_and_a_restart(tmp_path):
    settings = {"scheduler": READER_PROCESSES, "store": {"data": str(tmp_path)}}
    parts = "SELECT ?part { ?part :partOf :house }"
    with AutomatedBroker(inference=RULES, **settings) as broker:
        broker.update(f"INSERT DATA {{ :house :hasPart {', '.join(f':n{number}' for number in range(2500))} }}")
        broker.update("INSERT DATA { :hasPart rdfs:subPropertyOf [ owl:inverseOf :partOf ] }")
        assert broker.store.derivers.reasoner.health()["background"] == 1
        broker.update("DELETE DATA { :house :hasPart :n0 }")
        assert len(broker.select(parts)) == 2499
    with AutomatedBroker(inference=RULES | {"max_triples": 1}, **settings) as broker:
        broker.update("DELETE DATA { :house :hasPart :n1 }")
        assert len(broker.select(parts)) == 2498


@pytest.mark.slow
@pytest.mark.parametrize(("engine", "fork_count"), [("memory", 2), pytest.param("disk", 0, marks=pytest.mark.slow)])
@pytest.mark.usefixtures("early_forks")
def test_large_changes_equal_the_naive_fixpoint(engine, fork_count, tmp_path, monkeypatch):
    monkeypatch.setattr("triplewire.broker.update.staged._MAX_QUADS_IN_BUILTIN_SET", 100)
    store = {"data": str(tmp_path), "engine": engine}
    with AutomatedBroker(inference=RULES, scheduler=READER_PROCESSES, store=store) as broker:
        broker.update(SCHEMA)
        for update, count in (
            (insert_instances(1500), 1502),
            ("DELETE DATA { :C rdfs:subClassOf :D }", 1501),
        ):
            broker.update(update)
            asserted = set(filter(broker.store.derivers.view_asserted_quads().__contains__, broker.quads))
            assert len(asserted) == count
            assert broker.quads == compute_naive_closure(asserted)
        assert broker.store.derivers.reasoner.health()["background"] == fork_count


def test_short_update_with_many_consequences_leaves_the_event_loop():
    with AutomatedBroker(inference=RULES, scheduler=READER_PROCESSES) as broker:
        broker.update(insert_instances(600))
        assert broker.core.try_update_inline(Update("INSERT DATA { :X rdfs:subClassOf :Y }")) is not None
        assert broker.core.try_update_inline(Update(SCHEMA)) is None
        assert len(broker.quads) == 601


@pytest.mark.slow
@pytest.mark.parametrize(
    ("settings", "error"),
    [
        ({"inference": RULES | {"max_triples": 10}}, RequestTooLarge),
        ({"inference": RULES | {"max_triples": 5999}}, RequestTooLarge),  # reached in the fork
        ({"inference": RULES, "limits": {"update_s": 0.0}}, DeadlineExceeded),
    ],
)
@pytest.mark.usefixtures("early_forks")
def test_update_that_exceeds_a_limit_is_refused_whole_and_names_the_rule(settings, error):
    with AutomatedBroker(scheduler=READER_PROCESSES, **settings) as broker:
        for _ in range(30):
            broker.update(insert_instances(100))
        with pytest.raises(error, match=r"rdfs-plus, line \d+"):
            broker.update(SCHEMA)
        assert len(broker.quads) == 3000
        assert broker.store.derivers.reasoner.health()["refused"] == 1


def test_start_that_would_infer_too_much_fails_and_changes_nothing(tmp_path):
    store = {"data": str(tmp_path)}
    with AutomatedBroker(store=store) as broker:
        broker.update(f"{SCHEMA} ; {insert_instances(10)}")
    with pytest.raises(ConfigError, match=r"inference\.max_triples"):
        AutomatedBroker(store=store, inference=RULES | {"max_triples": 20})
    with AutomatedBroker(store=store, inference=RULES | {"max_triples": 21}) as broker:
        assert broker.store.last_sequence_number == 2
    with AutomatedBroker(store=store, inference=RULES | {"max_triples": 1}) as broker:
        assert broker.store.last_sequence_number == 2


def test_record_without_quads_does_not_commit_the_inferences_of_a_refused_update(broker):
    def refuse(delta):
        raise Forbidden("refused")

    before = broker.store.derivers.reasoner.health()["triples"]
    with broker.store.store_lock:
        with pytest.raises(Forbidden):
            broker.store.apply_update(Update(f"{PROLOGUE} INSERT DATA {{ :a a :C }}"), refuse)
        broker.store.write_history_edit("an edit of a history")
    assert broker.store.derivers.reasoner.health()["triples"] == before
