"""Subscriptions that the broker makes for itself, to feed a stream or an output connector."""

from __future__ import annotations

import asyncio
import logging

from triplewire.broker.config import LimitsConfig, StreamConfig
from triplewire.broker.config.connectors import OutputConfig
from triplewire.broker.engine.scheduler import Scheduler
from triplewire.broker.errors import BrokerError, ConfigError, ProfileError
from triplewire.broker.model import Notification, Query, SubscribeRequest
from triplewire.broker.runtime.backoff import Backoff

from .send_queue import BoundedSendQueue, MessageBatch, SlowSubscriber

log = logging.getLogger("triplewire.gates.subscribers")

_FIRST_RETRY_DELAY_S = 0.2
_MAX_RETRY_DELAY_S = 30.0


def load_configured_query(setting_path: str, config: StreamConfig | OutputConfig) -> Query:
    """Return the SPARQL query that feeds a stream or output connector, from its settings or the JSAP file they name.

    `setting_path` is the name of the settings section, for error messages.

    Raises:
        ConfigError: The JSAP file cannot be read, or does not contain the query.
    """
    if not config.jsap:
        return Query(config.query, config.default_graphs, config.named_graphs)
    from triplewire.jsap.profile import Profile

    try:
        profile_query = Profile.load(config.jsap).query(config.id, config.bindings)
    except ProfileError as error:
        raise ConfigError(f"{setting_path}.jsap = {config.jsap!r}: {error}") from error
    return Query(
        profile_query.sparql,
        config.default_graphs or profile_query.default_graphs,
        config.named_graphs or profile_query.named_graphs,
    )


class InternalSubscription:
    """Base class for a subscription of the broker itself, which subscribes again whenever the subscription ends.

    Each new subscription starts with the complete results. `name` identifies the subscription in the log.
    """

    def __init__(self, name: str, query: Query, scheduler: Scheduler, limits: LimitsConfig) -> None:
        self.name = name
        self.successful_subscribe_count = 0  # the number of successful subscribe requests
        self.last_error = ""  # why the last subscription ended; empty while subscribed
        self._query = query
        self._scheduler = scheduler
        self._limits = limits
        self._send_queue: BoundedSendQueue | None = None  # of the current subscription
        self._started_event = asyncio.Event()
        self._ended_event = asyncio.Event()

    async def wait_until_started(self) -> None:
        """Wait until the first subscription has its initial results and so sees every later write, or has failed."""
        await self._started_event.wait()

    async def finish_current_subscription(self) -> None:
        """Handle the notifications that have arrived, and end the current subscription, if there is one."""
        if self._send_queue is not None:
            self._send_queue.finish()
            await self._ended_event.wait()

    @property
    def is_stopped(self) -> bool:
        """Whether the subscription is no longer needed."""
        return False

    async def wait_for_room_for_results(self) -> None:
        """Wait until the subclass has room for the results of a new subscription."""

    async def prepare_query(self, query: Query) -> Query:
        """Return what a new subscription asks for in place of the configured query. This may raise BrokerError."""
        return query

    async def fetch_results(self, query: Query) -> Notification:
        """Return the present results of another query, as a first notification. Raise BrokerError if that fails."""
        batches: list[MessageBatch] = []
        send_queue = BoundedSendQueue(self._limits)
        subscriber = self._scheduler.add_subscriber(send_queue)
        try:
            await self._scheduler.submit(SubscribeRequest(query, subscriber, is_internal=True))
            send_queue.finish()
            await send_queue.run_send_loop(batches.append)
        finally:
            self._scheduler.remove_subscriber(subscriber)
        results, _ = batches[0][0]
        assert isinstance(results, Notification), "a subscribe that fails raises its error"
        return results

    async def handle_notifications(self, notifications: list[tuple[Notification, bytes]]) -> None:
        """Receive changes of the query's results, each with its JSON encoding. Subclasses must implement this.

        Raising BrokerError ends the current subscription.
        """
        raise NotImplementedError

    async def run(self) -> None:
        """Subscribe, and subscribe again after each failure, until `is_stopped` is true."""
        backoff = Backoff(_FIRST_RETRY_DELAY_S, _MAX_RETRY_DELAY_S, jitter=False)
        while not self.is_stopped:
            await self.wait_for_room_for_results()
            previous_count = self.successful_subscribe_count
            try:
                await self._subscribe_and_consume()
            except (BrokerError, SlowSubscriber) as error:
                self.last_error = str(error)
                log.warning("the subscription of %s has ended: %.300s", self.name, error)
            finally:
                self._started_event.set()
            if self.successful_subscribe_count > previous_count:
                backoff.reset()
            await asyncio.sleep(backoff.next_delay_s())
        self._started_event.set()

    async def _subscribe_and_consume(self) -> None:
        query = await self.prepare_query(self._query)
        send_queue = BoundedSendQueue(self._limits)
        subscriber = self._scheduler.add_subscriber(send_queue)
        self._send_queue = send_queue
        self._ended_event.clear()
        try:
            await self._scheduler.submit(SubscribeRequest(query, subscriber, is_internal=True))
            self._started_event.set()
            self.successful_subscribe_count += 1
            self.last_error = ""
            await send_queue.run_send_loop(self._handle_message_batch)
        finally:
            self._scheduler.remove_subscriber(subscriber)
            self._send_queue = None
            self._ended_event.set()

    async def _handle_message_batch(self, batch: MessageBatch) -> None:
        notifications = [(message, text) for message, text in batch if isinstance(message, Notification)]
        if notifications:
            await self.handle_notifications(notifications)
        for message, _ in batch:
            if not isinstance(message, Notification):
                raise BrokerError(str(getattr(message, "description", "the subscription has ended")))
