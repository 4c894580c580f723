"""An SPU uses whichever of incremental and full evaluation is cheaper, by a simulated clock."""

from __future__ import annotations

import pytest
from support.counting_core import CountingCore

from triplewire.broker.errors import TimeBudgetExceeded

QUERY = "SELECT ?s ?v { ?s :in :hall ; :v ?v FILTER(REGEX(STR(?v), '.')) }"  # REGEX needs the store


def set_costs(core, *, keyed_s, full_s):
    core.store.cost_of = lambda given: full_s if given is None else keyed_s / 2


def run_updates(core, count):
    """Apply updates that each change the results, and return their mean simulated cost."""
    started_at = core.store.seconds
    for _ in range(count):
        assert core.update("DELETE { :a :v ?v } INSERT { :a :v ?w } WHERE { :a :v ?v BIND(?v + 1 AS ?w) }")
    core.assert_results_are_current()
    return (core.store.seconds - started_at) / count


def subscriptions_by_strategy(core):
    counts = core.registry.count_by_strategy_and_query_form()
    return {entry["followed"]: entry["subscriptions"] for entry in counts if entry["units"]}


def start_core(**costs):
    core = CountingCore([":a :in :hall ; :v 0"])
    set_costs(core, **costs)
    core.subscribe(QUERY)
    return core


@pytest.mark.parametrize(("keyed_s", "full_s"), [(0.1, 0.001), (0.003, 0.001), (0.001, 0.003), (0.001, 0.1)])
def test_long_run_cost_is_close_to_that_of_the_cheaper_method(keyed_s, full_s):
    core = start_core(keyed_s=keyed_s, full_s=full_s)
    run_updates(core, 10)
    assert run_updates(core, 300) < 1.2 * min(keyed_s, full_s)


def test_switches_in_both_directions_show_in_metrics_and_descriptions():
    core = start_core(keyed_s=0.004, full_s=0.001)
    run_updates(core, 10)
    assert subscriptions_by_strategy(core) == {"whole": 1}
    assert core.registry.describe_largest_query_groups(1)[0]["followed"].startswith("full:")
    set_costs(core, keyed_s=0.004, full_s=0.03)
    run_updates(core, 10)
    assert subscriptions_by_strategy(core) == {"keyed": 1}


def test_single_expensive_write_causes_no_switch():
    core = start_core(keyed_s=0.04, full_s=0.001)
    run_updates(core, 1)
    set_costs(core, keyed_s=0.0001, full_s=0.001)
    assert run_updates(core, 20) == pytest.approx(0.0001)


def test_keyed_evaluation_over_the_time_budget_is_replaced_within_the_same_update():
    core = start_core(keyed_s=0, full_s=0.001)

    def exceed_budget(given):
        if given is not None:
            core.store.seconds += 0.05
            raise TimeBudgetExceeded("too slow")
        return 0.001

    core.store.cost_of = exceed_budget
    run_updates(core, 2)
    assert subscriptions_by_strategy(core) == {"whole": 1}


def test_top_groups_are_served_although_all_groups_exceed_the_row_limit():
    core = CountingCore([":a :v 100", *(f":s{n} :v {n}" for n in range(20))], result_rows=10)
    core.subscribe("SELECT ?s (SUM(?v) AS ?n) { ?s :v ?v } GROUP BY ?s ORDER BY DESC(?n) LIMIT 2")
    run_updates(core, 5)
    assert subscriptions_by_strategy(core) == {"whole": 1}
