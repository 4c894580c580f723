"""The runs of a trigger equal one run for each solution, however the data arrives and however the runs are batched."""

from __future__ import annotations

import re
from random import Random

import pytest
from pyoxigraph import Store
from support.automation import AutomatedBroker, compute_naive_closure, triggers
from support.examples import examples

from triplewire.broker.automation import runner
from triplewire.broker.automation.batches import choose_batch
from triplewire.broker.sparql.internal_graphs import hide_internal_graphs
from triplewire.broker.update.canonical import canonicalize_quads

INFERENCE = {"rules": ["rdfs-plus"]}
COUNT = """DELETE { ?d :count ?n . ?e :new ?amount } INSERT { ?d :count ?m }
    WHERE { ?e :new ?amount ; :door ?d . ?d :count ?n BIND(?n + ?amount AS ?m) }"""
ALARM = """INSERT { ?a a :Alarm ; :alarmIn ?room }
    WHERE { ?s :in ?room ; :t ?t FILTER(?t > 30) FILTER NOT EXISTS { %s } BIND(UUID() AS ?a) }"""
GUARDS = ["?x :alarmIn ?room", "?x a :Alarm ; :alarmIn ?room", "?room :hasAlarm []", "?room ^:alarmIn/a :Alarm"]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("amounts", "per_update"), [([1] * 250, 250), ([2, 0, -1, 5] * 100, 400), ([1] * 9, 3), ([1] * 3, 1), ([2, 5], 2)]
)
def test_counter_counts_every_event(amounts, per_update):
    events = [f"[] :new {amount} ; :door :d ." for amount in amounts]
    with AutomatedBroker(triggers=triggers(count=COUNT)) as broker:
        broker.update("INSERT DATA { :d :count 0 }")
        for first in range(0, len(events), per_update):
            broker.update(f"INSERT DATA {{ {' '.join(events[first : first + per_update])} }}")
        assert broker.select("SELECT ?n { :d :count ?n }") == [str(sum(amounts))]
        assert not broker.core.status().problems["triggers"]
        assert broker.core.status().report["triggers"]["runs"] < 30


@pytest.mark.parametrize("guard", GUARDS)
def test_two_hot_sensors_raise_one_alarm_for_their_room(guard):
    with AutomatedBroker(triggers=triggers(alarm=ALARM % guard), inference=INFERENCE) as broker:
        broker.update("""INSERT DATA { :hasAlarm owl:inverseOf :alarmIn .
            :a :in :r ; :t 31 . :b :in :r ; :t 32 . :c :in :q ; :t 33 }""")
        assert broker.select("SELECT ?room { ?a :alarmIn ?room }") == ["q", "r"]


def test_one_of_two_requests_gets_the_free_seat():
    book = "DELETE { ?r a :Request . ?s a :Free } INSERT { ?r :seat ?s } WHERE { ?r a :Request . ?s a :Free }"
    with AutomatedBroker(triggers=triggers(book=book)) as broker:
        broker.update("INSERT DATA { :s a :Free . :a a :Request . :b a :Request }")
        assert broker.select("SELECT ?s { ?r :seat ?s }") == ["s"]
        assert len(broker.select("SELECT ?r { ?r a :Request }")) == 1


@pytest.mark.slow
@pytest.mark.parametrize("inference", [{}, INFERENCE])
@pytest.mark.parametrize("guard", GUARDS[:2])
def test_independent_runs_are_written_together(guard, inference):
    with AutomatedBroker(triggers=triggers(alarm=ALARM % guard), inference=inference) as broker:
        broker.update(f"INSERT DATA {{ :Alarm rdfs:subClassOf :Event . {'[] :in [] ; :t 31 . ' * 300} }}")
        health = broker.core.status().report["triggers"]
        assert (health["solutions"], health["runs"]) == (300, 3)


def test_runs_are_written_together_beside_rules_with_negation_about_other_classes(tmp_path):
    rule = "CONSTRUCT { ?r a :Empty } WHERE { ?r a :Room FILTER NOT EXISTS { ?s a :Sensor ; :in ?r } }"
    (tmp_path / "rules.rq").write_text(f"PREFIX : <http://example.org/> {rule}")
    inference = {"rules": [str(tmp_path / "rules.rq")]}
    with AutomatedBroker(triggers=triggers(alarm=ALARM % GUARDS[1]), inference=inference) as broker:
        broker.update(f"INSERT DATA {{ {'[] :in [] ; :t 31 . ' * 300} }}")
        health = broker.core.status().report["triggers"]
        assert (health["solutions"], health["runs"]) == (300, 3)


PATTERNS = [
    "",
    "?y :q ?z .",
    "?z :q ?y .",
    "FILTER NOT EXISTS { ?x :n 2 }",
    "FILTER NOT EXISTS { ?x :q ?y }",
    "FILTER NOT EXISTS { ?x :q ?any }",
    "FILTER NOT EXISTS { ?x :q/:q ?y }",
    "FILTER NOT EXISTS { ?x :q+ ?y }",
    "FILTER NOT EXISTS { ?n :q ?x ; :r ?y }",
    "FILTER NOT EXISTS { ?n a :C ; :q ?y }",
    "FILTER NOT EXISTS { { ?n :q ?x } UNION { ?n :r ?y } }",
    "FILTER NOT EXISTS { GRAPH ?y { } }",
    "FILTER NOT EXISTS { GRAPH ?g { ?x :q ?any } }",
    "FILTER EXISTS { ?y :r ?any }",
    "OPTIONAL { ?y :q ?z }",
    "OPTIONAL { ?y :q ?z } OPTIONAL { ?z :r ?w }",
    "MINUS { ?y :r ?any }",
    "{ SELECT (COUNT(*) AS ?n) { ?x :q ?y } } FILTER(?n < 4)",
    "{ SELECT ?y { ?x :q ?y } }",
]
ACCUMULATIONS = [
    ("?y :n ?old .", "?y :n ?new .", "?y :n ?old BIND(?old + 1 AS ?new)"),
    ("?y :n ?old .", "?y :n ?new .", "?y :n ?old BIND(?old + 1 AS ?new) FILTER(?new < 3)"),
    ("?y :n ?old .", "?x :n ?new .", "?y :n ?old BIND(1 - ?old AS ?new)"),
    (":a :n ?old .", ":a :n ?new .", "OPTIONAL { :a :n ?old } BIND(COALESCE(?old, 0) + 1 AS ?new)"),
    ("?y :n ?old .", "?y :n ?new .", "OPTIONAL { ?y :n ?old ; :s 1 } BIND(COALESCE(?old, 0) + 1 AS ?new)"),
    (
        "?y :n ?old ; :s ?sum .",
        "?y :n ?sum ; :s ?new .",
        "OPTIONAL { ?y :n ?old ; :s ?sum } BIND(COALESCE(?old + ?sum, 1) AS ?new)",
    ),
]
DELETIONS = ["", "?x :p ?y", "?y :p ?x", "?x :q ?y", "?y :q ?x", "?x :r ?y . ?x :p ?y"]
INSERTIONS = ["", "?x :q ?y", "?y :r ?x", "?y :q :a", "[] :q ?x ; :r ?y", "[] a :D ; :q ?y", "GRAPH ?y { ?x :q 01 }"]
AXIOMS = [
    ":q a owl:SymmetricProperty",
    ":q a owl:TransitiveProperty",
    ":r owl:inverseOf :q",
    ":r rdfs:subPropertyOf :p",
]
AXIOMS += [":n rdfs:subPropertyOf :s", ":n rdfs:domain :C", ":D rdfs:subClassOf :C", ":q rdfs:domain :C"]


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(examples(4)))
@pytest.mark.hypothesis
def test_each_batch_equals_its_runs_one_by_one(seed, monkeypatch):
    rng, checks = Random(seed), []

    def choose_and_replay(update, candidates, store, now_ns):
        batch = choose_batch(update, candidates, store, now_ns)
        view = store.derivers.view_asserted_quads()
        asserted = {quad for quad in store.dataset.store if quad in view}
        together = asserted.difference(batch.deleted).union(batch.inserted)
        for run in batch.runs:
            state = Store()
            state.extend(compute_naive_closure(asserted))
            rows = state.query(hide_internal_graphs(update.query).sparql)
            solutions = [{name: row[name] for name in run.solution} for row in rows]
            checks.append(describe(run) in map(describe, update.build_runs(solutions, now_ns)))
            asserted = asserted.difference(run.deleted).union(run.inserted)
        checks.append(asserted == together)
        return batch

    def describe(run):
        """Return what identifies a run, apart from the labels of its new blank nodes."""
        quads = (sorted(re.sub(r"_:\w+", "", str(quad)) for quad in canonicalize_quads(part)) for part in run[1:3])
        return [run.solution.get(name) for name in "xyzw"], *quads

    monkeypatch.setattr(runner, "choose_batch", choose_and_replay)
    for _ in range(8):
        deletion, insertion, pattern = map(rng.choice, (DELETIONS, INSERTIONS, PATTERNS))
        old, new, reading = rng.choice(ACCUMULATIONS) if rng.random() < 0.5 else ("", "", "")
        text = (
            f"DELETE {{ {old} {deletion} }} INSERT {{ {new} {insertion} }} WHERE {{ ?x :p ?y . {pattern} {reading} }}"
        )
        triples = [f":{rng.choice('abcd')} :{rng.choice('pppqr')} :{rng.choice('abcd')}" for _ in range(10)]
        triples += [f":{rng.choice('abcd')} :{rng.choice('nns')} {rng.randrange(2)}" for _ in range(4)]
        axioms = rng.sample(AXIOMS, rng.choice([0, 0, 1, 2]))
        settings = {"t": {"update": text, "max_depth": 2}}
        with AutomatedBroker(triggers=settings, inference=INFERENCE if axioms else {}) as broker:
            broker.update(f"INSERT DATA {{ {' . '.join(triples + axioms)} }}")
            assert all(checks), (text, triples, axioms)
            assert not broker.core.status().report["triggers"]["failures"]
    assert checks
