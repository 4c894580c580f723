"""The text that Oxigraph evaluates: the value of NOW(), and the columns of `SELECT *`."""

from __future__ import annotations

import pyoxigraph
import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st
from support.examples import examples
from support.sparql_strategies import PROLOGUE, data_blocks, queries

from triplewire.broker.errors import SparqlSyntaxError
from triplewire.broker.sparql.expressions.evaluation import run_translated_query
from triplewire.broker.sparql.now import format_now_literal
from triplewire.broker.sparql.oxigraph.expressions import prepare_text
from triplewire.broker.sparql.oxigraph.literals import LiteralKinds
from triplewire.broker.sparql.parser import SparqlTextRewriter, parse_query
from triplewire.broker.sparql.prologue import Prologue
from triplewire.broker.sparql.translation import translate_query_for_oxigraph

MOMENT = 1_800_000_000_123_456_789
LITERAL = '"2027-01-15T08:00:00.123456789Z"^^<http://www.w3.org/2001/XMLSchema#dateTime>'
BASE = "http://localhost/"
DEFAULTS = Prologue.get_cached(BASE, {"ex": "http://x/"})
RELAXED = settings(
    max_examples=examples(150),
    deadline=None,
    suppress_health_check=[HealthCheck.too_slow, HealthCheck.data_too_large],
)


def translated(text):
    """Return the query text that Oxigraph evaluates in place of `text`."""
    return translate_query_for_oxigraph(text, DEFAULTS).build_text()


def columns(text):
    """Return the result variables that Oxigraph reports for a query."""
    answer = run_translated_query(pyoxigraph.Store(), translated(text), {"base_iri": BASE})
    return " ".join(variable.value for variable in answer.variables)


def normal_spelling(text):
    return SparqlTextRewriter(parse_query(text, DEFAULTS)).text()


# --- NOW() ------------------------------------------------------------------------------------------------------


def test_timestamp_is_formatted_as_a_literal_with_nanoseconds():
    assert format_now_literal(MOMENT) == LITERAL
    assert format_now_literal(0).startswith('"1970-01-01T00:00:00.000000000Z"')


@pytest.mark.parametrize("now", ["NOW()", "now()", "Now ( )", "NOW #(\n()"])
def test_now_call_in_any_spelling_is_replaced_by_the_given_timestamp(now):
    text = f"SELECT ({now} AS ?now) {{}}"
    assert translate_query_for_oxigraph(text, DEFAULTS).calls_now_function
    ((now_value,),) = pyoxigraph.Store().query(translate_query_for_oxigraph(text, DEFAULTS).build_text(MOMENT))
    assert str(now_value) == LITERAL


@pytest.mark.parametrize(
    "text",
    [
        'ASK { ?now ?p \'NOW()\' , """NOW()""" }',
        "PREFIX now: <urn:NOW()> ASK { ?s now:now ?o FILTER(now:now()) } # NOW()",
        "ASK { ?s ?p $NOW }",
        "SELECT ?s { ?s ?p ?o }",
    ],
)
def test_now_in_strings_names_and_comments_is_not_replaced(text):
    assert not translate_query_for_oxigraph(text, DEFAULTS).calls_now_function
    translated, _ = prepare_text(translate_query_for_oxigraph(text, DEFAULTS).build_text(MOMENT), LiteralKinds.NONE)
    assert translated.split() == normal_spelling(text).split()


# --- SELECT * ---------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("text", "names"),
    [
        ("SELECT * { ?s ?p ?o }", "s p o"),
        ("SELECT*{?z ?y ?x}", "z y x"),
        ("select distinct * where { ?z ?y ?x }", "z y x"),
        ("SELECT REDUCED * { ?z ?y ?x }", "z y x"),
        ("SELECT DISTINCT*{ ?z ?y ?x }", "z y x"),
        ("SELECT # which?\n * # ?a ?b\n { ?z ?y ?x }", "z y x"),
        ("PREFIX s: <SELECT*> SELECT * FROM <g> { ?z s:p ?x }", "z x"),
        ("SELECT * { $z ?y $x . ?x ?y ?z }", "z y x"),
        ("SELECT * { ?z ?y 'SELECT * { ?a }', \"?b\" , ?x }", "z y x"),
        ("SELECT * { ?z ?y '''?b\n?c''' , ?x # ?d\n }", "z y x"),
        ("SELECT * { ?z <?b> ?x }", "z x"),
        ("SELECT * { { SELECT ?b ?a { ?a ?b ?c } } ?z ?y ?a }", "b a z y"),
        ("SELECT * { { SELECT * { ?z ?y ?x } } ?a ?b ?c }", "z y x a b c"),
        ("SELECT * { ?z ?y ?x MINUS { ?b ?c ?x } FILTER EXISTS { ?d ?e ?x } }", "z y x"),
        ("SELECT * { ?z ?y ?x BIND(?x + ?q AS ?n) FILTER(?a > 1) }", "z y x n"),
        ("SELECT * { ?z ?y ?x OPTIONAL { ?x ?b ?c } { ?d ?e ?f } UNION { ?x ?g ?b } }", "z y x b c d e f g"),
        ("SELECT * { VALUES (?z ?y) { (1 2) } GRAPH ?g { ?x ?y ?z } } ORDER BY ?a", "z y g x"),
        ("SELECT * { ?z ?y ?x } VALUES ?v { 1 }", "z y x v"),
        ("SELECT * { [ ex:p ?z ] ex:q ( ?y ?x ) }", "z y x"),
        ("SELECT * { ?z ex:p/ex:q* ?y }", "z y"),
        ("SELECT * { ?é ?y ?ა }", "é y ა"),
        ("SELECT * {}", ""),
        ("SELECT ?p ?s { ?s ?p ?o { SELECT * { ?z ?y ?x } } }", "p s"),
        ("SELECT (COUNT(*) AS ?n) { ?s ?p ?o }", "n"),
        ("SELECT (?b * 2 AS ?n) ?a { ?a ?p ?b }", "n a"),
    ],
)
def test_select_star_columns_are_in_order_of_first_appearance(text, names):
    assert columns(text) == names


def test_select_star_is_expanded_despite_comments_between_tokens():
    assert columns("SELECT # a\n # b\n DISTINCT # c\n * { ?z ?y ?x }") == "z y x"


@pytest.mark.parametrize(
    "text",
    [
        "ASK { ?s ?p 'SELECT * { ?z ?y }' }",
        "SELECT ?s { ?s ?p ?o }",
    ],
)
def test_query_without_a_star_keeps_its_columns(text):
    assert translated(text).split() == normal_spelling(text).split()


@pytest.mark.parametrize(
    ("text", "line", "column"),
    [
        ("SELECT * { ?s ?p", 1, 10),
        ("SELECT * { ?s ex2:p ?o }", 1, 15),
        ("SELECT *", 1, 9),
        ("SELECT", 1, 7),
        ("", 1, 1),
        ("INSERT { ?z ?y ?x } WHERE { SELECT * { ?z ?y ?x } }", 1, 1),
        ("SELECT *\n{ ex:long\n'a long string' ?o }\n", 3, 1),
        ("SELECT *\n{ SERVICE SILENT ?url { ?a ?b ?c } ?s ?p }", 2, 42),
    ],
)
def test_syntax_error_has_its_position_in_the_original_text(text, line, column):
    with pytest.raises(SparqlSyntaxError) as caught:
        translated(text)
    assert (caught.value.line, caught.value.column) == (line, column)


@RELAXED
@given(st.lists(data_blocks(), max_size=4), queries)
def test_translation_preserves_results_except_for_column_order(data, text):
    store = pyoxigraph.Store()
    for block in data:
        store.update(f"{PROLOGUE} INSERT DATA {{ {block} }}")
    try:
        before = store.query(text)
    except SyntaxError:
        return
    if not isinstance(before, pyoxigraph.QuerySolutions):
        assert type(run_translated_query(store, translated(text))) is type(before)
        return
    after = run_translated_query(store, translated(text))
    names = [variable.value for variable in before.variables]
    assert sorted(names) == sorted(variable.value for variable in after.variables)
    rows = ([tuple(str(solution[name]) for name in names) for solution in answer] for answer in (before, after))
    first, second = map(sorted, rows)
    assert first == second


def test_query_with_a_million_spaces_is_translated_in_linear_time():
    """Quadratic work on this text would hit the test timeout."""
    text = "SELECT" + " " * 1_000_000 + "?x {}"
    assert translated(text).split() == ["SELECT", "?x", "{", "}"]


@pytest.mark.parametrize(
    ("text", "names"),
    [
        ("SELECT * { ?z ?y ?x SERVICE <URL> { ?z ?b ?a } }", "z y x b a"),
        ("SELECT * { SERVICE SILENT <URL> { ?z ?b ?a } ?c ?d 'SERVICE' }", "z b a c d"),
        ("SELECT * { ?z ?y ?x SERVICESILENT?u{ ?z ?b ?a } }", "z y x b a"),
        ("SELECT * { ?z ?y ?u service ?u { ?z ?b ?a } }", "z y u b a"),
        ("SELECT * { { SELECT * { SERVICE <URL> { ?z ?b ?a } } } }", "z b a"),
    ],
)
def test_expanding_select_star_sends_no_request_to_a_service_endpoint(text, names, stub):
    """A SERVICE call may be slow and have side effects, so only the query itself may make it."""
    text = text.replace("URL", stub.url)
    order = translated(text)
    assert stub.asked == []
    assert order.partition("{")[0].split() == ["SELECT", *(f"?{name}" for name in names.split())]
    assert set(names.split()) == {
        variable.value
        for variable in pyoxigraph.Store()
        .query(text.replace("?u{", "<>{").replace("?u {", "<> {"), base_iri=stub.url)
        .variables
    }


def test_expanding_select_star_does_not_evaluate_the_query():
    """This query would run for days in the broker's own process."""
    rows = " ".join(f"VALUES ?v{n} {{ {' '.join(map(str, range(100)))} }}" for n in range(6))
    text = f"SELECT * {{ SELECT (COUNT(*) AS ?n) {{ {rows} }} }} ORDER BY ?n"
    assert translated(text).split()[:2] == ["SELECT", "?n"]
