"""Streams in an overlay whose tracker, broker and relays run as separate processes."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import json
import signal
import socket
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from urllib.parse import urlsplit

import httpx
import pytest
from support.running import RunningBroker
from support.running_relay import RunningRelay, fetch_metrics
from support.running_tracker import RunningTracker
from support.secured import SecuredBroker
from support.strict_consumer import StrictConsumer
from support.waiting import wait_until

from triplewire.clients.streams import AsyncStreamConsumer, StreamPublisher, StreamSettings, new_item

pytestmark = pytest.mark.slow

# Relays leave a stream soon after its last consumer, and wait for a busy tracker or neighbor.
RELAY_OPTIONS = ("--set", "relay.on_demand=true", "--set", "relay.linger_s=0.5", "--set", "relay.dial_s=30")


@pytest.fixture(scope="module")
def tracker_url():
    running = RunningTracker.start("--set", "tracker.collect_s=0")
    yield running.http
    assert running.stop() == 0


@pytest.fixture
def start_relays(tracker_url):
    """Function that starts relays concurrently. Relays that are still running afterwards must stop cleanly."""
    relays = []

    def start(*nodes, arguments=()):
        with ThreadPoolExecutor() as pool:
            options = ("--tracker", tracker_url, *RELAY_OPTIONS, *arguments)
            relays.extend(pool.map(lambda node: RunningRelay.start(*options, "--node", node), nodes))
        return relays[-len(nodes) :]

    yield start
    for relay in relays:
        if relay.process.poll() is None:
            assert relay.stop() == 0, relay.log


@pytest.fixture
def start_broker(tracker_url):
    """Function that starts a broker whose stream `news` is in the overlay."""
    brokers = []

    def start(*arguments):
        overlay = (f"relay.trackers={tracker_url}", "relay.port=0", "streams.news.overlay=true")
        options = [part for setting in overlay for part in ("--set", setting)]
        brokers.append(RunningBroker.start(*options, *RELAY_OPTIONS, *arguments))
        return brokers[-1]

    yield start
    for broker in brokers:
        assert broker.stop() == 0


def get_link_url(broker):
    (line,) = [line for line in broker.lines if line.startswith("links ")]
    return line.split()[1]


def make_event(text):
    return new_item("urn:test", "text/plain", text.encode())


class ConsumerThread:
    """Consumer that reads a URL on a thread and collects the event bodies."""

    def __init__(self, url, **options):
        self.bodies = []
        self._url = url
        self._options = options
        self._loop = asyncio.new_event_loop()
        self._task = None
        self._thread = threading.Thread(target=self._run)

    def __enter__(self):
        self._thread.start()
        return self

    def __exit__(self, *_):
        self._loop.call_soon_threadsafe(self._task.cancel)
        self._thread.join(30)

    def _run(self):
        self._task = self._loop.create_task(self._consume())
        with contextlib.suppress(asyncio.CancelledError):
            self._loop.run_until_complete(self._task)
        self._loop.close()

    async def _consume(self):
        async with AsyncStreamConsumer(self._url, **self._options) as consumer:
            async for each in consumer:
                self.bodies.append(each.body.decode())


def wait_until_connected(publisher, *readers):
    """Publish until every reader receives an event, then clear the readers."""
    for number in itertools.count():
        if all(reader.bodies for reader in readers):
            break
        assert number < 1200, "no event reached the readers"
        publisher.publish(make_event("hello"))
        time.sleep(0.05)
    publisher.publish(make_event("begin"))
    wait_until(lambda: all(reader.bodies[-1] == "begin" for reader in readers))
    for reader in readers:
        reader.bodies.clear()


class RawConsumerThread:
    """HTTP/1.0 consumer that collects the raw bytes of a stream on a thread."""

    def __init__(self, url):
        server = urlsplit(url)
        self.data = b""
        self._socket = socket.create_connection((server.hostname, server.port), timeout=30)
        self._socket.sendall(f"GET {server.path} HTTP/1.0\r\nHost: x\r\n\r\n".encode())
        self._thread = threading.Thread(target=self._run)

    def __enter__(self):
        self._thread.start()
        return self

    def __exit__(self, *_):
        self._socket.shutdown(socket.SHUT_RDWR)
        self._thread.join(30)
        self._socket.close()

    def _run(self):
        with contextlib.suppress(OSError):
            while data := self._socket.recv(65536):
                self.data += data

    @property
    def bodies(self):
        """Bodies of the events received so far."""
        return [each.split(b"\r\n\r\n", 1)[1].decode() for each in self.data.split(b"Event-Id: ")[1:]]


def group_by_publisher(bodies, *publishers):
    """Group event bodies by their first letter, which identifies the publisher."""
    return [[body for body in bodies if body[0] == letter] for letter in publishers]


def test_consumers_at_every_node_get_each_event_once_in_publisher_order(start_broker, start_relays, tracker_url):
    broker = start_broker("--set", "streams.news.store_graph=urn:news")
    relays = start_relays("r1", "r2", "r3")
    urls = [f"{broker.streams}/news", *(f"{relay.streams}/news" for relay in relays)]
    assert get_link_url(broker).startswith("ws://127.0.0.1:")
    with contextlib.ExitStack() as stack:
        readers = [stack.enter_context(ConsumerThread(url)) for url in urls]
        readers.append(stack.enter_context(ConsumerThread(f"{tracker_url}/consume/news/compressed")))
        first, last = (stack.enter_context(StreamPublisher(url)) for url in (urls[0], urls[-1]))
        wait_until_connected(first, *readers)
        strict = stack.enter_context(StrictConsumer(f"{urls[1]}/compressed", pace=0))
        raw = stack.enter_context(RawConsumerThread(f"{urls[2]}/priority"))
        wait_until(lambda: httpx.get(f"{relays[1].pages}/health").json()["streams"]["consumers"] == 2)
        wait_until(lambda: httpx.get(f"{relays[0].pages}/health").json()["streams"]["consumers"] >= 2)

        def publish(publisher, letter):
            for number in range(100):
                publisher.publish(make_event(f"{letter}{number}"))

        threads = [threading.Thread(target=publish, args=each) for each in ((first, "a"), (last, "b"))]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()
        wait_until(lambda: all(len(reader.bodies) == 200 for reader in readers))
        wait_until(lambda: len(strict.items) == 200 and len(raw.bodies) == 200)
        expected = [[f"{letter}{number}" for number in range(100)] for letter in "ab"]
        bodies = [
            [each.body.decode() for each in strict.items],
            raw.bodies,
            *(each.bodies for each in readers),
        ]
        for received in bodies:
            assert group_by_publisher(received, "a", "b") == expected
        health = httpx.get(f"{broker.http}/health").json()
        assert health["relay"]["gaps"] == 0
        assert health["streams"]["of"]["news"]["not_carried"] == 0
        assert fetch_metrics(f"{broker.http}/metrics")["triplewire_relay_links"] == 3


def test_broker_stores_events_published_at_a_relay_without_consumers(start_broker, start_relays):
    broker, (relay,) = start_broker("--set", "streams.news.store_graph=urn:news"), start_relays("r")
    params = {"query": "SELECT ?o { GRAPH <urn:news> { ?s <urn:p> ?o } }"}

    def stored():
        response = httpx.get(f"{broker.http}/query", params=params).json()
        return sorted(int(row["o"]["value"]) for row in response["results"]["bindings"])

    with StreamPublisher(f"{relay.streams}/news") as publisher:
        for number in range(10):
            publisher.publish(new_item("urn:s", "text/turtle", f"<urn:s> <urn:p> {number} .".encode()))
    wait_until(lambda: stored() == [*range(10)])


def test_killed_relay_loses_no_events_and_its_neighbors_relink(start_relays, tracker_url):
    relays = start_relays(*(f"mortal-{number}" for number in range(7)))
    victim = relays.pop(1)
    with contextlib.ExitStack() as stack:
        readers = [stack.enter_context(ConsumerThread(f"{relay.streams}/news")) for relay in relays]
        stack.enter_context(RawConsumerThread(f"{victim.streams}/news/stream"))
        publisher = stack.enter_context(StreamPublisher(f"{relays[0].streams}/news"))
        wait_until_connected(publisher, *readers)
        for number in range(200):
            publisher.publish(make_event(f"a{number}"))
            if number == 80:
                victim.kill()
        wait_until(lambda: all(len(reader.bodies) == 200 for reader in readers))
        for reader in readers:
            assert reader.bodies == [f"a{number}" for number in range(200)]

        def degrees():
            nodes = httpx.get(f"{tracker_url}/topology/news").json()["nodes"]
            return {name: len(node["neighbours"]) for name, node in nodes.items() if name[:6] == "mortal"}

        alive = {f"mortal-{number}" for number in (0, *range(2, 7))}
        wait_until(lambda: degrees() == dict.fromkeys(alive, 4))


def test_consumer_switches_to_another_relay_when_its_relay_stops_sending_heartbeats(start_relays, tracker_url):
    """The stopped relay keeps its connections open."""
    heartbeat_options = ("--set", "relay.consumer_heartbeat_s=1", "--set", "streams.news.max_window_s=0")
    relays = {relay.streams: relay for relay in start_relays("silent-1", "silent-2", arguments=heartbeat_options)}
    settings = StreamSettings(backoff_first_s=0.01, backoff_longest_s=0.1, tracker_s=2)
    with contextlib.ExitStack() as stack:
        reader = stack.enter_context(ConsumerThread(f"{tracker_url}/consume/news", settings=settings))

        def relays_in_use():
            return [at for at, relay in relays.items() if relay.figures()["triplewire_stream_consumers"] == 1]

        wait_until(lambda: len(relays_in_use()) == 1)
        (silent,) = relays_in_use()
        (other,) = relays.keys() - {silent}
        publisher = stack.enter_context(StreamPublisher(f"{other}/news"))
        wait_until_connected(publisher, reader)
        for number in range(20):
            publisher.publish(make_event(f"a{number}"))
        wait_until(lambda: len(reader.bodies) == 20)
        process = relays[silent].process
        process.send_signal(signal.SIGSTOP)
        stack.callback(process.send_signal, signal.SIGCONT)
        for number in range(20, 40):
            publisher.publish(make_event(f"a{number}"))
        wait_until(lambda: len(reader.bodies) == 40)
        assert reader.bodies == [f"a{number}" for number in range(40)]


def test_relay_without_consumers_receives_no_data(start_relays):
    first_relay, other, idle = start_relays("one", "other", "idle")
    with contextlib.ExitStack() as stack:
        reader = stack.enter_context(ConsumerThread(f"{other.streams}/news"))
        publisher = stack.enter_context(StreamPublisher(f"{first_relay.streams}/news"))
        wait_until_connected(publisher, reader)
        publisher.publish(make_event("a"))
        wait_until(lambda: reader.bodies == ["a"])
        health = idle.figures()
        assert health["triplewire_relay_data_received_bytes_total"] == 0
        assert health["triplewire_relay_links"] == health["triplewire_relay_streams"] == 0
        with ConsumerThread(f"{idle.streams}/news") as late:
            wait_until_connected(publisher, late)
        wait_until(lambda: idle.figures()["triplewire_relay_streams"] == 0)
        before = idle.figures()["triplewire_relay_data_received_bytes_total"]
        assert before > 0
        for number in range(20):
            publisher.publish(make_event(f"b{number}"))
        wait_until(lambda: reader.bodies[-1] == "b19")
        assert idle.figures()["triplewire_relay_data_received_bytes_total"] == before


def test_broker_with_stream_workers_exchanges_events_with_a_relay(start_broker, start_relays):
    broker, (relay,) = start_broker("--stream-workers", "2"), start_relays("r")
    with contextlib.ExitStack() as stack:
        readers = [stack.enter_context(ConsumerThread(f"{server.streams}/news")) for server in (broker, broker, relay)]
        publishers = [stack.enter_context(StreamPublisher(f"{server.streams}/news")) for server in (broker, relay)]
        wait_until_connected(publishers[0], *readers)
        for number in range(20):
            publishers[0].publish(make_event(f"a{number}"))
            publishers[1].publish(make_event(f"b{number}"))
        wait_until(lambda: all(len(reader.bodies) == 40 for reader in readers))
        expected = [[f"{letter}{number}" for number in range(20)] for letter in "ab"]
        assert all(group_by_publisher(reader.bodies, "a", "b") == expected for reader in readers)

        def followers():
            return httpx.get(f"{broker.http}/health").json()["streams"]["of"]["news"]["followers"]

        wait_until(lambda: followers() == 3)  # two consumers, and the feed of the workers


def test_publishing_at_a_relay_gets_503_when_its_tracker_is_unreachable():
    with socket.socket() as unused_port:
        unused_port.bind(("127.0.0.1", 0))
        relay = RunningRelay.start(
            "--tracker", f"http://127.0.0.1:{unused_port.getsockname()[1]}", "--set", "relay.dial_s=0.5"
        )
        try:
            body = b'{"Event-Id": "e1", "Source-Id": "s", "Syntax": "text/plain", "Body": "x"}'
            headers = {"Content-Type": "application/json"}
            response = httpx.post(f"{relay.streams}/news/publish", content=body, headers=headers)
            assert response.status_code == 503
            assert "tracker" in json.loads(response.content)["error_description"]
            assert httpx.get(f"{relay.pages}/health").json()["streams"]["taken"] == 0
        finally:
            assert relay.stop() == 0


PERMISSIONS = """
[clients.relay-1]
scopes = ["subscribe", "publish"]
[clients.relay-2]
scopes = ["subscribe"]
[clients.sensor]
scopes = ["publish"]
[clients.display]
scopes = ["subscribe"]
[clients.stranger]
scopes = ["query"]
[clients.admin]
scopes = ["subscribe", "publish", "admin"]
"""


def test_secured_relay_network_refuses_clients_and_relays_that_lack_the_required_scope(tmp_path):
    """The broker issues the tokens, links use TLS, and the tracker decides which relays may publish."""
    issuer = "https://broker.test"
    with contextlib.ExitStack() as stack:
        secured = stack.enter_context(SecuredBroker(tmp_path, f"security.issuer={issuer}", permissions=PERMISSIONS))
        ca = str(secured.authority.ca)
        provider_settings = {
            "security.provider": issuer,
            "security.provider_jwks": f"{secured.running.https}/oauth/jwks",
            "security.provider_ca": ca,
            "security.permissions": str(secured.permissions),
        }
        options = [f"--set={path}={value}" for path, value in provider_settings.items()]
        tracker = RunningTracker.start("--secure", *options, "--set=tracker.collect_s=0")
        stack.callback(tracker.stop)
        certificate = (
            f"--set=tls.certificate={secured.authority.certificate}",
            f"--set=tls.key={secured.authority.key}",
            "--set=tls.stream_port=0",
        )

        def relay(identity):
            credentials = f"--set=relay.credentials={tmp_path / identity}.json"
            login_options = ("--identity", identity, "--url", secured.running.https, "--ca", ca, credentials)
            arguments = (
                "--tracker",
                tracker.http,
                "--secure",
                *options,
                *certificate,
                *login_options,
                *RELAY_OPTIONS,
            )
            started = RunningRelay.start(*arguments)
            stack.callback(started.stop)
            return started

        first_relay, second_relay = relay("relay-1"), relay("relay-2")
        assert first_relay.links.startswith("wss://")

        def publish(at, text, headers):
            body = f'{{"Event-Id": "{text}", "Source-Id": "s", "Syntax": "text/plain", "Body": "{text}"}}'
            headers = headers | {"Content-Type": "application/json"}
            url = f"{at.streams}/news/publish"
            return httpx.post(url, content=body, headers=headers)

        sensor, display, stranger = (secured.headers(name) for name in ("sensor", "display", "stranger"))
        for headers, status in (({}, 401), (stranger, 403), (display, 403)):
            assert publish(first_relay, "x", headers).status_code == status
        assert httpx.get(f"{second_relay.streams}/news/stream").status_code == 401
        with ConsumerThread(f"{second_relay.streams}/news", authorization=lambda: secured.token("display")) as reader:
            for number in itertools.count():
                assert publish(first_relay, f"e{number}", sensor).status_code == 200
                if reader.bodies:
                    break
                assert number < 1200
                time.sleep(0.05)
            refused = publish(second_relay, "y", sensor)
            assert refused.status_code == 403
            assert "tracker" in refused.json()["error_description"]
        context = secured.authority.context()
        health = f"{first_relay.pages}/health"
        assert httpx.get(health, verify=context).json() == {"status": "ok"}
        details = httpx.get(health, verify=context, headers=secured.headers("admin")).json()
        assert details["relay"]["published_items"] == number + 1
        assert httpx.get(f"{first_relay.pages}/metrics", verify=context, headers=display).status_code == 403
