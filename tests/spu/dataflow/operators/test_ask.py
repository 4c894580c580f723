"""ASK, which counts only its first solutions: its answers, and what its start and its updates cost."""

from __future__ import annotations

from contextlib import closing
from random import Random

import pytest
from support.counting_core import CountingCore
from support.growth import count_work, toggle
from support.limited_core import LimitedCore

from triplewire.spu.dataflow import start_costs
from triplewire.spu.dataflow.operators import ask

HOT = "ASK { ?s :v ?v FILTER(?v > 30) }"


def list_sensors(values):
    return [f":s{number} :in :room{number % 4} ; :v {value}" for number, value in enumerate(values)]


def replace_value(number, value):
    return f"DELETE WHERE {{ :s{number} :v ?v }} ; INSERT DATA {{ :s{number} :v {value} }}"


@pytest.mark.quick_cases(2)
@pytest.mark.parametrize("steps_per_attempt", [0, 2000])
@pytest.mark.parametrize("is_loaded_in_background", [False, True])
@pytest.mark.parametrize(
    "where",
    [
        "?s :v ?v FILTER(?v > 0)",
        "?s :in ?r ; :v 1 . ?other :in ?r ; :v 1",
        "?s :in ?r FILTER NOT EXISTS { ?s :v 0 }",
        "{ SELECT ?s (MAX(?v) AS ?most) { ?s :v ?v } GROUP BY ?s } ?s :in ?r FILTER(?most > 0)",
        "{ SELECT ?v { ?s :v ?v } ORDER BY DESC(?v) LIMIT 9 } FILTER(?v > 0)",
    ],
)
def test_answer_is_right_while_solutions_come_and_go(monkeypatch, where, is_loaded_in_background, steps_per_attempt):
    monkeypatch.setattr(ask, "_FIRST_LIMIT", 2)
    monkeypatch.setattr(ask, "_LIMIT_GROWTH", 2)
    monkeypatch.setattr(ask, "_MAX_STEPS_PER_ATTEMPT", steps_per_attempt)
    rng = Random(where)
    with closing(LimitedCore()) as core:
        core.update(f"INSERT DATA {{ {' . '.join(list_sensors([1] * 12))} }}")
        missed_updates = [replace_value(number, 0) for number in range(3)]
        results = core.start(f"ASK {{ {where} }}", missed_updates if is_loaded_in_background else None)
        for value in (0, 1, 0):
            for number in rng.sample(range(12), 12):
                core.update(f"{replace_value(rng.randrange(number + 1), value)} ; {replace_value(number, value)}")
                core.check()
        assert core.get_label(results) == "counted"
        core.check_state_is_freed()


@pytest.mark.slow
def test_start_does_not_count_all_solutions(monkeypatch):
    monkeypatch.setattr(start_costs, "MAX_INITIAL_STEPS", 0)
    monkeypatch.setattr(start_costs, "_MAX_INITIAL_SCAN_STEPS", 0)
    core = CountingCore(list_sensors(range(400)))
    core.subscribe("ASK { ?a :in ?r . ?b :in ?r . ?c :in ?r . ?d :in ?r . ?e :in ?r }")  # 40 billion solutions
    core.assert_results_are_current()


def test_few_solutions_are_counted_once(monkeypatch):
    monkeypatch.setattr(ask, "_MAX_STEPS_PER_ATTEMPT", 0)
    core = CountingCore(list_sensors([31] * 3 + [20] * 50))
    core.subscribe(HOT)
    flood = ":flood :v " + ", ".join(map(str, range(200)))
    count_work(core, [*(replace_value(number, 20) for number in range(3)), *toggle(flood)])


def test_replaced_solutions_are_not_counted_again(monkeypatch):
    monkeypatch.setattr(ask, "_MAX_STEPS_PER_ATTEMPT", 0)
    core = CountingCore(list_sensors([31] * 50))
    core.subscribe(HOT)
    count_work(core, [replace_value(number, 32) for number in range(50)])


def test_store_counts_ever_more_solutions_while_they_are_removed(monkeypatch):
    monkeypatch.setattr(ask, "_MAX_STEPS_PER_ATTEMPT", 0)
    core, evaluations = CountingCore(list_sensors([31] * 400)), 0
    core.subscribe(HOT)
    for first in range(0, 400, 10):
        core.update(f"DELETE DATA {{ {' . '.join(f':s{number} :v 31' for number in range(first, first + 10))} }}")
        evaluations += core.store.evaluations
        core.assert_results_are_current()
    assert evaluations == 2
