"""Brokers whose memory is capped, with large writes of every kind and a plain model of each."""

from __future__ import annotations

import resource
import shlex
import sys
import time
from collections import Counter
from collections.abc import Callable
from functools import partial
from typing import NamedTuple

import httpx
import psutil

from .running import RunningBroker
from .subscriber import Subscriber, values

DEFAULT, NAMED = "", "urn:x:graph"
SUBPROPERTY = "http://www.w3.org/2000/01/rdf-schema#subPropertyOf"
# For each graph and predicate, the number of triples and the sum of their values.
TOTALS = """SELECT ?g ?p (COUNT(*) AS ?count) (SUM(?o) AS ?sum)
{ { ?s ?p ?o } UNION { GRAPH <urn:x:graph> { ?s ?p ?o } BIND(<urn:x:graph> AS ?g) } FILTER(isNumeric(?o)) }
GROUP BY ?g ?p"""
# The first two have few rows, so there is always memory for them. The last has a row for each renamed triple.
SUBSCRIPTIONS = {
    "one item": "SELECT ?p ?o { <urn:x:item7> ?p ?o }",
    "small values": "SELECT ?s ?o { ?s <urn:x:new> ?o FILTER(?o < 20) }",
    "all values": "SELECT ?s ?o { ?s <urn:x:new> ?o }",
}


def format_items(count, predicate="old", first=0):
    return "".join(
        f'<urn:x:item{number}> <urn:x:{predicate}> "{number}"^^<http://www.w3.org/2001/XMLSchema#integer> .\n'
        for number in range(first, first + count)
    )


def compute_totals(count, places):
    """Return what `read_totals` gives if each graph and predicate in `places` has the values from 0 to `count`."""
    return {(graph, f"urn:x:{predicate}"): (count, count * (count - 1) // 2) for graph, predicate in places}


def send_update(text, url, _count):
    return httpx.post(f"{url}/update", data={"update": f"PREFIX : <urn:x:> {text}"}, timeout=600)


def send_document(method, url, count):
    headers = {"Content-Type": "application/n-triples"}
    document = format_items(count, "new")
    return httpx.request(method, f"{url}/rdf-graph-store?default", content=document, headers=headers, timeout=600)


def send_data(url, count):
    headers = {"Content-Type": "application/sparql-update"}
    return httpx.post(
        f"{url}/update", content=f"INSERT DATA {{ {format_items(count, 'new')} }}", headers=headers, timeout=600
    )


class LargeWrite(NamedTuple):
    """A write on items that have `old` in the default graph, and the graphs and predicates that they have afterward."""

    send: Callable[[str, int], httpx.Response]
    places: list[tuple[str, str]]
    settings: tuple[str, ...] = ()


RENAMING = "DELETE { ?s :old ?o } INSERT { ?s :new ?o } WHERE { ?s :old ?o }"
BOTH = [(DEFAULT, "old"), (DEFAULT, "new")]
WRITES = {
    "rename": LargeWrite(partial(send_update, RENAMING), [(DEFAULT, "new")]),
    "two operations": LargeWrite(
        partial(send_update, "INSERT { ?s :new ?o } WHERE { ?s :old ?o } ; DELETE { ?s :old ?o } WHERE { ?s :new ?o }"),
        [(DEFAULT, "new")],
    ),
    "insert data": LargeWrite(send_data, BOTH),
    "put": LargeWrite(partial(send_document, "PUT"), [(DEFAULT, "new")]),
    "post": LargeWrite(partial(send_document, "POST"), BOTH),
    "copy": LargeWrite(partial(send_update, "COPY DEFAULT TO :graph"), [(DEFAULT, "old"), (NAMED, "old")]),
    "move": LargeWrite(partial(send_update, "MOVE DEFAULT TO :graph"), [(NAMED, "old")]),
    "clear": LargeWrite(partial(send_update, "CLEAR DEFAULT"), []),
    "inference": LargeWrite(
        partial(send_update, f"INSERT DATA {{ :old <{SUBPROPERTY}> :new }}"),
        BOTH,
        ("inference.rules=rdfs-plus", "inference.max_triples=10000000"),
    ),
}


def start_broker(directory, engine, settings=(), cap_bytes=None):
    """Start a broker on a data directory. A cap limits the data of each of its processes from the start."""
    arguments = ["--data", str(directory), f"--set=store.engine={engine}", "--set=limits.update_s=600"]
    arguments += [f"--set={setting}" for setting in settings]
    executable = None
    if cap_bytes is not None:
        executable = directory.with_name("capped")
        command = f'{shlex.quote(sys.executable)} -P -m triplewire.clients "$@"'
        executable.write_text(f"#!/bin/sh\nulimit -S -d {cap_bytes // 1024}\nexec {command}\n")
        executable.chmod(0o755)
    return RunningBroker.start(*arguments, memory=False, executable=executable and str(executable))


def cap_memory(broker, free_bytes):
    """Leave a running broker `free_bytes` of further memory, and return the resulting cap."""
    process = psutil.Process(broker.process.pid)
    cap_bytes = process.memory_info().data + free_bytes
    process.rlimit(resource.RLIMIT_DATA, (cap_bytes, resource.RLIM_INFINITY))
    time.sleep(0.3)  # until the broker's last measurement has expired
    return cap_bytes


def read_rows(broker, query):
    response = httpx.post(f"{broker.http}/query", data={"query": query}, timeout=600)
    assert response.status_code == 200, response.text
    return values(response.json())


def read_totals(broker):
    return {
        (row.get("g", DEFAULT), row["p"]): (int(row["count"]), int(row["sum"])) for row in read_rows(broker, TOTALS)
    }


def count_rows(rows):
    return Counter(frozenset(row.items()) for row in rows)


class FollowedQuery:
    """A subscription on a connection of its own.

    Attributes:
        error: The message with which the broker has ended the subscription, if any.
    """

    def __init__(self, broker, query):
        self.query = query
        self.error = None
        self.subscriber = Subscriber(broker.ws, max_queue=None)
        self.rows = count_rows(values(self.subscriber.subscribe(query)["addedResults"]))

    def wait_for_rows(self, rows):
        """Apply notifications until they add up to `rows`, or until the subscription ends."""
        while self.rows != rows and self.error is None:
            message = self.subscriber.hear(300)
            if "notification" not in message:
                self.error = message
                return
            self.rows.update(count_rows(values(message["notification"]["addedResults"])))
            self.rows.subtract(count_rows(values(message["notification"]["removedResults"])))
