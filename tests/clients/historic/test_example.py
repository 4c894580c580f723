"""Runs the documented example, which loads Seattle's weather into a running broker."""

from __future__ import annotations

import shlex
import threading

import pytest
from support.histories import ROOT, find_documented_block
from support.running import RunningBroker

from triplewire.clients import cli
from triplewire.clients.sparql import SparqlClient
from triplewire.clients.subscriber import Subscriber

EXAMPLE = ROOT / "conf" / "historic"
DAYS = 1461
PREFIXES = "PREFIX sosa: <http://www.w3.org/ns/sosa/> PREFIX ex: <https://example.org/vocabulary#>"
HOT_DAYS_QUERY = f"""{PREFIXES} SELECT ?time ?value {{
  ?observation sosa:observedProperty ex:maximumTemperature ; sosa:resultTime ?time ; sosa:hasSimpleResult ?value
  FILTER (?value >= 33)
}}"""
COUNT_QUERY = (
    f"{PREFIXES} SELECT (COUNT(*) AS ?n) {{ ?o a sosa:Observation ; sosa:observedProperty ex:maximumTemperature }}"
)


def count_hot_days():
    """Count the hot days directly in the CSV file."""
    lines = (EXAMPLE / "seattle-weather.csv").read_text().splitlines()[1:]
    return sum(float(line.split(",")[2]) >= 33 for line in lines)


@pytest.mark.quick
@pytest.mark.usefixtures("commands_share_session")
@pytest.mark.timeout(600)
def test_documented_load_command_fills_broker_and_notifies_subscriber(monkeypatch):
    added_rows, complete = [], threading.Event()
    _, *command = shlex.split(find_documented_block("triplewire import conf/historic"))
    expected = count_hot_days()
    assert expected > 3

    def on_added(rows):
        added_rows.extend(rows)
        if len(added_rows) >= expected:
            complete.set()

    broker = RunningBroker.start()
    try:
        with SparqlClient(broker.http) as client, Subscriber(broker.ws) as subscriber:
            subscriber.subscribe(HOT_DAYS_QUERY, on_added=on_added)
            monkeypatch.chdir(ROOT)
            assert cli.run([*command, "--url", broker.http]) == 0
            assert complete.wait(30)
            assert len(added_rows) == expected
            assert int(client.select(COUNT_QUERY)[0]["n"].value) == DAYS
            assert len(client.select(HOT_DAYS_QUERY)) == expected
    finally:
        broker.kill()
