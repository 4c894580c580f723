"""The Graph Store Protocol's URL without a graph: the whole dataset, as Jena's clients ask for it."""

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
def empty(sparql):
    """Nothing is there."""
    sparql.update("DROP ALL")


def lines(text, format_=RdfFormat.N_QUADS):
    """The quads, whatever their blank nodes are called."""
    dataset = pyoxigraph.Dataset(pyoxigraph.parse(text, format=format_))
    dataset.canonicalize(pyoxigraph.CanonicalizationAlgorithm.UNSTABLE)
    return sorted(map(str, dataset))


def test_what_was_loaded_comes_back(sparql):
    """Each term as it is, each quad in its graph, blank nodes that are in two graphs, too."""
    assert sparql.http.put(STORE, content=DATA.encode(), headers=TRIG).status_code == 204
    found = sparql.http.get(STORE)
    assert found.headers["content-type"] == "application/n-quads; charset=utf-8"
    store = pyoxigraph.Store()
    store.load(DATA.encode(), format=RdfFormat.TRIG)
    expected = lines(store.dump(format=RdfFormat.N_QUADS))
    assert lines(found.text) == expected
    trig = sparql.http.get(STORE, headers={"Accept": "application/trig, */*;q=0.1"})
    assert lines(trig.text, RdfFormat.TRIG) == expected


def test_a_put_replaces_all_and_a_post_adds(sparql):
    """In one step: an error leaves all as it was."""
    sparql.update("INSERT DATA { <urn:old> <urn:p> 1 GRAPH <urn:g> { <urn:old> <urn:p> 1 } }")
    more = "<urn:new> <urn:p> <urn:o> <urn:h> .\n"
    assert sparql.http.post(STORE, content=more, headers=QUADS).status_code == 204
    assert len(sparql.http.get(STORE).text.splitlines()) == 3
    assert sparql.http.put(STORE, content=f"{more}nonsense", headers=QUADS).status_code == 400
    assert len(sparql.http.get(STORE).text.splitlines()) == 3
    assert sparql.http.put(STORE, content=more, headers=QUADS).status_code == 204
    assert sparql.http.get(STORE).text == more
    assert sparql.rows("SELECT ?g { GRAPH ?g {} }") == [{"g": "urn:h"}]


def test_a_large_dataset_comes_as_it_is_read(sparql):
    """In pieces that end anywhere in a row."""
    numbers = "".join(f'<urn:s{n}> <urn:p> "{n} {"é" * (n % 7)}" <urn:g{n % 3}> .\n' for n in range(30_000))
    assert sparql.http.post(STORE, content=numbers.encode(), headers=QUADS).status_code == 204
    assert sorted(sparql.http.get(STORE).text.splitlines()) == sorted(numbers.splitlines())


@pytest.mark.parametrize(
    ("asked", "status", "words"),
    [
        (("PUT", {"Content-Type": "text/turtle"}, ""), 400, "TriG or N-Quads"),
        (("DELETE", {}, None), 400, "which graph?"),
        (("GET", {"Accept": "text/turtle"}, None), 406, "application/n-quads"),
        (("POST", TRIG, "_:g { <urn:a> <urn:b> 1 }"), 400, "named by a blank node"),
    ],
)
def test_what_is_refused(sparql, asked, status, words):
    """A document of one graph never replaces all of them."""
    method, headers, content = asked
    answer = sparql.http.request(method, STORE, headers=headers, content=content)
    assert answer.status_code == status
    assert words in answer.json()["error_description"]
