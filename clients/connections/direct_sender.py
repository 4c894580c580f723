"""Fast path for a blocking caller's update: its own thread makes the first attempt, if no other update is queued.

Passing an update to the event loop and its outcome back would cost as much as the request. So the caller puts the
update into the idle sender's outbox, sends it, and removes it when the broker confirms it.

The caller decides nothing else. The sender (`sender.py`) *adopts* the attempt as soon as it has any work: the attempt
has failed or is late, the caller is interrupted, another update is queued, or the program flushes or closes. From then
on, the sender treats the caller's request like one of its own, and the caller waits for the sender like any other.
"""

from __future__ import annotations

import asyncio
import time
from contextlib import suppress
from functools import partial

from triplewire.broker.errors import ClientError
from triplewire.broker.model import Update
from triplewire.clients.application import OperationWithEndpoint
from triplewire.clients.protocol.delivery import read_confirmation
from triplewire.clients.protocol.flows import (
    ConnectionSilent,
    HttpReply,
    HttpRequestAction,
    SparqlRequestFlows,
    UpdateReceipt,
    parse_json_object,
)
from triplewire.clients.protocol.http_drivers import HttpDriver
from triplewire.clients.protocol.loop_thread import SHARED_EVENT_LOOP_THREAD

from .direct_attempt import DirectAttempt
from .liveness import LivenessMonitor
from .sender import UpdateOutboxSender


class DirectUpdateSender:
    """The direct attempts of one blocking connection, whose sender is on the shared event loop."""

    def __init__(
        self,
        sender: UpdateOutboxSender,
        driver: HttpDriver,
        flows: SparqlRequestFlows,
        liveness: LivenessMonitor,
        late_after_s: float,
    ) -> None:
        self._sender = sender
        self._outbox = sender.outbox
        self._driver = driver
        self._flows = flows
        self._liveness = liveness
        self._late_after_s = late_after_s
        self._is_timer_set = False

    def send_update(self, update: OperationWithEndpoint[Update]) -> UpdateReceipt | None:
        """Apply an update as `UpdateOutboxSender.send_update_and_wait` does, starting on the calling thread.

        The driver must be able to send the request directly.

        Returns:
            The receipt, or None if nothing was done, because the update has to wait for its turn.
        """
        attempt = DirectAttempt()
        try:
            if (call := self._begin(attempt, update)) is None:
                return None
            response: HttpReply | Exception
            try:
                response = self._driver.run_flow(self._flows.request(call, "application/json"), attempt.interrupter)
            except Exception as error:  # noqa: BLE001 - the sender judges it
                response = error
            return self._complete(attempt, response) or SHARED_EVENT_LOOP_THREAD.run(self._hand_over(attempt, response))
        except BaseException:  # such as Ctrl+C, at any of these lines
            SHARED_EVENT_LOOP_THREAD.call_soon(partial(self._abandon, attempt))
            raise

    def _begin(self, attempt: DirectAttempt, update: OperationWithEndpoint[Update]) -> HttpRequestAction | None:
        """Queue an update for the calling thread, and return its request. Return None if that thread must not send."""
        with self._outbox.lock:
            if not self._sender.allows_direct_attempt(update.url):
                return None
            if not self._is_timer_set:
                SHARED_EVENT_LOOP_THREAD.call_soon(partial(self._set_timer, self._late_after_s))
                self._is_timer_set = True
            try:
                queued = self._outbox.put(update, sync=False)
            except KeyboardInterrupt:  # Python raises it when a write to the file returns
                if (stored := self._outbox.peek_oldest_update()) is not None:
                    self._outbox.remove(stored.sequence_number)
                raise
            attempt.number = queued.sequence_number
            attempt.url = update.url
            self._sender.direct_attempt = attempt
        return self._sender.build_request(queued, partial(self._mark_sent, attempt))

    def _mark_sent(self, attempt: DirectAttempt) -> None:
        with self._outbox.lock:
            if attempt.is_cancelled:
                raise ConnectionSilent("the request was given up")
            self._sender.sent_numbers.add(attempt.number)

    def _complete(self, attempt: DirectAttempt, response: HttpReply | Exception) -> UpdateReceipt | None:
        """Remove a confirmed update and return its receipt, unless the sender has to deal with the attempt."""
        if isinstance(response, Exception):
            return None
        receipt = read_confirmation(response.status, parse_json_object(response.body))
        # Only the sender can learn from a receipt that the server is no broker, or that the broker is back.
        if receipt is None or receipt.counts is None or self._liveness.has_offline_subscriber:
            return None
        with self._outbox.lock, suppress(ClientError):  # the sender reports a failure of the file
            if self._sender.direct_attempt is attempt:
                # In this order, the sender completes a removal that Ctrl+C interrupts: it withdraws the update.
                self._sender.sent_numbers.discard(attempt.number)
                self._outbox.remove(attempt.number)
                self._sender.direct_attempt = None
                return receipt
        return None

    async def _hand_over(self, attempt: DirectAttempt, response: HttpReply | Exception) -> UpdateReceipt:
        # The sender may have adopted the attempt already, as when it was late.
        if attempt is self._sender.direct_attempt:
            self._sender.start()
        assert attempt.result is not None
        attempt.set_response(response)
        try:
            return await attempt.result
        finally:
            self._sender.remove_waiting_caller(attempt.number)

    def _abandon(self, attempt: DirectAttempt) -> None:
        if attempt is self._sender.direct_attempt:
            self._sender.start()
        attempt.set_response(ConnectionSilent("its caller was interrupted"))
        self._sender.remove_waiting_caller(attempt.number)

    def _set_timer(self, delay_s: float) -> None:
        asyncio.get_running_loop().call_later(delay_s, self._hand_over_if_late)

    def _hand_over_if_late(self) -> None:
        """Watch the attempts with one timer, because a timer for each would wake the event loop each time."""
        with self._outbox.lock:
            attempt = self._sender.direct_attempt
            if attempt is not None:
                remaining_s = attempt.started_at + self._late_after_s - time.monotonic()
                if remaining_s > 0:
                    self._set_timer(remaining_s)
                    return
                self._sender.start()
            self._is_timer_set = False
