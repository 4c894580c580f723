"""Outputs. The numbers are written to the dataset, and read at the receiver."""

from __future__ import annotations

from abc import abstractmethod
from typing import ClassVar

from paho.mqtt.client import CallbackAPIVersion, Client, MQTTv5
from support.kafka_topics import consume, create_topic, recreate_topic
from support.numbered_readings import format_overrides
from support.waiting import wait_until
from support.webhooks import WebhookServer

from data_paths.link import HOST
from data_paths.row import TIMEOUT_S, CannotOccur, Row, format_reading, update_once
from triplewire.broker.wire.subscribe import decode_broker_message

MAX_MESSAGE_BYTES = 5000  # of each receiver


class Output(Row):
    """An output whose receiver is at `url`, and accepts no message above `MAX_MESSAGE_BYTES`."""

    part = "outputs"
    url = ""
    settings: ClassVar = {}  # further ones

    @abstractmethod
    def list_bodies(self):
        """Return the messages that the receiver has accepted, without those that it can recognize as repeated."""

    def start(self):
        settings = {"url": self.url, "query": "SELECT ?n ?note { ?s <urn:n> ?n ; <urn:note> ?note }"} | self.settings
        self.broker = self.site.start_broker(*format_overrides("outputs", {"a": settings | {"timeout_s": TIMEOUT_S}}))

    def send(self, numbers, note=""):
        for number in numbers:
            update_once(self.broker, format_reading(number, note))

    def read(self):
        deltas = [decode_broker_message(body).delta for body in self.list_bodies()]
        return [int(number.value) for delta in deltas for number, _ in delta.added.elements()]

    def send_oversized(self, count):
        self.send(self.take_numbers(count), note="x" * MAX_MESSAGE_BYTES)

    def refuses_one(self):
        self.start_working()
        self.send_oversized(1)
        self.expect_recovery()
        report = self.read_health()["outputs"]["of"]["a"]
        assert report["set_aside"] == 1
        assert HOST in report["last_set_aside"]

    def no_effect(self):
        self.start_working()
        self.send_oversized(3)
        wait_until(lambda: self.read_health()["outputs"]["of"]["a"]["set_aside"] == 3)
        self.expect_problem(HOST)
        self.expect_recovery()


class WebhookOutput(Output):
    covers = (("output", "webhook"),)
    lost_position = CannotOccur("The output's own queue has the position, and the receiver has none.")

    def __init__(self, site):
        super().__init__(site)
        self.receiver = WebhookServer(check=lambda body: 413 if len(body) > MAX_MESSAGE_BYTES else None).start()
        site.callback(self.receiver.stop)
        self.link = site.link_to(self.receiver.port)
        self.url = f"http://{self.link.address}/hook"

    def list_bodies(self):
        return {request.id: request.body for request in list(self.receiver.came)}.values()

    def loses_power(self):
        """Only the last request may be repeated, because a receiver such as a pager ignores the IDs."""
        super().loses_power()
        ids = [request.id for request in self.receiver.came]
        assert len(ids) - len(set(ids)) <= 2  # one for the kill, and one for the power loss

    def expect_confirmation(self):
        """Let a backlog be delivered, after which no further change syncs the output's file."""
        self.link.cut()
        self.send_more(6)
        self.link.restore()
        self.expect_delivery()


class MqttOutput(Output):
    covers = (("output", "MQTT"),)
    lost_position = CannotOccur("The output's own queue has the position, and each connection starts a new session.")

    def __init__(self, site):
        super().__init__(site)
        mosquitto = site.start_mosquitto(f"max_packet_size {MAX_MESSAGE_BYTES}")
        self.link = site.link_to(mosquitto.port)
        self.url = f"mqtt://{self.link.address}/changes"
        self._bodies_by_id = {}
        subscriptions = []
        client = Client(CallbackAPIVersion.VERSION2, protocol=MQTTv5)
        client.on_message = self._receive
        client.on_subscribe = lambda *_: subscriptions.append(True)
        client.connect(HOST, mosquitto.port)
        client.subscribe("changes", qos=1)
        client.loop_start()
        site.callback(client.loop_stop)
        site.callback(client.disconnect)
        wait_until(lambda: subscriptions)

    def _receive(self, _client, _userdata, message):
        self._bodies_by_id[dict(message.properties.UserProperty)["id"]] = message.payload

    def list_bodies(self):
        return list(self._bodies_by_id.values())


class KafkaOutput(Output):
    covers = (("output", "Kafka"),)

    def __init__(self, site):
        super().__init__(site)
        create_topic(site.kafka, site.name, 1, {"max.message.bytes": str(MAX_MESSAGE_BYTES)})
        self.link = site.link_to_kafka()
        self.url = f"kafka://{self.link.address}/{site.name}"

    def list_bodies(self):
        return consume(self.site.kafka, self.site.name)

    def loses_power(self):
        """The last update gives more messages than a batch has."""
        self.settings = {"key": "n"}
        # With the small limit on messages, Kafka would refuse each batch until it has been halved many times.
        recreate_topic(self.site.kafka, self.site.name)
        super().loses_power()

    def expect_confirmation(self):
        numbers = self.take_numbers(1200)
        self.expected += numbers
        update_once(self.broker, " ; ".join(map(format_reading, numbers)))
        self.expect_delivery()

    def lost_position(self):
        """Deleting a topic also deletes the offset by which the output recognizes its last transaction."""
        self.start_working()
        recreate_topic(self.site.kafka, self.site.name)
        self.expected.clear()
        self.expect_recovery()
