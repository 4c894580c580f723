"""A query that is evaluated again for a large write gets the same changes as from its rules."""

from __future__ import annotations

from random import Random

import pytest
from support.counting_core import CountingCore
from support.examples import examples

from triplewire.broker.engine import reevaluation
from triplewire.broker.errors import Conflict, EvaluationTooSlow
from triplewire.broker.journal import line_sets
from triplewire.broker.model import deltas
from triplewire.spu.dataflow import network

QUERIES = [
    "SELECT ?s ?v { GRAPH :g# { ?s :v ?v } }",
    "SELECT ?thing ?value { GRAPH :g# { ?thing :v ?value } ?thing :in :room1 }",
    "SELECT ?s ?g { ?s :in :room# OPTIONAL { GRAPH ?g { ?s :v 1 } } }",
    "SELECT ?s { ?s :in ?room FILTER NOT EXISTS { GRAPH :g# { ?s ?p 2 } } }",
    "SELECT ?s ?t { GRAPH :g# { ?s :next+ ?t } }",
    "SELECT ?t { GRAPH ?g { :s# :next* ?t } }",
    "SELECT DISTINCT ?v FROM :g0 FROM :g1 { ?s :v ?v FILTER(?v > #) }",
    "SELECT ?room (COUNT(*) AS ?n) (MAX(?v) AS ?top) { ?s :in ?room GRAPH :g# { ?s :v ?v } } GROUP BY ?room",
    "SELECT ?room (AVG(?v) AS ?mean) { ?s :in ?room GRAPH :g# { ?s :v ?v } } GROUP BY ?room HAVING(SUM(?v) > 3)",
    "SELECT ?s ?v { GRAPH :g# { ?s :v ?v } } ORDER BY DESC(?v) ?s LIMIT 3 OFFSET 1",
    "ASK { GRAPH :g# { :s1 :v 2 } }",
    "CONSTRUCT { ?room :has ?v } { ?s :in ?room GRAPH :g# { ?s :v ?v } }",
]
QUERIES_WITH_CHOICES = [
    "SELECT ?s { GRAPH :g# { ?s :v ?v } } ORDER BY ?v LIMIT 2",
    "SELECT ?s { GRAPH :g# { ?s :v ?v } } ORDER BY ?v LIMIT 20 OFFSET 2",
    "SELECT ?s { GRAPH :g# { ?s :v ?v } } LIMIT 2",
    "SELECT ?v (SAMPLE(?s) AS ?one) { GRAPH :g# { ?s :v ?v } } GROUP BY ?v",
    "SELECT ?room (SUM(?v / 7e0) AS ?sum) { ?s :in ?room GRAPH :g# { ?s :v ?v } } GROUP BY ?room",
]
ROOMS = [f":s{number} :in :room{number % 3}" for number in range(12)]


@pytest.fixture(autouse=True)
def _treat_small_writes_as_large(monkeypatch):
    monkeypatch.setattr(deltas, "_MAX_SMALL_DELTA_QUADS", 4)
    monkeypatch.setattr(network, "_MAX_STORED_CHANGES", 12)
    monkeypatch.setattr(line_sets, "LINES_PER_BATCH", 3)
    monkeypatch.setattr(reevaluation, "_MIN_CHANGED_QUADS", 5)


def draw_update(rng):
    graph = f":g{rng.randrange(2)}"
    triples = [
        rng.choice([f":s{rng.randrange(12)} :v {rng.randrange(5)}", f":s{rng.randrange(4)} :next :s{rng.randrange(6)}"])
        for _ in range(rng.choice([1, 1, 10, 30]))
    ]
    data = f"{{ GRAPH {graph} {{ {' . '.join(triples)} }} }}"
    clear = f"CLEAR SILENT GRAPH {graph}"
    return rng.choice([f"INSERT DATA {data}", f"DELETE DATA {data}", f"{clear} ; INSERT DATA {data}", clear])


def list_changes(core, update):
    """Apply an update, and return the change of each subscription, by its number."""
    spuids = list(core.rows)
    return {spuids.index(message.spuid): message.delta for message in core.update(update)}


@pytest.mark.hypothesis
def test_changes_equal_those_of_the_rules(monkeypatch):
    evaluation_count = 0
    for seed in range(examples(300)):
        rng = Random(seed)
        cores = CountingCore(ROOMS), CountingCore(ROOMS)
        for text in [*rng.sample(QUERIES, 3), rng.choice(QUERIES_WITH_CHOICES)]:
            for number in rng.choices("01", k=2):
                for core in cores:
                    core.subscribe(text.replace("#", number))
        for _ in range(10):
            update = draw_update(rng)
            with monkeypatch.context() as patch:
                patch.setattr(reevaluation, "_MIN_CHANGED_QUADS", 1000)
                expected = list_changes(cores[0], update)
            actual = list_changes(cores[1], update)
            # The last two subscriptions may choose differently in the two cores.
            assert [actual.get(number) for number in range(6)] == [expected.get(number) for number in range(6)], seed
            evaluation_count += cores[1].store.evaluations - cores[0].store.evaluations
    assert evaluation_count > 10 * examples(300)


@pytest.mark.parametrize("text", QUERIES_WITH_CHOICES)
def test_subscriber_keeps_the_rows_that_are_still_valid(text):
    core = CountingCore(ROOMS)
    core.subscribe(text.replace("#", "0"))
    for subject in Random(1).sample(range(12), 12):
        core.update(f"INSERT DATA {{ GRAPH :g0 {{ :s{subject} :v 1 }} }}")
    for start in range(0, 100, 20):
        others = " . ".join(f":x{number} :v {number}" for number in range(start, start + 20))
        assert not core.update(f"INSERT DATA {{ GRAPH :g1 {{ {others} }} GRAPH :g0 {{ :s0 :next :x{start} }} }}")


def test_row_that_ties_after_the_write_does_not_displace_the_subscribers_row():
    core = CountingCore([":m :v 1"])
    core.subscribe("SELECT ?s { ?s :v ?v } ORDER BY ?v LIMIT 1")
    assert not core.update(f"INSERT DATA {{ {' . '.join(f':t{number} :v 1' for number in range(200))} }}")


def test_path_stays_exact_after_a_large_write_of_its_links():
    core = CountingCore()
    core.subscribe("SELECT ?t { :s0 :next+ ?t }")
    core.update(f"INSERT DATA {{ {' . '.join(f':s{number} :next :s{number + 1}' for number in range(30))} }}")
    assert core.count_changes("DELETE DATA { :s20 :next :s21 }") == (0, 10)


def test_sum_of_doubles_keeps_its_digits():
    """An evaluation would add the same numbers in another order."""
    core = CountingCore(ROOMS)
    core.subscribe("SELECT (SUM(?v) AS ?sum) { ?s :in ?room ; :v ?v }")
    for number, value in enumerate(["1e0", "1e0", "1e16", "0.1e0", "-1e16", "0.7e0"]):
        core.update(f"INSERT DATA {{ :s{number} :v {value} }}")
    assert not core.update(f"INSERT DATA {{ {' . '.join(f':x{number} :v 1' for number in range(200))} }}")


def insert_values(count):
    return f"INSERT DATA {{ {' . '.join(f':s{number} :v {number % 5}' for number in range(count))} }}"


@pytest.mark.parametrize(
    "text", ["SELECT ?s { ?s :in :room1 ; :v 2 }", "SELECT ?r (COUNT(*) AS ?n) { ?s :in ?r ; :v ?v } GROUP BY ?r"]
)
class TestWork:
    def test_large_write_looks_up_none_of_its_quads(self, text):
        core = CountingCore(ROOMS)
        core.subscribe(text)
        assert core.update(insert_values(200))
        assert core.store.lookups == 0
        core.assert_results_are_current()

    def test_write_that_is_small_beside_the_dataset_needs_no_evaluation(self, text):
        core = CountingCore([*ROOMS, *(f":x :p {number}" for number in range(100))])
        core.subscribe(text)
        assert core.update(insert_values(20))
        assert core.store.evaluations == 0

    def test_write_to_a_graph_that_the_query_does_not_read_needs_no_evaluation(self, text):
        core = CountingCore(ROOMS)
        core.subscribe(text)
        others = " . ".join(f":s{number} :v 2" for number in range(200))
        assert core.update(f"INSERT DATA {{ :s1 :v 2 GRAPH :other {{ {others} }} }}")
        assert core.store.evaluations == 0

    def test_quads_with_other_predicates_are_not_counted(self, text, monkeypatch):
        counted_groups = []
        monkeypatch.setattr(reevaluation, "count_by_graph", counted_groups.append)
        core = CountingCore(ROOMS)
        core.subscribe(text)
        assert core.update(f"INSERT DATA {{ :s1 :v 2 . {' . '.join(f':x :p {number}' for number in range(200))} }}")
        assert counted_groups == []

    @pytest.mark.parametrize("successes", [0, 1])
    def test_rules_take_over_from_a_slow_evaluation(self, text, successes):
        core = CountingCore(ROOMS)
        core.subscribe(text)
        evaluate = core.store.evaluate

        def evaluate_too_slowly(*arguments):
            if core.store.evaluations >= successes:
                raise EvaluationTooSlow("too slow")
            return evaluate(*arguments)

        core.store.evaluate = evaluate_too_slowly
        assert core.update(insert_values(200))
        core.assert_results_are_current()

    def test_failed_write_changes_nothing(self, text, monkeypatch):
        def refuse(*_):
            raise Conflict("refused")

        core = CountingCore(ROOMS)
        core.subscribe(text)
        with monkeypatch.context() as patch:
            patch.setattr(core.store.dataset, "write_delta", refuse)
            with pytest.raises(Conflict):
                core.update(insert_values(200))
        assert core.update("INSERT DATA { :s1 :v 2 }")
        core.update(insert_values(100))
        core.assert_results_are_current()


def test_first_load_does_not_evaluate_each_of_many_similar_queries():
    core = CountingCore([])
    for number in range(50):
        core.subscribe(f"SELECT ?s {{ ?s :v ?v FILTER(?v = {number}) }}")
    assert core.update(insert_values(200))
    assert core.store.evaluations == 0
