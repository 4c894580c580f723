"""Tests of the rule that a plain string is an IRI where a literal could never match."""

from __future__ import annotations

import itertools

import numpy as np
import pytest
import rdflib
from pyoxigraph import Literal, Store

from triplewire.clients import Iri, ProfileError, Text
from triplewire.jsap import UNDEF, ForcedBinding, bind
from triplewire.jsap.iri_positions import convert_strings_to_iris

PLAIN = ForcedBinding()
SUBJECT = "ASK { ?v :p ?o }"
IRI_PATTERNS = [
    *("?v :p ?o", "$v a :C", "?v ?p ?o", "?s :p 1 . ?v :p 2", "FILTER(true) ?v :p 1", "{} ?v :p 1", "?v :p (1 2)"),
    *("?s ?v ?o", "?s ?v 'a'", "?s ?v -1", "?s ?v +1", "?s ?v true", "?s ?v []", "?s ?v (1)", "?s :p 1 ; ?v 2"),
    *("?s :p [ ?v 1 ]", "?s :p ( [ ?v 1 ] )", "?s ?v ?o ; ^:p ?x", "?s :p '1'^^?v"),
    *("?s ?v+ ?o", "?s ?v/:p ?o", "?s :p/?v ?o", "?s ^?v ?o", "?s (?v|:p) ?o", "?s !(:p|?v) ?o"),
    *("?v :p* ?o", "?v (:p|:q)+ ?o", "?v !:p ?o", "?v :p/^:q ?o", "?s ^:p ?v", "?s :p/^:q+ ?v"),
    *("GRAPH ?v {}", "SERVICE SILENT ?v {}", "FILTER(1 < 2 && EXISTS { ?v :p 1 })", "{ SELECT ?o { ?v :p ?o } }"),
    *("<< ?v :p 1 >> :q 2", "?s :p <<( ?v :p 1 )>>", "?s :p 1 {| ?v 2 |}", "?s :p 1 ~ ?v"),
]
IRI_TEXTS = [
    *("SELECT * FROM ?v {}", "SELECT * FROM NAMED ?v {}", "DESCRIBE ?v", "DESCRIBE :a ?v ?s {}"),
    *("CONSTRUCT { ?v :p 1 } {}", "INSERT DATA { ?v :p 1 }", "WITH ?v DELETE { ?s :p 1 } WHERE {}"),
    *("INSERT {} USING ?v WHERE {}", "DROP GRAPH ?v", "COPY ?v TO DEFAULT", "MOVE DEFAULT TO ?v", "LOAD ?v"),
]
LITERAL_PATTERNS = [
    *("?s :p ?v", "?s :p ?v . ?a :p 1", "?s :p ?v, ?o", "?s :p ?v ; :q 1", "?s :p ?v FILTER(true)", "?s :p ?v {}"),
    *("?s :p [ :q ?v ]", "?s :p (?v ?o)", "(?v 1) :p 1", "?s :p* ?v", "?s ^:p/:q ?v", "?s :p|^:q ?v"),
    *("?v ^:p ?s", "?v (^:p)+ ?s", "?v !^:p ?s", "?v :p|^:q ?s", "?v :p/:q|^:r ?s"),
    *("FILTER(?v -1 = ?o / ?v || ?v)", "FILTER(?o IN (?v, 1))", "BIND(?v AS ?o)", "VALUES ?o { ?v 1 }"),
    *("{ SELECT ?v ?o {} ORDER BY ?v ?o LIMIT ?v }", "<< ?s :p ?v >> :q 1", "?s :p ?v {| :q 1 |}", "?s :p ?v ~ :r"),
]
LITERAL_TEXTS = ["SELECT ?v ?o {}", "DESCRIBE ?s { ?s :p ?v }", "INSERT DATA { :a :p ?v }", "?v", "} ) ?v"]


def convert(sparql, value, binding=PLAIN):
    return convert_strings_to_iris(sparql, {"v": binding}, {"v": value}, {"ex": "http://example.org/"})["v"]


def test_string_is_an_iri_or_an_error_where_no_literal_can_match():
    for sparql in [*IRI_TEXTS, *(f"ASK {{ {pattern} }}" for pattern in IRI_PATTERNS)]:
        assert repr(convert(sparql, "urn:a")) == "Iri('urn:a')", sparql
        with pytest.raises(ProfileError, match=r"\?v\b"):
            convert(sparql, "hall")


def test_string_stays_a_literal_elsewhere():
    for sparql in [*LITERAL_TEXTS, *(f"ASK {{ {pattern} }}" for pattern in LITERAL_PATTERNS)]:
        assert type(convert(sparql, "urn:a")) is str, sparql


def test_string_stays_a_literal_at_each_end_of_a_path_at_which_oxigraph_matches_that_literal():
    store = Store()
    store.update("INSERT DATA { <urn:s> <urn:p> <urn:s>, 'urn:a' ; <urn:q> <urn:s>, 'urn:a' }")
    steps = ["<urn:p>", "^<urn:p>", "^<urn:q>+", "!^<urn:p>", "(<urn:p>|^<urn:q>)", "^(^<urn:p>)"]
    for first, one, second, other, third in itertools.product(steps, "/|", steps, "/|", steps[:2]):
        path = first + one + second + other + third
        for sparql in (f"ASK {{ ?v {path} ?o }}", f"ASK {{ ?s {path} ?v }}"):
            if store.query(bind(sparql, {"v": PLAIN}, {"v": "urn:a"}, {})):
                assert type(convert(sparql, "urn:a")) is str, sparql


def test_variable_that_is_subject_and_object_takes_an_iri_or_else_a_literal():
    sparql = "INSERT { ?s :has ?v GRAPH :g { ?v :label ?label } } WHERE { ?s :label ?label }"
    assert list(map(type, convert(sparql, ["urn:a", "Trees"]))) == [Iri, str]


@pytest.mark.parametrize("rest", ["OPTIONAL { ?v :p ?o }", "FILTER NOT EXISTS { ?v :p ?o }", "{ ?v :p ?o } UNION {}"])
def test_string_stays_a_literal_if_the_pattern_can_match_without_it_as_a_subject(rest):
    for use in (
        "?s ?p ?v",
        "FILTER(?o = ?v)",
        "FILTER(?o IN (?v))",
        "VALUES ?o { ?v 1 }",
        "{ BIND(?v AS ?o) } UNION {}",
    ):
        for text in ("https://example.org/", "Hall"):
            assert type(convert(f"SELECT * {{ {use} {rest} }}", text)) is str, use
    assert type(convert(f"SELECT * {{ ?s ?p ?o {rest} }}", "https://example.org/")) is Iri


@pytest.mark.parametrize(
    "pattern",
    [
        "?v :p ?o FILTER(?o != ?v)",
        "{ SELECT ?o { ?v :p ?o } } FILTER(?o != ?v)",
        "{ ?v :p ?o } UNION { ?v :q ?o } UNION { ?v :r ?o } FILTER(?o != ?v)",
        "?s :p ?o OPTIONAL { ?v :p ?o FILTER(?s != ?v) }",
    ],
)
def test_expression_that_no_literal_can_reach_does_not_keep_a_string_from_becoming_an_iri(pattern):
    assert type(convert(f"SELECT * {{ {pattern} }}", "urn:a")) is Iri


@pytest.mark.parametrize(
    "text", ["", "hall", "/hall", "urn:a b", "urn:a> ?p ?o . <urn:b", "_:b", "UNDEF", "own:hall", "site:hall"]
)
def test_string_that_is_no_iri_is_refused(text):
    with pytest.raises(ProfileError) as raised:
        convert("SELECT ?v { ?v own:p ?o FILTER(?o != ?v) }", ["urn:a", text])
    assert raised.value.path == "v"


def test_spellings_of_an_iri():
    for value in ("http://example.org/a", "<http://example.org/a>", "ex:a", np.str_("ex:a")):
        assert repr(convert(SUBJECT, value)) == "Iri('http://example.org/a')"
    assert repr(convert(SUBJECT, {"mailto:a@example.org"})) == "{Iri('mailto:a@example.org')}"


def test_value_or_variable_with_a_type_keeps_that_type():
    for value in (Literal("urn:a"), rdflib.Literal("urn:a"), Text("urn:a", "en"), Iri("ex:a"), 1, UNDEF, None):
        assert convert(SUBJECT, value) is value
    for binding in (ForcedBinding("bnode"), ForcedBinding(datatype="xsd:anyURI"), ForcedBinding(language="en")):
        assert type(convert(SUBJECT, "urn:a", binding)) is str
