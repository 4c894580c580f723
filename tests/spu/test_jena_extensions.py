"""Jena's extensions give the same results in queries, subscriptions and updates, and stay incremental."""

from __future__ import annotations

import pytest
from support.counting_core import CountingCore
from support.stores import embedded

from triplewire.broker.model import Query, Update

AFN = "http://jena.apache.org/ARQ/function#"
DATA = '<urn:a> <urn:p> "x", "y"@en, 1 . <http://example.org/4b> <urn:p> "z"'
LONG_SUM = "COUNT(*)" + " + STRLEN('{0}') - STRLEN('{0}')".format("a" * 3000)
CASES = [
    ("SELECT (COUNT(*) AS ?r) { ?s <urn:p> ?o } GROUP BY ?s HAVING(?r > 1)", ["3"]),
    ("SELECT ?r { { SELECT (COUNT(*) AS ?n) (?n * 2 AS ?r) { ?s <urn:p> ?o } GROUP BY ?s HAVING(?r < 3) } }", ["2"]),
    ("SELECT (COUNT(*) AS ?r) { ?s <urn:p> ?o } GROUP BY ?s HAVING(?r < 3) ORDER BY DESC(?r) LIMIT 1", ["1"]),
    (f"SELECT ({LONG_SUM} AS ?r) {{ ?s <urn:p> ?o }} GROUP BY ?s HAVING(?r > 1)", ["3"]),
    ('SELECT ?r { ?s <urn:p> ?o BIND("<" + ?o + ">" AS ?r) FILTER(BOUND(?r)) }', ["<x>", "<z>"]),
    ('SELECT ?r { <urn:a> <urn:p> ?r FILTER(?r + "!" = "x!") }', ["x"]),
    ('SELECT ?r { ?s <urn:p> "x", ?o BIND(STR(?s) + (?o + ?o) AS ?r) FILTER(BOUND(?r)) }', ["urn:axx"]),
    ('SELECT ?r { ?s <urn:p> ?o BIND(COALESCE(?o, "none") + 1 AS ?r) FILTER(BOUND(?r)) }', ["2"]),
    (f'SELECT ?r {{ ?s <urn:p> "z" BIND(<{AFN}localname>(?s) AS ?r) }}', ["b"]),
    (f'SELECT ?r {{ ?s <urn:p> "z", ?o BIND((<{AFN}localname>(?s) + ?o) + ?o AS ?r) }}', ["bzz"]),
    (f'SELECT ?r {{ ?s <urn:p> "z" BIND(<{AFN}namespace>(?s) AS ?r) }}', ["http://example.org/4"]),
]


def _read_values(store, text):
    return sorted(row[0].value for row in store.evaluate(Query(text)).rows)


@pytest.mark.parametrize(("text", "values"), CASES, ids=range(len(CASES)))
def test_extension_works_in_queries_and_updates(text, values):
    store = embedded()
    store.apply_update(Update(f"INSERT DATA {{ {DATA} }}"))
    where = text.removeprefix("SELECT ?r ") if text.startswith("SELECT ?r ") else f"{{ {text} }}"
    for _ in range(3):  # a recurring shape takes other paths
        assert _read_values(store, text) == values
        store.apply_update(Update(f"INSERT {{ <urn:copy> <urn:q> ?r }} WHERE {where}"))
        assert _read_values(store, "SELECT ?r { <urn:copy> <urn:q> ?r }") == values
        store.apply_update(Update("DELETE WHERE { <urn:copy> <urn:q> ?r }"))


@pytest.mark.parametrize("text", [text for text, _ in CASES], ids=range(len(CASES)))
def test_extension_is_incremental(text):
    core = CountingCore([])
    core.subscribe(text)
    for verb in ("INSERT", "DELETE"):
        assert core.update(f"{verb} DATA {{ {DATA} }}")
        assert not core.registry.describe_largest_query_groups(1)[0]["followed"].startswith("full:")
        core.assert_results_are_current()
