"""The callers of the MCP server. Each token is a caller, with connections and subscriptions that no other caller sees."""

from __future__ import annotations

import asyncio
import hashlib
import logging
import secrets
import time
from collections.abc import Awaitable, Callable

from triplewire.broker.errors import ClientError
from triplewire.broker.model import Query
from triplewire.clients.application import AddressedOperation
from triplewire.clients.protocol.authorization import Authorization
from triplewire.clients.settings import ClientSettings

from .broker_client import McpBrokerClient
from .errors import ToolRefused
from .limits import McpLimits
from .subscription import RESOURCE_URI_PREFIX, McpSubscription

PublishUpdate = Callable[[str, bool], Awaitable[None]]

logger = logging.getLogger("triplewire.clients.mcp")


class McpCaller:
    """One caller's connections to the broker and its subscriptions.

    `publish` notifies the listeners of a resource. Its arguments are the URI and whether the resource is gone.
    """

    def __init__(
        self,
        settings: ClientSettings,
        authorization: Authorization | None,
        limits: McpLimits,
        publish: PublishUpdate,
    ) -> None:
        self.broker = McpBrokerClient(settings, authorization, limits)
        self.used_at = time.monotonic()
        self.active_calls = 0
        self._limits = limits
        self._publish = publish
        self._subscriptions: dict[str, McpSubscription] = {}
        self._last_used_at: dict[str, float] = {}
        self._listener_counts: dict[str, int] = {}
        self._pinned: set[str] = set()  # subscriptions that never count as idle
        self._pending_updates: set[str] = set()  # subscriptions whose listeners will be notified soon
        self._update_tasks: set[asyncio.Task[None]] = set()

    @property
    def subscriptions(self) -> tuple[McpSubscription, ...]:
        """The caller's subscriptions, in the order of their creation."""
        return tuple(self._subscriptions.values())

    async def subscribe(self, request: AddressedOperation[Query]) -> McpSubscription:
        """Subscribe to a query. Raises `ClientError`, or `ToolRefused` if a limit is exceeded."""
        await self._evict_if_full()
        if len(self._subscriptions) >= self._limits.subscriptions:
            raise ToolRefused(
                f"there are {self._limits.subscriptions} subscriptions already: unsubscribe from one first"
            )
        subscription_id = secrets.token_urlsafe(16)
        sparql = request.operation.sparql
        subscription = McpSubscription(
            subscription_id, sparql, request.url, self._limits, lambda: self._schedule_update(subscription_id)
        )
        self._subscriptions[subscription_id] = (
            subscription  # counts against the limit while the request is pending
        )
        self._last_used_at[subscription_id] = time.monotonic()
        # Use a separate task, so that a caller that disconnects meanwhile does not leave a half-made subscription.
        subscribe_task = asyncio.create_task(self._subscribe_at_broker(request, subscription))
        subscribe_task.add_done_callback(lambda task: task.cancelled() or task.exception())
        await asyncio.shield(subscribe_task)
        if subscription.exceeds_row_limit:
            await self.unsubscribe(subscription_id)
            raise ToolRefused(_describe_row_limit(self._limits))
        return subscription

    def get_subscription(self, subscription_id: str) -> McpSubscription:
        """Return a subscription by its ID or resource URI, and mark it as used. Raise `ToolRefused` if it is unknown."""
        subscription_id = subscription_id.removeprefix(RESOURCE_URI_PREFIX)
        if subscription_id not in self._subscriptions:
            raise ToolRefused(
                f"there is no subscription {subscription_id[:100]!r} of this caller; create one with the tool `subscribe`"
            )
        self._last_used_at[subscription_id] = time.monotonic()
        return self._subscriptions[subscription_id]

    def adjust_listener_count(self, subscription_id: str, difference: int) -> None:
        """Add to or subtract from a subscription's number of listeners. With listeners, it is never idle."""
        self._listener_counts[subscription_id] = self._listener_counts.get(subscription_id, 0) + difference
        if not self._listener_counts[subscription_id]:
            del self._listener_counts[subscription_id]
        if subscription_id in self._last_used_at:
            self._last_used_at[subscription_id] = time.monotonic()

    def pin(self, subscription_id: str) -> None:
        """Exempt a subscription from ending when it is idle."""
        self._pinned.add(subscription_id)

    async def unsubscribe(self, subscription_id: str) -> None:
        """End a subscription. Raise `ToolRefused` if it is unknown."""
        subscription = self.get_subscription(subscription_id)
        self._remove_subscription(subscription.id)
        await self._unsubscribe_at_broker(subscription)

    async def end_idle_subscriptions(self, cutoff: float) -> None:
        """End the subscriptions that have no listeners and have not been read since `cutoff`."""
        for subscription in self.subscriptions:
            if self._is_idle(subscription.id, cutoff):
                await self._end_subscription(
                    subscription, "the subscription was not read for a long time; subscribe again"
                )

    async def close(self) -> None:
        """End all subscriptions, and close the connections."""
        for task in tuple(self._update_tasks):
            task.cancel()
        await self.broker.close()

    async def _subscribe_at_broker(
        self, request: AddressedOperation[Query], subscription: McpSubscription
    ) -> None:
        try:
            subscription.live = await self.broker.subscribe(request, subscription)
        except BaseException:
            self._remove_subscription(subscription.id)
            raise

    async def _unsubscribe_at_broker(self, subscription: McpSubscription) -> None:
        if subscription.live is None:
            return
        try:
            await self.broker.unsubscribe(subscription.url, subscription.live)
        except ClientError as error:
            # The subscription ends with its connection at the latest.
            logger.info("the broker did not confirm an unsubscribe: %s", error)

    def _remove_subscription(self, subscription_id: str) -> None:
        self._subscriptions.pop(subscription_id, None)
        self._last_used_at.pop(subscription_id, None)
        self._pinned.discard(subscription_id)
        self._schedule_update(subscription_id)

    async def _evict_if_full(self) -> None:
        """At the limit of subscriptions, remove the ended ones, or else end the one that has been idle longest."""
        if len(self._subscriptions) < self._limits.subscriptions:
            return
        ended = [subscription for subscription in self.subscriptions if subscription.end_reason is not None]
        for subscription in ended:
            self._remove_subscription(subscription.id)
        cutoff = time.monotonic() - self._limits.abandoned_s
        idle = [subscription for subscription in self.subscriptions if self._is_idle(subscription.id, cutoff)]
        if not ended and idle:
            oldest = min(idle, key=lambda subscription: self._last_used_at[subscription.id])
            await self._end_subscription(
                oldest, "the subscription was not being read, and a new one needed its place"
            )

    def _is_idle(self, subscription_id: str, cutoff: float) -> bool:
        return (
            self._last_used_at[subscription_id] < cutoff
            and subscription_id not in self._listener_counts
            and subscription_id not in self._pinned
        )

    async def _end_subscription(self, subscription: McpSubscription, reason: str) -> None:
        self._remove_subscription(subscription.id)
        subscription.end(reason)
        await self._unsubscribe_at_broker(subscription)

    def _schedule_update(self, subscription_id: str) -> None:
        if subscription_id not in self._pending_updates:
            self._pending_updates.add(subscription_id)
            task = asyncio.create_task(self._publish_update(subscription_id))
            self._update_tasks.add(task)
            task.add_done_callback(self._update_tasks.discard)

    async def _publish_update(self, subscription_id: str) -> None:
        # One update covers all changes during this delay, because a listener then reads everything that is new.
        await asyncio.sleep(self._limits.notify_s)
        self._pending_updates.discard(subscription_id)
        subscription = self._subscriptions.get(subscription_id)
        if subscription is not None and subscription.exceeds_row_limit and subscription.end_reason is None:
            subscription.end(_describe_row_limit(self._limits))
            await self._unsubscribe_at_broker(subscription)
        await self._publish(
            f"{RESOURCE_URI_PREFIX}{subscription_id}", subscription_id not in self._subscriptions
        )


class McpCallerRegistry:
    """The MCP server's callers, by token. Over stdio there is one caller, which uses the command's own credentials."""

    def __init__(
        self,
        settings: ClientSettings,
        authorization: Authorization | None,
        limits: McpLimits,
        publish: PublishUpdate,
    ) -> None:
        self._settings = settings
        self._authorization = authorization
        self._limits = limits
        self._publish = publish
        self._callers: dict[bytes, McpCaller] = {}
        self._closing_tasks: set[asyncio.Task[None]] = set()

    def get_or_create(self, token: str | None) -> McpCaller:
        """Return the caller that has a token. Raise `ToolRefused` if there are too many callers."""
        key = b"" if token is None else hashlib.sha256(token.encode()).digest()
        if key not in self._callers:
            self._evict_if_full()
            source = self._authorization if token is None else lambda: token
            self._callers[key] = McpCaller(self._settings, source, self._limits, self._publish)
        caller = self._callers[key]
        caller.used_at = time.monotonic()
        return caller

    def _evict_if_full(self) -> None:
        """At the limit of callers, evict the least recently used one that has no subscriptions and no active calls.

        Callers with invalid tokens are of this kind.
        """
        if len(self._callers) < self._limits.callers:
            return
        idle = [
            key
            for key, caller in self._callers.items()
            if not caller.subscriptions and not caller.active_calls
        ]
        if not idle:
            raise ToolRefused("too many callers at a time; try again later")
        evicted = self._callers.pop(min(idle, key=lambda key: self._callers[key].used_at))
        task = asyncio.create_task(evicted.close())
        self._closing_tasks.add(task)
        task.add_done_callback(self._closing_tasks.discard)

    async def evict_idle_forever(self) -> None:
        """Periodically end idle subscriptions, and remove the idle callers that have none."""
        while True:
            await asyncio.sleep(min(self._limits.idle_s / 4, 60.0))
            cutoff = time.monotonic() - self._limits.idle_s
            for key, caller in tuple(self._callers.items()):
                try:
                    await caller.end_idle_subscriptions(cutoff)
                    if not caller.subscriptions and not caller.active_calls and caller.used_at < cutoff:
                        del self._callers[key]
                        await caller.close()
                except Exception:
                    logger.exception("cannot clean up an idle caller")  # continue with the other callers

    async def close(self) -> None:
        """Close and remove all callers."""
        callers, self._callers = tuple(self._callers.values()), {}
        for caller in callers:
            await caller.close()


def _describe_row_limit(limits: McpLimits) -> str:
    return (
        f"the results have more than the {limits.subscription_rows} rows that a subscription may have: "
        "filter or aggregate them"
    )
