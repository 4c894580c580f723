"""A chat client: one user's three agents.  Two are aggregators; the sender is a producer of SEND and needs no code."""

from __future__ import annotations

import asyncio
from functools import partial
from typing import TYPE_CHECKING, Self

from pyoxigraph import NamedNode

from triplewire.broker.errors import BrokerMisbehaved
from triplewire.broker.model import Bindings, Notification
from triplewire.clients import (
    AsyncAggregator,
    AsyncGenericClient,
    AsyncProducer,
    ClientSettings,
    Solution,
    solutions_of,
)
from triplewire.clients.protocol.closing import AsyncClosing
from triplewire.clients.solutions import solutions
from triplewire.conf.persistence import persistently

from .messages import Answer, Listener, Message, iri, text

if TYPE_CHECKING:
    from triplewire.jsap import Profile


class Client(AsyncClosing):
    """One user; `async with` joins the chat and closes the connections at the end."""

    def __init__(
        self,
        profile: Profile,
        name: str,
        listener: Listener | None = None,
        settings: ClientSettings | None = None,
    ) -> None:
        self.name = name
        self._user: NamedNode | None = None
        listener = listener or Listener()
        self._sender = AsyncProducer(profile, "SEND", settings=settings)
        self._receiver = Receiver(profile, listener, settings)
        self._remover = Remover(profile, listener, settings)
        self._registry = AsyncGenericClient(profile, settings=settings)

    @property
    def user(self) -> NamedNode:
        """The user's IRI, once joined."""
        assert self._user is not None
        return self._user

    async def join(self) -> None:
        """Register the user, where that has not been done, and begin to listen.

        Raises:
            ClientError: the broker can't be reached, or refuses.
        """
        await self._registry.update("REGISTER_USER", userName=self.name)
        users = await self.users()
        if self.name not in users:
            raise BrokerMisbehaved(f"{self.name} was registered, but is not among the users")
        self._user = users[self.name]
        await self._receiver.subscribe(receiver=self._user)
        await self._remover.subscribe(sender=self._user)

    async def users(self) -> dict[str, NamedNode]:
        """Who can be sent messages, by name."""
        answer = await self._registry.query("USERS")
        assert isinstance(answer, Bindings)  # USERS is a SELECT
        return {text(row, "userName"): iri(row, "user") for row in solutions_of(answer)}

    async def say(self, receiver: NamedNode, words: str) -> None:
        """Send a message to a registered user; to anybody else nothing is sent.

        Raises:
            ClientError: it may not have been sent.  It is not sent again by itself, as it could be a second one.
        """
        await self._sender.update(sender=self.user, receiver=receiver, text=words)

    async def leave(self) -> None:
        """Unregister the user: nobody can send messages to it any more."""
        await self._registry.update("UNREGISTER_USER", user=self.user)

    async def close(self) -> None:
        """Close all connections; the user stays registered."""
        await self._receiver.close()
        await self._remover.close()
        await self._sender.close()
        await self._registry.close()

    async def __aenter__(self) -> Self:
        try:
            await self.join()
        except BaseException:
            await self.close()
            raise
        return self


class _Agent(AsyncAggregator):
    """Follows messages and makes one update for each; the update may be made twice, as the profile's can."""

    def __init__(
        self,
        profile: Profile,
        query_id: str,
        update_id: str,
        listener: Listener,
        settings: ClientSettings | None,
    ) -> None:
        super().__init__(profile, query_id, update_id, settings=settings)
        self._listener = listener
        self._messages = Answer()
        self._stopping = asyncio.Event()

    async def on_first_results(self, rows: list[Solution]) -> None:
        """What came while the user was away is as good as what comes now."""
        await self._added(rows)

    async def on_notification(self, notification: Notification) -> None:
        """Rows that came are counted before those that went: a message whose sender has another name now stays."""
        self._listener.on_event()
        delta = notification.delta
        await self._added(solutions(delta.vars, delta.added.elements()))
        for message in self._messages.removed(solutions(delta.vars, delta.removed.elements())):
            self.vanished(message)

    async def _added(self, rows: list[Solution]) -> None:
        """One update for each message, in turn; the next notification is read when all are made."""
        for row in self._messages.added(rows):
            self.appeared(row)
            update = partial(self.update, message=iri(row, "message"))
            await persistently(update, self._settings, self._stopping)

    def on_error(self, error: Exception) -> None:
        """The agent's own failures as well as the broker's."""
        self._listener.on_error(error)

    async def close(self) -> None:
        """Close both connections; an update that the broker is away for is given up."""
        self._stopping.set()
        await super().close()

    def appeared(self, row: Solution) -> None:
        """A message is in the answer now."""

    def vanished(self, message: NamedNode) -> None:
        """A message is in the answer no longer."""


class Receiver(_Agent):
    """Hears of messages to its user, and says that they have come."""

    def __init__(self, profile: Profile, listener: Listener, settings: ClientSettings | None = None) -> None:
        super().__init__(profile, "SENT", "SET_RECEIVED", listener, settings)

    def appeared(self, row: Solution) -> None:
        """A message has come."""
        self._listener.on_message(Message.of(row))

    def vanished(self, message: NamedNode) -> None:
        """Its sender has taken it away, so its sender knows."""
        self._listener.on_known(message)


class Remover(_Agent):
    """Hears which messages from its user have come, and takes them away."""

    def __init__(self, profile: Profile, listener: Listener, settings: ClientSettings | None = None) -> None:
        super().__init__(profile, "RECEIVED", "REMOVE", listener, settings)

    def appeared(self, row: Solution) -> None:
        """A message has come to its receiver."""
        self._listener.on_delivered(iri(row, "message"))

    def vanished(self, message: NamedNode) -> None:
        """It is out of the store."""
        self._listener.on_removed(message)
