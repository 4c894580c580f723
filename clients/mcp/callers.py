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
from triplewire.clients.application import Addressed
from triplewire.clients.protocol.authorization import Authorization
from triplewire.clients.settings import ClientSettings

from .errors import ToolRefused
from .followed import SCHEME, Followed
from .limits import Limits
from .link import Link

PublishUpdate = Callable[[str, bool], Awaitable[None]]

logger = logging.getLogger("triplewire.clients.mcp")


class Caller:
    """One caller's connections to the broker and its subscriptions.

    `publish` notifies the listeners of a resource. Its arguments are the URI and whether the resource is gone.
    """

    def __init__(
        self,
        settings: ClientSettings,
        authorization: Authorization | None,
        limits: Limits,
        publish: PublishUpdate,
    ) -> None:
        self.link = Link(settings, authorization, limits)
        self.used_at = time.monotonic()
        self.calls = 0
        self._limits = limits
        self._publish = publish
        self._subscriptions: dict[str, Followed] = {}
        self._last_used_at: dict[str, float] = {}
        self._listener_counts: dict[str, int] = {}
        self._kept: set[str] = set()  # subscriptions that never count as idle
        self._pending_updates: set[str] = set()  # subscriptions whose listeners will be notified soon
        self._tasks: set[asyncio.Task[None]] = set()

    @property
    def followed(self) -> tuple[Followed, ...]:
        """The caller's subscriptions, in the order of their creation."""
        return tuple(self._subscriptions.values())

    async def subscribe(self, request: Addressed[Query]) -> Followed:
        """Subscribe to a query. Raises `ClientError`, or `ToolRefused` if a limit is exceeded."""
        await self._evict_if_full()
        if len(self._subscriptions) >= self._limits.subscriptions:
            raise ToolRefused(
                f"there are {self._limits.subscriptions} subscriptions already: unsubscribe from one first"
            )
        subscription_id = secrets.token_urlsafe(16)
        sparql = request.operation.sparql
        subscription = Followed(
            subscription_id, sparql, request.url, self._limits, lambda: self._schedule_update(subscription_id)
        )
        self._subscriptions[subscription_id] = (
            subscription  # counts against the limit while the request is pending
        )
        self._last_used_at[subscription_id] = time.monotonic()
        # Use a separate task, so that a caller that disconnects meanwhile does not leave a half-made subscription.
        subscribe_task = asyncio.create_task(self._follow(request, subscription))
        subscribe_task.add_done_callback(lambda task: task.cancelled() or task.exception())
        await asyncio.shield(subscribe_task)
        if subscription.over:
            await self.unsubscribe(subscription_id)
            raise ToolRefused(_describe_row_limit(self._limits))
        return subscription

    def find(self, subscription_id: str) -> Followed:
        """Return a subscription by its ID or resource URI, and mark it as used. Raise `ToolRefused` if it is unknown."""
        subscription_id = subscription_id.removeprefix(SCHEME)
        if subscription_id not in self._subscriptions:
            raise ToolRefused(
                f"there is no subscription {subscription_id[:100]!r} of this caller; create one with the tool `subscribe`"
            )
        self._last_used_at[subscription_id] = time.monotonic()
        return self._subscriptions[subscription_id]

    def listens(self, subscription_id: str, difference: int) -> None:
        """Add to or subtract from a subscription's number of listeners. With listeners, it is never idle."""
        self._listener_counts[subscription_id] = self._listener_counts.get(subscription_id, 0) + difference
        if not self._listener_counts[subscription_id]:
            del self._listener_counts[subscription_id]
        if subscription_id in self._last_used_at:
            self._last_used_at[subscription_id] = time.monotonic()

    def keep(self, subscription_id: str) -> None:
        """Exempt a subscription from ending when it is idle."""
        self._kept.add(subscription_id)

    async def unsubscribe(self, subscription_id: str) -> None:
        """End a subscription. Raise `ToolRefused` if it is unknown."""
        subscription = self.find(subscription_id)
        self._remove_subscription(subscription.name)
        await self._unsubscribe_at_broker(subscription)

    async def end_idle(self, cutoff: float) -> None:
        """End the subscriptions that have no listeners and have not been read since `cutoff`."""
        for subscription in self.followed:
            if self._is_idle(subscription.name, cutoff):
                await self._end(
                    subscription, "the subscription was not read for a long time; subscribe again"
                )

    async def close(self) -> None:
        """End all subscriptions, and close the connections."""
        for task in tuple(self._tasks):
            task.cancel()
        await self.link.close()

    async def _follow(self, request: Addressed[Query], subscription: Followed) -> None:
        try:
            subscription.live = await self.link.follow(request, subscription)
        except BaseException:
            self._remove_subscription(subscription.name)
            raise

    async def _unsubscribe_at_broker(self, subscription: Followed) -> None:
        if subscription.live is None:
            return
        try:
            await self.link.leave(subscription.url, subscription.live)
        except ClientError as error:
            # The subscription ends with its connection at the latest.
            logger.info("the broker did not confirm an unsubscribe: %s", error)

    def _remove_subscription(self, subscription_id: str) -> None:
        self._subscriptions.pop(subscription_id, None)
        self._last_used_at.pop(subscription_id, None)
        self._kept.discard(subscription_id)
        self._schedule_update(subscription_id)

    async def _evict_if_full(self) -> None:
        """At the limit of subscriptions, remove the ended ones, or else end the one that has been idle longest."""
        if len(self._subscriptions) < self._limits.subscriptions:
            return
        ended = [subscription for subscription in self.followed if subscription.ended is not None]
        for subscription in ended:
            self._remove_subscription(subscription.name)
        cutoff = time.monotonic() - self._limits.abandoned_s
        idle = [subscription for subscription in self.followed if self._is_idle(subscription.name, cutoff)]
        if not ended and idle:
            oldest = min(idle, key=lambda subscription: self._last_used_at[subscription.name])
            await self._end(oldest, "the subscription was not being read, and a new one needed its place")

    def _is_idle(self, subscription_id: str, cutoff: float) -> bool:
        return (
            self._last_used_at[subscription_id] < cutoff
            and subscription_id not in self._listener_counts
            and subscription_id not in self._kept
        )

    async def _end(self, subscription: Followed, reason: str) -> None:
        self._remove_subscription(subscription.name)
        subscription.end(reason)
        await self._unsubscribe_at_broker(subscription)

    def _schedule_update(self, subscription_id: str) -> None:
        if subscription_id not in self._pending_updates:
            self._pending_updates.add(subscription_id)
            task = asyncio.create_task(self._tell(subscription_id))
            self._tasks.add(task)
            task.add_done_callback(self._tasks.discard)

    async def _tell(self, subscription_id: str) -> None:
        # One update covers all changes during this delay, because a listener then reads everything that is new.
        await asyncio.sleep(self._limits.notify_s)
        self._pending_updates.discard(subscription_id)
        subscription = self._subscriptions.get(subscription_id)
        if subscription is not None and subscription.over and subscription.ended is None:
            subscription.end(_describe_row_limit(self._limits))
            await self._unsubscribe_at_broker(subscription)
        await self._publish(f"{SCHEME}{subscription_id}", subscription_id not in self._subscriptions)


class Callers:
    """The MCP server's callers, by token. Over stdio there is one caller, which uses the command's own credentials."""

    def __init__(
        self,
        settings: ClientSettings,
        authorization: Authorization | None,
        limits: Limits,
        publish: PublishUpdate,
    ) -> None:
        self._settings = settings
        self._authorization = authorization
        self._limits = limits
        self._publish = publish
        self._callers: dict[bytes, Caller] = {}
        self._closing_tasks: set[asyncio.Task[None]] = set()

    def of(self, token: str | None) -> Caller:
        """Return the caller that has a token. Raise `ToolRefused` if there are too many callers."""
        key = b"" if token is None else hashlib.sha256(token.encode()).digest()
        if key not in self._callers:
            self._evict_if_full()
            source = self._authorization if token is None else lambda: token
            self._callers[key] = Caller(self._settings, source, self._limits, self._publish)
        caller = self._callers[key]
        caller.used_at = time.monotonic()
        return caller

    def _evict_if_full(self) -> None:
        """At the limit of callers, evict the least recently used one that has no subscriptions and no active calls.

        Callers with invalid tokens are of this kind.
        """
        if len(self._callers) < self._limits.callers:
            return
        idle = [key for key, caller in self._callers.items() if not caller.followed and not caller.calls]
        if not idle:
            raise ToolRefused("too many callers at a time; try again later")
        evicted = self._callers.pop(min(idle, key=lambda key: self._callers[key].used_at))
        task = asyncio.create_task(evicted.close())
        self._closing_tasks.add(task)
        task.add_done_callback(self._closing_tasks.discard)

    async def tidy(self) -> None:
        """Periodically end idle subscriptions, and remove the idle callers that have none."""
        while True:
            await asyncio.sleep(min(self._limits.idle_s / 4, 60.0))
            cutoff = time.monotonic() - self._limits.idle_s
            for key, caller in tuple(self._callers.items()):
                try:
                    await caller.end_idle(cutoff)
                    if not caller.followed and not caller.calls and caller.used_at < cutoff:
                        del self._callers[key]
                        await caller.close()
                except Exception:
                    logger.exception("cannot clean up an idle caller")  # continue with the other callers

    async def close(self) -> None:
        """Close and remove all callers."""
        callers, self._callers = tuple(self._callers.values()), {}
        for caller in callers:
            await caller.close()


def _describe_row_limit(limits: Limits) -> str:
    return (
        f"the results have more than the {limits.subscription_rows} rows that a subscription may have: "
        "filter or aggregate them"
    )
