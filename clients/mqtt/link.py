"""A subscription at an MQTT server: messages arrive in order, and each is acknowledged after it was processed.

The server keeps a session (MQTT 5, 4.1) with the subscriptions and every unacknowledged message of QoS 1. An MQTT 5
server sends at most `in_flight` of those at a time (4.9), and a 3.1.1 server has a limit of its own. Further messages
wait at the server, which drops them when its queue is full.

After a lost connection, the server sends unacknowledged messages again, marked as duplicates and with the same packet
identifiers. The link recognizes them, so no message is delivered twice by one process. A process that dies between
processing and acknowledging a message leaves it to the next process, where the message `is_redelivered`.

Messages of QoS 0 cannot be held back. Up to `max_queued_qos0_messages` of them wait in the inbox; further ones
are lost and counted.
"""

from __future__ import annotations

import asyncio
import contextlib
import hashlib
import logging
import time
from collections import deque
from collections.abc import Collection
from dataclasses import dataclass, field
from datetime import UTC, datetime
from typing import Any

from triplewire.broker.runtime.tasks import finish_before_cancel
from triplewire.broker.wire.mqtt_topics import strip_shared_subscription_prefix
from triplewire.clients.settings import ClientSettings, create_reconnect_backoff

from .batch_filling import BatchFiller
from .client import MqttClient, MqttConnectionFactory
from .server_queue import ServerQueueDetector
from .settings import MqttSettings

# isort: split
# These come after `.client`, whose ImportError says what to install.
import aiomqtt
from paho.mqtt.client import MQTTMessage
from paho.mqtt.matcher import MQTTMatcher
from paho.mqtt.subscribeoptions import SubscribeOptions

logger = logging.getLogger("triplewire.clients.mqtt")

_DUMMY_UNSUBSCRIBE_TOPIC = "triplewire/unused"
_WINDOW_SAMPLE_INTERVAL_S = 0.5
# This many interruptions within the period suggest a second client. Two clients take turns at least once a minute.
_SUSPICIOUS_INTERRUPTION_COUNT = 3
_INTERRUPTION_PERIOD_S = 180.0


@dataclass(slots=True, eq=False)
class MqttMessage:
    """A received MQTT message. `arrival_connection_number` identifies the connection on which it last arrived."""

    topic: str
    payload: bytes
    qos: int
    packet_id: int
    arrival_connection_number: int
    digest: bytes = b""  # of the topic and the payload, unless the QoS is 0
    is_processed: bool = False
    is_redelivered: bool = False  # an earlier process may have handled it
    received_at: datetime = field(default_factory=lambda: datetime.now(UTC))
    is_retained: bool = False
    is_acknowledged: bool = False
    waiting_since: float = field(default_factory=time.monotonic)  # includes the wait at the server, if that is known


class ReconnectingMqttSubscriber:
    """An MQTT subscriber that stays connected and queues the received messages while `run` runs.

    The consumer calls `mark_message_processed` for each message, in order.

    Args:
        settings: The server, the session and the topic filters.
        client_settings: The timeout and the delays between attempts to connect.
        stale_topics: Filters of earlier settings, which the session may still have. The link unsubscribes from them.
        is_subscribed: Whether the session is known to have exactly the current filters.
        has_session: Whether the server should have a session from an earlier process.
        watches_server_queue: Whether to maintain `server_holding_since`, which takes pings while messages arrive.

    Attributes:
        lost_session_count: How often the server no longer had the session, and thus the messages that waited in it.
        unprocessed_count: The number of received messages that are not marked as processed.
        unprocessed_qos0_count: The number of those with QoS 0.
    """

    def __init__(
        self,
        settings: MqttSettings,
        client_settings: ClientSettings | None = None,
        *,
        stale_topics: Collection[str] = (),
        is_subscribed: bool = False,
        has_session: bool = False,
        watches_server_queue: bool = False,
    ) -> None:
        client_settings = client_settings or ClientSettings()
        self.received_message_queue: asyncio.Queue[MqttMessage] = asyncio.Queue()
        self.connected_event = asyncio.Event()
        self.is_subscribed = is_subscribed
        self.dropped_qos0_message_count = 0  # messages of QoS 0
        self.duplicate_message_count = 0
        self.lost_session_count = 0
        self.unprocessed_count = 0
        self.unprocessed_qos0_count = 0
        self.last_connection_error = ""  # why there is no connection
        self._settings = settings
        self._has_session = has_session
        self._processed_count = 0
        self._count_to_catch_up: int | None = None
        self._topic_filters = MQTTMatcher()  # type: ignore[no-untyped-call]
        for topic in settings.topics:
            self._topic_filters[strip_shared_subscription_prefix(topic)] = True
        self.batch_filler = BatchFiller(self._count_waiting)
        self._old_topics_to_unsubscribe = list(stale_topics)
        self._has_logged_unexpected_topic = False
        self._reconnect_backoff = create_reconnect_backoff(client_settings)
        self._connection_factory = MqttConnectionFactory(
            settings, client_settings.timeout_s, self._handle_received_message
        )
        self._connection_attempt_number = 0
        self._client: MqttClient | None = None
        self._messages_by_packet_id: dict[int, MqttMessage] = {}
        # The most recently processed messages, whose acknowledgements may not have arrived.
        self._recently_processed_messages: deque[MqttMessage] = deque()
        self._watches_server_queue = watches_server_queue
        self._server_queue_detector: ServerQueueDetector | None = None
        self._last_accepted_attempt_number: int | None = None
        self._interruption_times: deque[float] = deque(maxlen=_SUSPICIOUS_INTERRUPTION_COUNT)

    @property
    def second_client_warning(self) -> str:
        """A warning if another client seems to use the same client ID, or an empty string.

        A server closes a connection when another one has the same ID (MQTT 5, 3.1.4), often without giving a reason.
        Unlike after an outage, it then accepts the next attempt and resumes the session.
        """
        times = self._interruption_times
        if len(times) < _SUSPICIOUS_INTERRUPTION_COUNT or time.monotonic() - times[0] > _INTERRUPTION_PERIOD_S:
            return ""
        return (
            f"the connection keeps being closed; a second client with the ID {self._settings.client_id}, such as a "
            "copy of this broker, may be taking messages away"
        )

    @property
    def server_holding_since(self) -> float | None:
        """The monotonic time since which the server has been holding messages back, or None if it does not seem to."""
        return None if self._server_queue_detector is None else self._server_queue_detector.holding_since

    @property
    def has_caught_up(self) -> bool:
        """Whether the messages that waited at the first connection are processed. It needs `watches_server_queue`."""
        return self._count_to_catch_up is not None and self._processed_count >= self._count_to_catch_up

    async def run(self) -> None:
        """Connect and reconnect until cancelled.

        Raises:
            OSError: If the file of a certificate or of the password cannot be read.
        """
        loop = asyncio.get_running_loop()
        while True:
            started_at = loop.time()
            try:
                await self._connect_and_wait_until_closed()
            except aiomqtt.MqttError as error:
                # Log a string: a stored log record would keep the error's frames alive, and the socket in them.
                self.last_connection_error = str(error)
                reason = "; ".join(filter(None, (self.last_connection_error, self.second_client_warning)))
                logger.warning("no connection to MQTT at %s:%s: %s", self._settings.host, self._settings.port, reason)
            # Only a lasting connection resets the delay, because another client may be using the same session.
            if loop.time() - started_at >= self._reconnect_backoff.max_s:
                self._reconnect_backoff.reset()
            await asyncio.sleep(self._reconnect_backoff.next_delay_s())

    def mark_message_processed(self, message: MqttMessage) -> None:
        """Acknowledge a processed message, so that the server can discard it, and empty its `payload`."""
        message.is_processed = True
        message.payload = b""  # the digest is enough to recognize a duplicate
        self._processed_count += 1
        self.unprocessed_count -= 1
        if message.qos == 0:
            self.unprocessed_qos0_count -= 1
            return
        self._recently_processed_messages.append(message)
        if len(self._recently_processed_messages) > self._settings.in_flight:
            oldest = self._recently_processed_messages.popleft()
            if self._messages_by_packet_id.get(oldest.packet_id) is oldest:
                del self._messages_by_packet_id[oldest.packet_id]
        self._acknowledge(message)

    async def _connect_and_wait_until_closed(self) -> None:
        self._connection_attempt_number += 1
        self.batch_filler = BatchFiller(self._count_waiting)  # the server's window may have changed
        client = None
        try:
            client = await self._connection_factory.connect()
            self._set_current_client(client)
            if client.has_resumed_session and self._last_accepted_attempt_number == self._connection_attempt_number - 1:
                self._interruption_times.append(time.monotonic())
            self._last_accepted_attempt_number = self._connection_attempt_number
            await finish_before_cancel(self._subscribe(client))
            logger.info("connected to MQTT at %s:%s", self._settings.host, self._settings.port)
            self.connected_event.set()
            self.last_connection_error = ""
            if self._watches_server_queue:
                await self._watch_server_queue(client)
            await asyncio.wait({client.closed_future})
            raise aiomqtt.MqttError(f"the connection was lost: {client.disconnect_reason}")
        finally:
            self.connected_event.clear()
            self._server_queue_detector = None
            if client is not None:
                await self._disconnect(client)
            self._client = None

    async def _watch_server_queue(self, client: MqttClient) -> None:
        """Sample the server's window of unacknowledged messages until the connection ends."""
        detector = self._server_queue_detector = ServerQueueDetector(self._settings.in_flight, time.monotonic())
        while (sample := await client.sample_window()) is not None:
            detector.add_sample(sample, time.monotonic())
            if self._count_to_catch_up is None and detector.has_been_empty:
                self._count_to_catch_up = self._processed_count + self.unprocessed_count
            await asyncio.wait({client.closed_future}, timeout=_WINDOW_SAMPLE_INTERVAL_S)

    def _set_current_client(self, client: MqttClient) -> None:
        if client is not self._client and not client.has_resumed_session:
            self._messages_by_packet_id.clear()  # a new session reuses the packet identifiers
            if self._has_session:
                self.lost_session_count += 1
            self._has_session = False
        self._client = client

    async def _disconnect(self, client: MqttClient) -> None:
        try:
            if self._recently_processed_messages and not client.closed_future.done():
                # Closing a socket with unread data discards the last acknowledgements.
                # The response to this request shows that the server has read them.
                with contextlib.suppress(aiomqtt.MqttError):
                    # A separate task keeps aiomqtt from losing a cancellation, as in `MqttClient.close`.
                    await finish_before_cancel(client.unsubscribe(_DUMMY_UNSUBSCRIBE_TOPIC), 0)
        finally:
            await client.close()

    async def _subscribe(self, client: MqttClient) -> None:
        """Subscribe to the configured MQTT topic filters, and unsubscribe from those of earlier settings.

        Retained messages are wanted only for a new subscription. MQTT 5 has an option for that (3.8.3.1), whereas
        a 3.1.1 server sends them after every SUBSCRIBE.
        """
        if not client.is_v5 and client.has_resumed_session and self.is_subscribed:
            return
        self.is_subscribed = False
        options: Any = 1
        if client.is_v5:
            options = SubscribeOptions(qos=1, retainHandling=SubscribeOptions.RETAIN_SEND_IF_NEW_SUB)
        # Both requests are sent at once: a topic of both the old and the new filter has no subscription in between.
        requests: list[Any] = (
            [client.unsubscribe(self._old_topics_to_unsubscribe)] if self._old_topics_to_unsubscribe else []
        )
        requests.append(client.subscribe([(topic, options) for topic in self._settings.topics]))
        codes = (await asyncio.gather(*requests))[-1]
        for topic, code in zip(self._settings.topics, codes, strict=True):
            if code.is_failure:
                raise aiomqtt.MqttError(f"the broker refuses {topic}: {code}")
        self._old_topics_to_unsubscribe = []
        self.is_subscribed = True
        self._has_session = True

    def _handle_received_message(self, client: MqttClient, message: MQTTMessage) -> None:
        self._set_current_client(client)  # the messages of a session can arrive before `connect` returns
        try:
            topic = message.topic
        except UnicodeDecodeError:
            topic = "\ufffd"
        if not any(self._topic_filters.iter_match(topic)):  # type: ignore[no-untyped-call]
            if not self._has_logged_unexpected_topic:
                self._has_logged_unexpected_topic = True
                logger.warning("dropping messages of topics that the settings do not name, such as %.200r", topic)
            client.acknowledge(message.mid, message.qos)
            return
        digest = b""
        if message.qos:
            digest = hashlib.blake2b(topic.encode() + b"\0" + message.payload, digest_size=16).digest()
            if self._handle_if_duplicate_message(digest, message):
                return
        elif self.received_message_queue.qsize() >= self._settings.max_queued_qos0_messages:
            self.dropped_qos0_message_count += 1
            return
        received = MqttMessage(
            topic,
            bytes(message.payload),
            message.qos,
            message.mid,
            self._connection_attempt_number,
            digest,
            is_redelivered=message.dup,
            is_retained=bool(message.retain),
        )
        if message.qos:
            self._messages_by_packet_id[message.mid] = received
            if self._server_queue_detector is not None:
                received.waiting_since = self._server_queue_detector.estimate_publish_time(received.waiting_since)
        else:
            self.unprocessed_qos0_count += 1
        self.unprocessed_count += 1
        self.received_message_queue.put_nowait(received)
        self.batch_filler.record_message()

    def _count_waiting(self) -> tuple[int, int]:
        return self.received_message_queue.qsize(), 0 if self._client is None else self._client.unacknowledged_count

    def _handle_if_duplicate_message(self, digest: bytes, message: MQTTMessage) -> bool:
        """Return whether a message repeats one already received.

        Acknowledge the repeat if the original was processed.
        """
        original = self._messages_by_packet_id.get(message.mid)
        if original is None or original.digest != digest:
            return False
        # Some servers omit the DUP flag, but none reuses the identifier of an unacknowledged message.
        if original.is_acknowledged and not message.dup:
            return False
        self.duplicate_message_count += 1
        original.arrival_connection_number = self._connection_attempt_number
        if original.is_processed:
            self._acknowledge(original)
        return True

    def _acknowledge(self, message: MqttMessage) -> None:
        # A message of an earlier connection will be sent again, and is acknowledged then.
        if self._client is not None and message.arrival_connection_number == self._connection_attempt_number:
            self._client.acknowledge(message.packet_id, message.qos)
            message.is_acknowledged |= not self._client.closed_future.done()
