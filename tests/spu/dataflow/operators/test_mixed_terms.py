"""Rankings, MIN and MAX over terms of several datatypes stay incremental, and agree with a new evaluation."""

from __future__ import annotations

from collections import Counter
from random import Random

import pytest
from support.clocked import PROLOGUE
from support.counting_core import CountingCore
from support.examples import examples
from support.growth import count_work, toggle
from support.mixed_terms import draw_terms
from support.tiny_limits import set_tiny_limits

from triplewire.broker.model import Query
from triplewire.broker.sparql.sort_keys import encode_term
from triplewire.spu.dataflow import start_costs

RANKINGS = [
    "SELECT ?s ?v { ?s :v ?v } ORDER BY ?v ?s",
    "SELECT ?s ?v { ?s :v ?v } ORDER BY DESC(?v) ?s",
    "SELECT ?s { ?s :v ?v ; :in ?group } ORDER BY ?group ?v DESC(?s)",
    "SELECT DISTINCT ?s ?v { ?s :v ?v } ORDER BY ?v (-?v) ?s",
    "SELECT ?s ?v { { SELECT ?s ?v (COUNT(*) AS ?n) { ?s :v ?v } GROUP BY ?s ?v } } ORDER BY DESC(?v) ?s",
]
EXTREMES = "SELECT ?group (MIN(?v) AS ?least) (MAX(?v) AS ?greatest) { ?s :v ?v ; :in ?group } GROUP BY ?group"
MAX_SUBJECTS = 30


def assert_extremes_tie(rows, expected):
    expected_by_group = {group: extremes for group, *extremes in expected}
    assert len(rows) == len(expected_by_group)
    for group, *extremes in rows:
        assert list(map(encode_term, extremes)) == list(map(encode_term, expected_by_group[group]))


def check_seed(seed, tally):
    rng = Random(seed)
    pool = draw_terms(rng, rng.choice([4, 20]))
    values = {subject: rng.choice(pool) for subject in range(rng.choice([0, 8, MAX_SUBJECTS]))}
    groups = (f":s{subject} :in :g{subject % 2}" for subject in range(MAX_SUBJECTS))
    core = CountingCore([*groups, *(f":s{subject} :v {value}" for subject, value in values.items())])
    ranking = f"{rng.choice(RANKINGS)} LIMIT {rng.randint(1, 4)} OFFSET {rng.choice([0, 0, 2])}"
    ranking_id, extremes_id = (core.subscribe(text).spuid for text in (ranking, EXTREMES))
    for _ in range(20):
        subject = rng.randrange(MAX_SUBJECTS)
        update = f"DELETE WHERE {{ :s{subject} :v ?v }}"
        values.pop(subject, None)
        if rng.random() < 0.7:
            values[subject] = rng.choice(pool)
            update += f" ; INSERT DATA {{ :s{subject} :v {values[subject]} }}"
        core.update(update)
        tally["incremental"] += not core.store.evaluations
        assert core.rows[ranking_id] == core.store.evaluate(Query(PROLOGUE + ranking)).bag(), (seed, ranking)
        assert_extremes_tie(+core.rows[extremes_id], core.store.evaluate(Query(PROLOGUE + EXTREMES)).rows)
    assert Counter(core.subscribe(ranking).delta.added) == core.rows[ranking_id]


@pytest.mark.slow
@pytest.mark.hypothesis
@pytest.mark.parametrize("has_small_reserves", [True, False])
def test_results_with_mixed_terms_agree_with_a_new_evaluation(monkeypatch, caplog, has_small_reserves):
    if has_small_reserves:
        set_tiny_limits(monkeypatch)
        monkeypatch.setattr(start_costs, "_MAX_INITIAL_SCAN_STEPS", 0)  # so that the store loads the state
    tally, count = Counter(), examples(400)
    for seed in range(count):
        check_seed(seed, tally)
    assert tally["incremental"] > 5 * count
    assert not caplog.records  # a mistake would have been logged, and corrected


@pytest.mark.quick_cases(3)
@pytest.mark.parametrize(
    "numbers",
    [
        "10.5e0",
        "10.5e0, 10.25, '10.75'^^xsd:float, 21.333333333333333333, 21.333333333333332e0",
        "'NaN'^^xsd:double, '-INF'^^xsd:float, 0.1, 0.1e0, '0.1'^^xsd:float",
        "'n/a', '2026-03-01'^^xsd:date, '2026-06-01T08:00:00Z'^^xsd:dateTime, 'P1M'^^xsd:duration, 'x'^^:unit, :iri",
    ],
)
@pytest.mark.parametrize(
    "query",
    [
        "SELECT ?s { ?s :v ?v } ORDER BY ?v ?s LIMIT 30",
        "SELECT ?s { ?s :v ?v } ORDER BY DESC(?v) ?s LIMIT 30",
        "SELECT ?group (MIN(?v) AS ?a) (MAX(?v) AS ?b) { ?s :v ?v ; :in ?group } GROUP BY ?group",
    ],
)
def test_other_terms_among_integers_need_no_evaluation(query, numbers):
    cards = (f":s{number} :v {number} ; :in :g{number % 2}" for number in range(1200))
    core = CountingCore([*cards, f":s11 :v {numbers}", ":new :in :g1"])
    core.subscribe(query)
    count_work(core, toggle(":new :v -5", ":new :v 5.5e0", ":new :v 700.5", ":new :v '5000'^^xsd:float"))


def test_small_group_with_floats_and_doubles_is_read_only_once():
    core = CountingCore(f":s{n} :v '{n}.1'^^xsd:{('float', 'double')[n % 2]} ; :in :g{n % 99}" for n in range(999))
    core.subscribe(EXTREMES)
    core.update("INSERT DATA { :new :in :g1 ; :v 500 }")
    count_work(core, toggle(":new :v -1e0", ":new :v 5000"))


@pytest.mark.parametrize(
    "query",
    [
        "SELECT ?s { ?s :v ?v } ORDER BY DESC(?v) ?s LIMIT 3",
        "SELECT ?s { ?s :v ?v } GROUP BY ?s ORDER BY DESC(AVG(?v)) ?s LIMIT 3",
    ],
)
def test_ties_beyond_the_reserve_need_no_evaluation(monkeypatch, query):
    set_tiny_limits(monkeypatch)
    ties = (f":s{number} :v {('5', '5e0')[number % 2]}" for number in range(400))
    core = CountingCore([*ties, ":low :v 1.333333333333333333"])
    core.subscribe(query)
    count_work(core, toggle(":a :v 5", ":z :v 5.0", ":b :v 2"))


def test_double_enters_a_ranking_ahead_of_floats_with_the_same_digits():
    core = CountingCore(f":a{number} :v '0.1'^^xsd:float" for number in range(200))
    core.subscribe("SELECT ?s { ?s :v ?v } ORDER BY ?v ?s LIMIT 3")
    assert core.count_changes("INSERT DATA { :z :v 0.1e0 }") == (1, 1)
    core.assert_results_are_current()
    count_work(core, toggle(":y :v 0.1e0"))
