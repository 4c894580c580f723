"""The query operation over HTTP: SPARQL 1.1 Protocol, 2.1."""

from __future__ import annotations

import pytest
from support.raw import RawHttpConnection
from support.running import RunningBroker

XSD = "http://www.w3.org/2001/XMLSchema#"
FORM, QUERY = "application/x-www-form-urlencoded", "application/sparql-query"
FROM_QUERY = "SELECT ?o FROM <http://ex/a> WHERE { ?s ?p ?o }"
FROM_NAMED_QUERY = "SELECT ?g FROM NAMED <http://ex/a> WHERE { GRAPH ?g { ?s ?p ?o } }"


@pytest.fixture(scope="module", autouse=True)
def dataset(sparql):
    """Insert one triple into the default graph and into each of two named graphs."""
    sparql.update("""INSERT DATA {
      <http://ex/s> <http://ex/p> "default" .
      GRAPH <http://ex/a> { <http://ex/s> <http://ex/p> "a" }
      GRAPH <http://ex/b> { <http://ex/s> <http://ex/p> "b" }
    }""")


def build_senders(path):
    """Return a function of client, query and dataset parameters for each of the three ways to send a query."""
    return {
        "get": lambda client, text, graphs: client.get(path, params={"query": text, **graphs}),
        "form": lambda client, text, graphs: client.post(path, data={"query": text, **graphs}),
        "direct": lambda client, text, graphs: client.post(
            path, content=text, params=graphs, headers={"Content-Type": QUERY}
        ),
    }


EVERY_PATH_AND_ENCODING = pytest.mark.parametrize(
    "ask",
    [
        pytest.param(way, id=f"{path}-{name}")
        for path in ("/query", "/sparql", "/secure/query")
        for name, way in build_senders(path).items()
    ],
)


def get_values(response):
    """Return the sorted values in the results of a SELECT with one column."""
    assert response.status_code == 200, response.text
    return sorted(term["value"] for row in response.json()["results"]["bindings"] for term in row.values())


@EVERY_PATH_AND_ENCODING
def test_get_form_and_direct_post_return_json_results(sparql, ask):
    response = ask(sparql.http, 'SELECT ?o WHERE { ?s ?p ?o FILTER(?o != "+&=%ÄΩ") }', {})

    assert get_values(response) == ["default"]
    assert response.headers["content-type"] == "application/sparql-results+json"
    assert response.json()["head"] == {"vars": ["o"]}


@EVERY_PATH_AND_ENCODING
@pytest.mark.parametrize("text", ["SELECT ?o WHERE { ?s ?p ?o }", FROM_QUERY])
def test_default_graph_uri_overrides_from(sparql, ask, text):
    assert get_values(ask(sparql.http, text, {"default-graph-uri": "http://ex/b"})) == ["b"]
    assert get_values(ask(sparql.http, text, {"default-graph-uri": ["http://ex/a", "http://ex/b"]})) == [
        "a",
        "b",
    ]


@EVERY_PATH_AND_ENCODING
@pytest.mark.parametrize("text", ["SELECT ?g WHERE { GRAPH ?g { ?s ?p ?o } }", FROM_NAMED_QUERY])
def test_named_graph_uri_overrides_from_named(sparql, ask, text):
    assert get_values(ask(sparql.http, text, {"named-graph-uri": "http://ex/b"})) == ["http://ex/b"]
    assert get_values(ask(sparql.http, text, {"default-graph-uri": "http://ex/b"})) == []


@EVERY_PATH_AND_ENCODING
def test_from_clause_sets_the_dataset_if_the_request_has_no_graph_parameters(sparql, ask):
    assert get_values(ask(sparql.http, FROM_QUERY, {})) == ["a"]
    assert get_values(ask(sparql.http, "SELECT ?g FROM <http://ex/a> { GRAPH ?g { ?s ?p ?o } }", {})) == []


def test_form_value_is_percent_decoded_exactly_once(sparql):
    literal = "100%25 &query=x&update=y;+ü"
    response = sparql.http.post(
        "/sparql", data={"default-graph-uri": "http://ex/a", "query": f'SELECT ("{literal}" AS ?o) {{}}'}
    )

    assert get_values(response) == [literal]


@pytest.mark.parametrize(
    "media_type",
    [
        "application/sparql-query; charset=UTF-8",
        'Application/SPARQL-Query;charset="utf-8"',
        "application/sparql-query ; foo=bar ; Charset=utf-8",
        "APPLICATION/SPARQL-QUERY",
    ],
)
@pytest.mark.parametrize("path", ["/query", "/sparql"])
def test_media_type_parameters_and_case_are_ignored(sparql, path, media_type):
    response = sparql.http.post(path, content="SELECT ('é' AS ?o) {}".encode(), headers={"Content-Type": media_type})

    assert get_values(response) == ["é"]


@pytest.mark.parametrize("media_type", [f"{FORM}; charset=UTF-8", "Application/X-WWW-Form-URLencoded"])
@pytest.mark.parametrize("path", ["/query", "/sparql"])
def test_form_media_type_parameters_and_case_are_ignored(sparql, path, media_type):
    response = sparql.http.post(
        path, content=b"query=SELECT+('%C3%A9'+AS+%3Fo)+%7B%7D", headers={"Content-Type": media_type}
    )

    assert get_values(response) == ["é"]


def test_ask_result_json_has_a_boolean_and_an_empty_head_member(sparql):
    """Some clients require the `head` member."""
    assert sparql.query("ASK { ?s ?p 'default' }").json() == {"head": {}, "boolean": True}
    assert sparql.query("ASK { ?s ?p 'other' }").json() == {"head": {}, "boolean": False}


def test_select_star_orders_columns_by_first_appearance(sparql):
    """Oxigraph sorts them, but SEPA's users and the W3C tests expect the order of the text."""
    assert sparql.query("SELECT * { ?z ?p ?a }").json()["head"]["vars"] == ["z", "p", "a"]


def test_relative_iris_and_common_prefixes_need_no_declaration(sparql):
    """SEPA's clients write <hello> and xsd:string without BASE or PREFIX."""
    assert sparql.rows("SELECT (<hello> AS ?x) (xsd:string AS ?y) {}") == [
        {"x": "http://localhost/hello", "y": f"{XSD}string"}
    ]


def test_head_has_the_headers_of_get_and_no_body(sparql):
    params = {"query": "SELECT ?o WHERE { ?s ?p ?o }"}
    head, get_response = sparql.http.head("/query", params=params), sparql.http.get("/query", params=params)

    assert head.status_code == 200
    assert head.content == b""
    assert head.headers["content-length"] == str(len(get_response.content))
    assert head.headers["content-type"] == get_response.headers["content-type"]


def test_head_request_with_an_invalid_query_gets_400_without_a_body(sparql):
    response = sparql.http.head("/query", params={"query": "SELECT"})

    assert (response.status_code, response.content) == (400, b"")


@pytest.mark.parametrize("method", ["PUT", "PATCH", "DELETE"])
def test_unsupported_method_gets_405_with_an_allow_header(sparql, method):
    response = sparql.http.request(method, "/query", params={"query": "ASK {}"})

    assert response.status_code == 405
    assert response.headers["allow"] == "GET, HEAD, POST, OPTIONS"
    assert response.json()["error"] == "method_not_allowed"


def test_syntax_error_reports_line_column_and_cause(sparql):
    response = sparql.query("SELECT ?x WHERE {\n  ?x nope:p ?z }")

    assert response.status_code == 400
    assert response.headers["content-type"] == "application/json; charset=utf-8"
    assert response.json()["error"] == "parsing failed"
    assert response.json()["status_code"] == 400
    assert "line 2, column 6," in response.json()["error_description"]
    assert "nope: is not declared" in response.json()["error_description"]


@pytest.mark.slow
def test_body_longer_than_any_allowed_query_gets_413_without_being_read():
    broker = RunningBroker.start("--set", "limits.query_chars=1000")
    try:
        for media in ("application/sparql-query", "application/x-www-form-urlencoded"):
            head = f"POST /query HTTP/1.1\r\nHost: x\r\nContent-Type: {media}\r\nContent-Length: 1000000\r\n\r\n"
            with RawHttpConnection(broker.http) as raw:
                raw.send(head)
                status, _, body = raw.response("POST")
                assert status == 413
                assert b"limits.query_chars" in body
    finally:
        broker.stop()
