"""Virtuoso, Fuseki, RDF4J and Blazegraph as the broker's remote store."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest
from foreign.sparql_stores import blazegraph, fuseki, rdf4j, virtuoso
from support.remotes import remote_core
from support.stores import EX, MemoryResultSink, ask, remote

from triplewire.broker.errors import EndpointError
from triplewire.broker.model import GraphStoreOperation, GraphStoreWrite, Query, SubscribeRequest, Update
from triplewire.broker.wire.media import CSV_RESULTS_FORMAT

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

    from foreign.sparql_stores import RunningStore

pytestmark = [pytest.mark.interop, pytest.mark.timeout(400)]
DEFAULT = f"{EX}default"


@pytest.fixture(scope="module")
def virtuoso_store(tmp_path_factory: pytest.TempPathFactory) -> Iterator[RunningStore]:
    store = virtuoso(tmp_path_factory.mktemp("virtuoso"))
    yield store
    store.stop()


@pytest.fixture(scope="module", params=[False, True], ids=["default", "with labels"])
def fuseki_store(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[RunningStore]:
    store = fuseki(tmp_path_factory.mktemp("fuseki"), keeps_labels=request.param)
    store.keeps_labels = request.param  # type: ignore[attr-defined]
    yield store
    store.stop()


def check_subscriptions_and_graph_writes(store: RunningStore, **settings: str) -> None:
    """Check initial results, notifications and Graph Store writes against a store."""
    endpoint, core = remote_core(store.query, store.update, **settings)
    try:
        endpoint.apply_update(Update("CLEAR SILENT DEFAULT"))
        ((_, first),) = core.execute_request(
            SubscribeRequest(Query("SELECT ?o { <urn:a> <urn:p> ?o }"), 1)
        ).subscriber_messages
        ((_, named),) = core.execute_request(
            SubscribeRequest(Query("SELECT ?o { GRAPH <urn:g> { <urn:a> <urn:p> ?o } }"), 2)
        ).subscriber_messages
        assert not first.delta.added
        assert not named.delta.added
        ((_, notification),) = core.execute_request(Update("INSERT DATA { <urn:a> <urn:p> 1 }")).subscriber_messages
        assert [row[0].value for row in notification.delta.added] == ["1"]
        change = "DELETE { <urn:a> <urn:p> ?o } INSERT { <urn:a> <urn:p> 2 } WHERE { <urn:a> <urn:p> ?o }"
        ((_, notification),) = core.execute_request(Update(change)).subscriber_messages
        assert [row[0].value for row in notification.delta.removed] == ["1"]
        triples = "<urn:a> <urn:p> 3 ."
        assert endpoint.has_graph("urn:g") is False
        outcome = core.execute_request(GraphStoreWrite(GraphStoreOperation.REPLACE, "urn:g", triples))
        # The row comes twice if the default graph is the union of all graphs.
        assert {
            row[0].value for _, notification in outcome.subscriber_messages for row in notification.delta.added
        } == {"3"}
        assert endpoint.has_graph("urn:g") is True
        core.execute_request(GraphStoreWrite(GraphStoreOperation.DROP, "urn:g"))
        assert endpoint.has_graph("urn:g") is False
        assert ask(endpoint, "ASK { <urn:a> <urn:p> 2 }") == ["true"]
        assert ask(endpoint, "ASK { <urn:a> <urn:p> 1 }") == ["false"]
    finally:
        endpoint.close()


def test_subscriptions_and_graph_writes_succeed_on_virtuoso_with_a_default_graph_set(
    virtuoso_store: RunningStore,
) -> None:
    check_subscriptions_and_graph_writes(
        virtuoso_store, endpoint_default_graph=DEFAULT, query_method="URL_ENCODED_POST"
    )


def test_broker_detects_an_http_query_method_that_virtuoso_answers(virtuoso_store: RunningStore) -> None:
    """Virtuoso does not respond to queries that are posted directly."""
    endpoint = remote(virtuoso_store.query, virtuoso_store.update, endpoint_default_graph=DEFAULT)
    endpoint.run_maintenance()
    assert ask(endpoint, "ASK { ?s ?p ?o }") in (["true"], ["false"])
    endpoint.close()


def test_results_cut_off_by_the_virtuoso_row_limit_send_the_subscriber_an_error(
    virtuoso_store: RunningStore,
) -> None:
    """Otherwise each row beyond ResultSetMaxRows would be notified as removed."""
    endpoint, core = remote_core(
        virtuoso_store.query,
        virtuoso_store.update,
        endpoint_default_graph=DEFAULT,
        query_method="URL_ENCODED_POST",
    )
    core.execute_request(SubscribeRequest(Query("SELECT ?o { <urn:many> <urn:p> ?o }"), 1))
    few = " , ".join(map(str, range(50)))
    ((_, notification),) = core.execute_request(
        Update(f"INSERT DATA {{ <urn:many> <urn:p> {few} }}")
    ).subscriber_messages
    assert notification.delta.added.total() == 50
    more = " , ".join(map(str, range(50, 150)))
    ((_, notification),) = core.execute_request(
        Update(f"INSERT DATA {{ <urn:many> <urn:p> {more} }}")
    ).subscriber_messages
    assert "ResultSetMaxRows" in notification.description
    endpoint.close()


def test_subscriptions_and_graph_writes_succeed_on_fuseki_with_default_settings(
    fuseki_store: RunningStore,
) -> None:
    check_subscriptions_and_graph_writes(fuseki_store)


def test_broker_detects_whether_fuseki_keeps_blank_node_labels_between_responses(
    fuseki_store: RunningStore,
) -> None:
    """By default, Fuseki renumbers blank nodes in each response."""
    endpoint = remote(fuseki_store.query, fuseki_store.update)
    endpoint.run_maintenance()
    assert endpoint.health()["endpoint"]["keeps_blank_nodes"] is fuseki_store.keeps_labels  # type: ignore[attr-defined]
    endpoint.close()


def test_fuseki_query_that_times_out_after_sending_status_200_raises_endpoint_error(
    fuseki_store: RunningStore,
) -> None:
    endpoint = remote(fuseki_store.query, fuseki_store.update)
    numbers = " , ".join(map(str, range(300)))
    endpoint.apply_update(Update(f"INSERT DATA {{ <urn:many> <urn:p> {numbers} }}"))
    query = Query("SELECT * { ?a <urn:p> ?b . ?c <urn:p> ?d . ?e <urn:p> ?f }")
    with pytest.raises(EndpointError):
        endpoint.write_query_results(query, lambda _: CSV_RESULTS_FORMAT, MemoryResultSink())
    endpoint.close()


@pytest.mark.parametrize("start", [rdf4j, blazegraph])
def test_subscriptions_and_graph_writes_succeed_on_rdf4j_and_blazegraph_by_default(start, tmp_path: Path) -> None:
    store = start(tmp_path)
    try:
        check_subscriptions_and_graph_writes(store)
    finally:
        store.stop()
