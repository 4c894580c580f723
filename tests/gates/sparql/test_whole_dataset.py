"""The Graph Store Protocol without a graph, which reads and writes the whole dataset, as in Apache Jena."""

from __future__ import annotations

import pyoxigraph
import pytest
from pyoxigraph import RdfFormat

STORE = "/rdf-graph-store"
QUADS = {"Content-Type": "application/n-quads"}
TRIG = {"Content-Type": "application/trig"}
DATA = """
PREFIX : <http://ex/>
:a :p 1, 1.50, 1e0, true, "tab\\t, line\\nquote\\" \\\\", "é"@en, "x"^^:t, _:b .
:g { _:b :p :c . :a :p 1 }
"""


@pytest.fixture(autouse=True)
def empty_dataset(sparql):
    """Empty the dataset."""
    sparql.update("DROP ALL")


def canonicalize_quads(text, format_=RdfFormat.N_QUADS):
    """Return the sorted quads of a document, with canonical labels for blank nodes."""
    dataset = pyoxigraph.Dataset(pyoxigraph.parse(text, format=format_))
    dataset.canonicalize(pyoxigraph.CanonicalizationAlgorithm.UNSTABLE)
    return sorted(map(str, dataset))


def test_dataset_round_trips_with_all_terms_graphs_and_shared_blank_nodes(sparql):
    assert sparql.http.put(STORE, content=DATA.encode(), headers=TRIG).status_code == 204
    result = sparql.http.get(STORE)
    assert result.headers["content-type"] == "application/n-quads; charset=utf-8"
    store = pyoxigraph.Store()
    store.load(DATA.encode(), format=RdfFormat.TRIG)
    expected = canonicalize_quads(store.dump(format=RdfFormat.N_QUADS))
    assert canonicalize_quads(result.text) == expected
    trig = sparql.http.get(STORE, headers={"Accept": "application/trig, */*;q=0.1"})
    assert canonicalize_quads(trig.text, RdfFormat.TRIG) == expected


def test_put_replaces_and_post_extends_the_dataset_atomically(sparql):
    sparql.update("INSERT DATA { <urn:old> <urn:p> 1 GRAPH <urn:g> { <urn:old> <urn:p> 1 } }")
    more = "<urn:new> <urn:p> <urn:o> <urn:h> .\n"
    assert sparql.http.post(STORE, content=more, headers=QUADS).status_code == 204
    assert len(sparql.http.get(STORE).text.splitlines()) == 3
    assert sparql.http.put(STORE, content=f"{more}nonsense", headers=QUADS).status_code == 400
    assert len(sparql.http.get(STORE).text.splitlines()) == 3
    assert sparql.http.put(STORE, content=more, headers=QUADS).status_code == 204
    assert sparql.http.get(STORE).text == more
    assert sparql.rows("SELECT ?g { GRAPH ?g {} }") == [{"g": "urn:h"}]


@pytest.mark.slow
def test_large_dataset_is_streamed_without_breaking_rows(sparql):
    numbers = "".join(f'<urn:s{n}> <urn:p> "{n} {"é" * (n % 7)}" <urn:g{n % 3}> .\n' for n in range(30_000))
    assert sparql.http.post(STORE, content=numbers.encode(), headers=QUADS).status_code == 204
    assert sorted(sparql.http.get(STORE).text.splitlines()) == sorted(numbers.splitlines())


@pytest.mark.slow
@pytest.mark.parametrize(
    ("request_parts", "status", "expected_text"),
    [
        (("PUT", {"Content-Type": "text/turtle"}, ""), 400, "TriG or N-Quads"),
        (("DELETE", {}, None), 400, "which graph?"),
        (("GET", {"Accept": "text/turtle"}, None), 406, "application/n-quads"),
        (("POST", TRIG, "_:g { <urn:a> <urn:b> 1 }"), 400, "named by a blank node"),
    ],
)
def test_invalid_whole_dataset_request_is_rejected(sparql, request_parts, status, expected_text):
    method, headers, content = request_parts
    response = sparql.http.request(method, STORE, headers=headers, content=content)
    assert response.status_code == status
    assert expected_text in response.json()["error_description"]
