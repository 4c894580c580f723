"""A site with alarms, a pager, a feed and histories, at which someone deletes a room in the evening."""

from __future__ import annotations

import json
import threading
from contextlib import ExitStack, contextmanager

import pytest
from paho.mqtt import publish
from support.feeds import FeedServer
from support.following import rows, update
from support.running import RunningBroker
from support.undoing import read_sequence
from support.value_histories import get_history
from support.waiting import wait_until
from support.webhooks import WebhookServer

from triplewire.clients import cli

pytestmark = pytest.mark.slow

SETTINGS = '''
[inputs.sensors]
url = "mqtt://127.0.0.1:%(mqtt_port)d/sensors/+"
update = """DELETE { ?sensor <urn:t> ?old ; <urn:at> ?then } INSERT { ?sensor <urn:t> ?t ; <urn:at> ?at } WHERE {
  BIND(IRI(CONCAT("urn:", ?name)) AS ?sensor) OPTIONAL { ?sensor <urn:t> ?old } OPTIONAL { ?sensor <urn:at> ?then } }"""
bindings = {name = "$topic.2", t = "celsius", at = "$time"}
newest_by = "at"

[inputs.switches]
url = "mqtt://127.0.0.1:%(mqtt_port)d/stat/+"
update = """DELETE { ?device <urn:on> ?old } INSERT { ?device <urn:on> ?on }
WHERE { ?device <urn:topic> ?name OPTIONAL { ?device <urn:on> ?old } }"""
bindings = {name = "$topic.2", on = "on"}

[inputs.alerts]
url = "%(feed_url)s"
every_s = 1
each = "alerts"
before = "CLEAR SILENT GRAPH <urn:alerts>"
update = "INSERT { GRAPH <urn:alerts> { <urn:weather> <urn:alert> ?id } } WHERE {}"
bindings = {id = "id"}

[triggers.alarm]
update = """INSERT { ?sensor <urn:alarm> ?alarm } WHERE { ?sensor <urn:t> ?t ; <urn:limit> ?limit FILTER(?t > ?limit)
  FILTER NOT EXISTS { ?sensor <urn:alarm> ?other } BIND(UUID() AS ?alarm) }"""

[triggers.clear]
update = """DELETE { ?sensor <urn:alarm> ?alarm }
WHERE { ?sensor <urn:alarm> ?alarm ; <urn:t> ?t ; <urn:limit> ?limit FILTER(?t <= ?limit) }"""

[outputs.pager]
url = "%(pager_url)s"
query = "SELECT ?sensor ?alarm { ?sensor <urn:alarm> ?alarm }"
content_type = "text/plain"
body = "too warm: ${sensor}"
body_removed = "back to normal: ${sensor}"

[history.temperatures]
query = "SELECT * { ?sensor <urn:t> ?t ; <urn:at> ?at }"
key = "sensor"
value = "t"
time = "at"

[history.switches]
query = "SELECT * { ?device <urn:on> ?on }"
key = "device"
value = "on"
'''
ALERTS = "SELECT ?id { GRAPH <urn:alerts> { ?s ?p ?id } }"
ROOM = "SELECT ?v { <urn:room> <urn:name>|<urn:t> ?v }"


class Site:
    def __init__(self, folder, mosquitto, feed, pager):
        self.folder, self.mosquitto, self.feed, self.pager = folder, mosquitto, feed, pager
        self.config = folder / "broker.toml"
        self.config.write_text(SETTINGS % {"mqtt_port": mosquitto.port, "feed_url": feed.url, "pager_url": pager.url})

    def start(self, data):
        self.broker = RunningBroker.start("--config", str(self.config), "--data", str(self.folder / data), memory=False)

    def send(self, topic, **payload):
        publish.single(topic, json.dumps(payload), 1, hostname="127.0.0.1", port=self.mosquitto.port)

    def send_until(self, topic, query, expected, **payload):
        """Repeat a message until it has its effect, because the input may not have subscribed yet."""
        wait_until(lambda: rows(self.broker, query) == expected or self.send(topic, **payload))

    def set_temperature(self, name, celsius):
        query = f"SELECT ?t {{ <urn:{name}> <urn:t> ?t }}"
        self.send_until(f"sensors/{name}", query, [str(celsius)], celsius=celsius)

    def set_heater(self, *, on):
        self.send_until("stat/heater", "SELECT ?on { ?s <urn:on> ?on }", [json.dumps(on)], on=on)

    def set_alert(self, name):
        self.feed.document = json.dumps({"alerts": [{"id": name}]}).encode()
        wait_until(lambda: rows(self.broker, ALERTS) == [name])

    def take_pages(self):
        """Return the pager's messages up to a marker, which is a new alarm."""
        marker = f"urn:marker{self.pager.tries}"
        update(self.broker, f"INSERT DATA {{ <{marker}> <urn:alarm> 1 }}")
        wait_until(lambda: any(marker.encode() in request.body for request in list(self.pager.came)))
        pages = [request.body.decode() for request in self.pager.came if b"marker" not in request.body]
        self.pager.came.clear()
        return sorted(pages)

    def read_values(self, history, key):
        response = get_history(self.broker, history, key=key, format="csv")
        return [line.rpartition(",")[2] for line in response.text.splitlines()[1:]]

    @contextmanager
    def receive_readings(self):
        """Let the room's sensor report 100, 101 and so on while the block runs."""
        is_over = threading.Event()
        values = []

        def report():
            while not is_over.wait(0.005):
                values.append(100 + len(values))
                self.send("sensors/room", celsius=values[-1])

        thread = threading.Thread(target=report)
        thread.start()
        try:
            wait_until(lambda: rows(self.broker, ROOM))
            yield values
        finally:
            is_over.set()
            thread.join()


@pytest.fixture
def site(tmp_path, mosquitto):
    """The site in the morning after the mistake, whose record is `site.mistake`."""
    with ExitStack() as stack:
        pager = WebhookServer().start()
        stack.callback(pager.stop)
        feed = stack.enter_context(FeedServer())
        feed.document = b'{"alerts": [{"id": "fog"}]}'
        site = Site(tmp_path, mosquitto, feed, pager)
        site.start("data")
        stack.callback(lambda: site.broker.alive and site.broker.stop())
        update(site.broker, "INSERT DATA { <urn:freezer> <urn:limit> -10 . <urn:attic> <urn:limit> 30 }")
        update(site.broker, "INSERT DATA { <urn:heater> <urn:topic> 'heater' . <urn:room> <urn:name> 'Cellar' }")
        site.set_alert("storm")
        for name, celsius in (("freezer", -18), ("attic", 34), ("room", 12)):
            site.set_temperature(name, celsius)
        site.set_heater(on=True)
        assert site.take_pages() == ["too warm: urn:attic"]

        site.mistake = read_sequence(update(site.broker, "DELETE WHERE { <urn:room> ?p ?o }"))
        site.set_temperature("freezer", 2)
        site.set_temperature("attic", 20)
        site.set_heater(on=False)
        site.set_alert("flood")
        assert site.take_pages() == ["back to normal: urn:attic", "too warm: urn:freezer"]
        yield site


def test_undo_brings_the_room_back_while_readings_arrive_and_pages_nobody(site, capsys):
    data = str(site.folder / "data")
    with site.receive_readings() as values:
        assert cli.run(["journal", "search", data, "--subject", "urn:room", "--format", "json"]) == 0
        records = [json.loads(line) for line in capsys.readouterr().out.splitlines()]
        (mistake,) = [record["sequence"] for record in records if "Cellar" in str(record["removed"])]
        assert records[-1]["author"] == "inputs.sensors"
        assert cli.run(["undo", str(mistake), "--data", data, "--yes"]) == 0
    wait_until(lambda: rows(site.broker, ROOM) == [str(values[-1]), "Cellar"])
    assert site.take_pages() == []
    assert rows(site.broker, "SELECT ?s { ?s <urn:alarm> ?alarm FILTER isIRI(?alarm) }") == ["urn:freezer"]
    assert rows(site.broker, ALERTS) == ["flood"]
    assert site.read_values("switches", "urn:heater") == ["true", "false"]
    temperatures = site.read_values("temperatures", "urn:room")
    assert temperatures == sorted(temperatures, key=int)
    assert temperatures[-1] == str(values[-1])


def test_restore_announces_the_pages_and_the_feed_applies_its_document_again(site, capsys):
    site.broker.stop()
    arguments = ["restore", str(site.folder / "data"), "--at", str(site.mistake - 1), "--data"]
    assert cli.run([*arguments, str(site.folder / "unused")]) == 0
    assert "pager" in capsys.readouterr().err
    assert cli.run([*arguments, str(site.folder / "earlier"), "--config", str(site.config)]) == 0
    warning = capsys.readouterr().err
    assert "triplewire undo" in warning
    site.start("earlier")
    wait_until(lambda: rows(site.broker, ALERTS) == ["flood"])
    pages = site.take_pages()
    assert pages == ["back to normal: urn:freezer", "too warm: urn:attic"]
    assert sorted(line.strip() for line in warning.splitlines() if ": urn:" in line and "marker" not in line) == pages
