"""Only a query that exceeds its budget moves to the background, and all queries of a write share one budget of time."""

from __future__ import annotations

from contextlib import closing

import pytest
from support.limited_core import LimitedCore

EVALUATION_S = 0.005
ALARMS = "SELECT {columns} {{ ?s :site :site{site} ; :v ?v . ?alarm :about ?s {condition} }}"
PAIRS = "SELECT (COUNT(*) AS ?n) {{ :switch :on{plan} ?x . ?a :{predicate} ?b . ?c :{predicate} ?d FILTER(?b < ?d) }}"


def insert(triples):
    return f"INSERT DATA {{ {' . '.join(triples)} }}"


def list_moved(core, subscriptions):
    return [number for number, results in enumerate(subscriptions) if core.get_label(results) == "beside"]


def time_update(core, text):
    started_at = core.read_clock()
    core.update(text)
    return core.read_clock() - started_at


@pytest.mark.slow
@pytest.mark.parametrize("condition", ["", "FILTER(ABS(?v) < 1000)", "FILTER NOT EXISTS { ?s :muted ?m }"])
@pytest.mark.parametrize("columns", ["(COUNT(*) AS ?n)", "?v"])
def test_heavy_query_moves_alone_after_an_update_for_all_queries_of_its_plan(columns, condition):
    sites, heavy_site = range(60), 7
    with closing(LimitedCore(EVALUATION_S, step_s=10e-6)) as core:
        core.update(insert(f":s{site} :site :site{site} . :alarm{site} :about :s{site}" for site in sites))
        subscriptions = [core.start(ALARMS.format(columns=columns, site=site, condition=condition)) for site in sites]
        core.update(insert(f":more{number} :about :s{heavy_site}" for number in range(6000)))
        core.update(insert(f":s{site} :v {site}" for site in sites))
        assert list_moved(core, subscriptions) == [heavy_site]
        assert sum(results.last_sequence_number for results in subscriptions) == len(sites) - 1
        core.check()


@pytest.mark.slow
def test_search_for_the_heavy_query_does_not_try_each_changed_row_for_each_query():
    sites = range(200)
    with closing(LimitedCore(EVALUATION_S)) as core:
        core.update(insert(f":s{site} :site :site{site} . :alarm{site} :about :s{site}" for site in sites))
        subscriptions = [core.start(ALARMS.format(columns="?v", site=site, condition="")) for site in sites]
        core.update(insert(f":more{number} :about :s0" for number in range(100)))
        budget = core.subscriptions.network.budget
        core.pause(1, after_steps=300)  # the shared run fails after the second pause
        core.pause(1, after_steps=600)
        steps_before = budget.step_count
        core.update(insert(f":s{site} :v {site}" for site in sites))
        assert not list_moved(core, subscriptions)
        assert budget.step_count - steps_before < len(sites) ** 2 / 4
        core.check()


def start_pairs(core, sizes):
    """Subscribe to one plan for each size, which compares as many values with each other when its switch is on."""
    core.update(insert(f":a{number} :p{size} {number}" for size in set(sizes) for number in range(size)))
    return [core.start(PAIRS.format(plan=plan, predicate=f"p{size}")) for plan, size in enumerate(sizes)]


def switch_on(count):
    return insert(f":switch :on{plan} 1" for plan in range(count))


@pytest.mark.parametrize(("step_s", "moved"), [(0.5e-6, []), (10e-6, [0])])
def test_budget_follows_the_clock_and_not_the_steps(step_s, moved):
    with closing(LimitedCore(EVALUATION_S, step_s)) as core:
        subscriptions = start_pairs(core, [40])
        core.update(switch_on(1))
        assert list_moved(core, subscriptions) == moved
        core.check()


@pytest.mark.slow
def test_heavy_queries_share_one_budget_and_leave_enough_for_cheap_ones():
    with closing(LimitedCore(0.05, step_s=2e-6)) as core:
        subscriptions = start_pairs(core, [200] * 12 + [15] * 3)
        assert time_update(core, switch_on(15)) < 5 * 0.05
        assert list_moved(core, subscriptions) == list(range(12))
        core.check()


@pytest.mark.parametrize("after_steps", [10, 300, 2000, 4000])
def test_one_pause_of_the_machine_moves_no_query(after_steps):
    with closing(LimitedCore(EVALUATION_S)) as core:
        subscriptions = start_pairs(core, [40, 40, 40])
        core.pause(60, after_steps=after_steps)
        assert time_update(core, switch_on(3)) > 60
        assert not list_moved(core, subscriptions)
        core.check()


def test_write_may_take_as_long_as_loading_the_instances_again():
    """Without that credit, a write that concerns all instances would move them to the background."""
    with closing(LimitedCore(evaluation_s=100, step_s=1)) as core:
        sensors = " . ".join(f":s{number} :in :room{number % 20} ; :unit :celsius" for number in range(400))
        core.update(f"INSERT DATA {{ {sensors} . :celsius :symbol 'C' }}")
        all_results = [core.start(f"SELECT * {{ ?s :in :room{room} ; :unit/:symbol ?symbol }}") for room in range(20)]
        core.update("INSERT DATA { :celsius :symbol '°C' }")
        assert {core.get_label(results) for results in all_results} == {"joined"}
        core.update(f"INSERT DATA {{ {' . '.join(f':celsius :symbol {number}' for number in range(100))} }}")
        assert {core.get_label(results) for results in all_results} == {"beside"}
        core.check()
