"""The task that delivers the updates of an outbox in order, with one request at a time.

An update leaves the outbox when the broker confirms it or refuses it (`clients/protocol/delivery.py`). After any other
outcome it is sent again with the same idempotency key. There is one exception: if the broker denies the client access,
callers that wait for their updates get that error instead of waiting forever. Updates from `put` stay queued, unless
the client is a guest whose other updates the broker would accept.

The sender always deals with the oldest update. That update's request may also carry the following ones (`bundling.py`),
whose responses then wait for their turn. A request whose connection has fallen silent is repeated (`liveness.py`).

The sender runs on an event loop. The threads of a blocking connection can queue updates, and while the sender is idle,
make the first attempt themselves (`direct_sender.py`). The outbox's lock guards what they share with the sender.
"""

from __future__ import annotations

import asyncio
import inspect
import logging
import time
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import replace
from functools import partial

from triplewire.broker.errors import (
    BrokerMisbehaved,
    BrokerRefused,
    ClientError,
    ConnectionLost,
    IdempotencyKeyOutOfOrder,
    UpdateUnconfirmed,
)
from triplewire.broker.model import Update
from triplewire.clients.application import OperationWithEndpoint
from triplewire.clients.protocol.addresses import BrokerFailover
from triplewire.clients.protocol.delivery import (
    UpdateDeliveryOutcome,
    classify_update_http_status,
    classify_update_response,
    classify_update_send_error,
    detect_third_party_sparql_server,
)
from triplewire.clients.protocol.flows import (
    ConnectionSilent,
    HttpReply,
    HttpRequestAction,
    Method,
    SparqlRequestFlows,
    UpdateReceipt,
    build_update_request,
    parse_error_response,
    parse_update_receipt,
)
from triplewire.clients.protocol.http_drivers import AsyncHttpDriver
from triplewire.clients.protocol.loop_thread import SHARED_EVENT_LOOP_THREAD
from triplewire.clients.settings import ClientSettings, create_reconnect_backoff

from .bundling import UpdateBundler, build_bundle_request
from .direct_attempt import DirectAttempt
from .liveness import LivenessMonitor
from .outbox import UpdateOutbox
from .queued_update import QueuedUpdate

logger = logging.getLogger("triplewire.clients")

OUTBOX_FILE_ERROR_RETRY_DELAY_S = 1.0
# A proxy that delays only real updates looks like silence, so later attempts at the same update get their full time.
_MAX_SILENCES = 2
_NO_TOKEN_STATUS_AND_CODE = 401, "invalid_request"


class _UpdateWithdrawn(Exception):
    """A caller has given up an update whose request was about to be sent."""


class UpdateOutboxSender:
    """A task that sends the updates queued in an outbox to the broker, in order, on one event loop.

    Closing the sender closes the outbox.
    """

    def __init__(  # noqa: PLR0917 - the parts of the connection that owns the sender
        self,
        outbox: UpdateOutbox,
        driver: AsyncHttpDriver,
        flows: SparqlRequestFlows,
        settings: ClientSettings,
        on_refused: Callable[[Update, ClientError], object] | None,
        failover: BrokerFailover,
        find_query_url: Callable[[], str],
        liveness: LivenessMonitor,
    ) -> None:
        self.outbox = outbox
        self._driver = driver
        self._flows = flows
        self._settings = settings
        self._on_refused = on_refused
        self._failover = failover
        self._find_query_url = find_query_url
        # Each entry also has the update's URL.
        self._waiting_callers_by_update_number: dict[int, tuple[str, asyncio.Future[UpdateReceipt]]] = {}
        self.sent_numbers: set[int] = set()  # of the queued updates that may have reached the broker
        self._withdrawn_numbers: set[int] = set()  # since the sender last looked for the oldest update
        self._abandoned_numbers: set[int] = set()  # of the sent updates whose callers have stopped waiting
        self._bundler = UpdateBundler()
        self._liveness = liveness
        self._updates_queued_event = asyncio.Event()
        self._outbox_empty_event = asyncio.Event()
        # Set while closing would lose nothing: the outbox is empty, or is a file and can't be delivered
        self._safe_to_close_event = asyncio.Event()
        self._is_waiting_with_file = False  # an attempt has failed since the last update entered the outbox file
        self._sending_task: asyncio.Task[None] | None = None
        self._refusal_callback_tasks: set[asyncio.Task[None]] = set()
        self._is_triplewire_broker_by_url: dict[str, bool] = {}  # by update URL, once it is known
        self._is_closed = False
        self._is_idle = True  # until `start`, the task looks for no further update
        self.direct_attempt: DirectAttempt | None = None  # exists only while the sender is idle
        self._adopted_attempt: DirectAttempt | None = None

    @property
    def unsaved_count(self) -> int:
        """The number of updates that the broker has neither confirmed nor refused."""
        return len(self.outbox)

    def enqueue_update(self, update: OperationWithEndpoint[Update], *, sync: bool = True) -> int:
        """Queue an update, start sending, and return the update's sequence number. See `UpdateOutbox.put`."""
        self._raise_if_closed()
        number = self.outbox.put(update, sync=sync).sequence_number
        self._is_waiting_with_file = False
        self._start_if_idle()
        return number

    def enqueue_update_from_thread(self, update: OperationWithEndpoint[Update]) -> None:
        """Queue an update as `enqueue_update` does, for a sender on the shared event loop."""
        with self.outbox.lock:
            self._raise_if_closed()
            if self._is_idle:  # The task waits for the lock, and so finds the update.
                SHARED_EVENT_LOOP_THREAD.call_soon(self._start_if_idle)
            self.outbox.put(update)
            self._is_waiting_with_file = False

    def start(self) -> None:
        """Start sending the updates in the outbox."""
        with self.outbox.lock:
            self._is_idle = False
            # This races with `DirectUpdateSender` on the caller's thread. The first to take the attempt finishes it.
            attempt = self.direct_attempt
            self.direct_attempt = None
        if attempt is not None:
            attempt.response = asyncio.get_running_loop().create_future()
            attempt.result = self._add_waiting_caller(attempt.number, attempt.url)
            self._adopted_attempt = attempt
        self._outbox_empty_event.clear()
        self._safe_to_close_event.clear()
        self._updates_queued_event.set()
        if self._sending_task is None:
            self._sending_task = asyncio.create_task(self._send_updates_forever(), name="triplewire-outbox")

    async def send_update_and_wait(
        self, update: OperationWithEndpoint[Update], deadline: float | None
    ) -> UpdateReceipt:
        """Add an update to the outbox, and return its receipt when the broker has applied it.

        If the caller is cancelled before the update has left, or the event loop's time reaches `deadline` by then, the
        update is never sent.

        Raises:
            BrokerRefused: The broker refuses the update or the client.
            OutboxFull: The outbox has no room for the update.
            UpdateUnconfirmed: The deadline has passed.
        """
        number = self.enqueue_update(update, sync=False)
        result = self._add_waiting_caller(number, update.url)
        try:
            if deadline is not None:
                await asyncio.wait({result}, timeout=deadline - asyncio.get_running_loop().time())
                if not result.done():
                    raise _build_timeout_error(was_sent=number in self.sent_numbers)
            return await result
        finally:
            self.remove_waiting_caller(number)

    def allows_direct_attempt(self, url: str) -> bool:
        """Return whether the calling thread may send the next update itself. The caller holds the outbox's lock."""
        is_free = self._is_idle and not self._is_closed and not len(self.outbox)
        # Ctrl+C ends the request, which is then repeated. So the server must recognize that.
        return is_free and self._bundler.recognizes_retries(url)

    def remove_waiting_caller(self, number: int) -> None:
        """Forget a caller. If it has no outcome yet, withdraw its update unless that may have reached the broker."""
        _, result = self._waiting_callers_by_update_number.pop(number, ("", None))
        if result is None or (result.done() and not result.cancelled()):
            return
        if number not in self.sent_numbers and not self._is_closed:
            self._withdraw(number)
        else:
            self._abandoned_numbers.add(number)

    def build_request(self, queued: QueuedUpdate, before_body: Callable[[], None] | None = None) -> HttpRequestAction:
        """Build the request for one update. `before_body` is called just before the update leaves."""
        update = queued.update
        url = self._failover.url_at_current_broker(update.url)
        return build_update_request(
            url, update.operation, update.http_method, self._flows.update_timeout_s, before_body
        )

    async def wait_until_empty(self) -> None:
        """Wait until the outbox is empty."""
        if len(self.outbox):
            self._start_if_idle()
            self._outbox_empty_event.clear()  # queuing does not clear it while the sender is busy
            await self._outbox_empty_event.wait()

    async def close(self) -> None:
        """Keep sending queued updates for up to `timeout_s`, then stop. Unsent updates in a file stay there.

        Running `on_refused` callbacks may finish within the same time limit.

        Raises:
            UpdateUnconfirmed: The outbox is in memory, and still has updates that no caller is waiting for.
        """
        was_closed = self._is_closed
        with self.outbox.lock:
            if len(self.outbox):
                self._start_if_idle()
                if not self._is_waiting_with_file and not was_closed:
                    self._safe_to_close_event.clear()  # as in `wait_until_empty`
            self._is_closed = True
        if self._sending_task is not None:
            with suppress(TimeoutError):
                async with asyncio.timeout(self._settings.timeout_s):
                    await self._safe_to_close_event.wait()
                    # An `on_refused` callback may close the connection, and must not wait for itself.
                    if callbacks := self._refusal_callback_tasks - {asyncio.current_task()}:
                        await asyncio.wait(callbacks)
            self._sending_task.cancel()
            await asyncio.wait({self._sending_task})
        if self._adopted_attempt is not None:
            self._adopted_attempt.cancel()
        informed_numbers = set(self._abandoned_numbers)  # Their callers get an error of their own.
        for number, (_, result) in self._waiting_callers_by_update_number.items():
            if not result.done():
                result.set_exception(ConnectionLost("this connection was closed before the update was applied"))
                informed_numbers.add(number)
        unsent_count = 0 if was_closed else len(self.outbox)
        self.outbox.close()
        if unsent_count and self.outbox.is_stored_in_file:
            logger.warning("%d updates wait in %s for the next run", unsent_count, self.outbox.path)
        elif (lost_count := unsent_count - len(informed_numbers)) > 0:
            raise _build_loss_error(lost_count, was_sent=bool(self.sent_numbers - informed_numbers))

    def _raise_if_closed(self) -> None:
        if self._is_closed:
            raise ConnectionLost("this connection is closed")

    def _start_if_idle(self) -> None:
        if self._is_idle and not self._is_closed:
            self.start()

    def _add_waiting_caller(self, number: int, url: str) -> asyncio.Future[UpdateReceipt]:
        result: asyncio.Future[UpdateReceipt] = asyncio.get_running_loop().create_future()
        self._waiting_callers_by_update_number[number] = url, result
        return result

    async def _send_updates_forever(self) -> None:
        while True:
            try:
                await self._send_next_update()
            except ClientError as error:
                # The outbox file failed. The broker recognizes an update that is sent again.
                logger.error("%s", error)  # noqa: TRY400 - a full disk needs no traceback
                await asyncio.sleep(OUTBOX_FILE_ERROR_RETRY_DELAY_S)

    async def _send_next_update(self) -> None:
        self._withdrawn_numbers.clear()
        self._is_waiting_with_file = False
        with self.outbox.lock:
            queued = self.outbox.peek_oldest_update()
            # Under the same lock, so that a thread which queues an update after the look also sees the flag.
            self._is_idle = queued is None
        if queued is None:
            self._outbox_empty_event.set()
            self._safe_to_close_event.set()
            # No wake-up is lost: such a thread calls `start` through the event loop, and so only after this.
            self._updates_queued_event.clear()
            await self._updates_queued_event.wait()
            return
        with suppress(_UpdateWithdrawn):
            self._report_update_outcome(queued, await self._send_update_with_retries(queued))
            self.outbox.remove(queued.sequence_number)
            self.sent_numbers.discard(queued.sequence_number)
            self._abandoned_numbers.discard(queued.sequence_number)

    async def _send_update_with_retries(self, queued: QueuedUpdate) -> UpdateReceipt | Exception:
        """Send an update until it is applied, is refused, or has timed out too often. Return its receipt or error.

        If the broker denies the client access, the retries end only if a caller is waiting for the update.
        """
        backoff = create_reconnect_backoff(self._settings)
        timeouts, silences, logged_verdict = 0, 0, None
        while True:
            verdict, outcome = await self._send_update_once(queued, detects_silence=silences < _MAX_SILENCES)
            self._bundler.record_attempt(queued.update.url, verdict, outcome)
            if isinstance(outcome, UpdateReceipt):
                self._liveness.handle_update_applied()
                return outcome
            error = outcome
            # The broker may be healthy behind a dead connection, so there is neither a delay nor a failover.
            if isinstance(error, ConnectionSilent):
                logger.info("repeating an update: %s", error)
                silences += 1
                continue
            timeouts += verdict is UpdateDeliveryOutcome.TIMED_OUT
            # An update that always takes too long would hold up all others forever
            if verdict is UpdateDeliveryOutcome.REFUSED or timeouts > self._settings.retries:
                return error
            if verdict is UpdateDeliveryOutcome.DENIED:
                if queued.sequence_number in self._waiting_callers_by_update_number:
                    return error
                if isinstance(error, ClientError):  # a token function that raised may work the next time
                    self._fail_awaited_updates_for_url(queued.update.url, error)
            if verdict is not logged_verdict:
                logger.warning(
                    "updates are queued until the broker is available: %s: %.300s", type(error).__name__, error
                )
                logged_verdict = verdict
            self._failover.switch_to_next_broker()
            if self.outbox.is_stored_in_file:
                self._is_waiting_with_file = True
                self._safe_to_close_event.set()
            await self._liveness.retry_delay.sleep(backoff.next_delay_s())

    async def _send_update_once(
        self, queued: QueuedUpdate, *, detects_silence: bool
    ) -> tuple[UpdateDeliveryOutcome, UpdateReceipt | Exception]:
        url = self._failover.url_at_current_broker(queued.update.url)
        try:
            reply = self._bundler.pop_reply(queued) or await self._post(queued, url, detects_silence=detects_silence)
            if isinstance(reply, UpdateReceipt):
                return UpdateDeliveryOutcome.APPLIED, reply
            verdict = await self._classify_response(queued.update.url, reply)
        except _UpdateWithdrawn:
            raise
        except Exception as error:  # noqa: BLE001 - the user's token function may raise anything
            self._raise_if_withdrawn([queued])
            return classify_update_send_error(error), error
        if verdict is UpdateDeliveryOutcome.UNKNOWN:
            return verdict, BrokerMisbehaved(
                f"the response from {url} is not the broker's: {parse_error_response(reply)}"
            )
        if verdict is not UpdateDeliveryOutcome.APPLIED:
            refusal = parse_error_response(reply)
            if await self._is_refused_to_guest(queued, url, refusal):
                verdict = UpdateDeliveryOutcome.REFUSED
            return verdict, refusal
        if reply.status == IdempotencyKeyOutOfOrder.status:  # the receipt is gone; no broker has this position
            return verdict, UpdateReceipt(position="")
        return verdict, parse_update_receipt(reply)

    async def _is_refused_to_guest(self, queued: QueuedUpdate, url: str, refusal: BrokerRefused) -> bool:
        """Return whether this update needs a login, at a broker that takes other updates without one."""
        if (refusal.status, refusal.code) != _NO_TOKEN_STATUS_AND_CODE:
            return False
        # A waiting caller gets the error anyway. A file keeps its updates for a run of the program that has a login.
        if queued.sequence_number in self._waiting_callers_by_update_number or self.outbox.is_stored_in_file:
            return False
        try:
            await self._driver.run_flow(SparqlRequestFlows(self._settings).probe_keys(url, queued.update.http_method))
        except ClientError:
            return False
        return True

    async def _post(self, queued: QueuedUpdate, url: str, *, detects_silence: bool) -> UpdateReceipt | HttpReply:
        """Send the oldest update, if possible in a bundle with the following ones, and return its own response."""
        self._raise_if_withdrawn([queued])
        attempt = self._adopted_attempt
        self._adopted_attempt = None
        # The numbers differ if the update of the adopted attempt has been withdrawn.
        if attempt is not None and attempt.number == queued.sequence_number:
            waited_s = time.monotonic() - attempt.started_at
            size = len(self.build_request(queued).body)
            return await self._watch(attempt.wait_for_response(), url, queued.update.http_method, size, waited_s)
        with self.outbox.lock:
            bundle = self._bundler.choose_bundle(queued, self.outbox) if len(self.outbox) > 1 else [queued]
        if len(bundle) > 1:
            call = replace(
                build_bundle_request(url, bundle),
                before_body=partial(self._mark_sent, bundle),
                response_timeout_s=self._flows.update_timeout_s,
            )
            self._bundler.split_response(bundle, await self._request(call, queued, detects_silence=detects_silence))
            if (reply := self._bundler.pop_reply(queued)) is not None:
                return reply
        # This also follows a bundle without outcomes. If the broker has applied it, the key prevents a repetition.
        call = self.build_request(queued, partial(self._mark_sent, [queued]))
        return await self._request(call, queued, detects_silence=detects_silence)

    async def _request(self, call: HttpRequestAction, oldest: QueuedUpdate, *, detects_silence: bool) -> HttpReply:
        response = self._driver.run_flow(self._flows.request(call, "application/json"))
        if not detects_silence:
            return await response
        return await self._watch(response, call.url, oldest.update.http_method, len(call.body))

    def _watch(
        self, response: Awaitable[HttpReply], url: str, method: Method, size: int, waited_s: float = 0.0
    ) -> Awaitable[HttpReply]:
        return self._liveness.watch_update(
            response, size, lambda: self._driver.run_flow(self._flows.probe_keys(url, method)), waited_s
        )

    def _mark_sent(self, bundle: list[QueuedUpdate]) -> None:
        # A caller may have given up while the request waited for its token or its connection.
        self._raise_if_withdrawn(bundle)
        self.sent_numbers.update(queued.sequence_number for queued in bundle)

    def _raise_if_withdrawn(self, bundle: list[QueuedUpdate]) -> None:
        for queued in bundle:
            # A cancelled caller runs only in the next iteration of the event loop.
            _, result = self._waiting_callers_by_update_number.get(queued.sequence_number, ("", None))
            if result is not None and result.cancelled() and queued.sequence_number not in self.sent_numbers:
                self._withdraw(queued.sequence_number)
            if queued.sequence_number in self._withdrawn_numbers:
                raise _UpdateWithdrawn

    async def _classify_response(self, url: str, reply: HttpReply) -> UpdateDeliveryOutcome:
        verdict = classify_update_response(reply)
        if verdict is not UpdateDeliveryOutcome.UNKNOWN:
            self._is_triplewire_broker_by_url[url] = True
            return verdict
        verdict_by_status = classify_update_http_status(reply.status)
        if url not in self._is_triplewire_broker_by_url and verdict_by_status is not UpdateDeliveryOutcome.UNAVAILABLE:
            query_url = self._find_query_url()
            if query_url:
                detection = detect_third_party_sparql_server(
                    self._flows, self._failover.url_at_current_broker(query_url)
                )
                is_other_server = await self._driver.run_flow(detection)
                if is_other_server:
                    self._is_triplewire_broker_by_url[url] = False
        return verdict if self._is_triplewire_broker_by_url.get(url, True) else verdict_by_status

    def _withdraw(self, number: int) -> None:
        self.outbox.remove(number)
        self._withdrawn_numbers.add(number)
        self.sent_numbers.discard(number)
        if not len(self.outbox):  # wake the waiters now, because the current attempt has no update left
            self._outbox_empty_event.set()
            self._safe_to_close_event.set()
            self._liveness.retry_delay.interrupt()

    def _fail_awaited_updates_for_url(self, url: str, error: Exception) -> None:
        """Remove each queued update for `url` that a caller is waiting for, and make that caller raise `error`."""
        for number, (update_url, result) in self._waiting_callers_by_update_number.items():
            if update_url == url and not result.done():
                self._withdraw(number)
                result.set_exception(error)

    def _report_update_outcome(self, queued: QueuedUpdate, outcome: UpdateReceipt | Exception) -> None:
        """Wake the caller that waits for an update, with its receipt or its error.

        If no caller waits, log a refusal and call `on_refused`.
        """
        _, result = self._waiting_callers_by_update_number.get(queued.sequence_number, ("", None))
        if result is not None and not result.done():
            result.set_exception(outcome) if isinstance(outcome, Exception) else result.set_result(outcome)
        elif isinstance(outcome, ClientError):
            logger.error("an update was refused: %s", outcome)
            if self._on_refused is not None:
                callback = asyncio.create_task(
                    _call_update_refused_callback(self._on_refused, queued.update.operation, outcome)
                )
                self._refusal_callback_tasks.add(callback)
                callback.add_done_callback(self._refusal_callback_tasks.discard)


def _build_timeout_error(*, was_sent: bool) -> UpdateUnconfirmed:
    outcome = "it stays in the outbox, and may still be applied" if was_sent else "it was not sent, and is not applied"
    error = UpdateUnconfirmed(f"the broker has not confirmed the update in time: {outcome}")
    error.may_be_applied = was_sent
    return error


def _build_loss_error(count: int, *, was_sent: bool) -> UpdateUnconfirmed:
    updates = "a queued update" if count == 1 else f"{count:,} queued updates"
    error = UpdateUnconfirmed(
        f"the connection was closed before the broker had confirmed {updates}; to keep such updates for the next run,"
        " pass a file as `outbox`, or call `flush` to wait for the broker"
    )
    error.may_be_applied = was_sent
    return error


async def _call_update_refused_callback(
    function: Callable[[Update, ClientError], object], update: Update, error: ClientError
) -> None:
    """Call the user's `on_refused` function with a refused update and its error, and log any exception.

    This runs as a task of its own, so that the function may use the connection.
    """
    try:
        result = function(update, error)
        if inspect.isawaitable(result):
            await result
    except (Exception, SystemExit):
        logger.exception("on_refused raised an exception")
