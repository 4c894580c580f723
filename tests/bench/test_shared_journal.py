"""Requests per second of one, two and three brokers that share a journal in Kafka, and the time of a takeover."""

from __future__ import annotations

import itertools
import time
from concurrent.futures import ThreadPoolExecutor
from statistics import median

import pytest
from support.following import rows, update
from support.kafka import RunningKafka
from support.sharing import SharedDatasetCluster
from support.wrk import load

CONNECTIONS = 48
TAKEOVERS = 5
REPLACE = (
    'local s = "<urn:s" .. math.random(0, 999) .. "> <urn:v> "; '
    'return "DELETE { " .. s .. "?o } INSERT { " .. s .. math.random(1000000) .. " } WHERE { " .. s .. "?o }"'
)
POINT = 'return "SELECT ?v { <urn:s" .. math.random(0, 999) .. "> <urn:v> ?v }"'
SEEDS = itertools.count(1)


def rate(brokers, form, text):
    """Return the combined request rate of the brokers, as the best of three runs."""

    def run_wrk(broker):
        return load(broker.http, form, text, CONNECTIONS // len(brokers), next(SEEDS)).rate

    with ThreadPoolExecutor(len(brokers)) as pool:
        return max(sum(pool.map(run_wrk, brokers)) for _ in range(3))


@pytest.mark.timeout(600)
def test_reports_request_rates_of_one_two_and_three_brokers_that_share_a_kafka_journal(tmp_path):
    kafka = RunningKafka.start(tmp_path)
    sharing = SharedDatasetCluster(kafka, "log.level=WARNING")
    try:
        writer, baseline = sharing.start(), None
        update(writer, f"INSERT DATA {{ {' '.join(f'<urn:s{n}> <urn:v> 0 .' for n in range(1000))} }}")
        for count in (1, 2, 3):
            sharing.start(count - len(sharing.brokers))
            rates = {
                "updates at the writer": rate([writer], "update", REPLACE),
                "updates at all": rate(sharing.brokers, "update", REPLACE),
                "queries": rate(sharing.brokers, "query", POINT),
            }
            baseline = baseline or rates
            print(
                f"\n{count}:",
                "; ".join(f"{name} {n:.0f}/s ({n / baseline[name]:.2f})" for name, n in rates.items()),
            )
        for broker in sharing.brokers:
            assert rows(broker, "SELECT (COUNT(*) AS ?n) { ?s <urn:v> ?v }") == ["1000"]
    finally:
        sharing.stop()
        kafka.kill()


@pytest.mark.timeout(600)
def test_reports_time_from_killing_the_writer_until_another_broker_applies_an_update(tmp_path):
    kafka = RunningKafka.start(tmp_path)
    sharing = SharedDatasetCluster(kafka, "log.level=WARNING")
    durations = []
    try:
        sharing.start(2)
        for number in range(TAKEOVERS):
            sharing.start()
            writer = sharing.writer()
            update(writer, f"INSERT DATA {{ <urn:before> <urn:v> {number} }}")
            started_at = time.perf_counter()
            sharing.kill(writer)
            update(sharing.writer(but=writer), f"INSERT DATA {{ <urn:after> <urn:v> {number} }}")
            durations.append(time.perf_counter() - started_at)
        assert rows(sharing.writer(), "SELECT (COUNT(*) AS ?n) { ?s <urn:v> ?v }") == [str(2 * TAKEOVERS)]
        print(f"\n{TAKEOVERS} takeovers: median {median(durations):.1f} s, longest {max(durations):.1f} s")
    finally:
        sharing.stop()
        kafka.kill()
