"""One connection to an MQTT server, in MQTT 5 or 3.1.1.

aiomqtt acknowledges a message on arrival, hides the contents of CONNACK and PUBACK, does not notice a connection that
closes while it waits for either, and cannot ping. `MqttClient` adds these, and is the only class that uses the private
attributes of aiomqtt and paho.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import Callable
from typing import Any

from triplewire.broker.runtime.extras import describe_missing_extra
from triplewire.broker.runtime.tasks import finish_before_cancel

from .server_queue import WindowSample
from .settings import MqttSettings

try:
    import aiomqtt
    from paho.mqtt.client import MQTT_ERR_SUCCESS, MQTTMessage
    from paho.mqtt.enums import MQTTErrorCode
    from paho.mqtt.packettypes import PacketTypes
    from paho.mqtt.properties import Properties
    from paho.mqtt.reasoncodes import ReasonCode
except ImportError as missing:
    raise ImportError(describe_missing_extra("MQTT", "mqtt")) from missing

logger = logging.getLogger("triplewire.clients.mqtt")

MAX_PACKET_BYTES = 268_435_455  # MQTT 5, 1.5.5
_UNSUPPORTED_VERSION_REASON_CODE = 0x84
_MAX_BYTES_PER_READ = 32 * 1024
_MQTT5_CONNECT_PROBE_TIMEOUT_S = 5.0  # some 3.1.1 servers never answer the CONNECT packet of MQTT 5
_CONNECT_CANCEL_GRACE_S = 2.0

MqttMessageCallback = Callable[["MqttClient", MQTTMessage], None]


class MissingConnackError(aiomqtt.MqttError):
    """The server accepted the TCP connection, but did not answer CONNECT."""


class MqttClient(aiomqtt.Client):
    """One connection to an MQTT server. Messages go to `message_handler`, and the caller must acknowledge them.

    Attributes:
        is_v5: Whether the connection uses MQTT 5.
        has_resumed_session: Whether the server resumed an existing session.
        max_packet_bytes: The size of the largest packet that the server accepts.
        disconnect_reason: Why the connection ended, if that is known.
    """

    def __init__(
        self, settings: MqttSettings, timeout_s: float, message_handler: MqttMessageCallback | None, *, is_v5: bool
    ) -> None:
        session: dict[str, Any] = {"clean_session": settings.clean_session or not settings.client_id}
        if is_v5:
            properties = Properties(PacketTypes.CONNECT)  # type: ignore[no-untyped-call]
            properties.ReceiveMaximum = settings.in_flight
            properties.SessionExpiryInterval = settings.session_expiry_s
            session = {"clean_start": not (settings.client_id and settings.session_expiry_s), "properties": properties}
        super().__init__(
            settings.host,
            settings.port,
            username=settings.username,
            password=settings.read_password(),
            identifier=settings.client_id,
            timeout=timeout_s,
            keepalive=settings.keep_alive_s,
            protocol=aiomqtt.ProtocolVersion.V5 if is_v5 else aiomqtt.ProtocolVersion.V311,
            tls_context=settings.tls.create_ssl_context() if settings.tls else None,
            **session,
        )
        self.is_v5 = is_v5
        self.has_resumed_session = False
        self.max_packet_bytes = MAX_PACKET_BYTES
        self.disconnect_reason: ReasonCode | None = None
        self._message_handler = message_handler
        self._is_connecting = False
        self._puback_futures_by_packet_id: dict[int, asyncio.Future[ReasonCode]] = {}
        self._client.manual_ack_set(True)
        self._original_paho_loop_read = self._client.loop_read
        self._client.loop_read = self._read_available_packets  # type: ignore[method-assign]
        self._unread_bytes = memoryview(b"")
        self._may_read_socket = False
        self._original_paho_sock_recv = self._client._sock_recv  # noqa: SLF001 - paho has no buffer
        self._client._sock_recv = self._receive_buffered  # type: ignore[method-assign]  # noqa: SLF001
        self._unacknowledged_packet_ids: set[int] = set()
        self._acknowledged_count = 0
        self._last_sample = WindowSample(0, -1)  # no count is -1, so the first sample takes a ping
        self._ping_future: asyncio.Future[int] | None = None  # for the count of received messages at the response
        self._original_paho_handle_pingresp = self._client._handle_pingresp  # noqa: SLF001 - paho has no callback
        self._client._handle_pingresp = self._handle_ping_response  # type: ignore[method-assign]  # noqa: SLF001

    @property
    def closed_future(self) -> asyncio.Future[None]:
        """A future that is done when the connection has ended."""
        return self._disconnected

    async def connect(self) -> None:
        """Open the connection. After a failure or a cancellation, nothing is left open.

        Raises:
            MissingConnackError: If the server closes the connection or stays silent.
            aiomqtt.MqttError: If the server is unreachable or refuses the client.
        """
        self._is_connecting = True
        try:
            # If it is cancelled while it connects, aiomqtt leaves a socket behind.
            await finish_before_cancel(self.__aenter__(), _CONNECT_CANCEL_GRACE_S)
        except BaseException as error:
            self._is_connecting = False
            is_silent = type(error) is aiomqtt.MqttError and self._client.socket() is not None
            await self._close_socket()
            if is_silent:
                raise MissingConnackError("the server did not answer CONNECT in time") from error
            raise
        self._is_connecting = False
        # aiomqtt replaces `closed_future` when it has connected, even if the connection has ended right after CONNACK.
        if self._client.socket() is None and not self.closed_future.done():
            self.closed_future.set_result(None)

    async def close(self) -> None:
        """Disconnect, and close the socket even if the server does not respond."""
        try:
            with contextlib.suppress(aiomqtt.MqttError):
                # On Python 3.11, aiomqtt loses a cancellation that arrives together with what it is waiting for.
                await finish_before_cancel(self.__aexit__(None, None, None), 0)
        finally:
            await self._close_socket()

    @property
    def unacknowledged_count(self) -> int:
        """The number of messages that have arrived on this connection, and still need an acknowledgment."""
        return len(self._unacknowledged_packet_ids)

    def acknowledge(self, packet_id: int, qos: int) -> None:
        """Acknowledge a received message."""
        self._client.ack(packet_id, qos)
        if packet_id in self._unacknowledged_packet_ids:
            self._unacknowledged_packet_ids.remove(packet_id)
            self._acknowledged_count += 1

    async def sample_window(self) -> WindowSample | None:
        """Find out how many messages the server counts as unacknowledged. Return None if the connection has ended.

        The client's own count misses the packets that are on their way. A ping separates them: the server has read all
        earlier acknowledgments when it responds, and the messages that it has sent arrive before the response.
        """
        acknowledged_count = self._acknowledged_count
        is_idle = not self._unacknowledged_packet_ids and acknowledged_count == self._last_sample.acknowledged_count
        if not is_idle and not self.closed_future.done():
            response = self._ping_future = self._loop.create_future()
            self._client._send_pingreq()  # noqa: SLF001 - paho has no public way to ping
            response_or_close: set[asyncio.Future[Any]] = {response, self.closed_future}
            await asyncio.wait(response_or_close, return_when=asyncio.FIRST_COMPLETED)
            if response.done():
                self._last_sample = WindowSample(response.result() - acknowledged_count, acknowledged_count)
        return None if self.closed_future.done() else self._last_sample

    def send(
        self, topic: str, payload: bytes, properties: Properties | None, *, retain: bool
    ) -> asyncio.Future[ReasonCode]:
        """Publish a message with QoS 1, and return a future for the reason code of its PUBACK.

        The future never completes if the connection ends first, so wait for `closed_future` as well.
        """
        packet_id = self._client.publish(topic, payload, 1, retain, properties).mid
        acknowledgement = self._puback_futures_by_packet_id[packet_id] = self._loop.create_future()
        return acknowledgement

    async def _close_socket(self) -> None:
        await asyncio.sleep(0)  # aiomqtt registers the socket with the event loop in a callback
        self._client._sock_close()  # noqa: SLF001 - paho has no public way to drop a connection
        if self._disconnected.done() and not self._disconnected.cancelled():
            self._disconnected.exception()  # otherwise asyncio logs that the exception was never retrieved

    def _read_available_packets(self, max_packets: int = 1) -> MQTTErrorCode:
        """Read from the socket once, and handle all packets in those bytes.

        paho alone reads one packet per iteration of the event loop, with three system calls. Each of those hands the
        GIL to the thread that applies the earlier messages.
        """
        self._may_read_socket = True
        result = self._original_paho_loop_read(max_packets)
        while result == MQTT_ERR_SUCCESS and self._unread_bytes:
            result = self._original_paho_loop_read(max_packets)
        return result

    def _receive_buffered(self, bufsize: int) -> bytes:
        if not self._unread_bytes:
            if not self._may_read_socket:
                raise BlockingIOError
            self._may_read_socket = False
            self._unread_bytes = memoryview(self._original_paho_sock_recv(max(bufsize, _MAX_BYTES_PER_READ)))
        data = bytes(self._unread_bytes[:bufsize])
        self._unread_bytes = self._unread_bytes[bufsize:]
        return data

    def _handle_ping_response(self) -> MQTTErrorCode:
        if self._ping_future is not None and not self._ping_future.done():
            self._ping_future.set_result(self._acknowledged_count + len(self._unacknowledged_packet_ids))
        return self._original_paho_handle_pingresp()

    def _on_connect(
        self, client: Any, userdata: Any, flags: Any, reason_code: ReasonCode, properties: Any = None
    ) -> None:
        self.has_resumed_session = flags.session_present
        self.max_packet_bytes = getattr(properties, "MaximumPacketSize", MAX_PACKET_BYTES)
        # paho ignores the server's limit on unacknowledged messages (MQTT 5, 4.9), and refuses a change once connected.
        own_limit = self._client.max_inflight_messages
        server_limit = getattr(properties, "ReceiveMaximum", own_limit)
        self._client._max_inflight_messages = min(own_limit, server_limit)  # noqa: SLF001
        super()._on_connect(client, userdata, flags, reason_code, properties)

    def _on_disconnect(
        self, client: Any, userdata: Any, flags: Any, reason_code: ReasonCode, properties: Any = None
    ) -> None:
        self.disconnect_reason = reason_code
        if self._is_connecting and not self._connected.done():
            self._connected.set_exception(MissingConnackError("the server closed the connection after CONNECT"))
        elif not self._connected.cancelled():
            super()._on_disconnect(client, userdata, flags, reason_code, properties)

    def _on_message(self, client: Any, userdata: Any, message: MQTTMessage) -> None:
        if message.qos:
            self._unacknowledged_packet_ids.add(message.mid)
        if self._message_handler is not None:
            self._message_handler(self, message)

    def _on_publish(
        self,
        client: Any,
        userdata: Any,
        mid: int,
        reason_code: ReasonCode,
        properties: Any,
    ) -> None:
        acknowledgement = self._puback_futures_by_packet_id.pop(mid, None)
        if acknowledgement is not None and not acknowledgement.done():
            acknowledgement.set_result(reason_code)


class MqttConnectionFactory:
    """A factory of connections to one server, which falls back from MQTT 5 to 3.1.1."""

    def __init__(self, settings: MqttSettings, timeout_s: float, on_message: MqttMessageCallback | None = None) -> None:
        self._settings = settings
        self._timeout_s = timeout_s
        self._on_message = on_message
        self._has_connected_with_mqtt5 = False

    async def connect(self) -> MqttClient:
        """Open a new connection.

        Raises:
            aiomqtt.MqttError: If the server is unreachable or refuses the client.
            OSError: If the file of a certificate or of the password cannot be read.
        """
        version = self._settings.protocol_version
        if version != "auto":
            return await self._connect_with_protocol_version(self._timeout_s, is_v5=version == "5")
        timeout_s = (
            self._timeout_s if self._has_connected_with_mqtt5 else min(self._timeout_s, _MQTT5_CONNECT_PROBE_TIMEOUT_S)
        )
        try:
            client = await self._connect_with_protocol_version(timeout_s, is_v5=True)
        except aiomqtt.MqttError as error:
            if not self._error_suggests_no_mqtt5_support(error):
                raise
            logger.info("MQTT 5 failed at %s:%s (%s); trying 3.1.1", self._settings.host, self._settings.port, error)
            return await self._connect_with_protocol_version(self._timeout_s, is_v5=False)
        self._has_connected_with_mqtt5 = True
        return client

    async def _connect_with_protocol_version(self, connect_timeout_s: float, *, is_v5: bool) -> MqttClient:
        client = MqttClient(self._settings, connect_timeout_s, self._on_message, is_v5=is_v5)
        await client.connect()
        client.timeout = self._timeout_s
        return client

    def _error_suggests_no_mqtt5_support(self, error: aiomqtt.MqttError) -> bool:
        if isinstance(error, MissingConnackError):
            # Some 3.1.1 servers fail to parse the packet. So does a proxy whose MQTT 5 server is restarting.
            return not self._has_connected_with_mqtt5
        return isinstance(error, aiomqtt.MqttCodeError) and error.rc == _UNSUPPORTED_VERSION_REASON_CODE
