"""`connect`, and the blocking `Connection`, which runs an `AsyncConnection` on the shared event loop.

The most frequent calls avoid the passage to that loop, if their broker needs no proxy: a query, and the first attempt
at an update (`direct_attempt.py`), run on the calling thread. The loop still watches them for silence.
A thread that may run a signal handler leaves all work to the loop (`signal_handlers.py`).
"""

# ruff: noqa: SLF001 - `Connection` is the blocking side of `AsyncConnection`, and shares its private members

from __future__ import annotations

import asyncio
import atexit
import logging
import weakref
from collections.abc import Callable, Generator, Iterable, Iterator, Mapping
from contextlib import closing, contextmanager
from os import PathLike
from typing import TYPE_CHECKING, Any, NoReturn, Self, Unpack

from triplewire.broker.errors import ClientError
from triplewire.broker.model import QuadCounts, Query, Update
from triplewire.clients.application import OperationWithEndpoint
from triplewire.clients.changes import Change, SubscriptionChangeQueue
from triplewire.clients.history_editor import HistoryEditor
from triplewire.clients.protocol.closing import Closing
from triplewire.clients.protocol.direct.interrupter import RequestInterrupter
from triplewire.clients.protocol.direct.routes import MAX_DIRECT_BODY_BYTES
from triplewire.clients.protocol.flows import QueryResults
from triplewire.clients.protocol.histories import History, Period, PointOptions
from triplewire.clients.protocol.http_drivers import HttpDriver
from triplewire.clients.protocol.identity import Identity
from triplewire.clients.protocol.loop_thread import SHARED_EVENT_LOOP_THREAD
from triplewire.clients.rows import Row, results_to_rows
from triplewire.clients.sparql import expect_boolean
from triplewire.jsap.profile import Profile

from .asynchronous import AsyncConnection, Batch, ConnectionOptions
from .direct_sender import DirectUpdateSender
from .live_queries import LiveBlock
from .queued_update import get_update_text
from .sender import UpdateOutboxSender
from .signal_handlers import may_run_signal_handler

# These callbacks may block and may use the connection, so they must not run on the event loop.
_CALLBACK_OPTION_NAMES = {"on_disconnect", "on_reconnect", "on_refused"}
# In a form, a character can take 12 bytes. The rest of the body is left for the graphs.
_MAX_DIRECT_TEXT_CHARS = MAX_DIRECT_BODY_BYTES // 16

logger = logging.getLogger("triplewire.clients")
_connections_without_outbox_file: weakref.WeakSet[AsyncConnection] = weakref.WeakSet()


class Connection(Closing):
    """An application's blocking connection to its broker, as returned by `with connect(...)`. Threads can share it.

    A query or update is given by its name in the profile, or as SPARQL text. Values for its variables are
    given as a mapping or as keyword arguments, and are Python objects or RDF terms.

    In a forked child, the parent's connection raises `ClientError`, and closing it does nothing. The
    arguments and the exceptions of the constructor are those of `connect`.
    """

    def __init__(
        self,
        broker: Profile | str | PathLike[str] = "http://localhost:8000",
        **options: Unpack[ConnectionOptions],
    ) -> None:
        if (transport := options.get("in_process")) is not None:
            transport.check_may_block()
        async_options: dict[str, Any] = {name: option for name, option in options.items() if option is not None}
        for name in async_options.keys() & _CALLBACK_OPTION_NAMES:
            async_options[name] = _wrap_to_run_on_thread(async_options[name])
        connection = AsyncConnection(broker, **async_options)
        self._async_connection = connection
        self._is_in_process = transport is not None
        self._driver = HttpDriver(connection._settings, cookies=connection._cookies)
        self._direct_sender = DirectUpdateSender(
            connection._update_sender,
            self._driver,
            connection._flows,
            connection._liveness,
            late_after_s=connection._settings.check_after_s,
        )
        if "outbox" not in async_options:
            _connections_without_outbox_file.add(connection)

    @property
    def profile(self) -> Profile:
        """The application profile (JSAP), which holds the broker's URLs and the named queries and updates."""
        return self._async_connection.profile

    @property
    def unsaved_count(self) -> int:
        """The number of updates in the outbox, which the broker has neither confirmed nor refused."""
        return self._async_connection.unsaved_count

    def query(self, query: str, values: Mapping[str, object] | None = None, /, **bindings: object) -> list[Row]:
        """Run a query, and return its rows with Python values.

        Args:
            query: The name of a query in the profile, or SPARQL text.
            values: Values for the query's variables.
            **bindings: More values, which override those in `values`.

        Returns:
            The rows. ASK has one row with `boolean`. CONSTRUCT and DESCRIBE have `subject`, `predicate` and `object`.

        Raises:
            ProfileError: A value is missing or invalid.
            BrokerRefused: The broker refused the query.
            ConnectionLost: The broker was unreachable for longer than `timeout_s`.
        """
        return results_to_rows(self._fetch_results(query, {**(values or {}), **bindings}))

    def ask(self, query: str, values: Mapping[str, object] | None = None, /, **bindings: object) -> bool:
        """Run an ASK query, and return its answer. The arguments and exceptions are those of `query`."""
        return expect_boolean(self._fetch_results(query, {**(values or {}), **bindings}))

    def whoami(self) -> Identity:
        """Return the name and the IRI under which the broker knows this client. Raises like `query`."""
        return SHARED_EVENT_LOOP_THREAD.run(self._async_connection.whoami())

    def histories(self) -> list[History]:
        """Return the histories that the broker records and the client may read. Raises like `query`."""
        return SHARED_EVENT_LOOP_THREAD.run(self._async_connection.histories())

    def points(self, name: str, **options: Unpack[PointOptions]) -> list[Row]:
        """Read points of a history. The arguments, rows and exceptions are those of `SparqlClient.points`.

        While the broker is unreachable, the read is retried like a query.
        """
        missing_periods: list[Period] = []
        if on_missing := options.get("on_missing"):
            options["on_missing"] = missing_periods.extend  # The caller's function must not run on the event loop.
        rows = SHARED_EVENT_LOOP_THREAD.run(self._async_connection.points(name, **options))
        if on_missing and missing_periods:
            on_missing(missing_periods)
        return rows

    def edit_history(self, name: str) -> HistoryEditor:
        """Return an editor that deletes, renames and adds points of the history `name`.

        Its requests do not go through the outbox: they are sent at once, and raise `ConnectionLost` without a retry.
        """
        return HistoryEditor(
            lambda create_flow: SHARED_EVENT_LOOP_THREAD.run(self._async_connection.run_history_edit(name, create_flow))
        )

    def follow(
        self,
        query: str,
        values: Mapping[str, object] | None = None,
        /,
        *,
        key: str | Iterable[str] = (),
        **bindings: object,
    ) -> Generator[Change]:
        """Subscribe to a query, and yield each change of its results. The first change holds the initial results.

        This waits for the broker as long as it takes. After a lost connection, the missed changes arrive as
        one. The subscription ends when the `for` loop ends.

        A change can be older than the program's own updates. To act on the current rows, use `live`.

        Args:
            query: The name of a query in the profile, or SPARQL text.
            values: Values for the query's variables.
            key: The variables that identify a row. A row that replaces another with the same key appears in
                `change.modified`.
            **bindings: More values, which override those in `values`.

        Raises:
            ProfileError: A value is missing or invalid.
            BrokerRefused: The broker refused or ended the subscription.
        """
        return self._iter_changes(*self._async_connection._prepare_follow(query, {**(values or {}), **bindings}, key))

    def live(self, query: str, values: Mapping[str, object] | None = None, /, **bindings: object) -> LiveBlock:
        """Keep the results of a query current during a `with` block or a `for` loop. Waits and raises like `follow`.

        `with` gives a `LiveQuery`, whose `rows` and `status` any thread may read. A loop, over this result or over that
        `LiveQuery`, gets the current `LiveState` whenever it differs. No state lacks an update that `update` has
        returned from. Equal queries share one subscription.

        Args:
            query: The name of a query in the profile, or SPARQL text.
            values: Values for the query's variables.
            **bindings: More values, which override those in `values`.
        """
        connection = self._async_connection
        return LiveBlock(connection.live(query, values, **bindings), connection._check_process)

    def update(
        self,
        update: str,
        values: Mapping[str, object] | None = None,
        /,
        *,
        timeout_s: float | None = None,
        **bindings: object,
    ) -> QuadCounts | None:
        """Send an update, and wait until the broker has applied it.

        While the broker is unavailable, this keeps waiting. Updates are applied in order and exactly once.
        Afterwards, each query of `live` includes the update, unless its status says that it is not current.

        Args:
            update: The name of an update in the profile, or SPARQL text.
            values: Values for the update's variables.
            timeout_s: The longest time to wait. If the update has a variable of this name, this is its value instead.
            **bindings: More values, which override those in `values`.

        Returns:
            The numbers of added and removed quads, or None if the server does not tell them.

        Raises:
            ProfileError: A value is missing or invalid.
            BrokerRefused: The broker refused the update, and nothing has changed.
            OutboxFull: The waiting updates would exceed `outbox_bytes`.
            UpdateUnconfirmed: `timeout_s` has passed.
        """
        connection = self._async_connection
        if timeout_s is not None:
            return SHARED_EVENT_LOOP_THREAD.run(connection.update(update, values, timeout_s=timeout_s, **bindings))
        return self._apply_update(connection._request_builder.build_update(update, {**(values or {}), **bindings}))

    def send(self, update: str, values: Mapping[str, object] | None = None, /, **bindings: object) -> None:
        """Queue an update in the outbox, to be sent in the background, and return without waiting for the broker.

        The update is applied in order, as with `update`. An outbox file has the update on the disk when this returns.

        If the broker refuses the update, the error is logged and passed to `on_refused`. After any other
        failure, such as the error page of a proxy or an expired token, the update stays in the outbox and is
        retried.

        Raises:
            ProfileError: A value is missing or invalid.
            OutboxFull: The waiting updates would exceed `outbox_bytes`.
        """
        builder = self._async_connection._request_builder
        self._enqueue_update(builder.build_update(update, {**(values or {}), **bindings}))

    def run(
        self,
        name: str,
        values: Mapping[str, object] | None = None,
        /,
        *,
        wait: bool = True,
        timeout_s: float | None = None,
        **bindings: object,
    ) -> QuadCounts | None:
        """Run a named update of the broker, `[updates.NAME]` in its settings, in order with all other updates.

        The result and the exceptions are those of `update`. If the update refuses the call, `BrokerRefused` has the
        code `refused`, and the reason as its `description`.

        Args:
            name: The name of the update.
            values: Values for the update's variables. Only this can have a variable called `wait` or `timeout_s`.
            wait: If false, queue the update as `send` does, and return None.
            timeout_s: The longest time to wait.
            **bindings: More values, which override those in `values`.
        """
        request = self._async_connection._request_builder.build_call(name, {**(values or {}), **bindings})
        if wait:
            return self._apply_update(request, timeout_s)
        self._enqueue_update(request)
        return None

    @contextmanager
    def batch(self) -> Iterator[Batch]:
        """Collect updates, and apply them atomically at the end of the `with` block. Subscribers are notified once.

        Yields:
            The batch to `add` the updates to.

        Raises:
            BrokerRefused: The broker refused the batch, and nothing has changed.
        """
        batch = Batch(self._async_connection._request_builder)
        yield batch
        if (combined := batch.whole()) is not None:
            batch.counts = self._apply_update(combined)

    def flush(self) -> None:
        """Wait until no queued update is left to send to the broker."""
        SHARED_EVENT_LOOP_THREAD.run(self._async_connection.flush())

    def close(self) -> None:
        """Close all connections.

        Queued updates are sent for up to `timeout_s`. Those that are left stay in the outbox file for the next run.

        Raises:
            UpdateUnconfirmed: The outbox has no file, and updates from `send` are left in it.
        """
        _connections_without_outbox_file.discard(self._async_connection)
        try:
            SHARED_EVENT_LOOP_THREAD.run(self._async_connection.close())
        finally:
            # A forked child must leave the connections of its parent alone.
            if not self._async_connection._is_inherited:
                self._driver.close()

    def __enter__(self) -> Self:
        SHARED_EVENT_LOOP_THREAD.run(self._async_connection.__aenter__())
        return self

    def _iter_changes(
        self, request: OperationWithEndpoint[Query], change_queue: SubscriptionChangeQueue
    ) -> Generator[Change]:
        connection = self._async_connection
        if may_run_signal_handler():
            changes = connection._iter_subscription_changes(request, change_queue)
            yield from SHARED_EVENT_LOOP_THREAD.iterate(changes, connection._check_process)
            return
        subscription = connection._hold_subscription(request, change_queue)
        with closing(SHARED_EVENT_LOOP_THREAD.iterate(subscription, connection._check_process)) as queues:
            # The subscription lasts while that iterator is open. The changes bypass it, and so the event loop.
            next(queues)
            while (change := change_queue.next_change_blocking()) is not None:
                yield change
                connection._check_process()

    def _can_send_directly(self, url: str, text: str) -> bool:
        if self._is_in_process or len(text) > _MAX_DIRECT_TEXT_CHARS or may_run_signal_handler():
            return False
        return self._driver.is_direct(self._async_connection._failover.url_at_current_broker(url))

    def _fetch_results(self, query: str, values: Mapping[str, object]) -> QueryResults:
        connection = self._async_connection
        connection._check_process()
        request = connection._request_builder.build_query(query, values)
        flow = connection._create_query_flow(request)
        if not self._can_send_directly(request.url, request.operation.sparql):
            return SHARED_EVENT_LOOP_THREAD.run(connection._run_read(flow))
        interrupter = RequestInterrupter()
        try:
            connection._liveness.blocking_reads.add(interrupter)
            return self._driver.run_flow(flow, interrupter)
        finally:
            connection._liveness.blocking_reads.discard(interrupter)

    def _enqueue_update(self, update: OperationWithEndpoint[Update]) -> None:
        self._async_connection._check_process()
        sender = self._async_connection._update_sender
        if may_run_signal_handler():
            SHARED_EVENT_LOOP_THREAD.run(_enqueue_update_on_loop(sender, update))
        else:
            sender.enqueue_update_from_thread(update)

    def _apply_update(self, update: OperationWithEndpoint[Update], timeout_s: float | None = None) -> QuadCounts | None:
        connection = self._async_connection
        connection._check_process()
        receipt = None
        # A deadline could not end the calling thread's wait for a token or a connection.
        if timeout_s is None and self._can_send_directly(update.url, get_update_text(update.operation)):
            receipt = self._direct_sender.send_update(update)
        if receipt is None:
            return SHARED_EVENT_LOOP_THREAD.run(connection._apply_update(update, timeout_s))
        if receipt.position is not None and connection._live_queries.record_update(receipt.position):
            SHARED_EVENT_LOOP_THREAD.run(connection._live_queries.wait_for_update(receipt.position, None))
        return receipt.counts


@atexit.register
def _send_queued_updates() -> None:
    """Close the connections that the program has left open with queued updates, which would be lost otherwise."""
    for connection in list(_connections_without_outbox_file):
        if not connection._is_inherited and connection.unsaved_count:
            try:
                SHARED_EVENT_LOOP_THREAD.run(connection.close())
            except ClientError as error:
                logger.error("%s", error)  # noqa: TRY400 - the message says it all


async def _enqueue_update_on_loop(sender: UpdateOutboxSender, update: OperationWithEndpoint[Update]) -> None:
    sender.enqueue_update(update)


def _wrap_to_run_on_thread(function: Callable[..., object]) -> Callable[..., object]:
    return lambda *arguments: asyncio.to_thread(function, *arguments)


class connect:  # noqa: N801 - used like a function; its result depends on the kind of `with`
    """A context manager that connects to a broker, for `with` and for `async with`.

        with connect("building.jsap") as app:
            for state in app.live("ROOMS"):
                print(state.rows)

    The broker does not have to be running yet: the connection waits for it.

    Args:
        broker: An application profile, the path of a JSAP file, or the broker's HTTP URL. For brokers that
            share a dataset, give all URLs, separated by commas.
        **options: Any of the following.

    Keyword Args:
        outbox (str | PathLike): A file for the updates that wait for the broker. By default they wait in
            memory. Either way, `ClientSettings.outbox_bytes` limits their size.
        settings (ClientSettings): Timeouts, limits and TLS options.
        authorization (Authorization): `ClientCredentials`, or a function that returns a bearer token without
            blocking.
        identity (str): The identity to get tokens for, instead of `authorization`.
        on_disconnect (Callable): Called with the error when the connection for subscriptions is lost.
        on_reconnect (Callable): Called with `None` when that connection is restored.
        on_refused (Callable): Called with the update and the error when the broker refuses an update from `send`.
        in_process (InProcessTransport): Replaces the network. `BrokerApplication.connect` sets it.

    Raises:
        ProfileError: The profile is invalid.
        ClientError: The outbox file is unusable.
    """

    def __init__(
        self,
        broker: Profile | str | PathLike[str] = "http://localhost:8000",
        **options: Unpack[ConnectionOptions],
    ) -> None:
        self._broker_url_or_profile = broker
        self._connection_options = options
        self._blocking_connection: Connection | None = None
        self._async_connection: AsyncConnection | None = None

    if not TYPE_CHECKING:  # otherwise type checkers would accept any attribute

        def __getattr__(self, name: str) -> NoReturn:
            raise AttributeError(
                f"connect(...) has no {name!r} by itself: write `with connect(...) as app:`, and `app.{name}`; "
                "without a `with`, make a Connection(...), and close it"
            )

    def __enter__(self) -> Connection:
        self._blocking_connection = Connection(self._broker_url_or_profile, **self._connection_options)
        return self._blocking_connection.__enter__()

    def __exit__(self, *_: object) -> None:
        assert self._blocking_connection is not None
        self._blocking_connection.close()

    async def __aenter__(self) -> AsyncConnection:
        self._async_connection = AsyncConnection(self._broker_url_or_profile, **self._connection_options)
        return await self._async_connection.__aenter__()

    async def __aexit__(self, *_: object) -> None:
        assert self._async_connection is not None
        await self._async_connection.close()
