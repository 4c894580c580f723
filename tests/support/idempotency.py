"""Requests with idempotency keys of each kind, and the check that a broker recognizes them."""

from __future__ import annotations

import httpx

from .following import rows
from .waiting import TIMEOUT_S

REPLAYED = "Idempotent-Replayed"


def post(broker, key, body, path="/update", content_type="application/sparql-update", method="POST"):  # noqa: PLR0917
    headers = {"Content-Type": content_type, "Idempotency-Key": key}
    return httpx.request(method, broker.http + path, content=body, headers=headers, timeout=TIMEOUT_S)


def _requests(name):
    """Return requests that would all change the dataset if they were applied a second time."""
    return [
        (f"{name}-nothing", f"DELETE WHERE {{ ?s <urn:{name}> ?o }}"),
        (f'{name} "opaque" \\ key: 100%', f"INSERT DATA {{ [] <urn:{name}> 1 }}"),
        (f"{name}:7", f"INSERT DATA {{ [] <urn:{name}> 2 }}"),
        (f"{name}-merge", f"[] <urn:{name}> 3 .", f"/rdf-graph-store?graph=urn:{name}", "text/turtle"),
        (f"{name}-new-graph", f"[] <urn:{name}> 4 .", "/rdf-graph-store", "text/turtle"),
    ]


def send_keyed_requests(broker, name):
    """Send the requests for the first time, and return their responses."""
    responses = [post(broker, *request) for request in _requests(name)]
    assert [response.status_code for response in responses] == [200, 200, 200, 201, 201]
    assert not any(REPLAYED in response.headers for response in responses)
    return responses


def assert_replayed(broker, name, first_responses):
    """Check that the requests get their first responses again, that other bodies get 422, and that nothing changes."""
    for (key, body, *rest), first in zip(_requests(name), first_responses, strict=True):
        again = post(broker, key, body, *rest)
        assert (again.status_code, again.headers.get(REPLAYED)) == (first.status_code, "true"), again.text
        assert again.headers.get("Location") == first.headers.get("Location")
        assert post(broker, key, body.replace("urn:", "urn:other-"), *rest).status_code == 422
    query = f"SELECT ?o {{ {{ ?s <urn:{name}> ?o }} UNION {{ GRAPH ?g {{ ?s <urn:{name}> ?o }} }} }}"
    assert rows(broker, query) == ["1", "2", "3", "4"]
