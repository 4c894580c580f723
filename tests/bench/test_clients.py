"""Benchmarks of each client with default settings, compared with the bare library and with psycopg.

The broker and PostgreSQL sync each update, and each has one subscriber. An update replaces one of 1,000 values. Select
parts with `-k`. `TRIPLEWIRE_BENCH_BASELINE` may name the `triplewire` script of another installation, whose Python
client is then measured too, against the same broker.
"""

from __future__ import annotations

import json
import resource
import statistics
import subprocess
import sys
from contextlib import ExitStack
from pathlib import Path

import httpx
import pytest
from bench.client_program import ROW_COUNT, SENSOR_COUNT
from bench.measured_broker import list_executables
from bench.postgres import run_postgres
from bench.test_durable_updates import SCHEMA, drain, subscribe
from support.requirements import missing
from support.running import RunningBroker

pytestmark = pytest.mark.timeout(600)

PROGRAM = Path(__file__).with_name("client_program.py")
# For each part, the cases of the program that are measured, and the case that each is compared with.
BARE_CASES = {
    "updates": dict.fromkeys(("update", "async_update", "producer", "aggregator", "send"), "bare_update"),
    "queries": {"query": "bare_query", "async_query": "bare_query", "row": "bare_row"},
    "notifications": dict.fromkeys(
        ("follow", "async_follow", "consumer", "live_graph", "large_live"), "bare_notification"
    ),
    "events": {"publish": "bare_publish"},
    "consumed_events": {"consume": "bare_notification"},
}


@pytest.fixture
def broker(tmp_path):
    broker = RunningBroker.start(f"--data={tmp_path}", "--set=websocket.ping_interval_s=0", memory=False)
    sensors = "".join(f"<http://e/s{n}> <http://e/value> {n} ." for n in range(SENSOR_COUNT))
    items = "".join(f'<http://e/i{n}> <http://e/name> "item {n}"; <http://e/stock> {n} .' for n in range(ROW_COUNT))
    update = f"INSERT DATA {{ {sensors} {items} }}"
    httpx.post(f"{broker.http}/update", data={"update": update}, timeout=60).raise_for_status()
    yield broker
    broker.stop()


def list_pythons():
    return {name: [Path(path).with_name("python"), "-P", PROGRAM] for name, path in list_executables().items()}


def compare(command, broker, references, **more_targets):
    """Run the cases of a program, and print their rates and processor times beside those of their references."""
    targets = {"http": broker.http, "ws": broker.ws, "stream": f"{broker.streams}/events", **more_targets}
    cases = dict.fromkeys([*references.values(), *references])
    figures = json.loads(
        subprocess.run([*command, json.dumps(targets), *cases], stdout=subprocess.PIPE, check=True).stdout
    )
    for name, reference in references.items():
        (rate, cpu_us), (reference_rate, reference_us) = figures[name], figures[reference]
        print(
            f"  {name:13} against {reference:18}"
            f" rate {rate:7.0f}/s : {reference_rate:7.0f}/s = {rate / reference_rate:4.2f}"
            f"   CPU {cpu_us:6.1f} µs : {reference_us:5.1f} µs = {cpu_us / reference_us:4.2f}"
        )


def test_reports_rates_beside_psycopg(broker):
    if subprocess.run([sys.executable, "-c", "import psycopg"], check=False).returncode:
        missing("the Python package psycopg[binary]")
    with ExitStack() as stack:
        postgres = stack.enter_context(run_postgres())
        postgres.execute(SCHEMA)
        stack.enter_context(drain(postgres.listen("changes")))
        stack.enter_context(drain(subscribe(broker)))
        print()
        references = {"update": "psycopg_execute", "async_update": "psycopg_execute", "send": "psycopg_pipeline"}
        compare([sys.executable, "-P", PROGRAM], broker, references, postgres=postgres.url)


@pytest.mark.parametrize("part", BARE_CASES)
def test_reports_costs_beside_bare_library(broker, part):
    for name, command in list_pythons().items():
        print(f"\n{name}")
        compare(command, broker, BARE_CASES[part])


def test_reports_costs_in_node_beside_fetch(broker):
    print()
    references = {"update": "bare_update", "send": "bare_update", "query": "bare_query", "row": "bare_row"}
    compare(["node", PROGRAM.with_suffix(".mjs")], broker, references)


def measure_cpu_ms(command):
    before = resource.getrusage(resource.RUSAGE_CHILDREN)
    subprocess.run(command, stdout=subprocess.DEVNULL, check=True)
    after = resource.getrusage(resource.RUSAGE_CHILDREN)
    return (after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime) * 1000


def test_reports_costs_of_commands_beside_their_libraries(broker):
    commands = {"importing click, httpx and pyoxigraph": [sys.executable, "-c", "import click, httpx, pyoxigraph"]}
    for name, executable in list_executables().items():
        commands[f"{name} query"] = [executable, "query", "--url", broker.http, "SELECT * { <http://e/s1> ?p ?o }"]
        commands[f"{name} update"] = [executable, "update", "--url", broker.http, "INSERT DATA { <urn:a> <urn:b> 1 }"]
    rounds = [[measure_cpu_ms(command) for command in commands.values()] for _ in range(7)]
    medians = [statistics.median(column) for column in zip(*rounds, strict=True)]
    print()
    for name, cpu_ms in zip(commands, medians, strict=True):
        print(f"  {name:40} CPU {cpu_ms:4.0f} ms = {cpu_ms / medians[0]:4.2f}")
