"""Inputs. The numbers are sent as a device's readings, and read from the dataset."""

from __future__ import annotations

import json
import re
from abc import abstractmethod
from datetime import UTC, datetime, timedelta

import httpx
from paho.mqtt import publish
from support.feeds import FeedServer
from support.kafka_topics import create_topic, delete_records, produce
from support.numbered_readings import fetch_readings, format_overrides, run_connectors_command
from support.running import free_port
from support.value_histories import HTTP, read_values
from support.waiting import wait_until

from data_paths.link import HOST
from data_paths.row import TIMEOUT_S, Row

# A repeated reading gets another blank node, and so shows in the dataset.
_CONVERSION = {
    "update": "DELETE { <urn:device> <urn:at> ?old } "
    "INSERT { <urn:device> <urn:at> ?at . [] <urn:n> ?n . GRAPH ?g { <urn:device> <urn:has> ?n } } "
    "WHERE { OPTIONAL { <urn:device> <urn:at> ?old } }",
    "bindings": {"n": "n", "at": "at", "g": "graph"},
    "types": {"n": "xsd:integer", "at": "xsd:dateTime", "g": "iri"},
}


def build_reading(number, age=timedelta(), graph="urn:readings"):
    return {"n": number, "at": (datetime.now(UTC) - age).isoformat(), "graph": graph}


class Input(Row):
    """An input whose transport has the `settings`."""

    part = "inputs"

    @abstractmethod
    def deliver(self, readings):
        """Hand readings to the peer, each as a message of its own if the peer has a queue."""

    def start(self):
        self.broker = self.start_with(format_overrides("inputs", {"a": _CONVERSION | self.settings}))

    def start_with(self, overrides):
        return self.site.start_broker(*overrides)

    def send(self, numbers):
        self.deliver([build_reading(number) for number in numbers])

    def read(self):
        return fetch_readings(self.broker)

    def read_report(self):
        return self.read_health()["inputs"]["of"]["a"]

    def wait_until_connected(self):
        self.expect_delivery()

    def expect_health(self):
        def is_healthy():
            if "max_silence_s" in self.settings:  # or the silence could begin again on a slow machine
                self.send_more(1)
                self.expect_delivery()
            return self.read_health()["status"] == "ok"

        wait_until(is_healthy, message=self.describe)

    def expect_reported_loss(self, *causes):
        """Check that `/health` reports a loss while further readings arrive, until the operator dismisses it."""
        self.expect_problem(*causes)
        self.send_more()
        self.expect_delivery()
        self.expect_problem(*causes)
        result = run_connectors_command(self.broker, "discard", "a", "--all")
        assert result.exit_code == 0, result.output
        self.expect_recovery()

    def refuses_one(self):
        """One message cannot become an update, and the update of another is refused."""
        self.start_working()
        self.expect_set_aside(build_reading("no number"), "no number")
        self.expect_set_aside(build_reading(0, graph="urn:triplewire:inferred"), "urn:triplewire:inferred")

    def expect_set_aside(self, reading, cause):
        count = self.read_report()["set_aside"] + 1
        self.deliver([reading])
        wait_until(lambda: self.read_report()["set_aside"] == count, message=self.describe)
        self.expect_recovery()
        report = self.read_report()
        assert report["set_aside"] == count
        assert cause in report["last_refusal"]

    def loses_power(self):
        """A message that matches nothing is set aside, and confirmed like the others."""
        self.settings["update"] = _CONVERSION["update"].replace("WHERE {", "WHERE { FILTER(?n > 0)")
        self.start_working()
        self.send_across_kill()
        self.expect_delivery()
        self.deliver([build_reading(0)])
        wait_until(lambda: self.read_report()["set_aside"] == 1, message=self.describe)
        self.expect_confirmation()
        self.restart_after_power_loss()
        wait_until(lambda: self.read_report()["set_aside"] == 1, message=self.describe)
        self.expect_delivery()
        self.expect_recovery()

    def no_effect(self):
        """The readings lack their value, which `filters` permits. Then the device's clock is set back."""
        self.settings |= {"filters": True, "newest_by": "at", "max_silence_s": TIMEOUT_S}
        self.start_working()
        self.expect_silence(lambda: build_reading(None))
        self.expect_silence(lambda: build_reading(0, age=timedelta(days=1)))

    def expect_silence(self, create_reading):
        """Check that `/health` reports silence although readings keep arriving, and recovers with good ones."""

        def deliver_and_check():
            count = self.read_report()["taken"]
            self.deliver([create_reading()])
            wait_until(lambda: self.read_report()["taken"] > count)
            return self.read_report()["silence_s"] > TIMEOUT_S

        wait_until(deliver_and_check, message=self.describe)
        self.expect_problem("max_silence_s")
        self.expect_recovery()


class MqttInput(Input):
    covers = (("input", "MQTT"),)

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

    def expect_confirmation(self):
        def has_all_acknowledgments():
            log = self.mosquitto.log.read_text()
            sent = re.findall(r"Sending PUBLISH to .* m(\d+),", log)
            return set(sent) <= set(re.findall(r"Received PUBACK from .*Mid: (\d+)", log))

        self.expect_delivery()
        wait_until(has_all_acknowledgments)

    def lost_position(self):
        """Mosquitto restarts without its sessions."""
        self.start_working()
        self.link.cut()
        self.mosquitto.stop()
        (self.site.folder / "mosquitto.db").unlink()
        self.mosquitto.log.unlink()
        self.mosquitto.start()
        self.send(self.take_numbers())
        self.link.restore()
        self.wait_until_connected()
        self.expect_reported_loss("session")


class ShortFormInput(MqttInput):
    """An input in the short form, whose numbers are read from its history. A late reading also gets a point there."""

    loses_power = Row.loses_power  # The short form has no update that could match nothing.

    def start(self):
        form = {"sensor": "$topic", "time": "at", "values": "n,other", "history": "readings"}
        self.broker = self.start_with(format_overrides("inputs", {"a": form | self.settings}))

    def read(self):
        return [int(value) for _, name, value in read_values(self.broker, "readings") if name == "n"]

    def refuses_one(self):
        """One message has a bad time. Another has a bad value beside its number, which must arrive."""
        self.start_working()
        self.expect_set_aside(build_reading(0) | {"at": "no time"}, "no time")
        self.expected += self.take_numbers(1)
        self.expect_set_aside(build_reading(self.expected[-1]) | {"other": []}, "other")

    def no_effect(self):
        """The messages lack all values, which `filters` permits. Then the device's clock is set back."""
        self.settings |= {"filters": True, "max_silence_s": TIMEOUT_S}
        self.start_working()
        self.deliver([build_reading(None) | {"other": 1}])
        self.expect_silence(lambda: build_reading(None))
        self.expect_silence(lambda: build_reading(None, age=timedelta(days=1)) | {"other": 2})


class KafkaInput(Input):
    covers = (("input", "Kafka"),)

    def __init__(self, site):
        super().__init__(site)
        create_topic(site.kafka, site.name, 1)
        self.link = site.link_to_kafka()
        self.settings = {"url": f"kafka://{self.link.address}/{site.name}", "timeout_s": TIMEOUT_S}

    def deliver(self, readings):
        produce(self.site.kafka, self.site.name, [{"value": json.dumps(each).encode()} for each in readings])

    def lost_position(self):
        """Kafka deletes records before the input has read them."""
        self.start_working()
        self.link.cut()
        self.send(self.take_numbers(17))
        delete_records(self.site.kafka, self.site.name)
        self.send_more()
        self.link.restore()
        self.expect_reported_loss("17 ")


class FeedInput(Input):
    """A feed whose document has the readings since the last one that the input has processed."""

    covers = (("input", "polled"),)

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
