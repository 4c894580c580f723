"""CPU time of a reading under one alarm rule, and under the four triggers and the policy that do the same job."""

from __future__ import annotations

import json
import random
from contextlib import ExitStack, closing
from datetime import UTC, datetime, timedelta
from http.client import HTTPConnection

import psutil
import pytest
from support.alarms import ALARM_TRIGGERS, DELAYED
from support.reloading import ReloadableBroker

RULE = DELAYED | {"query": "SELECT * { ?s <urn:t> ?t ; <urn:at> ?at ; b:limit ?limit }", "for": "PT10M"}
RETENTION = {"alarms": {"time_property": "b:clearedAt", "max_age": "P30D"}}
SECTIONS_BY_PREFIX = {"b": {"triggers": ALARM_TRIGGERS, "retention": RETENTION}, "tw": {"alarms": {"warm": RULE}}}
PREFIXES = {"b": "http://building.example/", "tw": "urn:triplewire:"}
ROUND_COUNT, WARM_UP_ROUND_COUNT, REPORTING_SENSOR_COUNT = 35, 5, 100


def send(connection, kind, text):
    connection.request("POST", f"/{kind}", text, {"Content-Type": f"application/sparql-{kind}"})
    response = connection.getresponse()
    assert response.status == 200
    return json.load(response)


def format_reading(sensor, value, time):
    subject = f"<urn:s{sensor}>"
    return f"""DELETE {{ {subject} <urn:t> ?t ; <urn:at> ?at }}
        INSERT {{ {subject} <urn:t> {value:.1f} ; <urn:at> "{time.isoformat()}"^^xsd:dateTime }}
        WHERE {{ OPTIONAL {{ {subject} <urn:t> ?t }} OPTIONAL {{ {subject} <urn:at> ?at }} }}"""


def read_cpu_s(broker):
    process = psutil.Process(broker.running.process.pid)
    return sum(sum(each.cpu_times()[:4]) for each in (process, *process.children()))


@pytest.mark.timeout(900)
@pytest.mark.parametrize("first_value", [28, -20], ids=["near the limit", "all normal"])
@pytest.mark.parametrize("sensor_count", [200, 20_000])
def test_cost_of_a_reading(tmp_path, sensor_count, first_value):
    rng, start = random.Random(1), datetime.now(UTC) - timedelta(days=1)
    properties = f"""b:limit 30 ; b:margin 2 ; b:delay "PT10M"^^xsd:duration ;
        <urn:t> 20 ; <urn:at> "{start.isoformat()}"^^xsd:dateTime ."""
    values = dict.fromkeys(rng.sample(range(sensor_count), REPORTING_SENSOR_COUNT), first_value)
    with ExitStack() as stack:
        brokers, connections = {}, {}
        for prefix, sections in SECTIONS_BY_PREFIX.items():
            broker = brokers[prefix] = ReloadableBroker(tmp_path / prefix, sparql={"prefixes": PREFIXES}, **sections)
            stack.callback(broker.running.stop)
            connections[prefix] = stack.enter_context(closing(HTTPConnection(broker.http.removeprefix("http://"))))
            triples = " ".join(f"<urn:s{sensor}> {properties}" for sensor in range(sensor_count))
            send(connections[prefix], "update", f"INSERT DATA {{ {triples} }}")
        for number in range(ROUND_COUNT):
            if number == WARM_UP_ROUND_COUNT:
                cpu_s_before = {prefix: read_cpu_s(broker) for prefix, broker in brokers.items()}
            values = {sensor: value + rng.uniform(-2, 2) for sensor, value in values.items()}
            for connection in connections.values():
                for sensor, value in values.items():
                    time = start + timedelta(minutes=5 * number, milliseconds=sensor)
                    send(connection, "update", format_reading(sensor, value, time))
        triggers_s, rule_s = (read_cpu_s(broker) - cpu_s_before[prefix] for prefix, broker in brokers.items())
        query = "SELECT ?s (BOUND(?t) AS ?cleared) { ?a %s:since ?s OPTIONAL { ?a %s:clearedAt ?t } } ORDER BY ?s"
        expected, actual = (send(connections[prefix], "query", query % (prefix, prefix)) for prefix in brokers)
    reading_count = (ROUND_COUNT - WARM_UP_ROUND_COUNT) * REPORTING_SENSOR_COUNT
    print(
        f"\n{sensor_count} sensors, {len(actual['results']['bindings'])} alarms: "
        f"{1000 * rule_s / reading_count:.2f} ms for a reading, which is {rule_s / triggers_s:.2f} of the triggers'"
    )
    assert actual == expected
