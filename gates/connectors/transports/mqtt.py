"""Sends events to an MQTT topic, and receives messages from one."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import math
import re
import secrets
from collections.abc import Sequence
from dataclasses import replace
from functools import partial
from urllib.parse import quote

import aiomqtt
from paho.mqtt.packettypes import PacketTypes
from paho.mqtt.properties import Properties
from paho.mqtt.reasoncodes import ReasonCode

from triplewire.broker.config.connectors import ConnectorConfig, InputConfig, OutputConfig
from triplewire.broker.config.topic_address import TopicAddress
from triplewire.broker.errors import StoreError
from triplewire.broker.outbound.server_login import load_tls_context, read_password
from triplewire.clients.mqtt.client import MqttClient, MqttConnectionFactory
from triplewire.clients.mqtt.link import MqttMessage, ReconnectingMqttSubscriber
from triplewire.clients.mqtt.settings import MqttSettings, MqttTlsFiles
from triplewire.clients.settings import ClientSettings
from triplewire.gates.connectors.events import EVENT_BODY_MEDIA_TYPE, OutputEvent
from triplewire.gates.connectors.message import Backlog, InputMessage, SourceUnavailable
from triplewire.gates.connectors.message_counts import format_messages
from triplewire.gates.connectors.outputs.sink import EventDeliveryError, EventRejectedError, EventTooLargeError
from triplewire.gates.connectors.state.input_state import InputConnectorStateFile

log = logging.getLogger("triplewire.gates.connectors")

# A server may disconnect a client that sends control characters or non-characters (MQTT 5, 1.5.4).
_FORBIDDEN_CHARACTERS = "\x00-\x1f\x7f-\x9f\ufdd0-\ufdef\ufeff" + "".join(
    chr(plane << 16 | code) for plane in range(17) for code in (0xFFFE, 0xFFFF)
)
_UNSAFE_STRING_CHARACTERS = re.compile(f"[{_FORBIDDEN_CHARACTERS}]")
_UNSAFE_TOPIC_LEVEL_CHARACTERS = re.compile(f"[{_FORBIDDEN_CHARACTERS}/+#%]")  # 4.7.1
_MAX_STRING_BYTES = 65_535
_PUBLISH_HEADER_BYTES = 9  # the fixed header, the length of the topic and the packet identifier
# Reason codes (2.4) that object to one message: topic name invalid, packet too large, payload format invalid.
_MESSAGE_REJECTED_REASON_CODES = {0x90, 0x95, 0x99}
# Unspecified error, which is also paho's code for a closed socket; malformed packet; protocol error; implementation
# specific.
_GENERIC_ERROR_REASON_CODES = {0x80, 0x81, 0x82, 0x83}
_ALWAYS_ACCEPTED_PAYLOAD_BYTES = 4096  # a smaller message is not rejected for its size
_MAX_MESSAGES_PER_RECEIVE = 256
_POLL_TIMEOUT_S = 1.0
_MAX_KEEP_ALIVE_S = 60
_PERSISTENT_SESSION_EXPIRY_S = 7 * 24 * 3600
_TRANSIENT_SESSION_EXPIRY_S = 60


class MqttSink:
    """A publisher of events to an MQTT topic, in order and with QoS 1.

    With MQTT 5, the events' CloudEvents attributes are sent as user properties.

    Many servers object to a message by closing the connection. After a lost connection, the sink therefore sends the
    affected events one at a time, which shows whether one of them is the cause.
    """

    max_batch_size = 100

    def __init__(self, path: str, cloud_event_source: str, config: OutputConfig, address: TopicAddress) -> None:
        """Configure the MQTT publisher without connecting. `path` names the settings section in error messages.

        Raises:
            ConfigError: If a file that the settings name cannot be used.
        """
        self._cloud_event_source = cloud_event_source
        self._address = address
        self._config = config
        # The default is not stored, so that a copy of the broker cannot take the connection away.
        client_id = config.client_id or f"triplewire-{secrets.token_hex(6)}"
        settings = replace(
            _connection_settings(path, config, address), client_id=client_id, session_expiry_s=0, clean_session=True
        )
        self._connection_factory = MqttConnectionFactory(settings, config.timeout_s)
        self._client: MqttClient | None = None
        self._send_singly_through_sequence = -1  # events up to this sequence number are sent one at a time

    async def send(self, events: Sequence[OutputEvent]) -> None:
        """Publish events in order and wait for their acknowledgments, connecting first if necessary."""
        if self._client is not None and self._client.closed_future.done():
            await self.close()
        if self._client is None:
            try:
                self._client = await self._connection_factory.connect()
            except (aiomqtt.MqttError, OSError) as error:
                raise EventDeliveryError(f"{self._address.display_url}: {error}") from error
        suspects = [event for event in events if event.sequence <= self._send_singly_through_sequence]
        for event in suspects:
            await self._publish(self._client, [event])
        await self._publish(self._client, events[len(suspects) :])

    async def close(self) -> None:
        """Disconnect from the MQTT server."""
        client = self._client
        self._client = None
        if client is not None:
            await client.close()

    async def _publish(self, client: MqttClient, events: Sequence[OutputEvent]) -> None:
        acknowledgements = []
        rejection = None
        for event in events:
            try:
                topic, properties = self._build_topic_and_properties(client, event)
            except EventRejectedError as error:
                rejection = error
                break
            acknowledgements.append(client.send(topic, event.body, properties, retain=self._config.retain))
        for event, acknowledgement in zip(events, acknowledgements, strict=False):
            if not acknowledgement.done():
                ack_or_close: set[asyncio.Future[ReasonCode] | asyncio.Future[None]] = {
                    acknowledgement,
                    client.closed_future,
                }
                await asyncio.wait(ack_or_close, timeout=self._config.timeout_s, return_when=asyncio.FIRST_COMPLETED)
            if not acknowledgement.done() or acknowledgement.result().is_failure:
                failure = self._build_delivery_error(
                    client, event, acknowledgement, was_sent_alone=len(acknowledgements) == 1
                )
                self._send_singly_through_sequence = max(self._send_singly_through_sequence, events[-1].sequence)
                await self.close()
                raise failure
        if rejection is not None:
            raise rejection

    def _build_topic_and_properties(self, client: MqttClient, event: OutputEvent) -> tuple[str, Properties | None]:
        """Return the MQTT topic to which an event is published, and its MQTT 5 properties (None for older versions).

        Raises:
            Rejected: If MQTT or the server's maximum packet size does not allow the message.
        """
        topic = self._address.topic.replace(
            "{key}", _percent_encode(event.partition_key or "", _UNSAFE_TOPIC_LEVEL_CHARACTERS)
        )
        # Topics that start with $ are reserved for the server (MQTT 5, 4.7.2).
        if topic.startswith("$") and not self._address.topic.startswith("$"):
            topic = f"%24{topic[1:]}"
        attributes = {
            name: _percent_encode(value, _UNSAFE_STRING_CHARACTERS)
            for name, value in event.build_cloud_event_attributes(self._cloud_event_source).items()
        }
        if not topic or any(len(text.encode()) > _MAX_STRING_BYTES for text in (topic, *attributes.values())):
            raise EventRejectedError(
                f"{self._address.display_url}: the key is empty or too long for MQTT", first_unconfirmed_event=event
            )
        properties = None
        overhead = _PUBLISH_HEADER_BYTES + len(topic.encode())
        if client.is_v5:
            properties = Properties(PacketTypes.PUBLISH)  # type: ignore[no-untyped-call]  # paho has no types here
            properties.ContentType = EVENT_BODY_MEDIA_TYPE
            properties.UserProperty = [*attributes.items()]
            overhead += len(properties.pack())  # type: ignore[no-untyped-call]
        if overhead + len(event.body) > client.max_packet_bytes:
            raise EventTooLargeError(
                f"{self._address.display_url} accepts packets of at most {client.max_packet_bytes} bytes", event
            )
        return topic, properties

    def _build_delivery_error(
        self,
        client: MqttClient,
        event: OutputEvent,
        acknowledgement: asyncio.Future[ReasonCode],
        *,
        was_sent_alone: bool,
    ) -> EventDeliveryError:
        """Build the error for an event that the server refused or did not acknowledge."""
        if acknowledgement.done():
            code = acknowledgement.result()
            reason = str(code)
            is_rejected = code.value in _MESSAGE_REJECTED_REASON_CODES | _GENERIC_ERROR_REASON_CODES
        elif client.closed_future.done():
            cause = client.disconnect_reason
            reason = "the connection was closed after a message" + (f": {cause}" if cause else "")
            is_rejected = was_sent_alone and (
                cause is None or cause.value in _MESSAGE_REJECTED_REASON_CODES | _GENERIC_ERROR_REASON_CODES
            )
        else:
            reason, is_rejected = "no acknowledgement in time", False
        reason = f"{self._address.display_url}: {reason}"
        if is_rejected:
            return EventRejectedError(
                reason,
                first_unconfirmed_event=event,
                event_may_be_too_large=len(event.body) > _ALWAYS_ACCEPTED_PAYLOAD_BYTES,
            )
        return EventDeliveryError(reason, first_unconfirmed_event=event)


class MqttSource:
    """A receiver of the messages on an MQTT topic filter, with QoS 1 and a session that outlasts reconnects.

    The server keeps the session under the client ID in the connector's state file.
    """

    acknowledges_without_round_trip = True

    def __init__(
        self, path: str, config: InputConfig, address: TopicAddress, state_file: InputConnectorStateFile
    ) -> None:
        """Configure the MQTT subscriber without connecting. `path` names the settings section in error messages.

        Raises:
            ConfigError: If a file that the settings name cannot be used.
            StoreError: If the state cannot be written.
        """
        # Without a state file or a configured ID, the next process has another ID and cannot resume the session.
        is_resumable = state_file.is_persistent or bool(config.client_id)
        settings = replace(
            _connection_settings(path, config, address),
            topics=(address.topic,),
            client_id=state_file.mqtt_or_kafka_client_name,
            in_flight=config.in_flight,
            max_queued_qos0_messages=config.in_flight,
            session_expiry_s=_PERSISTENT_SESSION_EXPIRY_S if is_resumable else _TRANSIENT_SESSION_EXPIRY_S,
            clean_session=not is_resumable,
        )
        self._path = path
        self._address = address
        self._state_file = state_file
        self._is_resumable = is_resumable
        self._recorded_drop_count = 0
        self._recorded_lost_session_count = 0
        self._has_warned_of_qos0 = False
        # Messages with QoS 0 are dropped if `in_flight` of them wait.
        self._max_batch_size = min(_MAX_MESSAGES_PER_RECEIVE, config.in_flight // 2)
        stale_topics, self._is_subscription_confirmed = state_file.record_pending_mqtt_subscription(address.topic)
        self._mqtt_connection = ReconnectingMqttSubscriber(
            settings,
            ClientSettings(timeout_s=config.timeout_s),
            stale_topics=stale_topics,
            is_subscribed=self._is_subscription_confirmed,
            has_session=state_file.has_had_mqtt_session(),
            watches_server_queue=True,
        )
        self._connection_task: asyncio.Task[None] | None = None

    async def receive(self) -> list[InputMessage]:
        """Return the queued MQTT messages, waiting briefly if there are none. The first call starts the connection."""
        if self._connection_task is None:
            self._connection_task = asyncio.create_task(self._mqtt_connection.run())
        await self._update_state()
        queue = self._mqtt_connection.received_message_queue
        received = []
        if queue.empty():
            first_message = asyncio.create_task(queue.get())
            try:
                await asyncio.wait(
                    {first_message, self._connection_task},
                    timeout=_POLL_TIMEOUT_S,
                    return_when=asyncio.FIRST_COMPLETED,
                )
                if first_message.done():
                    received.append(first_message.result())
            finally:
                first_message.cancel()
        if not received and self._connection_task.done():  # the link ends only with an error
            error = self._connection_task.exception()
            self._connection_task = None
            raise SourceUnavailable(f"{self._address.display_url}: {error}")
        while len(received) < _MAX_MESSAGES_PER_RECEIVE and not queue.empty():
            received.append(queue.get_nowait())
        self._warn_of_qos0(received)
        return [_convert_mqtt_message(message) for message in received]

    async def let_batch_fill(self, size: int, timeout_s: float) -> None:
        """Implement `BatchingSource`."""
        await self._mqtt_connection.batch_filler.wait(min(size, self._max_batch_size), timeout_s)

    async def acknowledge(self, messages: Sequence[InputMessage]) -> None:
        """Acknowledge processed messages to the MQTT server."""
        for message in messages:
            self._mqtt_connection.mark_message_processed(message.ack_handle)
        if len(messages) > 1:
            # paho writes each packet with a system call, within two iterations of the event loop. Beside the next
            # updates, each call would hand the GIL to the core thread and back.
            for _ in range(3):
                await asyncio.sleep(0)

    @property
    def last_error(self) -> str:
        """The reason why the MQTT connection is down or keeps ending, or an empty string."""
        reason = self._mqtt_connection.second_client_warning or self._mqtt_connection.last_connection_error
        return f"{self._address.display_url}: {reason}" if reason else ""

    @property
    def dropped_message_count(self) -> int:
        """The number of messages that were dropped because the receive queue was full."""
        return self._mqtt_connection.dropped_qos0_message_count

    @property
    def has_caught_up(self) -> bool:
        """Whether all messages that waited in the session at the first connection have been acknowledged."""
        return self._mqtt_connection.has_caught_up

    @property
    def backlog(self) -> Backlog:
        """The messages in the receive queue, and whether more wait at the MQTT server."""
        link = self._mqtt_connection
        holding_since = link.server_holding_since
        volatile_count = link.unprocessed_qos0_count if self._is_resumable else link.unprocessed_count
        return Backlog(link.received_message_queue.qsize(), holding_since, holding_since is not None, volatile_count)

    async def close(self) -> None:
        """Stop the task that maintains the MQTT connection, and record the messages that are lost with it."""
        if self._connection_task is not None:
            self._connection_task.cancel()
            await asyncio.gather(self._connection_task, return_exceptions=True)
        # If the disk is full, the log still has the losses.
        with contextlib.suppress(StoreError):
            await self._update_state()
        if count := self.backlog.volatile_count:
            cause = "the QoS was 0" if self._is_resumable else "the input has no stored state"
            description = f"a stop has dropped {format_messages(count)}, which will not come again because {cause}"
            with contextlib.suppress(StoreError):
                await self._state_file.call(self._state_file.losses.record_at_stop, self._path, description, count)

    async def _update_state(self) -> None:
        """Write the connection's new losses and its confirmed subscription to the state file."""
        link, state = self._mqtt_connection, self._state_file
        if (count := self.dropped_message_count) > self._recorded_drop_count:
            self._recorded_drop_count = count
            description = f"it has dropped {format_messages(count)} with QoS 0 because in_flight messages were waiting"
            await state.call(partial(state.losses.record, self._path, description, is_ongoing=True))
        if link.lost_session_count > self._recorded_lost_session_count:
            self._recorded_lost_session_count = link.lost_session_count
            description = (
                f"{self._address.display_url} no longer had the input's session, "
                "so any messages that were published while the input was disconnected are lost"
            )
            await state.call(state.losses.record, self._path, description)
        if link.is_subscribed and not self._is_subscription_confirmed:
            await state.call(state.confirm_mqtt_subscription, self._address.topic)
            self._is_subscription_confirmed = True

    def _warn_of_qos0(self, messages: Sequence[MqttMessage]) -> None:
        if self._has_warned_of_qos0 or not self._is_resumable or all(message.qos for message in messages):
            return
        self._has_warned_of_qos0 = True
        log.warning(
            "%s gets messages with QoS 0, which are lost while it is stopped; "
            "publish with QoS 1, or set `upgrade_outgoing_qos true` in mosquitto.conf",
            self._path,
        )


def _connection_settings(path: str, config: ConnectorConfig, address: TopicAddress) -> MqttSettings:
    # The files are read for each connection. Reading them here reports a mistake at startup.
    read_password(path, config)
    tls = None
    if address.is_tls:
        load_tls_context(path, config)
        tls = MqttTlsFiles(
            authority=config.ca or None,
            certificate=config.certificate or None,
            key=config.certificate_key or None,
        )
    ((host, port),) = address.hosts
    return MqttSettings(
        host=host,
        port=port,
        username=address.user or None,
        password_file=config.secret or None,
        tls=tls,
        keep_alive_s=math.ceil(min(config.timeout_s, _MAX_KEEP_ALIVE_S)),
        protocol_version=config.mqtt_version,
    )


def _percent_encode(text: str, unsafe: re.Pattern[str]) -> str:
    return unsafe.sub(lambda match: quote(match[0], safe=""), text)


def _convert_mqtt_message(received: MqttMessage) -> InputMessage:
    """Convert an MQTT message to an `InputMessage`, with an ID by which a redelivery is recognized.

    A redelivery has the same packet identifier, and the DUP flag (MQTT 5, 3.3.1.1).
    """
    delivery_id = f"{received.packet_id} {received.digest.hex()}" if received.qos else ""
    return InputMessage(
        received.topic,
        received.payload,
        received.received_at,
        delivery_id=delivery_id,
        # A server reuses an identifier only after its acknowledgment (MQTT 3.1.1, 4.3.2).
        released_id_prefix=delivery_id and f"{received.packet_id} ",
        is_first_delivery=not received.is_redelivered,
        ack_handle=received,
        is_mqtt_retained=received.is_retained,
        waiting_since=received.waiting_since,
    )


def create_sink(path: str, cloud_event_source: str, config: OutputConfig, _transactional_id: str) -> MqttSink:
    """Create the sink of an MQTT output."""
    return MqttSink(path, cloud_event_source, config, TopicAddress.parse(config.url))


def create_source(path: str, config: InputConfig, state_file: InputConnectorStateFile) -> MqttSource:
    """Create the source of an MQTT input."""
    return MqttSource(path, config, TopicAddress.parse(config.url), state_file)
