"""The runs of a trigger equal one run for each solution, however the data arrives and however the runs are batched."""

from __future__ import annotations

from random import Random

import pytest
from pyoxigraph import Store
from support.automation import AutomatedBroker, compute_naive_closure, triggers
from support.examples import examples

from triplewire.broker.automation import runner
from triplewire.broker.automation.batches import choose_batch

INFERENCE = {"rules": ["rdfs-plus"]}
COUNT = """DELETE { ?d :count ?n . ?e :new ?amount } INSERT { ?d :count ?m }
    WHERE { ?e :new ?amount ; :door ?d . ?d :count ?n BIND(?n + ?amount AS ?m) }"""
ALARM = """INSERT { ?a a :Alarm ; :alarmIn ?room }
    WHERE { ?s :in ?room ; :t ?t FILTER(?t > 30) FILTER NOT EXISTS { %s } BIND(UUID() AS ?a) }"""
GUARDS = ["?x :alarmIn ?room", "?x a :Alarm ; :alarmIn ?room", "?room :hasAlarm []", "?room ^:alarmIn/a :Alarm"]


@pytest.mark.parametrize(("amounts", "per_update"), [([1] * 250, 250), ([1] * 9, 3), ([1] * 3, 1), ([2, 5], 2)])
def test_counter_counts_every_event(amounts, per_update):
    events = [f"[] :new {amount} ; :door :d ." for amount in amounts]
    with AutomatedBroker(triggers=triggers(count=COUNT)) as broker:
        broker.update("INSERT DATA { :d :count 0 }")
        for first in range(0, len(events), per_update):
            broker.update(f"INSERT DATA {{ {' '.join(events[first : first + per_update])} }}")
        assert broker.select("SELECT ?n { :d :count ?n }") == [str(sum(amounts))]
        assert not broker.core.health_problems()["triggers"]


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


@pytest.mark.parametrize("inference", [{}, INFERENCE])
@pytest.mark.parametrize("guard", GUARDS[:2])
def test_independent_runs_are_written_together(guard, inference):
    with AutomatedBroker(triggers=triggers(alarm=ALARM % guard), inference=inference) as broker:
        broker.update(f"INSERT DATA {{ :Alarm rdfs:subClassOf :Event . {'[] :in [] ; :t 31 . ' * 300} }}")
        health = broker.core.health()["triggers"]
        assert (health["solutions"], health["runs"]) == (300, 3)


PATTERNS = [
    "",
    "?y :q ?z",
    "?z :q ?y",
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
DELETIONS = ["", "?x :p ?y", "?y :p ?x", "?x :q ?y", "?y :q ?x", "?x :r ?y . ?x :p ?y"]
INSERTIONS = ["", "?x :q ?y", "?y :r ?x", "?y :q :a", "[] :q ?x ; :r ?y", "[] a :D ; :q ?y", "GRAPH ?y { ?x :q 01 }"]
AXIOMS = [
    ":q a owl:SymmetricProperty",
    ":q a owl:TransitiveProperty",
    ":r owl:inverseOf :q",
    ":r rdfs:subPropertyOf :p",
]
AXIOMS += [":D rdfs:subClassOf :C", ":q rdfs:domain :C"]


@pytest.mark.parametrize("seed", range(examples(10)))
@pytest.mark.hypothesis
def test_each_batch_equals_its_runs_one_by_one(seed, monkeypatch):
    rng, checks = Random(seed), []

    def choose_and_replay(update, runs, store):
        batch = choose_batch(update, runs, store)
        view = store.view_asserted_quads()
        asserted = {quad for quad in store.dataset.store if quad in view}
        deleted, inserted = ({quad for run in batch for quad in run[part]} for part in (1, 2))
        together = (asserted - deleted) | inserted
        for run in batch:
            state = Store()
            state.extend(compute_naive_closure(asserted))
            rows = state.query(update.query.sparql)
            checks.append(any(all(row[name] == value for name, value in run.solution.items()) for row in rows))
            asserted = asserted.difference(run.deleted).union(run.inserted)
        checks.append(asserted == together)
        return batch

    monkeypatch.setattr(runner, "choose_batch", choose_and_replay)
    for _ in range(8):
        text = (
            f"DELETE {{ {rng.choice(DELETIONS)} }} INSERT {{ {rng.choice(INSERTIONS)} }} "
            f"WHERE {{ ?x :p ?y {' ' if (pattern := rng.choice(PATTERNS))[:1] != '?' else '.'} {pattern} }}"
        )
        triples = [f":{rng.choice('abcd')} :{rng.choice('pppqr')} :{rng.choice('abcd')}" for _ in range(10)]
        axioms = rng.sample(AXIOMS, rng.choice([0, 0, 1, 2]))
        settings = {"t": {"update": text, "max_depth": 2}}
        with AutomatedBroker(triggers=settings, inference=INFERENCE if axioms else {}) as broker:
            broker.update(f"INSERT DATA {{ {' . '.join(triples + axioms)} }}")
            assert all(checks), (text, triples, axioms)
            assert not broker.core.health()["triggers"]["failures"]
    assert checks
