"""What a browser and other tools expect of /sparql: the parameter `format`, the editor, and Turtle with prefixes."""

from __future__ import annotations

import pytest

from triplewire.broker.values.namespaces import RDFS

SELECT = "SELECT ?o { <urn:s> <urn:p> ?o }"
CONSTRUCT = "CONSTRUCT { <urn:s> rdfs:label 'a' } {}"
BROWSER_ACCEPT = "text/html,application/xhtml+xml,application/xml;q=0.9,*/*;q=0.8"


@pytest.mark.slow
@pytest.mark.parametrize("path", ["/sparql", "/query"])
@pytest.mark.parametrize(
    ("query", "names", "media_type"),
    [
        (SELECT, ["csv"], "text/csv"),
        (SELECT, ["auto", "application/sparql-results xml"], "application/sparql-results+xml"),
        (SELECT, ["turtle"], "application/sparql-results+json"),
        (CONSTRUCT, ["xml"], "application/rdf+xml"),
        (CONSTRUCT, ["json"], "text/turtle"),
    ],
)
def test_format_that_fits_the_query_is_used_in_urls_and_forms(sparql, path, query, names, media_type):
    fields = {"query": query, "format": names}
    for _ in range(2):  # a repeated request can take the fast path
        responses = [
            sparql.http.get(path, params=fields),
            sparql.http.post(path, data=fields),
            sparql.http.post(path, params={"format": names}, data={"query": query}),
        ]
        assert {response.headers["content-type"].partition(";")[0] for response in responses} == {media_type}


def test_only_a_browser_is_sent_to_the_editor(sparql):
    response = sparql.http.get("/sparql", headers={"Accept": BROWSER_ACCEPT})
    assert (response.status_code, response.headers["location"]) == (303, "/#query")
    for accept in ("text/html, image/gif, image/jpeg, */*; q=.2", f"text/turtle,{BROWSER_ACCEPT}"):
        assert sparql.http.get("/sparql", headers={"Accept": accept}).status_code == 200


def test_turtle_declares_only_the_prefixes_that_it_uses(sparql):
    lines = sparql.http.get("/sparql", params={"query": CONSTRUCT}).text.splitlines()
    assert lines == [f"@prefix rdfs: <{RDFS}> .", '<urn:s> rdfs:label "a" .']


@pytest.mark.parametrize(
    ("query", "status"),
    [
        ("PREFIX t: <http://jena.apache.org/text#> SELECT * { ?s t:query 'a' }", 400),
        ("SELECT * { <urn:s> <http://jena.apache.org/text#query> ?o }", 400),
        ("PREFIX text: <http://jena.apache.org/text#> SELECT * { ?s <urn:p> 'text:query' }", 200),
    ],
)
def test_jena_text_search_is_refused_but_its_unused_prefix_is_not(sparql, query, status):
    assert sparql.http.get("/sparql", params={"query": query}).status_code == status
