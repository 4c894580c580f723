"""Queries that the broker subscribes to by itself: for a stream of their changes, or to send them to others."""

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

_AGAIN_FIRST_S = 0.2
_AGAIN_LONGEST_S = 30.0


def query_of(path: str, config: StreamConfig | OutputConfig) -> Query:
    """The query that the settings at this path name.

    Raises:
        ConfigError: the profile can't be read, or has no such query.
    """
    if not config.jsap:
        return Query(config.query, config.default_graphs, config.named_graphs)
    from triplewire.jsap.profile import Profile  # noqa: PLC0415 - few of them are of one

    try:
        found = Profile.load(config.jsap).query(config.id, config.bindings)
    except ProfileError as error:
        raise ConfigError(f"{path}.jsap = {config.jsap!r}: {error}") from error
    return Query(
        found.sparql, config.default_graphs or found.default_graphs, config.named_graphs or found.named_graphs
    )


class HeldQuery:
    """A subscription to `query` for `name`, which is made again whenever it ends; each begins with the whole answer."""

    def __init__(self, name: str, query: Query, scheduler: Scheduler, limits: LimitsConfig) -> None:
        self.name = name
        self.subscriptions = 0  # that were made
        self.trouble = ""  # what the last one ended by
        self._query = query
        self._scheduler = scheduler
        self._limits = limits

    @property
    def is_over(self) -> bool:
        """Whether nobody wants it any more."""
        return False

    async def ready(self) -> None:
        """Wait until there is room for what the next subscription says."""

    async def take(self, notifications: list[tuple[Notification, bytes]]) -> None:
        """Deal with notifications, each with its text; the subscription ends where this raises BrokerError."""
        raise NotImplementedError

    async def run(self) -> None:
        """Until it is over."""
        backoff = Backoff(_AGAIN_FIRST_S, _AGAIN_LONGEST_S, jitter=False)
        while not self.is_over:
            await self.ready()
            held = self.subscriptions
            try:
                await self._subscribed()
            except (BrokerError, SlowSubscriber) as error:
                self.trouble = str(error)
                log.warning("! the subscription of %s has ended: %.300s", self.name, error)
            if self.subscriptions > held:
                backoff.reset()
            await asyncio.sleep(backoff.next_s())

    async def _subscribed(self) -> None:
        outbox = Outbox(self._limits)
        subscriber = self._scheduler.join(outbox)
        try:
            await self._scheduler.submit(Subscribe(self._query, subscriber))
            self.subscriptions += 1
            self.trouble = ""
            await outbox.run(self._send)
        finally:
            self._scheduler.leave(subscriber)

    async def _send(self, batch: Batch) -> None:
        told = [(message, text) for message, text in batch if isinstance(message, Notification)]
        if told:
            await self.take(told)
        for message, _ in batch:
            if not isinstance(message, Notification):
                raise BrokerError(str(getattr(message, "description", "it has ended")))
