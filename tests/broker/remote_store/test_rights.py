"""A broker with a remote store applies the scopes of a permissions file, and refuses rights on single graphs."""

from __future__ import annotations

import pytest
from support.running import RunningOxigraph
from support.secured import PERMISSIONS, SecuredBroker

pytestmark = pytest.mark.slow

WRITER = '[clients.writer]\nscopes = ["update"]\nread = ["*"]\nwrite = ["*"]'
QUERY = "SELECT * { GRAPH ?g { ?s ?p ?o } }"
INSERT = "INSERT DATA { GRAPH <urn:private> { <urn:s> <urn:p> 1 } }"


@pytest.fixture
def broker(tmp_path):
    remote = RunningOxigraph.start()
    endpoints = f"store.query_endpoint={remote.query}", f"store.update_endpoint={remote.update}"
    try:
        with SecuredBroker(tmp_path, *endpoints, permissions=PERMISSIONS + WRITER) as secured:
            yield secured
    finally:
        remote.stop()


def test_client_needs_the_scope_and_all_graphs(broker):
    statuses = [broker.update(INSERT, broker.headers(name)).status_code for name in ("writer", "reader", "some")]
    assert statuses == [200, 403, 403]
    for name, status in (("reader", 200), ("some", 403), ("writer", 403)):
        headers = broker.headers(name)
        assert broker.http.get("/query", params={"query": QUERY}, headers=headers).status_code == status
        graph = broker.http.get("/rdf-graph-store?graph=urn:private", headers=headers)
        assert graph.is_success == (status == 200)
    with broker.subscriber() as subscriber:
        for name, member in (("all", "notification"), ("some", "error")):
            request = {"sparql": QUERY, "authorization": f"Bearer {broker.token(name)}"}
            assert member in subscriber.exchange({"subscribe": request})
