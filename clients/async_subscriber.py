"""`AsyncSubscriber`: many subscriptions on one WebSocket, for asyncio."""

from __future__ import annotations

import asyncio
import inspect
import logging
from collections.abc import AsyncGenerator, Callable
from contextlib import suppress
from functools import partial
from random import Random
from typing import Any, Self, Unpack

from triplewire.broker.errors import ClientError, ConnectionLost
from triplewire.broker.model import Query
from triplewire.clients.protocol.addresses import BrokerFailover, to_websocket_url
from triplewire.clients.protocol.authorization import Authorization
from triplewire.clients.protocol.closing import AsyncClosing
from triplewire.clients.protocol.interruptible_sleep import InterruptibleSleep
from triplewire.clients.protocol.loop_thread import SHARED_EVENT_LOOP_THREAD
from triplewire.clients.protocol.session import SubscriberSession
from triplewire.clients.protocol.session_runner import Callback, SubscriberSessionRunner
from triplewire.clients.protocol.websocket import ClientWebSocket, MessageSocket

from .callbacks import CallbackOptions, Callbacks
from .live_query import LiveQuery, LiveState, SubscriptionState, SubscriptionStatus
from .settings import ClientSettings, create_reconnect_backoff
from .sparql import as_query

logger = logging.getLogger("triplewire.clients")

_MAX_SYNC_WAIT_S = 5.0
_LATE_SYNC_S = 2.0
_MIN_SHORTENED_DELAY_S = 1.0  # a stream of updates must not cause a stream of attempts to connect


class AsyncSubscriber(AsyncClosing):
    """The asyncio version of `Subscriber`.

    A callback may be a coroutine function. One task reads the WebSocket, and awaits each callback before the next.

    Args:
        patient: Wait for the first connection and for initial results without a time limit. The other arguments are
            those of `Subscriber`.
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
        patient: bool = False,
    ) -> None:
        self._failover = BrokerFailover(",".join(map(to_websocket_url, BrokerFailover(url).urls)))
        self._settings = settings or ClientSettings()
        self._protocol_session = SubscriberSession(
            should_reconnect=self._settings.reconnect, authorization=authorization, is_patient=patient
        )
        self._reconnect_delay = InterruptibleSleep()
        self._session_runner = SubscriberSessionRunner(
            self._protocol_session,
            create_reconnect_backoff(self._settings, rng),
            open_socket=self._open_websocket,
            run_callback=self._call_callback_uninterrupted,
            on_disconnect=on_disconnect,
            on_reconnect=on_reconnect,
            sleep=partial(self._reconnect_delay.sleep, min_s=_MIN_SHORTENED_DELAY_S),
        )
        self._progress_event = asyncio.Event()
        self._session_runner.on_progress = self._progress_event.set
        self._open_lock = asyncio.Lock()
        self._wait_forever = patient
        self._websocket_reader_task: asyncio.Task[None] | None = None
        self._running_callback_count = 0  # in the reader task, where they can be nested

    @property
    def url(self) -> str:
        """The URL of the broker that the subscriber is connected to, or was last connected to."""
        return self._failover.urls[0]

    async def open(self) -> Self:
        """Connect to the broker, unless the subscriber is already open. See `Subscriber.open`."""
        async with self._open_lock:
            if self._session_runner.is_closed:
                raise ConnectionLost("this subscriber is closed")
            if self._websocket_reader_task is None or self._websocket_reader_task.done():
                if not self._wait_forever:
                    await self._session_runner.connect()
                self._websocket_reader_task = asyncio.create_task(
                    self._run_websocket_reader(), name="triplewire-subscriber"
                )
        return self

    async def subscribe(
        self, query: str | Query, *, alias: str | None = None, **callbacks: Unpack[CallbackOptions]
    ) -> LiveQuery:
        """Subscribe to a query, and wait for the initial results. See `Subscriber.subscribe`."""
        return await self.follow(as_query(query), alias, Callbacks(**callbacks))

    async def follow(self, query: Query, alias: str | None, callbacks: Callbacks) -> LiveQuery:
        """Subscribe to a query like `subscribe`, with the callbacks given as one object."""
        if not self._is_in_callback():
            await self.open()
        live = self._protocol_session.subscribe(query, alias, callbacks)
        live.iter_states = partial(self._iter_states, live, asyncio.get_running_loop())
        live.iter_states_blocking = lambda: SHARED_EVENT_LOOP_THREAD.iterate(live.iter_states())
        waiter = self._create_response_future(live)
        is_confirmed = False
        try:
            await self._send_outgoing_messages()
            is_confirmed = await self._wait_for_response(live, waiter)
        except ClientError:
            # The request was not sent, or the error has ended the subscription.
            self._protocol_session.discard_unsent_subscription(live)
            raise
        finally:
            if not is_confirmed and live.state is not SubscriptionState.ENDED:
                await self.unsubscribe(live, wait=False)
        if not is_confirmed:
            raise ConnectionLost(f"no initial results from {self.url} within {self._settings.timeout_s:g} s")
        return live

    async def unsubscribe(self, live: LiveQuery, *, wait: bool = True) -> None:
        """End a subscription, and wait for the broker's confirmation. See `Subscriber.unsubscribe`."""
        events = self._protocol_session.unsubscribe(live)
        waiter = self._create_response_future(live) if wait and live.state is SubscriptionState.UNSUBSCRIBING else None
        await self._session_runner.deliver_events_to_callbacks(events)
        await self._send_outgoing_messages(fetch_token=wait)
        if not await self._wait_for_response(live, waiter):
            raise ConnectionLost(f"no response from {self.url} within {self._settings.timeout_s:g} s")

    def require_update(self, position: str) -> None:
        """Give no subscription the status `LIVE` until it includes the update whose receipt has this position."""
        self._protocol_session.publisher.require_sync(self._protocol_session.request_sync(position))

    async def wait_for_update(self, position: str, deadline: float | None = None) -> None:
        """Wait until each subscription includes an applied update, or no longer has the status `LIVE`.

        Args:
            position: The position in the update's receipt.
            deadline: The event loop's time at which to stop waiting, if that is within five seconds.
        """
        sync_id = self._protocol_session.request_sync(position)
        try:
            await asyncio.sleep(0)  # the updates of a bundle share one request
            await self.wait_for_sync(deadline)
        finally:
            self._protocol_session.publisher.require_sync(sync_id)

    async def wait_for_sync(self, deadline: float | None = None) -> None:
        """Wait as `wait_for_update` does, for the last update that was given to it or to `require_update`."""
        session = self._protocol_session
        publisher = session.publisher
        sync_id = publisher.last_sync.sync_id
        loop = asyncio.get_running_loop()
        latest = loop.time() + (0 if self._is_in_callback() else _MAX_SYNC_WAIT_S)
        check_timer = loop.call_later(min(self._settings.check_after_s, _LATE_SYNC_S), self.check_connection)
        try:
            with suppress(TimeoutError):
                async with asyncio.timeout_at(latest if deadline is None else min(latest, deadline)):
                    await self._send_outgoing_messages(fetch_token=False)
                    while session.is_connected and publisher.has_steps and publisher.published_sync_id < sync_id:
                        await self._wait_for_progress()
        finally:
            check_timer.cancel()

    def check_connection(self) -> None:
        """Ping the broker now, and reconnect if it stays silent."""
        if isinstance(self._session_runner.socket, ClientWebSocket):
            self._session_runner.socket.check()

    @property
    def _is_connected(self) -> bool:
        return self._protocol_session.is_connected

    def _reconnect_soon(self) -> None:
        """Shorten the delay before the next attempt to connect, because another connection has reached the broker."""
        self._reconnect_delay.interrupt()

    async def close(self) -> None:
        """Close the connection, which ends all subscriptions. A running callback may finish first."""
        self._session_runner.is_closed = True
        async with self._open_lock:
            task = self._websocket_reader_task
            socket = self._session_runner.socket
        if socket is not None:
            await socket.close()
        if task is None or self._is_in_callback():
            return
        if not self._running_callback_count:
            task.cancel()
        await asyncio.wait({task}, timeout=self._settings.timeout_s)

    async def __aenter__(self) -> Self:
        return await self.open()

    async def _iter_states(self, live: LiveQuery, loop: asyncio.AbstractEventLoop) -> AsyncGenerator[LiveState]:
        if asyncio.get_running_loop() is not loop:
            raise TypeError("use `for` with a blocking client, and `async for` with an asyncio client, in its process")
        last_seen = None
        while not self._session_runner.is_closed:
            if live.status is SubscriptionStatus.FAILED and live.error is not None:
                raise live.error
            if live.state in {SubscriptionState.UNSUBSCRIBING, SubscriptionState.ENDED}:
                return
            is_new = live.has_initial_results and last_seen != (live.rows_version, live.status)
            if is_new and self._protocol_session.publisher.includes_required_updates(live):
                last_seen = live.rows_version, live.status
                yield LiveState(live.rows, live.status, live.error)
            else:
                await self._wait_for_progress()

    async def _wait_for_progress(self) -> None:
        self._progress_event.clear()
        await self._progress_event.wait()

    def _is_in_callback(self) -> bool:
        """Return whether the current code runs inside a subscription callback, which holds up the WebSocket reader."""
        return self._websocket_reader_task is not None and asyncio.current_task() is self._websocket_reader_task

    def _create_response_future(self, live: LiveQuery) -> asyncio.Future[None] | None:
        if self._is_in_callback():
            return None  # waiting would deadlock: the response is not read until the callback returns
        if live.waiter is None:
            live.waiter = asyncio.get_running_loop().create_future()
        return live.waiter

    async def _wait_for_response(self, live: LiveQuery, waiter: asyncio.Future[None] | None) -> bool:
        """Wait for the broker's response to a subscribe or unsubscribe. Return False after a timeout."""
        try:
            if waiter is not None:
                # The future is shielded because another task may be waiting for it too.
                # In Python 3.11, `wait_for` would swallow a cancellation that coincides with the response.
                async with asyncio.timeout(None if self._wait_forever else self._settings.timeout_s):
                    await asyncio.shield(waiter)
        except (TimeoutError, asyncio.CancelledError) as error:
            live.waiter = None
            if isinstance(error, asyncio.CancelledError):
                raise
            return False
        return True

    async def _send_outgoing_messages(self, *, fetch_token: bool = True) -> None:
        """Send the queued requests to the broker, after fetching a bearer token if they need one.

        In a callback no token is fetched: the reader task does that after the callback has returned.
        """
        is_readers_turn = self._is_in_callback() or self._session_runner.is_waiting_for_token
        if self._protocol_session.needs_token and fetch_token and not is_readers_turn:
            token = await self._protocol_session.token_source.token_async(self._protocol_session.refused_token)
            await self._session_runner.deliver_events_to_callbacks(self._protocol_session.handle_fetched_token(token))
        try:
            await self._session_runner.send_outgoing_messages()
        except ConnectionLost:
            logger.debug("= connection lost while sending; the requests are repeated after reconnecting")

    async def _run_websocket_reader(self) -> None:
        try:
            await self._session_runner.run()
        except Exception:
            logger.exception("the subscriber's reader task failed")
        finally:
            try:
                await self._session_runner.close_socket()
            finally:
                for event in self._protocol_session.fail_all_subscriptions(ConnectionLost("the subscriber was closed")):
                    event.subscription.settle(event.error)
                self._progress_event.set()

    async def _call_callback_uninterrupted(self, callback: Callback, argument: Any) -> None:
        """Call a user's callback, and keep `close` from cancelling the WebSocket reader task until it returns."""
        is_reader = asyncio.current_task() is self._websocket_reader_task
        self._running_callback_count += is_reader
        try:
            await self._call_callback(callback, argument)
        finally:
            self._running_callback_count -= is_reader

    async def _call_callback(self, callback: Callback, argument: Any) -> None:
        try:
            result = callback(argument)
            if result is not None and inspect.isawaitable(result):
                await result
        except asyncio.CancelledError as error:
            task = asyncio.current_task()
            if task is not None and task.cancelling():
                raise
            # Something that the callback awaited was cancelled, which must not end the reader task.
            raise RuntimeError(f"{callback!r} was cancelled") from error

    async def _open_websocket(self) -> MessageSocket:
        """Connect to the broker that was used last or, if that fails, to one of the others."""
        for url in self._failover:
            try:
                return await ClientWebSocket.open(url, self._settings)
            except ConnectionLost as error:
                last_error = error
        raise last_error
