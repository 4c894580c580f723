"""Chat client made of one user's three agents: a sender (a plain producer), a receiver and a remover (aggregators)."""

from __future__ import annotations

import asyncio
from functools import partial
from typing import Self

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
from triplewire.clients.solutions import rows_to_solutions
from triplewire.conf.retries import retry_update
from triplewire.jsap import Profile

from .messages import (
    ChatListener,
    ChatMessage,
    MessagePresenceTracker,
    require_iri_binding,
    require_literal_text,
)


class ChatClient(AsyncClosing):
    """Chat client for one user. `async with` joins the chat and closes the connections on exit."""

    def __init__(
        self,
        profile: Profile,
        name: str,
        listener: ChatListener | None = None,
        settings: ClientSettings | None = None,
    ) -> None:
        self.user_name = name
        self._user_iri: NamedNode | None = None
        listener = listener or ChatListener()
        self._message_sender = AsyncProducer(profile, "SEND", settings=settings)
        self._message_receiver = MessageReceiver(profile, listener, settings)
        self._delivered_message_remover = DeliveredMessageRemover(profile, listener, settings)
        self._user_registry_client = AsyncGenericClient(profile, settings=settings)

    @property
    def user_iri(self) -> NamedNode:
        """The user's IRI, available after `join`."""
        assert self._user_iri is not None
        return self._user_iri

    async def join(self) -> None:
        """Register the user if necessary, and subscribe to incoming messages and delivery receipts.

        Raises:
            ClientError: The broker is unreachable or rejects a request.
        """
        await self._user_registry_client.update("REGISTER_USER", userName=self.user_name)
        users = await self.fetch_users()
        if self.user_name not in users:
            raise BrokerMisbehaved(f"{self.user_name} was registered, but is not among the users")
        self._user_iri = users[self.user_name]
        await self._message_receiver.subscribe(receiver=self._user_iri)
        await self._delivered_message_remover.subscribe(sender=self._user_iri)

    async def fetch_users(self) -> dict[str, NamedNode]:
        """Return the IRIs of all registered users, by user name."""
        results = await self._user_registry_client.query("USERS")
        assert isinstance(results, Bindings)  # USERS is a SELECT
        return {
            require_literal_text(row, "userName"): require_iri_binding(row, "user") for row in solutions_of(results)
        }

    async def send_message(self, receiver: NamedNode, message_text: str) -> None:
        """Send a message to a registered user. Nothing is sent to an unregistered user.

        Raises:
            ClientError: The broker stayed unavailable, or refused. The message may or may not have been sent.
        """
        await self._message_sender.update(sender=self.user_iri, receiver=receiver, text=message_text)

    async def leave(self) -> None:
        """Unregister the user, who then receives no more messages."""
        await self._user_registry_client.update("UNREGISTER_USER", user=self.user_iri)

    async def close(self) -> None:
        """Close all connections; the user stays registered."""
        await self._message_receiver.close()
        await self._delivered_message_remover.close()
        await self._message_sender.close()
        await self._user_registry_client.close()

    async def __aenter__(self) -> Self:
        try:
            await self.join()
        except BaseException:
            await self.close()
            raise
        return self


class _MessageReactingAgent(AsyncAggregator):
    """A subscriber that runs one idempotent SPARQL update for each chat message that appears in its query's results."""

    def __init__(
        self,
        profile: Profile,
        query_id: str,
        update_id: str,
        listener: ChatListener,
        settings: ClientSettings | None,
    ) -> None:
        super().__init__(profile, query_id, update_id, settings=settings)
        self._listener = listener
        self._message_tracker = MessagePresenceTracker()
        self._stopping_event = asyncio.Event()

    async def on_first_results(self, rows: list[Solution]) -> None:
        """Run the agent's update for each message in the initial results, which arrived while the user was offline."""
        await self._run_update_for_new_messages(rows)

    async def on_notification(self, notification: Notification) -> None:
        """Run the agent's update for each new message, and report the messages that have left the results.

        Added rows come before removed rows, so that renaming a sender does not make its messages vanish.
        """
        self._listener.on_broker_notification()
        delta = notification.delta
        await self._run_update_for_new_messages(rows_to_solutions(delta.vars, delta.added.elements()))
        for message in self._message_tracker.remove_result_rows(
            rows_to_solutions(delta.vars, delta.removed.elements())
        ):
            self.on_message_left_results(message)

    async def _run_update_for_new_messages(self, rows: list[Solution]) -> None:
        """Run the update for each new message in turn. The next notification waits until all updates are done."""
        for row in self._message_tracker.add_result_rows(rows):
            self.on_message_entered_results(row)
            update = partial(self.update, message=require_iri_binding(row, "message"))
            await retry_update(update, self._settings, self._stopping_event)

    def on_error(self, error: Exception) -> None:
        """Pass an error of the agent or the broker to the listener."""
        self._listener.on_error(error)

    async def close(self) -> None:
        """Close the subscription and update connections, abandoning any update that is waiting for a retry."""
        self._stopping_event.set()
        await super().close()

    def on_message_entered_results(self, row: Solution) -> None:
        """Handle a message that has entered the query results."""

    def on_message_left_results(self, message: NamedNode) -> None:
        """Handle a message that has left the query results."""


class MessageReceiver(_MessageReactingAgent):
    """Agent that subscribes to its user's incoming messages and marks them as received."""

    def __init__(self, profile: Profile, listener: ChatListener, settings: ClientSettings | None = None) -> None:
        super().__init__(profile, "SENT", "SET_RECEIVED", listener, settings)

    def on_message_entered_results(self, row: Solution) -> None:
        """Report an incoming message to the listener."""
        self._listener.on_message(ChatMessage.from_row(row))

    def on_message_left_results(self, message: NamedNode) -> None:
        """Tell the listener that the sender has deleted an incoming message, and so knows that it was delivered."""
        self._listener.on_receipt_seen_by_sender(message)


class DeliveredMessageRemover(_MessageReactingAgent):
    """Agent that deletes its user's outgoing messages once they have been received."""

    def __init__(self, profile: Profile, listener: ChatListener, settings: ClientSettings | None = None) -> None:
        super().__init__(profile, "RECEIVED", "REMOVE", listener, settings)

    def on_message_entered_results(self, row: Solution) -> None:
        """Report that a message has reached its recipient."""
        self._listener.on_message_delivered(require_iri_binding(row, "message"))

    def on_message_left_results(self, message: NamedNode) -> None:
        """Report that a message has been deleted from the store."""
        self._listener.on_message_deleted(message)
