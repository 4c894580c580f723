"""The cost of a poll of a transit feed with 400 departure boards, and of a new version of a large graph, on disk.

The feed is read in two shapes that a baseline can read too, and in the nested shape of GTFS-Realtime.
"""

from __future__ import annotations

import json
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from datetime import UTC, datetime, timedelta
from functools import partial
from statistics import median

import httpx
import pytest
from bench.measured_broker import TIMEOUT_S, MeasuredBroker, list_executables
from support.benchmarks import BenchmarkTable
from support.feeds import FeedServer
from support.waiting import wait_until

TRIPS, CALLS, STOPS, LIVE_TRIPS, BOARDS = 1000, 25, 500, 200, 400
ROUNDS = 5
CALL = "?call t:trip ?trip ; t:sequence ?n"
TYPES = 'types = {trip = "t:{}", n = "xsd:integer", delay = "xsd:dayTimeDuration"}'
INPUTS = {
    "nested": f"""each = "$.entity[*].tripUpdate.stopTimeUpdate[*]"
        update = "INSERT {{ GRAPH t:live {{ ?call t:delay ?delay }} }} WHERE {{ {CALL} }}"
        bindings = {{trip = "$parent.trip.tripId", n = "stopSequence", delay = "departure.delay"}}
        {TYPES}""",
    "flat": f"""each = "entity"
        update = "INSERT {{ GRAPH t:live {{ ?call t:delay ?delay }} }} WHERE {{ {CALL} }}"
        {TYPES}""",
    "by trip": """each = "entity"
        update = '''INSERT { GRAPH t:live { ?call t:expected ?e } }
            WHERE { ?call t:trip ?trip ; t:planned ?p BIND(?p + ?delay AS ?e) }'''
        types = {trip = "t:{}", delay = "xsd:dayTimeDuration"}""",
}
BOARD = "SELECT ?call ?when { ?call t:stop t:s%d %s FILTER(?when > NOW()) } ORDER BY ?when ?call LIMIT 5"
NATURAL_TIME = """; t:planned ?p OPTIONAL { GRAPH t:live { ?call t:delay ?d } }
    BIND(?p + COALESCE(?d, "PT0S"^^xsd:dayTimeDuration) AS ?when)"""
# A baseline follows only this spelling incrementally.
STORED_TIME = """{ GRAPH t:live { ?call t:expected ?when } } UNION
    { ?call t:planned ?when FILTER NOT EXISTS { GRAPH t:live { ?call t:expected [] } } }"""
pytestmark = pytest.mark.timeout(3600)


def build_timetable():
    start = datetime.now(UTC).replace(microsecond=0) + timedelta(hours=1)
    return "".join(
        f"<urn:t:c{trip}-{n}> <urn:t:trip> <urn:t:r{trip}> ; <urn:t:sequence> {n} ; "
        f"<urn:t:stop> <urn:t:s{(trip * CALLS + n) % STOPS}> ; <urn:t:planned> "
        f'"{(start + timedelta(minutes=trip + n)).isoformat()}"^^<http://www.w3.org/2001/XMLSchema#dateTime> .\n'
        for trip in range(TRIPS)
        for n in range(CALLS)
    ).encode()


def build_document(shape, delays):
    trips = [(f"r{trip}", f"PT{seconds}S") for trip, seconds in enumerate(delays)]
    if shape == "by trip":
        entities = [{"trip": trip, "delay": delay} for trip, delay in trips]
    elif shape == "flat":
        entities = [{"trip": trip, "n": n, "delay": delay} for trip, delay in trips for n in range(CALLS)]
    else:
        entities = []
        for trip, delay in trips:
            calls = [{"stopSequence": n, "departure": {"delay": delay}} for n in range(CALLS)]
            entities.append({"id": trip, "tripUpdate": {"trip": {"tripId": trip}, "stopTimeUpdate": calls}})
    return json.dumps({"entity": entities}).encode()


def start_broker(name, executable, folder, settings=""):
    folder.mkdir()
    (folder / "broker.toml").write_text(f'sparql.prefixes.t = "urn:t:"\n{settings}')
    arguments = [f"--config={folder / 'broker.toml'}", f"--data={folder / 'data'}", "--set=store.engine=disk"]
    return closing(MeasuredBroker(name, executable, arguments))


class Polls:
    """A feed whose server holds each request back until it has a new document, so that waiting costs nothing."""

    def __init__(self, feed, shape):
        self._shape = shape
        self._feed = feed
        self._delays = [1] * LIVE_TRIPS
        self._waiting = []
        feed.respond = self._respond

    def _respond(self, _request):
        while self._waiting == []:
            time.sleep(0.01)
        return (200, {}, self._waiting.pop()) if self._waiting else (204, {}, b"")

    def measure_ms(self, broker, changed_count):
        """Give the first trips other delays, and return the CPU time of the poll."""
        self._delays[:changed_count] = [delay + 1 for delay in self._delays[:changed_count]]
        document = build_document(self._shape, self._delays)
        wait_until(lambda: self._feed.requests)
        start_ms = broker.read_cpu_ms_when_idle()
        has_polled_again = self._feed.has_more_requests(1)
        self._waiting.append(document)
        wait_until(has_polled_again, TIMEOUT_S)
        return broker.read_cpu_ms_when_idle() - start_ms

    def close(self):
        self._waiting = None


@pytest.mark.parametrize("shape", INPUTS)
def test_poll(tmp_path, shape):
    table = BenchmarkTable(
        f"CPU ms, {LIVE_TRIPS * CALLS:,} predictions, {shape}",
        *("broker", "boards", "strategies", "start of a board", "its query", "1 trip", "a tenth", "all"),
    )
    for name, executable in list_executables().items():
        if name == "baseline" and shape == "nested":
            continue
        with FeedServer() as feed, closing(Polls(feed, shape)) as polls:
            settings = f"""[inputs.trips]
                url = "{feed.url}"
                every_s = 0.01
                timeout_s = 3600
                elements = 10000
                before = "CLEAR SILENT GRAPH t:live"
                {INPUTS[shape]}"""
            with start_broker(name, executable, tmp_path / name, settings) as broker:
                broker.load_turtle(build_timetable())
                polls.measure_ms(broker, LIVE_TRIPS)
                table.add(name, 0, None, None, None, *measure_polls(broker, polls))
                pattern = STORED_TIME if shape == "by trip" else NATURAL_TIME
                table.add(name, BOARDS, *measure_with_boards(broker, polls, pattern))
                assert not json.loads(broker.get("/health"))["inputs"]["of"]["trips"]["set_aside"]
    table.print()


def build_version(number):
    """Return 250,000 triples, of which 7 % depend on the number of the version."""
    return "".join(
        f'<urn:t:call/{index // 5}> <urn:t:p{index % 5}> "{index}-{0 if index % 100 >= 7 else number}" .\n'
        for index in range(250_000)
    ).encode()


def test_replacement(tmp_path):
    """`import --replace` sends a PUT. Without it, the way to a new version was a spare graph and MOVE."""
    table = BenchmarkTable("A new version of 250,000 triples", "broker", "way", "longest wait of updates, s", "CPU s")
    for name, executable in list_executables().items():
        with start_broker(name, executable, tmp_path / name) as broker, httpx.Client(timeout=TIMEOUT_S) as client:

            def put(graph, document, url=f"{broker.url}/rdf-graph-store"):
                headers = {"content-type": "application/n-triples"}
                client.put(url, params={"graph": graph}, content=document, headers=headers).raise_for_status()

            def update(text, url=f"{broker.url}/update"):
                client.post(url, data={"update": text}).raise_for_status()

            put("urn:t:live", build_version(0))
            put("urn:t:spare", build_version(2))
            table.add(name, "COPY", *measure_waits(broker, partial(update, "COPY t:spare TO t:live")))
            table.add(name, "PUT", *measure_waits(broker, partial(put, "urn:t:live", build_version(1))))
            table.add(name, "MOVE", *measure_waits(broker, partial(update, "MOVE t:spare TO t:live")))
    table.print()


def measure_waits(broker, write):
    """Return the longest time that a small update takes during a write, and the CPU time of all this."""
    start_ms = broker.read_cpu_ms_when_idle()
    longest_s = 0.0
    with ThreadPoolExecutor(1) as pool:
        writing = pool.submit(write)
        while not writing.done():
            started_at = time.monotonic()
            broker.update(f"INSERT DATA {{ t:probe t:at {started_at} }}")
            longest_s = max(longest_s, time.monotonic() - started_at)
            time.sleep(0.05)
        writing.result()
    return longest_s, (broker.read_cpu_ms_when_idle() - start_ms) / 1000


def measure_polls(broker, polls):
    counts = 1, LIVE_TRIPS // 10, LIVE_TRIPS
    return [median(polls.measure_ms(broker, count) for _ in range(ROUNDS)) for count in counts]


def measure_with_boards(broker, polls, pattern):
    queries = [BOARD % (stop, pattern) for stop in range(BOARDS)]
    with broker.connect_subscriber() as subscriber:
        start_ms = broker.read_cpu_ms_when_idle()
        for query in queries:
            broker.query(query)
        queried_ms = broker.read_cpu_ms_when_idle()
        for query in queries:
            subscriber.subscribe(query)
        started_ms = broker.read_cpu_ms_when_idle()
        costs = (started_ms - queried_ms) / BOARDS, (queried_ms - start_ms) / BOARDS, *measure_polls(broker, polls)
        return ", ".join(broker.count_strategies()), *costs
