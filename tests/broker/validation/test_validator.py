"""Validation as a part of updates: notifications, restarts, refusals, limits, and the other features."""

from __future__ import annotations

import pytest
from pyoxigraph import Literal, NamedNode
from support.automation import READER_PROCESSES, retention, triggers
from support.clocked import time_literal
from support.stores import EX
from support.validation import SENSOR_SHAPE, ValidatingBroker

from triplewire.broker.errors import (
    DeadlineExceeded,
    Forbidden,
    RequestTooLarge,
    ValidationFailed,
)
from triplewire.broker.model import GraphStoreOperation, GraphStoreWrite, Update
from triplewire.broker.model.derived_graphs import REPORT_GRAPH, DerivedKind
from triplewire.broker.rights import Rights

REFUSE = {"refuse": True}
CONFORMS = "SELECT ?conforms { GRAPH ?report { ?report sh:conforms ?conforms } }"
RESULTS = "SELECT ?node { GRAPH ?report { ?result sh:focusNode ?node } }"
CHAIN_SHAPE = """:Link sh:targetNode :n0 ;
    sh:property [ sh:path :next ; sh:node :Link ], [ sh:path :broken ; sh:maxCount 0 ] ."""


def insert_sensors(count, first=0):
    return f"INSERT DATA {{ {' '.join(f':s{number} a :Sensor .' for number in range(first, first + count))} }}"


def test_report_changes_within_the_update_and_only_if_a_result_does(tmp_path):
    with ValidatingBroker(tmp_path, SENSOR_SHAPE) as broker:
        broker.subscribe("SELECT * { GRAPH <urn:triplewire:report> { ?s ?p ?o } }")
        assert broker.select(CONFORMS) == ["true"]
        counts = [
            broker.core.execute_request(Update(f"INSERT DATA {{ {triples} }}")).update_result.notification_count
            for triples in (":s a :Sensor ; :in :hall", ":s :in :room . :room a :Room", ":s :reading 1")
        ]
        assert counts == [1, 0, 0]
        assert (broker.list_results(), broker.select(CONFORMS)) == (["s Class hall"], ["false"])


@pytest.mark.parametrize("engine", ["memory", "disk"])
def test_restart_writes_nothing_although_shapes_paths_and_data_have_blank_nodes(tmp_path, engine):
    shapes = (
        "[] sh:targetClass :Sensor ; sh:property [ sh:path ( :in [ sh:zeroOrMorePath :partOf ] ) ; sh:class :Room ] ."
    )
    store = {"data": str(tmp_path / "data"), "engine": engine}
    with ValidatingBroker(tmp_path, shapes, store=store) as broker:
        broker.update("INSERT DATA { [] a :Sensor ; :in [ :partOf :house ] }")
        quads, sequence = broker.quads, broker.store.last_sequence_number
    with ValidatingBroker(tmp_path, f"[] sh:targetClass :Other ; sh:class :C . {shapes}", store=store) as broker:
        assert (broker.quads, broker.store.last_sequence_number, broker.health["violations"]) == (quads, sequence, 2)
        broker.update("DELETE WHERE { ?s :in ?room }")
        assert len(broker.read_graph(REPORT_GRAPH)) == 2


def test_start_adapts_the_reports_to_new_shapes_and_graphs_even_if_that_adds_violations(tmp_path):
    store = {"data": str(tmp_path / "data")}
    with ValidatingBroker(tmp_path, SENSOR_SHAPE, store=store) as broker:
        broker.update("INSERT DATA { :s a :Sensor . GRAPH :g { :t a :Sensor } }")
    shapes = ":Shape sh:targetClass :Sensor ; sh:nodeKind sh:Literal ."
    with ValidatingBroker(tmp_path, shapes, {"graphs": [f"{EX}g"]} | REFUSE, store=store) as broker:
        (report,) = DerivedKind.REPORT.list_graphs(broker.store.dataset.store).values()
        assert broker.list_results(report) == ["t NodeKind t"]
        assert (broker.health["graphs"], broker.health["results"]) == (1, 1)


def test_report_on_a_named_graph_exists_as_long_as_the_graph(tmp_path):
    with ValidatingBroker(tmp_path, SENSOR_SHAPE, {"graphs": [f"{EX}g*"]}) as broker:
        for update, reports in (
            ("INSERT DATA { :s a :Sensor . GRAPH :other { :s a :Sensor } } ; DROP SILENT GRAPH :g9", []),
            ("INSERT DATA { GRAPH :g1 { :t :reading 1 } } ; CREATE GRAPH :g2", ["true", "true"]),
            ("COPY :other TO :g1", ["false", "true"]),
            ("MOVE :g1 TO :g2", ["false"]),
            ("CLEAR ALL", ["true"]),
            ("DROP ALL", []),
        ):
            broker.update(update)
            assert broker.select(CONFORMS) == reports, update
            assert broker.health["graphs"] == len(reports)


def test_same_violation_in_two_graphs_has_two_names(tmp_path):
    with ValidatingBroker(tmp_path, SENSOR_SHAPE, {"graphs": ["*"]}) as broker:
        broker.update("INSERT DATA { :s a :Sensor . GRAPH :g { :s a :Sensor } }")
        assert len(broker.select("SELECT DISTINCT ?result { GRAPH ?report { ?report sh:result ?result } }")) == 2


def test_clients_cannot_change_a_report(tmp_path):
    with ValidatingBroker(tmp_path, SENSOR_SHAPE) as broker:
        broker.update(insert_sensors(1))
        with pytest.raises(Forbidden):
            broker.update(f"INSERT DATA {{ GRAPH {REPORT_GRAPH} {{ :a :b :c }} }}")
        broker.update(f"DELETE WHERE {{ GRAPH ?g {{ ?s ?p ?o }} }} ; DROP GRAPH {REPORT_GRAPH}")
        assert broker.list_results() == ["s0 MinCount"]


def test_shapes_see_inferred_triples(tmp_path):
    with ValidatingBroker(tmp_path, SENSOR_SHAPE, inference={"rules": ["rdfs-plus"]}) as broker:
        broker.update("INSERT DATA { :s a :Sensor . :hall :has :s }")
        broker.update("INSERT DATA { :has owl:inverseOf :in }")
        assert broker.list_results() == ["s Class hall"]
        broker.update("INSERT DATA { :in rdfs:range :Room }")
        assert broker.list_results() == []


def test_validation_continues_after_a_rollback(tmp_path):
    """A writer on Kafka undoes the updates that were not committed by applying their inverse."""
    update = Update("DELETE DATA { :s :in :hall } ; INSERT DATA { GRAPH :g { :t a :Sensor } }")
    with ValidatingBroker(tmp_path, SENSOR_SHAPE, {"graphs": ["*"]}) as broker:
        broker.update("INSERT DATA { :s a :Sensor ; :in :hall }")
        quads = broker.quads
        delta = broker.core.execute_request(update).update_result.delta
        broker.store.dataset.apply_replicated_delta(delta.inverse(), 0, allow_gap=True)
        assert (broker.quads, broker.health["graphs"], broker.health["results"]) == (quads, 1, 1)
        broker.update("INSERT DATA { :hall a :Room . GRAPH :g { :t :reading 1 } }")
        assert broker.select(CONFORMS) == ["true", "true"]


def test_compaction_between_updates_changes_nothing(tmp_path):
    with ValidatingBroker(tmp_path, SENSOR_SHAPE) as broker:
        broker.update("INSERT DATA { :s a :Sensor ; :in [ :name 'hall' ] }")
        broker.store.dataset.compact()
        broker.update("INSERT { ?room a :Room } WHERE { :s :in ?room }")
        assert broker.list_results() == []


# --- refusals -------------------------------------------------------------------------------------------------------


def test_only_new_violations_are_refused(tmp_path):
    shapes = SENSOR_SHAPE + ":Shape sh:property [ sh:path :label ; sh:minCount 1 ; sh:severity sh:Warning ] ."
    store = {"data": str(tmp_path / "data")}
    with ValidatingBroker(tmp_path, shapes, store=store) as broker:
        broker.update("INSERT DATA { :old a :Sensor ; :in :hall }")
    with ValidatingBroker(tmp_path, shapes, REFUSE, store=store) as broker:
        broker.update("INSERT DATA { :old :in :room . :room a :Room . :new a :Sensor ; :in :room }")
        quads = broker.quads
        with pytest.raises(ValidationFailed) as refusal:
            broker.update("DELETE DATA { :new :in :room } ; INSERT DATA { :new :in :hall }")
        (result,) = refusal.value.results
        assert [result[name].value for name in ("focusNode", "resultPath", "value")] == [
            EX + name for name in ("new", "in", "hall")
        ]
        assert broker.quads == quads
        assert [broker.health[name] for name in ("violations", "warnings", "refused")] == [1, 2, 1]


def test_refusal_spells_out_a_path_unless_it_is_a_single_property(tmp_path):
    shapes = """:Shape sh:targetClass :Sensor ;
        sh:property [ sh:path ( [ sh:inversePath :has ] :in ) ; sh:minCount 1 ; sh:message "a" ] ;
        sh:property [ sh:path :in ; sh:minCount 1 ; sh:message "b" ] ."""
    with ValidatingBroker(tmp_path, shapes, REFUSE) as broker, pytest.raises(ValidationFailed) as refusal:
        broker.update("INSERT DATA { :new a :Sensor }")
    assert [result.get("pathText") for result in refusal.value.results] == [Literal("(^:has)/:in"), None]


def test_refusal_lists_twenty_results_and_leaves_the_idempotency_key_unused(tmp_path):
    triples = "".join(f"<{EX}s{number}> <{EX}in> <{EX}hall> .\n" for number in range(30))
    write = GraphStoreWrite(GraphStoreOperation.MERGE, None, triples, idempotency_key="k", request_digest="d")
    with ValidatingBroker(
        tmp_path, ":Shape sh:targetSubjectsOf :in ; sh:path :in ; sh:class :Room .", REFUSE
    ) as broker:
        with pytest.raises(ValidationFailed) as refusal:
            broker.execute(write)
        assert len(refusal.value.results) == 20
        broker.update("INSERT DATA { :hall a :Room }")
        assert not broker.core.execute_request(write).update_result.was_already_applied
        assert len(broker.read_graph()) == 31


def test_refusal_is_the_same_whatever_an_unreadable_graph_contains(tmp_path):
    rights = Rights(readable_graphs=frozenset({"", f"{EX}open"}))
    refusals = []
    for secret in "", ":secret1 a :Probe . :secret2 a :Probe":
        with ValidatingBroker(tmp_path, SENSOR_SHAPE, {"graphs": ["*"]} | REFUSE) as broker:
            broker.update(f"INSERT DATA {{ GRAPH :open {{ :s a :Probe }} GRAPH :closed {{ {secret} }} }}")
            for triples in ":Probe rdfs:subClassOf :Sensor", "GRAPH :closed { :t a :Sensor }":
                with pytest.raises(ValidationFailed) as refusal:
                    broker.execute(Update(f"INSERT DATA {{ {triples} }}", rights=rights))
                refusals.append((refusal.value.description, list(refusal.value.results)))
    assert refusals[:2] == refusals[2:]
    assert [[result["graph"] for result in results] for _, results in refusals[:2]] == [[NamedNode(f"{EX}open")], []]


def test_refused_trigger_is_a_problem_until_it_can_run_and_does_not_block_other_solutions(tmp_path):
    register = triggers(register="INSERT { ?s a :Sensor } WHERE { ?s :reading ?value }")
    with ValidatingBroker(tmp_path, SENSOR_SHAPE, REFUSE, triggers=register) as broker:
        broker.update("INSERT DATA { :lost :reading 1 . :placed :reading 1 ; :in :hall . :hall a :Room }")
        broker.advance(60)
        assert broker.select("SELECT ?s { ?s a :Sensor }") == ["placed"]
        assert f"{EX}lost" in broker.core.status().problems["triggers"]
        broker.update("INSERT DATA { :lost :in :hall }")
        broker.advance(60)
        assert broker.select("SELECT ?s { ?s a :Sensor }") == ["lost", "placed"]
        assert not broker.core.status().problems["triggers"]


def test_trigger_can_correct_the_violations_in_the_report(tmp_path):
    """Removing one value ends the violation, so the run for the other value must not happen."""
    shapes = ":Shape sh:targetSubjectsOf :in ; sh:property [ sh:path :in ; sh:maxCount 1 ] ."
    repair = f"DELETE {{ ?s :in ?room }} WHERE {{ ?s :in ?room GRAPH {REPORT_GRAPH} {{ ?result sh:focusNode ?s }} }}"
    with ValidatingBroker(tmp_path, shapes, triggers=triggers(repair=repair)) as broker:
        broker.update("INSERT DATA { :s :in :hall, :kitchen }")
        broker.advance(1)
        assert (broker.list_results(), len(broker.read_graph())) == ([], 1)


def test_retention_is_refused_neither_for_a_violation_nor_for_a_limit(tmp_path):
    with ValidatingBroker(tmp_path, SENSOR_SHAPE, REFUSE | {"max_results": 1}, retention=retention()) as broker:
        room = f":tent a :Room ; :at {time_literal(0)}"
        broker.update(f"INSERT DATA {{ {room} . :s a :Sensor ; :in :tent . :t a :Sensor ; :in :tent }}")
        broker.advance(10**6)
        assert broker.list_results() == ["s Class tent", "t Class tent"]
        broker.update("INSERT DATA { :u a :Sensor ; :in :hall . :hall a :Room }")


# --- large and deep data --------------------------------------------------------------------------------------------


@pytest.mark.slow
@pytest.mark.parametrize(("engine", "fork_count"), [("memory", 2), pytest.param("disk", 0, marks=pytest.mark.slow)])
def test_large_changes_are_validated_in_the_background(tmp_path, engine, fork_count):
    store = {"data": str(tmp_path / "data"), "engine": engine}
    shapes = SENSOR_SHAPE + ':Shape sh:pattern "s[0-9]{1,3}$" .'
    with ValidatingBroker(tmp_path, shapes, store=store, scheduler=READER_PROCESSES) as broker:
        broker.update(
            insert_sensors(1100).replace(":Sensor", ":Probe").replace("}", ":Probe rdfs:subClassOf :Sensor }")
        )
        assert broker.health["violations"] == 1100 + 100
        broker.update("DELETE DATA { :Probe rdfs:subClassOf :Sensor }")
        assert (broker.select(CONFORMS), broker.health["background"]) == (["true"], fork_count)
        assert len(broker.read_graph(REPORT_GRAPH)) == 2


def test_many_checks_leave_the_event_loop(tmp_path):
    with ValidatingBroker(tmp_path, SENSOR_SHAPE, scheduler=READER_PROCESSES) as broker:
        broker.update(insert_sensors(300).replace(":Sensor", ":Probe"))
        assert broker.core.try_update_inline(Update("INSERT DATA { :s a :Sensor }")) is not None
        assert broker.core.try_update_inline(Update("INSERT DATA { :Probe rdfs:subClassOf :Sensor }")) is None
        assert broker.list_results() == ["s MinCount"]


@pytest.mark.parametrize(
    ("validation", "limits", "error"),
    [({"max_results": 200}, {}, RequestTooLarge), ({}, {"update_s": 0.0}, DeadlineExceeded)],
)
def test_update_that_exceeds_a_limit_changes_nothing(tmp_path, validation, limits, error):
    with ValidatingBroker(tmp_path, SENSOR_SHAPE, validation, limits=limits) as broker:
        broker.update(insert_sensors(1))
        with pytest.raises(error):
            broker.update(insert_sensors(200, first=1))
        assert (len(broker.read_graph()), broker.health["results"], broker.health["over_limit"]) == (1, 1, 1)


@pytest.mark.slow
@pytest.mark.parametrize(
    "shapes",
    [
        CHAIN_SHAPE,
        ":Link sh:targetNode :n0 ; sh:path ( [ sh:zeroOrMorePath :next ] :broken ) ; sh:maxCount 0 .",
        ":Link sh:targetNode :n0 ; sh:path :next ; sh:property :Link, [ sh:path :broken ; sh:maxCount 0 ] .",
    ],
    ids=["node", "path", "property"],
)
def test_failure_is_found_at_the_far_end_of_a_long_ring_with_exponentially_many_ways(tmp_path, shapes):
    size = 1500
    links = " ".join(f":n{n} :next :n{(n + 1) % size}, :n{(n + 2) % size} ." for n in range(size))
    with ValidatingBroker(tmp_path, shapes) as broker:
        broker.update(f"INSERT DATA {{ {links} }}")
        assert broker.select(CONFORMS) == ["true"]
        broker.update(f"INSERT DATA {{ :n{size - 1} :broken true }}")
        assert broker.select(CONFORMS) == ["false"]


def test_pattern_that_backtracking_cannot_finish_is_answered(tmp_path):
    with ValidatingBroker(tmp_path, ':Shape sh:targetObjectsOf :name ; sh:pattern "^(a+)+$" .') as broker:
        names = "a" * 5000, "a" * 5000 + '\\u0041"\n'
        broker.update(f"INSERT DATA {{ :s :name {Literal(names[0])}, {Literal(names[1])} }}")
        assert broker.select(RESULTS) == [names[1]]
