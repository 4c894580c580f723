"""A whole broker in front of Fuseki with TDB2 and a text index: subscribers must have Fuseki's own answers."""

from __future__ import annotations

import os
import subprocess
import sysconfig
from contextlib import ExitStack, contextmanager
from pathlib import Path

import httpx
import pytest
from foreign.sparql_stores import fuseki_on_disk
from support.book_blocks import parse_fenced_blocks
from support.running import RunningBroker, free_port
from support.waiting import wait_until

from triplewire.clients import connect

pytestmark = [pytest.mark.interop, pytest.mark.timeout(400)]

PREFIXES = """PREFIX : <http://example.org/> PREFIX text: <http://jena.apache.org/text#>
PREFIX rdf: <http://www.w3.org/1999/02/22-rdf-syntax-ns#> PREFIX rdfs: <http://www.w3.org/2000/01/rdf-schema#>
PREFIX list: <http://jena.apache.org/ARQ/list#> """
VALUES = f"{PREFIXES} SELECT ?x {{ ?s :p ?x }} ORDER BY DESC(?s) ?x"
STORES_PAGE = Path(__file__).parents[2] / "docs/run/stores.md"


class Fuseki:
    """A Fuseki that keeps its port and its data across restarts."""

    def __init__(self, folder):
        self._folder = folder
        self.port = free_port()
        self.start()

    def start(self):
        self.store = fuseki_on_disk(self._folder, self.port, has_text_index=True)

    def update(self, text):
        httpx.post(self.store.update, data={"update": PREFIXES + text}, timeout=60).raise_for_status()

    def wait_until_equal(self, live, row_count, query=VALUES):
        """Wait until a live query has Fuseki's values of ?x in their order."""
        expected = select(self.store.query, query)
        assert len(expected) == row_count
        wait_until(
            lambda: live.status == "live" and [str(row.x) for row in live.rows] == expected,
            message=lambda: f"{live.status}: {live.rows} instead of {expected}",
        )

    @contextmanager
    def run_broker(self, *arguments):
        """Run a broker that has no periodic refresh, which would hide a missed change."""
        settings = [f"query_endpoint={self.store.query}", f"update_endpoint={self.store.update}", "refresh_s=0"]
        broker = RunningBroker.start(*(f"--set=store.{setting}" for setting in settings), *arguments, memory=False)
        try:
            yield broker
        finally:
            broker.stop()


def select(url, query):
    response = httpx.post(url, data={"query": query}, headers={"Accept": "application/sparql-results+json"}, timeout=60)
    return [row["x"]["value"] for row in response.json()["results"]["bindings"]]


@pytest.fixture(scope="module")
def shared_fuseki(tmp_path_factory):
    server = Fuseki(tmp_path_factory.mktemp("fuseki"))
    yield server
    server.store.stop()


@pytest.fixture
def fuseki(shared_fuseki):
    shared_fuseki.update("DROP ALL")
    return shared_fuseki


@pytest.mark.parametrize(
    ("pattern", "data"),
    [
        ("?x text:query 'quantum'", ":a rdfs:label 'Quantum optics'"),
        ("(?x ?score) text:query (rdfs:label 'opt*' 10)", ":a rdfs:label 'Quantum optics'"),
        ("GRAPH <urn:x-arq:UnionGraph> { ?s :p ?x }", "GRAPH :g { :a :p 1 }"),
        ("?s :p ?x", "GRAPH <urn:x-arq:DefaultGraph> { :a :p 1 }"),
        (":list list:member ?x", ":list rdf:first 1 ; rdf:rest rdf:nil"),
        (":bag rdfs:member ?x", ":bag a rdf:Bag ; rdf:_1 1"),
        ("?s :p ?x", ":a :p <http://example.org/list?filter[year]=2020>"),
    ],
)
def test_subscribers_follow_jenas_extensions_and_invalid_iris(fuseki, pattern, data):
    query = f"{PREFIXES} SELECT ?x {{ {pattern} }} ORDER BY ?x"
    with (
        fuseki.run_broker("--set=store.endpoint_separate_graphs=true") as broker,
        connect(broker.http) as app,
        app.live(query) as live,
    ):
        for operation, row_count in (("INSERT", 1), ("DELETE", 0)):
            app.update(f"{PREFIXES} {operation} DATA {{ {data} }}")
            fuseki.wait_until_equal(live, row_count, query)


def test_new_subscriber_reveals_a_bypassing_write_to_all(fuseki):
    with fuseki.run_broker() as broker, connect(broker.http) as app, app.live(VALUES) as first:
        fuseki.update("INSERT DATA { :a :p 1 . :b :p 2 }")
        with connect(broker.http) as other_app, other_app.live(VALUES) as second:
            assert [row.x for row in second.rows] == [2, 1]
        fuseki.wait_until_equal(first, 2)


def test_interval_reveals_bypassing_writes(fuseki):
    with fuseki.run_broker("--set=store.refresh_s=1") as broker, connect(broker.http) as app, app.live(VALUES) as live:
        for count, subject in enumerate("bac", 1):
            fuseki.update(f"INSERT DATA {{ :{subject} :p {count} }}")
            fuseki.wait_until_equal(live, count)


def test_rows_stay_ordered_in_a_burst(fuseki):
    with (
        fuseki.run_broker("--set=store.endpoint_burst_s=0") as broker,
        connect(broker.http) as app,
        app.live(VALUES) as live,
    ):
        for number in range(20):
            app.update(f"{PREFIXES} INSERT DATA {{ :s{number * 7 % 20} :p {number} }}")
        fuseki.wait_until_equal(live, 20)


def test_restart_of_fuseki_refreshes_the_subscribers_of_an_idle_broker(fuseki):
    with fuseki.run_broker() as broker, connect(broker.http) as app, app.live(VALUES) as live:
        fuseki.update("INSERT DATA { :a :p 1 }")
        fuseki.store.stop()
        wait_until(lambda: httpx.get(f"{broker.http}/health").json()["status"] == "degraded")
        fuseki.start()
        fuseki.wait_until_equal(live, 1)
        assert httpx.get(f"{broker.http}/health").json()["status"] == "ok"


def test_subscriber_outlasts_a_restart_of_the_broker_and_a_late_start_of_fuseki(fuseki):
    ports = ("--http-port", str(free_port()), "--ws-port", str(free_port()))
    with ExitStack() as stack:
        with fuseki.run_broker(*ports) as broker:
            live = stack.enter_context(stack.enter_context(connect(broker.http)).live(VALUES))
        fuseki.update("INSERT DATA { :a :p 1 }")
        with fuseki.run_broker(*ports):
            fuseki.wait_until_equal(live, 1)
        fuseki.update("INSERT DATA { :b :p 2 }")
        fuseki.store.stop()
        with fuseki.run_broker(*ports):
            wait_until(lambda: getattr(live.error, "status", None) == 502)
            fuseki.start()
            fuseki.wait_until_equal(live, 2)
            stack.close()


def test_steps_of_the_manual_move_the_dataset_to_the_embedded_store(fuseki, tmp_path, monkeypatch):
    fuseki.update("INSERT DATA { _:b :p 'é'@fr , 1 . GRAPH :g { _:b :q :a } }")
    section = STORES_PAGE.read_text().partition("## Move from Fuseki")[2].partition("\n## ")[0]
    dump, load, serve, compare = (block.text for block in parse_fenced_blocks(section))

    def run(script):
        script = script.replace("localhost:3030", f"127.0.0.1:{fuseki.port}")
        environment = os.environ | {"PATH": f"{sysconfig.get_path('scripts')}:{os.environ['PATH']}"}
        return subprocess.check_output(["bash", "-ec", script], cwd=tmp_path, env=environment, text=True)

    run(f"touch broker.toml\n{dump}{load}")
    monkeypatch.chdir(tmp_path)
    broker = RunningBroker.start(*serve.split()[2:], memory=False)
    try:
        assert run(compare.replace("http://localhost:8000", broker.http)).split() == ["quads", "3"] * 2
        shared_node = f"{PREFIXES} SELECT ?x {{ ?b :p 'é'@fr GRAPH :g {{ ?b :q ?x }} }}"
        assert select(f"{broker.http}/query", shared_node) == ["http://example.org/a"]
    finally:
        broker.stop()
