"""A query that exceeds a limit of the dataflow harms no other, and tables and state are freed with their last user."""

from __future__ import annotations

import gc
import sys
from contextlib import closing

import pytest
from pyoxigraph import Literal
from support.counting_core import CountingCore
from support.limited_core import LimitedCore

from triplewire.broker.model import Failure
from triplewire.spu.dataflow import network
from triplewire.spu.lookups import neighbors

SUMS = "SELECT ?s (SUM(?v) AS ?n) { ?s :in ROOM ; :v ?v } GROUP BY ?s"
STATEFUL_QUERIES = [
    SUMS,
    "SELECT (COUNT(DISTINCT ?v) AS ?n) { ?s :in ROOM ; :v ?v }",
    "SELECT DISTINCT ?v { ?s :in ROOM ; :v ?v }",
    "SELECT ?v { ?s :in ROOM ; :v ?v } ORDER BY ?v LIMIT 40",
    "CONSTRUCT { ?s :made ?v } { ?s :in ROOM ; :v ?v }",
]
STATELESS_QUERIES = [
    "SELECT * { ?s :in ROOM ; :v ?v }",
    "SELECT * { ?s :in/:partOf* ROOM OPTIONAL { ?s :v ?v } }",
    "DESCRIBE ?s { ?s :in ROOM }",
]


def insert_sensors(room, numbers):
    return f"INSERT DATA {{ {' '.join(f'{room}{number} :in {room} ; :v {number} .' for number in numbers)} }}"


def start_for_rooms(core, text):
    return [core.start(text.replace("ROOM", room)) for room in (":hall", ":attic")]


def assert_only_first_is_in_background(core, first, second):
    core.check()
    for room in (":hall", ":attic"):
        core.update(insert_sensors(room, [-1]))
        core.check()
    assert core.get_label(first) == "beside"
    assert core.get_label(second) not in {"beside", "whole"}
    core.check_state_is_freed()


@pytest.mark.slow
@pytest.mark.parametrize("form", ["SELECT ?s ?t", "SELECT (COUNT(*) AS ?n)", "SELECT DISTINCT ?v"])
@pytest.mark.parametrize("verb", ["INSERT", "DELETE"])
def test_query_over_its_steps_continues_in_the_background_alone(form, verb):
    with closing(LimitedCore(evaluation_s=0.001)) as core:
        core.update(insert_sensors(":hall", range(70)))
        core.update(insert_sensors(":attic", range(2)))
        trigger = "DATA { :hall :state :on . :attic :state :on }"
        if verb == "DELETE":
            core.update(f"INSERT {trigger}")
        hall, attic = start_for_rooms(core, f"{form} {{ ROOM :state :on . ?s :in ROOM ; :v ?v . ?t :in ROOM }}")
        core.update(f"{verb} {trigger}")
        assert attic.last_sequence_number == 1, "the other query is notified with the update"
        assert_only_first_is_in_background(core, hall, attic)


@pytest.mark.slow
@pytest.mark.parametrize("where", ["?a :p ?b . ?c :q ?d", "?a :p ?b . ?c :q ?c"])
def test_join_that_reads_too_many_quads_continues_in_the_background(where):
    with closing(LimitedCore(evaluation_s=0.0005)) as core:
        core.update(f"INSERT DATA {{ :a :q :a, {', '.join(map(str, range(2000)))} }}")
        first, second = core.start(f"SELECT * {{ {where} }}"), core.start("SELECT * { ?a :p ?b }")
        core.update("INSERT DATA { :a :p :b }")
        assert_only_first_is_in_background(core, first, second)


@pytest.mark.parametrize("text", STATEFUL_QUERIES)
@pytest.mark.parametrize("limit", ["state_rows_per_query", "state_rows"])
def test_query_whose_state_outgrows_a_limit_continues_in_the_background_alone(text, limit):
    with closing(LimitedCore(**{limit: 25})) as core:
        hall, attic = start_for_rooms(core, text)
        for room, numbers in ((":attic", range(2)), (":hall", range(2)), (":hall", range(2, 30))):
            core.update(insert_sensors(room, numbers))
        assert core.subscriptions.network.state_row_count < 10
        assert_only_first_is_in_background(core, hall, attic)


@pytest.mark.slow
@pytest.mark.parametrize("text", STATEFUL_QUERIES)
@pytest.mark.parametrize("limit", ["state_rows_per_query", "state_rows"])
@pytest.mark.parametrize("later_updates", [None, [insert_sensors(":hall", [-2])]], ids=["core", "background"])
def test_query_whose_initial_state_exceeds_a_limit_is_fully_evaluated(text, limit, later_updates):
    with closing(LimitedCore(**{limit: 25})) as core:
        core.update(insert_sensors(":hall", range(30)))
        hall = core.start(text.replace("ROOM", ":hall"), later_updates)
        attic = core.start(text.replace("ROOM", ":attic"))
        for room in (":hall", ":attic"):
            core.update(insert_sensors(room, [-1]))
            core.check()
        assert core.get_label(hall) in {"beside", "whole"}
        assert core.get_label(attic) not in {"beside", "whole"}
        core.check_state_is_freed()


@pytest.mark.parametrize("text", [*STATEFUL_QUERIES, *STATELESS_QUERIES])
def test_tables_and_state_are_freed_when_their_last_subscriber_leaves(text):
    with closing(LimitedCore()) as core:
        shared = core.subscriptions.network
        (hall, attic), (second_hall, second_attic) = start_for_rooms(core, text), start_for_rooms(core, text)
        for room in (":hall", ":attic"):
            core.update(insert_sensors(room, range(5)))
        table_count, state_row_count = len(shared._user_counts), shared.state_row_count
        assert table_count
        assert bool(state_row_count) == (text in STATEFUL_QUERIES or ":partOf*" in text)
        core.stop(hall)
        core.stop(attic)
        assert (len(shared._user_counts), shared.state_row_count) == (table_count, state_row_count)
        core.stop(second_hall)
        assert (len(shared._user_counts), shared.state_row_count * 2) == (table_count, state_row_count)
        core.stop(second_attic)
        assert (len(shared._user_counts), shared.state_row_count, core.subscriptions.query_group_count) == (0, 0, 0)

        core.update("DELETE WHERE { ?s :v 1 }")  # a cache that had been kept would miss this
        start_for_rooms(core, text)
        core.update("DELETE WHERE { ?s :in :hall }")
        core.check()


def test_plans_share_their_tables_and_cached_lookups():
    core = CountingCore([":a :in :hall"])
    core.subscribe("SELECT ?v { ?s :in ?r ; :v ?v }")
    core.subscribe("SELECT ?r (COUNT(?v) AS ?n) { ?s :in ?r ; :v ?v } GROUP BY ?r")
    assert (core.registry.query_group_count, len(core.registry.network._user_counts)) == (2, 2)
    for value, lookups in ((1, 1), (2, 0)):
        assert len(core.update(f"INSERT DATA {{ :a :v {value} }}")) == 2
        assert core.store.lookups == lookups


def test_full_caches_are_emptied_without_changing_any_result(monkeypatch):
    monkeypatch.setattr(network, "_MAX_CACHED_TERMS", 3)
    core = CountingCore()
    for text in (*STATEFUL_QUERIES, *STATELESS_QUERIES):
        core.subscribe(text.replace("ROOM", ":hall"))
    for number in range(5):
        assert core.update(
            f"DELETE WHERE {{ ?s :v {number} }} ; {insert_sensors(':hall', range(number + 1, number + 4))}"
        )
        core.assert_results_are_current()


def test_caches_do_not_keep_replaced_long_values(monkeypatch):
    monkeypatch.setattr(network, "_MAX_CACHED_TERMS", 500)
    monkeypatch.setattr(neighbors, "_MAX_CACHED_TERMS", 500)
    core = CountingCore([":a :in :hall ; :v 0"])
    core.subscribe("SELECT ?s { ?s :v ?v . ?t :w ?v ; :in :hall }")
    core.subscribe("SELECT ?s { ?s :v ?v . ?t :w ?v }")
    core.subscribe("SELECT ?s { ?s :v ?v FILTER(?v > NOW()) }")
    core.update("INSERT DATA { :b :w 1 ; :in :hall }")
    for number in range(30):
        core.update(f"DELETE WHERE {{ :a :v ?v }} ; INSERT DATA {{ :a :v 'long{number:40000}' }}")
    core.assert_results_are_current()
    # The collector tracks neither literals nor the tuples and dictionaries that hold nothing else.
    items = gc.get_referents(*gc.get_objects())
    for _ in range(2):
        items += gc.get_referents(*[item for item in items if not gc.is_tracked(item)])
    assert len({item for item in items if type(item) is Literal and item.value.startswith("long ")}) < 15


@pytest.mark.parametrize("is_insertion", [True, False])
@pytest.mark.parametrize(("count", "is_refused"), [(3, False), (4, True)])
def test_without_background_only_a_query_with_too_many_changed_rows_ends(is_insertion, count, is_refused):
    core, values = CountingCore([":a :p 1, 2, 3, 4 . :b :p 1"], result_rows=12), ", ".join(map(str, range(count)))
    large, small = (core.subscribe(f"SELECT * {{ {subject} :p ?o . :c :q ?x }}").spuid for subject in (":a", ":b"))
    if not is_insertion:
        for value in range(count):
            core.update(f"INSERT DATA {{ :c :q {value} }}")
    messages = core.try_update(f"{'INSERT' if is_insertion else 'DELETE'} DATA {{ :c :q {values} }}")
    failures = {message.spuid: message for message in messages if isinstance(message, Failure)}
    assert {message.spuid for message in messages} == {large, small}
    assert set(failures) == ({large} if is_refused else set())
    assert all(failure.status == 413 and "limits.result_rows" in failure.description for failure in failures.values())


def test_top_groups_are_served_although_all_groups_exceed_the_row_limit():
    core = CountingCore([":a :v 100", *(f":s{n} :v {n}" for n in range(20))], result_rows=10)
    core.subscribe("SELECT ?s (SUM(?v) AS ?n) { ?s :v ?v } GROUP BY ?s ORDER BY DESC(?n) LIMIT 2")
    for _ in range(3):
        assert core.update("DELETE { :a :v ?v } INSERT { :a :v ?w } WHERE { :a :v ?v BIND(?v + 1 AS ?w) }")
        core.assert_results_are_current()


@pytest.mark.parametrize("text", STATEFUL_QUERIES + STATELESS_QUERIES)
def test_nothing_keeps_the_oxigraph_store_alive_between_requests(text):
    """A store that is still referenced is not freed after a compaction, and cannot be reopened after a disk failure."""
    with closing(LimitedCore()) as core:
        objects = [core.store.dataset.store, object()]  # since Python 3.14, local variables count unevenly
        for room in (":kitchen", ":hall"):
            core.start(text.replace("ROOM", room))
        core.update("INSERT DATA { :a :in :kitchen ; :v 1 . :b :in :hall ; :v 2 }")
        core.update("DELETE DATA { :a :v 1 }")

    store_count, unreferenced_count = map(sys.getrefcount, objects)
    assert store_count == unreferenced_count


def start_with_cached_observation():
    core = CountingCore()
    core.subscribe("SELECT * { ?o a :Observation ; :by ?sensor ; :at ?time ; :v ?v }")
    core.update("INSERT DATA { :first a :Observation ; :by :s ; :at 0 ; :v 0 }")
    return core


def test_new_subject_costs_one_lookup_for_all_its_predicates():
    core = start_with_cached_observation()
    assert core.count_changes("INSERT DATA { :o a :Observation ; :by :s ; :at 1 ; :v 1, 2 }") == (2, 0)
    assert core.store.lookups == 1


@pytest.mark.quick_cases(8)
@pytest.mark.parametrize("value_count", [1, 61, 62, 70])
@pytest.mark.parametrize("earlier", ["", ":o :v -1", ":o :at 2", "GRAPH :g { :o :v -1 }"])
@pytest.mark.parametrize("is_earlier_deleted", [False, True])
def test_subject_that_gets_several_quads_joins_with_exactly_those_that_it_has(value_count, earlier, is_earlier_deleted):
    core = start_with_cached_observation()
    core.update(f"INSERT DATA {{ {earlier} }}")
    values = ", ".join(map(str, range(value_count)))
    deletion = f"DELETE DATA {{ {earlier} }} ;" if is_earlier_deleted else ""
    for update in (
        f"{deletion} INSERT DATA {{ :o a :Observation ; :by :s ; :at 1 ; :v {values} }}",
        "INSERT DATA { :o :by :t ; :at 3 }",
        "DELETE WHERE { :o ?p ?v }",
    ):
        core.update(update)
        core.assert_results_are_current()


@pytest.mark.parametrize("max_stored_changes", [0, 1000], ids=["huge", "small"])
def test_each_table_gets_the_changes_of_its_graphs(monkeypatch, max_stored_changes):
    monkeypatch.setattr(network, "_MAX_STORED_CHANGES", max_stored_changes)
    core = CountingCore()
    clauses = ["", "FROM :g", "FROM :h", "FROM :g FROM :h", "FROM NAMED :g", "FROM :h FROM NAMED :g FROM NAMED :i"]
    patterns = ["?s :v ?o", "?s ?p ?o", "?s :v+ ?o", "GRAPH ?g { ?s :v ?o }"]
    spuids = [core.subscribe(f"SELECT * {clause} {{ {where} }}").spuid for clause in clauses for where in patterns]
    quads = [":a :v :b .", "GRAPH :g { :a :v :b }", "GRAPH :h { :a :v :b . :b :v :c }", "GRAPH :i { :c :v :a }"]
    for leaving in (spuids[::3], spuids[1::3], spuids[2::3]):
        for verb, changed in (("INSERT", quads), ("DELETE", quads[1:2]), ("DELETE", quads[::2]), ("DELETE", quads)):
            core.update(f"{verb} DATA {{ {' '.join(changed)} }}")
            core.assert_results_are_current()
        for spuid in leaving:
            core.unsubscribe(spuid)
    assert len(core.registry.network._user_counts) == 0
