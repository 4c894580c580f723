"""Updates by clients with restricted rights: what is forbidden, and what their WHERE clauses can see."""

from __future__ import annotations

import pytest
from support.stores import PROLOGUE, ask, embedded, fill

from triplewire.broker.errors import Forbidden, GraphNotFound, RequestError
from triplewire.broker.model import GraphStoreOperation, GraphStoreWrite, Update
from triplewire.broker.rights import DEFAULT_GRAPH, Rights
from triplewire.broker.update.authorization import UNREADABLE_GRAPH_PLACEHOLDER, restrict_named_graphs

G, H = "http://example.org/g", "http://example.org/h"
# Reads and writes the default graph and :g, appends to :box, and has no access to :h.
CLIENT_RIGHTS = Rights(
    frozenset({DEFAULT_GRAPH, G}), frozenset({"http://example.org/box"}), frozenset({DEFAULT_GRAPH, G})
)


@pytest.fixture
def store():
    embedded_store = fill(embedded(load_hosts=("*",)))
    yield embedded_store
    embedded_store.close()


def apply_as_client(store, text, rights=CLIENT_RIGHTS):
    return store.apply_update(Update(PROLOGUE + text, rights=rights))


@pytest.mark.parametrize(
    "text",
    [
        "INSERT DATA { GRAPH :h { :a :p 2 } }",  # the quad exists, which the client must not learn
        "INSERT DATA { GRAPH :h { :a :p 3 } }",
        "DELETE DATA { GRAPH :h { :a :p 2 } }",
        "DELETE DATA { GRAPH :h { :nobody :p 2 } }",
        "DELETE DATA { GRAPH :box { :a :p 2 } }",
        "INSERT { GRAPH :h { ?s ?p ?o } } WHERE { ?s ?p ?o }",
        "DELETE { GRAPH :h { ?s ?p ?o } } WHERE { ?s ?p ?o }",
        "INSERT DATA { :new :p 1 } ; INSERT DATA { GRAPH :h { :a :p 3 } }",
        "CLEAR ALL",
        "DROP SILENT NAMED",
        "CLEAR GRAPH :h",
        "DROP SILENT GRAPH :h",
        "DROP SILENT GRAPH :unknown",
        "CREATE GRAPH :h",
        "CREATE SILENT GRAPH :other",
        "COPY :h TO :g",
        "ADD SILENT :h TO :g",
        "COPY :g TO :h",
        "COPY :g TO :box",
        "MOVE :h TO :g",
        "ADD :g TO :h",
        "LOAD <http://localhost:9/x> INTO GRAPH :h",
    ],
)
def test_update_touching_a_forbidden_graph_is_rejected_entirely(store, text):
    before = set(store.dataset.store)
    with pytest.raises(Forbidden):
        apply_as_client(store, text)
    assert set(store.dataset.store) == before


@pytest.mark.parametrize(
    ("text", "inserted", "deleted"),
    [
        ("INSERT DATA { GRAPH :box { :a :p 3 } }", 1, 0),
        (
            "DELETE { GRAPH :box { ?s :q ?o } } INSERT { GRAPH :box { :a :q 1 } } WHERE { OPTIONAL { ?s :q ?o } }",
            1,
            0,
        ),
        ("DELETE DATA { :a :p 0 } ; INSERT DATA { GRAPH :g { :a :p 0 } }", 1, 1),
        ("ADD :g TO :box", 2, 0),
        ("CLEAR GRAPH :g", 0, 2),
        ("MOVE DEFAULT TO :g", 1, 3),
        ("INSERT { :copy :p ?o } WHERE { GRAPH ?g { ?s :p ?o } }", 1, 0),
        ("INSERT { :copy :p ?o } WHERE { GRAPH :h { ?s :p ?o } }", 0, 0),
        ("INSERT { :copy :p ?o } USING :h WHERE { ?s :p ?o }", 0, 0),
        ("INSERT { :copy :p ?o } USING :h USING :g WHERE { ?s :p ?o }", 1, 0),
        ("INSERT { :copy :p ?o } USING NAMED :h WHERE { GRAPH ?g { ?s :p ?o } }", 0, 0),
        ("WITH :g INSERT { :copy :p ?o } WHERE { ?s :p ?o }", 1, 0),
        ("WITH :h INSERT { GRAPH :g { :copy :p ?o } } WHERE { ?s :p ?o }", 0, 0),
        ("WITH :h INSERT { GRAPH :g { :copy :p ?o } } WHERE { GRAPH ?g { ?s :p ?o } }", 1, 0),
        # A WHERE clause that follows a change is evaluated in a dry run.
        ("INSERT DATA { :x :q 7 } ; INSERT { :copy :p ?o } WHERE { GRAPH ?g { ?s :p ?o } }", 2, 0),
        ("INSERT DATA { :x :q 7 } ; INSERT { :copy :p ?o } WHERE { GRAPH :h { ?s :p ?o } }", 1, 0),
        (
            (
                "INSERT DATA { :x :q 7 } ; INSERT { :copy :p ?o } WHERE { ?x :q 7 GRAPH <http://example.org/h> { ?s "
                ":p ?o } }"
            ),
            1,
            0,
        ),
        (
            "INSERT DATA { :x :q 7 } ; INSERT { :copy :q 1 } WHERE { FILTER EXISTS { GRAPH ?g { ?s :p 2 } } }",
            1,
            0,
        ),
        (
            (
                "INSERT DATA { :x :q 7 } ; INSERT { :copy :q ?n } WHERE { SELECT (COUNT(*) AS ?n) { "
                "GRAPH ?g { ?s :p 2 } } }"
            ),
            2,
            0,
        ),
        ("INSERT DATA { :x :q 7 } ; INSERT { :copy :p ?o } USING :h WHERE { ?s :p ?o }", 1, 0),
        ("INSERT DATA { :x :q 7 } ; WITH :h INSERT { GRAPH :g { :copy :p ?o } } WHERE { ?s :p ?o }", 1, 0),
        (
            (
                "INSERT DATA { :x :q 7 } ; INSERT { :copy :p ?o } USING NAMED :h USING NAMED :g WHERE { "
                "GRAPH ?g { ?s :p ?o } }"
            ),
            2,
            0,
        ),
    ],
)
def test_permitted_update_applies_and_sees_only_readable_graphs(store, text, inserted, deleted):
    delta = apply_as_client(store, text)
    assert (len(delta.inserted), len(delta.deleted)) == (inserted, deleted)


def test_count_in_an_update_covers_only_readable_graphs(store):
    apply_as_client(
        store,
        "INSERT DATA { :x :q 7 } ; INSERT { :c :n ?n } WHERE { SELECT (COUNT(*) AS ?n) { GRAPH ?g { ?s ?p ?o } } }",
    )
    assert ask(store, "SELECT ?n { :c :n ?n }") == ["2"]


@pytest.mark.parametrize("name", ["graph:x", "GRAPHex:h"])
def test_prefixed_name_that_oxigraph_reads_as_graph_keyword_is_rejected(store, name):
    """Oxigraph reads `GRAPHex:h { .. }` as GRAPH and a name, while the standard reads one name."""
    prefixes = "PREFIX ex: <http://example.org/> PREFIX graph: <http://example.org/> PREFIX GRAPHex: <urn:> "
    text = f"{prefixes} INSERT DATA {{ :x :q 7 }} ; INSERT {{ :copy :p ?o }} WHERE {{ {name} {{ ?s :p ?o }} }}"
    with pytest.raises(RequestError):
        apply_as_client(store, text)
    assert ask(store, "SELECT ?o { :copy :p ?o }") == []


@pytest.mark.parametrize(("name", "copied"), [("GRAPH:h", []), ("GRAPH:g", ["1"])])
def test_graph_keyword_without_a_space_before_the_name_still_reads_only_readable_graphs(store, name, copied):
    """Without a prefix called GRAPH, this is the keyword and the name of a graph."""
    apply_as_client(store, f"INSERT DATA {{ :x :q 7 }} ; INSERT {{ :copy :p ?o }} WHERE {{ {name} {{ :a :p ?o }} }}")
    assert ask(store, "SELECT ?o { :copy :p ?o }") == copied


def test_prefix_that_starts_like_the_graph_keyword_is_accepted(store):
    """Oxigraph only receives the expanded name."""
    apply_as_client(
        store,
        "PREFIX graphs: <urn:> INSERT DATA { :x :q graphs:a } ; INSERT { ?s :r 8 } WHERE { ?s :q graphs:a }",
    )
    assert ask(store, "SELECT ?o { :x :r ?o }") == ["8"]


def test_where_clause_is_rewritten_to_limit_graph_variables_and_replace_forbidden_graphs():
    text = restrict_named_graphs(
        f"{{ GRAPH ?g {{ ?s ?p 'GRAPH ?x' }} GRAPH <{H}> {{ }} GRAPH <{G}> {{ }} }}",
        {UNREADABLE_GRAPH_PLACEHOLDER},
    )
    assert f"VALUES ?g {{ {UNREADABLE_GRAPH_PLACEHOLDER} }} GRAPH ?g" in " ".join(text.split())
    assert text.count(str(UNREADABLE_GRAPH_PLACEHOLDER)) == 3
    assert "'GRAPH ?x'" in text


@pytest.mark.parametrize("edit", GraphStoreOperation)
def test_graph_store_write_response_does_not_reveal_whether_an_unreadable_graph_exists(store, edit):
    triple = "<urn:s> <urn:p> <urn:o> ."
    with pytest.raises(Forbidden):
        store.write_graph(GraphStoreWrite(edit, H, triple, CLIENT_RIGHTS))
    with pytest.raises(Forbidden):
        store.write_graph(GraphStoreWrite(edit, "urn:unknown", triple, CLIENT_RIGHTS))
    write_only = Rights(frozenset(), frozenset(), None)
    created_flags = {
        store.write_graph(GraphStoreWrite(edit, graph, triple, write_only)) for graph in (H, "urn:unknown")
    }
    assert created_flags == {False}


def test_whole_dataset_write_is_forbidden_without_rights_on_all_affected_graphs(store):
    for edit, graph in ((GraphStoreOperation.REPLACE, ""), (GraphStoreOperation.MERGE, f"<{H}>")):
        with pytest.raises(Forbidden):
            store.write_graph(
                GraphStoreWrite(edit, None, f"<urn:s> <urn:p> <urn:o> {graph} .", CLIENT_RIGHTS, is_whole_dataset=True)
            )


def test_dropping_a_missing_readable_graph_raises_not_found(store):
    rights = Rights(None, None, None)
    with pytest.raises(GraphNotFound):
        store.write_graph(GraphStoreWrite(GraphStoreOperation.DROP, "urn:unknown", "", rights))


@pytest.mark.parametrize("text", ["DROP GRAPH :{}", "CREATE GRAPH :{}", "INSERT DATA {{ :x :q 7 }} ; CLEAR GRAPH :{}"])
def test_graph_existence_is_revealed_only_to_clients_that_may_read_it(text):
    write_only, unrestricted = Rights(frozenset(), None, None), Rights()

    def outcome(rights, graph):
        store = fill(embedded())
        try:
            apply_as_client(store, text.format(graph), rights)
        except RequestError as error:
            return error.description.replace(graph, "..")
        return "done"

    assert outcome(write_only, "h") == outcome(write_only, "unknown") == "done"
    assert outcome(unrestricted, "h") != outcome(unrestricted, "unknown")
