"""Runs a subscriber's session over one WebSocket after another.

`SubscriberSession` decides what to send and what a message means, but does no I/O and has no clock.
`SubscriberSessionRunner` supplies both. Its `run` method is the only reader of the WebSocket, and repeats these steps:

1. Fetch a token if the session needs one, and send the session's outgoing messages.
2. Wait for the next message or for the earliest timer, whichever comes first.
3. Pass the message to the session, and await the callbacks of the resulting events, one at a time.

Nothing is read while a callback runs, so a slow callback makes the broker coalesce notifications, and no backlog grows
in this process. If the connection is lost, the runner reconnects with back-off, and the session resubscribes.

The socket, the clock and the way to call a callback are passed in, so that tests need no event loop.
"""

from __future__ import annotations

import asyncio
import logging
import math
import re
import time
from collections.abc import Awaitable, Callable, Iterable
from enum import IntEnum, auto
from typing import Any, TypeAlias

from triplewire.broker.errors import ClientError, ConnectionLost, format_reason
from triplewire.broker.runtime.backoff import Backoff
from triplewire.clients.callbacks import Callbacks, SubscriptionEnded, SubscriptionEvent, SubscriptionFailed
from triplewire.clients.live_query import SubscriptionState

from .failures import classify_failure
from .session import SubscriberSession
from .websocket import LoginRefused, MessageSocket

logger = logging.getLogger("triplewire.clients")

Callback: TypeAlias = Callable[[Any], object]

# A broker that supports token renewal responds immediately.
_TOKEN_RENEWAL_TIMEOUT_S = 10.0
# A token function may return a refused token while another thread gets the next one.
_MAX_TOKEN_REFRESH_S = 10.0
_TOKEN_POLL_INTERVAL_S = 0.25
# After reconnecting, restored subscriptions wait this long for the others, so that all change in one step.
_MAX_HOLD_S = 2.0
_TOKEN_REDACTION_PATTERN = re.compile(r'("authorization"\s*:\s*")[^"]*')
# These do nothing, so they are skipped: for a blocking subscriber each call costs two thread switches.
_NO_OP_DEFAULT_CALLBACKS = {method for name, method in vars(Callbacks).items() if name.startswith("on_")}


class _SessionTimerKind(IntEnum):  # hashed several times for each message, which is slow for a plain `Enum`
    """The purpose of a timer that runs while the WebSocket is open, such as renewing the token or retrying."""

    RETRY_SUBSCRIBES = auto()  # those that have had a passing error
    RETRY_TOKEN_FETCH = auto()
    RENEW_TOKEN = auto()
    RENEWAL_TIMEOUT = auto()
    STOP_HOLDING = auto()


class SubscriberSessionRunner:
    """The I/O of a subscriber's session: it connects, sends, receives, calls the callbacks, and reconnects.

    Args:
        session: The protocol state.
        backoff: The delays between attempts to connect, to fetch a token, and to subscribe at a busy broker.
        open_socket: Opens a WebSocket, or raises `ConnectionLost`.
        run_callback: Calls a user's callback with its argument.
        on_disconnect: Called with the error when a connection is lost.
        on_reconnect: Called with `None` when the connection is restored.
        sleep: Waits for a number of seconds.
        monotonic_clock: Returns the monotonic time in seconds.
    """

    def __init__(
        self,
        session: SubscriberSession,
        backoff: Backoff,
        *,
        open_socket: Callable[[], Awaitable[MessageSocket]],
        run_callback: Callable[[Callback, Any], Awaitable[None]],
        on_disconnect: Callable[[ConnectionLost], object],
        on_reconnect: Callable[[None], object],
        sleep: Callable[[float], Awaitable[object]] = asyncio.sleep,
        monotonic_clock: Callable[[], float] = time.monotonic,
    ) -> None:
        self.socket: MessageSocket | None = None
        self.is_closed = False  # once this is set, no callback starts, and `run` returns as soon as it can
        self._session = session
        self._backoff = backoff
        self._open_socket = open_socket
        self._run_callback = run_callback
        self._on_disconnect = on_disconnect
        self._on_reconnect = on_reconnect
        self._sleep = sleep
        self._monotonic_clock = monotonic_clock
        self._deadlines_by_timer: dict[_SessionTimerKind, float] = {}
        self._token_refresh_deadline: float | None = None
        self._last_retry_at = math.inf
        self.on_progress: Callable[[], object] = lambda: None  # called after each message, timer and lost connection

    @property
    def is_waiting_for_token(self) -> bool:
        """Whether a timer will try again to get a token."""
        return _SessionTimerKind.RETRY_TOKEN_FETCH in self._deadlines_by_timer

    async def connect(self) -> None:
        """Open a WebSocket, or raise `ConnectionLost`."""
        self.socket = await self._open_socket()

    async def run(self) -> None:
        """Exchange messages with the broker and call the subscriptions' callbacks until `is_closed` is set.

        A lost connection is reopened. If reconnecting is disabled, the method returns instead. It also returns if
        the server refuses the login, which fails all subscriptions.

        If `connect` was not called before, wait for the broker as long as it takes.
        """
        try:
            await self._run_connections()
        except LoginRefused as error:
            logger.warning("%s", error)
            await self.deliver_events_to_callbacks(self._session.handle_token_denied(error.refusal))
            await self._report_status_changes()

    async def _run_connections(self) -> None:
        if self.socket is None:
            await self._connect_retrying_forever()
        while self.socket is not None:
            started_at = self._monotonic_clock()
            error = await self._exchange_messages_until_closed(self.socket)
            if self.is_closed:
                return
            logger.warning("connection lost: %s", error)
            events = self._session.handle_disconnected(error)
            self.on_progress()
            await self.close_socket()
            await self._call_callback_logging_errors(self._on_disconnect, error)
            for subscription in self._session.subscriptions:
                await self._call_callback_logging_errors(
                    subscription.callbacks.on_disconnect, error, subscription.callbacks.on_error
                )
            await self.deliver_events_to_callbacks(events)
            await self._report_status_changes()
            if self.is_closed or not self._session.should_reconnect:
                return
            # Only a lasting connection resets the delay, because a broker may accept connections just to drop them.
            if self._monotonic_clock() - started_at >= self._backoff.max_s:
                self._backoff.reset()
            await self._reconnect()
            logger.warning("connected again")  # at the level of the loss, so that a log shows both or neither
            await self._call_callback_logging_errors(self._on_reconnect, None)
            for subscription in self._session.subscriptions:
                await self._call_callback_logging_errors(
                    subscription.callbacks.on_reconnect, None, subscription.callbacks.on_error
                )

    async def close_socket(self) -> None:
        """Close the current WebSocket, if there is one."""
        if self.socket is not None:
            socket = self.socket
            self.socket = None
            await socket.close()

    async def send_outgoing_messages(self) -> None:
        """Send the messages that are queued for the broker over the WebSocket, or raise `ConnectionLost`."""
        # The messages belong to this connection, even if another one replaces it during an `await`.
        socket = self.socket
        for text in self._session.pop_outgoing_messages():
            if socket is None:
                raise ConnectionLost("the connection is closed")
            logger.debug("> %.75s", _TOKEN_REDACTION_PATTERN.sub(r"\1..", text))
            await socket.send(text)

    async def deliver_events_to_callbacks(self, events: Iterable[SubscriptionEvent]) -> None:
        """Call the callbacks of each event in order, then wake any waiting `subscribe` or `unsubscribe`."""
        self.on_progress()
        for event in events:
            subscription = event.subscription
            if self.is_closed:
                subscription.settle(ConnectionLost("the subscriber was closed"))
                continue
            if isinstance(event, SubscriptionFailed) and subscription.settle(event.error):
                continue  # the waiting caller raises the error, so `on_error` is not called
            is_ending = subscription.state in {SubscriptionState.UNSUBSCRIBING, SubscriptionState.ENDED}
            if is_ending and not isinstance(event, SubscriptionFailed | SubscriptionEnded):
                continue  # an earlier callback of this step has unsubscribed
            # An exception in `on_error` is not passed to `on_error` again.
            on_error = None if isinstance(event, SubscriptionFailed) else subscription.callbacks.on_error
            for callback, argument in subscription.callbacks.select_callbacks(event):
                await self._call_callback_logging_errors(callback, argument, on_error)
            subscription.settle()

    async def _report_status_changes(self) -> None:
        for subscription, status in self._session.publisher.pop_status_changes():
            callbacks = subscription.callbacks
            await self._call_callback_logging_errors(callbacks.on_status_changed, status, callbacks.on_error)

    async def _call_callback_logging_errors(
        self, callback: Callback, argument: Any, on_error: Callback | None = None
    ) -> None:
        """Call a callback. If it raises an exception, log the exception and pass it to `on_error`."""
        if self.is_closed or getattr(callback, "__func__", None) in _NO_OP_DEFAULT_CALLBACKS:
            return
        try:
            await self._run_callback(callback, argument)
        except Exception as error:
            logger.exception("a callback raised an exception")
            if on_error is not None:
                await self._call_callback_logging_errors(on_error, error)

    async def _connect_retrying_forever(self) -> None:
        try:
            await self.connect()
        except LoginRefused:
            raise
        except ConnectionLost as error:
            logger.warning("%s; trying again until the broker is available", error)
            await self._reconnect()
            logger.warning("connected")

    async def _reconnect(self) -> None:
        while True:
            await self._sleep(self._backoff.next_delay_s())
            try:
                return await self.connect()
            except LoginRefused:
                raise
            except ConnectionLost as error:
                logger.info("still not connected: %s", error)

    async def _exchange_messages_until_closed(self, socket: MessageSocket) -> ConnectionLost:
        """Exchange messages with the broker until the connection ends, and return a `ConnectionLost` that says why."""
        self._deadlines_by_timer.clear()
        self._token_refresh_deadline = None
        try:
            self._session.handle_connected()
            while not self.is_closed:
                if self._session.needs_token:
                    if not self.is_waiting_for_token:
                        await self._fetch_token()
                    self._session.mark_paused_subscriptions_offline()
                    await self._report_status_changes()
                await self.send_outgoing_messages()
                await self._handle_next_message_or_timer(socket)
                await self._report_status_changes()
        except ConnectionLost as error:
            return error
        except ClientError as error:
            # The broker sent an invalid message, or the user's token function raised. Start a new connection.
            lost = ConnectionLost(f"the client dropped the connection: {format_reason(error)}")
            lost.__cause__ = error
            return lost
        return ConnectionLost("the subscriber was closed")

    async def _handle_next_message_or_timer(self, socket: MessageSocket) -> None:
        """Wait for a broker message or the earliest timer, then run the message's callbacks or the timer's action."""
        self._update_timer_deadlines()
        timer = min(self._deadlines_by_timer, key=self._deadlines_by_timer.__getitem__)
        deadline = self._deadlines_by_timer[timer]
        text = await socket.receive(None if deadline == math.inf else max(0.0, deadline - self._monotonic_clock()))
        if text is None:
            await self._handle_expired_timer(timer)
            return
        logger.debug("< %.75s", text)
        await self.deliver_events_to_callbacks(self._session.handle_broker_message(text))
        # A broker that sends without a pause must not starve the timers.
        for timer, deadline in list(self._deadlines_by_timer.items()):
            if deadline <= self._monotonic_clock():
                await self._handle_expired_timer(timer)

    async def _fetch_token(self) -> None:
        """Fetch a bearer token for the subscriptions. Retry later after a temporary error, or else fail them all."""
        source = self._session.token_source
        refused = self._session.refused_token
        try:
            token = source.known(refused)
            if token is None:  # a request for a token can take long
                self._session.mark_paused_subscriptions_offline()
                await self._report_status_changes()
                token = await source.token_async(refused)
        except ClientError as error:
            if classify_failure(error).is_temporary:
                logger.info("cannot get a token yet: %s", error)
                self._deadlines_by_timer[_SessionTimerKind.RETRY_TOKEN_FETCH] = (
                    self._monotonic_clock() + self._backoff.next_delay_s()
                )
            else:
                logger.warning("cannot get a token: %s", error)
                await self.deliver_events_to_callbacks(self._session.handle_token_denied(error))
        else:
            if refused is None or token.text != refused or not self._wait_for_token_refresh():
                self._token_refresh_deadline = None
                await self.deliver_events_to_callbacks(self._session.handle_fetched_token(token))

    def _wait_for_token_refresh(self) -> bool:
        """Set a timer to ask for a token again. Return False if no earlier token has worked, or the time is up."""
        now = self._monotonic_clock()
        if self._token_refresh_deadline is None:
            self._token_refresh_deadline = now + _MAX_TOKEN_REFRESH_S
        has_worked = any(subscription.has_initial_results for subscription in self._session.subscriptions)
        if not has_worked or now >= self._token_refresh_deadline:
            return False
        self._deadlines_by_timer[_SessionTimerKind.RETRY_TOKEN_FETCH] = now + _TOKEN_POLL_INTERVAL_S
        return True

    def _update_timer_deadlines(self) -> None:
        session, deadlines = self._session, self._deadlines_by_timer
        if not session.needs_token:
            deadlines.pop(_SessionTimerKind.RETRY_TOKEN_FETCH, None)
        if session.has_subscribes_to_retry and _SessionTimerKind.RETRY_SUBSCRIBES not in deadlines:
            if self._monotonic_clock() - self._last_retry_at >= self._backoff.max_s:  # this is a new outage
                self._backoff.reset()
            deadlines[_SessionTimerKind.RETRY_SUBSCRIBES] = self._monotonic_clock() + self._backoff.next_delay_s()
        deadlines[_SessionTimerKind.RENEW_TOKEN] = (
            math.inf if session.renew_token_at is None else session.renew_token_at
        )
        if session.publisher.is_holding:
            deadlines.setdefault(_SessionTimerKind.STOP_HOLDING, self._monotonic_clock() + _MAX_HOLD_S)
        else:
            deadlines.pop(_SessionTimerKind.STOP_HOLDING, None)
        if session.is_renewing_token:
            deadlines.setdefault(_SessionTimerKind.RENEWAL_TIMEOUT, self._monotonic_clock() + _TOKEN_RENEWAL_TIMEOUT_S)
        else:
            deadlines.pop(_SessionTimerKind.RENEWAL_TIMEOUT, None)

    async def _handle_expired_timer(self, timer: _SessionTimerKind) -> None:
        del self._deadlines_by_timer[timer]
        match timer:
            case _SessionTimerKind.RETRY_SUBSCRIBES:
                self._last_retry_at = self._monotonic_clock()
                self._session.retry_subscribe_requests()
            case _SessionTimerKind.RENEW_TOKEN:
                self._session.request_new_token()
            case _SessionTimerKind.RENEWAL_TIMEOUT:
                self._session.handle_token_renewal_unsupported()
            case _SessionTimerKind.STOP_HOLDING:
                await self.deliver_events_to_callbacks(self._session.publisher.publish())
            case _SessionTimerKind.RETRY_TOKEN_FETCH:
                pass  # the next iteration fetches a token if one is still needed
