"""The queries that /explain/patterns and /explain/removals derive, compared with what the original text does."""

from __future__ import annotations

import pytest
from support.sparql import Sparql

from triplewire.broker.config import Config, InferenceConfig, SparqlConfig
from triplewire.broker.model import Update
from triplewire.broker.rights import Rights
from triplewire.broker.server.explain.text_explainer import MAX_TEXT_CHARS, explain_removals
from triplewire.broker.update.preview import Caveat

DATA = """DROP ALL ; INSERT DATA { <a> <p> 1, 2.5, "x"@en ; <q> <b>, [ <p> 7 ] ; <r> <<( <a> <p> 1 )>> . <b> <p> 1 .
    GRAPH <g> { <a> <p> 1, 3 ; <q> <b> } GRAPH <h> { <a> <p> 3, 4 . <b> <p> 1 } }"""
ALL_QUADS = """SELECT * { { ?subject ?predicate ?object BIND("" AS ?graph) }
    UNION { GRAPH ?graph { ?subject ?predicate ?object } } }"""


@pytest.fixture(scope="module")
def client(broker):
    with Sparql(broker.http) as connected:
        yield connected


def read_rows(client, query):
    return {str(sorted(row.items())) for row in client.rows(query)}


def check_preview(client, update, **parameters):
    """Assert that a preview changes nothing, and finds exactly the quads that the update then removes."""
    client.update(DATA)
    before = read_rows(client, ALL_QUADS)
    preview = client.http.post("/explain/removals", data={"update": update, **parameters}).json()
    quads = read_rows(client, preview["quads_query"])
    count = sum(int(row["count"]) for row in client.rows(preview["count_query"]))
    assert read_rows(client, ALL_QUADS) == before
    response = client.http.post("/update?quads=count", data={"update": update, **parameters}).json()
    assert quads == before - read_rows(client, ALL_QUADS)
    assert count == response["quads"]["removed"]
    assert not preview["caveats"]


@pytest.mark.slow
@pytest.mark.parametrize(
    "update",
    [
        "DELETE WHERE { ?s ?p ?o }",
        "DELETE WHERE { ?s <p> ?o . GRAPH ?g { ?s <p> ?other } }",
        "DELETE DATA { <a> <p> 1, 01, 2.50, 9, 'x'@en GRAPH <g> { <a> <p> 3, 4 } }",
        "DELETE WHERE { ?s <r> <<( ?s <p> ?o )>> }",
        "DELETE { ?s <p> ?o, ?unbound . ?o <p> ?s } WHERE { ?s <p> ?o ; <q> _:b . _:b <p> [] }",
        "DELETE { GRAPH ?g { ?s ?p ?o } } WHERE { ?s ?p ?o }",
        "DELETE { ?s <p> ?o } INSERT { ?s <p> 1, [] } WHERE { ?s <p> ?o }",
        "DELETE { ?s <p> 1 } WHERE { BIND(IRI('a') AS ?s) }",
        "BASE <urn:other:> DELETE { ?s ?p ?o } WHERE { ?s ?p ?o FILTER(false) } ;"
        " BASE <http://localhost/> DELETE DATA { <a> <p> 1 }",
        "WITH <g> DELETE { ?s ?p ?o } WHERE { ?s ?p ?o FILTER NOT EXISTS { GRAPH <h> { ?s ?p ?o } } }",
        "WITH <none> DELETE { GRAPH <h> { ?s ?p ?o } } WHERE { GRAPH <g> { ?s ?p ?o } }",
        "WITH <g> DELETE { ?s ?p ?o } USING <h> WHERE { ?s ?p ?o }",
        "DELETE { ?s <p> ?o } USING <g> USING <h> WHERE { [] <q> ?s . ?s <p> ?o }",
        "DELETE { ?s ?p ?o } USING <g> WHERE { GRAPH <h> { ?s ?p ?o } }",
        "DELETE { GRAPH ?g { ?s ?p ?o } } USING NAMED <h> WHERE { GRAPH ?g { ?s ?p ?o } MINUS { ?s ?p ?o } }",
        "CLEAR DEFAULT",
        "CLEAR NAMED",
        "DROP ALL",
        "DROP SILENT GRAPH <none>",
        "COPY <g> TO DEFAULT",
        "MOVE <g> TO <h>",
        "DROP GRAPH <g> ; CLEAR NAMED ; INSERT DATA { GRAPH <g> { <a> <p> 1, [] } }",
        "INSERT DATA { <a> <p> 1, 9 } ; CLEAR DEFAULT",
    ],
)
def test_preview_equals_what_the_update_removes(client, update):
    check_preview(client, update)


def test_preview_applies_the_dataset_parameters(client):
    check_preview(client, "DELETE { ?s ?p ?o } WHERE { ?s ?p ?o }", **{"using-graph-uri": "http://localhost/g"})


@pytest.mark.parametrize("update", ["INSERT DATA { <a> <p> 'DELETE' }", "ADD <g> TO <h>", "MOVE <g> TO <g>"])
def test_update_without_deletions_has_no_preview(update):
    assert explain_removals(Config(), Update(update)) == {"can_remove": False}


@pytest.mark.parametrize(
    ("config", "update", "caveat"),
    [
        (Config(), Update("ADD <g> TO DEFAULT ; DELETE WHERE { ?s ?p ?o }"), Caveat.SEQUENCE),
        (Config(), Update("DELETE { ?s ?p ?o } WHERE { ?s ?p ?o FILTER(?o < NOW()) }"), Caveat.VOLATILE),
        (
            Config(),
            Update("DELETE { ?s <p> ?o } USING <g> USING <h> WHERE { ?s <p>+ ?o }"),
            Caveat.MERGED_GRAPHS,
        ),
        (Config(), Update("CLEAR ALL", rights=Rights(readable_graphs=frozenset())), Caveat.RIGHTS),
        (Config(inference=InferenceConfig(rules=("rdfs-plus",))), Update("CLEAR ALL"), Caveat.INFERENCE),
        (Config(sparql=SparqlConfig(union_default_graph=True)), Update("CLEAR ALL"), Caveat.DEFAULT_GRAPH),
    ],
)
def test_estimate_has_a_caveat(config, update, caveat):
    assert explain_removals(config, update)["caveats"] == [caveat]


@pytest.mark.parametrize(
    ("update", "count"),
    [
        ("DELETE WHERE { <a> <p> ?o ; <q> ?t } ; INSERT DATA { <a> <p> 1 ; <q> 2 }", 2),
        ("INSERT DATA { <a> <p> 1 } ; DELETE WHERE { <a> <p> ?o }", 0),
        ("INSERT DATA { <a> a <T> } ; DELETE { ?s <p> 1 } INSERT { ?s <p> 2 } WHERE { ?s a <T> }", 0),
        ("DELETE { <a> ?p ?o } INSERT { <a> <p> 1 } WHERE { <a> ?p ?o }", 0),
    ],
)
def test_replacement_sets_every_deleted_property_again(update, count):
    assert explain_removals(Config(), Update(update))["replaces"] == count


@pytest.mark.parametrize(
    ("query", "counts"),
    [
        ("SELECT * { FILTER(?o = 1) ?s <p> ?o ; <q> [] }", [5, 6, 2]),
        (
            "ASK { VALUES ?s { <b> } GRAPH ?g { ?s <p> ?o } OPTIONAL { ?s <q> ?x } BIND(1 AS ?y) }",
            [1, 1, 1, 1],
        ),
        ("SELECT * FROM <g> { ?s <p>|<q> ?o } VALUES ?s { <b> }", [3]),
        ("SELECT * { { SELECT ?s { ?s <p> ?o } GROUP BY ?s } ?s <q> ?o }", [5, 3, 2]),
        ("SELECT * { SELECT (COUNT(*) AS ?n) { ?s <none> ?o } }", [1]),
        ("CONSTRUCT WHERE { ?s <r> <<( ?s <p> ?o )>> }", [1]),
        ("DESCRIBE <a>", []),
    ],
)
def test_each_step_of_a_query_can_be_counted(client, query, counts):
    client.update(DATA)
    outline = client.http.get("/explain/patterns", params={"query": query}).json()
    queries = [f"SELECT * {outline['dataset']} {{ {step['so_far']} }}" for step in outline["steps"]]
    assert [len(client.rows(text)) for text in queries] == counts


@pytest.mark.parametrize(("path", "field"), [("patterns", "query"), ("removals", "update")])
def test_invalid_or_long_text_is_refused(client, path, field):
    for text in (
        "SELECT",
        "DELETE DATA { <a> <p> <http://[> }",
        "DROP GRAPH <http://[>",
        " " * (MAX_TEXT_CHARS + 1),
    ):
        assert client.http.post(f"/explain/{path}", data={field: text}).status_code == 400
