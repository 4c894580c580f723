"""Messages of a topic of MQTT 5: with QoS 1 each until it is acknowledged, in a session that the broker keeps for us."""

from __future__ import annotations

import asyncio
import hashlib
from typing import TYPE_CHECKING

from triplewire.clients.auth.server_login import password_of, tls_of
from triplewire.clients.mqtt.link import MqttLink
from triplewire.clients.mqtt.settings import MqttSettings, Tls
from triplewire.clients.settings import ClientSettings

from .messages import Away, Message

if TYPE_CHECKING:
    from collections.abc import Sequence

    from triplewire.broker.config.connectors import InputConfig
    from triplewire.broker.config.topic_address import TopicAddress
    from triplewire.clients.mqtt.link import MqttMessage

_MOST = 100  # messages at once
_LOOK_S = 1.0
_KEPT_S, _NOT_KEPT_S = 7 * 24 * 3600, 60  # how long the broker keeps messages for us while we are away


class MqttSource:
    """The messages of one topic, which may have wildcards; `session` is our name there."""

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
