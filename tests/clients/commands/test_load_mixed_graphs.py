"""`triplewire load` of a file whose batches have several graphs."""

from __future__ import annotations

from contextlib import closing
from random import Random

import httpx
import pytest
from pyoxigraph import RdfFormat, parse, serialize
from support.datasets import canonicalize
from support.examples import slow_after
from support.random_quads import generate_quads
from support.running import RunningBroker
from support.secured import SecuredBroker
from support.stub_endpoint import StubEndpoint

from triplewire.clients import SparqlClient, cli
from triplewire.clients.commands.load import split_into_batches

TRIG = "<a:s> <a:p> _:b . <http://localhost/g> { _:b <a:p> 1 } <http://localhost/hidden> { _:b <a:p> 2 }"


def load(url, path, *options):
    return cli.run(["load", "--url", url, str(path), *options])


def read_dataset(url):
    return canonicalize(parse(httpx.get(f"{url}/rdf-graph-store").content, RdfFormat.N_QUADS))


@pytest.fixture
def trig_file(tmp_path):
    (tmp_path / "a.trig").write_text(TRIG)
    return tmp_path / "a.trig"


@pytest.mark.parametrize("seed", slow_after(3, range(20)))
def test_load_gives_the_same_dataset_as_insert_data(empty_broker, tmp_path, seed):
    random = Random(seed)
    quads = generate_quads(random, 60)
    serialize(quads, tmp_path / "a.nq")
    assert load(empty_broker.http, tmp_path / "a.nq", f"--batch-bytes={random.choice([300, 100_000])}") == 0
    loaded = read_dataset(empty_broker.http)

    with SparqlClient(empty_broker.http) as client:
        client.update("DROP ALL")
        (batch,) = split_into_batches(quads)
        client.update(batch.to_insert_data())
    assert loaded == read_dataset(empty_broker.http) == canonicalize(quads)


def test_batch_is_sent_as_a_document(fake, trig_file):
    assert load(fake.http, trig_file) == 0
    assert [request["path"] for request in fake.requests] == ["/rdf-graph-store"]


def test_derived_graph_as_the_target_is_refused_and_not_left_out(empty_broker, trig_file):
    assert load(empty_broker.http, trig_file, "--graph=urn:triplewire:inferred") == 1
    assert read_dataset(empty_broker.http) == []


@pytest.mark.parametrize(
    ("status", "code", "later_paths"),
    [
        (400, "bad_request", ["/update", "/update"]),
        (404, "not_found", ["/update", "/update"]),
        (400, "parsing failed", []),
        (500, "store_error", []),
    ],
)
def test_updates_are_sent_only_to_a_server_that_takes_no_dataset(tmp_path, status, code, later_paths):
    (tmp_path / "a.trig").write_text("_:a <a:p> 1 . _:b <a:p> 1 . <a:g> { _:a <a:p> 2 . _:b <a:p> 2 }")
    refusal = f'{{"error": "{code}", "error_description": "no", "status_code": {status}}}'
    with closing(StubEndpoint()) as stub:
        stub.answer = lambda body: (
            (200, "text/plain", "") if "INSERT" in body else (status, "application/json", refusal)
        )
        exit_code = load(stub.url, tmp_path / "a.trig", "--batch-bytes=1")
    assert [path for _, path, _, _ in stub.asked] == ["/rdf-graph-store", *later_paths]
    assert (exit_code == 0) == bool(later_paths)


@pytest.mark.slow
def test_batch_needs_the_right_to_append_to_each_of_its_graphs(tmp_path, trig_file):
    permissions = """
    [clients.all]
    scopes = ["query"]
    read = ["*"]
    [clients.few]
    scopes = ["update"]
    append = ["http://localhost/g", "http://localhost/hidden"]
    """
    with SecuredBroker(tmp_path, permissions=permissions) as broker:
        login = ["--insecure", "--token", broker.token("few")]
        assert load(broker.running.https, trig_file, *login) == 1
        assert not broker.http.get("/rdf-graph-store", headers=broker.headers()).text
        assert load(broker.running.https, trig_file, "--graph=http://localhost/g", *login) == 0
        assert len(broker.http.get("/rdf-graph-store", headers=broker.headers()).text.splitlines()) == 3


@pytest.mark.slow
def test_remote_store_gets_one_blank_node_for_all_graphs(oxigraph, trig_file):
    broker = RunningBroker.start(
        f"--set=store.query_endpoint={oxigraph.query}",
        f"--set=store.update_endpoint={oxigraph.update}",
        memory=False,
    )
    try:
        assert load(broker.http, trig_file) == 0
        assert read_dataset(broker.http) == canonicalize(parse(TRIG, RdfFormat.TRIG))
    finally:
        broker.stop()


@pytest.mark.slow
def test_document_that_is_too_large_for_one_request_can_be_loaded(tmp_path):
    document = "".join(f"<a:s> <a:p> <a:{number}> <a:g{number % 2}> .\n" for number in range(100))
    (tmp_path / "a.nq").write_text(document)
    broker = RunningBroker.start("--set=limits.body_bytes=1000")
    try:
        headers = {"Content-Type": "application/n-quads"}
        refusal = httpx.put(f"{broker.http}/rdf-graph-store", content=document, headers=headers)
        assert refusal.status_code == 413
        assert "limits.body_bytes" in refusal.text
        assert "triplewire load" in refusal.text
        assert load(broker.http, tmp_path / "a.nq", "--batch-bytes=800") == 0
        assert len(read_dataset(broker.http)) == 100
    finally:
        broker.stop()
