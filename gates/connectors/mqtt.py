"""Sends events to a topic of MQTT 5, and takes messages from one."""

from __future__ import annotations

import asyncio
import contextlib
import hashlib
from typing import TYPE_CHECKING, Any

import aiomqtt
from paho.mqtt.packettypes import PacketTypes
from paho.mqtt.properties import Properties

from triplewire.clients.auth.server_login import password_of, tls_of
from triplewire.clients.mqtt.link import MqttLink
from triplewire.clients.mqtt.settings import MqttSettings, Tls
from triplewire.clients.protocol.closing import finished
from triplewire.clients.settings import ClientSettings

from .input import Away, Message
from .output import MEDIA_TYPE, Undelivered

if TYPE_CHECKING:
    from collections.abc import Sequence

    from triplewire.broker.config.connectors import InputConfig, OutputConfig
    from triplewire.broker.config.topic_address import TopicAddress
    from triplewire.clients.mqtt.link import MqttMessage

    from .output import Event

# What a level of a topic can't have in it (4.7.1), and what would make it two levels.
_ESCAPED = str.maketrans({character: f"%{ord(character):02X}" for character in "/+#%\0"})
_MOST = 100  # messages at once
_LOOK_S = 1.0
_KEPT_S, _NOT_KEPT_S = 7 * 24 * 3600, 60  # how long the broker keeps messages for us while we are away


class MqttSink:
    """Events to a topic of MQTT 5 with QoS 1: acknowledged each, in order, with their attributes as user properties.

    aiomqtt does not tell what an acknowledgement says, and a broker that refuses a message says so there (MQTT 5, 3.4.2.1); and it
    waits for acknowledgements when the connection is lost.  So we look at what passes paho's client, which it is made of, and at
    its future for the end of the connection.
    """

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
        lost = client._disconnected  # noqa: SLF001 - see the class's docstring
        if lost.done():
            lost.exception()  # or asyncio would tell that nobody asked for it
        elif client._client.socket() is not None:  # noqa: SLF001 - see the class's docstring
            with contextlib.suppress(aiomqtt.MqttError):
                await client.__aexit__(None, None, None)

    async def _publish_all(self, client: aiomqtt.Client, events: Sequence[Event]) -> None:
        self._refusal = ""
        publishing = asyncio.gather(*(self._publish(client, event) for event in events))
        lost = client._disconnected  # noqa: SLF001 - see the class's docstring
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
        properties = Properties(PacketTypes.PUBLISH)  # type: ignore[no-untyped-call]  # paho has no types here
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
        paho = client._client  # noqa: SLF001 - see the class's docstring
        passed_on = paho.on_publish

        def on_publish(*answer: Any) -> None:
            reason = answer[3]
            if reason.is_failure:
                self._refusal = str(reason)
            assert passed_on is not None
            passed_on(*answer)

        paho.on_publish = on_publish
        self._client = client
        # Cancelled while it connects, aiomqtt would leave a socket behind
        await finished(client.__aenter__())
        return client


class MqttSource:
    """Messages of a topic of MQTT 5: with QoS 1 each until it is acknowledged, in a session that the broker keeps for us.

    The topic may have wildcards; `session` is our name there.
    """

    def __init__(
        self, path: str, config: InputConfig, address: TopicAddress, session: str, *, is_kept: bool
    ) -> None:
        """`path` is that of the settings; `is_kept`: the next run has the same name.

        Raises:
            ConfigError: a file that they name can't be used.
        """
        password_of(path, config)  # both are read at each connection: what is wrong is to be said now
        if address.is_tls:
            tls_of(path, config)
        ((host, port),) = address.hosts
        settings = MqttSettings(
            host=host,
            port=port,
            topics=(address.topic,),
            client=session,
            username=address.user or None,
            password_file=config.secret or None,
            tls=Tls(authority=config.ca or None) if address.is_tls else None,
            in_flight=_MOST,
            session_s=_KEPT_S if is_kept else _NOT_KEPT_S,
        )
        self._shown = address.shown
        self._link = MqttLink(settings, ClientSettings(timeout_s=config.timeout_s))
        self._linked: asyncio.Task[None] | None = None

    async def take(self) -> list[Message]:
        """See `Source`."""
        if self._linked is None:
            self._linked = asyncio.create_task(self._link.run())
        coming = asyncio.create_task(self._link.inbox.get())
        try:
            await asyncio.wait({coming, self._linked}, timeout=_LOOK_S, return_when=asyncio.FIRST_COMPLETED)
            if self._linked.done():  # it ends by an error only
                error, self._linked = self._linked.exception(), None
                raise Away(f"{self._shown}: {error}")
            if not coming.done():
                return []
            found = [coming.result()]
        finally:
            coming.cancel()
        while len(found) < _MOST and not self._link.inbox.empty():
            found.append(self._link.inbox.get_nowait())
        return [_message(each) for each in found]

    async def done(self, messages: Sequence[Message]) -> None:
        """See `Source`."""
        for message in messages:
            self._link.done(message.origin)

    @property
    def trouble(self) -> str:
        """See `Source`."""
        reason = self._link.trouble
        return f"{self._shown}: {reason}" if reason else ""

    async def close(self) -> None:
        """See `Source`."""
        if self._linked is not None:
            self._linked.cancel()
            await asyncio.gather(self._linked, return_exceptions=True)


def _message(came: MqttMessage) -> Message:
    """What comes again after a restart has the same packet identifier, and says that it is repeated (3.3.1.1)."""
    mark = ""
    if came.qos:
        said = hashlib.blake2b(came.topic.encode() + b"\0" + came.payload, digest_size=16)
        mark = f"{came.packet} {said.hexdigest()}"
    return Message(
        came.topic, came.payload, came.arrived, mark=mark, is_new=not came.is_repeated, origin=came
    )
