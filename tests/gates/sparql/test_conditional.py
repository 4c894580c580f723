"""Entity tags, If-Match and If-None-Match in the Graph Store."""

from __future__ import annotations

import shutil
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from support.conditional import assert_no_increment_is_lost
from support.running import RunningBroker
from support.secured import SecuredBroker
from support.sparql import Sparql
from support.waiting import wait_until

DATASET = "/rdf-graph-store"
GRAPH, DEFAULT, MISSING = f"{DATASET}?graph=urn:g", f"{DATASET}?default", f"{DATASET}?graph=urn:missing"
RESET = "DROP ALL; INSERT DATA { <urn:s> <urn:p> 0 GRAPH <urn:g> { <urn:s> <urn:p> 0 } }"


@pytest.fixture
def http(sparql):
    sparql.update(RESET)
    return sparql.http


def read_tag(http, url, **headers):
    return http.get(url, headers=headers).raise_for_status().headers["etag"]


def write(http, method, url, headers):
    headers = {"Content-Type": "application/trig" if url == DATASET else "text/turtle"} | headers
    return http.request(method, url, content=None if method == "DELETE" else "<urn:s> <urn:p> 1 .", headers=headers)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("method", "url"),
    [(method, url) for method in ("PUT", "POST", "DELETE") for url in (GRAPH, DEFAULT, DATASET)][:-1],
)
def test_write_is_applied_only_if_its_conditions_hold(http, method, url):
    tag, before = read_tag(http, url), http.get(DATASET).text
    for headers in (
        {"If-Match": '"stale"'},
        {"If-Match": '"*"'},
        {"If-Match": f"W/{tag}"},
        {"If-None-Match": "*"},
        {"If-None-Match": f'"other", W/{tag}'},
        {"If-Match": tag, "If-None-Match": tag},
    ):
        response = write(http, method, url, headers)
        assert (response.status_code, response.json()["error"]) == (412, "precondition_failed")
    assert http.get(DATASET).text == before
    assert write(http, method, url, {"If-Match": f'"a,b" ,, {tag}', "If-None-Match": '"other"'}).status_code == 204
    assert http.get(DATASET).text != before


def test_weak_tag_is_refused_for_another_reason_than_a_stale_one(http):
    weak, stale = (write(http, "PUT", GRAPH, {"If-Match": tag}) for tag in (f"W/{read_tag(http, GRAPH)}", '"stale"'))
    assert ["W/" in response.json()["error_description"] for response in (weak, stale)] == [True, False]


def test_missing_graph_differs_from_an_empty_one(http, sparql):
    sparql.update("CREATE GRAPH <urn:missing>")
    tag = read_tag(http, MISSING)
    sparql.update("DROP GRAPH <urn:missing>")
    for condition in (tag, "*"):
        statuses = [write(http, method, MISSING, {"If-Match": condition}).status_code for method in ("PUT", "DELETE")]
        assert statuses == [412, 404]
    assert http.get(MISSING, headers={"If-None-Match": "*"}).status_code == 404
    assert [write(http, "PUT", MISSING, {"If-None-Match": "*"}).status_code for _ in range(2)] == [201, 412]
    assert write(http, "PUT", MISSING, {"If-Match": "*"}).status_code == 204


def test_post_that_creates_a_graph_depends_on_the_whole_dataset(http):
    headers = {"Content-Type": "text/turtle", "If-Match": read_tag(http, DATASET)}
    assert [write(http, "POST", DATASET, headers).status_code for _ in range(2)] == [201, 412]


@pytest.mark.parametrize("value", ["", "abc", '"a" "b"', '*, "a"', '"a'])
def test_write_with_a_malformed_condition_is_refused(http, value):
    assert [write(http, "PUT", GRAPH, {name: value}).status_code for name in ("If-Match", "If-None-Match")] == [400] * 2


@pytest.mark.parametrize("method", ["GET", "HEAD"])
@pytest.mark.parametrize("url", [GRAPH, DEFAULT, DATASET])
def test_read_is_conditional(http, sparql, method, url):
    tag = read_tag(http, url)
    response = http.request(method, url, headers={"If-None-Match": f'"other", W/{tag}'})
    assert (response.status_code, response.content, response.headers["etag"]) == (304, b"", tag)
    assert response.headers["vary"] == http.request(method, url).headers["vary"]
    assert http.request(method, url, headers={"If-Match": tag}).status_code == 200
    sparql.update("INSERT DATA { GRAPH <urn:other> { <urn:s> <urn:p> 1 } }")
    assert (read_tag(http, url) == tag) == (url != DATASET)
    sparql.update(RESET.replace("0", "1"))
    assert http.request(method, url, headers={"If-None-Match": tag}).status_code == 200
    assert http.request(method, url, headers={"If-Match": tag}).status_code == 412


def test_each_representation_has_its_own_tag_and_all_of_them_allow_a_write(http):
    triples = "".join(f"<urn:s> <urn:p> {number} ." for number in range(6000))
    http.put(GRAPH, content=triples, headers={"Content-Type": "text/turtle"})
    tags = {
        read_tag(http, GRAPH, **{"Accept": accept, "Accept-Encoding": coding})
        for accept in ("text/turtle", "application/n-triples")
        for coding in ("gzip", "identity")
    }
    assert [write(http, "POST", GRAPH, {"If-Match": tag}).status_code for tag in tags] == [204] * 4


def test_retry_of_a_successful_write_is_replayed_and_a_failed_one_leaves_its_key_unused(http):
    key = {"Idempotency-Key": "conditional"}
    conditions = ['"stale"', *[read_tag(http, GRAPH)] * 2]
    responses = [write(http, "PUT", GRAPH, key | {"If-Match": condition}) for condition in conditions]
    assert [response.status_code for response in responses] == [412, 204, 204]
    assert "idempotent-replayed" in responses[2].headers


@pytest.mark.slow
def test_sixteen_clients_lose_no_increment(broker):
    assert_no_increment_is_lost([broker], 2)


@pytest.mark.slow
@pytest.mark.parametrize("setting", ["store.engine=memory", "store.engine=disk", "scheduler.reader_isolation=thread"])
def test_tag_is_never_sent_with_other_content_while_updates_arrive(setting, tmp_path, request):
    broker = RunningBroker.start(f"--data={tmp_path}", f"--set={setting}", memory=False)
    request.addfinalizer(broker.stop)
    assert_no_increment_is_lost([broker], 5)
    is_done = threading.Event()

    def toggle():
        with Sparql(broker.http) as client:
            while not is_done.wait(0.003):
                for value in "01":
                    client.update(RESET.replace("0", value))

    bodies_by_tag = {}
    with ThreadPoolExecutor() as pool, Sparql(broker.http) as client:
        toggling = pool.submit(toggle)
        responses = [client.http.get(DEFAULT) for _ in range(300)]
        is_done.set()
        toggling.result()
    for response in responses:
        assert bodies_by_tag.setdefault(response.headers["etag"], response.text) == response.text


@pytest.mark.slow
def test_tag_reveals_nothing_about_graphs_that_the_client_may_not_read(tmp_path):
    hidden = f"{DATASET}?graph=http://localhost/hidden"
    with SecuredBroker(tmp_path, "security.algorithm=ES256") as secured:
        http, some = secured.http, secured.headers("some")
        tag = read_tag(http, DATASET, **some)
        for _ in range(2):  # before and after the graph exists
            for condition in ({"If-Match": "*"}, {"If-None-Match": "*"}):
                assert write(http, "PUT", hidden, some | condition).status_code == 403
            assert write(http, "PUT", hidden, some).status_code == 204
        assert read_tag(http, DATASET, **some) == tag
        assert write(http, "POST", DATASET, some | {"If-Match": tag}).status_code == 204


@pytest.mark.slow
def test_tag_of_a_union_default_graph_covers_all_graphs(broker_with):
    with Sparql(broker_with("sparql.union_default_graph=true").http) as client:
        tag = read_tag(client.http, DEFAULT)
        write(client.http, "PUT", GRAPH, {})
        assert write(client.http, "PUT", DEFAULT, {"If-Match": tag}).status_code == 412
        assert write(client.http, "PUT", DEFAULT, {"If-Match": read_tag(client.http, DEFAULT)}).status_code == 204


@pytest.mark.slow
def test_triggers_inference_and_retention_change_the_tag(broker_with):
    broker = broker_with(
        "inference.rules=rdfs-plus",
        "triggers.copy.update=INSERT { GRAPH <urn:g> { ?s <urn:seen> 1 } } WHERE { ?s a <urn:B> }",
        "retention.old.time_property=urn:time",
        "retention.old.max_age=PT1S",
    )
    with Sparql(broker.http) as client:
        client.update(f"{RESET}; INSERT DATA {{ <urn:A> <http://www.w3.org/2000/01/rdf-schema#subClassOf> <urn:B> }}")
        tags = {url: read_tag(client.http, url) for url in (GRAPH, DEFAULT)}
        client.update("INSERT { <urn:x> a <urn:A>; <urn:time> ?now } WHERE { BIND(NOW() AS ?now) }")
        assert write(client.http, "PUT", GRAPH, {"If-Match": tags[GRAPH]}).status_code == 412
        wait_until(lambda: not client.ask("ASK { <urn:x> ?p ?o }"))
        assert read_tag(client.http, DEFAULT) == tags[DEFAULT]  # the inferred type has come and gone too


@pytest.mark.slow
@pytest.mark.parametrize("engine", ["memory", "disk"])
def test_tag_follows_the_content_through_a_kill_a_restore_and_an_offline_load(engine, tmp_path):
    data = tmp_path / "data"

    def update_and_kill(update):
        broker = RunningBroker.start(f"--data={data}", f"--set=store.engine={engine}", memory=False)
        try:
            with Sparql(broker.http) as client:
                read_tag(client.http, DATASET)
                client.update(update)
                return read_tag(client.http, DATASET)
        finally:
            broker.kill()

    literals = "01, 1.50, 1e0, '1'^^xsd:boolean, '7'^^xsd:int, 'a'@EN, '2020-01-01T00:00:00.0+00:00'^^xsd:dateTime"
    first = update_and_kill(f"PREFIX xsd: <http://www.w3.org/2001/XMLSchema#> INSERT DATA {{ [] a {literals} }}")
    assert update_and_kill("INSERT DATA {}") == first
    shutil.copytree(data, tmp_path / "backup")
    second = update_and_kill("INSERT DATA { <urn:s> <urn:p> 2 }")
    shutil.rmtree(data)
    shutil.copytree(tmp_path / "backup", data)
    third = update_and_kill("INSERT DATA { <urn:s> <urn:p> 3 }")
    (tmp_path / "more.ttl").write_text("<urn:s> <urn:p> 4 .")
    load = [sys.executable, "-P", "-m", "triplewire.clients", "load", "--data", data, tmp_path / "more.ttl"]
    subprocess.run(load, check=True, capture_output=True)
    assert len({first, second, third, update_and_kill("INSERT DATA {}")}) == 4


@pytest.mark.slow
def test_remote_store_has_no_tags_and_refuses_conditional_writes(broker_with, oxigraph):
    broker = broker_with(f"store.query_endpoint={oxigraph.query}", f"store.update_endpoint={oxigraph.update}")
    with Sparql(broker.http) as client:
        client.update(RESET)
        assert write(client.http, "PUT", GRAPH, {"If-Match": "*"}).json()["error"] == "unsupported"
        response = client.http.get(GRAPH, headers={"If-None-Match": '"any"'})
        assert (response.status_code, "etag" in response.headers, "0" in response.text) == (200, False, True)
