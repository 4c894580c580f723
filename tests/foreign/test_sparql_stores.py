"""Virtuoso, Fuseki, RDF4J and Blazegraph as they are published, as the dataset behind the broker."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest
from foreign.sparql_stores import blazegraph, fuseki, rdf4j, virtuoso
from support.remotes import remote_core
from support.stores import EX, File, ask, remote

from triplewire.broker.errors import EndpointError
from triplewire.broker.model import GraphEdit, GraphWrite, Query, Subscribe, Update
from triplewire.broker.wire.media import CSV

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

    from foreign.sparql_stores import RunningStore

pytestmark = [pytest.mark.interop, pytest.mark.timeout(400)]
DEFAULT = f"{EX}default"


@pytest.fixture(scope="module")
def virtuosos(tmp_path_factory: pytest.TempPathFactory) -> Iterator[RunningStore]:
    store = virtuoso(tmp_path_factory.mktemp("virtuoso"))
    yield store
    store.stop()


@pytest.fixture(scope="module", params=[False, True], ids=["as it comes", "with labels"])
def fusekis(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[RunningStore]:
    store = fuseki(tmp_path_factory.mktemp("fuseki"), keeps_labels=request.param)
    store.keeps_labels = request.param  # type: ignore[attr-defined]
    yield store
    store.stop()


def changes(store: RunningStore, **settings: str) -> None:
    """The same conversation with each: first results, a change, a graph of the Graph Store."""
    endpoint, core = remote_core(store.query, store.update, **settings)
    try:
        endpoint.apply(Update("CLEAR SILENT DEFAULT"))
        ((_, first),) = core.handle(Subscribe(Query("SELECT ?o { <urn:a> <urn:p> ?o }"), 1)).messages
        ((_, named),) = core.handle(
            Subscribe(Query("SELECT ?o { GRAPH <urn:g> { <urn:a> <urn:p> ?o } }"), 2)
        ).messages
        assert not first.delta.added
        assert not named.delta.added
        ((_, told),) = core.handle(Update("INSERT DATA { <urn:a> <urn:p> 1 }")).messages
        assert [row[0].value for row in told.delta.added] == ["1"]
        change = "DELETE { <urn:a> <urn:p> ?o } INSERT { <urn:a> <urn:p> 2 } WHERE { <urn:a> <urn:p> ?o }"
        ((_, told),) = core.handle(Update(change)).messages
        assert [row[0].value for row in told.delta.removed] == ["1"]
        triples = "<urn:a> <urn:p> 3 ."
        assert endpoint.has_graph("urn:g") is False
        outcome = core.handle(GraphWrite(GraphEdit.REPLACE, "urn:g", triples))
        # Twice where the default graph has all triples
        assert {row[0].value for _, told in outcome.messages for row in told.delta.added} == {"3"}
        assert endpoint.has_graph("urn:g") is True
        core.handle(GraphWrite(GraphEdit.DROP, "urn:g"))
        assert endpoint.has_graph("urn:g") is False
        assert ask(endpoint, "ASK { <urn:a> <urn:p> 2 }") == ["true"]
        assert ask(endpoint, "ASK { <urn:a> <urn:p> 1 }") == ["false"]
    finally:
        endpoint.close()


def test_virtuoso(virtuosos: RunningStore) -> None:
    """It needs a graph that stands for the default one, and nothing else."""
    changes(virtuosos, endpoint_default_graph=DEFAULT, query_method="URL_ENCODED_POST")


def test_virtuoso_is_asked_as_it_can_be(virtuosos: RunningStore) -> None:
    """It keeps silent on queries that are posted as they are; that is found out at the start."""
    endpoint = remote(virtuosos.query, virtuosos.update, endpoint_default_graph=DEFAULT)
    endpoint.keep()
    assert ask(endpoint, "ASK { ?s ?p ?o }") in (["true"], ["false"])
    endpoint.close()


def test_virtuosos_limit_of_rows_is_an_error(virtuosos: RunningStore) -> None:
    """Else each row beyond ResultSetMaxRows would be told as removed."""
    endpoint, core = remote_core(
        virtuosos.query, virtuosos.update, endpoint_default_graph=DEFAULT, query_method="URL_ENCODED_POST"
    )
    core.handle(Subscribe(Query("SELECT ?o { <urn:many> <urn:p> ?o }"), 1))
    few = " , ".join(map(str, range(50)))
    ((_, told),) = core.handle(Update(f"INSERT DATA {{ <urn:many> <urn:p> {few} }}")).messages
    assert told.delta.added.total() == 50
    more = " , ".join(map(str, range(50, 150)))
    ((_, told),) = core.handle(Update(f"INSERT DATA {{ <urn:many> <urn:p> {more} }}")).messages
    assert "100 rows at most: see ResultSetMaxRows" in told.description
    endpoint.close()


def test_fuseki(fusekis: RunningStore) -> None:
    """Without any setting."""
    changes(fusekis)


def test_fusekis_labels_of_blank_nodes_are_looked_at(fusekis: RunningStore) -> None:
    """By default it numbers them in each answer; what helps is in the documentation."""
    endpoint = remote(fusekis.query, fusekis.update)
    endpoint.keep()
    assert endpoint.health()["endpoint"]["keeps_blank_nodes"] is fusekis.keeps_labels  # type: ignore[attr-defined]
    endpoint.close()


def test_a_query_that_fuseki_gives_up_is_an_error(fusekis: RunningStore) -> None:
    """The status is 200 by then."""
    endpoint = remote(fusekis.query, fusekis.update)
    numbers = " , ".join(map(str, range(300)))
    endpoint.apply(Update(f"INSERT DATA {{ <urn:many> <urn:p> {numbers} }}"))
    query = Query("SELECT * { ?a <urn:p> ?b . ?c <urn:p> ?d . ?e <urn:p> ?f }")
    with pytest.raises(EndpointError, match="broke off"):
        endpoint.answer(query, lambda _: CSV, File())
    endpoint.close()


@pytest.mark.parametrize("start", [rdf4j, blazegraph])
def test_stores_whose_default_graph_has_everything(start, tmp_path: Path) -> None:
    """Without any setting; GraphDB has the paths of RDF4J."""
    store = start(tmp_path)
    try:
        changes(store)
    finally:
        store.stop()
