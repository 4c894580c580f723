"""Queries with watch lists share a plan, and get exactly the rows that the store returns for each of them."""

from __future__ import annotations

from random import Random

import pytest
from support.clocked import SECOND, START, ManualClockCore, time_literal
from support.counting_core import CountingCore
from support.examples import examples
from support.plans import plan_text

RESOURCES = [":a", ":b", ":c", ":d"]
STRINGS = ["'a'", "'b'", "''", "'1'", "'a'@en", "'a'@EN", "'a'@de", "'a'^^xsd:string"]
NUMBERS = ["1", "01", "1.0", "1e0", "'1'^^xsd:float", "'1'^^xsd:int", "2", "-2", "0", "-0e0", "0.1", "0.1e0"]
NUMBERS += ["'0.1'^^xsd:float", "16777217", "'16777216'^^xsd:float", "'NaN'^^xsd:double", "'INF'^^xsd:double"]
OTHER_LITERALS = [
    *("true", "false", "'1'^^xsd:boolean", "'x'^^xsd:integer", "'a'^^:unit", "'b'^^:unit", "'a'^^xsd:token"),
    *(f"'2020-01-01T{time}'^^xsd:dateTime" for time in ("12:00:00Z", "13:00:00+01:00", "12:00:00", "12:00:00.5Z")),
    *("'2020-01-01'^^xsd:date", "'2020-01-01Z'^^xsd:date", "'PT1H'^^xsd:duration", "'PT60M'^^xsd:dayTimeDuration"),
    f"1{'0' * 19}.5",
]
TERMS = [*RESOURCES, *STRINGS, *NUMBERS, *OTHER_LITERALS]
# `fill_in_lists` replaces the placeholders. EITHER tests ?v, ROWS has one column, PAIRS two, and THINGS only resources.
QUERIES = [
    "SELECT * { ?s :v ?v FILTER(?v IN (LIST)) }",
    "SELECT * { ?s :v ?v FILTER(?v NOT IN (LIST)) }",
    "SELECT * { ?s :v ?v FILTER(EITHER) }",
    "SELECT * { ?s :v ?v FILTER(?v = TERM) }",
    "SELECT * { ?s :v ?v FILTER(sameTerm(TERM, ?v)) }",
    "SELECT * { ?s :v ?v FILTER(STR(?v) = TERM) }",
    "SELECT * { ?s :v ?v FILTER(LCASE(STR(?v)) IN (LIST)) }",
    "SELECT * { ?s :v ?v FILTER(?v IN (LIST, ?s, 1/0)) }",
    "SELECT * { ?s :v ?v FILTER(?v IN (LIST) && ?s IN (:a, TERM)) }",
    "SELECT * { ?s :p ?o OPTIONAL { ?s :v ?v } BIND(?v IN (LIST) AS ?in) BIND(CONCAT(STR(EITHER)) AS ?text) }",
    "SELECT * { ?s :p ?o OPTIONAL { ?s :v ?v } FILTER(?v IN (LIST)) }",
    "SELECT * { ?s :p ?o OPTIONAL { ?s :v ?v } FILTER(?v = TERM) }",
    "SELECT * { ?s :p ?o OPTIONAL { ?o :v ?v FILTER(?v IN (LIST)) } }",
    "SELECT * { ?s :p ?o FILTER NOT EXISTS { ?o :v ?v VALUES ?v { ROWS } } }",
    "SELECT * { ?s :p ?o MINUS { ?s :v ?v FILTER(EITHER) } }",
    "SELECT * { { ?s :v ?v FILTER(?v IN (LIST)) } UNION { ?s :p ?v VALUES ?v { THINGS } } ?s :p ?o }",
    "SELECT * { VALUES ?v { ROWS } ?s :v ?v }",
    "SELECT * { ?s :v ?v } VALUES ?v { ROWS }",
    "SELECT * { VALUES (?s ?v) { PAIRS } ?s :v ?v }",
    "SELECT * { ?s :v ?v } VALUES (?s ?v) { PAIRS }",
    "SELECT * { VALUES (?s ?limit) { PAIRS } ?s :v ?v FILTER(?v > ?limit) }",
    "SELECT * { VALUES ?s { THINGS } VALUES ?o { THINGS } ?s :p+ ?o }",
    "SELECT * { VALUES ?s { THINGS } OPTIONAL { ?s :v ?v } }",
    "SELECT DISTINCT ?s { ?s :p ?o . ?o :v ?v FILTER(?v IN (LIST)) }",
    "SELECT * { ?s :p ?o { SELECT DISTINCT ?o { ?o :v ?v VALUES ?v { ROWS } } } }",
    "SELECT ?s (COUNT(*) AS ?n) { VALUES ?s { THINGS } ?s :v ?v } GROUP BY ?s",
    "SELECT ?s (COUNT(*) AS ?n) { ?s :v ?v } GROUP BY ?s HAVING(?s IN (LIST) || COUNT(*) IN (LIST))",
    "ASK { ?s :v ?v FILTER(?v IN (LIST)) }",
    "CONSTRUCT { ?s :has ?v } { VALUES ?v { ROWS } ?s :v ?v }",
]


def fill_in_lists(rng, text, pool):
    def draw(terms, least=0):
        return rng.choices(terms, k=rng.randint(least, 5))

    cells = [*pool, *["UNDEF"] * (rng.random() < 0.4)]
    subjects = [*RESOURCES, *["UNDEF"] * (rng.random() < 0.4)]
    equalities = ["?v = {}", "{} = ?v", "?v IN ({})", "sameTerm(?v, {})"]
    for placeholder, create in {
        "LIST,": lambda: f"{', '.join(draw(pool, 1))},",
        "LIST": lambda: ", ".join(draw(pool)),
        "EITHER": lambda: " || ".join(rng.choice(equalities).format(term) for term in draw(pool, 2)),
        "TERM": lambda: rng.choice(pool),
        "ROWS": lambda: " ".join(draw(cells)),
        "THINGS": lambda: " ".join(draw(RESOURCES)),
        "PAIRS": lambda: " ".join(f"({rng.choice(subjects)} {cell})" for cell in draw(cells)),
    }.items():
        while placeholder in text:
            text = text.replace(placeholder, create(), 1)
    return text


def check_changing_instances(text, seed):
    rng, core, spuids = Random(f"{text} {seed}"), CountingCore(), []
    pool = rng.choice([[*RESOURCES, *STRINGS], NUMBERS, rng.sample(TERMS, 8), TERMS])
    for _ in range(8):
        spuids += [core.subscribe(fill_in_lists(rng, text, pool)).spuid for _ in range(4)]
        core.unsubscribe(spuids.pop(rng.randrange(len(spuids))))
        triples = [f"{rng.choice(RESOURCES)} :v {rng.choice(terms)}" for terms in (pool, pool, [*TERMS, "[]"])]
        triples.append(f"{rng.choice(RESOURCES)} :p {rng.choice(RESOURCES)}")
        deleted = f"{rng.choice(RESOURCES)} {rng.choice([':p', ':v'])} ?o"
        core.update(f"DELETE WHERE {{ {deleted} }} ; INSERT DATA {{ {' . '.join(triples)} }}")
        core.assert_results_are_current()


@pytest.mark.slow
@pytest.mark.parametrize("text", QUERIES)
def test_instances_that_come_and_go_agree_with_the_store(text):
    for seed in range(examples(80) // 10):
        check_changing_instances(text, seed)


@pytest.mark.slow
@pytest.mark.parametrize("condition", ["?v IN (#)", "?v NOT IN (#)", "?v = #"])
def test_each_term_is_compared_with_each_entry_as_in_the_store(condition):
    core = CountingCore()
    for term in TERMS:
        core.subscribe(f"SELECT ?v {{ ?s :v ?v FILTER({condition.replace('#', term)}) }}")
    assert core.update(f"INSERT DATA {{ :s :v [], <<( :a :p 1 )>>, 'a'@en--rtl, {', '.join(TERMS)} }}")
    core.assert_results_are_current()


@pytest.mark.parametrize(
    "wheres",
    [
        [f"?s :v ?v FILTER({test})" for test in ("?s IN ()", "?s IN (:a)", "?s IN (:a, 'b', :a)", "?s=:a || :b=?s")],
        [f"?s :v ?v FILTER({test})" for test in ("?v IN (1)", "?v IN (1, :a, 2.5)", "?v = 1 || ?v IN (true, 'a')")],
        [f"?s :v ?v FILTER(?s NOT IN ({entries}))" for entries in ("", ":a", ":a, 2")],
        [f"VALUES ?s {{ {rows} }} ?s :v ?v" for rows in ("", ":a :b", ":a 1 'c' :a")],
        [f"?s :v ?v VALUES (?s ?v) {{ {rows} }}" for rows in ("(:a 1) (:b 2)", "(:a 1) (:b 2) (:c 'x')")],
    ],
)
def test_lists_of_different_lengths_share_a_plan(wheres):
    assert len({plan_text(f"SELECT ?s ?v {{ {where} }}").plan for where in wheres}) == 1


@pytest.mark.parametrize("watch", ["VALUES ?s {{ :s{} :s{} }}", "FILTER(?s IN (:s{}, :s{}))"])
def test_rows_of_each_list_expire_although_the_queries_share_a_clock(watch):
    core = ManualClockCore()
    core.update(f"INSERT DATA {{ {' '.join(f':o{n} :by :s{n} ; :at {time_literal(-n)} .' for n in range(6))} }}")
    recent = "?o :by ?s ; :at ?t FILTER(?t > NOW() - 'PT10S'^^xsd:duration)"
    views = [core.subscribe(f"SELECT ?o {{ {recent} {watch.format(n, n + 1)} }}") for n in range(5)]
    assert core.subscriptions.query_group_count == 1
    for seconds in range(11):
        core.pass_to(START + seconds * SECOND)
        assert [view.bag for view in views] == [core.fresh(view.query) for view in views]
    assert all(len(view.notifications) == 2 for view in views)


def test_queries_with_equal_lists_are_one_instance():
    first, second = (plan_text(f"SELECT ?s {{ ?s :v ?v FILTER({test}) }}") for test in ("?v IN (1,2)", "?v=1 || ?v=2"))
    assert first.instance == second.instance
