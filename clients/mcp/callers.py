"""The callers of the MCP server.

Each token is a caller, with connections and subscriptions that no other caller sees.
"""

from __future__ import annotations

import asyncio
import hashlib
import logging
import secrets
import time
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager

from triplewire.broker.errors import ClientError
from triplewire.broker.model import Query
from triplewire.clients.application import OperationWithEndpoint
from triplewire.clients.protocol.authorization import Authorization
from triplewire.clients.settings import ClientSettings

from .broker_client import McpBrokerClient
from .errors import ToolRefused
from .limits import McpLimits
from .subscription import RESOURCE_URI_PREFIX, McpSubscription

ResourceUpdateCallback = Callable[[str, bool], Awaitable[None]]

logger = logging.getLogger("triplewire.clients.mcp")

ROW_CHECK_DELAY_S = 1.0


class McpCaller:
    """One client of the MCP server, identified by its bearer token, with its broker connections and subscriptions.

    `notify_listeners` notifies the listeners of a resource. Its arguments are the URI and whether the resource is gone.
    """

    def __init__(
        self,
        settings: ClientSettings,
        authorization: Authorization | None,
        limits: McpLimits,
        notify_listeners: ResourceUpdateCallback,
    ) -> None:
        self.broker_client = McpBrokerClient(settings, authorization, limits)
        self.last_used_at = time.monotonic()
        self.active_tool_call_count = 0
        self._limits = limits
        self._notify_listeners = notify_listeners
        self._subscriptions_by_id: dict[str, McpSubscription] = {}
        self._last_used_at_by_subscription: dict[str, float] = {}
        self._listener_count_by_subscription: dict[str, int] = {}
        self._never_expiring_subscription_ids: set[str] = set()  # subscriptions that never count as idle
        # Subscriptions whose listeners will be notified soon.
        self._subscription_ids_to_notify: set[str] = set()
        self._resource_notification_tasks: set[asyncio.Task[None]] = set()

    @property
    def subscriptions(self) -> tuple[McpSubscription, ...]:
        """The caller's subscriptions, in the order of their creation."""
        return tuple(self._subscriptions_by_id.values())

    async def subscribe(
        self, request: OperationWithEndpoint[Query], plain_query: OperationWithEndpoint[Query] | None = None
    ) -> McpSubscription:
        """Subscribe to a query at the broker, and return the subscription once it has its initial results.

        `plain_query` is the same query for the query endpoint. If the initial results are late, its first rows can show
        that there are too many, long before the broker has computed them all.

        Raises `ClientError`, or `ToolRefused` if there are too many subscriptions or result rows.
        """
        await self._evict_subscription_if_at_limit()
        if len(self._subscriptions_by_id) >= self._limits.subscriptions:
            raise ToolRefused(
                f"the limit of {self._limits.subscriptions} subscriptions is reached: unsubscribe from one first"
            )
        subscription_id = secrets.token_urlsafe(16)
        sparql = request.operation.sparql
        subscription = McpSubscription(
            subscription_id,
            sparql,
            request.url,
            self._limits,
            lambda: self._schedule_resource_notification(subscription_id),
        )
        # The entry counts against the limit while the request is pending.
        self._subscriptions_by_id[subscription_id] = subscription
        self._last_used_at_by_subscription[subscription_id] = time.monotonic()
        # Use a separate task, so that a caller that disconnects meanwhile does not leave a half-made subscription.
        subscribe_task = asyncio.create_task(self._subscribe_at_broker(request, subscription))
        subscribe_task.add_done_callback(lambda task: task.cancelled() or task.exception())
        if plain_query is not None and await self._finds_too_many_rows_before(subscribe_task, plain_query):
            subscribe_task.cancel()  # which makes the broker abandon the request
            raise ToolRefused(_describe_row_limit_error(self._limits))
        await asyncio.shield(subscribe_task)
        if subscription.exceeds_row_limit:
            await self.unsubscribe(subscription_id)
            raise ToolRefused(_describe_row_limit_error(self._limits))
        return subscription

    async def _finds_too_many_rows_before(
        self, subscribe_task: asyncio.Task[None], query: OperationWithEndpoint[Query]
    ) -> bool:
        async def has_too_many_rows() -> bool:
            await asyncio.sleep(ROW_CHECK_DELAY_S)
            try:
                return await self.broker_client.has_more_rows(query, self._limits.subscription_rows)
            except ClientError:  # the subscription has its own outcome, and may need other rights
                return False

        check_task = asyncio.create_task(has_too_many_rows())
        try:
            await asyncio.wait((subscribe_task, check_task), return_when=asyncio.FIRST_COMPLETED)
            return not subscribe_task.done() and check_task.result()
        finally:
            check_task.cancel()

    def get_subscription(self, subscription_id: str) -> McpSubscription:
        """Return a subscription by its ID or resource URI, and mark it as used.

        Raise `ToolRefused` if it is unknown.
        """
        subscription_id = subscription_id.removeprefix(RESOURCE_URI_PREFIX)
        if subscription_id not in self._subscriptions_by_id:
            raise ToolRefused(
                f"there is no subscription {subscription_id[:100]!r} of this caller; "
                "create one with the tool `subscribe`"
            )
        self._last_used_at_by_subscription[subscription_id] = time.monotonic()
        return self._subscriptions_by_id[subscription_id]

    def adjust_resource_listener_count(self, subscription_id: str, difference: int) -> None:
        """Add `difference` to the number of clients waiting for a subscription, which keep it from expiring."""
        self._listener_count_by_subscription[subscription_id] = (
            self._listener_count_by_subscription.get(subscription_id, 0) + difference
        )
        if not self._listener_count_by_subscription[subscription_id]:
            del self._listener_count_by_subscription[subscription_id]
        if subscription_id in self._last_used_at_by_subscription:
            self._last_used_at_by_subscription[subscription_id] = time.monotonic()

    @contextmanager
    def count_as_listener(self, subscription_id: str) -> Iterator[None]:
        """Count one more client as waiting for a subscription while the block runs."""
        self.adjust_resource_listener_count(subscription_id, 1)
        try:
            yield
        finally:
            self.adjust_resource_listener_count(subscription_id, -1)

    def exempt_from_idle_expiry(self, subscription_id: str) -> None:
        """Exempt a subscription from ending when it is idle."""
        self._never_expiring_subscription_ids.add(subscription_id)

    async def unsubscribe(self, subscription_id: str) -> None:
        """End a subscription. Raise `ToolRefused` if it is unknown."""
        subscription = self.get_subscription(subscription_id)
        self._remove_subscription(subscription.id)
        await self._unsubscribe_at_broker(subscription)

    async def end_idle_subscriptions(self, cutoff: float) -> None:
        """End the subscriptions that have no listeners and have not been read since `cutoff`."""
        for subscription in self.subscriptions:
            if self._is_subscription_idle(subscription.id, cutoff):
                await self._end_subscription(
                    subscription, "the subscription was not read for a long time; subscribe again"
                )

    async def close(self) -> None:
        """End all subscriptions, and close the connections."""
        for task in tuple(self._resource_notification_tasks):
            task.cancel()
        await self.broker_client.close()

    async def _subscribe_at_broker(self, request: OperationWithEndpoint[Query], subscription: McpSubscription) -> None:
        try:
            subscription.broker_subscription = await self.broker_client.subscribe(request, subscription)
        except BaseException:
            self._remove_subscription(subscription.id)
            raise

    async def _unsubscribe_at_broker(self, subscription: McpSubscription) -> None:
        if subscription.broker_subscription is None:
            return
        try:
            await self.broker_client.unsubscribe(subscription.broker_websocket_url, subscription.broker_subscription)
        except ClientError as error:
            # The subscription ends with its connection at the latest.
            logger.info("the broker did not confirm an unsubscribe: %s", error)

    def _remove_subscription(self, subscription_id: str) -> None:
        self._subscriptions_by_id.pop(subscription_id, None)
        self._last_used_at_by_subscription.pop(subscription_id, None)
        self._never_expiring_subscription_ids.discard(subscription_id)
        self._schedule_resource_notification(subscription_id)

    async def _evict_subscription_if_at_limit(self) -> None:
        """Make room for a new subscription if there are too many: remove the ended ones, or else the longest idle."""
        if len(self._subscriptions_by_id) < self._limits.subscriptions:
            return
        ended = [subscription for subscription in self.subscriptions if subscription.end_reason is not None]
        for subscription in ended:
            self._remove_subscription(subscription.id)
        cutoff = time.monotonic() - self._limits.abandoned_s
        idle = [
            subscription for subscription in self.subscriptions if self._is_subscription_idle(subscription.id, cutoff)
        ]
        if not ended and idle:
            oldest = min(idle, key=lambda subscription: self._last_used_at_by_subscription[subscription.id])
            await self._end_subscription(oldest, "the subscription was not being read, and a new one needed its place")

    def _is_subscription_idle(self, subscription_id: str, cutoff: float) -> bool:
        return (
            self._last_used_at_by_subscription[subscription_id] < cutoff
            and subscription_id not in self._listener_count_by_subscription
            and subscription_id not in self._never_expiring_subscription_ids
        )

    async def _end_subscription(self, subscription: McpSubscription, reason: str) -> None:
        self._remove_subscription(subscription.id)
        subscription.end(reason)
        await self._unsubscribe_at_broker(subscription)

    def _schedule_resource_notification(self, subscription_id: str) -> None:
        if subscription_id not in self._subscription_ids_to_notify:
            self._subscription_ids_to_notify.add(subscription_id)
            task = asyncio.create_task(self._send_resource_notification(subscription_id))
            self._resource_notification_tasks.add(task)
            task.add_done_callback(self._resource_notification_tasks.discard)

    async def _send_resource_notification(self, subscription_id: str) -> None:
        # One update covers all changes during this delay, because a listener then reads everything that is new.
        await asyncio.sleep(self._limits.notify_s)
        self._subscription_ids_to_notify.discard(subscription_id)
        subscription = self._subscriptions_by_id.get(subscription_id)
        if subscription is not None and subscription.exceeds_row_limit and subscription.end_reason is None:
            subscription.end(_describe_row_limit_error(self._limits))
            await self._unsubscribe_at_broker(subscription)
        await self._notify_listeners(
            f"{RESOURCE_URI_PREFIX}{subscription_id}", subscription_id not in self._subscriptions_by_id
        )


class McpCallerRegistry:
    """The clients of the MCP server, one `McpCaller` for each bearer token.

    Over stdio there is one caller, which uses the command's own credentials.
    """

    def __init__(
        self,
        settings: ClientSettings,
        default_authorization: Authorization | None,
        limits: McpLimits,
        notify_listeners: ResourceUpdateCallback,
    ) -> None:
        self._settings = settings
        self._default_authorization = default_authorization
        self._limits = limits
        self._notify_listeners = notify_listeners
        self._callers_by_token_hash: dict[bytes, McpCaller] = {}
        self._caller_closing_tasks: set[asyncio.Task[None]] = set()

    def get_or_create(self, token: str | None) -> McpCaller:
        """Return the `McpCaller` for a bearer token, creating it if needed.

        Raise `ToolRefused` if there are too many.
        """
        key = b"" if token is None else hashlib.sha256(token.encode()).digest()
        if key not in self._callers_by_token_hash:
            self._evict_caller_if_at_limit()
            source = self._default_authorization if token is None else lambda: token
            self._callers_by_token_hash[key] = McpCaller(self._settings, source, self._limits, self._notify_listeners)
        caller = self._callers_by_token_hash[key]
        caller.last_used_at = time.monotonic()
        return caller

    def _evict_caller_if_at_limit(self) -> None:
        """Make room for a new MCP client if the maximum is reached, by closing the least recently used idle one.

        A caller is idle if it has no subscriptions and no active tool calls.

        Callers with invalid tokens are of this kind.
        """
        if len(self._callers_by_token_hash) < self._limits.callers:
            return
        idle = [
            key
            for key, caller in self._callers_by_token_hash.items()
            if not caller.subscriptions and not caller.active_tool_call_count
        ]
        if not idle:
            raise ToolRefused("too many callers at a time; try again later")
        evicted = self._callers_by_token_hash.pop(
            min(idle, key=lambda key: self._callers_by_token_hash[key].last_used_at)
        )
        task = asyncio.create_task(evicted.close())
        self._caller_closing_tasks.add(task)
        task.add_done_callback(self._caller_closing_tasks.discard)

    async def evict_idle_callers_periodically(self) -> None:
        """Periodically end the subscriptions unused for `idle_s`, and close idle MCP clients that have none left."""
        while True:
            await asyncio.sleep(min(self._limits.idle_s / 4, 60.0))
            cutoff = time.monotonic() - self._limits.idle_s
            for key, caller in tuple(self._callers_by_token_hash.items()):
                try:
                    await caller.end_idle_subscriptions(cutoff)
                    if not caller.subscriptions and not caller.active_tool_call_count and caller.last_used_at < cutoff:
                        del self._callers_by_token_hash[key]
                        await caller.close()
                except Exception:
                    logger.exception("cannot clean up an idle caller")  # continue with the other callers

    async def close(self) -> None:
        """Close the broker connections of every MCP client, and empty the registry."""
        callers = tuple(self._callers_by_token_hash.values())
        self._callers_by_token_hash = {}
        for caller in callers:
            await caller.close()


def _describe_row_limit_error(limits: McpLimits) -> str:
    return (
        f"the results have more than the {limits.subscription_rows} rows that a subscription may have: "
        "filter or aggregate them"
    )
