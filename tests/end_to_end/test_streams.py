"""Streams of broker processes over real sockets: filters, joins, relays, persistence and access control."""

from __future__ import annotations

import contextlib
import json
import re
import threading
import time

import httpx
import pytest
from support.certificates import LocalAuthority
from support.running import RunningBroker
from support.secured import SecuredBroker
from support.strict_consumer import StrictConsumer
from support.waiting import wait_until
from websockets.exceptions import ConnectionClosed, InvalidStatus
from websockets.sync.client import connect

from triplewire.broker.wire.event_reader import EventReader
from triplewire.broker.wire.items import Item, encode_event
from triplewire.clients.streams import StreamPublisher, new_item
from triplewire.clients.streams.consumer import StreamConsumer

pytestmark = pytest.mark.slow

READING = (
    "@prefix sosa: <http://www.w3.org/ns/sosa/> . <urn:o{n}> sosa:madeBySensor <urn:s1> ; sosa:hasSimpleResult {n} ."
)


def make_reading(number: int, **fields: str) -> Item:
    return Item(f"e{number}", "s1", "text/turtle", READING.format(n=number).encode(), **fields)


def publish(url: str, *items: Item, **request) -> httpx.Response:
    headers = {"Content-Type": "application/ztreamy-event"} | request.pop("headers", {})
    return httpx.post(f"{url}/publish", content=b"".join(map(encode_event, items)), headers=headers, **request)


def read_history(url: str, **parameters: str) -> list[Item]:
    """Return the events in the stream's history that match the given filters."""
    params = {"past-events-limit": "1000", "non-blocking": "1"} | parameters
    response = httpx.get(f"{url}/long-polling", params=params)
    assert response.status_code == 200, response.text
    return EventReader().feed(response.content) if response.content else []


def event_ids(items: list[Item]) -> list[str]:
    return [each.event_id for each in items]


@contextlib.contextmanager
def run_broker(*settings: str, arguments: tuple[str, ...] = ()):
    running = RunningBroker.start(*arguments, *(part for each in settings for part in ("--set", each)))
    try:
        yield running
        assert running.stop() == 0
    finally:
        if running.alive:
            running.kill()


class ConsumerThread:
    """Consumer that reads a stream on a thread and collects the events."""

    def __init__(self, url: str, query: str = "", **headers: str) -> None:
        self.items: list[Item] = []
        self._stop = threading.Event()
        self._client = httpx.Client()
        request = self._client.build_request(
            "GET", f"{url}?{query}" if query else url, headers={"Accept-Encoding": "identity"} | headers
        )
        self.response = self._client.send(request, stream=True)
        self._thread = threading.Thread(target=self._run)
        self._thread.start()

    def _run(self) -> None:
        reader = EventReader()
        with contextlib.suppress(httpx.HTTPError):
            for data in self.response.iter_raw():
                self.items += [each for each in reader.feed(data) if each.command is None]

    def __enter__(self):
        return self

    def __exit__(self, *_):
        connection = self.response.extensions["network_stream"].get_extra_info("socket")
        with contextlib.suppress(OSError):
            connection.shutdown(2)
        self._thread.join(30)
        self.response.close()
        self._client.close()


@pytest.mark.parametrize("workers", ["0", "2"])
def test_default_stream_supports_publishing_consuming_filtering_and_listing(workers):
    with run_broker(arguments=("--stream-workers", workers)) as broker:
        assert f"streams    {broker.streams}/   (events)" in broker.lines
        url = f"{broker.streams}/events"
        alarms = "event-type=alarm&triple=*+%3Chttp%3A%2F%2Fwww.w3.org%2Fns%2Fsosa%2FhasSimpleResult%3E+*"
        with ConsumerThread(f"{url}/stream", alarms) as filtered, StreamConsumer(url) as consumer:
            assert filtered.response.headers["content-type"] == "application/ztreamy-stream"
            received: list[Item] = []

            def follow() -> None:
                for each in consumer:
                    received.append(each)
                    if len(received) == 3:
                        return

            thread = threading.Thread(target=follow)
            thread.start()
            wait_until(lambda: httpx.get(f"{broker.http}/health").json()["streams"]["consumers"] == 2)
            plain = Item("e3", "s1", "text/plain", b"x", event_type="alarm")
            assert publish(url, make_reading(1), make_reading(2, event_type="alarm"), plain).status_code == 200
            thread.join(30)
            assert event_ids(received) == ["e1", "e2", "e3"]
            assert wait_until(lambda: event_ids(filtered.items)) == ["e2"]
        assert event_ids(read_history(url, ask="ASK { ?s ?p ?v FILTER(?v > 1) }")) == ["e2"]
        (listed,) = httpx.get(f"{broker.streams}/streams").json()["dcat:dataset"]
        assert listed["sosa:madeBySensor"] == [{"@type": "sosa:Sensor", "dct:identifier": "s1"}]
        refused = httpx.get(f"{url}/stream", params={"ask": "SELECT * { ?s ?p ?o }"})
        assert (refused.status_code, refused.json()["status_code"]) == (400, 400)


@pytest.mark.parametrize("workers", ["0", "2"])
def test_websocket_consumer_resumes_filters_and_gets_1001_on_shutdown(workers):
    broker = RunningBroker.start("--stream-workers", workers)
    try:
        url = f"{broker.streams}/events"
        assert publish(url, make_reading(1), make_reading(2, event_type="alarm")).status_code == 200
        # Once the main process has responded, it has forwarded e1 to every worker.
        httpx.get(f"{broker.http}/health").raise_for_status()
        page = url.replace("http", "ws")
        with (
            connect(f"{page}/stream?last-seen=e1", proxy=None) as unfiltered,
            connect(f"{page}/priority?event-type=alarm", subprotocols=["ztreamy-stream"], proxy=None) as alarms,
        ):
            assert json.loads(unfiltered.recv(30))["Event-Id"] == "e2"
            wait_until(lambda: httpx.get(f"{broker.http}/health").json()["streams"]["consumers"] == 2)
            assert publish(url, make_reading(3), make_reading(4, event_type="alarm")).status_code == 200
            lines = unfiltered.recv(30).splitlines()
            assert [json.loads(line)["Event-Id"] for line in lines] == ["e3", "e4"]
            assert event_ids(EventReader().feed(alarms.recv(30))) == ["e4"]
            assert broker.stop() == 0
            for socket in (unfiltered, alarms):
                with pytest.raises(ConnectionClosed) as ended:
                    socket.recv(30)
                assert ended.value.rcvd.code == 1001
    finally:
        if broker.alive:
            broker.kill()


def test_published_events_reach_merged_and_filtered_streams_the_dataset_and_query_streams():
    settings = (
        "streams.events.store_graph=http://localhost/readings",
        "streams.more.kind=publish",
        "streams.both.kind=join",
        "streams.both.of=events,more",
        "streams.alarms.kind=filter",
        "streams.alarms.of=both",
        "streams.alarms.only=event-type=alarm",
        "streams.high.kind=subscription",
        "streams.high.query=SELECT ?o ?v { GRAPH <http://localhost/readings> { ?o "
        "<http://www.w3.org/ns/sosa/hasSimpleResult> ?v FILTER(?v > 20) } }",
    )
    with run_broker(*settings) as broker:
        base = broker.streams
        assert publish(f"{base}/events", make_reading(1), make_reading(30, event_type="alarm")).status_code == 200
        assert publish(f"{base}/more", make_reading(40, event_type="alarm")).status_code == 200
        assert publish(f"{base}/alarms", make_reading(50)).status_code == 403
        wait_until(lambda: len(read_history(f"{base}/both")) == 3)
        wait_until(lambda: sorted(event_ids(read_history(f"{base}/alarms"))) == ["e30", "e40"])
        wait_until(lambda: len(read_history(f"{base}/high")) >= 2)
        high = read_history(f"{base}/high")
        assert [each.event_type for each in high] == ["first", "added"]
        reported = json.loads(high[1].body)["notification"]["addedResults"]["results"]["bindings"]
        assert [row["v"]["value"] for row in reported] == ["30"]
        result = httpx.get(
            f"{broker.http}/query",
            params={"query": "SELECT (COUNT(*) AS ?n) { GRAPH <http://localhost/readings> { ?s ?p ?o } }"},
        ).json()
        assert result["results"]["bindings"][0]["n"]["value"] == "4"
        metrics = httpx.get(f"{broker.http}/metrics").text
        assert re.search(r"^triplewire_stream_items_stored_total 2\.0$", metrics, re.MULTILINE)
        assert re.search(r"^triplewire_streams 5\.0$", metrics, re.MULTILINE)


def test_relayed_events_are_forwarded_without_waiting_for_the_batching_interval():
    """Each window is longer than the test's timeout."""
    slow = ("streams.events.window_s=600", "streams.events.max_window_s=600")
    relay = ("streams.events.kind=relay",)
    with (
        run_broker(*slow) as first,
        run_broker(*slow, *relay, f"streams.events.url={first.streams}/events") as second,
        run_broker(*slow, *relay, f"streams.events.url={second.streams}/events") as third,
        ConsumerThread(f"{third.streams}/events/priority") as end,
    ):
        wait_until(lambda: all(count_consumers(each.http) for each in (first, second)))
        publish(f"{first.streams}/events", make_reading(0))
        wait_until(lambda: event_ids(end.items) == ["e0"])
        for number in range(1, 11):
            assert publish(f"{first.streams}/events", make_reading(number)).status_code == 200
            wait_until(lambda number=number: len(end.items) == number + 1)
        assert event_ids(end.items) == [f"e{number}" for number in range(11)]
        assert len(set(end.items[-1].aggregator_ids)) == 3


def count_consumers(http: str, **request) -> int:
    """Return the number of connected consumers, including relays."""
    return httpx.get(f"{http}/health", **request).json()["streams"]["consumers"]


def test_relay_delivers_each_event_once_after_source_and_relay_are_killed(tmp_path):
    source_data, relay_data = (("--data", str(tmp_path / name)) for name in ("source", "relay"))
    keep = ("--set", "streams.events.keep=true")
    source = RunningBroker.start(*source_data, *keep, memory=False)
    port = source.streams.rpartition(":")[2]
    settings = (
        *keep,
        "--set",
        "streams.events.kind=relay",
        "--set",
        f"streams.events.url={source.streams}/events",
    )
    relay = RunningBroker.start(*relay_data, *settings, memory=False)
    try:
        wait_until(lambda: count_consumers(source.http))
        publish(f"{source.streams}/events", make_reading(1), make_reading(2))
        wait_until(lambda: len(read_history(f"{relay.streams}/events")) == 2)
        source.kill()
        source = RunningBroker.start(*source_data, *keep, "--set", f"stream.port={port}", memory=False)
        publish(f"{source.streams}/events", make_reading(3))
        wait_until(lambda: len(read_history(f"{relay.streams}/events")) == 3)
        relay.kill()
        publish(f"{source.streams}/events", make_reading(4))
        relay = RunningBroker.start(*relay_data, *settings, memory=False)
        wait_until(lambda: len(read_history(f"{relay.streams}/events")) == 4)
        assert event_ids(read_history(f"{relay.streams}/events")) == ["e1", "e2", "e3", "e4"]
        assert [relay.stop(), source.stop()] == [0, 0]
    finally:
        for each in (relay, source):
            if each.alive:
                each.kill()


PERMISSIONS = """
[clients.sensor]
scopes = ["publish"]
publish = ["events"]
[clients.display]
scopes = ["subscribe"]
follow = ["alarms"]
[clients.admin]
scopes = ["publish", "subscribe", "admin"]
"""


def test_publishing_consuming_and_listing_require_scope_and_stream_rights(tmp_path):
    streams = (
        "streams.alarms.kind=filter",
        "streams.alarms.of=events",
        "streams.alarms.only=event-type=alarm",
    )
    with SecuredBroker(tmp_path, *streams, permissions=PERMISSIONS) as secured:
        base = secured.running.streams
        sensor, display, admin = (secured.headers(name) for name in ("sensor", "display", "admin"))
        item = make_reading(1, event_type="alarm")
        assert publish(f"{base}/events", item).status_code == 401
        assert publish(f"{base}/events", item, headers=display).status_code == 403
        assert publish(f"{base}/alarms", item, headers=sensor).status_code == 403
        assert publish(f"{base}/events", item, headers=sensor).status_code == 200

        def read(name, headers):
            params = {"past-events-limit": "9", "non-blocking": "1"}
            return httpx.get(f"{base}/{name}/long-polling", params=params, headers=headers)

        wait_until(lambda: b"Event-Id: e1" in read("alarms", display).content)
        assert [read(name, display).status_code for name in ("events", "nothing")] == [403, 403]
        assert read("events", sensor).status_code == 403
        assert read("events", {}).status_code == 401

        def listed(headers, client=None, url=f"{base}/streams"):
            response = (client or httpx).get(url, headers=headers)
            return (
                [each["@id"] for each in response.json()["dcat:dataset"]]
                if response.is_success
                else response.status_code
            )

        over_tls = secured.running.streams_tls  # a request over TLS gets TLS URLs
        for client, url, at in ((None, f"{base}/streams", base), (secured.http, "/streams", over_tls)):
            assert listed(display, client, url) == [f"{at}/alarms"]
            assert listed(admin, client, url) == [f"{at}/alarms", f"{at}/events"]
            assert listed(sensor, client, url) == 403
            assert listed({}, client, url) == 401

        definition = {"name": "copy", "kind": "join", "of": ["events"]}
        assert secured.http.post("/streams", json=definition, headers=display).status_code == 403
        assert secured.http.post("/streams", json=definition).status_code == 401
        assert secured.http.post("/streams", json=definition, headers=admin).status_code == 201
        assert listed(admin) == [f"{base}/alarms", f"{base}/copy", f"{base}/events"]
        assert secured.http.delete("/streams/copy", headers=display).status_code in {401, 403}
        assert secured.http.delete("/streams/copy", headers=admin).status_code == 204
        socket = f"{base.replace('http', 'ws')}/alarms/stream?last-seen=none"
        token = display["Authorization"].partition(" ")[2]
        with connect(f"{socket}&access_token={token}", proxy=None) as page:
            assert json.loads(page.recv(30))["Event-Id"] == "e1"
        for refused, headers in ((socket, sensor), (socket, {}), (f"{socket}&access_token={token}x", {})):
            with pytest.raises(InvalidStatus):
                connect(refused, additional_headers=headers, proxy=None)
        # the same over TLS
        context = secured.authority.context()
        response = publish(f"{secured.running.streams_tls}/events", make_reading(2), headers=sensor, verify=context)
        assert response.status_code == 200


def test_worker_processes_start_and_stop_serving_streams_created_and_deleted_at_run_time():
    with run_broker(arguments=("--stream-workers", "2")) as broker:
        created = httpx.post(f"{broker.http}/streams", json={"name": "copy", "kind": "join", "of": ["events"]})
        assert created.status_code == 201
        url = f"{broker.streams}/copy"
        wait_until(lambda: stream_exists(url))
        with ConsumerThread(f"{url}/stream") as consumer:
            publish(f"{broker.streams}/events", make_reading(1))
            wait_until(lambda: event_ids(consumer.items) == ["e1"])
            assert httpx.delete(f"{broker.http}/streams/copy").status_code == 204
            wait_until(lambda: not consumer._thread.is_alive())
        wait_until(lambda: not stream_exists(url))


def stream_exists(url: str) -> bool:
    response = httpx.get(f"{url}/long-polling", params={"past-events-limit": "1", "non-blocking": "1"})
    return response.status_code == 200


def test_stream_port_serves_tls_next_to_plain_http(tmp_path):
    authority = LocalAuthority(tmp_path)
    running = RunningBroker.start(*authority.settings())
    try:
        assert running.streams_tls.startswith("https://127.0.0.1:")
        url = f"{running.streams_tls}/events"
        context = authority.context()
        assert publish(url, make_reading(1), verify=context).status_code == 200
        assert event_ids(read_history(f"{running.streams}/events")) == ["e1"]
        for directory, base_url in (
            (f"{running.streams_tls}/streams", running.streams_tls),
            (f"{running.https}/streams", running.streams_tls),
            (f"{running.http}/streams", running.streams),
        ):
            listed = httpx.get(directory, headers={"Accept": "application/ld+json"}, verify=context)
            assert listed.json()["dcat:dataset"][0]["@id"] == f"{base_url}/events"
        policy = httpx.get(running.https, verify=context).headers["content-security-policy"]
        assert f"connect-src 'self' {running.streams_tls};" in policy
        with pytest.raises(httpx.ConnectError):
            publish(url, make_reading(2))
        assert running.stop() == 0
    finally:
        if running.alive:
            running.kill()


def test_publisher_faster_than_the_store_is_throttled_without_loss():
    with run_broker("streams.events.store_graph=http://localhost/g", "streams.events.history_items=200") as broker:
        url, refused = f"{broker.streams}/events", 0
        with httpx.Client() as client:
            for start in range(0, 2000, 50):
                items = b"".join(encode_event(make_reading(number)) for number in range(start, start + 50))
                while True:
                    headers = {"Content-Type": "application/ztreamy-event"}
                    response = client.post(f"{url}/publish", content=items, headers=headers)
                    if response.status_code == 200:
                        break
                    assert (response.status_code, "retry-after" in response.headers) == (503, True)
                    refused += 1
                    time.sleep(0.01)
        reported = wait_until(
            lambda: (result := httpx.get(f"{broker.http}/health").json()["streams"])["stored"] == 2000 and result
        )
        assert (reported["store_failed"], reported["store_behind"]) == (0, 0)


def test_relay_logs_in_to_a_secured_source_broker_and_receives_its_events(tmp_path):
    (tmp_path / "there").mkdir()
    permissions = PERMISSIONS + '[clients.relay]\nscopes = ["subscribe"]\nfollow = ["events"]\n'
    with SecuredBroker(tmp_path / "there", permissions=permissions) as secured:
        settings = (
            "streams.events.kind=relay",
            f"streams.events.url={secured.running.streams_tls}/events",
            f"streams.events.login={secured.running.https}",
            "streams.events.identity=relay",
            f"streams.events.credentials={tmp_path / 'credentials.json'}",
            f"streams.events.ca={secured.authority.ca}",
        )
        with run_broker(*settings) as broker:
            admin = secured.headers("admin")
            wait_until(lambda: count_consumers(secured.running.http, headers=admin))
            sent = publish(f"{secured.running.streams}/events", make_reading(1), headers=secured.headers("sensor"))
            assert sent.status_code == 200
            assert wait_until(lambda: event_ids(read_history(f"{broker.streams}/events"))) == ["e1"]
            assert httpx.get(f"{broker.http}/health").json()["streams"]["of"]["events"]["trouble"] == ""


@pytest.mark.parametrize("workers", ["0", "2"])
def test_stopping_broker_sends_consumers_no_response_that_makes_them_stop_reconnecting(workers):
    """Ztreamy's clients never reconnect after a 404, so a broker that is stopping must respond with 503."""
    broker = RunningBroker.start("--stream-workers", workers)
    with contextlib.ExitStack() as stack:
        consumers = [
            stack.enter_context(StrictConsumer(f"{broker.streams}/events/compressed", pace=0)) for _ in range(10)
        ]
        wait_until(lambda: count_consumers(broker.http) == 10)
        with StreamPublisher(f"{broker.streams}/events") as publisher:
            publisher.publish(new_item("s", "text/plain", b"last"))
        for consumer in consumers:
            consumer.until(1)
        assert broker.stop() == 0
        assert [consumer.gave_up for consumer in consumers] == [None] * 10


def test_event_with_invalid_rdf_body_is_refused():
    """Continuous publishing still accepts the earlier events of the request."""
    broker = RunningBroker.start()
    try:
        good, bad = (new_item("s", "text/n3", body) for body in (b"<urn:a> <urn:b> 1 .", b"<urn:a> nonsense"))
        body = encode_event(good) + encode_event(bad)
        for access, media, accepted in (
            ("publish", "ztreamy-event", 0),
            ("publish-cont", "ztreamy-stream", 1),
        ):
            response = httpx.post(
                f"{broker.streams}/events/{access}",
                content=body,
                headers={"Content-Type": f"application/{media}"},
            )
            assert (response.status_code, "body" in response.text) == (400, True)
            assert httpx.get(f"{broker.http}/health").json()["streams"]["taken"] == accepted
    finally:
        broker.stop()
