"""The helper queries of a large ranking give the rows that Oxigraph's own sort gives."""

import random
import re
from contextlib import closing
from functools import partial
from unittest import mock

import pytest
from pyoxigraph import Literal, NamedNode, Quad, Store
from support.join_plans import translate_without_plan
from support.mixed_terms import KINDS, draw_term
from support.readers import File, odd_iri, wanted
from support.stores import embedded

from triplewire.broker.model import Query, Update
from triplewire.broker.sparql.expressions.evaluation import run_translated_query
from triplewire.broker.sparql.joins.figures import Figures, Storage
from triplewire.broker.sparql.prologue import Prologue
from triplewire.broker.sparql.sort_keys import encode_term
from triplewire.broker.sparql.top_rows import evaluation, planning
from triplewire.broker.sparql.translation import translate_query_for_oxigraph
from triplewire.broker.wire.media import CSV_RESULTS_FORMAT

PREFIX = "PREFIX : <urn:> "
# Each binds ?s, ?k and ?x, though not always.
PATTERNS = [
    "?s :key ?k",
    "?s :key ?k ; :extra ?x",
    "?s :key ?k ; :extra ?x FILTER(?x > 1)",
    "?s :key ?k ; :rare ?x",
    "?s :key ?k OPTIONAL { ?s :rare ?x }",
    "?s :extra ?x OPTIONAL { ?s :key ?k FILTER(?x > 0) }",
    "OPTIONAL { ?s :rare ?k } ?s :key ?k",
    "?s :key ?k FILTER NOT EXISTS { ?s :extra 1 }",
    "?s :key ?k FILTER(!isNumeric(?k) && !isBlank(?k))",
    "?s :key ?k MINUS { ?s :extra 1 }",
    "?s :key ?k { ?s :extra ?x FILTER(?x > 1 || BOUND(?k)) }",
    "?s :key ?k ; :extra ?y BIND(?y * 2 AS ?x)",
    "?s :key ?k ; :extra ?x VALUES ?x { 1 2 2 }",
    "?s :next/:key ?k",
    "?s :next [ :key ?k ; :extra ?x ]",
    "[] :key ?k",
    "?s ?x ?k",
    "{ ?s :key ?k } UNION { ?s :extra ?x } UNION { ?s :key ?k }",
    "GRAPH ?x { ?s :key ?k }",
    "GRAPH :g { ?s :key ?k } ?s :extra ?x",
    "?s :extra ?x { SELECT ?s (MAX(STR(?y)) AS ?k) { ?s :key ?y } GROUP BY ?s }",
]
# The projection, its columns, GROUP BY, and the possible keys.
KEYS = ["?k", "?k", "?k", "?s", "?x", "STR(?k)", "(?k + 1)", "DATATYPE(?k)"]
FORMS = [
    ("?s ?k ?x", "?s ?k ?x", "", KEYS),
    ("?s ?k ?x", "?s ?k ?x", "", KEYS),
    ("?x", "?x", "", KEYS),
    ("DISTINCT ?k", "?k", "", KEYS),
    ("DISTINCT ?s", "?s", "", KEYS),
    ("DISTINCT ?x ?k", "?x ?k", "", KEYS),
    ("?s (STR(?k) AS ?text)", "?s ?text", "", ["?text", "?k", "?s"]),
    ("?k (COUNT(*) AS ?n)", "?k ?n", "GROUP BY ?k", ["?k", "?k", "?n", "COUNT(?x)"]),
    ("?s (COUNT(*) AS ?n)", "?s ?n", "GROUP BY ?s HAVING(COUNT(*) > 1)", ["?s", "?n"]),
]
PAGES = ["LIMIT 3", "LIMIT 7 OFFSET 3", "LIMIT 1000 OFFSET 10"]
NESTINGS = ["{ %s }", "{ %s } ?s :extra ?z", "?s :extra ?z OPTIONAL { %s }", "{ %s } UNION { %s }", "GRAPH :g { %s }"]


def fill(store, rng):
    draw = partial(rng.choice([draw_term, *KINDS]), rng)
    terms = [draw() for _ in range(rng.choice([3, 20, 200]))]

    def draw_triples(count):
        for number in range(count):
            subject = f"_:s{number}" if number % 7 == 0 else f"<http://x/./s{number}>" if number == 3 else f":s{number}"
            yield from (f"{subject} :key {rng.choice(terms)} ." for _ in range(rng.choice([0, 1, 1, 1, 2])))
            yield f"{subject} :extra {rng.randrange(4)} ; :next :s{rng.randrange(count)} ."
            if rng.random() < 0.15:
                yield f"{subject} :rare {rng.choice(terms)} ."

    default, first, second = (" ".join(draw_triples(count)) for count in (90, 40, 10))
    store.update(f"{PREFIX} INSERT DATA {{ {default} GRAPH :g {{ {first} }} GRAPH :h {{ {second} }} }}")
    return store


def draw_query(rng):
    """Return a query, the same query with ties broken by the columns, and whether its rows are ordered."""
    projection, columns, grouping, keys = rng.choice(FORMS)
    order = " ".join(rng.choice(["ASC(%s)", "DESC(%s)"]) % rng.choice(keys) for _ in range(rng.choice([1, 1, 2, 3])))
    order += " (1)"  # with a single key, ties may stay in Oxigraph's order
    window = f"LIMIT {rng.choice([1, 3, 8, 500])} {rng.choice(['', '', 'OFFSET 2', 'OFFSET 30'])}"
    values = rng.choice(["", "", "", "VALUES ?x { 0 1 1 UNDEF }"]) if not grouping else ""
    dataset = rng.choice(["", "", "", "", "FROM :g FROM :h FROM NAMED :g"])
    body = f"{{ {rng.choice(PATTERNS)} }} {grouping} ORDER BY {order} TIES {window} {values}"
    is_ordered = rng.random() < 0.7
    if is_ordered:
        text = f"SELECT {projection} {dataset} {body}"
    else:
        text = f"SELECT * {dataset} {{ {rng.choice(NESTINGS).replace('%s', f'SELECT {projection} {body}')} }}"
    return PREFIX + text.replace("TIES", ""), PREFIX + text.replace("TIES", columns), is_ordered


def plan(text, storage=Storage.MEMORY):
    """Plan a query as if each predicate were large. Return None if Oxigraph is to sort its rows."""
    translate = partial(
        translate_query_for_oxigraph,
        defaults=Prologue.get_cached(),
        merges_graphs="FROM" in text,
        find_figures=lambda request: (Figures(1e7, per_graph=1e6),) * len(request.patterns),
        storage=storage,
    )
    return planning.plan_top_rows(text, Prologue.get_cached(), translate(text).large_rankings, translate)


def encode_rows(solutions, is_ordered=True):
    """Return the rows in a form in which terms that tie, such as `1` and `1.0`, are equal."""
    rows = [tuple(map(encode_term, solution)) for solution in solutions]
    return solutions.variables, rows if is_ordered else sorted(rows)


def propose_tight_bounds(ranking, sample):
    """Return bounds that too few rows reach, as an unlucky sample would."""
    keys = [row[ranking.key_positions[0]] for row in sample]
    return [key for key in keys[:40:13] if key is not None]


def compare_with_full_sort(store, rng, query_count, storage):
    fill(store, rng)
    planned_count = 0
    for _ in range(query_count):
        text, unambiguous, is_ordered = draw_query(rng)
        if (planned := plan(text, storage)) is None:
            continue
        planned_count += 1
        naive = translate_without_plan(unambiguous, merges_graphs="FROM" in text)
        options = {"base_iri": "http://base/"}
        expected = encode_rows(run_translated_query(store, naive, options), is_ordered)
        share, propose_bounds = rng.choice([(0.3, evaluation._propose_bounds), (1, propose_tight_bounds)])
        with mock.patch.multiple(
            evaluation, _SAMPLED_SHARE=share, _SKIPPED_ROWS_PER_CHUNK=4, _propose_bounds=propose_bounds
        ):
            helpers_only = planned._replace(rankings=[each._replace(full_sort=None) for each in planned.rankings])
            assert encode_rows(helpers_only.run(store, options), is_ordered) == expected, text
        # Oxigraph's own sort can pick other rows among ties, so it gets the query without any.
        with (
            mock.patch.object(planning, "_MIN_KEY_COUNT", 1e9),
            mock.patch.object(evaluation, "_is_quickly_sorted", return_value=True),
        ):
            if fully_sorted := plan(unambiguous, storage):
                assert encode_rows(fully_sorted.run(store, options), is_ordered) == expected, text
    assert planned_count > query_count / 2


@pytest.mark.parametrize("seed", [0, *(pytest.param(seed, marks=pytest.mark.slow) for seed in range(1, 9))])
@pytest.mark.parametrize("storage", Storage)
def test_rows_equal_those_of_a_full_sort(tmp_path, seed, storage):
    store = Store(tmp_path) if storage is Storage.DISK else Store()
    compare_with_full_sort(store, random.Random(f"{seed} {storage}"), 40, storage)


@pytest.mark.parametrize("storage", Storage)
def test_single_key_gives_the_keys_of_a_full_sort_and_pages_that_fit_together(tmp_path, storage):
    rng = random.Random(str(storage))
    store = fill(Store(tmp_path) if storage is Storage.DISK else Store(), rng)
    # With the BIND, each counts as a join. The planner expects few rows after a leading OPTIONAL, or with VALUES.
    for pattern in (f"{each} BIND(1 AS ?one)" for each in PATTERNS if not re.search("^OPTIONAL|VALUES", each)):
        query = (
            f"{PREFIX} SELECT {rng.choice(['', 'DISTINCT'])} ?k ?s ?x {{ {pattern} }} ORDER BY {rng.choice(KEYS[2:5])}"
        )
        position = "ksx".index(query[-1])
        _, expected = encode_rows(run_translated_query(store, translate_without_plan(query)))
        with mock.patch.object(evaluation, "_SAMPLED_SHARE", 0.3), mock.patch.object(planning, "_MIN_KEY_COUNT", 0):
            pages = [plan(f"{query} {window}", storage).run(store, {}) for window in PAGES]
        rows = [row for page in pages for row in encode_rows(page)[1]]
        assert [row[position] for row in rows] == [row[position] for row in expected], query
        assert sorted(rows) == sorted(expected), query


@pytest.fixture(scope="module")
def readings():
    store = Store()
    for number in range(12_000):
        reading = NamedNode(f"urn:reading{number}")
        store.add(Quad(reading, NamedNode("urn:at"), Literal(number // 10)))
        store.add(Quad(reading, NamedNode("urn:note"), Literal(f"note {number * 7919 % 12_000}")))
    return store


@pytest.mark.parametrize("order", ["DESC(?t) ?o", "?note", "DESC(?o)", "UCASE(?note) ?t"])
def test_only_few_rows_are_joined(readings, order):
    joined_rows = []

    def count_row(*terms):
        joined_rows.append(terms)
        return Literal(True)

    modifiers = f"ORDER BY {order} LIMIT 5"
    text = f"{PREFIX} SELECT ?o ?t {{ ?o :at ?t ; :note ?note FILTER(:count(?t, ?note)) }} {modifiers}"
    options = {"custom_functions": {NamedNode("urn:count"): count_row}}
    rows = encode_rows(plan(text).run(readings, options))
    assert len(joined_rows) < 6000
    assert rows == encode_rows(readings.query(text, **options))


@pytest.mark.parametrize(("order", "is_in_python"), [("(?t > 600) DESC(?t)", False), ("(?t > 600) ?o", True)])
def test_python_orders_many_ties_only_by_long_texts_and_iris(readings, order, is_in_python):
    text = f"{PREFIX} SELECT ?t {{ ?o :at ?t }} ORDER BY {order} LIMIT 15"
    with mock.patch.object(evaluation, "_take_window", wraps=evaluation._take_window) as take_window:
        assert encode_rows(plan(text).run(readings, {})) == encode_rows(readings.query(text))
    assert take_window.called == is_in_python


def test_filter_that_removes_the_top_candidates_keeps_the_rows(readings):
    where = "?o :at ?t ; :note ?note FILTER(?t < 50 || ?t = 1199)"
    text = f"{PREFIX} SELECT ?o ?t {{ {where} }} ORDER BY DESC(?t) ?o LIMIT 15"
    assert encode_rows(plan(text).run(readings, {})) == encode_rows(readings.query(text))


def test_rows_beyond_a_tight_bound_do_not_fill_the_limit(readings):
    # The key of the first readings is an error, which sorts last but passes the quick test of any bound.
    text = f"{PREFIX} SELECT ?o ?t {{ ?o :at ?t }} ORDER BY DESC(?t + 0 / ?t) ?o LIMIT 15"
    with mock.patch.object(evaluation, "_propose_bounds", return_value=[Literal(1199)]):
        assert encode_rows(plan(text).run(readings, {})) == encode_rows(readings.query(text))


def test_pages_fit_together_although_rows_tie(readings):
    def read_page(limit, offset):
        text = f"{PREFIX} SELECT ?o {{ ?o :at ?t }} ORDER BY ?t LIMIT {limit} OFFSET {offset}"
        return encode_rows(plan(text).run(readings, {}))[1]

    assert [row for offset in range(0, 28, 7) for row in read_page(7, offset)] == read_page(12_000, 0)[:28]


@pytest.mark.parametrize("order", ["?t ?o", "DESC(?t / 100 > 5) ?o", "?note", "FLOOR(?t / 30) DESC(?note)"])
@pytest.mark.parametrize("offset", [200, 9000, 11_995, 12_100, 13_000])
def test_late_page_is_right_whether_or_not_the_skipped_rows_tie_with_it(readings, order, offset):
    text = f"{PREFIX} SELECT ?o ?t {{ ?o :at ?t ; :note ?note }} ORDER BY {order} LIMIT 9 OFFSET {offset}"
    planned = plan(text)
    assert bool(planned.rankings[0].skipped_count) == (offset > 200)
    assert encode_rows(planned.run(readings, {})) == encode_rows(readings.query(text))


def test_invalid_iri_in_a_top_row_is_returned_as_it_is():
    store = Store()
    store.add(Quad(NamedNode("urn:s"), NamedNode("urn:key"), odd_iri()))
    (row,) = plan(f"{PREFIX} SELECT ?k {{ ?s :key ?k }} ORDER BY ?k LIMIT 1").run(store, {})
    assert row["k"] == odd_iri()


def test_template_gets_the_top_rows(readings):
    text = f"{PREFIX} CONSTRUCT {{ ?o :top ?note }} {{ ?o :at ?t ; :note ?note }} ORDER BY DESC(?t) ?o LIMIT 3"
    assert set(plan(text).run(readings, {})) == set(readings.query(text))


@pytest.mark.parametrize(
    "where",
    [
        "GRAPH ?g { SELECT ?s { ?s :key ?k } ORDER BY ?k LIMIT 1 }",
        "?s :extra ?x FILTER EXISTS { SELECT ?s { ?s :key ?k } ORDER BY ?k LIMIT 1 }",
        "SELECT ?s { ?s :key ?k } ORDER BY RAND() LIMIT 1",
    ],
)
def test_ranking_that_can_differ_between_evaluations_is_left_to_oxigraph(where):
    assert plan(f"{PREFIX} SELECT * {{ {where} }}") is None


@pytest.mark.slow
@pytest.mark.parametrize("engine", ["memory", "disk"])
def test_store_uses_helper_queries_in_a_reader_process(tmp_path, monkeypatch, engine):
    monkeypatch.setattr("triplewire.broker.sparql.joins.query._MIN_RANKED_ROWS", dict.fromkeys(Storage, 1000))
    with closing(embedded(data=str(tmp_path), engine=engine, isolation="process")) as store:
        triples = " ".join(f":s{number:04} :key {number % 30} ; :extra 1 ." for number in range(3000))
        store.apply_update(Update(f"{PREFIX} INSERT DATA {{ {triples} }}"))
        top = "SELECT ?s { ?s :key ?k FILTER(YEAR(NOW()) > 2000) } ORDER BY DESC(?k) LIMIT 3"
        sink = File()
        sink.raise_if_canceled = wanted
        query = Query(f"{PREFIX} SELECT ?s {{ {{ {top} }} ?s :extra 1 }}")
        store.write_query_results(query, lambda _: CSV_RESULTS_FORMAT, sink)
        # Only the helper queries order ties by their columns.
        assert sink.getvalue().decode().split() == ["s", "urn:s0029", "urn:s0059", "urn:s0089"]
