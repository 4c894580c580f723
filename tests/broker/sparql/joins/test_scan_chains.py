"""On disk, a join of most of two large predicates is a hash join, and every other join keeps its lookups."""

import random
from collections import Counter
from contextlib import closing

import pytest
from pyoxigraph import Literal, NamedNode, Quad, Store
from support.join_plans import create_supply, measure, translate, translate_without_plan
from support.readers import File, wanted
from support.stores import embedded

from triplewire.broker.errors import RequestError
from triplewire.broker.model import Query, Update
from triplewire.broker.sparql.expressions.evaluation import run_translated_query
from triplewire.broker.sparql.joins.figures import Figures, Storage
from triplewire.broker.wire.media import CSV_RESULTS_FORMAT

PREFIX = "PREFIX : <urn:> "
READING_COUNT = 24_000
PLENTY_OF_BYTES = 2**29


def count_hash_joins(text):
    return text.count("MINUS") // 2  # each side ends in a barrier


@pytest.fixture(scope="module")
def supply():
    def describe(number):
        reading = NamedNode(f"urn:reading{number}")
        yield Quad(reading, NamedNode("urn:by"), NamedNode(f"urn:sensor{number % 10}"))
        yield Quad(reading, NamedNode("urn:at"), Literal(number))
        yield Quad(reading, NamedNode("urn:unit"), NamedNode("urn:kelvin"))
        yield from (Quad(reading, NamedNode("urn:tag"), Literal(tag)) for tag in range(3))

    store = Store()
    store.extend(quad for number in range(READING_COUNT) for quad in describe(number))
    return create_supply(store)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("query", "join_count"),
    [
        ("SELECT * { ?o :by ?s ; :at ?t }", 1),
        ("SELECT * { ?o :by ?s ; :at ?t ; :unit :kelvin }", 2),
        ("SELECT * { SELECT ?s (MAX(?t) AS ?last) { [] :by ?s ; :at ?t } GROUP BY ?s } LIMIT 5", 1),
        ("SELECT * { ?o :by ?s ; :at ?t FILTER(STR(?s) < STR(?t)) }", 1),
        ("SELECT * { ?o :by :sensor7 ; :at ?t }", 0),
        ("SELECT * { ?o :by ?s ; :at ?t FILTER(?t > 23990) }", 0),
        ("SELECT * { ?o :by ?s ; :tag ?tag }", 0),
        ("SELECT * { ?o :by ?s ; :at ?t } LIMIT 5", 0),
        ("SELECT * { { SELECT * { ?o :by ?s ; :at ?t } } } LIMIT 5", 0),
        ("ASK { ?o :by ?s ; :at ?t }", 0),
        ("SELECT * { FILTER EXISTS { ?o :by ?s ; :at ?t } }", 0),
    ],
)
def test_only_a_join_that_reads_most_of_its_patterns_is_hashed(supply, query, join_count):
    def plan(storage):
        return translate(PREFIX + query, measure(supply), storage=storage, hash_join_bytes=PLENTY_OF_BYTES)

    assert count_hash_joins(plan(Storage.DISK)) == join_count
    assert count_hash_joins(plan(Storage.MEMORY)) == 0


@pytest.mark.slow
@pytest.mark.parametrize(("megabytes", "join_count"), [(4, 0), (12, 1), (24, 2)])
def test_hash_tables_fit_into_their_memory(supply, megabytes, join_count):
    query = f"{PREFIX} SELECT * {{ ?o :by ?s ; :at ?t ; :unit ?unit }}"
    text = translate(query, measure(supply), storage=Storage.DISK, hash_join_bytes=megabytes * 10**6)
    assert count_hash_joins(text) == join_count


@pytest.mark.slow
def test_query_whose_hash_join_exhausts_its_memory_is_repeated_with_lookups(tmp_path, monkeypatch):
    with closing(embedded(data=str(tmp_path), engine="disk", isolation="process")) as store:
        triples = " ".join(f":r{number} :by :s ; :at {number} ." for number in range(READING_COUNT))
        store.apply_update(Update(f"{PREFIX} INSERT DATA {{ {triples} }}"))
        run_query, join_counts = store.reader_pool.run_query, []

        def fail_if_hashed(query, *arguments):
            join_counts.append(count_hash_joins(query.text))
            if join_counts[-1]:
                raise RequestError("the query used too much memory", code="query_failed")
            run_query(query, *arguments)

        monkeypatch.setattr(store.reader_pool, "run_query", fail_if_hashed)
        sink = File()
        sink.raise_if_canceled = wanted
        query = Query(f"{PREFIX} SELECT (COUNT(*) AS ?n) {{ ?o :by ?s ; :at ?t }}")
        store.write_query_results(query, lambda _: CSV_RESULTS_FORMAT, sink)
    assert join_counts == [1, 0]
    assert sink.getvalue().split() == [b"n", b"%d" % READING_COUNT]


PATTERNS = [
    "?a :p ?b ; :q ?c",
    "?a :p ?b . ?b :q ?c . ?c :p ?a",
    "?a :p ?a ; :q ?b",
    "[] :p ?b ; :q [ :p ?c ]",
    "?a :p/:q/^:p ?b",
    "?a :p :n1 ; :q ?b ; :p ?c FILTER(?b != ?c)",
    "?a :p ?b ; :q ?c OPTIONAL { ?c :p ?d ; :q ?e }",
    "?a :p ?b ; :q ?c MINUS { ?c :p ?d ; :q ?b }",
    "?a :p ?b ; :q ?c BIND(STR(?b) AS ?d) FILTER(?d < STR(?c))",
    "{ ?a :p ?b ; :q ?c } UNION { ?a :q ?b . ?b :q ?c }",
    "GRAPH ?g { ?a :p ?b ; :q ?c }",
    "GRAPH ?g { ?a :p ?b ; :q ?c FILTER(?b != ?c) }",
    "GRAPH ?g { ?a :p ?b ; :q ?c OPTIONAL { ?c :p ?d } }",
    "GRAPH ?g { ?a :p ?b ; :q ?c MINUS { ?c :p ?d ; :q ?e } }",
    "GRAPH ?g { SELECT (COUNT(*) AS ?n) { ?a :p ?b ; :q ?c } }",
    "GRAPH :g0 { ?a :p ?b ; :q ?c FILTER(?b != ?c) }",
    "?a :p ?b GRAPH ?g { ?a :q ?c } GRAPH :g1 { ?c :p ?d }",
    "{ SELECT ?b (COUNT(*) AS ?n) { ?a :p ?b ; :q ?c } GROUP BY ?b } ?b :q ?d",
]


@pytest.mark.parametrize("dataset", ["", "FROM :g0 FROM :g1 FROM NAMED :g0"])
@pytest.mark.parametrize("is_on_disk", [False, True])
def test_hash_joins_give_the_results_of_the_unplanned_query(tmp_path, is_on_disk, dataset):
    rng = random.Random(f"{is_on_disk} {dataset}")
    store = Store(tmp_path) if is_on_disk else Store()
    for graph in (None, NamedNode("urn:g0"), NamedNode("urn:g1")):
        for _ in range(30):
            subject, object_ = (NamedNode(f"urn:n{rng.randrange(6)}") for _ in range(2))
            store.add(Quad(subject, NamedNode(f"urn:{rng.choice('pq')}"), object_, graph))

    def find_large_figures(request):
        return tuple(Figures(rng.choice([50_000, 60_000]), per_graph=10_000) for _ in request.patterns)

    hashed_count = 0
    for pattern in PATTERNS:
        query = f"{PREFIX} SELECT * {dataset} {{ {pattern} }}"
        options = {"merges_graphs": bool(dataset)}
        text = translate(query, find_large_figures, storage=Storage.DISK, hash_join_bytes=PLENTY_OF_BYTES, **options)
        hashed_count += "MINUS { <urn:x-triplewire" in text
        expected = run_translated_query(store, translate_without_plan(query, **options))
        assert Counter(map(tuple, run_translated_query(store, text))) == Counter(map(tuple, expected)), pattern
    assert hashed_count > len(PATTERNS) * 0.8
