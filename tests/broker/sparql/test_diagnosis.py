"""Syntax errors point at the mistake, and say what to write instead."""

from __future__ import annotations

import pytest
from support.stores import embedded

from triplewire.broker.errors import SparqlSyntaxError
from triplewire.broker.model import Query, Update

# In each text, ¦ marks where the error must point.
QUERIES = [
    ("SELECT * { ?s ?p ?o FILTER(?o > 1 ¦AND ?o < 3) }", "use && instead of AND"),
    ("SELECT * { ?s ?p ?o FILTER(?o > 1 ¦or ?o < 3) }", "use || instead of or"),
    ("SELECT * { ?s ?p ?o FILTER(?o ¦== 1) }", "use = instead of =="),
    ("SELECT * { ?s ?p ?o FILTER(?o ¦<> 1) }", "use != instead of <>"),
    ("SELECT * { ?s ?p ?o FILTER(1 < ?o ¦< 3) }", "&&"),
    ("SELECT * WHERE { ?s ?p ?o ¦?s ?q ?z }", "a dot is missing between ?o and ?s"),
    ("SELECT * {\n  ?s ?p ?o\n  ¦?s ?q ?z\n}", "a dot is missing"),
    ("SELECT * { ?s ?p '''\x1b\n''' ¦?s ?q ?z }", "between '''\\x1b\\n''' and ?s"),
    ("SELECT * { ?s ?p ¦}", "expected an object"),
    ("SELECT * { ?s ?p ¦kitchen }", "kitchen is not an IRI"),
    ("SELECT * { ?s ¦temperature ?o }", "temperature is not an IRI"),
    ("SELECT * { ¦room ?p ?o }", "room is not an IRI"),
    ("SELECT * { ?s ?p ¦total }", "total is not an IRI"),
    ("SELECT * { ?s ?p ¦data }", "data is not an IRI"),
    ("SELECT * { ?s ?p ?o FILTER(?o = ¦day) }", "day is not an IRI"),
    ("SELECT * { ?s ?p ?o FILTER(¦LENGTH(?o) > 1) }", "LENGTH is not a SPARQL"),
    ("SELECT * { ?s ¦A ?o }", "lower case"),
    ("¦SELCT * { ?s ?p ?o }", "did you mean SELECT"),
    ("SELECT * { ?s ?p ?o ¦OPTINAL { ?s ?q ?x } }", "did you mean OPTIONAL"),
    ("select * { ?s ?p ?o ¦optinal { ?s ?q ?x } }", "did you mean OPTIONAL"),
    ("¦q.rq", "-f q.rq"),
    ("¦select-rooms.rq", "-f select-rooms.rq"),
    ("¦./queries/insert.sparql", "file name"),
    ("SELECT * ¦{ ?s ?p ?o", "} is missing"),
    ("SELECT * { ?s ?p ?o FILTER¦(?o > 1 }", ") is missing"),
    ("SELECT * { ?s ?p ?o } ¦}", "there is no {"),
    ("SELECT * { ?s ?p ¦'open }", "not closed"),
    ("SELECT * { ?s ?p ¦\u201cx\u201d }", "straight quotes"),
    ("¦\ufeffSELECT * {}", "byte order mark"),
    ("SELECT *¦\u00a0{}", "NO-BREAK SPACE"),
    ("SELECT * { ?s ¦ex:p ?o }", "PREFIX ex: <IRI>"),
    ("SELECT * { ?s ¦sosa:p ?o }", "PREFIX sosa: <http://www.w3.org/ns/sosa/>"),
    ("PREFIX : <urn:x:> SELECT * { ?s ?p ¦data:x }", "PREFIX data:"),
    ("SELECT * { ?s ¦http://example.org/p ?o }", "write <http://example.org/p>"),
    ("SELECT * { ?s ¦<http://example.org/a b> ?o }", "space"),
    ("SELECT * { ?s ¦<http://[x> ?o }", "IRI is not valid"),
    ("SELECT * { ?s ?p ¦'\\q' }", "string is not valid"),
    ("¦@prefix ex: <urn:x> . SELECT * {}", "PREFIX"),
    ("¦PREFIX ex <urn:x> SELECT * {}", "PREFIX name: <IRI>"),
    ("SELECT ?s¦, ?o { ?s ?p ?o }", "not commas"),
    ("SELECT ¦COUNT(*) { ?s ?p ?o }", "AS ?name"),
    ("SELECT ¦?s (COUNT(*) AS ?n) { ?s ?p ?o }", "GROUP BY"),
    ("SELECT ?s { ?s ?p ?o FILTER(¦COUNT(?o) > 1) }", "HAVING"),
    ("SELECT * { ?s ?p ?o BIND(¦1 AS ?o) }", "already bound"),
    ("SELECT * { ?s ?p ?o FILTER(¦STRLEN(?o, 1)) }", "takes 1 argument"),
    ("SELECT * { ?s ?p ?o } ORDER BY ?o ¦DESC", "DESC(?variable)"),
    ("SELECT * { ?s ?p ?o } LIMIT 1 ¦ORDER BY ?o", "order of clauses"),
    ("SELECT * { ?s ?p ?o ¦LIMIT 1 }", "after the closing }"),
    ("SELECT * { _:b ?p ?o OPTIONAL { ¦_:b ?q ?x } }", "_:b"),
    ("¦INSERT DATA { <urn:a> <urn:b> 1 }", "this is an update"),
    ("¦", "expected a query"),
]
UPDATES = [
    ("¦INSERT { <urn:a> <urn:b> 1 }", "add WHERE { … }, or write INSERT DATA"),
    ("CLEAR ALL ; ¦DELETE { <urn:a> <urn:b> 1 } ; CLEAR ALL", "or write DELETE DATA"),
    ("INSERT DATA { <urn:a> <urn:b> 1 . ¦kitchen <urn:b> 1 }", "kitchen is not an IRI"),
    ("INSERT DATA { <urn:a> <urn:b> 1 ¦<urn:c> <urn:b> 2 }", "a dot is missing"),
    ("INSERT DATA { <urn:a> <urn:b> ¦?x }", "cannot have variables"),
    ("INSERT DATA { ¦1 <urn:b> 1 }", "literal cannot be the subject"),
    ("INSERT DATA { <urn:a> <urn:b> ¦<http://[x> }", "IRI is not valid"),
    ("INSERT DATA { <urn:a> <urn:b> 1 } ¦INSERT DATA { <urn:a> <urn:b> 2 }", "; between operations"),
    ("DELETE DATA { ¦_:b <urn:b> 1 }", "blank node"),
    ("DELETE WHERE { ?s ?p ?o ¦FILTER(?o > 1) }", "only triples"),
    ("DELETE { ?s ?p ?o } WHERE { ?s ?p ?o FILTER(?o > 1 ¦AND ?o < 3) }", "use && instead of AND"),
    ("INSERT { ?s ?p ?o } WHERE { ?s ?p ?o BIND(¦1 AS ?o) }", "already bound"),
    ("¦update.ru", "-f update.ru"),
    ("¦insert.ru", "-f insert.ru"),
    ("¦load_rooms.ru", "-f load_rooms.ru"),
    ("¦SELECT * {}", "this is a query"),
]


@pytest.fixture(scope="module")
def store():
    store = embedded()
    yield store
    store.close()


@pytest.mark.parametrize(
    ("marked", "advice", "is_update"),
    [*((*case, False) for case in QUERIES), *((*case, True) for case in UPDATES)],
)
def test_syntax_error_reports_line_and_column_of_the_mistake_and_advice_to_fix_it(store, marked, advice, is_update):
    before, _, after = marked.partition("¦")
    with pytest.raises(SparqlSyntaxError) as caught:
        store.apply_update(Update(before + after)) if is_update else store.evaluate(Query(before + after))
    assert advice in caught.value.description
    assert (caught.value.line, caught.value.column) == (
        before.count("\n") + 1,
        len(before.rpartition("\n")[2]) + 1,
    )
