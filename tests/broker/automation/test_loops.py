"""Triggers that cause themselves: loops are stopped, and finite work is not."""

from __future__ import annotations

import re

import pytest
from support.automation import READER_PROCESSES, AutomatedBroker, retention, triggers
from support.clocked import time_literal

from triplewire.broker.model import ClockTick

COUNT_UP = "DELETE { ?s :n ?n } INSERT { ?s :n ?m } WHERE { ?s :n ?n BIND(?n + 1 AS ?m) }"
ALARM = """INSERT { ?a :of ?s ; :at ?t }
    WHERE { ?s :aboveSince ?t FILTER NOT EXISTS { ?x :of ?s ; :at ?t } BIND(UUID() AS ?a) }"""
TIMER = """DELETE { ?s :due ?t } INSERT { ?s :due ?next . [] :of ?s }
    WHERE { ?s :due ?t FILTER(?t <= NOW()) BIND(%s + "%s"^^xsd:duration AS ?next) }"""
ALARMS = "SELECT ?s { ?alarm :of ?s }"


def shallow(update):
    return {"t": {"update": update, "max_depth": 10}}


def state(broker):
    return broker.core.status().report["triggers"]["of"]["t"]


@pytest.mark.slow
@pytest.mark.parametrize(
    "update",
    [
        COUNT_UP,
        "INSERT { [] :n 1 . [] :n 2 } WHERE { ?s :n ?n }",
        "DELETE { ?s :n ?n } INSERT { ?s :n ?m } WHERE { ?s :n ?n BIND(1 - ?n AS ?m) }",
        "INSERT { ?next :n 0 } WHERE { ?s :n ?n BIND(IRI(CONCAT(STR(?s), 'x')) AS ?next) }",
        "DELETE { ?s :n ?n } INSERT { ?s :n ?now ; :was ?n } WHERE { ?s :n ?n BIND(NOW() AS ?now) }",
        """DELETE { ?s :n ?n } INSERT { ?s :n ?m }
            WHERE { ?s :n ?n BIND(COALESCE(?n - "P1D"^^xsd:duration, "2020-01-01T00:00:00Z"^^xsd:dateTime) AS ?m) }""",
    ],
)
def test_loop_is_stopped_while_other_triggers_continue(update):
    with AutomatedBroker(triggers=shallow(update) | triggers(alarm=ALARM)) as broker:
        broker.tick_ns = 1
        broker.update("INSERT DATA { :a :n 0 }")
        broker.update("INSERT DATA { :a :aboveSince 1 }")
        assert 10 <= state(broker)["runs"] <= 14
        assert "triggers.t.max_depth" in broker.core.status().problems["triggers"]
        assert broker.select(ALARMS) == ["a"]
        assert broker.core.next_clock_tick_at_ns is None


def test_stopped_trigger_runs_for_other_solutions_and_recovers_when_the_loop_is_gone():
    count_down = "DELETE { ?s :n ?n } INSERT { ?s :n ?m } WHERE { ?s :n ?n FILTER(?n != 0) BIND(?n - 1 AS ?m) }"
    with AutomatedBroker(triggers=shallow(count_down)) as broker:
        broker.update("INSERT DATA { :a :n -1 }")
        broker.update("INSERT DATA { :b :n 5 }")
        assert broker.select("SELECT ?n { :b :n ?n }") == ["0"]
        assert state(broker)["stopped"]
        broker.update("DELETE WHERE { :a :n ?n }")
        assert not state(broker)["stopped"]
        assert not broker.core.status().problems["triggers"]


def test_trigger_that_only_observes_a_loop_of_two_others_is_not_stopped():
    move = "DELETE { ?s a :%s } INSERT { ?s a :%s } WHERE { ?s a :%s }"
    log = "INSERT { [] :of ?s } WHERE { ?s a :A }"
    with AutomatedBroker(triggers=triggers(t=log, there=move % tuple("ABA"), back=move % tuple("BAB"))) as broker:
        broker.update("INSERT DATA { :a a :A }")
        assert not state(broker)["stopped"]
        assert broker.core.status().report["triggers"]["stopped"] == 1


def test_error_names_the_triggers_of_the_loop_but_not_the_one_that_started_it():
    move = "DELETE { ?s a :%s } INSERT { ?s a :%s } WHERE { ?s a :%s }"
    others = triggers(start=move % tuple("SAS"), second=move % tuple("ABA"), third=move % tuple("BCB"))
    with AutomatedBroker(triggers=others | shallow(move % tuple("CAC"))) as broker:
        broker.update("INSERT DATA { :a a :S }")
        assert re.findall(r"triggers\.(\w+)", state(broker)["trouble"]) == ["second", "third", "t"]


def test_loop_in_the_background_is_stopped():
    with AutomatedBroker(triggers={"t": {"update": COUNT_UP, "max_depth": 3}}, scheduler=READER_PROCESSES) as broker:
        broker.move_subscriptions_to_background()
        broker.update("INSERT DATA { :a :n 0 }")
        broker.finish_background_tasks()
        assert state(broker)["stopped"]
        assert 3 <= state(broker)["runs"] <= 7


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize(
    ("update", "item"),
    [
        (
            "DELETE { ?e :new true } INSERT { ?e :of :x } WHERE { { SELECT ?e { ?e :new true } ORDER BY ?e LIMIT 1 } }",
            "[] :new true",
        ),
        (
            "INSERT { ?e :of :x } WHERE { { SELECT ?e { ?e :new true FILTER NOT EXISTS { ?e :of :x } } LIMIT 1 } }",
            "[] :new true",
        ),
        (
            """DELETE { :x :todo ?v } INSERT { [] :of :x }
                WHERE { { SELECT (MIN(?n) AS ?v) { :x :todo ?n } } FILTER(BOUND(?v)) }""",
            ":x :todo NUMBER",
        ),
    ],
)
def test_backlog_that_is_worked_off_one_by_one_is_no_loop(update, item):
    with AutomatedBroker(triggers=shallow(update)) as broker:
        broker.update(f"INSERT DATA {{ {' . '.join(item.replace('NUMBER', str(n)) for n in range(150))} }}")
        assert broker.select(ALARMS) == ["x"] * 150
        assert not state(broker)["stopped"]


def test_trigger_can_count_what_another_has_made_up():
    count = """DELETE { :x :count ?n } INSERT { :x :count ?m . ?a :counted true }
        WHERE { ?a :of ?s . :x :count ?n FILTER NOT EXISTS { ?a :counted true } BIND(?n + 1 AS ?m) }"""
    with AutomatedBroker(triggers=triggers(alarm=ALARM) | shallow(count)) as broker:
        broker.update(f"INSERT DATA {{ :x :count 0 . {' '.join(f'[] :aboveSince {n} .' for n in range(50))} }}")
        assert broker.select("SELECT ?n { :x :count ?n }") == ["50"]


@pytest.mark.slow
def test_due_time_is_caught_up_however_many_steps_that_takes():
    with AutomatedBroker(triggers=triggers(t=TIMER % ("?t", "PT1M"))) as broker:
        broker.update(f"INSERT DATA {{ :a :due {time_literal(-60 * 149)} . :b :due {time_literal(60)} }}")
        assert broker.select(ALARMS) == ["a"] * 150
        broker.advance(60 * 120)
        assert broker.select(ALARMS) == ["a"] * 270 + ["b"] * 120
        assert not broker.core.status().problems["triggers"]


@pytest.mark.parametrize(("delay", "is_loop"), [("PT0.001S", True), ("PT0.05S", False)])
@pytest.mark.parametrize("time", ["?t", "COALESCE(?t)"], ids=["stored", "computed"])
def test_trigger_that_the_clock_causes_again_at_once_is_stopped_but_a_timer_is_not(delay, is_loop, time):
    timer = TIMER.replace("?t <=", f"{time} <=")
    with AutomatedBroker(triggers=shallow(timer % ("NOW()", delay))) as broker:
        broker.update(f"INSERT DATA {{ :a :due {time_literal(0)} }}")
        for _ in range(30):
            broker.advance(0.05)
        assert state(broker)["stopped"] == is_loop
        assert (state(broker)["runs"] < 15) == is_loop


@pytest.mark.parametrize("stuck_count", [1, 150])
def test_trigger_that_retention_undoes_at_once_is_stopped(stuck_count):
    with AutomatedBroker(triggers=triggers(t=ALARM), retention=retention()) as broker:
        broker.update(
            f"INSERT DATA {{ {' . '.join(f':s{n} :aboveSince {time_literal(0)}' for n in range(stuck_count))} }}"
        )
        for _ in range(20):
            broker.advance(1)
        assert state(broker)["solutions"] <= 4 * stuck_count
        assert "retention.old" in broker.core.status().problems["triggers"]
        broker.update(f"INSERT DATA {{ :b :aboveSince {time_literal(20)} }}")
        assert broker.select(ALARMS) == ["b"]
        broker.update("DELETE WHERE { ?s :aboveSince ?t }")
        assert not broker.core.status().problems["triggers"]


def test_summary_that_expires_before_its_observations_is_stopped():
    summary = """INSERT { [] :at ?t ; :count ?n }
        WHERE { { SELECT ?t (COUNT(*) AS ?n) { ?o :seen ?t } GROUP BY ?t } FILTER NOT EXISTS { ?x :at ?t } }"""
    with AutomatedBroker(triggers=triggers(t=summary), retention=retention()) as broker:
        broker.update(f"INSERT DATA {{ :o :seen {time_literal(-100)} }}")
        for _ in range(10):
            broker.execute(ClockTick())
        assert state(broker)["stopped"]


def test_alarm_that_is_raised_again_with_a_new_time_is_no_loop():
    remind = "INSERT { [] :of ?s ; :at ?now } WHERE { ?s a :Hot FILTER NOT EXISTS { ?x :of ?s } BIND(NOW() AS ?now) }"
    with AutomatedBroker(triggers=shallow(remind), retention=retention()) as broker:
        broker.update("INSERT DATA { :a a :Hot }")
        for _ in range(20):
            broker.advance(11)
        assert (state(broker)["runs"], state(broker)["stopped"]) == (21, False)
