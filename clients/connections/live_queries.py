"""The subscriptions behind `live`: equal queries share one, and all include the connection's own updates."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Generator
from contextlib import AbstractAsyncContextManager, asynccontextmanager, suppress
from dataclasses import dataclass, field

from triplewire.broker.errors import ConnectionLost
from triplewire.broker.model import Query
from triplewire.clients.async_subscriber import AsyncSubscriber
from triplewire.clients.callbacks import Callbacks
from triplewire.clients.live_query import LiveQuery, LiveState, SubscriptionState
from triplewire.clients.protocol.loop_thread import SHARED_EVENT_LOOP_THREAD


class AsyncLiveBlock:
    """The result of `AsyncConnection.live`. It is subscribed during an `async with` block or an `async for` loop."""

    def __init__(self, create_context: Callable[[], AbstractAsyncContextManager[LiveQuery]]) -> None:
        self._create_context = create_context
        self._open_contexts: list[AbstractAsyncContextManager[LiveQuery]] = []

    async def __aenter__(self) -> LiveQuery:
        context = self._create_context()
        subscription = await context.__aenter__()
        self._open_contexts.append(context)
        return subscription

    async def __aexit__(self, *_: object) -> None:
        await self._open_contexts.pop().__aexit__(None, None, None)

    async def __aiter__(self) -> AsyncGenerator[LiveState]:
        async with self._create_context() as subscription:
            async for state in subscription:
                yield state


class LiveBlock:
    """The result of `Connection.live`. It is subscribed during a `with` block or a `for` loop."""

    def __init__(self, block: AsyncLiveBlock, check_process: Callable[[], None]) -> None:
        self._block = block
        self._check_process = check_process

    def __enter__(self) -> LiveQuery:
        return SHARED_EVENT_LOOP_THREAD.run(self._block.__aenter__())

    def __exit__(self, *_: object) -> None:
        SHARED_EVENT_LOOP_THREAD.run(self._block.__aexit__())

    def __iter__(self) -> Generator[LiveState]:
        return SHARED_EVENT_LOOP_THREAD.iterate(aiter(self._block), self._check_process)


@dataclass(slots=True)
class _SharedSubscription:
    subscription: LiveQuery | None = None
    user_count: int = 0
    subscribe_lock: asyncio.Lock = field(default_factory=asyncio.Lock)


class LiveQueries:
    """The open `live` blocks of one connection. `is_inherited` returns whether this process is a forked child."""

    def __init__(self, is_inherited: Callable[[], bool]) -> None:
        self._is_inherited = is_inherited
        self._shared_by_subscriber: dict[AsyncSubscriber, dict[Query, _SharedSubscription]] = {}
        self._last_position: str | None = None

    @asynccontextmanager
    async def use(self, subscriber: AsyncSubscriber, query: Query) -> AsyncIterator[LiveQuery]:
        """Yield a subscription that has its initial results. The last user's exit ends it."""
        is_first = subscriber not in self._shared_by_subscriber
        # This precedes the reading of the position, because `record_update` does the opposite on another thread.
        shared_by_query = self._shared_by_subscriber.setdefault(subscriber, {})
        if is_first and self._last_position is not None:  # the subscriber may have reached another broker
            subscriber.require_update(self._last_position)
        shared = shared_by_query.setdefault(query, _SharedSubscription())
        shared.user_count += 1
        try:
            async with shared.subscribe_lock:
                if shared.subscription is None or shared.subscription.state is SubscriptionState.ENDED:
                    shared.subscription = await subscriber.follow(query, None, Callbacks())
                    await subscriber.wait_for_sync()
            yield shared.subscription
        finally:
            shared.user_count -= 1
            if not shared.user_count:
                del shared_by_query[query]
                if not shared_by_query:
                    del self._shared_by_subscriber[subscriber]
                if shared.subscription is not None and not self._is_inherited():
                    with suppress(ConnectionLost):
                        await subscriber.unsubscribe(shared.subscription, wait=False)

    def record_update(self, position: str) -> bool:
        """Note an applied update on any thread, and return whether there are queries for `wait_for_update`."""
        self._last_position = position
        return bool(self._shared_by_subscriber)

    async def wait_for_update(self, position: str, deadline: float | None) -> None:
        """Wait until each query includes an applied update, or no longer has the status `LIVE`.

        Args:
            position: The position in the update's receipt.
            deadline: The event loop's time at which to stop waiting, if any.
        """
        self.record_update(position)
        for subscriber in list(self._shared_by_subscriber):
            await subscriber.wait_for_update(position, deadline)
