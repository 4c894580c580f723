"""Every gate rejects texts that would crash or hang Oxigraph, without affecting other clients.

Without the guards, each of these texts crashed Oxigraph 0.5 or occupied a thread for minutes.
"""

from __future__ import annotations

import json
import threading
from itertools import cycle

import pytest
from support.sparql import Sparql
from support.subscriber import Subscriber

DEEP, LONG = 5_000, 20_000


def nest(begin, middle, end, depth=DEEP):
    return begin * depth + middle + end * depth


# Group graph patterns.
PATTERNS = {
    "parentheses": f"FILTER({nest('(', '1', ')')})",
    "braces": nest("{", "?s ?p ?o", "}"),
    "optionals": nest("OPTIONAL { ?s ?p ?o ", "", "}"),
    "minuses": nest("MINUS { ?s ?p ?o ", "", "}"),
    "not exists": nest("FILTER NOT EXISTS { ?s ?p ?o ", "", "}"),
    "sub-selects": nest("{ SELECT * { ", "?s ?p ?o", "}}"),
    "graphs": nest("GRAPH ?g { ", "?s ?p ?o", "}"),
    "blank nodes": f"?s ?p {nest('[ <p> ', '1', ']')}",
    "collections": f"?s ?p {nest('(', '1', ')')}",
    "functions": f"FILTER({nest('STR(', '1', ')')})",
    "paths in brackets": f"?s {nest('(', '<p>', ')')} ?o",
    "quoted triples": f"?s ?p {nest('<<( ?s ?p ', '1', ' )>>')}",
    "ands": f"FILTER(1 {'&& 1 ' * LONG})",
    "ors": f"FILTER(1 {'|| 1 ' * LONG})",
    "nots": f"FILTER({'!' * LONG}1)",
    "signs": f"FILTER({'-' * LONG}?x)",
    "sums": f"FILTER(1 {'+ 1 ' * LONG})",
    "unions": "{} " + "UNION {} " * LONG,
    "binds": " ".join(f"BIND(1 AS ?b{number})" for number in range(DEEP)),
    "steps of a path": f"?s {'/'.join(['<p>'] * DEEP)} ?o",
    "branches of a path": f"?s {'|'.join(['<p>'] * LONG)} ?o",
    "inverses": f"?s {nest('^(', '<p>', ')')} ?o",
    "a star": " ".join(f"?s <p{number}> ?o{number} ." for number in range(320)),
    "a star by semicolons": "?s " + ";".join(f"<p{number}> ?o{number}" for number in range(320)),
    "a chain": " ".join(f"?x{number} <p> ?x{number + 1} ." for number in range(320)),
    "a long list": f"?s ?p ({'?x ' * 320})",
}
SENDERS = {
    "query": lambda sparql, text: sparql.query(f"ASK {{ {text} }}"),
    "select": lambda sparql, text: sparql.query(f"SELECT * WHERE {{ {text} }}"),
    "construct": lambda sparql, text: sparql.query(f"CONSTRUCT {{ <s> <p> 1 }} WHERE {{ {text} }}"),
    "update": lambda sparql, text: sparql.post_update(f"INSERT {{ <s> <p> 1 }} WHERE {{ {text} }}"),
    "second operation": lambda sparql, text: sparql.post_update(
        f"INSERT DATA {{ <s> <p> 1 }}; DELETE {{ ?s ?p ?o }} WHERE {{ {text} }}"
    ),
    "events": lambda sparql, text: sparql.http.post(
        "/subscribe", data={"query": f"ASK {{ {text} }}"}, headers={"Accept": "text/event-stream"}
    ),
}
DATA = {
    "blank nodes": f"<s> <p> {nest('[ <p> ', '1', ']')}",
    "collections": f"<s> <p> {nest('(', '1', ')')}",
    "quoted triples": f"<s> <p> {nest('<<( <s> <p> ', '1', ' )>>')}",
}


@pytest.fixture(scope="module", autouse=True)
def concurrent_client(broker):
    """Query continuously from a second client, and check after the tests that the broker did not crash."""
    stop, pid = threading.Event(), broker.process.pid

    def query_continuously():
        with Sparql(broker.http) as client:
            while not stop.wait(0.02):
                assert client.ask("ASK {}")

    query_thread = threading.Thread(target=query_continuously)
    query_thread.start()
    yield
    stop.set()
    query_thread.join()
    assert broker.alive
    assert broker.process.pid == pid
    assert "Traceback" not in broker.log


# The guard's own tests cover every pattern with every kind of request. Here each pattern is sent in one way.
@pytest.mark.slow
@pytest.mark.parametrize(("name", "sender"), list(zip(PATTERNS, cycle(SENDERS), strict=False)))
def test_too_deep_or_too_long_graph_pattern_is_rejected_with_the_name_of_the_limit(sparql, name, sender):
    response = SENDERS[sender](sparql, PATTERNS[name])

    assert response.status_code in {400, 413}
    assert response.json()["error"] in {"too_complex", "too_large"}
    assert "(limits." in response.json()["error_description"]
    assert not sparql.ask("ASK { ?s ?p ?o }")


@pytest.mark.parametrize("name", ["braces", "ands", "a star"])
def test_too_complex_subscription_query_is_rejected_and_the_websocket_stays_open(broker, name):
    with Subscriber(broker.ws) as client:
        received = client.exchange({"subscribe": {"sparql": f"SELECT * {{ {PATTERNS[name]} }}", "alias": "a"}})

        assert (received["error"], received["alias"]) == ("too_complex", "a")
        assert received["status_code"] == 400
        assert "(limits." in received["error_description"]
        assert client.subscribe("ASK {}")["sequence"] == 0


@pytest.mark.parametrize("form", ["INSERT DATA {{ {} }}", "INSERT {{ {} }} WHERE {{}}", "DELETE WHERE {{ {} }}"])
@pytest.mark.parametrize("name", DATA)
def test_deeply_nested_data_and_templates_are_rejected(sparql, name, form):
    response = sparql.post_update(form.format(DATA[name]))

    assert response.status_code == 400
    assert not sparql.ask("ASK { ?s ?p ?o }")


@pytest.mark.parametrize("pattern", ["FILTER:f(1<{}>0)", "?s ?p :a.b.FILTER(1<{}>0)", "?s ?p ?o; FILTER:f(1<{}%>0)"])
def test_name_that_oxigraph_would_split_hides_no_brackets(sparql, pattern):
    """The guard sees a name and a long IRI. In the original text, Oxigraph would see a filter with a comparison."""
    text = pattern.format(nest("(", "1", ")"))
    prologue = "PREFIX : <x:> PREFIX FILTER: <x:>"

    assert sparql.query(f"{prologue} ASK {{ {text} }}").status_code == 400
    assert sparql.post_update(f"{prologue} DELETE {{ ?s ?p ?o }} WHERE {{ {text} }}").status_code == 400


LAUGHS = "".join(f'<!ENTITY l{n} "{f"&l{n - 1};" * 10}">' for n in range(1, 12))
RDF = 'xmlns:rdf="http://www.w3.org/1999/02/22-rdf-syntax-ns#" xmlns:e="http://ex/"'
DOCUMENTS = {
    "text/turtle": f"<s> <p> {nest('<<( <s> <p> ', '1', ' )>>')} .",
    "application/ld+json": nest('{"http://ex/p":', "1", "}"),
    "application/ld+json; terms=1": json.dumps({"@context": {f"t{n}": f"t{n + 1}:x" for n in range(LONG)}}),
    "application/rdf+xml": f"<rdf:RDF {RDF}>{nest('<e:A><e:p>', '', '</e:p></e:A>')}</rdf:RDF>",
    "application/rdf+xml; laughs=1": (
        f'<!DOCTYPE x [<!ENTITY l0 "ha">{LAUGHS}]><rdf:RDF {RDF}><e:A><e:p>&l11;</e:p></e:A></rdf:RDF>'
    ),
}


@pytest.mark.parametrize("media_type", DOCUMENTS)
def test_deeply_nested_document_or_entity_bomb_is_rejected(sparql, media_type):
    headers = {"Content-Type": media_type}
    response = sparql.http.post("/rdf-graph-store?default", content=DOCUMENTS[media_type], headers=headers)

    assert response.status_code == 400, response.text
    assert not sparql.ask("ASK { ?s ?p ?o }")


@pytest.mark.slow
@pytest.mark.parametrize("text", [nest("[ <p> ", "1", "]"), nest("(", "1", ")")])
def test_deeply_nested_turtle_is_accepted(sparql, text):
    """The Turtle parser does not recurse for blank nodes and collections."""
    headers = {"Content-Type": "text/turtle"}
    url = "/rdf-graph-store?graph=http://ex/g"

    assert sparql.http.put(url, content=f"<s> <p> {text} .", headers=headers).status_code == 201
    assert int(sparql.rows("SELECT (COUNT(*) AS ?n) { GRAPH <http://ex/g> { ?s ?p ?o } }")[0]["n"]) > DEEP
    assert sparql.http.delete(url).status_code == 204


@pytest.mark.slow
def test_large_query_within_the_limits_succeeds(sparql):
    star = " ".join(f"OPTIONAL {{ ?s <p{number}> ?o{number} }}" for number in range(30))

    assert sparql.query(f"SELECT * {{ ?s a <T> {star} }}").status_code == 200
    assert sparql.query(f"ASK {{ FILTER({nest('(', '1', ')', 100)}) }}").status_code == 200
    assert sparql.query(f"ASK {{ FILTER(1 {'&& 1 ' * 500}) }}").status_code == 200
    assert sparql.query(f"ASK {{ VALUES ?x {{ {'1 ' * 20_000} }} }}").status_code == 200
