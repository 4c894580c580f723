"""Sync requests, with which a client learns when its subscriptions include an update that it has sent over HTTP.

A broker responds to an update only after it has queued the notifications, also if it forwards the update. So the broker
that gave the response can confirm a sync at once, behind those notifications. Any other follower or replica must first
catch up with its leader. The *position* in an update's receipt tells the two cases apart: it names one run of one
broker. A sequence number would reveal changes of graphs that the client may not read.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable

from triplewire.broker.errors import BrokerError
from triplewire.broker.runtime.backoff import Backoff
from triplewire.broker.wire.subscribe import SyncMessage

from .lag import LagMonitor

log = logging.getLogger("triplewire.gates.websocket")

_FIRST_RETRY_DELAY_S = 0.1
_MAX_RETRY_DELAY_S = 5.0


class ReplicationBarrier:
    """A wait for the changes that other brokers have acknowledged. All connections share one request to the leader.

    Args:
        position: The position in this broker's receipts.
        catch_up: Waits until the leader's changes so far have been applied here, or raises `BrokerError`.
        is_lagging: Returns whether this broker has lost its leader, or is far behind it.
    """

    def __init__(self, position: str, catch_up: Callable[[], Awaitable[None]], is_lagging: Callable[[], bool]) -> None:
        self.position = position
        self.lag_monitor = LagMonitor(is_lagging)
        self._catch_up = catch_up
        self._lock = asyncio.Lock()
        self._started_attempt = self._successful_attempt = 0

    async def wait(self) -> None:
        """Wait until an attempt to catch up has succeeded that began after this call."""
        # An attempt that is under way may have asked the leader before the client's update.
        needed_attempt = self._started_attempt + 1
        backoff = Backoff(_FIRST_RETRY_DELAY_S, _MAX_RETRY_DELAY_S)
        async with self._lock:
            while self._successful_attempt < needed_attempt:
                self._started_attempt += 1
                try:
                    await self._catch_up()
                except BrokerError as error:
                    log.info("cannot catch up with the leader for a client: %s", error.description)
                    await asyncio.sleep(backoff.next_delay_s())
                else:
                    self._successful_attempt = self._started_attempt


class SyncResponder:
    """The handler of one connection's sync requests, which calls `confirm` with their IDs in order."""

    def __init__(self, barrier: ReplicationBarrier | None, confirm: Callable[[int], None]) -> None:
        self._barrier = barrier
        self._confirm = confirm
        self._last_id = 0
        self._task: asyncio.Task[None] | None = None

    def receive(self, request: SyncMessage) -> None:
        """Confirm a request now, or when this broker has caught up."""
        self._last_id = request.sync_id
        if self._task is not None:
            return  # the task confirms this request too, after the earlier ones
        if self._barrier is None or request.position == self._barrier.position:
            self._confirm(request.sync_id)
        else:
            self._task = asyncio.create_task(self._confirm_after(self._barrier))

    def close(self) -> None:
        """Stop waiting, because the connection has closed."""
        if self._task is not None:
            self._task.cancel()

    async def _confirm_after(self, barrier: ReplicationBarrier) -> None:
        sync_id = None
        # A request that arrives during the wait can be about a later update, so it needs another wait.
        while sync_id != self._last_id:
            sync_id = self._last_id
            await barrier.wait()
            self._confirm(sync_id)
        self._task = None
