"""Inputs. The numbers are sent as a device's readings, and read from the dataset."""

from __future__ import annotations

import json
from abc import abstractmethod
from datetime import UTC, datetime

import httpx
from paho.mqtt import publish
from support.feeds import FeedServer
from support.kafka_topics import create_topic, produce
from support.numbered_readings import fetch_readings, format_overrides, run_connectors_command
from support.running import free_port
from support.value_histories import HTTP
from support.waiting import wait_until

from data_paths.link import HOST
from data_paths.row import TIMEOUT_S, Row

# A repeated reading gets another blank node, and so shows in the dataset.
_UPDATE = "INSERT { [] <urn:n> ?n } WHERE {}"


def build_reading(number, **members):
    return {"n": number, "at": datetime.now(UTC).isoformat(), **members}


class Input(Row):
    """An input whose transport has the `settings`."""

    part = "inputs"

    @abstractmethod
    def deliver(self, readings):
        """Hand readings to the peer, each as a message of its own if the peer has a queue."""

    def start(self, **settings):
        conversion = {"update": _UPDATE, "bindings": {"n": "n"}, "types": {"n": "xsd:integer"}}
        self.broker = self.start_with(format_overrides("inputs", {"a": conversion | self.settings | settings}))

    def start_with(self, overrides):
        return self.site.start_broker(*overrides)

    def send(self, numbers):
        self.deliver([build_reading(number) for number in numbers])

    def read(self):
        return fetch_readings(self.broker)

    def read_report(self):
        return self.read_health()["inputs"]["of"]["a"]

    def discard_set_aside(self):
        result = run_connectors_command(self.broker, "discard", "a", "--all")
        assert result.exit_code == 0, result.output

    def refuses_one(self):
        self.start_working()
        self.deliver([build_reading("no number")])
        wait_until(lambda: self.read_report()["set_aside"])
        self.expect_recovery()
        report = self.read_report()
        assert report["set_aside"] == 1
        assert "no number" in report["last_refusal"]


class MqttInput(Input):
    covers = (("input", "MQTT"),)
    quick = ("dies_later", "refuses_one")
    is_silent = None

    def __init__(self, site):
        super().__init__(site)
        self.mosquitto = site.start_mosquitto()
        self.link = site.link_to(self.mosquitto.port)
        self.settings = {"url": f"mqtt://{self.link.address}/readings", "timeout_s": TIMEOUT_S}

    def deliver(self, readings):
        publish.multiple([("readings", json.dumps(each), 1) for each in readings], HOST, self.mosquitto.port)

    def wait_until_connected(self):
        wait_until(lambda: "Sending SUBACK" in self.mosquitto.log.read_text())

    def send_before_first_contact(self):
        """Send nothing, because the server keeps messages only for a client that has subscribed."""


class KafkaInput(Input):
    covers = (("input", "Kafka"),)
    dies_later = is_silent = None

    def __init__(self, site):
        super().__init__(site)
        create_topic(site.kafka, site.name, 1)
        self.link = site.link_to_kafka()
        self.settings = {"url": f"kafka://{self.link.address}/{site.name}", "timeout_s": TIMEOUT_S}

    def deliver(self, readings):
        produce(self.site.kafka, self.site.name, [{"value": json.dumps(each).encode()} for each in readings])


class FeedInput(Input):
    """A feed whose document has the readings since the last one that the input has processed."""

    covers = (("input", "polled"),)
    quick = ("down_at_start", "dies_later", "refuses_one")

    def __init__(self, site):
        super().__init__(site)
        self.feed = site.enter_context(FeedServer())
        self.link = site.link_to(httpx.URL(self.feed.url).port)
        self.settings = {
            "url": f"http://{self.link.address}/feed",
            "each": "readings",
            "every_s": 0.1,
            "timeout_s": TIMEOUT_S,
        }

    def deliver(self, readings):
        self.feed.document = json.dumps({"readings": readings}).encode()

    def lost_position(self):
        """The server no longer recognizes the ETag, and sends the same document again."""
        self.start_working()
        self.feed.has_etag = False
        wait_until(self.feed.has_more_requests())
        self.expect_delivery()
        self.expect_recovery()


class PostedInput(Input):
    """An input whose sender repeats each post until it gets a response.

    The broker has no connection of its own, so only `max_silence_s` can tell it that the sender is gone.
    """

    covers = (("input", "posted"),)
    outage_cause = "max_silence_s"
    quick = ("refuses_one",)

    def __init__(self, site):
        super().__init__(site)
        self.link = site.link_to(free_port())
        self.settings = {"receive": True, "max_silence_s": TIMEOUT_S}
        self._unconfirmed = []

    def start_with(self, overrides):
        return self.site.start_broker(*overrides, f"http.port={self.link.peer_port}")

    def deliver(self, readings):
        self._unconfirmed += readings
        self._post_unconfirmed()

    def _post_unconfirmed(self):
        while self._unconfirmed:
            reading = self._unconfirmed[0]
            headers = {"Idempotency-Key": f"reading {reading['n']} of {reading['at']}"}
            try:
                response = HTTP.post(
                    f"http://{self.link.address}/inputs/a", json=reading, headers=headers, timeout=TIMEOUT_S
                )
            except httpx.TransportError:
                return
            assert not response.is_server_error, response.text
            del self._unconfirmed[0]

    def read(self):
        self._post_unconfirmed()
        return super().read()

    def expect_health(self):
        def is_healthy():
            self.send_more(1)  # or the silence could begin again on a slow machine
            return self.read_health()["status"] == "ok"

        wait_until(is_healthy, message=self.describe)

    def lost_position(self):
        """The sender does not know which of its posts have arrived, and repeats them, also after a restart."""
        self.start_working()
        readings = [build_reading(number) for number in self.take_numbers()]
        self.expected += [reading["n"] for reading in readings]
        self.deliver(readings)
        self.broker.kill()
        self.start()
        self.deliver(readings)
        self.expect_recovery()
