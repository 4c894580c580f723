"""Broker benchmark in which many chat users in one process each send messages to every other user."""

from __future__ import annotations

import asyncio
import uuid
from collections.abc import Callable, Coroutine, Sequence
from contextlib import AsyncExitStack
from dataclasses import dataclass, fields, replace
from typing import Any

from pyoxigraph import NamedNode

from triplewire.clients import ClientSettings
from triplewire.jsap import Profile

from .client import ChatClient
from .messages import ChatListener, ChatMessage

# SENT and RECEIVED each gain a row and then lose it.
NOTIFICATIONS_PER_MESSAGE = 4


@dataclass(slots=True)
class ChatMessageCounts:
    """Message, notification and error counts, summed over all chat clients."""

    sent: int = 0
    received: int = 0  # seen by the recipient
    delivered: int = 0  # receipt seen by the sender
    removed: int = 0
    known: int = 0  # the recipient has learned that the sender saw the receipt
    events: int = 0
    errors: int = 0

    def matches_expected_counts(self, messages: int) -> bool:
        """Return whether the counts are exactly those expected for the given number of messages."""
        expected = ChatMessageCounts(
            sent=messages,
            received=messages,
            delivered=messages,
            removed=messages,
            known=messages,
            events=NOTIFICATIONS_PER_MESSAGE * messages,
        )
        return self == expected

    def format_report_lines(self) -> list[str]:
        """Format each count as a line of the benchmark report."""
        return [f"{field.name:<10}{getattr(self, field.name)}" for field in fields(self)]


class CountingListener(ChatListener):
    """Listener that counts the events of all chat clients."""

    def __init__(self) -> None:
        self.totals = ChatMessageCounts()
        self.progress_event = asyncio.Event()

    def on_message(self, _: ChatMessage) -> None:
        """Count a message that reached its recipient."""
        self.totals.received += 1

    def on_receipt_seen_by_sender(self, _: NamedNode) -> None:
        """Count a message whose recipient saw the sender delete it, which confirms that the sender knows it arrived."""
        self.totals.known += 1

    def on_message_delivered(self, _: NamedNode) -> None:
        """Count a message whose sender has learned that it reached its recipient."""
        self.totals.delivered += 1

    def on_message_deleted(self, _: NamedNode) -> None:
        """Count a message that was deleted from the store."""
        self.totals.removed += 1
        self.progress_event.set()

    def on_broker_notification(self) -> None:
        """Count a notification from the broker."""
        self.totals.events += 1
        self.progress_event.set()

    def on_error(self, _: Exception) -> None:
        """Count an agent's error."""
        self.totals.errors += 1
        self.progress_event.set()

    async def wait_until_totals_satisfy(
        self, condition: Callable[[ChatMessageCounts], bool], idle_timeout_s: float
    ) -> bool:
        """Wait until the totals satisfy `condition`; return False after `idle_timeout_s` without progress."""
        while not condition(self.totals):
            self.progress_event.clear()
            try:
                async with asyncio.timeout(idle_timeout_s):
                    await self.progress_event.wait()
            except TimeoutError:
                return condition(self.totals)
        return True


async def run_all_to_all_benchmark(
    profile: Profile,
    clients: int,
    messages: int,
    *,
    idle_timeout_s: float = 30.0,
    settings: ClientSettings | None = None,
) -> ChatMessageCounts:
    """Send `messages` messages from every user to every other user, and return the totals.

    Returns when all messages are delivered and removed, or after `idle_timeout_s` without progress. User names are
    unique to each run, so existing data in the store does not affect the totals.

    Raises:
        ClientError: The broker is unreachable or rejects a request.
    """
    run_id = uuid.uuid4().hex[:8]
    listener = CountingListener()
    async with AsyncExitStack() as stack:
        users = [
            await stack.enter_async_context(ChatClient(profile, f"{run_id}-{number}", listener, settings))
            for number in range(clients)
        ]
        await _gather_or_cancel([_send_to_all_others(user, users, messages, listener) for user in users])
        message_count = clients * (clients - 1) * messages
        await listener.wait_until_totals_satisfy(
            lambda totals: totals.matches_expected_counts(message_count), idle_timeout_s
        )
        # Copy the totals first: unregistering removes any remaining messages from the results, which causes more
        # events.
        final_totals = replace(listener.totals)
        for user in users:
            await user.leave()
    return final_totals


async def _gather_or_cancel(coroutines: Sequence[Coroutine[Any, Any, None]]) -> None:
    """Run coroutines concurrently; if one fails, cancel the others and raise its error."""
    tasks = [asyncio.create_task(coroutine) for coroutine in coroutines]
    try:
        await asyncio.gather(*tasks)
    finally:
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)


async def _send_to_all_others(
    user: ChatClient, users: Sequence[ChatClient], messages: int, listener: CountingListener
) -> None:
    for number in range(messages):
        for recipient in users:
            if recipient is not user:
                await user.send_message(
                    recipient.user_iri, f"message {number} from {user.user_name} to {recipient.user_name}"
                )
                listener.totals.sent += 1
