"""The cost of inference in a real building, and of retention for other clients, memory and disk."""

from __future__ import annotations

import contextlib
import json
import time
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime
from functools import partial
from http.client import HTTPConnection
from itertools import count, product
from statistics import median

import httpx
import psutil
import pytest
from bench.fanout.processes import cpu_s
from bench.measured_broker import MeasuredBroker, list_executables
from support.benchmarks import BenchmarkTable, quantile
from support.building import SODA, copy_soda_hall_files, find_soda_hall_files
from support.following import rows
from support.running import RunningBroker
from support.subscriber import Subscriber

pytestmark = pytest.mark.timeout(900)

PREFIXES = f"--set=sparql.prefixes=b={SODA},brick=https://brickschema.org/schema/Brick#,sosa=http://www.w3.org/ns/sosa/"
TIME_PROPERTY = "--set=retention.old.time_property=sosa:resultTime"
QUERY = "SELECT (COUNT(*) AS ?n) { b:ahu_A1 ?p ?o }"  # needs a reader process


@contextlib.contextmanager
def serve(*arguments):
    broker = RunningBroker.start(PREFIXES, *arguments, memory=False)
    try:
        yield broker
    finally:
        broker.stop()


@contextlib.contextmanager
def connect(broker):
    """Yield a function that sends a query or an update over one connection, and returns its duration in ms."""

    def send(operation, text):
        started_at = time.perf_counter()
        connection.request("POST", f"/{operation}", text.encode(), {"Content-Type": f"application/sparql-{operation}"})
        response = connection.getresponse()
        body = response.read()
        assert response.status < 300, body
        return (time.perf_counter() - started_at) * 1000

    with contextlib.closing(HTTPConnection(broker.http.removeprefix("http://"), timeout=120)) as connection:
        yield send


def probe(broker, operation, build_text, is_done):
    """Send a request every 20 ms or so, and return the durations."""
    durations = []
    with connect(broker) as send:
        while not is_done():
            durations.append(send(operation, build_text(len(durations))))
            time.sleep(0.02)
    return durations


def summarize(durations):
    return len(durations), median(durations), quantile(durations, 0.99), max(durations)


def replace_reading(sensors, predicate, number):
    pattern = f"<{sensors[number % len(sensors)]}> {predicate}"
    return (
        f"DELETE {{ {pattern} ?old }} INSERT {{ {pattern} {number % 17}.5 }} WHERE {{ OPTIONAL {{ {pattern} ?old }} }}"
    )


def add_sensor(number):
    sensor = f"<{SODA}new{number}>"
    return (
        f"INSERT DATA {{ {sensor} a brick:Zone_Air_Temperature_Sensor . <{SODA}box{number // 5}> brick:hasPoint "
        f"{sensor} }}"
    )


def observations(numbers, at):
    triples = (
        f"b:o{number} a sosa:Observation ; sosa:madeBySensor b:s{number % 232} ; sosa:hasSimpleResult {number % 30} ; "
        f'sosa:resultTime "{datetime.fromtimestamp(at(number), UTC).isoformat()}"^^xsd:dateTime .'
        for number in numbers
    )
    return f"INSERT DATA {{ {' '.join(triples)} }}"


def load_files(broker, paths):
    started_at = time.perf_counter()
    for path in paths:
        url, headers = f"{broker.http}/rdf-graph-store?default", {"Content-Type": "text/turtle"}
        httpx.post(url, content=path.read_bytes(), headers=headers, timeout=120).raise_for_status()
    return time.perf_counter() - started_at


def toggle_superclass(number):
    triple = "brick:Zone_Air_Temperature_Sensor <http://www.w3.org/2000/01/rdf-schema#subClassOf> b:Watched"
    return f"{'DELETE' if number % 2 else 'INSERT'} DATA {{ {triple} }}"


def test_rdfs_plus_beside_the_baseline(tmp_path):
    documents = [path.read_bytes() for path in copy_soda_hall_files(tmp_path)]
    with contextlib.ExitStack() as stack:
        brokers = []
        for name, executable in list_executables().items():
            arguments = [PREFIXES, "--set=inference.rules=rdfs-plus", f"--data={tmp_path / name}"]
            brokers.append(stack.enter_context(contextlib.closing(MeasuredBroker(name, executable, arguments))))
            for document in documents:
                brokers[-1].load_turtle(document)
        results = json.loads(brokers[0].query("SELECT ?s { ?s a brick:Zone_Air_Temperature_Sensor }"))
        sensors = [row["s"]["value"] for row in results["results"]["bindings"]]
        table = BenchmarkTable("CPU ms per update under rdfs-plus", "update", *list_executables(), "ratio")
        for title, build_update, size in (
            ("replace a reading", partial(replace_reading, sensors, "b:value"), 100),
            ("the same, with a superproperty", partial(replace_reading, sensors, "brick:value"), 100),
            ("add a sensor", add_sensor, 20),
            ("add or remove a superclass", toggle_superclass, 4),
        ):
            samples = {broker: [] for broker in brokers}
            for first, broker in product(range(0, 15 * size, size), brokers):
                before_ms = broker.read_cpu_ms_when_idle()
                for number in range(first, first + size):
                    broker.update(build_update(number))
                samples[broker].append((broker.read_cpu_ms_when_idle() - before_ms) / size)
            costs_ms = list(map(median, samples.values()))
            table.add(title, *costs_ms, costs_ms[0] / costs_ms[-1])
    table.print()


@pytest.mark.parametrize("storage", ["memory", "persistent"])
def test_inference_in_soda_hall(storage, tmp_path):
    paths = find_soda_hall_files()
    variants = {"plain": [], "inference": ["--set=inference.rules=rdfs-plus"]}
    if storage == "persistent":
        variants = {name: [*arguments, "--data", str(tmp_path / name)] for name, arguments in variants.items()}
    loads = BenchmarkTable("Queries during the load", "broker", "load s", "queries", "median ms", "p99 ms", "max ms")
    costs = BenchmarkTable(f"CPU ms per update ({storage})", "update", *variants, "inference / plain reading")
    with contextlib.ExitStack() as stack, ThreadPoolExecutor(1) as pool:
        brokers = {name: stack.enter_context(serve(*arguments)) for name, arguments in variants.items()}
        for name, broker in brokers.items():
            loading = pool.submit(load_files, broker, paths)
            durations = probe(broker, "query", lambda _: QUERY, loading.done)
            loads.add(name, loading.result(), *summarize(durations))
        print("\n", httpx.get(f"{brokers['inference'].http}/health").json()["inference"])
        sensors = rows(brokers["plain"], "SELECT ?s { ?s a brick:Zone_Air_Temperature_Sensor }")
        reading_ms = None
        for title, build_update, size in (
            ("replace a reading", partial(replace_reading, sensors, "b:value"), 232),
            ("the same, with a superproperty", partial(replace_reading, sensors, "brick:value"), 232),
            ("add a sensor", add_sensor, 30),
        ):
            samples = {name: [] for name in brokers}
            for first in range(0, 7 * size, size):
                for name, broker in brokers.items():
                    with connect(broker) as send:
                        before_s = cpu_s([broker.process.pid])
                        for number in range(first, first + size):
                            send("update", build_update(number))
                        samples[name].append((cpu_s([broker.process.pid]) - before_s) * 1000 / size)
            reading_ms = reading_ms or median(samples["plain"])
            costs.add(title, *map(median, samples.values()), median(samples["inference"]) / reading_ms)
    if storage == "persistent":
        for name in ("plain", "inference"):
            started_at = time.perf_counter()
            with serve(*variants[name]):
                print(f"\nrestart, {name}: {time.perf_counter() - started_at:.1f} s")
    loads.print()
    costs.print()


def test_latency_while_25000_observations_expire(tmp_path):
    shapes = (
        "SELECT * { ?o sosa:madeBySensor b:s%d ; sosa:resultTime ?t ; sosa:hasSimpleResult ?v }",
        "SELECT (AVG(?v) AS ?mean) { ?o sosa:madeBySensor b:s%d ; sosa:hasSimpleResult ?v }",
        "SELECT ?t { ?o sosa:madeBySensor b:s%d ; sosa:resultTime ?t } ORDER BY DESC(?t) LIMIT 5",
        "SELECT ?s (COUNT(*) AS ?n) { ?o sosa:madeBySensor ?s ; sosa:hasSimpleResult ?v FILTER(?v > 2%d) } GROUP BY ?s",
        "SELECT ?o { ?o sosa:hasSimpleResult %d FILTER NOT EXISTS { ?o b:checkedBy ?who } }",
    )
    table = BenchmarkTable("Other clients during the expiry", "request", "count", "median ms", "p99 ms", "max ms")
    with (
        serve("--data", str(tmp_path), TIME_PROPERTY, "--set=retention.old.max_age=PT20S") as broker,
        Subscriber(broker.ws, compression=None, max_queue=None) as subscriber,
        httpx.Client(base_url=broker.http, timeout=60) as client,
        ThreadPoolExecutor(3) as pool,
    ):
        observed_at = int(time.time())
        with connect(broker) as send:
            send("update", observations(range(25_000), lambda number: observed_at + number / 25_000))
        for number in range(20):
            subscriber.subscribe(shapes[number % 5] % (number // 5))
        assert client.get("/health").json()["retention"]["watched"] == 25_000, "the preparation took too long"
        time.sleep(max(0, observed_at + 21 - time.time()))

        def wait_for_expiry():
            while client.get("/health").json()["retention"]["watched"]:
                time.sleep(0.1)

        before_s = cpu_s([broker.process.pid])
        expiry = pool.submit(wait_for_expiry)
        queries = pool.submit(probe, broker, "query", lambda _: QUERY, expiry.done)
        table.add(
            "update",
            *summarize(probe(broker, "update", partial(replace_reading, [SODA], "b:value"), expiry.done)),
        )
        table.add("query", *summarize(queries.result()))
        expiry.result()
        print(f"\nthe expiry took {time.time() - observed_at - 21:.1f} s")
        print(f"CPU time: {cpu_s([broker.process.pid]) - before_s:.1f} s")
        assert client.get("/health").json()["subscriptions"] == 20
    table.print()


def test_memory_and_disk_under_steady_readings(tmp_path):
    """1,000 observations a second are kept for 5 s. The journal's limits are small, so that it reaches them."""
    limits = [
        f"--set=journal.{name}_bytes={kb * 1024}" for name, kb in (("segment", 256), ("snapshot", 512), ("keep", 2048))
    ]
    table = BenchmarkTable("Maximum in each period of 20 s", "observations", "quads", "memory MB", "disk MB")
    with (
        serve("--data", str(tmp_path), TIME_PROPERTY, "--set=retention.old.max_age=PT5S", *limits) as broker,
        httpx.Client(base_url=broker.http, timeout=60) as client,
        connect(broker) as send,
    ):
        started_at, firsts = time.time(), count(0, 50)
        for _ in range(6):
            samples = []
            for _ in range(400):
                first = next(firsts)
                time.sleep(max(0, started_at + first / 1000 - time.time()))
                send("update", observations(range(first, first + 50), lambda _: time.time()))
                if not first % 500:
                    with contextlib.suppress(FileNotFoundError):  # the broker has just deleted a file
                        disk = sum(path.stat().st_size for path in tmp_path.rglob("*"))
                        memory = psutil.Process(broker.process.pid).memory_info().rss
                        samples.append((client.get("/health").json()["dataset"]["quads"], memory / 2**20, disk / 2**20))
            table.add(first + 50, *map(max, zip(*samples, strict=True)))
    table.print()


def test_lag_and_size_under_large_updates():
    """One client sends updates of 3,000 observations for two minutes, as fast as the broker accepts them."""
    table = BenchmarkTable("Maximum in each period of 20 s", "observations", "quads", "lag s", "update ms")
    with (
        serve(TIME_PROPERTY, "--set=retention.old.max_age=PT3S") as broker,
        httpx.Client(base_url=broker.http, timeout=60) as client,
        connect(broker) as send,
    ):
        started_at, firsts = time.time(), count(0, 3000)
        for period in range(1, 7):
            samples = []
            while time.time() < started_at + 20 * period:
                first = next(firsts)
                duration_ms = send("update", observations(range(first, first + 3000), lambda _: time.time()))
                health = client.get("/health").json()
                samples.append((health["dataset"]["quads"], health["retention"]["lag_s"], duration_ms))
            table.add(first + 3000, *map(max, zip(*samples, strict=True)))
    table.print()
