"""The users' own graphs, which `"self"` grants, at a broker with authentication."""

from __future__ import annotations

from functools import partial

import pytest
from support.node_client import run_in_node
from support.running import RunningBroker
from support.secured import PERMISSIONS, SecuredBroker

from triplewire.clients import BrokerRefused, ClientSettings, connect

SETTINGS = """
[sparql.prefixes]
"" = "urn:x:"

[inference]
rules = ["rdfs-plus"]
graphs = ["self"]
reveals = ["default"]

[validation]
shapes = ["shapes.ttl"]
graphs = ["*", "self"]
refuse = true

[updates.note]
update = "INSERT DATA { GRAPH ?me { ?note :text ?text } ?note :by ?name }"
types = {note = "iri", text = "xsd:string"}
caller = "me"
caller_name = "name"
"""
SHAPES = """
@prefix sh: <http://www.w3.org/ns/shacl#> .
[] sh:targetSubjectsOf <urn:x:room> ; sh:property [ sh:path <urn:x:room> ; sh:class <urn:x:Room> ] .
"""
USERS = """
[groups.staff]
scopes = ["query", "subscribe", "update"]
read = ["default", "self"]
write = ["default", "self"]
run = ["note"]
[groups.editor]
read = ["self"]
write = ["self"]
[groups.viewer]
read = ["self"]
write = ["self"]
[clients.ann]
groups = ["staff"]
[clients.bob]
groups = ["staff"]
[clients.cy]
scopes = ["update"]
append = ["self"]
[anonymous]
run = ["note"]
"""
NOTE_UPDATE = '[updates.note]\nupdate = "INSERT DATA { GRAPH ?me { <urn:s> <urn:q> 1 } }"\ncaller = "me"'
ANN, BOB, CY = (f"urn:triplewire:user:client:{name}" for name in ("ann", "bob", "cy"))


@pytest.fixture(scope="module")
def broker(tmp_path_factory):
    folder = tmp_path_factory.mktemp("own")
    (folder / "shapes.ttl").write_text(SHAPES)
    (folder / "broker.toml").write_text(SETTINGS)
    with SecuredBroker(folder, permissions=PERMISSIONS + USERS, config=folder / "broker.toml") as started:
        yield started


def select(broker, headers, query):
    response = broker.http.post("/query", data={"query": query}, headers=headers | {"Accept": "text/csv"})
    return sorted(response.raise_for_status().text.splitlines()[1:])


@pytest.mark.slow
def test_each_user_reads_only_their_own_notes(broker):
    for name in ("ann", "bob"):
        with connect(
            broker.running.https,
            authorization=partial(broker.token, name),
            settings=ClientSettings(ca_file=str(broker.authority.ca)),
        ) as app:
            identity = app.whoami()
            assert (identity.name, identity.caller) == (name, f"urn:triplewire:user:client:{name}")
            assert app.run("note", note=f"urn:x:{name}", text=f"of {name}").added >= 2  # the first also adds a report
            with pytest.raises(BrokerRefused):
                app.run("note", {"name": "eve"}, note="urn:x:forged", text="")
    query = "SELECT ?name ?text { ?note :by ?name OPTIONAL { GRAPH ?g { ?note :text ?text } } }"
    assert select(broker, broker.headers("ann"), query) == ["ann,of ann", "bob,"]
    assert select(broker, broker.headers("bob"), query) == ["ann,", "bob,of bob"]


def test_subscription_with_two_graph_variables_reads_no_other_users_graph(broker):
    for name, graph in (("ann", ANN), ("bob", BOB)):
        update = f"INSERT DATA {{ GRAPH <{graph}> {{ :pair :left '{name}' ; :right '{name}' }} }}"
        broker.update(update, broker.headers(name)).raise_for_status()
    query = "SELECT ?left ?right { GRAPH ?g { :pair :left ?left } GRAPH ?h { :pair :right ?right } }"
    settings = ClientSettings(ca_file=str(broker.authority.ca))
    with (
        connect(broker.running.https, authorization=partial(broker.token, "ann"), settings=settings) as app,
        app.live(query) as results,
    ):
        assert list(next(iter(results)).rows) == [{"left": "ann", "right": "ann"}]


@pytest.mark.slow
def test_javascript_client_returns_the_iri_of_its_current_user(broker):
    source = """
      const broker = new Triplewire(url);
      assert.equal((await broker.whoami()).caller, null);
      broker.setToken(token);
      const { name, caller } = await broker.whoami();
      assert.deepEqual([name, caller], ["ann", iri]);
    """
    run_in_node(source, url=broker.running.http, token=broker.token("ann"), iri=ANN)


def test_anonymous_caller_has_neither_an_iri_nor_a_name(broker):
    assert broker.http.get("/whoami").json()["caller"] is None
    assert broker.http.post("/updates/note", json={"note": "urn:x:n", "text": ""}).status_code in {401, 403}


def test_user_changes_only_their_own_graph(broker):
    def send(name, operation, graph):
        return broker.update(f"{operation} DATA {{ GRAPH <{graph}> {{ :a :b 1 }} }}", broker.headers(name)).status_code

    assert [send("ann", operation, ANN) for operation in ("INSERT", "DELETE")] == [200, 200]
    assert [send("cy", operation, CY) for operation in ("INSERT", "DELETE")] == [200, 403]
    assert [send(name, "INSERT", BOB) for name in ("ann", "cy")] == [403, 403]
    assert broker.http.get("/whoami", headers=broker.headers("ann")).json()["writable_graphs"] == ["", ANN]


def test_invited_people_have_their_own_graphs_within_their_roles(broker):
    for name, role, status in (("eve", "editor", 200), ("vi", "viewer", 403)):
        headers = broker.invited_headers(name, role)
        graph = f"urn:triplewire:user:person:{name}"
        assert broker.update(f"INSERT DATA {{ GRAPH <{graph}> {{ :a :b 1 }} }}", headers).status_code == status
        assert select(broker, headers, "SELECT ?g { GRAPH ?g { :a :b 1 } }") == ([graph] if status == 200 else [])
        writable_graphs = broker.http.post("/oauth/session/renew", data={"_": ""}).json()["writable_graphs"]
        assert writable_graphs == broker.http.get("/whoami", headers=headers).json()["writable_graphs"]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("permissions", "settings", "is_limited"),
    [
        pytest.param('[groups.staff]\nread = ["self"]', "", True, id="granted"),
        pytest.param("", NOTE_UPDATE, True, id="named update"),
        pytest.param("", "", False, id="only data"),
    ],
)
def test_role_without_a_group_has_no_other_users_graph(tmp_path, permissions, settings, is_limited):
    own = "urn:triplewire:user:person:eve"
    query = "SELECT ?o { { ?s <urn:p> ?o } UNION { GRAPH ?g { ?s <urn:p> ?o } } }"
    (tmp_path / "broker.toml").write_text(settings)
    permissions = PERMISSIONS.replace('read = ["http://localhost/g"]', 'read = ["*"]') + permissions
    with SecuredBroker(tmp_path, permissions=permissions, config=tmp_path / "broker.toml") as broker:
        broker.update("INSERT DATA { <urn:s> <urn:p> 1 GRAPH <urn:g> { <urn:s> <urn:p> 4 } }").raise_for_status()
        viewer = broker.invited_headers("vi")
        assert select(broker, viewer, query) == (["1"] if is_limited else ["1", "4"])
        quads = f"GRAPH <{ANN}> {{ <urn:s> <urn:p> 2 }} GRAPH <{own}> {{ <urn:s> <urn:p> 3 }}"
        broker.update(f"INSERT DATA {{ {quads} }}").raise_for_status()
        assert select(broker, viewer, query) == ["1"]
        for role in ("viewer", "editor", "admin"):
            headers = broker.invited_headers("eve", role)
            assert select(broker, headers, query) == ["1", "3"]
        assert broker.update(f"CLEAR GRAPH <{ANN}>", headers).status_code == 403


@pytest.mark.slow
def test_follower_keeps_a_role_out_of_the_own_graphs_in_its_first_copy(tmp_path):
    leader = RunningBroker.start("--data", str(tmp_path / "leader"), memory=False)
    try:
        with connect(leader.http) as app:
            app.update(f"INSERT DATA {{ <urn:s> <urn:p> 1 GRAPH <{ANN}> {{ <urn:s> <urn:p> 2 }} }}")
        permissions = PERMISSIONS.replace('read = ["http://localhost/g"]', 'read = ["*"]')
        with SecuredBroker(tmp_path, f"follow.url={leader.http}", permissions=permissions) as follower:
            query = "SELECT ?o { { ?s <urn:p> ?o } UNION { GRAPH ?g { ?s <urn:p> ?o } } }"
            assert select(follower, follower.headers(), query) == ["1", "2"]
            assert select(follower, follower.invited_headers("vi"), query) == ["1"]
    finally:
        leader.stop()


@pytest.mark.slow
def test_permissions_that_would_make_an_alarm_rule_reveal_data_wait_for_its_graph(tmp_path):
    rule = '[alarms.a]\nquery = "SELECT * { GRAPH ?g { ?s <urn:p> ?v } }"\nkey = "s"\nwhen = "?v > 1"\n'
    settings = tmp_path / "broker.toml"
    settings.write_text(rule)
    permissions = '[clients.ann]\nscopes = ["query"]\nread = ["*"]\n'
    with SecuredBroker(tmp_path, permissions=permissions, config=settings) as broker:
        ann = broker.headers("ann")

        def reload():
            result = broker.http.post("/reload", headers=broker.owner_headers()).json()["result"]
            return result, select(broker, ann, "SELECT ?g { GRAPH ?g { ?s ?p ?o } }")

        broker.update("INSERT DATA { GRAPH <urn:g> { <urn:s> <urn:p> 0 } }", broker.owner_headers()).raise_for_status()
        (tmp_path / "permissions.toml").write_text(permissions.replace("*", "default"))
        assert reload() == ("refused", ["urn:g"])
        settings.write_text(rule + 'graph = "<urn:private>"\n')
        assert reload() == ("applied", [])


def test_own_graph_gets_inference_and_validation(broker):
    ann, bob = broker.headers("ann"), broker.headers("bob")
    broker.update("INSERT DATA { :Secret rdfs:subClassOf :Note }").raise_for_status()
    broker.update(f"INSERT DATA {{ GRAPH <{ANN}> {{ :plan a :Secret }} }}", ann).raise_for_status()
    query = "SELECT ?g { { GRAPH ?g { :plan a :Note } } UNION { :plan a :Note } }"
    assert select(broker, ann, query) == [ANN]
    assert select(broker, bob, query) == []
    reports = "SELECT ?g { GRAPH ?g { ?report a <http://www.w3.org/ns/shacl#ValidationReport> } }"
    assert select(broker, ann, reports) == ["urn:triplewire:report", f"urn:triplewire:report:{ANN}"]
    assert broker.update(f"INSERT DATA {{ GRAPH <{ANN}> {{ :plan :room :nowhere }} }}", ann).status_code == 422


def test_private_data_neither_blocks_nor_shows_in_a_change_of_shared_data(broker):
    ann, bob = broker.headers("ann"), broker.headers("bob")
    broker.update("INSERT DATA { :lab a :Room }", bob).raise_for_status()
    broker.update(f"INSERT DATA {{ GRAPH <{ANN}> {{ :visit :room :lab ; :near :lab }} }}", ann).raise_for_status()
    # The second operation lets a triple follow in Ann's graph.
    update = "DELETE DATA { :lab a :Room } ; INSERT DATA { :near rdfs:domain :Visit }"
    assert broker.update(update, bob, quads="count").json()["quads"] == {"added": 1, "removed": 1}
    query = "SELECT ?node { GRAPH ?g { [] <http://www.w3.org/ns/shacl#focusNode> ?node } }"
    assert (select(broker, ann, query), select(broker, bob, query)) == (["urn:x:visit"], [])
