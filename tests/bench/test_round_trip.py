"""Rates of small updates and queries beside `oxigraph serve`, measured with wrk, and notification latency."""

from __future__ import annotations

import json
import os
import socket
import subprocess
import sys
import time

import pytest
from support.benchmarks import quantile
from support.running import RunningBroker, RunningOxigraph
from support.sparql import Sparql
from support.wrk import load
from websockets.client import ClientProtocol
from websockets.uri import parse_uri

NOTIFICATIONS = 1000
RUNS = int(os.environ.get("TRIPLEWIRE_RUNS", "3"))  # of each server; the best one is reported
POST = b"POST /update HTTP/1.1\r\nHost: x\r\nContent-Type: application/sparql-update\r\nContent-Length: %d\r\n\r\n%b"
REPLACE = b"DELETE { <urn:s> <urn:p> ?o } INSERT { <urn:s> <urn:p> %d } WHERE { OPTIONAL { <urn:s> <urn:p> ?o } }"
SENSORS = " ".join(
    f"<http://e/s{number}> a <http://e/Sensor> ; <http://e/value> {number} ; <http://e/in> <http://e/r{number % 100}> ."
    for number in range(1000)
)
# The endpoint, and Lua code that returns the request text
REQUESTS = {
    "replace a value": (
        "update",
        "local s = math.random(0, 999); return string.format([[DELETE { <http://e/s%d> <http://e/value> ?o } "
        "INSERT { <http://e/s%d> <http://e/value> %d } WHERE { OPTIONAL { <http://e/s%d> <http://e/value> ?o } }]], "
        "s, s, math.random(1, 1000000), s)",
    ),
    "add an observation": (
        "update",
        "n = n + 1; local s = math.random(1, 1e15); return string.format([[INSERT DATA { <http://e/n%d-%d> "
        "a <http://e/Obs> ; <http://e/v> %d ; <http://e/of> <http://e/s%d> }]], s, n, n, n % 1000)",
    ),
    "one value": (
        "query",
        'return string.format("SELECT ?v { <http://e/s%d> <http://e/value> ?v }", math.random(0, 999))',
    ),
    "the values of a room": (
        "query",
        'return string.format("SELECT ?s ?v { ?s <http://e/in> <http://e/r%d> ; <http://e/value> ?v } ORDER BY ?s", '
        "math.random(0, 99))",
    ),
}
MODES = {
    "in memory": [],
    "persistent": ["--data", "{data}"],
    "persistent, fsync interval": ["--data", "{data}", "--set=journal.fsync=interval"],
    "on disk": ["--data", "{data}", "--set=store.engine=disk"],
}


@pytest.mark.parametrize("mode", MODES)
def test_reports_rates_of_small_queries_and_updates_compared_with_oxigraph(mode, tmp_path):
    arguments = [argument.format(data=tmp_path / "ours") for argument in MODES[mode]]
    ours = RunningBroker.start(*arguments, memory=not arguments)
    theirs = RunningOxigraph.start(str(tmp_path / "theirs") if arguments else None)
    try:
        for url in (ours.http, theirs.url):
            with Sparql(url) as sparql:
                sparql.http.post("/update", data={"update": f"INSERT DATA {{ {SENSORS} }}"}).raise_for_status()
        print()
        for name, (form, text) in REQUESTS.items():
            for connections in (1, 16):
                best = {}
                for seed in range(2 * RUNS):  # the servers alternate
                    url = (ours.http, theirs.url)[seed % 2]
                    result = load(url, form, text, connections, 10 * connections + seed)
                    best[url] = max(best.get(url, result), result)
                our_result, their_result = best[ours.http], best[theirs.url]
                print(
                    f"{mode}, {name}, {connections} connections: {our_result.rate:.0f}/s, "
                    f"p50 {our_result.median_us:.0f} us, "
                    f"p99 {our_result.p99_us:.0f} us; oxigraph serve {their_result.rate:.0f}/s, "
                    f"p50 {their_result.median_us:.0f} us; "
                    f"ratio {our_result.rate / their_result.rate:.2f}"
                )
    finally:
        ours.stop()
        theirs.stop()


@pytest.mark.parametrize("busy", [0, 2])
@pytest.mark.parametrize("mode", ["in memory", "persistent"])
def test_reports_latency_from_an_update_to_its_notification(mode, busy, tmp_path):
    """`busy` is the number of competing CPU-bound processes."""
    arguments = [argument.format(data=tmp_path) for argument in MODES[mode]]
    ours = RunningBroker.start(*arguments, memory=not arguments)
    others = [subprocess.Popen([sys.executable, "-c", "for _ in range(10**10): pass"]) for _ in range(busy)]
    protocol, delays = ClientProtocol(parse_uri(ours.ws)), []
    try:
        with (
            socket.create_connection(("127.0.0.1", protocol.uri.port), 10) as subscriber,
            socket.create_connection(("127.0.0.1", int(ours.http.rpartition(":")[2])), 10) as publisher,
        ):

            def exchange():
                subscriber.sendall(b"".join(protocol.data_to_send()))
                protocol.receive_data(subscriber.recv(65536))
                assert protocol.events_received()

            protocol.send_request(protocol.connect())
            exchange()
            protocol.send_text(json.dumps({"subscribe": {"sparql": "SELECT ?o { <urn:s> <urn:p> ?o }"}}).encode())
            exchange()
            for number in range(NOTIFICATIONS):
                request = POST % (len(REPLACE % number), REPLACE % number)
                started = time.perf_counter()
                publisher.sendall(request)
                data = subscriber.recv(65536)
                delays.append((time.perf_counter() - started) * 1e3)
                protocol.receive_data(data)
                (frame,) = protocol.events_received()
                assert json.loads(frame.data)["notification"]["sequence"] == number + 1
                assert publisher.recv(65536).startswith(b"HTTP/1.1 200")
        print(f"\n{mode}, {busy} busy: p50 {quantile(delays, 0.5):.2f} ms, p99 {quantile(delays, 0.99):.2f} ms")
    finally:
        for other in others:
            other.kill()
            other.wait()
        ours.stop()
