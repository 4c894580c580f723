"""The task that delivers the updates of an outbox, one at a time and in order.

An update leaves the outbox when the broker confirms it or refuses it (`clients/protocol/delivery.py`). After any other
outcome it is sent again with the same idempotency key. There is one exception: if the broker denies the client access,
callers that wait for their updates get that error instead of waiting forever. Updates from `put` stay queued.
"""

from __future__ import annotations

import asyncio
import inspect
import logging
from collections.abc import Callable
from contextlib import suppress

from triplewire.broker.errors import BrokerMisbehaved, ClientError, ConnectionLost
from triplewire.broker.model import Update
from triplewire.clients.application import AddressedOperation
from triplewire.clients.protocol.addresses import Failover
from triplewire.clients.protocol.delivery import (
    UNAVAILABLE_STATUSES,
    UpdateVerdict,
    classify_error,
    classify_response,
    classify_status,
    detect_other_server,
)
from triplewire.clients.protocol.flows import HttpReply, SparqlFlows, build_update_call, parse_error_response
from triplewire.clients.protocol.http_drivers import AsyncHttpDriver
from triplewire.clients.settings import ClientSettings, create_backoff

from .outbox import QueuedUpdate, UpdateOutbox

logger = logging.getLogger("triplewire.clients")

FILE_RETRY_DELAY_S = 1.0


class OutboxSender:
    """The sender of an outbox, for one event loop. Closing the sender closes the outbox."""

    def __init__(  # noqa: PLR0913, PLR0917 - the parts of the connection that owns the sender
        self,
        outbox: UpdateOutbox,
        driver: AsyncHttpDriver,
        flows: SparqlFlows,
        settings: ClientSettings,
        on_refused: Callable[[Update, ClientError], object] | None,
        failover: Failover,
        find_query_url: Callable[[], str],
    ) -> None:
        self._outbox = outbox
        self._driver = driver
        self._flows = flows
        self._settings = settings
        self._on_refused = on_refused
        self._failover = failover
        self._find_query_url = find_query_url
        self._waiters: dict[int, tuple[str, asyncio.Future[None]]] = {}  # by number, with the update's URL
        self._number_in_flight: int | None = None
        self._has_updates = asyncio.Event()
        self._is_empty = asyncio.Event()
        # Set while closing would lose nothing: the outbox is empty, or is a file and can't be delivered
        self._can_close = asyncio.Event()
        self._task: asyncio.Task[None] | None = None
        self._callback_tasks: set[asyncio.Task[None]] = set()
        self._is_broker: dict[str, bool] = {}  # by update URL, once it is known
        self._is_closed = False

    def put(self, update: AddressedOperation[Update]) -> int:
        """Add an update to the outbox, start sending, and return the update's number. Raises like `UpdateOutbox.put`."""
        if self._is_closed:
            raise ConnectionLost("this connection is closed")
        number = self._outbox.put(update)
        self.start()
        return number

    def start(self) -> None:
        """Start sending the updates in the outbox."""
        self._is_empty.clear()
        self._can_close.clear()
        self._has_updates.set()
        if self._task is None:
            self._task = asyncio.create_task(self._run(), name="triplewire-outbox")

    async def send(self, update: AddressedOperation[Update]) -> None:
        """Add an update to the outbox, and wait until the broker has applied it.

        If the caller is cancelled before the first attempt, the update is not sent.

        Raises:
            BrokerRefused: The broker refuses the update or the client.
            OutboxFull: The outbox has no room for the update.
        """
        number = self.put(update)
        result = asyncio.get_running_loop().create_future()
        self._waiters[number] = update.url, result
        try:
            await result
        except asyncio.CancelledError:
            if self._number_in_flight != number and not self._is_closed:
                self._outbox.remove(number)
            raise
        finally:
            del self._waiters[number]

    async def wait_until_empty(self) -> None:
        """Wait until the outbox is empty."""
        if len(self._outbox):
            if self._task is None and not self._is_closed:
                self.start()
            await self._is_empty.wait()

    async def close(self) -> None:
        """Send and report what is possible within `timeout_s`, then stop. Updates in a file stay there."""
        self._is_closed = True
        if self._task is not None:
            with suppress(TimeoutError):
                async with asyncio.timeout(self._settings.timeout_s):
                    await self._can_close.wait()
                    if callbacks := self._callback_tasks - {asyncio.current_task()}:
                        await asyncio.wait(callbacks)
            self._task.cancel()
            await asyncio.wait({self._task})
        for _, result in self._waiters.values():
            if not result.done():
                result.set_exception(
                    ConnectionLost("this connection was closed before the update was applied")
                )
        if len(self._outbox):
            logger.warning("%d updates were not sent: %s", len(self._outbox), self._outbox.path)
        self._outbox.close()

    async def _run(self) -> None:
        while True:
            try:
                await self._send_next()
            except ClientError as error:
                # The outbox file failed. The broker recognizes an update that is sent again.
                logger.error("%s", error)  # noqa: TRY400 - a full disk needs no traceback
                await asyncio.sleep(FILE_RETRY_DELAY_S)

    async def _send_next(self) -> None:
        queued = self._outbox.peek()
        if queued is None:
            self._is_empty.set()
            self._can_close.set()
            self._has_updates.clear()
            await self._has_updates.wait()
            return
        self._number_in_flight = queued.number
        self._report_outcome(queued, await self._deliver(queued))
        self._number_in_flight = None
        self._outbox.remove(queued.number)

    async def _deliver(self, queued: QueuedUpdate) -> Exception | None:
        """Send an update until its outcome is final. Return the error, or None if the update was applied."""
        backoff = create_backoff(self._settings)
        timeouts, logged_verdict = 0, None
        while True:
            verdict, error = await self._send_once(queued.update)
            timeouts += verdict is UpdateVerdict.TIMED_OUT
            # An update that always takes too long would hold up all others forever
            if verdict in {UpdateVerdict.APPLIED, UpdateVerdict.REFUSED} or timeouts > self._settings.retries:
                return error
            assert error is not None
            if verdict is UpdateVerdict.DENIED:
                if queued.number in self._waiters:
                    return error
                if isinstance(error, ClientError):  # a token function that raised may work the next time
                    self._fail_waiters(queued.update.url, error)
            if verdict is not logged_verdict:
                logger.warning("updates wait for the broker: %s: %.300s", type(error).__name__, error)
                logged_verdict = verdict
            self._failover.rotate()
            if self._outbox.is_file:
                self._can_close.set()
            await asyncio.sleep(backoff.next_s())

    async def _send_once(self, update: AddressedOperation[Update]) -> tuple[UpdateVerdict, Exception | None]:
        url = self._failover.at_current_broker(update.url)
        try:
            call = build_update_call(url, update.operation, update.method)
            reply = await self._driver.run(self._flows.request(call, "application/json"))
            verdict = await self._classify_response(update.url, reply)
        except Exception as error:  # noqa: BLE001 - the user's token function may raise anything
            return classify_error(error), error
        if verdict is UpdateVerdict.UNKNOWN:
            return verdict, BrokerMisbehaved(
                f"the response from {url} is not the broker's: {parse_error_response(reply)}"
            )
        return verdict, None if verdict is UpdateVerdict.APPLIED else parse_error_response(reply)

    async def _classify_response(self, url: str, reply: HttpReply) -> UpdateVerdict:
        verdict = classify_response(reply)
        if verdict is not UpdateVerdict.UNKNOWN:
            self._is_broker[url] = True
            return verdict
        if url not in self._is_broker and reply.status not in UNAVAILABLE_STATUSES:
            query_url = self._find_query_url()
            if query_url:
                detection = detect_other_server(self._flows, self._failover.at_current_broker(query_url))
                is_other_server = await self._driver.run(detection)
                if is_other_server:
                    self._is_broker[url] = False
        return verdict if self._is_broker.get(url, True) else classify_status(reply.status)

    def _fail_waiters(self, url: str, error: Exception) -> None:
        """Withdraw the unsent updates for a URL that have waiting callers, and raise the error in those callers."""
        for number, (update_url, result) in self._waiters.items():
            if update_url == url and not result.done():
                self._outbox.remove(number)
                result.set_exception(error)

    def _report_outcome(self, queued: QueuedUpdate, error: Exception | None) -> None:
        """Pass the outcome of an update to its caller or, if no caller waits, log a refusal and call `on_refused`."""
        _, result = self._waiters.get(queued.number, ("", None))
        if result is not None and not result.done():
            result.set_result(None) if error is None else result.set_exception(error)
        elif isinstance(error, ClientError):
            logger.error("an update was refused: %s", error)
            if self._on_refused is not None:
                callback = asyncio.create_task(
                    _call_on_refused(self._on_refused, queued.update.operation, error)
                )
                self._callback_tasks.add(callback)
                callback.add_done_callback(self._callback_tasks.discard)


async def _call_on_refused(
    function: Callable[[Update, ClientError], object], update: Update, error: ClientError
) -> None:
    """Call `on_refused`. This runs as a task of its own, so that the function may use the connection."""
    try:
        result = function(update, error)
        if inspect.isawaitable(result):
            await result
    except Exception:
        logger.exception("on_refused raised an exception")
