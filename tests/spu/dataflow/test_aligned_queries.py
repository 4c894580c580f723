"""Full evaluation makes the same free choices as the operators, so a move between the two changes no rows."""

from __future__ import annotations

from contextlib import closing
from random import Random

import pytest
from support.automation import READER_PROCESSES, AutomatedBroker, triggers
from support.clocked import ANALYSE, PROLOGUE
from support.counting_core import CountingCore
from support.examples import examples
from support.grammar import expand_rule
from support.limited_core import LimitedCore
from support.plans import find_label

from triplewire.broker.errors import RequestError
from triplewire.broker.model import Query
from triplewire.spu.dataflow.aligned_queries import align_choices

READINGS = [f":o{number} :by :s{number % 5} ; :v {number * 7 % 30}" for number in range(30)]
QUERIES = [
    "SELECT ?s (GROUP_CONCAT(?v; SEPARATOR=', ') AS ?all) (SAMPLE(?v) AS ?any) { ?o :by ?s ; :v ?v } GROUP BY ?s",
    "SELECT ?o { { SELECT (SAMPLE(DISTINCT ?x) AS ?o) { ?x :by ?s } GROUP BY ?s } ?o :v ?v }",
    "SELECT ?s (MD5(GROUP_CONCAT(DISTINCT ?o)) AS ?hash) { ?o :by ?s } GROUP BY ?s ORDER BY DESC(SAMPLE(?o)) LIMIT 3",
    "SELECT (GROUP_CONCAT(?v) AS ?none) (SAMPLE(?v) AS ?unbound) { ?o :missing ?v }",
    "select reduced ?s { ?o :by ?s ; :v ?v }",
    "SELECT ?o { ?o :v ?v } LIMIT 3",
]


@pytest.mark.parametrize("text", QUERIES)
def test_move_to_the_background_and_back_sends_no_notification(text):
    with closing(LimitedCore()) as core:
        core.store.take_snapshot = lambda *_: _Unclosed(core.store)  # a copy would have another order of quads
        core.update(f"INSERT DATA {{ {' . '.join(READINGS)} }}")
        results = core.start(text)
        group, label = core.subscriptions.find_query_group(results.spuid), core.get_label(results)
        for new_group in core.background.move_to_background(group, group.subscriptions_by_instance):
            new_group.invalidate_results()
        assert core.get_label(results) == "beside"
        core.now_s += 10
        core.update("INSERT DATA { :other :unrelated 1 }")
        while core.tasks:
            core.work()
        assert (core.get_label(results), results.last_sequence_number) == (label, 0)


class _Unclosed:
    def __init__(self, store):
        self.evaluate, self.match_quads, self.now_ns = store.evaluate, store.match_quads, store.now_ns

    def close(self):
        pass


@pytest.mark.parametrize("text", QUERIES[:3])
def test_query_whose_state_exceeds_a_limit_gets_the_same_rows(text):
    with closing(LimitedCore(state_rows_per_query=2)) as core:
        core.update(f"INSERT DATA {{ {' . '.join(READINGS)} }}")
        results = core.start(text)
        assert core.get_label(results) == "whole"
        assert results.rows == CountingCore(READINGS).subscribe(text).delta.added


@pytest.mark.hypothesis
def test_store_gives_the_initial_results_of_the_operators_for_generated_concatenations():
    for rng in map(Random, range(examples(300))):
        call, pattern = expand_rule(rng, "CONCAT"), expand_rule(rng, "GROUP")
        text = f"SELECT ?s ({call} AS ?all) {{ {pattern} }} GROUP BY ?s"
        core = CountingCore(expand_rule(rng, "SAID").removesuffix(".") for _ in range(25))
        try:
            first = core.subscribe(text)
        except RequestError:  # some generated texts are invalid
            continue
        if find_label(text) != "whole":
            assert core.store.evaluate(align_choices(ANALYSE(Query(PROLOGUE + text)))).bag() == first.delta.added, text


def test_trigger_runs_once_for_each_concatenation_even_in_the_background():
    where = "{ SELECT ?s (GROUP_CONCAT(?v) AS ?all) (SAMPLE(?v) AS ?any) { ?s :value ?v } GROUP BY ?s }"
    log = f"PREFIX : <urn:> INSERT {{ [] :saw ?all }} WHERE {{ {where} }}"
    with AutomatedBroker(triggers=triggers(log=log), scheduler=READER_PROCESSES) as broker:
        broker.update("INSERT DATA { <urn:a> <urn:value> 2, 3, 1 }")
        broker.move_subscriptions_to_background()
        broker.update("INSERT DATA { <urn:b> <urn:value> 5, 6, 4 }")
        broker.finish_background_tasks()
        rows = broker.store.evaluate(Query("SELECT ?all { [] <urn:saw> ?all }")).rows
        assert sorted(text.value for (text,) in rows) == ["1 2 3", "4 5 6"]
