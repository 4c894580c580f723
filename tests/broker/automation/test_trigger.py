"""Triggers on a core with a manual clock: when they run, and what happens if they fail."""

from __future__ import annotations

from random import Random

import pytest
from support.automation import READER_PROCESSES, AutomatedBroker, triggers
from support.clocked import SECOND, START, time_literal
from support.examples import examples, slow_after

from triplewire.broker.automation.trigger_update import TriggerUpdate
from triplewire.broker.config import Config
from triplewire.broker.model import Update

OPEN = """INSERT { ?s :open ?alarm . ?alarm :of ?s }
    WHERE { ?s :value ?v FILTER(?v > 5) FILTER NOT EXISTS { ?s :open ?any } BIND(UUID() AS ?alarm) }"""
CLOSE = "DELETE { ?s :open ?alarm } WHERE { ?s :open ?alarm ; :value ?v FILTER(?v <= 5) }"
TIMEOUT = """INSERT { [] :of ?s } WHERE {
    ?s :since ?t FILTER(?t <= NOW() - "PT10S"^^xsd:duration) FILTER NOT EXISTS { ?a :of ?s } }"""
ALARMS = "SELECT ?s { ?alarm :of ?s }"


def set_value(broker, sensor, value):
    broker.update(f"DELETE WHERE {{ :{sensor} :value ?v }} ; INSERT DATA {{ :{sensor} :value {value} }}")


@pytest.mark.parametrize("seed", slow_after(1, range(examples(5))))
@pytest.mark.hypothesis
def test_each_crossing_raises_one_alarm_across_restarts(seed, tmp_path):
    rng, values, expected = Random(seed), dict.fromkeys("abc", 0), []
    for _ in range(4):
        with AutomatedBroker(triggers=triggers(open=OPEN, close=CLOSE), store={"data": str(tmp_path)}) as broker:
            broker.subscribe(ALARMS)
            for remaining in reversed(range(15)):
                assert broker.select(ALARMS) == sorted(expected)
                if not remaining:  # the journal ends between an update and its triggers, as after a crash
                    broker.core.end_term()
                sensor, value = rng.choice("abc"), rng.randrange(12)
                expected += [sensor] * (values[sensor] <= 5 < value)
                values[sensor] = value
                set_value(broker, sensor, value)
                broker.check_subscriptions()


def test_trigger_runs_when_time_passes_also_while_the_broker_is_down(tmp_path):
    settings = {"triggers": triggers(timeout=TIMEOUT), "store": {"data": str(tmp_path)}}
    with AutomatedBroker(**settings) as broker:
        broker.update(f"INSERT DATA {{ :a :since {time_literal(0)} . :b :since {time_literal(5)} }}")
        broker.advance(9.9)
        assert broker.select(ALARMS) == []
        broker.advance(0.1)
        assert broker.select(ALARMS) == ["a"]
    with AutomatedBroker(START + 60 * SECOND, **settings) as broker:
        assert broker.select(ALARMS) == ["a", "b"]


def test_earlier_trigger_can_remove_the_solution_of_a_later_one():
    take = "DELETE { ?job a :Job } INSERT { ?job :by :%s } WHERE { ?job a :Job }"
    with AutomatedBroker(triggers=triggers(first=take % "first", second=take % "second")) as broker:
        broker.update("INSERT DATA { [] a :Job }")
        assert broker.select("SELECT ?who { ?job :by ?who }") == ["first"]


def test_solution_that_remains_is_counted_and_not_run_again():
    with AutomatedBroker(triggers=triggers(log="INSERT { [] :of ?s } WHERE { ?s :value ?v }")) as broker:
        set_value(broker, "a", 1)
        set_value(broker, "b", 1)
        broker.advance(100)
        assert broker.select(ALARMS) == ["a", "b"]
        assert broker.core.status().report["triggers"]["of"]["log"]["remaining"] == 2


def test_backlog_runs_in_batches_behind_new_solutions(monkeypatch):
    monkeypatch.setattr("triplewire.broker.automation.runner._MAX_TRIGGER_CPU_S", -1)
    with AutomatedBroker(triggers={"open": {"update": OPEN, "max_depth": 2}}) as broker:
        broker.update(f"INSERT DATA {{ {' '.join(f':s{number} :value 9 .' for number in range(400))} }}")
        set_value(broker, "a", 9)
        assert "a" in broker.select(ALARMS)
        assert broker.core.status().report["triggers"]["waiting"] == 300
        assert broker.advance() == 3
        assert len(broker.select(ALARMS)) == 401


def test_lasting_backlog_is_reported(monkeypatch):
    monkeypatch.setattr("triplewire.broker.automation.runner._MAX_TRIGGER_CPU_S", -1)
    with AutomatedBroker(triggers=triggers(open=OPEN)) as broker:
        broker.update(f"INSERT DATA {{ {'[] :value 9 . ' * 400} }}")
        assert not broker.core.status().problems["triggers"]
        broker.now += 61 * SECOND
        assert "open" in broker.core.status().problems["triggers"]
        broker.advance()
        assert not broker.core.status().problems["triggers"]


@pytest.mark.parametrize("scheduler", [{"reader_isolation": "thread"}, READER_PROCESSES], ids=["core", "background"])
def test_last_changed_is_stored_once_for_each_change(scheduler):
    changed = """DELETE { ?room :changed ?old } INSERT { ?room :changed ?now }
        WHERE { ?room :has ?s . ?s :value ?v OPTIONAL { ?room :changed ?old } BIND(NOW() AS ?now) }"""
    with AutomatedBroker(triggers=triggers(changed=changed), scheduler=scheduler) as broker:
        if broker.background:
            broker.move_subscriptions_to_background()
        broker.tick_ns = 1
        broker.update("INSERT DATA { :room :has :a, :b }")
        for number, sensor in enumerate("abab", 1):
            broker.advance(60)
            set_value(broker, sensor, number)
            broker.finish_background_tasks()
            (changed_at,) = broker.select("SELECT ?t { :room :changed ?t }")
            assert changed_at.startswith(f"2027-01-15T08:0{number}:00")
            assert broker.core.status().report["triggers"]["solutions"] == number
        assert not broker.core.status().problems["triggers"]


def test_failed_run_is_reported_and_retried():
    with AutomatedBroker(triggers=triggers(timeout=TIMEOUT)) as broker:
        broker.update(f"INSERT DATA {{ :a :since {time_literal(0)} }}")
        with broker.failing_writes():
            broker.advance(10)
        assert "timeout" in broker.core.status().problems["triggers"]
        broker.advance(1)
        assert broker.select(ALARMS) == ["a"]
        assert not any(broker.core.status().problems.values())


def test_solution_that_always_fails_does_not_block_the_others():
    """The run for :i would infer two triples, which is more than the limit."""
    copy = "INSERT { GRAPH ?g { :a :b :c } :a a ?class } WHERE { :copy :to ?g OPTIONAL { ?g :class ?class } }"
    with AutomatedBroker(triggers=triggers(copy=copy), inference={"rules": ["rdfs-plus"], "max_triples": 1}) as broker:
        broker.update("INSERT DATA { :copy :to :g, :i, :h . :i :class :C . :C rdfs:subClassOf :A, :B }")
        broker.advance(1)
        assert broker.select("SELECT ?g { GRAPH ?g { :a :b :c } }") == ["g", "h"]
        assert broker.core.status().problems["triggers"]
        broker.update("DELETE DATA { :copy :to :i }")
        assert not broker.core.status().problems["triggers"]


def test_failed_subscription_is_renewed_without_repeating_solutions():
    log = "INSERT { [] :of ?s } WHERE { ?s :value ?v MINUS { ?x :unused ?y } }"  # full evaluation
    with AutomatedBroker(triggers=triggers(log=log), limits={"result_rows": 2}) as broker:
        set_value(broker, "a", 1)
        broker.update("INSERT DATA { :b :value 1 . :c :value 1 }")
        assert "limits.result_rows" in broker.core.status().problems["triggers"]
        broker.update("DELETE DATA { :c :value 1 }")
        broker.advance(1)
        assert broker.select(ALARMS) == ["a", "b"]


@pytest.mark.slow
def test_trigger_in_the_background_sees_each_state_and_a_client_with_its_query_does_not_wait():
    with AutomatedBroker(triggers=triggers(open=OPEN, close=CLOSE), scheduler=READER_PROCESSES) as broker:
        broker.subscribe(TriggerUpdate(Update(OPEN), Config(sparql=broker.store.sparql_config)).query.sparql)
        broker.move_subscriptions_to_background()
        for count in (1, 2):
            set_value(broker, "a", 9)
            assert broker.select(ALARMS) == ["a"] * count
            set_value(broker, "a", 1)
        assert len(broker.tasks) == 1  # the client's, which no update has waited for
        broker.finish_background_tasks()
        broker.check_subscriptions()


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(examples(3)))
@pytest.mark.hypothesis
def test_triggers_in_the_background_raise_one_alarm_for_each_crossing(seed):
    rng, values, expected = Random(seed), dict.fromkeys("ab", 0), []
    with AutomatedBroker(triggers=triggers(open=OPEN, close=CLOSE), scheduler=READER_PROCESSES) as broker:
        for number in range(3):  # more clients than evaluators, whose tasks never run
            broker.subscribe(f"SELECT * {{ ?s :value ?v FILTER(?v > {number}) }}")
        broker.move_subscriptions_to_background()
        for _ in range(15):
            sensor, value = rng.choice("ab"), rng.choice([1, 9])
            expected += [sensor] * (values[sensor] < 9 == value)
            values[sensor] = value
            set_value(broker, sensor, value)
        assert broker.select(ALARMS) == sorted(expected)
        assert not broker.core.status().report["triggers"]["failures"]
        broker.finish_background_tasks()
