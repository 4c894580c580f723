"""COUNT skips errors, and GROUP_CONCAT joins the texts of any values into a string without a language."""

from __future__ import annotations

import pytest
from support.equivalence import CheckedCore
from support.stores import PROLOGUE, ask, embedded

from triplewire.broker.model import Query, Update


@pytest.mark.parametrize(
    ("argument", "values", "text"),
    [
        ("?v", "'a'@en 'a'@en", "a a"),
        ("DISTINCT ?v", "'a'@en 'a'@en", "a"),
        ("DISTINCT ?v", "'a'@en 'a'@de", "a a"),
        ("?v ; SEPARATOR = ','", "1.5 1.5", "1.5,1.5"),
        ("DISTINCT ?v", "<urn:a> <urn:a>", "urn:a"),
        ("?v", "", ""),
    ],
)
def test_group_concat_gives_a_plain_string(argument, values, text):
    query = f"SELECT (GROUP_CONCAT({argument}) AS ?text) (LANG(?text) AS ?language) {{ VALUES ?v {{ {values} }} }}"
    assert ask(embedded(), query) == [f"{text} "]


def test_group_concat_tells_languages_apart_in_an_operand_that_cannot_be_copied():
    query = "SELECT (GROUP_CONCAT(DISTINCT IF(RAND() < 2, ?v, 1)) AS ?text) { VALUES ?v { 'a'@en 'a'@de 'a'@de } }"
    assert ask(embedded(), query) == ["a a"]


@pytest.mark.parametrize(
    ("argument", "values", "count"),
    [
        ("?v + 1", "1 1 'n/a' UNDEF", "2"),
        ("STR(?v)", "1 UNDEF", "1"),
        ("?v / 0", "1", "0"),
        ("DISTINCT ?v + 1", "1 1 2 'n/a' UNDEF", "2"),
        ("DISTINCT ?v + 1", "1 1 2", "2"),
        ("DISTINCT ?v + 1", "", "0"),
        ("DISTINCT ?v + 0 * RAND()", "1 1 2 'n/a' UNDEF", "2"),
        ("DISTINCT ?v + 0 * RAND()", "", "0"),
        ("DISTINCT IF(RAND() < 0.5, 1, 1 / 0)", "1 " * 100, "1"),
    ],
)
def test_count_skips_the_solutions_for_which_its_expression_fails(argument, values, count):
    assert ask(embedded(), f"SELECT (COUNT({argument}) AS ?n) {{ VALUES ?v {{ {values} }} }}") == [count]


LINKS = ":a :p :x, :y . :b :p :x . :x :q 1, '1' . :y :q 1 . :a :r []"


@pytest.mark.parametrize(
    ("query", "rows"),
    [
        ("SELECT N { ?s :p ?o }", ["3"]),
        ("SELECT N (COUNT(*) AS ?all) (?n + 5 AS ?m) { ?s :p [] }", ["2 3 7"]),
        ("SELECT N { [] :p [] }", ["1"]),
        ("SELECT N { [] :absent [] }", ["0"]),
        ("SELECT N { ?s :p/:q ?v }", ["4"]),
        ("SELECT N { ?s :p [] OPTIONAL { ?s :r ?node } }", ["2"]),
        ("SELECT N { { ?s :p [] } UNION { ?t :p [] } }", ["4"]),
        ("SELECT N { ?s :p [ :q ?v ] } GROUP BY ?s HAVING(COUNT(DISTINCT *) = 2)", ["2", "2"]),
        ("SELECT N FROM :g FROM :h { ?s :p/:q ?v }", ["4"]),
        ("SELECT ?n { GRAPH ?g { SELECT N { ?s :p/:q ?v } } }", ["0", "4"]),
        ("SELECT N { VALUES ?v { 1 1 } BIND(ISBLANK(BNODE('a')) && ISBLANK(BNODE('b')) AS ?b) }", ["1"]),
    ],
)
def test_count_of_distinct_solutions_compares_only_visible_variables(query, rows):
    query = query.replace(" N ", " (COUNT(DISTINCT *) AS ?n) ")
    insertion = Update(f"{PROLOGUE} INSERT DATA {{ {LINKS} GRAPH :g {{ {LINKS} }} GRAPH :h {{ :a :p :x }} }}")
    store = embedded()
    store.apply_update(insertion)
    assert ask(store, query) == rows
    core = CheckedCore()
    for request in (Query(PROLOGUE + query), insertion, Update(f"{PROLOGUE} DELETE DATA {{ :a :p :x }}")):
        assert core.take(request)
