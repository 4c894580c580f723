"""Tests of the pytest fixture `triplewire` and of `embedded_broker`."""

from __future__ import annotations

import gzip
import json
from http.server import BaseHTTPRequestHandler, HTTPServer
from threading import Thread

import httpx
import pytest
from support.waiting import wait_until

from triplewire.broker.errors import ConfigError
from triplewire.clients import BrokerRefused, Subscriber
from triplewire.clients.testing import _embedded_broker_fixture, embedded_broker  # noqa: F401 - found as a plugin once installed

pytest_plugins = ["pytester"]
PROFILE = {
    "host": "example.org",
    "sparql11protocol": {"protocol": "https", "port": 443, "query": {"path": "/q"}, "update": {"path": "/u"}},
    "sparql11seprotocol": {"protocol": "wss", "availableProtocols": {"wss": {"port": 443, "path": "/s"}}},
    "updates": {"SET": {"sparql": "INSERT DATA { <urn:a> <urn:n> ?n }", "forcedBindings": {"n": {"type": "literal"}}}},
    "queries": {"ALL": {"sparql": "SELECT ?n { ?s <urn:n> ?n }", "host": "elsewhere.example.org"}},
}
USER_TEST_MODULE = """
import pytest

@pytest.mark.parametrize("n", range(2))
def test_own(triplewire, n):
    with triplewire.connect("own.jsap") as app:
        changes = app.follow("ALL")
        assert next(changes).rows == []
        app.update("SET", n=n)
        assert next(changes).added == [{"n": n}]
"""


@pytest.mark.slow
@pytest.mark.parametrize("n", range(2))
def test_pytest_fixture_connects_a_profile_to_an_empty_embedded_broker_instead_of_its_host(triplewire, tmp_path, n):
    path = tmp_path / "own.jsap"
    path.write_text(json.dumps(PROFILE))
    with triplewire.connect(path) as app:
        changes = app.follow("ALL")
        assert next(changes).rows == []
        app.update("SET", n=n)
        assert next(changes).added == [{"n": n}]


@pytest.mark.slow
def test_pytest_plugin_provides_the_triplewire_fixture_to_tests_of_another_project(pytester):
    pytester.makefile(".jsap", own=json.dumps(PROFILE))
    pytester.makepyfile(USER_TEST_MODULE)
    pytester.runpytest_subprocess("-p", "triplewire.clients.testing", "-p", "no:triplewire").assert_outcomes(passed=2)


async def test_embedded_broker_serves_blocking_and_async_clients():
    with embedded_broker(limits__sockets=5) as broker, Subscriber(broker.subscribe_url) as subscriber:
        assert subscriber.subscribe("ASK {}").answer
        async with broker.connect() as app:
            assert (await app.query("ASK {}"))[0].boolean


def test_unknown_broker_setting_raises():
    with (
        pytest.raises(Exception, match=r"limits\.socket\b"),
        embedded_broker(limits__socket=5),
    ):
        pass


SITE_SETTINGS = """
http = {{host = "127.0.0.1", port = {port}}}
tls = {{certificate = "absent.pem", key = "absent.key", https_port = {port}}}
paths = {{update = "/elsewhere"}}
store = {{data = "{folder}/data", engine = "disk"}}
security = {{enabled = true, directory = "{folder}/keys", permissions = "absent.toml"}}
sparql.prefixes = {{own = "urn:own:"}}
validation = {{shapes = ["shapes.ttl"], refuse = true}}
updates.add = {{update = "INSERT DATA {{ ?d own:n ?n }}", types = {{d = "iri", n = "xsd:integer"}}}}
history.numbers = {{query = "SELECT * {{ ?d own:n ?n }}", key = "d", value = "n"}}
inputs.posts = {{receive = true, sensor = "id", values = ["t"], secret = "absent.txt", directory = "{folder}/posts"}}
inputs.feed = {{url = "{url}/feed", sensor = "id", values = ["h"]}}
outputs.pager = {{url = "{url}/pager", query = "SELECT * {{ ?d own:n ?n }}", secret = "absent.txt"}}
outputs.log = {{url = "{url}/log", query = "SELECT * {{ ?d own:n ?n }}", directory = "{folder}/log"}}
relay.trackers = ["{url}"]
streams.shared.overlay = true
streams.mirror = {{kind = "relay", url = "{url}/streams/events"}}
"""
SHAPES = """
PREFIX sh: <http://www.w3.org/ns/shacl#>
[] sh:targetSubjectsOf <urn:own:n> ; sh:path <urn:own:n> ; sh:maxCount 1 .
"""


@pytest.fixture
def site():
    """Run a server that stands for everything on the real site, and records the paths that are requested."""

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self):
            server.paths.append(self.path)
            self.rfile.read(int(self.headers.get("Content-Length", 0)))
            self.send_response(204)
            self.end_headers()

        do_GET = do_POST  # noqa: N815

    with HTTPServer(("127.0.0.1", 0), Handler) as server:
        server.paths = []
        server.url = f"http://127.0.0.1:{server.server_port}"
        Thread(target=server.serve_forever, args=(0.01,)).start()
        yield server
        server.shutdown()


@pytest.mark.slow
def test_settings_file_gives_the_application_but_does_not_reach_the_site(tmp_path, site):
    path = tmp_path / "broker.toml"
    path.write_text(SITE_SETTINGS.format(port=site.server_port, url=site.url, folder=tmp_path))
    (tmp_path / "shapes.ttl").write_text(SHAPES)
    for run in (1, 2):  # each run starts empty
        with (
            embedded_broker(path, outputs__log__url=f"{site.url}/mock", store__data=None) as broker,
            broker.connect() as app,
        ):
            assert app.run("add", d="urn:d", n=run).added == 1
            with pytest.raises(BrokerRefused):
                app.run("add", d="urn:d", n=3)
            httpx.post(f"{broker.url}/inputs/posts", json={"id": "a", "t": 1}).raise_for_status()
            wait_until(lambda: [point.value for point in app.points("numbers")] == [run])  # noqa: B023
            wait_until(lambda: site.paths)
        assert set(site.paths) == {"/mock"}
        site.paths.clear()
    assert {file.name for file in tmp_path.iterdir()} == {"broker.toml", "shapes.ttl"}


@pytest.mark.parametrize(
    "text",
    [
        'store.query_endpoint = "{url}"',
        'follow.url = "{url}"',
        'journal.kafka = "127.0.0.1:{port}"',
        'streams.copy = {{kind = "relay", url = "{url}/a", store_graph = "urn:g", store_mode = "copy"}}',
    ],
)
def test_settings_file_does_not_connect_the_broker_to_a_real_dataset(tmp_path, site, text):
    path = tmp_path / "broker.toml"
    path.write_text(text.format(port=site.server_port, url=site.url))
    with embedded_broker(config=str(path)) as broker, broker.connect() as app:
        assert app.update("INSERT DATA { <urn:a> <urn:n> 1 }").added == 1
    assert not site.paths


@pytest.mark.parametrize("text", ["http.prot = 1", "tls = 1", "["])
def test_invalid_settings_file_raises(tmp_path, text):
    path = tmp_path / "broker.toml"
    path.write_text(text)
    with pytest.raises(ConfigError), embedded_broker(path):
        pass


def test_load_reads_compressed_files_and_expands_the_prefix_of_a_graph(tmp_path):
    path = tmp_path / "rooms.trig.gz"
    path.write_bytes(gzip.compress(b"<urn:a> <urn:n> 1 . <urn:named> { <urn:a> <urn:n> 2 }"))
    with embedded_broker(sparql__prefixes__ex="http://example.org/") as broker, broker.connect() as app:
        broker.load(path, graph="ex:rooms")
        rows = app.query("SELECT (STR(?g) AS ?name) ?n { GRAPH ?g { ?s ?p ?n } } ORDER BY ?n")
        assert rows == [{"name": "http://example.org/rooms", "n": 1}, {"name": "urn:named", "n": 2}]
        broker.load(str(path))
        assert app.query("SELECT ?n { ?s ?p ?n }") == [{"n": 1}]


def test_load_raises_for_a_missing_or_invalid_file(triplewire, tmp_path):
    path = tmp_path / "rooms.ttl"
    with pytest.raises(FileNotFoundError):
        triplewire.load(path)
    path.write_text("<urn:a> <urn:n> .")
    with pytest.raises(ValueError, match=r"rooms\.ttl"):
        triplewire.load(path)
