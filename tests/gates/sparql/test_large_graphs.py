"""Entity tags of graphs that are too large to hash before the response."""

from __future__ import annotations

import shutil
from contextlib import contextmanager

import httpx
import pytest
from pyoxigraph import NamedNode, Quad, Store
from support.running import RunningBroker
from support.waiting import wait_until

from triplewire.broker.dataset.costs.churn import DeletedQuadTracker
from triplewire.broker.dataset.dataset import Dataset
from triplewire.broker.dataset.digests import MAX_SMALL_GRAPH_QUADS
from triplewire.broker.dataset.offline import OfflineRdfLoader
from triplewire.broker.wire.media import N_QUADS

pytestmark = pytest.mark.slow

STORE = "/rdf-graph-store"
FIRST, SECOND, SMALL = f"{STORE}?default", f"{STORE}?graph=urn:second", f"{STORE}?graph=urn:small"
SIZE = MAX_SMALL_GRAPH_QUADS + 1


@pytest.fixture(scope="module")
def loaded(tmp_path_factory):
    """Return a data directory with two large graphs that have the same triples."""
    folder = tmp_path_factory.mktemp("large")
    lines = (f"<urn:s> <urn:p> <urn:{n}> {graph} .\n" for graph in ("", "<urn:second>") for n in range(SIZE))
    (folder / "data.nq").write_text("".join(lines))
    with OfflineRdfLoader(folder / "data", "disk") as loader, (folder / "data.nq").open("rb") as file:
        loader.load(file, N_QUADS.oxigraph_format, "urn:base", None)
    return folder / "data"


@pytest.fixture
def data(loaded, tmp_path):
    return shutil.copytree(loaded, tmp_path / "data")


@contextmanager
def serve(*arguments):
    broker = RunningBroker.start(*arguments, memory=False)
    try:
        with httpx.Client(base_url=broker.http, headers={"Accept-Encoding": "identity"}) as http:
            yield http
    finally:
        broker.stop()


def read_tag(http, url):
    return http.head(url).raise_for_status().headers["etag"]


def add(http, url, number, tag=None):
    headers = {"Content-Type": "text/turtle"} | ({"If-Match": tag} if tag else {})
    return http.post(url, content=f"<urn:s> <urn:added> {number} .", headers=headers).status_code


def test_version_holds_until_its_own_graph_is_written_or_the_broker_stops(data):
    with serve(f"--data={data}", "--set=store.engine=disk") as http:
        first, second, whole = (read_tag(http, url) for url in (FIRST, SECOND, STORE))
        assert [tag[1] for tag in (first, second, whole)] == ["v"] * 3
        assert add(http, SECOND, 1, first) == 412
        assert [add(http, SMALL, 1), add(http, SECOND, 1, second), add(http, SECOND, 2, second)] == [201, 204, 412]
        assert read_tag(http, SMALL)[1] != "v"
        assert http.head(STORE, headers={"If-None-Match": whole}).status_code == 200
        assert http.get(FIRST, headers={"If-None-Match": first}).status_code == 304
        response = http.get(FIRST, headers={"If-Match": first})
        assert (response.headers["etag"], response.text.count("<urn:") > SIZE) == (first, True)
    with serve(f"--data={data}", "--set=store.engine=disk") as http:
        assert add(http, FIRST, 1, first) == 412
        assert add(http, FIRST, 1, read_tag(http, FIRST)) == 204


def test_hash_of_a_large_graph_is_still_accepted(data):
    store = Store()
    store.extend(Quad(NamedNode("urn:s"), NamedNode("urn:p"), NamedNode(f"urn:{n}")) for n in range(SIZE))
    digest = Dataset(store, DeletedQuadTracker(0)).graph_digests.read(None).digest
    with serve(f"--data={data}", "--set=store.engine=disk") as http:
        version = read_tag(http, FIRST)
        tag = f'"{digest}-{version.partition("-")[2]}'
        assert http.head(FIRST, headers={"If-Match": tag}).status_code == 200
        response = http.head(FIRST, headers={"If-None-Match": version})
        assert (response.status_code, response.headers["etag"]) == (304, version)
        assert [add(http, FIRST, number, tag) for number in range(2)] == [204, 412]


def test_tags_of_a_follower_and_its_leader_allow_one_write_each(data):
    with serve(f"--data={data}", "--set=store.engine=disk") as leader, serve(f"--follow={leader.base_url}") as follower:
        for reader in (leader, follower):
            tag = read_tag(reader, FIRST)
            assert [add(follower, FIRST, f'"{tag[1:9]}{n}"', tag) for n in range(2)] == [204, 412]
        wait_until(lambda: read_tag(follower, SECOND)[1] != "v")
        tag = read_tag(follower, SECOND)
        assert [add(leader, SECOND, number, tag) for number in range(2)] == [204, 412]
