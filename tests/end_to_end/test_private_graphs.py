"""Reports, refusals, triggers and invited people at a broker whose permissions keep graphs private."""

from __future__ import annotations

import pytest
from support.secured import SecuredBroker

pytestmark = pytest.mark.slow

SETTINGS = """
[validation]
shapes = ["shapes.ttl"]
graphs = ["urn:tenant"]
refuse = true

[inputs.strict]
receive = true
secret = "secret"
update = "INSERT DATA { GRAPH <urn:tenant> { <urn:door> a <urn:Lock> } }"

[inputs.lenient]
receive = true
secret = "secret"
accept_refused = true
update = "INSERT DATA { GRAPH <urn:tenant> { <urn:door> a <urn:Lock> } }"

[triggers.copy]
update = "INSERT { GRAPH <urn:copy> { ?s <urn:pay> ?v } } WHERE { GRAPH <urn:hr> { ?s <urn:salary> ?v } }"
"""
SHAPES = """
@prefix sh: <http://www.w3.org/ns/shacl#> .
[] sh:targetClass <urn:Lock> ; sh:property [ sh:path <urn:code> ; sh:maxLength 4 ] .
[] sh:targetClass <urn:Door> ; sh:property [ sh:path <urn:code> ; sh:maxLength 4 ; sh:severity sh:Warning ] .
"""
PERMISSIONS = """
[clients.tenant]
scopes = ["query", "update"]
read = ["urn:tenant"]
write = ["urn:tenant"]

[clients.caretaker]
scopes = ["query", "update"]
read = ["default", "urn:tenant"]
write = ["urn:tenant"]
"""
INPUT_SECRET = "0123456789abcdef"
ALL_OBJECTS = "SELECT ?o { { ?s ?p ?o } UNION { GRAPH ?g { ?s ?p ?o } } }"


@pytest.fixture(scope="module")
def broker(tmp_path_factory):
    folder = tmp_path_factory.mktemp("private")
    (folder / "shapes.ttl").write_text(SHAPES)
    (folder / "broker.toml").write_text(SETTINGS)
    (folder / "secret").write_text(INPUT_SECRET)
    with SecuredBroker(
        folder, f"store.data={folder}/data", permissions=PERMISSIONS, config=folder / "broker.toml"
    ) as started:
        quads = "<urn:door> <urn:code> 'secret' GRAPH <urn:hr> { <urn:ann> <urn:salary> 'plenty' }"
        started.update(f"INSERT DATA {{ {quads} }}", started.owner_headers()).raise_for_status()
        yield started


def read(broker, headers, query=ALL_OBJECTS):
    return broker.http.post("/query", data={"query": query}, headers=headers).raise_for_status().text


@pytest.mark.parametrize(("name", "sees_default_graph"), [("tenant", False), ("caretaker", True)])
def test_report_and_refusal_quote_the_default_graph_only_to_its_readers(broker, name, sees_default_graph):
    headers = broker.headers(name)
    refusal = broker.update("INSERT DATA { GRAPH <urn:tenant> { <urn:door> a <urn:Lock> } }", headers)
    assert refusal.status_code == 422
    assert ("secret" in refusal.text) == sees_default_graph
    response = broker.update("INSERT DATA { GRAPH <urn:tenant> { <urn:door> a <urn:Door> } }", headers, quads="list")
    assert response.status_code == 200
    assert sees_default_graph or "secret" not in response.text
    assert ("secret" in read(broker, headers, "SELECT ?o { GRAPH ?g { ?s ?p ?o } }")) == sees_default_graph


@pytest.mark.parametrize(("name", "status"), [("strict", 422), ("lenient", 202)])
def test_refusal_of_a_post_quotes_nothing_to_the_holder_of_the_secret(broker, name, status):
    response = broker.http.post(f"/inputs/{name}", json={}, headers={"Authorization": f"Bearer {INPUT_SECRET}"})
    assert (response.status_code, "secret" in response.text) == (status, False)


@pytest.mark.parametrize("role", ["viewer", "editor", "admin"])
def test_invited_person_reads_no_named_graph_without_a_group(broker, role):
    objects = read(broker, broker.invited_headers(f"a {role}", role))
    assert ("secret" in objects, "plenty" in objects) == (True, False)


def test_permissions_that_would_make_a_trigger_reveal_data_wait_for_its_setting(broker):
    def reload():
        result = broker.http.post("/reload", headers=broker.owner_headers()).json()["result"]
        return result, "urn:copy" in broker.http.get("/whoami", headers=broker.headers("tenant")).text

    broker.permissions.write_text(PERMISSIONS.replace('read = ["urn:tenant"]', 'read = ["urn:tenant", "urn:copy"]'))
    assert reload() == ("refused", False)
    broker.permissions.with_name("broker.toml").write_text(SETTINGS + 'reveals = ["urn:hr"]\n')
    assert reload() == ("applied", True)
