"""A building with every kind of section in its settings, on a small model, with numbered readings.

Each reading has a temperature of its own, so that a lost or repeated one shows in the dataset, in the history, and at a
second webhook that gets every reading. The zone `WARM_ZONE` has an open alarm from the start.
"""

from __future__ import annotations

import csv
import io
import shlex
import subprocess
import sys
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from pathlib import Path

from paho.mqtt import publish

from . import preloaded
from .building import read_tutorial_file
from .running import RunningBroker
from .value_histories import HTTP, get_history, read_health
from .waiting import wait_until
from .webhooks import WebhookServer, deduplicate_notifications

WARM_ZONE = "C180"
ZONES = (WARM_ZONE, "C300", "C400")
FIRST_PAGE = f"too warm: room_{WARM_ZONE}"

_SETTINGS = Path(__file__).with_suffix(".toml")
_READINGS_QUERY = "SELECT ?t ?reading { ?reading sosa:hasSimpleResult ?t }"
_STEP = Decimal("0.0001")
_SCHEMA = """
    brick:Zone_Air_Temperature_Sensor rdfs:subClassOf brick:Temperature_Sensor .
    brick:Zone_Air_Temperature_Setpoint rdfs:subClassOf brick:Temperature_Setpoint .
    brick:hasPoint owl:inverseOf brick:isPointOf ."""
_ZONE = """
    soda_hall:vav_{0} brick:feeds soda_hall:zone_{0} ; brick:hasPoint soda_hall:sensor_{0}, soda_hall:setpoint_{0} .
    soda_hall:zone_{0} brick:hasPart soda_hall:room_{0} .
    soda_hall:sensor_{0} a brick:Zone_Air_Temperature_Sensor ; b:topic "building/{0}" .
    soda_hall:setpoint_{0} a brick:Zone_Air_Temperature_Setpoint ; b:value 22 ."""
# The note's alarm is already due, which saves the tutorial's wait.
_WARM_NOTE = """
    soda_hall:sensor_{0} b:value 24 ; b:above soda_hall:setpoint_{0} ;
        b:aboveSince "{1}"^^xsd:dateTime ; b:dueAt "{1}"^^xsd:dateTime ."""
_PREFIXES = """
    PREFIX owl: <http://www.w3.org/2002/07/owl#>
    PREFIX rdfs: <http://www.w3.org/2000/01/rdf-schema#>
    PREFIX xsd: <http://www.w3.org/2001/XMLSchema#>"""


class MonitoredBuilding:
    """The building's folder, its devices and its pager. `broker` is the broker in production.

    Attributes:
        env: Additional environment variables for the brokers.
        reading_count: How many readings the devices have sent. They are numbered from 0.
    """

    def __init__(self, folder, mosquitto):
        self.folder = folder
        self.data = folder / "data"
        self.settings = folder / "broker.toml"
        self.env = {}
        self.reading_count = 0
        self.pager = WebhookServer().start()
        self.recorder = WebhookServer().start()
        self._mosquitto = mosquitto
        self._brokers = []
        (folder / "shapes.ttl").write_text(read_tutorial_file("shapes.ttl"))
        recorder = f'[outputs.recorder]\nurl = "{self.recorder.url}"\nquery = "{_READINGS_QUERY}"\n'
        self.settings.write_text(f"{_SETTINGS.read_text()}\n{recorder}")
        self.edit("shapes.ttl", str(folder / "shapes.ttl"))
        self.edit("localhost:1883", f"127.0.0.1:{mosquitto.port}")
        self.edit("localhost:5000", f"127.0.0.1:{self.pager.port}")

    def open(self):
        """Start the broker, load the model, and wait for the first readings and the first page."""
        self.start()
        since = (datetime.now(UTC) - timedelta(minutes=1)).isoformat()
        model = _SCHEMA + "".join(map(_ZONE.format, ZONES)) + _WARM_NOTE.format(WARM_ZONE, since)
        self.update(f"{_PREFIXES} INSERT DATA {{ {model} }}")
        wait_until(lambda: "SUBACK" in self._mosquitto.log.read_text())
        self.send_readings()
        self.assert_complete()

    def close(self):
        for broker in self._brokers:
            if broker.alive:
                print(broker.log)  # pytest shows it if the test has failed
                broker.kill()
        self.pager.stop()
        self.recorder.stop()

    def edit(self, old, new):
        """Replace a text that occurs once in the settings file."""
        text = self.settings.read_text()
        assert text.count(old) == 1, old
        self.settings.write_text(text.replace(old, new))

    def serve(self, *arguments):
        """Start another broker with the settings file, and return it."""
        arguments = ("--config", self.settings, *arguments)
        self._brokers.append(RunningBroker.start(*map(str, arguments), env=self.env, memory=False))
        return self._brokers[-1]

    def start(self, *arguments):
        self.broker = self.serve("--data", self.data, *arguments)

    def stop(self):
        assert self.broker.stop() == 0

    def restart(self, *arguments):
        """Restart the broker, while the devices go on sending."""
        self.stop()
        self.send_readings()
        self.start(*arguments)

    def run(self, command):
        """Run a `triplewire` command line in the folder, and return the completed process."""
        program, *arguments = shlex.split(command)
        assert program == "triplewire"
        if arguments[0] == "connectors":
            arguments += ["--url", self.broker.http]
        command = [sys.executable, "-P", "-m", "triplewire.clients", *arguments]
        return preloaded.run(command, cwd=self.folder, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)

    def update(self, text):
        HTTP.post(f"{self.broker.http}/update", data={"update": text}).raise_for_status()

    def send_readings(self, count=12):
        """Publish the next readings, for one zone after the other."""
        messages = []
        for number in range(self.reading_count, self.reading_count + count):
            zone = ZONES[number % len(ZONES)]
            messages.append((f"building/{zone}", str((24 if zone == WARM_ZONE else 21) + number * _STEP), 1))
        publish.multiple(messages, "127.0.0.1", self._mosquitto.port)
        self.reading_count += count

    def read_problems(self, broker=None):
        """Return the reason for each problem in `/health`."""
        return {part: problem["reason"] for part, problem in read_health(broker or self.broker)["problems"].items()}

    def wait_for_problem(self, part, containing="", broker=None):
        """Wait until `/health` reports a problem whose reason contains a text, and return the reason."""

        def find_reason():
            reason = self.read_problems(broker).get(part, "")
            return containing in reason and reason

        return wait_until(find_reason, message=lambda: read_health(broker or self.broker))

    def list_pages(self):
        """Return the texts that the pager has got, ignoring repeated IDs."""
        return [*{request.id: request.body.decode() for request in list(self.pager.came)}.values()]

    def list_readings(self, broker=None):
        """Return the sorted numbers of the readings in each place, with any repetitions."""
        broker = broker or self.broker
        dataset = HTTP.get(f"{broker.http}/query", params={"query": _READINGS_QUERY}, headers={"Accept": "text/csv"})
        history = get_history(broker, "temperatures")
        deltas = [notification.delta for notification in deduplicate_notifications(list(self.recorder.came))]
        temperatures = {
            "dataset": _read_column(dataset, "t"),
            "history": _read_column(history, "value"),
            "webhook": [row[0].value for delta in deltas for row in delta.added.elements()],
        }
        return {place: sorted(int(Decimal(t) % 1 / _STEP) for t in texts) for place, texts in temperatures.items()}

    def assert_complete(self, *, pages=(FIRST_PAGE,), problems=(), broker=None):
        """Wait until each place has every reading once, and the pager and `/health` have exactly what is given."""

        def observe():
            return self.list_readings(broker), self.list_pages(), set(self.read_problems(broker))

        readings = {place: list(range(self.reading_count)) for place in ("dataset", "history", "webhook")}
        expected = (readings, list(pages), set(problems))
        wait_until(lambda: observe() == expected, message=lambda: (observe(), self.read_problems(broker)))


def _read_column(response, name):
    return [row[name] for row in csv.DictReader(io.StringIO(response.raise_for_status().text))]
