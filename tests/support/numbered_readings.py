"""Numbered readings, and the settings of an input with which a lost or repeated reading shows in the dataset."""

from __future__ import annotations

import json

import httpx
from click.testing import CliRunner
from paho.mqtt import publish

from triplewire.clients.commands.connectors import connectors

from .waiting import TIMEOUT_S

READINGS_QUERY = "SELECT ?n { ?reading <urn:n> ?n } ORDER BY ?n"
_UPDATE = "INSERT { [] <urn:n> ?n ; <urn:at> ?at } WHERE {}"


def build_input_settings(url, path="$body", **more):
    """Return the settings of an input that stores the number at `path`. With another path, it refuses each reading."""
    bindings = {"n": path, "at": "$time"}
    return {"url": url, "update": _UPDATE, "bindings": bindings, "types": {"n": "xsd:integer"}, **more}


def format_overrides(section, connectors_by_name):
    """Return the settings of inputs or outputs as `KEY=VALUE` texts."""
    return [
        f"{section}.{name}.{setting}={_format_table(value) if isinstance(value, dict) else value}"
        for name, settings in connectors_by_name.items()
        for setting, value in settings.items()
    ]


def _format_table(table):
    return ",".join(f"{key}={value}" for key, value in table.items())


def publish_readings(mosquitto, numbers, topic="readings/a"):
    publish.multiple([(topic, str(number), 1) for number in numbers], "127.0.0.1", mosquitto.port)


def fetch_readings(broker):
    """Return the numbers of the readings in a running broker's dataset, sorted and with any repetitions."""
    headers = {"Accept": "text/csv"}
    response = httpx.get(f"{broker.http}/query", params={"query": READINGS_QUERY}, headers=headers, timeout=TIMEOUT_S)
    return [int(line) for line in response.raise_for_status().text.split()[1:]]


def run_connectors_command(broker, *arguments):
    """Run `triplewire connectors` against a running broker, and return click's result."""
    return CliRunner().invoke(connectors, [*arguments, "--url", broker.http])


def list_set_aside(broker, *arguments):
    result = run_connectors_command(broker, "list", *arguments)
    assert result.exit_code == 0, result.output
    # Before Click 8.2, the runner mixes the notes on standard error into the output.
    return [json.loads(line) for line in result.stdout.splitlines() if line.startswith("{")]
