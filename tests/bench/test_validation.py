"""The cost of validating Soda Hall against Brick's shapes, compared with no validation and with pySHACL."""

from __future__ import annotations

import contextlib
import time
from functools import partial
from random import Random
from statistics import median

import httpx
import psutil
import pyshacl
import pytest
from bench.fanout.processes import cpu_s
from bench.test_building import add_sensor, connect, replace_reading, serve
from pyoxigraph import Quad, RdfFormat, Store, Triple, parse, serialize
from support.benchmarks import BenchmarkTable
from support.building import find_soda_hall_files
from support.following import rows
from support.validation import to_rdflib, write_core_shapes

from triplewire.broker.values.namespaces import RDFS, SHACL

pytestmark = pytest.mark.timeout(900)

ROUND_COUNT = 9


def build_edits(building, count):
    """Return updates that in turn add a link or a type that is probably wrong, and delete one of the building's."""
    rng = Random(1)
    triples = sorted((triple for triple in building if "_:" not in str(triple)), key=str)
    edits = []
    for number, triple in enumerate(rng.sample(triples, count)):
        wrong = Triple(rng.choice(triples).subject, triple.predicate, triple.object)
        edits.append(f"INSERT DATA {{ {wrong} }}" if number % 2 else f"DELETE DATA {{ {triple} }}")
    return edits


def measure_pyshacl_ms(shapes, data, focus_node):
    """Return the least CPU time of three validations of one node, with the data in Oxigraph."""
    store = Store()
    store.extend(Quad(*triple) for triple in data)
    graph = to_rdflib(triple for triple in shapes if triple.predicate.value not in {f"{SHACL}sparql", f"{SHACL}target"})
    samples = []
    for _ in range(3):
        started_at = time.process_time()
        pyshacl.validate(store, shacl_graph=graph, focus_nodes=[focus_node])
        samples.append((time.process_time() - started_at) * 1000)
    return min(samples)


def measure_cpu_s(broker):
    """Return the CPU time of a broker, including that of the processes which it has waited for."""
    times = psutil.Process(broker.process.pid).cpu_times()
    return cpu_s([broker.process.pid]) + times.children_user + times.children_system


def test_edits_and_readings_in_soda_hall(tmp_path):
    paths = find_soda_hall_files()
    shapes, building = ([quad.triple for quad in parse(path=path)] for path in paths)
    data = building + [triple for triple in shapes if triple.predicate.value == f"{RDFS}subClassOf"]
    settings = "--memory", f"--set=validation.shapes={write_core_shapes(tmp_path, shapes)}"
    table = BenchmarkTable("CPU ms per update", "update", "plain", "validation", "ratio", "of pySHACL's time")
    with contextlib.ExitStack() as stack:
        brokers = [stack.enter_context(serve("--memory")), stack.enter_context(serve(*settings))]
        for broker in brokers:
            before_s = measure_cpu_s(broker)
            url, body = f"{broker.http}/rdf-graph-store?default", serialize(data, format=RdfFormat.N_TRIPLES)
            httpx.put(url, content=body, headers={"Content-Type": "text/turtle"}, timeout=300).raise_for_status()
            memory = psutil.Process(broker.process.pid).memory_info().rss / 2**20
            print(f"\nstart: {before_s:.2f} s, load: {measure_cpu_s(broker) - before_s:.2f} s, {memory:.0f} MB")
        sensors = rows(brokers[0], "SELECT ?s { ?s a brick:Zone_Air_Temperature_Sensor }")
        pyshacl_ms = measure_pyshacl_ms(shapes, data, sensors[0])
        for title, build_update, size in (
            ("replace a reading", partial(replace_reading, sensors, "b:value"), 464),
            ("add a sensor", add_sensor, 50),
            ("a random edit", build_edits(building, ROUND_COUNT * 100).__getitem__, 100),
        ):
            samples = [[], []]
            for first in range(0, ROUND_COUNT * size, size):
                for broker, broker_samples in zip(brokers, samples, strict=True):
                    with connect(broker) as send:
                        before_s = measure_cpu_s(broker)
                        for number in range(first, first + size):
                            send("update", build_update(number))
                        broker_samples.append((measure_cpu_s(broker) - before_s) * 1000 / size)
            plain_ms, validating_ms = map(median, samples)
            table.add(title, plain_ms, validating_ms, validating_ms / plain_ms, f"{validating_ms / pyshacl_ms:.4f}")
        health = httpx.get(f"{brokers[1].http}/health").json()["validation"]
    print(f"pySHACL, one focus node: {pyshacl_ms:.0f} ms; results after the edits: {health['results']}")
    table.print()
