"""Logins at secured brokers, and the checks that a broker forwards a client's rights."""

from __future__ import annotations

import httpx

from triplewire.broker.wire.peers import PROTOCOL_HEADERS

from .waiting import TIMEOUT_S

PERMISSIONS = """
[clients.operator]
scopes = ["query", "update", "subscribe", "admin"]
read = ["*"]
write = ["*"]
[clients.peer]
scopes = ["update", "admin"]
read = ["*"]
write = ["*"]
[clients.sensor]
scopes = ["query", "update"]
read = ["urn:own"]
write = ["urn:own", "urn:unreadable"]
"""


def try_register(broker, identity):
    body = {"register": {"client_identity": identity, "grant_types": ["client_credentials"]}}
    return httpx.post(f"{broker.http}/oauth/register", json=body, timeout=TIMEOUT_S)


def register(broker, identity):
    """Register a client, and return its ID and secret."""
    return identity, try_register(broker, identity).raise_for_status().json()["credentials"]["client_secret"]


def log_in(broker, credentials):
    """Return the Authorization header with a new token."""
    form = {"grant_type": "client_credentials"}
    response = httpx.post(f"{broker.http}/oauth/token", data=form, auth=credentials, timeout=TIMEOUT_S)
    return {"Authorization": f"Bearer {response.raise_for_status().json()['access_token']}"}


def assert_rights_apply_to_updates(broker, operator, sensor, admin_path_status=403):
    """Check the updates of two clients of `PERMISSIONS`, given their Authorization headers."""
    with httpx.Client(base_url=broker.http, headers=sensor, timeout=TIMEOUT_S) as http:

        def send(text, headers=None):
            return http.post("/update", data={"update": text}, headers=headers)

        reset = "DROP ALL ; INSERT DATA { GRAPH <urn:other> { <urn:s> <urn:p> 'hidden' } }"
        assert send(reset, operator).status_code == 200
        insert, key = "INSERT DATA { GRAPH <urn:own> { [] <urn:p> 'é' } }", {"Idempotency-Key": broker.http}
        assert send(insert, key).status_code == 200
        assert send(insert, key).headers["Idempotent-Replayed"] == "true"
        assert send("INSERT DATA { GRAPH <urn:other> { <urn:s> <urn:p> 1 } }").status_code == 403
        send("INSERT { GRAPH <urn:own> { ?s ?p ?o } } WHERE { GRAPH ?g { ?s ?p ?o } }").raise_for_status()
        own_graph = http.get("/rdf-graph-store?graph=urn:own").text
        assert (own_graph.count("é"), own_graph.count("hidden")) == (1, 0)
        turtle = {"content": "<urn:s> <urn:p> 1 .", "headers": {"Content-Type": "text/turtle"}}
        assert http.put("/rdf-graph-store?graph=urn:other", **turtle).status_code == 403
        assert http.delete("/rdf-graph-store?graph=urn:unreadable").status_code == 204
        assert http.delete("/rdf-graph-store?graph=urn:own").status_code == 204
        assert http.delete("/rdf-graph-store?graph=urn:own").status_code == 404
        assert http.put("/rdf-graph-store?graph=urn:own", **turtle).status_code == 201
        assert http.post("/journal/write", content="{}", headers=PROTOCOL_HEADERS).status_code == admin_path_status
