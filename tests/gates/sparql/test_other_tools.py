"""Requests as other tools send them, which the standard or Fuseki accepts."""

import json

import httpx
import pytest
from websockets.sync.client import connect

DATA = 'INSERT DATA { <urn:a> <urn:label> "A" . <urn:b> <urn:label> "B" GRAPH <urn:g> { <urn:c> <urn:label> "C" } }'
LABELS = "SELECT ?l { ?s <urn:label> ?l } ORDER BY ?l"


@pytest.fixture
def client(empty_broker):
    with httpx.Client(base_url=empty_broker.http) as client:
        client.post("/update", data={"update": DATA}).raise_for_status()
        yield client


@pytest.mark.parametrize(
    "template",
    [
        "SELECT ?s ?l {again} {{ ?s <urn:label> ?l }} ORDER BY ?l",
        "SELECT DISTINCT ?s {again} {again} (STR(?l) AS ?x) {{ ?s <urn:label> ?l }} ORDER BY DESC(?l) LIMIT 1",
        "SELECT ?s (COUNT(*) AS ?n) {again} {{ ?s ?p ?o }} GROUP BY ?s ORDER BY ?s",
        "SELECT * {{ {{ SELECT ?s {again} {{ ?s ?p ?o }} }} ?s <urn:label> ?l }} ORDER BY ?l",
    ],
)
@pytest.mark.parametrize("again", ["?s", "$s"])
def test_variable_that_is_selected_twice_is_one_column(client, empty_broker, template, again):
    query = template.format(again=again)
    expected = client.get("/query", params={"query": template.format(again="")}).json()
    assert expected["results"]["bindings"]
    assert client.get("/query", params={"query": query}).json() == expected
    with connect(empty_broker.ws) as socket:
        socket.send(json.dumps({"subscribe": {"sparql": query}}))
        results = json.loads(socket.recv(30))["notification"]["addedResults"]
        assert results["head"] == expected["head"]
        assert sorted(map(str, results["results"]["bindings"])) == sorted(map(str, expected["results"]["bindings"]))
        client.post("/update", data={"update": 'INSERT DATA { <urn:z> <urn:label> "Z" }'}).raise_for_status()
        (row,) = json.loads(socket.recv(30))["notification"]["addedResults"]["results"]["bindings"]
        assert row["s"]["value"] == "urn:z"


@pytest.mark.parametrize("columns", ["?x (1 AS ?x)", "(1 AS ?x) ?x", "(1 AS ?x) (2 AS ?x)"])
def test_computed_column_cannot_share_its_name(client, columns):
    response = client.get("/query", params={"query": f"SELECT {columns} {{}}"})
    assert response.status_code == 400
    assert "two columns named ?x" in response.text


@pytest.mark.parametrize(
    ("graphs", "labels"),
    [
        ({"default-graph-uri": ""}, ["A", "B"]),
        ({"default-graph-uri": "", "named-graph-uri": ""}, ["A", "B"]),
        ({"default-graph-uri": ["", "urn:g"]}, ["C"]),
    ],
)
def test_empty_graph_parameter_of_a_query_is_ignored(client, graphs, labels):
    parameters = {**graphs, "query": LABELS}
    for response in client.get("/sparql", params=parameters), client.post("/sparql", data=parameters):
        assert [row["l"]["value"] for row in response.json()["results"]["bindings"]] == labels


def test_empty_graph_parameter_of_an_update_is_ignored(client):
    update = "WITH <urn:g> INSERT { ?s <urn:seen> true } WHERE { ?s <urn:label> ?l }"
    client.post(
        "/sparql", data={"update": update, "using-graph-uri": "", "using-named-graph-uri": ""}
    ).raise_for_status()
    assert client.get("/query", params={"query": "ASK { GRAPH <urn:g> { <urn:c> <urn:seen> true } }"}).json()["boolean"]


@pytest.mark.parametrize("name", ["default-graph-uri", "named-graph-uri", "using-graph-uri", "using-named-graph-uri"])
def test_error_names_the_parameter_with_an_invalid_graph(client, name):
    text = {"update": "INSERT { ?s ?p 1 } WHERE { ?s ?p ?o }"} if name.startswith("using") else {"query": LABELS}
    response = client.post("/sparql", data={**text, name: "rooms"})
    assert response.status_code == 400
    assert f"{name}: 'rooms' is not an absolute IRI" in response.text


def test_error_of_a_subscription_names_the_member_with_an_invalid_graph(empty_broker):
    with connect(empty_broker.ws) as socket:
        socket.send(json.dumps({"subscribe": {"sparql": LABELS, "default-graph-uri": ["", "rooms"]}}))
        assert "default-graph-uri: 'rooms' is not an absolute IRI" in socket.recv(30)
