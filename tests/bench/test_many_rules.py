"""The CPU time of a post with many alarm rules, and the delay of other updates while a reload adds them."""

from __future__ import annotations

import json
import threading
import time
from contextlib import ExitStack, closing
from datetime import UTC, datetime, timedelta
from itertools import count

import httpx
import pytest
from bench.measured_broker import MeasuredBroker, list_executables
from click.testing import CliRunner
from support.benchmarks import BenchmarkTable

from triplewire.clients.commands.reload import reload

RULE_COUNTS = (1, 40)
ADDED_RULES = 100
SENSORS = 50
POSTS = 1000
SETTINGS = """
[sparql.prefixes]
ex = "http://example.org/"

[inputs.posts]
receive = true
sensor = "sensor"
time = "time"
values.q0 = "value"
"""
RULE = """
[alarms.r{0}]
query = "SELECT * {{ ?sensor ex:reading [ ex:property ex:q{0} ; ex:value ?value ; ex:time ?time ] }}"
key = "sensor"
when = "?value > 100"
for = "10m"
time = "time"
value = "value"
"""


def write_settings(file, rule_count):
    file.write_text(SETTINGS + "".join(map(RULE.format, range(rule_count))), encoding="utf-8")


def start_broker(file, rule_count):
    write_settings(file, rule_count)
    arguments = ["--config", str(file), "--data", str(file.with_suffix(""))]
    return closing(MeasuredBroker(file.stem, list_executables()["current"], arguments))


def post_reading(http, broker, number, value):
    at = datetime(2026, 1, 1, tzinfo=UTC) + timedelta(minutes=number)
    reading = {"sensor": number % SENSORS, "time": at.isoformat(), "value": value}
    http.post(f"{broker.url}/inputs/posts", json=reading).raise_for_status()


@pytest.mark.timeout(600)
def test_reports_cpu_time_of_a_post_by_number_of_rules(tmp_path):
    with ExitStack() as stack:
        http = stack.enter_context(httpx.Client(timeout=60))
        brokers = [stack.enter_context(start_broker(tmp_path / f"{size}.toml", size)) for size in RULE_COUNTS]
        for numbers in range(4 * SENSORS), range(4 * SENSORS, 4 * SENSORS + POSTS):  # the first round warms up
            before_ms = [broker.read_cpu_ms_when_idle() for broker in brokers]
            for number in numbers:
                for broker in brokers:
                    post_reading(http, broker, number, number % 97)
        cpu_ms = [broker.read_cpu_ms_when_idle() - start for broker, start in zip(brokers, before_ms, strict=True)]
        for broker in brokers:
            for number in numbers.stop, numbers.stop + SENSORS:
                post_reading(http, broker, number, 101)
            assert json.loads(broker.query("ASK { ?sensor <urn:triplewire:openAlarm> ?alarm }"))["boolean"]

    table = BenchmarkTable("A post of one value, with rules on different quantities", "rules", "CPU ms", "ratio")
    for rule_count, total_ms in zip(RULE_COUNTS, cpu_ms, strict=True):
        table.add(rule_count, total_ms / POSTS, total_ms / cpu_ms[0])
    table.print()


def time_reload(broker):
    """Reload while one client sends updates. Return the seconds of the command, and the longest of an update."""
    waits_s, done = [], threading.Event()

    def send_updates():
        for number in count():
            started_at = time.perf_counter()
            broker.update(f"DELETE WHERE {{ ex:probe ex:count ?old }} ; INSERT DATA {{ ex:probe ex:count {number} }}")
            waits_s.append(time.perf_counter() - started_at)
            if done.wait(0.02):
                return

    sender = threading.Thread(target=send_updates)
    sender.start()
    started_at = time.perf_counter()
    result = CliRunner().invoke(reload, ["--url", broker.url])
    duration_s = time.perf_counter() - started_at
    time.sleep(1)  # the rules' policies start after the reload
    done.set()
    sender.join()
    assert result.exit_code == 0, result.output
    return duration_s, max(waits_s)


@pytest.mark.timeout(600)
def test_reports_the_delay_of_updates_while_rules_are_added(tmp_path):
    table = BenchmarkTable(f"A reload with {ADDED_RULES} rules", "rules are", "command s", "slowest update ms")
    file = tmp_path / "broker.toml"
    with start_broker(file, 0) as broker:
        for name, rule_count in ("added", ADDED_RULES), ("unchanged", ADDED_RULES), ("removed", 0):
            write_settings(file, rule_count)
            duration_s, wait_s = time_reload(broker)
            table.add(name, duration_s, 1000 * wait_s)
    table.print()
