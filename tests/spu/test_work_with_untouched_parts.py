"""With ten times the entries of a list, the other groups or the other instances, an update takes the same work."""

from __future__ import annotations

from itertools import product
from unittest.mock import patch

import pytest
from support.counting_core import CountingCore
from support.plans import plan_text

from triplewire.spu.dataflow import start_costs
from triplewire.spu.dataflow.cost_warnings import find_cost_warnings

ROOM_SIZE = 4
# Each selects the sensors of some rooms. THINGS, ROOMS, IDS and OTHERS are lists.
LISTS = {
    "values": "VALUES ?s { THINGS }",
    "in": "FILTER(?s IN (THINGS,))",
    "in numbers": "?s :id ?id FILTER(?id IN (IDS,))",
    "not in": "?s :site SITE FILTER(?s NOT IN (OTHERS,))",
    "rooms": "VALUES ?r { ROOMS }",
    "strings": "?s :id ?id FILTER(STR(?id) IN (TEXTS,))",
    "exists": "?s :site SITE FILTER EXISTS { ?s :in ?x VALUES ?x { ROOMS } }",
    "minus": "?s :site SITE MINUS { VALUES ?s { OTHERS } }",
    "path": "?r :partOf+ SITE",
}
# WHERE has a list, and binds a sensor ?s, its room ?r and its value ?v.
FORMS = {
    "mean": "SELECT ?r (AVG(?v) AS ?n) (SUM(?v) AS ?m) { WHERE } GROUP BY ?r",
    "extremes": "SELECT ?r (MIN(?v) AS ?n) (MAX(?v) AS ?m) { WHERE } GROUP BY ?r",
    "rows": "SELECT ?s ?v { WHERE } ORDER BY ?v",
    "ask": "ASK { WHERE FILTER(?v > 0) }",
    "counts": "SELECT ?r (COUNT(*) AS ?n) (COUNT(DISTINCT ?v) AS ?m) (SUM(DISTINCT ?v) AS ?k) { WHERE } GROUP BY ?r",
    "choices": "SELECT ?s (SAMPLE(?v) AS ?n) (GROUP_CONCAT(STR(?v)) AS ?m) { WHERE } GROUP BY ?s",
    "overall extremes": "SELECT (MIN(?v) AS ?n) (MAX(?v) AS ?m) { WHERE }",
    "having": "SELECT ?r { WHERE } GROUP BY ?r HAVING(AVG(?v) > 50)",
    "computed key": "SELECT ?k (MAX(?v) AS ?n) { WHERE } GROUP BY (STR(?r) AS ?k)",
    "ranking": "SELECT ?s ?v { WHERE } ORDER BY DESC(?v) ?s LIMIT 3",
    "ranked groups": "SELECT ?r (AVG(?v) AS ?n) { WHERE } GROUP BY ?r ORDER BY DESC(?n) ?r LIMIT 3",
    "distinct": "SELECT DISTINCT ?r { WHERE FILTER(?v > 50) }",
    "distinct ranking": "SELECT DISTINCT ?r { WHERE } ORDER BY DESC(?v) ?r LIMIT 3",
    "distinct slice": "SELECT DISTINCT ?r { WHERE FILTER(?v > 50) } LIMIT 5",
    "optional": "SELECT ?s ?y { WHERE OPTIONAL { ?y :in ?r ; :v ?w FILTER(?w > ?v) } }",
    "not exists": "SELECT ?s { WHERE FILTER NOT EXISTS { ?y :in ?r ; :v ?w FILTER(?w > ?v) } }",
    "sub-select": "SELECT ?y ?n { { SELECT ?r (MAX(?v) AS ?n) { WHERE } GROUP BY ?r } ?y :in ?r ; :v ?n }",
    "outer list": "SELECT ?s ?n { WHERE { SELECT ?r (MAX(?w) AS ?n) { ?y :in ?r ; :v ?w } GROUP BY ?r } }",
    "window": "SELECT ?r (AVG(?v) AS ?n) { WHERE ?s :at ?t FILTER(?t > NOW() - 'P36500D'^^xsd:duration) } GROUP BY ?r",
    "construct": "CONSTRUCT { ?r :has ?v } { WHERE }",
    "describe": "DESCRIBE ?s { WHERE FILTER(?v > 50) }",
}
# The greatest value arrives and leaves, the least one is replaced, and a sensor leaves its room and returns.
UPDATES = [
    "DELETE WHERE { :s1 :v ?v } ; INSERT DATA { :s1 :v 100.5e0 }",
    "DELETE WHERE { :s1 :v ?v } ; INSERT DATA { :s1 :v 1.5e0 }",
    "DELETE WHERE { :s0 :v ?v } ; INSERT DATA { :s0 :v 60.5e0 }",
    "DELETE DATA { :s0 :in :r0 }",
    "INSERT DATA { :s0 :in :r0 }",
    "DELETE WHERE { :s0 :v ?v } ; INSERT DATA { :s0 :v 0.5e0 }",
]


def describe_room(room, site):
    sensors = range(room * ROOM_SIZE, (room + 1) * ROOM_SIZE)
    properties = f":in :r{room} ; :site :site{site} ; :at '2026-01-01T00:00:00Z'^^xsd:dateTime"
    triples = [f":s{number} :id {number} ; :v {number / 64 + 0.5}e0 ; {properties}" for number in sensors]
    return " . ".join([*triples, f":r{room} :partOf :site{site}"])


def write_query(form, spelling, rooms, site):
    sensors = range(rooms.start * ROOM_SIZE, rooms.stop * ROOM_SIZE)
    text = FORMS[form].replace("WHERE", f"?s :in ?r ; :v ?v . {LISTS[spelling]} .").replace("SITE", f":site{site}")
    for name, entry in {"THINGS": ":s{}", "IDS": "{}", "TEXTS": "'{}'", "OTHERS": ":other{}", "ROOMS": ":r{}"}.items():
        entries = list(map(entry.format, sensors))  # the list of rooms also has rooms that do not exist
        if name == "ROOMS":
            entries = [f":r{room}" for room in rooms] + [f":unused{number}" for number in sensors]
        text = text.replace(f"{name},", ", ".join(entries)).replace(name, " ".join(entries))
    return text


def count_work(form, spelling, room_count, other_instance_count):
    """Return the steps and reads that `UPDATES` take, and the characters of the queries that the store gets."""
    other_rooms = range(room_count, room_count + other_instance_count)
    core = CountingCore(
        [*(describe_room(room, 0) for room in range(room_count)), *(describe_room(room, room) for room in other_rooms)]
    )
    core.subscribe(write_query(form, spelling, range(room_count), 0))
    for room in other_rooms:
        core.subscribe(write_query(form, spelling, range(room, room + 1), room))
    network, store = core.registry.network, core.store
    network.clear_caches()
    first_step, reads = network.budget.step_count, 0
    with patch.object(store, "evaluate", wraps=store.evaluate) as evaluate:
        for update in UPDATES:
            core.update(update)
            reads += store.lookups + store.quads_read + store.rows_read
    steps = network.budget.step_count - first_step
    core.assert_results_are_current()
    return steps, reads, sum(len(call.args[0].sparql) for call in evaluate.call_args_list)


def assert_same_work(small, large):
    assert all(more <= 1.5 * less for less, more in zip(small, large, strict=True)), (small, large)


CASES = dict.fromkeys(
    [
        *zip(FORMS, [*LISTS] * 3, strict=False),
        *product(FORMS, ["values", "in numbers", "not in", "path"]),
        *product(["mean", "extremes"], LISTS),
    ]
)


@pytest.fixture(autouse=True)
def _load_from_store(monkeypatch):
    monkeypatch.setattr(start_costs, "MAX_INITIAL_STEPS", 0)  # or only the smaller case would be loaded by the rules


@pytest.mark.quick_cases(3)
@pytest.mark.parametrize(("form", "spelling"), CASES)
def test_update_does_not_grow_with_the_list_and_its_other_groups(form, spelling):
    assert_same_work(count_work(form, spelling, 10, 0), count_work(form, spelling, 100, 0))


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize(("form", "spelling"), [case for case in CASES if case[0] not in {"sub-select", "outer list"}])
def test_update_does_not_grow_with_the_other_instances(form, spelling):
    assert_same_work(count_work(form, spelling, 10, 3), count_work(form, spelling, 10, 30))


@pytest.mark.slow
def test_pattern_outside_a_sub_select_with_all_constants_costs_other_instances_only_a_lookup():
    (few_steps, *few_reads), (many_steps, *many_reads) = (count_work("sub-select", "values", 10, n) for n in (3, 30))
    assert many_reads == few_reads
    assert many_steps - few_steps <= 4 * len(UPDATES) * (30 - 3)


@pytest.mark.parametrize("spelling", ["values", "in", "not in", "path"])
def test_sub_select_that_every_instance_computes_in_full_has_a_warning(spelling):
    def list_kinds(form):
        return [warning.kind for warning in find_cost_warnings(plan_text(write_query(form, spelling, range(2), 0)))]

    assert list_kinds("outer list") == ["unrestricted_aggregate"]
    assert list_kinds("sub-select") == list_kinds("ask") == []
