"""SAMPLE and GROUP_CONCAT: which values a subscriber gets, and when they change."""

from __future__ import annotations

from contextlib import closing
from random import Random

import pytest
from pyoxigraph import Literal
from support.counting_core import CountingCore
from support.limited_core import LimitedCore
from support.plans import plan_text

from triplewire.spu.dataflow.operators import choices

BY_SENSOR = "SELECT ?s (SAMPLE(?v) AS ?any) (GROUP_CONCAT(?v; SEPARATOR='|') AS ?all) { ?s :v ?v } GROUP BY ?s"


def test_sample_stays_until_it_is_removed():
    core = CountingCore([":s :v 5"])
    first = core.subscribe("SELECT (SAMPLE(?v) AS ?any) { ?s :v ?v }")
    assert not core.update("INSERT DATA { :s :v 1, 9 . :t :v 5 }")
    assert not core.update("DELETE DATA { :s :v 1, 5 }")
    core.update("DELETE DATA { :t :v 5 }")
    assert core.rows[first.spuid] == {(Literal(9),): 1}


@pytest.mark.parametrize("pattern", ["?o :by ?s", "{ SELECT ?o ?s { ?o :by ?s } LIMIT 9 }"])
def test_sample_stays_if_its_group_is_evaluated_again_for_another_aggregate(pattern):
    core = CountingCore([":o1 :by :s ; :name 'a' ; :v 1e0"])
    first = core.subscribe(
        f"SELECT (SAMPLE(?n) AS ?any) (SUM(?v) AS ?sum) {{ {pattern} . ?o :name ?n ; :v ?v }} GROUP BY ?s"
    )
    core.update("INSERT DATA { :o2 :by :s ; :name 'z' ; :v 2e0 }")
    assert [[term.value for term in row] for row in core.rows[first.spuid]] == [["a", "3"]]


def test_choices_do_not_depend_on_the_order_in_which_the_data_was_loaded():
    """An output compares its first results after a restart with those that it has sent."""
    triples = [f":s{number % 5} :v {number}" for number in range(50)]
    results = [CountingCore(Random(seed).sample(triples, 50)).subscribe(BY_SENSOR).delta.added for seed in range(3)]
    assert results[0] == results[1] == results[2]


def test_concatenation_that_was_built_by_updates_equals_a_loaded_one():
    text, triples = "SELECT (GROUP_CONCAT(?v) AS ?all) { ?s :v ?v }", [f":s :v {value}" for value in (2, 3, 1)]
    core = CountingCore()
    first = core.subscribe(text)
    for triple in triples:
        core.update(f"INSERT DATA {{ {triple} }}")
    assert core.rows[first.spuid] == CountingCore(triples).subscribe(text).delta.added == {(Literal("1 2 3"),): 1}
    assert not core.update("DELETE DATA { :s :v 2 } ; INSERT DATA { :t :v 2 }")


@pytest.mark.parametrize("separator", ["''", "', '", '"""\n"""', r"'\t\u00e9\''"])
def test_queries_that_differ_in_the_separator_get_their_own(separator):
    core = CountingCore([":a :v 1 . :b :v 1"])
    for text in ("'+'", separator):
        core.subscribe(f"SELECT (GROUP_CONCAT(?v; SEPARATOR={text}) AS ?all) {{ ?s :v ?v }}")
    core.update("INSERT DATA { :c :v 1 }")
    core.assert_results_are_current()


@pytest.mark.parametrize("values", ["1, '1'", "'a'@en, 'a'@de, 'a'", "'a'@en--ltr, 'a'@en", "1, []", "<<( :a :b 1 )>>"])
@pytest.mark.parametrize("distinct", ["", "DISTINCT"])
def test_concatenation_treats_each_kind_of_term_like_the_store(values, distinct):
    core = CountingCore()
    core.subscribe(f"SELECT (GROUP_CONCAT({distinct} ?v) AS ?all) {{ ?s :v ?v }}")
    for update in (f"INSERT DATA {{ :s :v {values} }}", "CLEAR ALL"):
        core.update(update)
        core.assert_results_are_current()


def test_concatenation_over_an_ordered_sub_select_keeps_that_order():
    core = CountingCore([":a :name 'a' ; :rank 2 . :b :name 'b' ; :rank 1"])
    first = core.subscribe("SELECT (GROUP_CONCAT(?n) AS ?all) { SELECT ?n { ?s :name ?n ; :rank ?r } ORDER BY ?r }")
    core.update("INSERT DATA { :c :name 'c' ; :rank 0 }")
    assert core.rows[first.spuid] == {(Literal("c b a"),): 1}


def test_initial_results_are_sorted_by_the_chosen_samples():
    core = CountingCore([":a :v 1 . :b :v 2 . :c :v 3"])
    text = "SELECT ?s { ?s :v ?v } GROUP BY ?s ORDER BY DESC(SAMPLE(?v))"
    core.subscribe(text)
    assert not core.update("INSERT DATA { :a :v 7, 8, 9 . :c :v -1, -2, -3 }")
    assert [sensor.value[-1] for (sensor,) in core.subscribe(text).delta.added] == ["c", "b", "a"]


def test_nothing_that_reads_a_choice_is_loaded_by_the_store():
    for inner in ("(SAMPLE(?o) AS ?x) { ?s :p ?o }", "REDUCED ?x { ?s :p ?x }", "?x { ?s :p ?x } OFFSET 1"):
        plan = plan_text(f"SELECT ?y {{ {{ SELECT {inner} }} ?x :q ?y }}").plan
        assert not plan.is_loaded_by_store(plan.output)


def test_concatenation_that_grows_too_long_continues_in_the_background(monkeypatch):
    monkeypatch.setattr(choices, "_MAX_CONCATENATED_CHARS", 10)
    with closing(LimitedCore()) as core:
        results = core.start("SELECT (GROUP_CONCAT(?v) AS ?all) { ?s :v ?v }")
        core.update("INSERT DATA { :a :v 'abcdef' . :b :v 'abcdef' }")
        assert core.get_label(results) == "beside"
        core.check()


def test_long_concatenations_count_toward_the_limit_on_state():
    with closing(LimitedCore(state_rows_per_query=20)) as core:
        results = core.start(f"SELECT (GROUP_CONCAT(?v; SEPARATOR='{'-' * 5000}') AS ?all) {{ ?s :v ?v }}")
        core.update("INSERT DATA { :a :v 1 . :b :v 1 }")
        assert core.get_label(results) == "beside"
        core.check()
