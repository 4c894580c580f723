"""The update operation over HTTP: SPARQL 1.1 Protocol, 2.2."""

from __future__ import annotations

import httpx
import pytest

UPDATE = "application/sparql-update"
COPY_UPDATE = "INSERT { <http://ex/copied> <http://ex/p> ?o } WHERE { <http://ex/s> <http://ex/p> ?o }"
COPIED_QUERY = "SELECT ?o WHERE { <http://ex/copied> <http://ex/p> ?o }"


@pytest.fixture(autouse=True)
def dataset(sparql):
    """Reset the dataset to one triple in the default graph and in each of two named graphs."""
    sparql.update("""DROP ALL; INSERT DATA {
      <http://ex/s> <http://ex/p> "default" .
      GRAPH <http://ex/a> { <http://ex/s> <http://ex/p> "a" }
      GRAPH <http://ex/b> { <http://ex/s> <http://ex/p> "b" }
    }""")


def build_senders(path):
    """Return a function of client, update and dataset parameters for each way to send an update."""
    return {
        "form": lambda client, text, graphs: client.post(path, data={"update": text, **graphs}),
        "form and URL": lambda client, text, graphs: client.post(path, data={"update": text}, params=graphs),
        "direct": lambda client, text, graphs: client.post(
            path, content=text, params=graphs, headers={"Content-Type": UPDATE}
        ),
    }


EVERY_PATH_AND_ENCODING = pytest.mark.parametrize(
    "send",
    [
        pytest.param(way, id=f"{path}-{name}")
        for path in ("/update", "/sparql", "/secure/update", "/secure/sparql")
        for name, way in build_senders(path).items()
    ],
)


def get_copied_values(sparql):
    return sorted(row["o"] for row in sparql.rows(COPIED_QUERY))


@EVERY_PATH_AND_ENCODING
def test_successful_update_gets_200_with_a_json_update_done_message(sparql, send):
    """204 would not do: SEPA's Java client needs a body, and sepy needs status 200."""
    response = send(sparql.http, 'INSERT DATA { <http://ex/copied> <http://ex/p> "+&=%ÄΩ" }', {})

    assert response.status_code == 200
    assert response.headers["content-type"] == "application/json; charset=utf-8"
    assert response.json() == {"response": {"body": "Update done, 0 notifications", "isJson": False}}
    assert get_copied_values(sparql) == ["+&=%ÄΩ"]


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_update_with_a_byte_order_mark_is_accepted(sparql, encoding):
    """Notepad and PowerShell save files this way."""
    text = 'INSERT DATA { <http://ex/copied> <http://ex/p> "ÄΩ" }\r\n'
    response = sparql.http.post("/update", content=text.encode(encoding), headers={"Content-Type": UPDATE})
    assert response.status_code == 200, response.text
    assert get_copied_values(sparql) == ["ÄΩ"]


@EVERY_PATH_AND_ENCODING
def test_using_graph_uri_sets_the_default_graph_of_where(sparql, send):
    assert send(sparql.http, COPY_UPDATE, {"using-graph-uri": ["http://ex/a", "http://ex/b"]}).status_code == 200
    assert get_copied_values(sparql) == ["a", "b"]
    assert send(sparql.http, COPY_UPDATE, {}).status_code == 200
    assert get_copied_values(sparql) == ["a", "b", "default"]


@EVERY_PATH_AND_ENCODING
def test_using_named_graph_uri_sets_the_named_graphs_of_where(sparql, send):
    text = "INSERT { <http://ex/copied> <http://ex/p> ?g } WHERE { GRAPH ?g { ?s ?p ?o } }"

    assert send(sparql.http, text, {"using-named-graph-uri": "http://ex/b"}).status_code == 200
    assert get_copied_values(sparql) == ["http://ex/b"]


@EVERY_PATH_AND_ENCODING
@pytest.mark.parametrize(
    "text",
    [
        "INSERT { ?s ?p ?o } USING <http://ex/a> WHERE { ?s ?p ?o }",
        "DELETE { ?s ?p ?o } USING NAMED <http://ex/a> WHERE { ?s ?p ?o }",
        "WITH <http://ex/a> DELETE { ?s ?p ?o } WHERE { ?s ?p ?o }",
    ],
)
@pytest.mark.parametrize("parameter", ["using-graph-uri", "using-named-graph-uri"])
def test_dataset_parameters_together_with_using_or_with_are_rejected(sparql, send, text, parameter):
    """SPARQL 1.1 Protocol, 2.2.3."""
    response = send(sparql.http, text, {parameter: "http://ex/b"})

    assert response.status_code == 400
    assert "one place" in response.json()["error_description"]
    assert sparql.rows("SELECT (COUNT(*) AS ?n) { GRAPH ?g { ?s ?p ?o } }") == [{"n": "2"}]


@EVERY_PATH_AND_ENCODING
def test_delete_where_matches_in_using_graph_uri_and_deletes_from_the_default_graph(sparql, send):
    sparql.update('INSERT DATA { <http://ex/s> <http://ex/p> "a" }')
    response = send(sparql.http, "DELETE WHERE { ?s ?p ?o }", {"using-graph-uri": "http://ex/a"})

    assert response.status_code == 200
    assert sparql.rows("SELECT ?o { ?s ?p ?o }") == [{"o": "default"}]


@pytest.mark.parametrize(
    "media_type",
    [
        "application/sparql-update; charset=UTF-8",
        'Application/SPARQL-Update;charset="utf-8"',
        "application/sparql-update;foo=bar",
    ],
)
@pytest.mark.parametrize("path", ["/update", "/sparql"])
def test_media_type_parameters_and_case_are_ignored(sparql, path, media_type):
    text = 'INSERT DATA { <http://ex/copied> <http://ex/p> "é" }'
    response = sparql.http.post(path, content=text.encode(), headers={"Content-Type": media_type})

    assert response.status_code == 200
    assert get_copied_values(sparql) == ["é"]


@pytest.mark.parametrize("accept", ["application/json", "application/sparql-results+json", "text/html", "text/csv"])
def test_update_response_is_json_for_any_accept_header(sparql, accept):
    """Clients send the Accept header of their queries with updates too."""
    response = sparql.http.post("/update", content="INSERT DATA {}", headers={"Content-Type": UPDATE, "Accept": accept})

    assert response.status_code == 200
    assert response.json()["response"]["isJson"] is False


@pytest.mark.parametrize("method", ["GET", "HEAD", "PUT", "DELETE"])
def test_method_other_than_post_gets_405_and_changes_nothing(sparql, method):
    response = sparql.http.request(method, "/update", params={"update": "DROP ALL"})

    assert response.status_code == 405
    assert response.headers["allow"] == "POST, OPTIONS"
    assert sparql.ask("ASK { ?s ?p ?o }")


def test_update_without_operations_succeeds(sparql):
    assert sparql.post_update("").status_code == 200
    assert sparql.post_update("PREFIX ex: <http://ex/>").status_code == 200


def test_relative_iris_in_updates_resolve_against_the_same_base_as_in_queries(sparql):
    sparql.update("INSERT DATA { <hello> <from> 'js' }")

    assert sparql.ask("ASK { <hello> <from> 'js' }")
    assert sparql.ask("ASK { <http://localhost/hello> <http://localhost/from> 'js' }")


@pytest.mark.parametrize(
    "request_options",
    [{"params": {"quads": "true"}}, {"headers": {"Prefer": "return=representation"}}],
    ids=["url", "header"],
)
def test_response_lists_the_changed_quads_on_request(broker, request_options):
    url = f"{broker.http}/update"
    httpx.post(url, data={"update": "DROP ALL ; INSERT DATA { <urn:a> <urn:p> 1 }"}, timeout=30)
    text = "DELETE DATA { <urn:a> <urn:p> 1, 5 } ; INSERT DATA { GRAPH <urn:g> { <urn:a> <urn:p> 2 } }"
    headers = {"Content-Type": "application/sparql-update", **request_options.get("headers", {})}
    result = httpx.post(url, content=text, params=request_options.get("params"), headers=headers, timeout=30).json()
    (added,), (removed,) = result["quads"]["added"], result["quads"]["removed"]
    assert added["graph"] == {"type": "uri", "value": "urn:g"}
    assert added["object"]["value"] == "2"
    assert removed["graph"] == {"type": "uri", "value": "urn:x-arq:DefaultGraphNode"}
    assert removed["subject"] == {"type": "uri", "value": "urn:a"}
    assert result["response"]["isJson"] is False


def test_quads_count_parameter_returns_only_the_numbers_of_added_and_removed_quads(broker):
    update = "DELETE { ?s ?p ?o } INSERT { <http://ex/n> <http://ex/p> 1 , 2 } WHERE { ?s ?p ?o }"
    params = {"quads": "count"}
    counts = [
        httpx.post(f"{broker.http}/update", params=params, data={"update": update}, timeout=30).json()["quads"]
        for _ in range(2)
    ]
    assert counts == [{"added": 2, "removed": 1}, {"added": 0, "removed": 0}]


def test_update_response_does_not_list_changed_quads_by_default(broker):
    result = httpx.post(
        f"{broker.http}/update", data={"update": "INSERT DATA { <urn:a> <urn:p> 3 }"}, timeout=30
    ).json()
    assert "quads" not in result


def test_update_with_a_trailing_values_block_inserts_each_row_except_those_with_undef(sparql):
    """SEPA's Java client puts VALUES before the last brace, with UNDEF for missing values."""
    sparql.update(
        "INSERT { ?s <http://ex/is> ?o } WHERE { ?any <http://ex/p> 'default'  "
        "VALUES (?s ?o) {(<http://ex/s> 'one') (<http://ex/t> 'two') (<http://ex/u> UNDEF)}}"
    )
    rows = sparql.rows("SELECT ?s ?o { ?s <http://ex/is> ?o } ORDER BY ?s")
    assert rows == [{"s": "http://ex/s", "o": "one"}, {"s": "http://ex/t", "o": "two"}]
