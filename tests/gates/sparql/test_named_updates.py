"""Named updates over HTTP, at a broker with authentication and at its follower."""

from __future__ import annotations

import itertools
import json

import httpx
import pytest
from support.running import RunningBroker, free_port
from support.secured import PERMISSIONS, SecuredBroker

from triplewire.broker.security.jws import Jws

PREFIXES = '[sparql.prefixes]\n"" = "urn:x:"\n'
UPDATES = '''
[updates.add]
update = "INSERT DATA { GRAPH :board { ?card :owner ?me ; :position 0 } GRAPH :log { ?card :by ?me } }"
types = {card = "iri"}
caller = "me"

[updates.move]
update = """DELETE { GRAPH :board { ?card :position ?old } } INSERT { GRAPH :board { ?card :position ?to } }
            WHERE { GRAPH :board { ?card :owner ?me ; :position ?old } GRAPH :log { ?card :by ?me } }"""
types = {card = "iri", to = "xsd:integer"}
caller = "me"

[updates.log]
update = "DELETE WHERE { GRAPH :board { ?card :note ?old } } ; INSERT DATA { GRAPH :log { ?card :at ?at } }"
types = {card = "iri", at = "xsd:dateTime"}

[updates.vote]
update = "INSERT DATA { GRAPH :log { [] :votesFor ?card } }"
types = {card = "iri"}

[updates.claim]
update = "INSERT DATA { GRAPH :log { ?card :claimedBy ?me } }"
types = {card = "iri"}
caller = "me"
refuse = {"Schon vergeben: «?card»" = "GRAPH :log { ?card :claimedBy ?other }"}

[updates.fail]
update = "COPY :missing TO :log ; INSERT DATA { GRAPH <urn:triplewire:report:urn:x:secret> { :a :b :c } }"
'''
SHAPES = """
@prefix sh: <http://www.w3.org/ns/shacl#> .
[] sh:targetSubjectsOf <urn:x:position> ; sh:property [ sh:path <urn:x:position> ; sh:maxInclusive 100 ] .
"""
RUNNERS = """
[groups.viewer]
run = ["add", "move"]
[groups.board]
scopes = ["query"]
read = ["urn:x:board", "default"]
run = ["add", "move"]
[clients.ann]
groups = ["board"]
[clients.bob]
groups = ["board"]
[anonymous]
run = ["add", "vote"]
[clients.blind]
run = ["add", "move", "fail", "log", "claim"]
"""
_numbers = itertools.count()


@pytest.fixture(scope="module")
def broker(tmp_path_factory):
    folder = tmp_path_factory.mktemp("named")
    (folder / "shapes.ttl").write_text(SHAPES)
    validation = '[validation]\nshapes = ["shapes.ttl"]\ngraphs = ["urn:x:board"]\nrefuse = true\n'
    retention = '[retention.log]\ntime_property = "urn:x:at"\nmax_age = "P1D"\n'
    (folder / "broker.toml").write_text(PREFIXES + validation + retention + UPDATES)
    with SecuredBroker(folder, permissions=PERMISSIONS + RUNNERS, config=folder / "broker.toml") as started:
        yield started


@pytest.fixture
def card():
    return f"urn:x:card{next(_numbers)}"


def run(http, headers, name, **values):
    return http.post(f"/updates/{name}?quads=count&receipt=true", json=values, headers=headers)


def read_card(broker, card):
    query = f"SELECT ?owner ?position {{ GRAPH :board {{ <{card}> :owner ?owner ; :position ?position }} }}"
    response = broker.http.post("/query", data={"query": query}, headers=broker.headers() | {"Accept": "text/csv"})
    return response.text.split()[1:]


@pytest.mark.slow
def test_only_the_owner_moves_a_card(broker, card):
    ann, bob = broker.headers("ann"), broker.headers("bob")
    assert run(broker.http, ann, "add", card=card).status_code == 200
    assert run(broker.http, bob, "move", card=card, to=7).json()["quads"] == {"added": 0, "removed": 0}
    for position in (1, 2, 3):  # the repeated head takes the fast path
        assert run(broker.http, ann, "move", card=card, to=position).json()["quads"] == {"added": 1, "removed": 1}
    assert run(broker.http, ann, "move", card=card, to="x").status_code == 400
    assert read_card(broker, card) == ["urn:triplewire:user:client:ann,3"]


def test_right_to_run_allows_no_other_write(broker):
    ann, text = broker.headers("ann"), "CLEAR ALL"
    responses = [
        *(broker.update(text, ann) for _ in range(2)),
        *(broker.http.post(path, data={"update": text}, headers=ann) for path in ("/update", "/update", "/sparql")),
        broker.http.post("/update", data={"update": text, "run": "add"}, headers=ann),
        broker.http.delete("/rdf-graph-store?graph=urn:x:board", headers=ann),
        broker.http.post("/journal/write", content=b"{}", headers=ann),
        run(broker.http, ann, "fail"),
        run(broker.http, broker.headers("reader"), "add", card=":a"),
    ]
    assert {response.status_code for response in responses} == {403}


def test_anonymous_caller_runs_only_its_updates_and_none_that_records_a_caller(broker):
    names = ("vote", "add", "move", "unknown")
    assert [run(broker.http, {}, name, card=":a").status_code for name in names] == [200, 401, 401, 401]


def test_token_of_a_client_with_the_right_to_run_lacks_the_scope_update(broker):
    """A follower without a permissions file trusts the scopes of its leader's tokens."""
    assert Jws.parse(broker.token("ann")).claims["scope"] == "query run"


def test_client_that_may_run_an_update_learns_its_variables(broker):
    assert broker.http.get("/updates/move", headers=broker.headers("ann")).json() == {"variables": ["card", "to"]}
    assert broker.http.get("/updates/fail", headers=broker.headers("ann")).status_code == 403


def test_client_has_the_same_name_with_its_password(broker, card):
    broker.http.post("/updates/add", json={"card": card}, auth=("ann", broker.secret("ann")))
    assert read_card(broker, card) == ["urn:triplewire:user:client:ann,0"]


def test_invited_viewer_runs_the_updates_of_its_group_under_its_own_name(broker, card):
    assert run(broker.http, broker.invited_headers("eve"), "add", card=card).status_code == 200
    assert read_card(broker, card) == ["urn:triplewire:user:person:eve,0"]


def test_response_reveals_nothing_of_graphs_that_the_caller_may_not_read(broker, card):
    blind = broker.headers("blind")
    keyed = blind | {"Idempotency-Key": card}
    first, repeated = (run(broker.http, keyed, "add", card=card).json() for _ in range(2))
    assert first["quads"] == {"added": 0, "removed": 0}
    assert (repeated["replayed"], repeated["receipt"]["added"]) == (True, 0)
    moved = broker.http.post("/updates/move?quads", json={"card": card, "to": 5}, headers=blind)
    unmatched = broker.http.post("/updates/move?quads", json={"card": ":none", "to": 5}, headers=blind)
    assert moved.content == unmatched.content
    for _ in range(2):
        invalid = run(broker.http, blind, "move", card=card, to=101)
        assert (invalid.status_code, card in invalid.text) == (422, False)
        failed = run(broker.http, blind, "fail")
        assert (failed.status_code, "secret" in failed.text) == (403, False)
    assert read_card(broker, card) == ["urn:triplewire:user:client:blind,5"]


def test_refusal_has_its_reason_on_every_path_although_the_graph_is_hidden(broker, card):
    blind = broker.headers("blind")
    keyed = blind | {"Idempotency-Key": card}
    assert [run(broker.http, keyed, "claim", card=card).status_code for _ in range(2)] == [200, 200]
    form = {"run": "claim", "values": json.dumps({"card": card})}
    bodies = [run(broker.http, blind, "claim", card=card).json() for _ in range(2)]
    bodies += [broker.http.post(path, data=form, headers=blind).json() for path in ("/update", "/update", "/sparql")]
    bodies += broker.http.post("/update", json={"updates": [form]}, headers=blind).json()["outcomes"]
    assert bodies == [{"error": "refused", "status_code": 409, "error_description": "Schon vergeben: «?card»"}] * 6


def test_validation_refuses_a_call_and_names_the_readable_violation(broker, card):
    ann = broker.headers("ann")
    run(broker.http, ann, "add", card=card)
    refused = run(broker.http, ann, "move", card=card, to=101)
    assert (refused.status_code, card in refused.text) == (422, True)


def test_call_cannot_make_stored_triples_expire_in_a_graph_to_which_it_only_adds(broker, card):
    blind = broker.headers("blind")
    run(broker.http, blind, "add", card=card)
    assert run(broker.http, blind, "log", card=card, at="2000-01-01T00:00:00Z").status_code == 403
    assert run(broker.http, blind, "log", card=f"{card}-new", at="2000-01-01T00:00:00Z").status_code == 200


def test_key_belongs_to_one_call_on_every_path(broker, card):
    keyed = broker.headers("ann") | {"Idempotency-Key": card}
    values = json.dumps({"card": card})
    broker.http.post("/updates/add", content=values, headers=keyed | {"Content-Type": "application/json"})
    for path in ("/update", "/sparql"):
        assert broker.http.post(path, data={"run": "add", "values": values}, headers=keyed).json()["replayed"]
    assert run(broker.http, keyed, "add", card=":other").status_code == 422


def test_bundle_applies_calls_in_order_and_stops_at_an_update_without_the_right(broker, card):
    entries = [
        {"run": "add", "values": json.dumps({"card": card})},
        {"run": "move", "values": json.dumps({"card": card, "to": 4})},
        {"update": "INSERT DATA {}"},
        {"update": "CLEAR ALL"},
        {"run": "move", "values": json.dumps({"card": card, "to": 9})},
    ]
    outcomes = broker.http.post("/update", json={"updates": entries}, headers=broker.headers("ann")).json()["outcomes"]
    assert [outcome.get("status_code", 200) for outcome in outcomes] == [200, 200, 200, 403]
    assert read_card(broker, card) == ["urn:triplewire:user:client:ann,4"]


@pytest.mark.slow
def test_follower_forwards_a_call_with_its_rights_and_its_key(tmp_path, card):
    leader = RunningBroker.start("--data", str(tmp_path / "data"), "--http-port", str(free_port()), memory=False)
    (tmp_path / "broker.toml").write_text(PREFIXES + UPDATES)
    settings = (f"follow.url={leader.http}", "security.issuer=https://follower.example")
    try:
        with SecuredBroker(
            tmp_path, *settings, permissions=PERMISSIONS + RUNNERS, config=tmp_path / "broker.toml"
        ) as follower:
            ann = follower.headers("ann")
            keyed = ann | {"Idempotency-Key": "once"}
            first, repeated = (run(follower.http, keyed, "add", card=card).json() for _ in range(2))
            assert (first["receipt"]["added"], repeated["receipt"]["added"], repeated["replayed"]) == (2, 2, True)
            assert run(follower.http, ann, "move", card=card, to=3).json()["quads"] == {"added": 1, "removed": 1}
            assert read_card(follower, card) == ["urn:triplewire:user:client:ann@https%3A%2F%2Ffollower.example,3"]
            blind = follower.headers("blind")
            assert run(follower.http, blind, "claim", card=card).status_code == 200
            assert "vergeben" in run(follower.http, blind, "claim", card=card).json()["error_description"]
            assert "secret" not in run(follower.http, follower.headers("blind"), "fail").text
        assert httpx.post(f"{leader.http}/query", data={"query": "ASK { GRAPH ?g { ?s ?p 3 } }"}).json()["boolean"]
    finally:
        leader.stop()
