"""The right to consume a stream whose data comes from graphs, against real brokers."""

from __future__ import annotations

import signal
from concurrent.futures import ThreadPoolExecutor

import httpx
import pytest
from support.running import free_port
from support.secured import PERMISSIONS, SecuredBroker
from support.waiting import wait_until
from websockets.exceptions import InvalidStatus
from websockets.sync.client import connect

CLIENTS = f"""{PERMISSIONS}
[groups.displays]
scopes = ["subscribe"]
read = ["urn:mine"]

[clients.display]
groups = ["displays"]

[clients.named]
groups = ["displays"]
follow = ["hot"]

[clients.restored]
groups = ["displays"]
follow = ["*"]

[clients.cleared]
groups = ["displays"]
read = ["urn:secret"]
"""
HARMLESS_STREAMS = {"events", "mine", "harmless"}
SECRET_STREAMS = {"hot", "joined", "filtered"}
ALL_STREAMS = HARMLESS_STREAMS | SECRET_STREAMS | {"any"}
INSERT_SECRET = "INSERT DATA { GRAPH <urn:secret> { <urn:a> <urn:p> 'classified' } }"


def define_subscription(name, graph):
    return f"streams.{name}.kind=subscription", f"streams.{name}.query=SELECT ?v {{ GRAPH {graph} {{ ?s ?p ?v }} }}"


STREAMS = (
    *define_subscription("hot", "<urn:secret>"),
    *define_subscription("mine", "<urn:mine>"),
    *define_subscription("any", "?g"),
    *("streams.joined.kind=join", "streams.joined.of=events,hot"),
    *("streams.harmless.kind=join", "streams.harmless.of=events,mine"),
    *("streams.filtered.kind=filter", "streams.filtered.of=joined", "streams.filtered.only=event-type=added"),
)


@pytest.fixture(scope="module", params=[0, pytest.param(1, marks=pytest.mark.slow)], ids="{} workers".format)
def secured(request, tmp_path_factory):
    directory = tmp_path_factory.mktemp("streams")
    with SecuredBroker(directory, *STREAMS, f"stream.workers={request.param}", permissions=CLIENTS) as broker:
        yield broker


def poll(secured, stream, headers, parameters="past-events-limit=5&non-blocking=1"):
    return httpx.get(f"{secured.running.streams}/{stream}/long-polling?{parameters}", headers=headers)


def list_streams(response):
    return {dataset["@id"].rpartition("/")[2] for dataset in response.json()["dcat:dataset"]}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("client", "allowed"),
    [
        ("display", HARMLESS_STREAMS),
        ("named", HARMLESS_STREAMS | {"hot"}),
        ("cleared", HARMLESS_STREAMS | SECRET_STREAMS),
        ("restored", ALL_STREAMS),
        ("all", ALL_STREAMS),
    ],
)
def test_client_reads_and_lists_a_stream_only_with_its_graphs_or_by_name(secured, client, allowed):
    headers = secured.headers(client)
    statuses = {stream: poll(secured, stream, headers).status_code for stream in ALL_STREAMS}
    assert statuses == {stream: 200 if stream in allowed else 403 for stream in ALL_STREAMS}
    for url in secured.running.http, secured.running.streams:
        assert list_streams(httpx.get(f"{url}/streams", headers=headers)) == allowed


def test_every_endpoint_refuses_the_stream(secured):
    headers = secured.headers("display")
    for endpoint in "stream", "compressed", "priority", "stream?event-type=added", "long-polling?event-type=added":
        for method in "GET", "HEAD":
            with httpx.stream(method, f"{secured.running.streams}/hot/{endpoint}", headers=headers) as response:
                assert response.status_code == 403
    url = f"{secured.running.streams.replace('http', 'ws')}/hot/stream?access_token={secured.token('display')}"
    with pytest.raises(InvalidStatus) as refusal, connect(url, proxy=None):
        pass
    assert refusal.value.response.status_code == 403


def test_start_names_the_sections_that_lack_a_stream_and_the_line_that_grants_it(secured):
    warnings = "".join(line for line in secured.running.log.splitlines() if 'follow = ["*"]' in line)
    assert [f"[clients.{name}]" in warnings for name in ("display", "restored", "all")] == [True, False, False]


def test_stream_that_is_added_later_inherits_the_graphs(secured):
    admin = secured.headers("admin")
    secured.http.post("/streams", json={"name": "late", "kind": "join", "of": ["hot"]}, headers=admin)
    try:
        wait_until(lambda: poll(secured, "late", admin).status_code == 200)
        assert poll(secured, "late", secured.headers("display")).status_code == 403
    finally:
        secured.http.delete("/streams/late", headers=admin).raise_for_status()


@pytest.mark.slow
def test_losing_a_graph_ends_the_responses_and_waiting_polls_of_its_streams(tmp_path):
    with SecuredBroker(tmp_path, *STREAMS, permissions=CLIENTS) as secured, ThreadPoolExecutor() as pool:
        headers, admin = secured.headers("cleared"), secured.headers("admin")
        first_event = wait_until(lambda: poll(secured, "hot", headers | {"Accept": "application/json"}).json())[0]
        waiting_poll = pool.submit(
            poll, secured, "hot", headers, f"last-seen={first_event['Event-Id']}".replace("#", "%23")
        )
        with httpx.stream("GET", f"{secured.running.streams}/hot/stream", headers=headers, timeout=10) as response:
            assert response.status_code == 200
            secured.permissions.write_text(CLIENTS.replace('read = ["urn:secret"]', ""))
            secured.running.process.send_signal(signal.SIGHUP)
            wait_until(lambda: poll(secured, "hot", headers).status_code == 403)
            secured.update(INSERT_SECRET, admin).raise_for_status()
            assert b"classified" not in response.read()
        assert "classified" not in waiting_poll.result().text


@pytest.mark.slow
def test_mirror_that_logs_in_needs_all_graphs(tmp_path):
    http_port, stream_port = free_port(), free_port()
    mirror = {
        "kind": "relay",
        "url": f"http://127.0.0.1:{stream_port}/hot/stream",
        "login": f"http://127.0.0.1:{http_port}",
        "identity": "mirror",
        "credentials": tmp_path / "credentials.json",
    }
    settings = [f"streams.mirror.{key}={value}" for key, value in mirror.items()]
    with SecuredBroker(tmp_path, *settings, permissions=CLIENTS) as secured:
        statuses = [poll(secured, "mirror", secured.headers(name)).status_code for name in ("cleared", "all")]
        assert statuses == [403, 200]


@pytest.mark.slow
def test_persistent_stream_needs_its_earlier_graphs_while_it_has_their_events(tmp_path):
    def read_status(graph):
        persistence = f"store.data={tmp_path / 'data'}", "streams.kept.keep=true", "security.reregistration=true"
        with SecuredBroker(tmp_path, *define_subscription("kept", graph), *persistence, permissions=CLIENTS) as secured:
            for value in range(2):
                secured.update(f"INSERT DATA {{ GRAPH {graph} {{ [] <urn:p> {value} }} }}").raise_for_status()
            return poll(secured, "kept", secured.headers("display")).status_code

    assert read_status("<urn:secret>") == 403
    assert read_status("<urn:mine>") == 403
    (tmp_path / "data" / "streams" / "kept.items").unlink()
    assert read_status("<urn:mine>") == 200
    (tmp_path / "data" / "streams" / "kept.graphs").write_text("[")
    assert read_status("<urn:mine>") == 403
