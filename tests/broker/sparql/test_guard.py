"""The guard rejects texts that would crash or hang Oxigraph, and accepts realistic ones."""

from __future__ import annotations

import json
import re
from random import Random

import pyoxigraph
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from support.examples import examples
from support.requirements import JSAP_DATA, W3C_DATA
from support.sparql_strategies import queries, updates
from support.worst_texts import EXPRESSIONS, GROUPS, JOINS, OPERATORS, TERMS, TOGETHER, as_query, as_update

from triplewire.broker.config import LimitsConfig, SparqlConfig
from triplewire.broker.errors import QueryTooComplex, RequestTooLarge
from triplewire.broker.model import Update
from triplewire.broker.sparql.guard import (
    ComplexityMeter,
    _check_complexity,
    check_query_limits,
    check_update_limits,
)
from triplewire.broker.sparql.lexer import tokens
from triplewire.broker.sparql.prologue import Prologue
from triplewire.broker.update.planners import build_update_planners

LIMITS = LimitsConfig()


def refused_by(check, text):
    """Assert that `check` refuses `text` as too complex, and return the error message."""
    with pytest.raises(QueryTooComplex) as caught:
        check(text, LIMITS)
    assert (caught.value.status, caught.value.code) == (400, "too_complex")
    return str(caught.value)


@pytest.mark.quick_cases(34)
@pytest.mark.parametrize(("check", "around"), [(check_query_limits, as_query), (check_update_limits, as_update)])
@pytest.mark.parametrize(
    "family", [*EXPRESSIONS.values(), *GROUPS.values(), *TERMS.values()], ids=[*EXPRESSIONS, *GROUPS, *TERMS]
)
def test_nesting_5000_deep_is_rejected(check, around, family):
    """Oxigraph would overflow its stack and end the process."""
    refused_by(check, around(family(5000)))


@pytest.mark.quick_cases(14)
@pytest.mark.parametrize(("check", "around"), [(check_query_limits, as_query), (check_update_limits, as_update)])
@pytest.mark.parametrize("family", OPERATORS.values(), ids=OPERATORS)
def test_chain_of_20000_operators_is_rejected(check, around, family):
    """A chain makes a deep tree although the text has no nesting."""
    refused_by(check, around(family(20_000)))


@pytest.mark.quick_cases(25)
@pytest.mark.parametrize(("check", "around"), [(check_query_limits, as_query), (check_update_limits, as_update)])
@pytest.mark.parametrize("family", JOINS.values(), ids=JOINS)
@pytest.mark.parametrize("patterns", [160, 320])
def test_too_many_joins_are_rejected(check, around, family, patterns):
    """Planning would take seconds or minutes, and cannot be interrupted."""
    refused_by(check, around(family(patterns)))


@pytest.mark.slow
@pytest.mark.parametrize(("check", "around"), [(check_query_limits, as_query), (check_update_limits, as_update)])
@pytest.mark.parametrize("family", TOGETHER.values(), ids=TOGETHER)
def test_text_with_600_individually_small_groups_is_rejected_as_too_complex(check, around, family):
    with pytest.raises(QueryTooComplex):
        check(around(family(600)), LIMITS)


@pytest.mark.parametrize(
    "text",
    [
        "INSERT DATA { <a> <b> " + "[ <p> " * 5000 + "1" + " ]" * 5000 + " }",
        "INSERT DATA { <a> <b> " + "( " * 5000 + "1" + " )" * 5000 + " }",
        "INSERT DATA { <a> <b> " + "<<( <a> <b> " * 5000 + "1" + " )>>" * 5000 + " }",
        "DELETE DATA { <a> <b> " + "<<( <a> <b> " * 5000 + "1" + " )>>" * 5000 + " }",
        "INSERT DATA { " + "GRAPH <g> { " * 5000 + "}" * 5000 + " }",
        "INSERT { ?s ?p " + "[ <p> " * 5000 + "1" + " ]" * 5000 + " } WHERE { ?s ?p ?o }",
        "DELETE WHERE { ?s ?p " + "( " * 5000 + "1" + " )" * 5000 + " }",
        "DELETE WHERE { " + "?s <p> ?o . " * 320 + " }",
        "INSERT DATA {} ; " + as_update(GROUPS["OPTIONAL"](5000)),
        "INSERT DATA {} ; " + as_update(JOINS["star"](320)) + " ; INSERT DATA {}",
    ],
    ids=lambda text: text[:40],
)
def test_too_complex_update_data_templates_and_later_operations_are_rejected(text):
    refused_by(check_update_limits, text)


@pytest.mark.parametrize(
    "text",
    [
        "DESCRIBE " + "<http://example.org/a> " * 20_000,
        "DESCRIBE " + "ex:a " * 20_000,
        "DESCRIBEex:a " + "ex:a " * 20_000,
        "CONSTRUCT { ?s ?p " + "[ <p> " * 5000 + "1" + " ]" * 5000 + " } WHERE { ?s ?p ?o }",
        "CONSTRUCT WHERE { " + "?s <p> ?o . " * 320 + " }",
        "ASK { " + "?s <p> ?o . " * 320 + " }",
        "SELECT (COUNT(*) AS ?n) { " + "?s <p> ?o . " * 320 + " }",
    ],
    ids=lambda text: text[:40],
)
def test_too_complex_describe_construct_ask_and_select_queries_are_all_rejected(text):
    refused_by(check_query_limits, text)


def test_length_limit_applies_to_queries_but_not_updates():
    text = f"ASK {{ }} # {'x' * LIMITS.query_chars}"
    with pytest.raises(RequestTooLarge, match=r"limits\.query_chars") as caught:
        check_query_limits(text, LIMITS)
    assert caught.value.status == 413
    check_update_limits(text, LIMITS)


def test_complexity_error_names_the_setting_that_raises_the_exceeded_limit():
    cases = {
        "nesting": refused_by(check_query_limits, as_query(EXPRESSIONS["parentheses"](5000))),
        "operators": refused_by(check_query_limits, as_query(OPERATORS["&&"](20_000))),
        "joins": refused_by(check_query_limits, as_query(JOINS["star"](320))),
    }
    assert all(f"limits.{name}" in description for name, description in cases.items())
    more = LimitsConfig(nesting=10_000, operators=100_000, joins=1000)
    check_query_limits(as_query(EXPRESSIONS["parentheses"](5000)), more)
    check_query_limits(as_query(OPERATORS["&&"](20_000)), more)
    check_query_limits(as_query(JOINS["star"](320)), more)


def star(patterns):
    return " ".join(
        f"?s <http://example.org/vocabulary#property{number}> ?value{number} ." for number in range(patterns)
    )


def build_nearby_devices_query(max_hops):
    """Return a report on the devices within a few cables of one: paths in a UNION, inside three nested aggregates."""
    hop = "((<port>/<cableTo>)|^(<port>/<cableTo>))"
    routes = " UNION ".join(f"{{ ?start {'/'.join([hop] * n)} ?s . BIND({n} AS ?n) }}" for n in range(1, max_hops + 1))
    body = f"?start a <Device> . ?start <serial> 7 . ?s a <Device> . {routes} ?s <serial> ?id . FILTER(?id != 7)"
    body = f"{{ SELECT ?s (MIN(?n) AS ?hops) {{ {body} }} GROUP BY ?s }}"
    for name in ("tag", "address"):
        body = f"{{ SELECT ?s (GROUP_CONCAT(?{name}) AS ?all_{name}) {{ {body} ?s <{name}> ?{name} }} GROUP BY ?s }}"
    for name in ("fault", "repair"):
        events = f"{{ SELECT DISTINCT * {{ ?other <{name}> ?e . ?e <on> ?day . ?e <by>/<name> ?who . ?e a <Event> }} }}"
        body += f" OPTIONAL {{ {{ SELECT ?other (COUNT(*) AS ?{name}) {events} GROUP BY ?other }} ?other <twin> ?s }}"
    return f"{star(9)} {body}"


@pytest.mark.parametrize(
    "body",
    [
        build_nearby_devices_query(3),
        build_nearby_devices_query(6),
        " . ".join(f"?s (<p{number}>|^<q{number}>) ?o{number}" for number in range(30)),
        star(60),
        "?s a <C> . " + " ".join(f"OPTIONAL {{ ?s <p{number}> ?o{number} }}" for number in range(40)),
        "?s a <C> . "
        + " ".join(
            (f"OPTIONAL {{ ?s <p{number}> ?o{number} . ?o{number} <l> ?l{number} FILTER(lang(?l{number}) = 'en') }}")
            for number in range(25)
        ),
        "?zone a <Zone> ; <label> ?label . "
        + " ".join(
            f"OPTIONAL {{ ?zone <point> ?p{number} . ?p{number} a <K{number}> ; <ref>/<id> ?id{number} . }}"
            for number in range(30)
        ),
        " UNION ".join(f"{{ ?s <p{number}> ?o . ?o <q> ?x . ?x a <C{number}> }}" for number in range(100)),
        f"?s ?p ?o FILTER(?o IN ({', '.join(map(str, range(5000)))}))",
        f"?s ?p ?o FILTER(?o NOT IN ({', '.join(f'<http://example.org/a(b)-{number}>' for number in range(5000))}))",
        star(30)
        + (
            f" VALUES (?s ?value1) {{ {' '.join(f'(<http://example.org/{number}> UNDEF)' for number in range(5000))} }}"
        ),
        "{ SELECT ?s (COUNT(*) AS ?n) { { SELECT ?s { ?s ?p ?o } GROUP BY ?s } ?s <q> ?x } GROUP BY ?s } " + star(10),
        "?list <rest>*/<first> ?x . ?s (<a>|<b>)+ ?list . ?s ((<a>/<b>)*|<c>/<d>)? ?z",
        f"?s ?p ?o FILTER({' || '.join(f'CONTAINS(?o, {number})' for number in range(300))})",
    ],
    ids=lambda body: body[:30],
)
def test_realistic_large_queries_pass_the_complexity_check(body):
    check_query_limits(as_query(body), LIMITS)
    check_update_limits(as_update(body), LIMITS)


@pytest.mark.parametrize(
    "text",
    [
        lambda size: (
            "INSERT DATA { "
            + "".join(f"<http://example.org/s{number}> <p> '(v) {number}' . " for number in range(size))
            + " }"
        ),
        lambda size: "INSERT DATA {};" * 2 * size,
        lambda size: f"DELETE {{ {' . '.join(f'?s <p> {number}' for number in range(size))} }} WHERE {{ ?s ?p ?o }}",
        lambda size: (
            ("DELETE { ?s ?p ?o } INSERT { ?s ?p 1 } WHERE { ?s ?p ?o OPTIONAL { ?s <q> ?x } } ;\n") * (size // 10)
        ),
    ],
    ids=["data", "operations", "template", "modifications"],
)
@pytest.mark.slow
def test_large_but_simple_updates_pass_the_complexity_check(text):
    """Size alone is no reason to refuse an update. Quadratic work would hit the test timeout."""
    check_update_limits(text(50_000), LIMITS)


def sparql_texts_in(document):
    """Return the values of all `sparql` members in a JSON document."""
    if isinstance(document, dict):
        for name, value in document.items():
            if name == "sparql" and isinstance(value, str):
                yield value
            else:
                yield from sparql_texts_in(value)


@pytest.mark.needs_data("jsap")
def test_queries_and_updates_of_real_applications_pass_the_complexity_check():
    texts = [text for path in JSAP_DATA.rglob("*.jsap") for text in sparql_texts_in(json.loads(path.read_text()))]
    assert len(texts) > 150
    for text in texts:
        check_query_limits(text, LIMITS)
        check_update_limits(text, LIMITS)


@pytest.mark.slow
@pytest.mark.needs_data("w3c")
def test_w3c_queries_and_updates_pass_the_complexity_check():
    """This includes the syntax errors, which are the parser's concern."""
    checked_count = 0
    for path in W3C_DATA.rglob("*.r[qu]"):
        (check_query_limits if path.suffix == ".rq" else check_update_limits)(
            path.read_bytes().decode(errors="replace"), LIMITS
        )
        checked_count += 1
    assert checked_count > 900


@settings(max_examples=examples(100))
@given(queries, updates)
def test_random_texts_pass_the_fast_and_the_full_check(query, update):
    check_query_limits(query, LIMITS)
    check_update_limits(update, LIMITS)
    ComplexityMeter(LIMITS).measure_and_check_limits(query)
    ComplexityMeter(LIMITS).measure_and_check_limits(update)


@pytest.mark.quick_cases(21)
@pytest.mark.parametrize("family", [*GROUPS.values(), *TERMS.values(), *JOINS.values()], ids=[*GROUPS, *TERMS, *JOINS])
def test_fast_complexity_check_accepts_only_what_the_full_check_accepts(family):
    """The fast check tolerates a few more joins, because it only counts characters."""
    around = LimitsConfig(joins=LIMITS.joins + 16)
    for number in range(1, 20):
        text = as_query(family(number))
        try:
            check_query_limits(text, LIMITS)
        except QueryTooComplex:
            return
        ComplexityMeter(around).measure_and_check_limits(text)


@pytest.mark.parametrize("check", [check_query_limits, check_update_limits])
def test_prefix_declarations_do_not_count_as_operators(check):
    declarations = " ".join(f"PREFIX p{number}: <http://x/{number}>" for number in range(3000))
    check(f"{declarations} DELETE WHERE {{ ?s p1:p ?o }}", LIMITS)
    for before in ("", declarations, "PREFIX p1: <http://x/>"):
        refused_by(check, f"{before} DESCRIBE" + " <http://x/>" * (LIMITS.operators + 2) + " WHERE { ?s ?p ?o }")


# --- texts that differ in their constants only ------------------------------------------------------------------


def verdict(check, text, limits):
    try:
        check(text, limits)
    except QueryTooComplex as error:
        return str(error)
    return None


@settings(max_examples=examples(200), deadline=None)
@given(queries | updates, st.integers(1, 12))
def test_cached_result_for_a_shape_equals_the_result_for_the_text(text, most):
    limits = LimitsConfig(nesting=most, operators=most, joins=most)
    counted = verdict(lambda text, limits: ComplexityMeter(limits).measure_and_check_limits(text), text, limits)
    for other in (
        text,
        text.replace("'x'", "'(((' "),
        text.replace("'x'", '"} ; {"'),
        text.replace(" 1", " 27"),
    ):
        assert verdict(_check_complexity, other, limits) == counted, other


PROLOGUE = Prologue.get_cached(None, {"e": "urn:e#", "FILTER": "urn:('"})
NAMES = ["e:a", "e:", ":b", "e:a.b", "e:a-1", "e:%28", "e:a:b", "e:a\\(", "x:a", "FILTER:f", "<urn:a>", "1", "'('"]
FRAGMENTS = ["N N N .", "FILTER(N<N&&N>N)", "FILTER N(N)", "?s N/N* ( N N )", "OPTIONAL { N N N }", "VALUES ?v { N N }"]
FRAGMENTS += ["<<N N N>>", "'a'^^N", "BIND(N -N AS ?v)", "N", *"<>(){}.-_@?#'", "?v", "\n"]


@pytest.mark.parametrize("seed", range(3))
def test_cached_result_for_other_prefixed_names_equals_the_result_for_the_text(seed):
    rng = Random(seed)
    verdicts = set()
    for _ in range(150):
        limits = LimitsConfig(nesting=rng.randint(3, 5), operators=rng.randint(1, 8), joins=rng.randint(1, 8))
        body = "".join(rng.choice(FRAGMENTS) + rng.choice(["", " "]) for _ in range(rng.randint(1, 5)))
        for _ in range(4):
            named = re.sub(r"(?<![A-Z])N(?![A-Z])", lambda _: rng.choice(NAMES), body)
            text = f"PREFIX : <urn:> DELETE {{ }} WHERE {{ FILTER(1) {named} }}"
            counted = verdict(lambda text, limits: ComplexityMeter(limits).measure_and_check_limits(text), text, limits)
            assert verdict(lambda text, limits: check_update_limits(text, limits, PROLOGUE), text, limits) == counted
            verdicts.add(counted is None)
    assert verdicts == {False, True}


@pytest.mark.parametrize(
    "operation",
    [
        "PREFIX : <urn:> DELETE { :s# :p ?o } WHERE { :s# :p ?o FILTER(?o * 2 > #) }",
        "DELETE { rdf:s# rdf:p ?o } WHERE { rdf:s# rdf:p ?o FILTER(?o * 2 > #) }",
        f"PREFIX : <urn:{'long' * 500}> DELETE {{ :s :p ?o }} WHERE {{ :s :p ?o FILTER(?o * 2 > #) }}",
    ],
    ids=["declared", "configured", "too long in full"],
)
def test_updates_that_differ_only_in_names_and_numbers_are_measured_once(monkeypatch, operation):
    texts = []
    monkeypatch.setattr("triplewire.broker.sparql.guard.tokens", lambda text: texts.append(text) or tokens(text))
    planner = build_update_planners(SparqlConfig(), LIMITS)[-1]
    for number in range(5):
        planner.compute_delta(pyoxigraph.Store(), Update(operation.replace("#", str(number))))
    assert len(texts) <= 1


def test_deep_brackets_in_an_iri_lookalike_are_rejected_even_after_a_similar_query_passed():
    """Oxigraph reads `1<((2))&&3>0` as two comparisons, whose content differs between texts of one shape."""
    around = "SELECT * {{ ?s ?p ?o FILTER(1<{0}2{1}&&3>0) }}".format
    for _ in range(2):
        check_query_limits(around("((", "))"), LIMITS)
        refused_by(check_query_limits, around("(" * 300, ")" * 300))


def test_complexity_is_measured_once_for_queries_that_differ_only_in_constants(monkeypatch):
    text = "SELECT * {{ ?s ?p ?o FILTER(?o > {} && ?p != <http://x/{}>) }}".format
    check_query_limits(text(1, "once"), LIMITS)
    monkeypatch.setattr("triplewire.broker.sparql.guard.ComplexityMeter", None)
    check_query_limits(text(27, "more"), LIMITS)
