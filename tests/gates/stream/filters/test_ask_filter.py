"""Tests for the `ask=` filter: its results, the queries that it rejects, and its cost limit."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st
from support.stepped import item

from triplewire.broker.config import LimitsConfig
from triplewire.broker.errors import RequestError
from triplewire.gates.stream.filters.ask_filter import MAX_EVALUATION_STEPS, parse_ask_filter
from triplewire.gates.stream.filters.parsed_event import ParsedEvent

LIMITS = LimitsConfig()
READING = b"""
@prefix sosa: <http://www.w3.org/ns/sosa/> .
<urn:o1> a sosa:Observation ; sosa:madeBySensor <urn:s1> ; sosa:hasSimpleResult 21.5 .
"""


@pytest.mark.parametrize(
    ("text", "passes"),
    [
        ("ASK { ?o <http://www.w3.org/ns/sosa/madeBySensor> <urn:s1> }", True),
        ("ASK WHERE { ?o <http://www.w3.org/ns/sosa/madeBySensor> <urn:s2> }", False),
        (
            "PREFIX sosa: <http://www.w3.org/ns/sosa/> ASK { ?o a sosa:Observation ; sosa:hasSimpleResult ?v . "
            "FILTER(?v > 20 && ?v < 22) }",
            True,
        ),
        ("PREFIX s: <http://www.w3.org/ns/sosa/> ASK { ?o s:hasSimpleResult ?v FILTER(?v > 30) }", False),
        ("ASK { ?o ?p ?v FILTER(REGEX(STR(?v), 's[0-9]$')) }", True),
        ("ASK { { ?o ?p <urn:no> } UNION { ?o ?p <urn:s1> } }", True),
        ("ASK { ?o ?p <urn:s1> FILTER NOT EXISTS { ?o a ?type } }", False),
        ("ASK { ?o ?p <urn:s1> OPTIONAL { ?o <urn:none> ?n } }", True),
        ("ASK { ?o a/^a ?o }", True),
        ("ASK { ?o <http://www.w3.org/ns/sosa/madeBySensor>+ <urn:s1> }", True),
        ("ASK { ?o ?p ?v FILTER(?v / 3 * 1.8 > 12) }", True),
        ("ASK { }", True),
    ],
)
def test_event_passes_the_filter_only_if_the_ask_query_is_true_for_its_rdf_body(text, passes):
    assert parse_ask_filter(text, LIMITS).accepts_event(ParsedEvent(item("e", READING))) is passes


def test_event_without_rdf_fails_ask_filter():
    assert not parse_ask_filter("ASK { }", LIMITS).accepts_event(ParsedEvent(item("e", b"", syntax="text/plain")))


@pytest.mark.parametrize(
    "text",
    [
        "",
        "ASK {",
        "SELECT * { ?s ?p ?o }",
        "CONSTRUCT { ?s ?p ?o } WHERE { ?s ?p ?o }",
        "DELETE WHERE { ?s ?p ?o }",
        "ASK { SERVICE <http://localhost/> { ?s ?p ?o } }",
        "ASK { GRAPH ?g { ?s ?p ?o } }",
        "ASK FROM <http://localhost/> { ?s ?p ?o }",
        "ASK { BIND(CONCAT('a', 'a') AS ?a) BIND(CONCAT(?a, ?a) AS ?b) }",
        "ASK { VALUES ?x { 1 2 3 } }",
        "ASK { { SELECT ?s { ?s ?p ?o } } }",
        "ASK { ?s ?p ?o FILTER(REPLACE(STR(?o), '.', '$0$0') = '') }",
        "ASK { ?s ?p ?o FILTER(ENCODE_FOR_URI(STR(?o)) = '') }",
        "ASK { ?s ?p ?o FILTER(<urn:f>(?o)) }",
        "ASK { ?s ?p ?o FILTER(RAND() < 0.5) }",
        "ASK { ?s (<urn:p>|<urn:q>)* ?o }",
        "ASK { ?s (<urn:p>|<urn:q>)/(<urn:p>|<urn:q>) ?o }",
        "ASK { << ?s ?p ?o >> ?q ?v }",
        "ASK { ?s ?p ?o } GROUP BY ?s",
        "ASK { " + "{" * 300 + "}" * 300 + " }",
        "ASK { " + " . ".join(f"?a{n} ?b{n} ?c{n}" for n in range(200)) + " }",
    ],
)
def test_invalid_or_unbounded_query_is_rejected(text):
    with pytest.raises(RequestError):
        parse_ask_filter(text, LIMITS)


@pytest.mark.parametrize(
    ("text", "least"),
    [
        ("ASK { ?s ?p (1 2 3) }", 7),
        ("ASK { ?s a (1 2 3) }", 7),
        ("ASK { ?s ?p ?o }", 1),
        ("ASK { ?s ?p ?o . }", 1),
        ("ASK { ?s ?p ?o . ?o ?q ?r }", 2),
        ("ASK { ?s ?p ?o ; ?q ?r , ?t }", 3),
        ("ASK { ?s ?p ?o FILTER(?o > 1) ?o ?q ?r }", 2),
        ("ASK { ?s ?p ?o OPTIONAL { ?s ?q ?r } ?o ?t ?u }", 3),
        ("ASK { [ <urn:p> ?o ; <urn:q> ?r ] }", 2),
        ("ASK { ?s ?p [ <urn:q> ?r ] }", 2),
        ("ASK { ?s <urn:p>/<urn:q>/<urn:r> ?o }", 3),
        ("ASK { ?s <urn:p>* ?o }", 2),
        ("ASK { ?s ?p ?o FILTER(IF(?o > 1, true, false)) }", 1),
        ("ASK { FILTER EXISTS { ?s ?p ?o . ?o ?q ?r } }", 2),
        ("ASK { FILTER(EXISTS { ?s ?p ?o } && EXISTS { ?o ?q ?r }) }", 2),
        ("ASK { 1 ?p ?o . true ?q ?r }", 2),
    ],
)
def test_estimated_number_of_triple_patterns_in_a_query_is_exact_or_one_too_high(text, least):
    counted = parse_ask_filter(text, LIMITS).triple_pattern_count
    assert least <= counted <= least + 1


def test_event_passes_if_evaluating_the_ask_query_on_it_would_cost_too_much():
    product = "ASK { " + " . ".join(f"?a{n} ?b{n} ?c{n}" for n in range(6)) + " FILTER(?c0 = ?c5 && ?c1 = 7) }"
    body = b"".join(b"<urn:s%d> <urn:p> %d .\n" % (n, n) for n in range(100))
    ask_filter = parse_ask_filter(product, LIMITS)
    assert ask_filter.accepts_event(ParsedEvent(item("e", body)))
    needs_other_term = parse_ask_filter(product.replace("?b0", "<urn:q>"), LIMITS)
    assert not needs_other_term.accepts_event(ParsedEvent(item("e", body)))
    assert 100**ask_filter.triple_pattern_count > MAX_EVALUATION_STEPS
    # A query with one pattern is still evaluated for the same event.
    assert not parse_ask_filter("ASK { ?s ?p 700 }", LIMITS).accepts_event(ParsedEvent(item("e", body)))


@pytest.mark.parametrize(("limit", "passes"), [(4, True), (5, False)])
def test_query_with_many_patterns_is_evaluated_if_its_predicates_are_rare_in_the_event(limit, passes):
    patterns = " . ".join(f"?s :p{n} ?v{n}" for n in range(6))
    ask_filter = parse_ask_filter(f"PREFIX : <urn:> ASK {{ {patterns} FILTER(?v5 > {limit}) }}", LIMITS)
    body = b"".join(b"<urn:s> <urn:p%d> %d .\n" % (n, n) for n in range(100))
    assert ask_filter.accepts_event(ParsedEvent(item("e", body))) == passes


def test_ask_filter_with_an_oversized_regular_expression_is_refused():
    with pytest.raises(RequestError):
        parse_ask_filter("ASK { ?s ?p ?o FILTER(REGEX(STR(?o), '(((a{100}){100}){100}){100}')) }", LIMITS)


@pytest.mark.parametrize(("pattern", "passes"), [(r"^\\w{1,20}$", True), ("^[a-z-[aeiou]]+$", False)])
def test_ask_filter_reads_patterns_as_a_query_does(pattern, passes):
    ask_filter = parse_ask_filter(f"ASK {{ ?s ?p ?o FILTER REGEX(?o, '{pattern}') }}", LIMITS)
    assert ask_filter.accepts_event(ParsedEvent(item("e", b'<urn:s> <urn:p> "abe" .'))) == passes


TERMS = st.sampled_from(["?x", "<urn:a>", "ex:b", '"text"', "7", "true", "[ ex:p ?z ]"])
VERBS = st.sampled_from(["?p", "<urn:p>", "ex:p", "a", "ex:p/ex:q", "^ex:p", "ex:p+", "!ex:p"])
SUBJECTS = TERMS.filter(lambda term: term[0] not in '"7t')


@st.composite
def groups(draw, depth=2):
    """Draw the text of a group pattern and the number of its triple patterns."""
    parts, count = [], 0
    for _ in range(draw(st.integers(0, 3))):
        kind = draw(st.sampled_from(["triples", "triples", "filter", "optional", "union", "exists"]))
        if kind == "triples":
            lists = draw(st.lists(st.lists(TERMS, min_size=1, max_size=2), min_size=1, max_size=2))
            text = " ; ".join(f"{draw(VERBS)} {' , '.join(objects)}" for objects in lists)
            subject = draw(SUBJECTS)
            parts.append(f"{subject} {text} .")
            count += sum(map(len, lists)) + parts[-1].count("[")
        elif kind == "filter":
            parts.append(
                draw(st.sampled_from(["FILTER(?x > 1)", "FILTER(?x IN (1, 2))", "FILTER(STRLEN(STR(?x)) = 2)"]))
            )
        elif depth:
            inside, more = draw(groups(depth - 1))
            count += more
            parts.append(
                {
                    "optional": f"OPTIONAL {inside}",
                    "union": f"{{ }} UNION {inside}",
                    "exists": f"FILTER NOT EXISTS {inside}",
                }[kind]
            )
    text = " ".join(parts)
    if draw(st.booleans()):  # the last dot may be left out
        text = text.removesuffix(".")
    return f"{{ {text} }}", count


@given(groups())
def test_pattern_count_never_underestimates(group):
    text, count = group
    assert parse_ask_filter(f"PREFIX ex: <urn:> ASK {text}", LIMITS).triple_pattern_count >= max(count, 1)


@given(st.text(max_size=80) | st.text("ASK{}()[]<>?spo.;,*+/|^'\"\\#@:_ 1", max_size=60).map("ASK {".__add__))
def test_arbitrary_text_gives_filter_or_request_error(text):
    try:
        ask_filter = parse_ask_filter(text, LIMITS)
    except RequestError:
        return
    assert ask_filter.accepts_event(ParsedEvent(item("e", READING))) in {True, False}
