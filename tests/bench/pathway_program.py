"""Pathway side of test_streams_of_observations.py. It runs in its own interpreter and prints one JSON object.

Usage: `python pathway_program.py QUERY PRELOADED STREAMED SINGLE`. Triples are rows of strings. PRELOADED
observations come first. STREAMED observations are then fed as fast as possible, with Pathway's autocommit. Finally,
each of SINGLE observations is committed and awaited.
"""

from __future__ import annotations

import json
import resource
import sys
import threading
import time

import pathway as pw

QUERY, (PRELOADED, STREAMED, SINGLE) = sys.argv[1], map(int, sys.argv[2:])
SENSORS, ROOMS = 1000, 100
AUTOCOMMIT_MS = 100
TYPE, SENSOR, RESULT, TIME, HOST = "type", "madeBySensor", "hasSimpleResult", "resultTime", "isHostedBy"


class Triple(pw.Schema):
    s: str
    p: str
    o: str


class RowCounter:
    """Counter of added output rows, with a target to wait for."""

    def __init__(self) -> None:
        self.added = 0
        self.wanted = 0
        self.reached = threading.Event()

    def add(self):
        self.added += 1
        if self.added >= self.wanted:
            self.reached.set()

    def expect(self, more):
        self.reached.clear()
        self.wanted = self.added + more

    def wait(self):
        if not self.reached.wait(600):
            raise TimeoutError(f"{self.added} of {self.wanted} rows")


class Observations(pw.io.python.ConnectorSubject):
    """Pathway connector that feeds the observations and measures the times."""

    def __init__(self, counter):
        super().__init__()
        self.counter = counter
        self.measured = {}

    def observe(self, number):
        name = f"http://example.org/o{number}"
        self.next(s=name, p=TYPE, o="Observation")
        self.next(s=name, p=SENSOR, o=f"http://example.org/s{number % SENSORS}")
        self.next(s=name, p=RESULT, o=f"{number}.5")
        self.next(s=name, p=TIME, o="2026-01-01T00:00:00Z")

    def run(self):
        if QUERY == "room":
            for sensor in range(SENSORS):
                self.next(s=f"http://example.org/s{sensor}", p=HOST, o=f"http://example.org/room{sensor % ROOMS}")
        self.counter.expect(PRELOADED if QUERY != "average" else SENSORS)
        for number in range(PRELOADED):
            self.observe(number)
        self.commit()
        self.counter.wait()
        time.sleep(2 * AUTOCOMMIT_MS / 1000)
        cpu_before = time.process_time()
        self.measured["streamed_s"] = self.stream()
        self.measured["streamed_cpu_s"] = time.process_time() - cpu_before
        # Let pending averages arrive, so that they do not count for the next phase.
        time.sleep(2 * AUTOCOMMIT_MS / 1000)
        cpu_before = time.process_time()
        self.measured["single_s"] = [self.single(PRELOADED + STREAMED + number) for number in range(SINGLE)]
        self.measured["single_cpu_s"] = time.process_time() - cpu_before

    def stream(self):
        # One commit can merge several observations into one average, so a new sensor marks the end.
        self.counter.expect(STREAMED if QUERY != "average" else 10**12)
        started_at = time.perf_counter()
        for number in range(PRELOADED, PRELOADED + STREAMED):
            self.observe(number)
        if QUERY == "average":
            LAST_ROW_SEEN.clear()
            name = LAST_SENSOR
            self.next(s=name, p=TYPE, o="Observation")
            self.next(s=name, p=SENSOR, o=name)
            self.next(s=name, p=RESULT, o="1.5")
            self.commit()
            LAST_ROW_SEEN.wait(600)
        else:
            self.commit()
            self.counter.wait()
        return time.perf_counter() - started_at

    def single(self, number):
        self.counter.expect(1)
        started_at = time.perf_counter()
        self.observe(number)
        self.commit()
        self.counter.wait()
        return time.perf_counter() - started_at


LAST_ROW_SEEN, LAST_SENSOR = threading.Event(), "http://example.org/last"


def build_query(triples):
    """Build the query as joins of filtered Pathway tables."""
    kinds = {p: triples.filter(triples.p == p) for p in (TYPE, SENSOR, RESULT, TIME, HOST)}
    kind = kinds[TYPE].filter(pw.this.o == "Observation")
    if QUERY == "room":
        first = kinds[SENSOR].join(kinds[RESULT], pw.left.s == pw.right.s)
        first = first.select(s=pw.left.s, sensor=pw.left.o, v=pw.right.o)
        second = first.join(kinds[TIME], pw.left.s == pw.right.s)
        second = second.select(s=pw.left.s, sensor=pw.left.sensor, v=pw.left.v, t=pw.right.o)
        third = second.join(kinds[HOST], pw.left.sensor == pw.right.s)
        return third.select(s=pw.left.s, v=pw.left.v, t=pw.left.t, room=pw.right.o)
    first = kind.join(kinds[SENSOR], pw.left.s == pw.right.s).select(s=pw.left.s, sensor=pw.right.o)
    second = first.join(kinds[RESULT], pw.left.s == pw.right.s)
    second = second.select(s=pw.left.s, sensor=pw.left.sensor, v=pw.right.o)
    if QUERY == "average":
        values = second.select(pw.this.sensor, v=pw.this.v.str.parse_float())
        return values.groupby(pw.this.sensor).reduce(pw.this.sensor, mean=pw.reducers.avg(pw.this.v))
    third = second.join(kinds[TIME], pw.left.s == pw.right.s)
    return third.select(s=pw.left.s, sensor=pw.left.sensor, v=pw.left.v, t=pw.right.o)


def main():
    counter = RowCounter()

    def on_change(key, row, time, is_addition):
        if is_addition:
            counter.add()
            if QUERY == "average" and row["sensor"] == LAST_SENSOR:
                LAST_ROW_SEEN.set()

    subject = Observations(counter)
    triples = pw.io.python.read(subject, schema=Triple, autocommit_duration_ms=AUTOCOMMIT_MS)
    pw.io.subscribe(build_query(triples), on_change=on_change)
    pw.run(monitoring_level=pw.MonitoringLevel.NONE)
    peak_mb = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss / 1024
    print(json.dumps(subject.measured | {"peak_mb": peak_mb}))


main()
