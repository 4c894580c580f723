"""Full evaluation makes the same free choices as the operators, so a move between the two changes no rows."""

from __future__ import annotations

from collections import Counter
from contextlib import closing
from random import Random

import pytest
from support.automation import READER_PROCESSES, AutomatedBroker, triggers
from support.choice_oracles import create_choice_oracle
from support.clocked import ANALYSE, PROLOGUE
from support.counting_core import CountingCore
from support.examples import examples
from support.grammar import expand_rule
from support.limited_core import LimitedCore
from support.plans import find_label

from triplewire.broker.errors import EvaluationTooSlow, RequestError
from triplewire.broker.model import Query
from triplewire.spu.dataflow.aligned_queries import align_choices

READINGS = [f":o{number} :by :s{number % 5} ; :v {number * 7 % 30}" for number in range(30)]
QUERIES = [
    "SELECT ?s (GROUP_CONCAT(?v; SEPARATOR=', ') AS ?all) (SAMPLE(?v) AS ?any) { ?o :by ?s ; :v ?v } GROUP BY ?s",
    "SELECT ?o { { SELECT (SAMPLE(DISTINCT ?x) AS ?o) { ?x :by ?s } GROUP BY ?s } ?o :v ?v }",
    "SELECT ?s (MD5(GROUP_CONCAT(DISTINCT ?o)) AS ?hash) { ?o :by ?s } GROUP BY ?s ORDER BY DESC(SAMPLE(?o)) LIMIT 3",
    "SELECT (GROUP_CONCAT(?v) AS ?none) (SAMPLE(?v) AS ?unbound) { ?o :missing ?v }",
    "SELECT ?s (SAMPLE(?v) AS ?a) (SAMPLE(?o) AS ?b) (SAMPLE(?no) AS ?c) { ?o :by ?s ; :v ?v } GROUP BY ?s",
    "SELECT ?s (GROUP_CONCAT(?v) AS ?a) (GROUP_CONCAT(?o) AS ?b) { ?o :by ?s ; :v ?v } GROUP BY ?s",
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
        for new_group in core.background.move_to_background(
            group, dict.fromkeys(group.subscriptions_by_instance, EvaluationTooSlow("slow"))
        ):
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
        self.try_check_query, self.quad_count = store.try_check_query, 0

    def close(self):
        pass


@pytest.mark.parametrize("text", QUERIES[:3])
def test_query_whose_state_exceeds_a_limit_gets_the_same_rows(text):
    with closing(LimitedCore(state_rows_per_query=2)) as core:
        core.update(f"INSERT DATA {{ {' . '.join(READINGS)} }}")
        results = core.start(text)
        assert core.get_label(results) == "whole"
        assert results.rows == CountingCore(READINGS).subscribe(text).delta.added


@pytest.mark.slow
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


PAIRS = "SELECT ({0}(?n) AS ?names) ({0}(?v) AS ?values) {{ ?s :in ?room ; :name ?n ; :v ?v }} GROUP BY ?room"


@pytest.mark.parametrize("limits", [{}, {"state_rows_per_query": 1}], ids=["incremental", "full"])
@pytest.mark.parametrize(
    ("function", "before", "after"),
    [
        ("SAMPLE", ["boiler", "80"], ["boiler", "81"]),
        ("GROUP_CONCAT", ["boiler fridge", "80 4"], ["boiler fridge", "81 4"]),
    ],
)
def test_name_stays_with_its_value(function, before, after, limits):
    with closing(LimitedCore(**limits)) as core:
        core.update("INSERT DATA { :a :in :lab ; :name 'boiler' ; :v 80 . :b :in :lab ; :name 'fridge' ; :v 4 }")
        results = core.start(PAIRS.format(function))
        assert [[term.value for term in row] for row in results.rows] == [before]
        core.update("DELETE DATA { :a :v 80 } ; INSERT DATA { :a :v 81 }")
        assert [[term.value for term in row] for row in results.rows] == [after]
        assert (core.get_label(results) == "whole") == bool(limits)


VALUES = [
    "1",
    "2.5",
    "1e0",
    "10",
    "''",
    "'a b'",
    r"'a\tb\n'",
    "'a'@en",
    ":x",
    ":y",
    "true",
    "[]",
    "<<( :x :p 'a b' )>>",
]


@pytest.mark.slow
@pytest.mark.hypothesis
def test_choices_of_a_group_belong_together_in_the_operators_and_in_the_store():
    for rng in map(Random, range(examples(200))):
        calls = ["SAMPLE(?a)", "SAMPLE(?b)", "GROUP_CONCAT(?b)", "GROUP_CONCAT(?s)"]
        calls += rng.sample(
            ["SAMPLE(?s)", "SAMPLE(?a + 1)", "GROUP_CONCAT(?a)", "GROUP_CONCAT(DISTINCT ?a)", "MAX(?s)"], 2
        )
        columns = " ".join(f"({call} AS ?c{at})" for at, call in enumerate(rng.sample(calls, len(calls))))
        text = f"SELECT ?g {columns} {{ ?s :in ?g OPTIONAL {{ ?s :a ?a }} OPTIONAL {{ ?s :b ?b }} }} GROUP BY ?g"
        analysis = ANALYSE(Query(PROLOGUE + text))
        oracle = create_choice_oracle(analysis)
        with closing(LimitedCore()) as core:
            for _ in range(6):
                core.update(replace_random_subject(rng))
            results = core.start(text, rng.choice([None, []]))
            assert core.store.evaluate(align_choices(analysis)).bag() == results.rows, text
            old_rows = Counter()
            for _ in range(8):
                assert oracle.accepts(old_rows, results.rows, core.store), text
                old_rows = results.rows
                core.update(replace_random_subject(rng))
            assert core.get_label(results) == "grouped"


def replace_random_subject(rng):
    subject = f":s{rng.randrange(6)}"
    values = "".join(f" ; :{name} {rng.choice(VALUES)}" for name in "ab" if rng.random() < 0.75)
    return f"DELETE WHERE {{ {subject} ?p ?o }} ; INSERT DATA {{ {subject} :in :g{rng.randrange(2)}{values} }}"


@pytest.mark.parametrize("function", ["SAMPLE", "GROUP_CONCAT"])
def test_rewrite_of_many_choices_stays_within_the_limits(function):
    columns = " ".join(f"({function}(?v{' + 1' * (number % 2)}) AS ?c{number})" for number in range(60))
    query = align_choices(ANALYSE(Query(f"{PROLOGUE}SELECT {columns} {{ :o1 :v ?v }}")))
    assert [term.value for term in CountingCore(READINGS).store.evaluate(query).rows[0]] == ["7", "8"] * 30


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
