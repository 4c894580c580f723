"""`Subscriber`: many subscriptions on one WebSocket, for programs without an event loop.

A `Subscriber` runs an `AsyncSubscriber` on the event loop that all blocking clients share. Callbacks may block, so they
must not run on that loop. Instead, each task of the subscriber has a thread that waits for it and runs its callbacks,
through a `_ThreadCallbackQueue`:

- The reader task has a dedicated thread, which runs nearly all callbacks. The task awaits each callback before it reads
  on, which keeps the order and bounds the memory.
- The task of a blocking method has the thread that called the method. This thread runs the few callbacks that the
  method causes directly, such as `on_unsubscribe` while there is no connection.

The loop itself never waits for a thread, so a callback can call the blocking methods of any client.
"""

from __future__ import annotations

import asyncio
import inspect
import os
import threading
from collections.abc import Callable, Coroutine
from contextvars import ContextVar
from queue import SimpleQueue
from random import Random
from typing import Any, Self, TypeVar, Unpack

from triplewire.broker.errors import ConnectionLost
from triplewire.broker.model import Query
from triplewire.clients.protocol.authorization import Authorization
from triplewire.clients.protocol.closing import Closing
from triplewire.clients.protocol.loop_thread import SHARED_EVENT_LOOP_THREAD
from triplewire.clients.protocol.session_runner import Callback

from .async_subscriber import AsyncSubscriber
from .callbacks import CallbackOptions, Callbacks
from .live_query import LiveQuery
from .settings import ClientSettings
from .sparql import as_query

T = TypeVar("T")


class Subscriber(Closing):
    """A blocking client that subscribes to queries over one WebSocket. Threads can share a subscriber.

    The first `subscribe` opens the connection, as do `open` and `with`. A lost connection is opened again.

    One thread calls the callbacks, one at a time and in the order of the notifications. A callback may block, and may
    use this subscriber or any other client. While a callback runs, nothing more is read, so the broker coalesces the
    notifications that follow.

    Args:
        url: The broker's WebSocket URL. For brokers that share a dataset, give all URLs, separated by commas: if one
            broker becomes unavailable, the subscriptions continue at another.
        settings: Timeouts, limits and TLS options.
        authorization: `ClientCredentials`, or a function that returns a bearer token without blocking.
        rng: Source of the jitter in the delays between attempts to reconnect.
        on_disconnect: Called with the error when the connection is lost.
        on_reconnect: Called with `None` when the connection is restored.

    Raises:
        ValueError: `url` is not a WebSocket or HTTP URL.
    """

    def __init__(
        self,
        url: str = "ws://localhost:9000/subscribe",
        *,
        settings: ClientSettings | None = None,
        authorization: Authorization | None = None,
        rng: Random | None = None,
        on_disconnect: Callable[[ConnectionLost], object] = lambda _: None,
        on_reconnect: Callable[[None], object] = lambda _: None,
    ) -> None:
        self._settings = settings or ClientSettings()
        self._async_subscriber = _ThreadedSubscriber(
            url,
            settings=self._settings,
            authorization=authorization,
            rng=rng,
            on_disconnect=on_disconnect,
            on_reconnect=on_reconnect,
        )

    @property
    def url(self) -> str:
        """The URL of the broker that the subscriber is connected to, or was last connected to."""
        return self._async_subscriber.url

    def open(self) -> Self:
        """Connect to the broker, unless the subscriber is already open.

        Raises:
            ConnectionLost: The broker is unreachable. The first connection is not retried, only later ones are.
        """
        self._run_on_shared_event_loop(self._async_subscriber.open())
        return self

    def subscribe(
        self, query: str | Query, *, alias: str | None = None, **callbacks: Unpack[CallbackOptions]
    ) -> LiveQuery:
        """Subscribe to a query, and wait until `on_first_results` has been called.

        Inside a callback, this method returns immediately, and errors are passed to `on_error`.

        Args:
            query: The SPARQL query.
            alias: A name for the subscription, which its notifications carry.
            **callbacks: Functions named like the methods of `Callbacks`, such as `on_added=print`.

        Returns:
            The subscription, to be passed to `unsubscribe`.

        Raises:
            BrokerRefused: The broker refused the subscription.
            ConnectionLost: The broker is unreachable, or sent no initial results in time.
        """
        return self.follow(as_query(query), alias, Callbacks(**callbacks))

    def follow(self, query: Query, alias: str | None, callbacks: Callbacks) -> LiveQuery:
        """Subscribe to a query like `subscribe`, with the callbacks given as one object."""
        return self._run_on_shared_event_loop(self._async_subscriber.follow(query, alias, callbacks))

    def unsubscribe(self, live: LiveQuery, *, wait: bool = True) -> None:
        """End a subscription.

        Args:
            live: The subscription that `subscribe` returned.
            wait: Wait for the broker's confirmation. Inside a callback, this method never waits.

        Raises:
            ConnectionLost: The broker did not confirm in time.
        """
        self._run_on_shared_event_loop(self._async_subscriber.unsubscribe(live, wait=wait))

    def close(self) -> None:
        """Close the connection, which ends all subscriptions. A running callback may finish first."""
        if self._async_subscriber.is_inherited_by_fork:
            return  # the connection belongs to the parent process
        if SHARED_EVENT_LOOP_THREAD.is_current_thread:
            # The garbage collector may run a finalizer on the loop's thread, which cannot wait for the loop.
            SHARED_EVENT_LOOP_THREAD.submit(
                _ThreadCallbackQueue().await_with_this_queue(self._async_subscriber.close())
            )
            return
        self._run_on_shared_event_loop(self._async_subscriber.close())
        thread = self._async_subscriber.callback_thread
        if self._async_subscriber.is_reader_task_done and thread and thread is not threading.current_thread():
            thread.join(self._settings.timeout_s)

    def __enter__(self) -> Self:
        return self.open()

    def _run_on_shared_event_loop(self, coroutine: Coroutine[Any, Any, T]) -> T:
        """Run a coroutine on the background event loop, and return its result.

        Its callbacks run on the calling thread.
        """
        if self._async_subscriber.is_inherited_by_fork:
            coroutine.close()
            raise ConnectionLost("this subscriber was opened before a fork; create a new one in the child process")
        channel = _ThreadCallbackQueue()
        future = SHARED_EVENT_LOOP_THREAD.submit(channel.await_with_this_queue(coroutine))
        future.add_done_callback(lambda _: channel.close())
        channel.run_callbacks_until_closed(cancel_task=future.cancel)
        return future.result()


class _ThreadCallbackQueue:
    """A queue through which an asyncio task passes callbacks to one thread, which runs them."""

    def __init__(self, thread: threading.Thread | None = None) -> None:
        self.callback_thread = thread or threading.current_thread()
        self._pending_callback_calls: SimpleQueue[tuple[Callback, Any, asyncio.Future[Exception | None]] | None] = (
            SimpleQueue()
        )
        self._is_thread_interrupted = False

    async def await_with_this_queue(self, coroutine: Coroutine[Any, Any, T]) -> T:
        """Await a coroutine, and have this queue's thread run the subscription callbacks that it triggers."""
        _current_callback_queue.set(self)
        return await coroutine

    async def run_callback_on_thread(self, callback: Callback, argument: Any) -> None:
        """Have the thread run a callback, wait until the callback has returned, and raise its exception."""
        if self._is_thread_interrupted:
            return
        outcome: asyncio.Future[Exception | None] = asyncio.get_running_loop().create_future()
        self._pending_callback_calls.put((callback, argument, outcome))
        if (error := await outcome) is not None:
            raise error

    def run_callbacks_until_closed(self, cancel_task: Callable[[], object]) -> None:
        """Run the queued callbacks until the queue is closed. On Ctrl+C or `sys.exit`, call `cancel_task`."""
        try:
            while (call := self._pending_callback_calls.get()) is not None:
                _run_callback(*call)
                del call  # do not keep the rows alive until the next notification
        except BaseException:
            self._is_thread_interrupted = True
            cancel_task()
            raise

    def close(self) -> None:
        """Make `run_callbacks_until_closed` return after the callbacks that are already queued."""
        self._pending_callback_calls.put(None)


_current_callback_queue: ContextVar[_ThreadCallbackQueue] = ContextVar("callback_channel")


def _run_callback(callback: Callback, argument: Any, outcome: asyncio.Future[Exception | None]) -> None:
    """Run a callback, and complete `outcome` with its exception or with None."""

    def complete(error: Exception | None) -> None:
        if not outcome.cancelled():
            outcome.set_result(error)

    error: Exception | None = None
    try:
        if inspect.iscoroutine(result := callback(argument)):
            result.close()
            error = TypeError(f"{callback!r} is a coroutine function; use AsyncSubscriber instead of Subscriber")
    except Exception as raised:  # noqa: BLE001 - the task raises it again
        error = raised
    outcome.get_loop().call_soon_threadsafe(complete, error)


class _ThreadedSubscriber(AsyncSubscriber):
    """An `AsyncSubscriber` whose callbacks run on threads instead of the event loop."""

    callback_thread: threading.Thread | None = None
    _owner_pid: int | None = None

    @property
    def is_inherited_by_fork(self) -> bool:
        """Whether the connection was opened by a parent of this process."""
        return self._owner_pid not in {None, os.getpid()}

    @property
    def is_reader_task_done(self) -> bool:
        """Whether the task that reads the WebSocket has ended, so that the callback thread is about to exit."""
        return self._websocket_reader_task is not None and self._websocket_reader_task.done()

    def _is_in_callback(self) -> bool:
        return _current_callback_queue.get().callback_thread is self.callback_thread

    async def _call_callback(self, callback: Callback, argument: Any) -> None:
        await _current_callback_queue.get().run_callback_on_thread(callback, argument)

    async def _run_websocket_reader(self) -> None:
        loop = asyncio.get_running_loop()
        task = asyncio.current_task()
        assert task is not None
        self._owner_pid = os.getpid()
        self.callback_thread = threading.Thread(
            target=lambda: channel.run_callbacks_until_closed(
                cancel_task=lambda: loop.call_soon_threadsafe(task.cancel)
            ),
            name="triplewire-subscriber",
            daemon=True,
        )
        channel = _ThreadCallbackQueue(self.callback_thread)
        self.callback_thread.start()
        try:
            await channel.await_with_this_queue(super()._run_websocket_reader())
        finally:
            channel.close()
