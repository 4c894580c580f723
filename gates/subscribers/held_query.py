"""Subscriptions that the broker makes for itself, to feed a stream or an output connector."""

from __future__ import annotations

import asyncio
import logging

from triplewire.broker.config import LimitsConfig, StreamConfig
from triplewire.broker.config.connectors import OutputConfig
from triplewire.broker.engine.scheduler import Scheduler
from triplewire.broker.errors import BrokerError, ConfigError, ProfileError
from triplewire.broker.model import Notification, Query, Subscribe
from triplewire.broker.runtime.backoff import Backoff

from .outbox import Batch, Outbox, SlowSubscriber

log = logging.getLogger("triplewire.gates.subscribers")

_FIRST_RETRY_DELAY_S = 0.2
_MAX_RETRY_DELAY_S = 30.0


def query_of(setting_path: str, config: StreamConfig | OutputConfig) -> Query:
    """Return the query of a stream or output, given directly or in a JSAP file. `setting_path` is for error messages.

    Raises:
        ConfigError: The JSAP file cannot be read, or does not contain the query.
    """
    if not config.jsap:
        return Query(config.query, config.default_graphs, config.named_graphs)
    from triplewire.jsap.profile import Profile  # noqa: PLC0415 - most queries do not come from a JSAP file

    try:
        profile_query = Profile.load(config.jsap).query(config.id, config.bindings)
    except ProfileError as error:
        raise ConfigError(f"{setting_path}.jsap = {config.jsap!r}: {error}") from error
    return Query(
        profile_query.sparql,
        config.default_graphs or profile_query.default_graphs,
        config.named_graphs or profile_query.named_graphs,
    )


class HeldQuery:
    """Base class for a subscription of the broker itself, which subscribes again whenever the subscription ends.

    Each new subscription starts with the complete results. `name` identifies the subscription in the log.
    """

    def __init__(self, name: str, query: Query, scheduler: Scheduler, limits: LimitsConfig) -> None:
        self.name = name
        self.subscriptions = 0  # the number of successful subscribe requests
        self.trouble = ""  # why the last subscription ended; empty while subscribed
        self._query = query
        self._scheduler = scheduler
        self._limits = limits

    @property
    def is_over(self) -> bool:
        """Whether the subscription is no longer needed."""
        return False

    async def ready(self) -> None:
        """Wait until the subclass has room for the results of a new subscription."""

    async def take(self, notifications: list[tuple[Notification, bytes]]) -> None:
        """Process notifications, each with its encoded text. Raising BrokerError ends the current subscription."""
        raise NotImplementedError

    async def run(self) -> None:
        """Subscribe, and subscribe again after each failure, until `is_stopped` is true."""
        backoff = Backoff(_FIRST_RETRY_DELAY_S, _MAX_RETRY_DELAY_S, jitter=False)
        while not self.is_over:
            await self.ready()
            previous_count = self.subscriptions
            try:
                await self._subscribe_and_consume()
            except (BrokerError, SlowSubscriber) as error:
                self.trouble = str(error)
                log.warning("the subscription of %s has ended: %.300s", self.name, error)
            if self.subscriptions > previous_count:
                backoff.reset()
            await asyncio.sleep(backoff.next_s())

    async def _subscribe_and_consume(self) -> None:
        send_queue = Outbox(self._limits)
        subscriber = self._scheduler.join(send_queue)
        try:
            await self._scheduler.submit(Subscribe(self._query, subscriber))
            self.subscriptions += 1
            self.trouble = ""
            await send_queue.run(self._send)
        finally:
            self._scheduler.leave(subscriber)

    async def _send(self, batch: Batch) -> None:
        notifications = [(message, text) for message, text in batch if isinstance(message, Notification)]
        if notifications:
            await self.take(notifications)
        for message, _ in batch:
            if not isinstance(message, Notification):
                raise BrokerError(str(getattr(message, "description", "the subscription has ended")))
