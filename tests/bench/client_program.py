"""The programs that `test_clients.py` measures. `python client_program.py TARGETS CASE...` prints figures as JSON.

A case opens its client, and yields a function that performs some operations. The cases take turns in one process, so
that a busy machine affects them alike. Each figure is the median of the rounds. `TARGETS` is a JSON object of URLs.
"""

from __future__ import annotations

import asyncio
import json
import random
import statistics
import subprocess
import sys
import threading
import time
from contextlib import ExitStack, closing, contextmanager
from http.client import HTTPConnection
from itertools import count as count_from
from urllib.parse import urlsplit

from websockets.sync.client import connect as connect_websocket

from triplewire.clients import Aggregator, Consumer, Producer, connect
from triplewire.clients.rdflib import LiveGraph
from triplewire.clients.streams import StreamConsumer, StreamPublisher, new_item
from triplewire.jsap import Profile

ROUNDS = 5
SENSOR_COUNT = 1000
ROW_COUNT = 10_000
SET = "DELETE { ?s <http://e/value> ?old } INSERT { ?s <http://e/value> ?new } WHERE { ?s <http://e/value> ?old }"
GET = "SELECT ?value { ?s <http://e/value> ?value }"
VALUES = "SELECT * { ?sensor <http://e/value> ?value }"
ROWS = "SELECT * { ?item <http://e/name> ?name; <http://e/stock> ?stock }"
SET_STOCK = SET.replace("/value", "/stock")
UPDATE_SQL = "UPDATE readings SET value = %s WHERE sensor = %s"
EVENT = b"<urn:cellar> <urn:temperature> 12.0 ."
CASES = {}

targets = {}
new_values = count_from(time.time_ns() // 1000)


def case(count):
    """Register a case, which performs `count` operations in each round."""

    def register(function):
        CASES[function.__name__] = contextmanager(function), count
        return function

    return register


def choose_sensor():
    return f"http://e/s{random.randrange(SENSOR_COUNT)}"


def repeat(operation):
    def run(count):
        for _ in range(count):
            operation()

    return run


def create_profile():
    port = urlsplit(targets["http"]).port
    bindings = {"s": {"type": "uri"}, "new": {"type": "literal", "datatype": "xsd:integer"}}
    endpoints = {name: {"path": f"/{name}", "method": "POST"} for name in ("query", "update")}
    return Profile.of(
        {
            "host": "127.0.0.1",
            "sparql11protocol": {"protocol": "http", "port": port, **endpoints},
            "sparql11seprotocol": {"availableProtocols": {"ws": {"port": port, "path": "/subscribe"}}},
            "updates": {"SET": {"sparql": SET, "forcedBindings": bindings}},
            "queries": {"VALUES": {"sparql": VALUES}},
        }
    )


class BareClient:
    """The requests of the Python client, sent with `http.client`."""

    def __init__(self, url=None):
        self._connection = HTTPConnection(urlsplit(url or targets["http"]).netloc, timeout=60)
        self._keys = (f"bare{id(self)}{time.time_ns()}:{number}" for number in count_from(1))
        self._used_at = 0.0

    def post(self, path, body, headers):
        if time.monotonic() - self._used_at > 2:
            self._connection.close()  # the broker closes idle connections
        self._connection.request("POST", path, body, headers)
        response = self._connection.getresponse()
        content = response.read()
        self._used_at = time.monotonic()
        assert response.status == 200, content
        return content

    def update(self, template, subject):
        text = template.replace("?s ", f"<{subject}> ").replace("?new", str(next(new_values)))
        headers = {"content-type": "application/sparql-update", "accept": "application/json", "prefer": "receipt"}
        return json.loads(self.post("/update", text.encode(), {**headers, "idempotency-key": next(self._keys)}))

    def query(self, text):
        headers = {"content-type": "application/sparql-query", "accept": "application/sparql-results+json"}
        return json.loads(self.post("/query", text.encode(), headers))["results"]["bindings"]

    def close(self):
        self._connection.close()


@case(250)
def bare_update():
    with closing(BareClient()) as client:
        yield repeat(lambda: client.update(SET, choose_sensor()))


@case(250)
def update():
    with connect(targets["http"]) as app:
        yield repeat(lambda: app.update(SET, s=choose_sensor(), new=next(new_values)))


@case(250)
def async_update():
    async def run(count):
        for _ in range(count):
            await app.update(SET, s=choose_sensor(), new=next(new_values))

    with asyncio.Runner() as runner:
        app = runner.run(connect(targets["http"]).__aenter__())
        yield lambda count: runner.run(run(count))
        runner.run(app.close())


@case(1500)
def send():
    def run(count):
        for _ in range(count):
            app.send(SET, s=choose_sensor(), new=next(new_values))
        app.flush()

    with connect(targets["http"]) as app:
        yield run


@case(250)
def producer():
    with Producer(create_profile(), "SET") as client:
        yield repeat(lambda: client.update(s=choose_sensor(), new=next(new_values)))


@case(250)
def aggregator():
    with Aggregator(create_profile(), "VALUES", "SET") as client:
        yield repeat(lambda: client.update(s=choose_sensor(), new=next(new_values)))


@case(500)
def psycopg_execute():
    import psycopg

    with psycopg.connect(targets["postgres"], autocommit=True) as connection:
        yield repeat(lambda: connection.execute(UPDATE_SQL, (next(new_values) % 10**9, random.randrange(SENSOR_COUNT))))


@case(1500)
def psycopg_pipeline():
    import psycopg

    def run(count):
        with connection.pipeline():
            for _ in range(count):
                connection.execute("BEGIN")  # otherwise the whole pipeline would be one transaction
                connection.execute(UPDATE_SQL, (next(new_values) % 10**9, random.randrange(SENSOR_COUNT)))
                connection.execute("COMMIT")

    with psycopg.connect(targets["postgres"], autocommit=True) as connection:
        yield run


@case(250)
def bare_query():
    with closing(BareClient()) as client:
        yield repeat(lambda: int(client.query(GET.replace("?s ", f"<{choose_sensor()}> "))[0]["value"]["value"]))


@case(250)
def query():
    with connect(targets["http"]) as app:
        yield repeat(lambda: app.query(GET, s=choose_sensor())[0].value)


@case(250)
def async_query():
    async def run(count):
        for _ in range(count):
            assert (await app.query(GET, s=choose_sensor()))[0].value is not None

    with asyncio.Runner() as runner:
        app = runner.run(connect(targets["http"]).__aenter__())
        yield lambda count: runner.run(run(count))
        runner.run(app.close())


@case(ROW_COUNT)
def bare_row():
    with closing(BareClient()) as client:
        yield lambda _: [
            (row["item"]["value"], row["name"]["value"], int(row["stock"]["value"])) for row in client.query(ROWS)
        ]


@case(ROW_COUNT)
def row():
    with connect(targets["http"]) as app:
        yield lambda _: [(row.item, row.name, row.stock) for row in app.query(ROWS)]


@contextmanager
def start_writer(subject, template=SET):
    """Yield a function that makes another process send updates of a subject, each after a short pause."""
    command = [sys.executable, "-P", __file__, json.dumps(targets), "--write", template, subject]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as writer:
        writer.stdout.readline()
        yield lambda count: print(count, file=writer.stdin, flush=True)


def write_on_request(template, subject):
    with closing(BareClient()) as client, StreamPublisher(targets["stream"]) as publisher:
        print("ready", flush=True)
        for line in sys.stdin:
            for _ in range(int(line)):
                time.sleep(0.001)
                if template:
                    client.update(template, subject)
                else:
                    publisher.publish(new_item("cellar", "text/turtle", EVENT))


def select_sensor(number):
    """Return a sensor and a query that only its updates affect, so that a case gets no other's notifications."""
    sensor = f"http://e/s{number}"
    return sensor, f"SELECT * {{ ?sensor <http://e/value> ?value FILTER(?sensor = <{sensor}>) }}"


def receive_written(write, receive):
    def run(count):
        write(count)
        for _ in range(count):
            receive()

    return run


@case(150)
def bare_notification():
    sensor, text = select_sensor(0)
    with start_writer(sensor) as write, connect_websocket(targets["ws"], proxy=None) as socket:
        socket.send(json.dumps({"subscribe": {"sparql": text}}))
        socket.recv()
        yield receive_written(write, lambda: json.loads(socket.recv()))


@case(150)
def follow():
    sensor, text = select_sensor(1)
    with start_writer(sensor) as write, connect(targets["http"]) as app:
        changes = app.follow(text)
        next(changes)
        yield receive_written(write, lambda: next(changes).added[0].value)


@case(150)
def async_follow():
    async def receive(count):
        for _ in range(count):
            assert (await anext(changes)).added

    def run(count):
        write(count)
        runner.run(receive(count))

    sensor, text = select_sensor(2)
    with start_writer(sensor) as write, asyncio.Runner() as runner:
        app = runner.run(connect(targets["http"]).__aenter__())
        changes = app.follow(text)
        runner.run(receive(1))
        yield run
        runner.run(app.close())


def count_callbacks(write):
    """Return a callback, and a function that has updates written and waits for as many calls of that callback."""
    remaining = 0
    is_done = threading.Event()

    def callback(*_):
        nonlocal remaining
        remaining -= 1
        if not remaining:
            is_done.set()

    def run(count):
        nonlocal remaining
        remaining = count
        is_done.clear()
        write(count)
        assert is_done.wait(60)

    return callback, run


@case(150)
def consumer():
    sensor, text = select_sensor(3)
    with start_writer(sensor) as write:
        callback, run = count_callbacks(write)
        with Consumer(create_profile(), text, alias="values", on_added=callback) as client:
            client.subscribe()
            yield run


@case(150)
def live_graph():
    sensor, _ = select_sensor(4)
    text = f"CONSTRUCT WHERE {{ <{sensor}> <http://e/value> ?value }}"
    with start_writer(sensor) as write, LiveGraph(targets["http"], text) as graph:
        yield receive_written(write, graph.wait)


@case(50)
def large_live():
    """One of 10,000 rows changes, and the program gets all rows."""
    with start_writer("http://e/i7", SET_STOCK) as write, connect(targets["http"]) as app:
        states = iter(app.live(ROWS))
        next(states)
        yield repeat(lambda: (write(1), next(states)))


@case(250)
def bare_publish():
    def publish():
        head = f"Event-Id: {next(new_values)}\r\nSource-Id: cellar\r\nSyntax: text/turtle\r\n"
        event = f"{head}Body-Length: {len(EVENT)}\r\n\r\n".encode() + EVENT
        client.post("/events/publish", event, {"content-type": "application/ztreamy-event"})

    with closing(BareClient(targets["stream"])) as client:
        yield repeat(publish)


@case(250)
def publish():
    with StreamPublisher(targets["stream"]) as publisher:
        yield repeat(lambda: publisher.publish(new_item("cellar", "text/turtle", EVENT)))


@case(150)
def consume():
    with start_writer("", "") as write, StreamConsumer(targets["stream"], last_seen="none") as client:
        events = iter(client)
        write(1)
        next(events)
        yield receive_written(write, lambda: next(events))


def measure(names):
    """Return each case's operations per second, and its processor time for one operation in microseconds."""
    samples = {name: [] for name in names}
    with ExitStack() as stack:
        runs = {name: stack.enter_context(CASES[name][0]()) for name in names}
        for run in runs.values():
            run(20)
        for _ in range(ROUNDS):
            for name, run in runs.items():
                count = CASES[name][1]
                started_at, cpu_before = time.perf_counter(), time.process_time()
                run(count)
                cpu_us = (time.process_time() - cpu_before) / count * 1e6
                samples[name].append((count / (time.perf_counter() - started_at), cpu_us))
    return {name: [statistics.median(column) for column in zip(*rows, strict=True)] for name, rows in samples.items()}


if __name__ == "__main__":
    targets.update(json.loads(sys.argv[1]))
    if sys.argv[2] == "--write":
        write_on_request(*sys.argv[3:])
    else:
        print(json.dumps(measure(sys.argv[2:])))
