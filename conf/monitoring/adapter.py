"""MQTT adapter that turns each MQTT message into a new value of the observation mapped to its topic.

Messages are processed one at a time, which keeps the values of a topic in order. A message is acknowledged after its
updates have been applied (see `clients/mqtt/link.py`). Messages without a mapping, a format or a number are counted,
and logged once per topic. They are not retained in case a mapping is added later.
"""

from __future__ import annotations

import logging
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta

from pyoxigraph import NamedNode

from triplewire.broker.errors import BrokerRefused
from triplewire.broker.runtime.tasks import finish_before_cancel
from triplewire.clients import AsyncProducer, ClientSettings
from triplewire.clients.mqtt.link import MqttMessage, ReconnectingMqttSubscriber
from triplewire.clients.mqtt.settings import MqttSettings
from triplewire.conf.retries import retry_update
from triplewire.jsap import Profile

from .formats import PayloadFormats, SensorReading
from .services import run_until_first_exit
from .topics_manager import TopicToObservationIndex

logger = logging.getLogger("triplewire.conf.monitoring")

_MAX_WARNED_TOPICS = 10_000  # the `#` wildcard can match any number of topics
_SHUTDOWN_GRACE_S = 5.0  # time for the update in progress to finish


@dataclass(slots=True)
class MqttMessageCounts:
    """Counts of the MQTT adapter's messages by outcome. One message may contain several readings."""

    messages: int = 0
    updates: int = 0
    unparsable: int = 0  # messages without a reading
    unknown: int = 0  # readings without an observation
    refused: int = 0  # updates that the broker rejected


class MqttAdapter:
    """Agent that subscribes to MQTT messages and topic mappings, and updates the mapped observations."""

    def __init__(self, profile: Profile, settings: ClientSettings | None = None) -> None:
        extended = profile.extended
        self.message_counts = MqttMessageCounts()
        self.mqtt_connection = ReconnectingMqttSubscriber(MqttSettings.from_jsap_profile(extended), settings)
        self._payload_formats = PayloadFormats.from_jsap_extended_section(extended)
        self._topic_to_observation_index = TopicToObservationIndex(profile, settings)
        self._sparql_update_producer = AsyncProducer(profile, "UPDATE_VALUE", settings=settings)
        self._settings = settings
        self._timestamp_generator = UniqueTimestamps()
        self._warned_topics: set[str] = set()

    async def run(self) -> None:
        """Update the mapped observations with the numbers in incoming MQTT messages, until canceled.

        Raises:
            ClientError: The broker is unreachable at startup or rejects the subscription.
            OSError: A certificate or password file cannot be read.
        """
        try:
            await self._topic_to_observation_index.subscribe()  # before MQTT, so the first topics are mapped
            # The tasks stop in this order, so a processed message can still be acknowledged.
            await run_until_first_exit(
                self._topic_to_observation_index.wait_for_failure(),
                self._process_incoming_messages(),
                self.mqtt_connection.run(),
            )
        finally:
            await self._topic_to_observation_index.close()
            await self._sparql_update_producer.close()

    async def _process_incoming_messages(self) -> None:
        while True:
            message = await self.mqtt_connection.received_message_queue.get()
            # The next run would repeat a partly processed message.
            await finish_before_cancel(self._process_message(message), _SHUTDOWN_GRACE_S)

    async def _process_message(self, message: MqttMessage) -> None:
        self.message_counts.messages += 1
        readings = self._payload_formats.extract_readings(message.topic, message.payload)
        if not readings:
            self.message_counts.unparsable += 1
            self._warn_once_per_topic(
                message.topic,
                "no format extracts a number from the payload %.75r (topic %s)",
                message.payload,
                message.topic,
            )
        for reading in readings:
            observations = self._topic_to_observation_index.get_observations(reading.name)
            if not observations:
                self.message_counts.unknown += 1
                self._warn_once_per_topic(
                    reading.name, "no observation is mapped to %s (topic %s)", reading.name, message.topic
                )
            for observation in observations:
                await self._update_observation(observation, reading, message)
        self.mqtt_connection.mark_message_processed(message)

    async def _update_observation(self, observation: NamedNode, reading: SensorReading, message: MqttMessage) -> None:
        values = {
            "observation": observation,
            "value": reading.value,
            "time": self._timestamp_generator.next_timestamp(message.received_at).isoformat(timespec="microseconds"),
        }
        try:
            await retry_update(lambda: self._sparql_update_producer.update(values), self._settings)
        except BrokerRefused as error:
            self.message_counts.refused += 1
            self._warn_once_per_topic(message.topic, "the broker rejected %s: %s", reading, error)
        else:
            self.message_counts.updates += 1

    def _warn_once_per_topic(self, topic: str, log_format: str, *arguments: object) -> None:
        if topic not in self._warned_topics and len(self._warned_topics) < _MAX_WARNED_TOPICS:
            self._warned_topics.add(topic)
            logger.warning(f"{log_format} (logged once per topic)", *arguments)  # noqa: G004 - both parts are constants


class UniqueTimestamps:
    """Source of strictly increasing timestamps for readings; a tie is moved one microsecond later."""

    def __init__(self) -> None:
        self._last_timestamp = datetime.min.replace(tzinfo=UTC)

    def next_timestamp(self, arrived_at: datetime) -> datetime:
        """Return a unique timestamp for a reading that arrived at `arrived_at`."""
        self._last_timestamp = max(arrived_at, self._last_timestamp + timedelta(microseconds=1))
        return self._last_timestamp
