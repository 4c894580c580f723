"""Events to a topic of MQTT 5 with QoS 1: acknowledged each, in order, with their attributes as user properties.

aiomqtt does not tell what an acknowledgement says, and a broker that refuses a message says so there (MQTT 5, 3.4.2.1); and it
waits for acknowledgements when the connection is lost.  So we look at what passes paho's client, which it is made of, and at
its future for the end of the connection.
"""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING, Any

import aiomqtt
from paho.mqtt.packettypes import PacketTypes
from paho.mqtt.properties import Properties

from triplewire.clients.auth.server_login import password_of, tls_of
from triplewire.clients.protocol.finishing import finished

from .events import MEDIA_TYPE
from .sink import Undelivered

if TYPE_CHECKING:
    from collections.abc import Sequence

    from triplewire.broker.config.connectors import OutputConfig
    from triplewire.broker.config.topic_address import TopicAddress

    from .events import Event

# What a level of a topic can't have in it (4.7.1), and what would make it two levels.
_ESCAPED = str.maketrans({character: f"%{ord(character):02X}" for character in "/+#%\0"})


class MqttSink:
    """One connection, which is made when there is something to send."""

    at_once = 100

    def __init__(self, path: str, source: str, config: OutputConfig, address: TopicAddress) -> None:
        """`path` is that of the settings.

        Raises:
            ConfigError: a file that they name can't be used.
        """
        self._source = source
        self._address = address
        self._timeout_s = config.timeout_s
        self._password = password_of(path, config)
        self._tls = tls_of(path, config) if address.is_tls else None
        self._client: aiomqtt.Client | None = None
        self._refusal = ""

    async def send(self, events: Sequence[Event]) -> None:
        """See `Sink`."""
        try:
            client = self._client if self._client is not None else await self._connected()
            await self._publish_all(client, events)
        except aiomqtt.MqttError as error:
            await self.close()
            raise Undelivered(f"{self._address.shown}: {error}") from error

    async def close(self) -> None:
        """See `Sink`."""
        client, self._client = self._client, None
        if client is None:
            return
        lost = client._disconnected  # noqa: SLF001 - see the module's docstring
        if lost.done():
            lost.exception()  # or asyncio would tell that nobody asked for it
        elif client._client.socket() is not None:  # noqa: SLF001
            with contextlib.suppress(aiomqtt.MqttError):
                await client.__aexit__(None, None, None)

    async def _publish_all(self, client: aiomqtt.Client, events: Sequence[Event]) -> None:
        self._refusal = ""
        publishing = asyncio.gather(*(self._publish(client, event) for event in events))
        lost = client._disconnected  # noqa: SLF001 - see the module's docstring
        try:
            both: set[asyncio.Future[Any]] = {publishing, lost}
            await asyncio.wait(both, return_when=asyncio.FIRST_COMPLETED)
            if not publishing.done():
                raise aiomqtt.MqttError(f"the connection was lost: {lost.exception()}")
            await publishing
        finally:
            publishing.cancel()
        if self._refusal:
            raise aiomqtt.MqttError(self._refusal)

    async def _publish(self, client: aiomqtt.Client, event: Event) -> None:
        properties = Properties(PacketTypes.PUBLISH)  # type: ignore[no-untyped-call]
        properties.ContentType = MEDIA_TYPE
        properties.UserProperty = [*event.attributes(self._source).items()]
        topic = self._address.topic.replace("{key}", (event.key or "").translate(_ESCAPED))
        await client.publish(topic, event.body, 1, properties=properties, timeout=self._timeout_s)

    async def _connected(self) -> aiomqtt.Client:
        ((host, port),) = self._address.hosts
        client = aiomqtt.Client(
            host,
            port,
            username=self._address.user or None,
            password=self._password,
            timeout=self._timeout_s,
            protocol=aiomqtt.ProtocolVersion.V5,
            tls_context=self._tls,
        )
        client.pending_calls_threshold = self.at_once  # it would warn of more
        paho = client._client  # noqa: SLF001 - see the module's docstring
        passed_on = paho.on_publish

        def on_publish(*answer: Any) -> None:
            reason = answer[3]
            if reason.is_failure:
                self._refusal = str(reason)
            assert passed_on is not None
            passed_on(*answer)

        paho.on_publish = on_publish
        self._client = client
        await finished(
            client.__aenter__()
        )  # cancelled while it connects, aiomqtt would leave a socket behind
        return client
