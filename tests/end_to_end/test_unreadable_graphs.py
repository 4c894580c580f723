"""An unreadable graph affects no response about streams, histories or derived graphs.

Two real brokers get the same requests from a client that may write every graph, but read only one named graph. At
one of them, another client also changes a hidden graph. An anonymous caller may read the same as the first client.
The second test has two users with the right "self", and only one of the brokers has the second user's data.
`tests/broker/test_rights_properties.py` does the same for the core.
"""

from __future__ import annotations

import json
import random
import re
from contextlib import ExitStack

import httpx
import pytest
from support.secured import PERMISSIONS, SecuredBroker
from support.subscriber import AccumulatedResults, Subscriber
from support.validation import SENSOR_SHAPE, write_shapes
from support.waiting import wait_until

pytestmark = pytest.mark.slow

PREFIX = "PREFIX : <http://example.org/> PREFIX rdfs: <http://www.w3.org/2000/01/rdf-schema#> "
CLIENT = """
[clients.limited]
scopes = ["query", "update", "subscribe"]
read = ["default", "urn:mine"]
write = ["*"]

[anonymous]
scopes = ["query", "subscribe"]
read = ["default", "urn:mine"]
"""
GRAPHS_BY_NAME = {"mine": "<urn:mine>", "hidden": "<urn:hidden>", "any": "?g"}
DERIVED_GRAPHS = [f"urn:triplewire:{kind}:urn:{name}" for kind in ("inferred", "report") for name in ("mine", "hidden")]
TRIPLES = [":a a :Sensor", ":a a :Device", ":b a :Sensor", ":Sensor rdfs:subClassOf :Device", ":a :v 1", ":b :v 2"]
DERIVED_GRAPH_UPDATES = [
    *["CREATE GRAPH <{0}>", "CREATE SILENT GRAPH <{0}>", "DROP GRAPH <{0}>", "CLEAR GRAPH <{0}>"],
    *["ADD <urn:mine> TO <{0}>", "ADD <{0}> TO <urn:copy>", "COPY <urn:mine> TO <{0}>"],
    *["INSERT DATA {{ GRAPH <{0}> {{ {1} }} }}", "DELETE DATA {{ GRAPH <{0}> {{ {1} }} }}"],
    "INSERT {{ GRAPH <{0}> {{ {1} }} }} WHERE {{}}",
    "INSERT {{ GRAPH <urn:mine> {{ :seen :v 3 }} }} WHERE {{ GRAPH <{0}> {{ ?s ?p ?o }} }}",
]
VARYING_TEXT = re.compile(r"\d{4}-\d\d-\d\dT[\d:.]+Z?|_:\w+|sepa://subscription/[\w-]+")


def start_broker(stack, directory):
    directory.mkdir()
    settings = [
        f"store.data={directory / 'data'}",
        *("inference.rules=rdfs-plus", "inference.graphs=urn:mine,urn:hidden"),
        *(f"validation.shapes={write_shapes(directory, SENSOR_SHAPE)}", "validation.graphs=urn:mine,urn:hidden"),
    ]
    for name, graph in GRAPHS_BY_NAME.items():
        query = f"SELECT ?s ?v {{ GRAPH {graph} {{ ?s <http://example.org/v> ?v }} }}"
        settings += f"history.{name}.query={query}", f"history.{name}.key=s", f"history.{name}.value=v"
        settings += f"streams.{name}.kind=subscription", f"streams.{name}.query={query}"
        settings += f"streams.{name}-copy.kind=join", f"streams.{name}-copy.of={name}"
    secured = stack.enter_context(SecuredBroker(directory, *settings, permissions=PERMISSIONS + CLIENT))
    secured.http.headers.update(secured.headers("limited"))
    return secured


def summarize(response):
    return response.status_code, sorted(VARYING_TEXT.sub("", response.text).splitlines())


def read_stream(secured, name):
    url = f"{secured.running.streams}/{name}/long-polling?past-events-limit=1000&non-blocking=1"
    response = secured.http.get(url, headers={"Accept": "application/json"})
    if response.status_code != httpx.codes.OK:
        return summarize(response)
    # A join starts after its input's initial results, or just before them.
    return [
        VARYING_TEXT.sub("", json.dumps(event["Body"])) for event in response.json() if event["Event-Type"] != "first"
    ]


def query_histories(http):
    """Return the responses to queries that read each history, with and without a pattern that narrows the keys."""
    responses = []
    for name in GRAPHS_BY_NAME:
        for pattern in ("", "GRAPH ?g { ?s a :Sensor }", "GRAPH <urn:hidden> { ?s :v [] }"):
            clause = f"SERVICE h:{name} {{ [] h:key ?s ; h:value ?v }}"
            query = f"{PREFIX} PREFIX h: <urn:triplewire:history:> SELECT * {{ {pattern} {clause} }}"
            response = http.post("/query", data={"query": query}, headers={"Accept": "text/csv"})
            assert response.status_code == (200 if name == "mine" else 400)
            responses.append(summarize(response))
    return responses


def observe(secured):
    """Return what the client can read of all streams, histories and derived graphs."""
    http = secured.http
    views = {"streams": [dataset["dct:title"] for dataset in http.get("/streams").json()["dcat:dataset"]]}
    views["histories"] = summarize(http.get("/history"))
    views["clauses"] = query_histories(http)
    for name in GRAPHS_BY_NAME:
        views[f"history {name}"] = summarize(http.get(f"/history/{name}", headers={"Accept": "text/csv"}))
        views[f"stream {name}"] = [read_stream(secured, stream) for stream in (name, f"{name}-copy")]
    for graph in DERIVED_GRAPHS:
        query = {"query": f"SELECT ?p (COUNT(*) AS ?n) {{ GRAPH <{graph}> {{ ?s ?p ?o }} }} GROUP BY ?p"}
        views[graph] = (
            summarize(http.post("/query", data=query, headers={"Accept": "text/csv"})),
            http.get("/rdf-graph-store", params={"graph": graph}).status_code,
        )
    return views


def observe_anonymously(secured):
    """Return what a caller without a login can read of all graphs and histories."""
    query = "SELECT ?g ?p (COUNT(*) AS ?n) { GRAPH ?g { ?s ?p ?o } } GROUP BY ?g ?p"
    paths = ["/history", *(f"/history/{name}?format=csv" for name in GRAPHS_BY_NAME), "/streams", "/health"]
    paths += (f"/rdf-graph-store?graph={graph}" for graph in DERIVED_GRAPHS if "hidden" in graph)
    with httpx.Client(base_url=secured.running.http) as http:
        views = {path: summarize(http.get(path)) for path in paths}
        views["clauses"] = query_histories(http)
        views["graphs"] = summarize(http.post("/query", data={"query": query}, headers={"Accept": "text/csv"}))
    return views


def draw_data_update(draw, graph):
    verb = draw.choice(["INSERT", "INSERT", "DELETE"])
    return f"{PREFIX}{verb} DATA {{ GRAPH <{graph}> {{ {' . '.join(draw.sample(TRIPLES, 3))} }} }}"


@pytest.mark.parametrize("seed", [1, 2])
def test_client_cannot_distinguish_brokers_that_differ_in_an_unreadable_graph(tmp_path, seed):
    draw = random.Random(seed)
    with ExitStack() as stack:
        brokers = one, other = [start_broker(stack, tmp_path / name) for name in ("one", "other")]
        for _ in range(8):
            other.update(draw_data_update(draw, "urn:hidden")).raise_for_status()
            updates = [draw_data_update(draw, "urn:mine")]
            updates += (
                PREFIX + template.format(draw.choice(DERIVED_GRAPHS), draw.choice(TRIPLES))
                for template in DERIVED_GRAPH_UPDATES
            )
            for update in updates:
                first, second = (summarize(broker.http.post("/update", data={"update": update})) for broker in brokers)
                assert first == second, update
            put = {"params": {"graph": draw.choice(DERIVED_GRAPHS)}, "headers": {"Content-Type": "text/turtle"}}
            assert summarize(one.http.put("/rdf-graph-store", **put)) == summarize(
                other.http.put("/rdf-graph-store", **put)
            )
            wait_until(lambda: observe(one) == observe(other))  # streams and histories follow a moment later
            wait_until(lambda: observe_anonymously(one) == observe_anonymously(other))
        public_views = observe_anonymously(one)
        assert public_views["graphs"][0] == public_views["/history/mine?format=csv"][0] == httpx.codes.OK
        views = observe(one)
        assert views["streams"] == ["events", "mine", "mine-copy"]
        assert all(views["stream mine"])
        assert views["history mine"][0] == views["urn:triplewire:report:urn:mine"][1] == httpx.codes.OK


OWN_GRAPHS = {name: f"urn:triplewire:user:client:{name}" for name in ("ann", "bob")}
USERS = """
[groups.staff]
scopes = ["query", "update", "subscribe"]
read = ["default", "self"]
write = ["default", "self"]

[clients.ann]
groups = ["staff"]

[clients.bob]
groups = ["staff"]
"""
PRIVATE_TRIPLES = [*TRIPLES, ":a :in :hall", ":b :in :hall", ":b :in :lab", ":in rdfs:domain :Sensor"]
SHARED_TRIPLES = [":hall a :Room", ":lab a :Room", ":Device rdfs:subClassOf :Thing", ":v rdfs:domain :Meter", ":a :v 3"]
USER_QUERIES = [
    "SELECT * { GRAPH ?g { ?s ?p ?o } FILTER(!STRSTARTS(STR(?g), 'urn:triplewire:report')) }",
    "SELECT ?g ?p (COUNT(*) AS ?n) { GRAPH ?g { ?s ?p ?o } } GROUP BY ?g ?p",
    "SELECT ?g ?node { GRAPH ?g { [] <http://www.w3.org/ns/shacl#focusNode> ?node } }",
    "SELECT * { ?room a :Room OPTIONAL { GRAPH ?g { ?s :in ?room } } }",
    "SELECT * { ?s ?p ?o }",
    f"SELECT * {{ GRAPH <{OWN_GRAPHS['bob']}> {{ ?s :v ?v }} }}",
]


def start_broker_for_users(stack, directory):
    directory.mkdir()
    settings = [
        f"store.data={directory / 'data'}",
        *("inference.rules=rdfs-plus", "inference.graphs=self", "validation.graphs=default,self"),
        *(f"validation.shapes={write_shapes(directory, SENSOR_SHAPE)}", "validation.refuse=true"),
    ]
    for name, graph in {**{name: f"<{iri}>" for name, iri in OWN_GRAPHS.items()}, "any": "?g"}.items():
        query = f"SELECT ?s ?v {{ GRAPH {graph} {{ ?s <http://example.org/v> ?v }} }}"
        settings += f"history.{name}.query={query}", f"history.{name}.key=s", f"history.{name}.value=v"
    return stack.enter_context(SecuredBroker(directory, *settings, permissions=PERMISSIONS + USERS))


class User:
    """A user with a resumable subscription to each query."""

    def __init__(self, stack, secured, name):
        self._stack, self._secured = stack, secured
        self.headers = secured.headers(name)
        self.results = [AccumulatedResults() for _ in USER_QUERIES]
        self.resume_points = [{} for _ in USER_QUERIES]
        self.connect()

    def connect(self):
        """Open a new connection, and resume the subscriptions of the earlier one."""
        socket = Subscriber(
            self._secured.running.wss, ssl=self._secured.authority.context(), additional_headers=self.headers
        )
        self.socket = self._stack.enter_context(socket)
        for number, resume in enumerate(self.resume_points):
            self._hear(self.subscribe(number, resume))

    def subscribe(self, number, resume):
        return self.socket.subscribe(PREFIX + USER_QUERIES[number], alias=str(number), resume=resume)

    def catch_up(self):
        for message in self.socket.all_so_far():
            self._hear(message["notification"])

    def _hear(self, notification):
        number = int(notification["alias"])
        self.results[number].hear(notification)
        self.resume_points[number] = {"spuid": notification["spuid"], "sequence": notification["sequence"]}

    def update(self, text):
        return summarize(self._secured.update(text, self.headers, quads="count"))

    def observe(self):
        """Return the user's subscriptions, queries, histories and exports."""
        self.catch_up()
        http = self._secured.http
        views = {"subscriptions": [(results.sequence, results.rows) for results in self.results]}
        for query in USER_QUERIES:
            headers = self.headers | {"Accept": "text/csv"}
            views[query] = summarize(http.post("/query", data={"query": PREFIX + query}, headers=headers))
        paths = ["/history", "/health", *(f"/history/{name}?format=csv" for name in (*OWN_GRAPHS, "any"))]
        kinds = "", "urn:triplewire:inferred:", "urn:triplewire:report:"
        paths += (f"/rdf-graph-store?graph={kind}{OWN_GRAPHS['bob']}" for kind in kinds)
        views |= {path: summarize(http.get(path, headers=self.headers)) for path in paths}
        views["export"] = summarize(
            http.get("/rdf-graph-store", headers=self.headers | {"Accept": "application/n-quads"})
        )
        return views


def draw_private_update(draw, name):
    verb = draw.choice(["INSERT", "INSERT", "DELETE"])
    return f"{PREFIX}{verb} DATA {{ GRAPH <{OWN_GRAPHS[name]}> {{ {' . '.join(draw.sample(PRIVATE_TRIPLES, 2))} }} }}"


@pytest.mark.parametrize("seed", [1, 2])
def test_user_cannot_distinguish_brokers_that_differ_in_the_own_graph_of_another(tmp_path, seed):
    draw = random.Random(seed)
    with ExitStack() as stack:
        brokers = _, other = [start_broker_for_users(stack, tmp_path / name) for name in ("one", "other")]
        bob = User(stack, other, "bob")  # first, so that the cache has his results
        anns = first, second = [User(stack, broker, "ann") for broker in brokers]
        for ann in anns:
            ann.update(f"{PREFIX}INSERT DATA {{ :hall a :Room . :lab a :Room }}")
        assert (
            bob.update(f"{PREFIX}INSERT DATA {{ GRAPH <{OWN_GRAPHS['bob']}> {{ :c a :Sensor ; :in :lab ; :v 9 }} }}")[0]
            == 200
        )
        for step in range(12):
            if is_offline := step % 3 == 1:
                for ann in anns:
                    ann.socket.cut()
            bob.update(draw_private_update(draw, "bob"))
            shared = f"{PREFIX}{draw.choice(['INSERT', 'DELETE'])} DATA {{ {draw.choice(SHARED_TRIPLES)} }}"
            for update in (draw_private_update(draw, "ann"), shared, draw_private_update(draw, "bob")):
                assert first.update(update) == second.update(update), update
            if is_offline:
                for ann in anns:
                    ann.connect()
            wait_until(lambda: first.observe() == second.observe())  # histories follow a moment later
        for ann in anns:
            ann.update(f"{PREFIX}DELETE DATA {{ :lab a :Room }}")
        wait_until(lambda: first.observe() == second.observe())
        views, bob_views = second.observe(), bob.observe()
        assert views["/history/ann?format=csv"][0] == bob_views["/history/bob?format=csv"][0] == httpx.codes.OK
        assert any(OWN_GRAPHS["ann"] in line for line in views["export"][1])
        assert any("example.org/c" in line for line in bob_views[USER_QUERIES[2]][1])
        # With the ID of Bob's lost subscription, Ann gets only a new one of her own.
        bob.socket.cut()
        notification = second.subscribe(0, bob.resume_points[0])
        assert notification["sequence"] == 0
        assert OWN_GRAPHS["bob"] not in json.dumps(notification)
