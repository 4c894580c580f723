"""`connect`, and the connection of programs without an event loop: it hands everything over to the one for asyncio."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, Callable, Generator, Iterable, Iterator, Mapping
from contextlib import contextmanager, suppress
from os import PathLike
from typing import TYPE_CHECKING, Any, NoReturn, Self, Unpack

from triplewire.clients.changes import Change
from triplewire.clients.protocol.closing import Closing
from triplewire.clients.protocol.loop_thread import LOOP
from triplewire.clients.rows import Row
from triplewire.jsap.profile import Profile

from .asynchronous import AsyncConnection, Batch, ConnectionOptions

# They may block, and use the connection: so not on the thread that does its work.
_CALLBACKS = {"on_disconnect", "on_reconnect", "on_refused"}


class Connection(Closing):
    """An application's connection to its broker; `with connect(...)` gives one.  Threads can share it.

    In a forked child, the parent's connection raises `ClientError`, and closing it does nothing.

    Queries and updates are those of its profile, by name, or SPARQL texts.  Keywords, or a mapping, are values for their
    variables: Python's, or terms.
    """

    def __init__(
        self,
        broker: Profile | str | PathLike[str] = "http://localhost:8000",
        **options: Unpack[ConnectionOptions],
    ) -> None:
        """See `connect`."""
        given: dict[str, Any] = {name: option for name, option in options.items() if option is not None}
        for name in given.keys() & _CALLBACKS:
            given[name] = _on_a_thread(given[name])
        self._inner = AsyncConnection(broker, **given)

    @property
    def profile(self) -> Profile:
        """The application's profile."""
        return self._inner.profile

    def query(
        self, query: str, values: Mapping[str, object] | None = None, /, **bindings: object
    ) -> list[Row]:
        """The results, as rows with Python values.

        ASK has one row with `boolean`; CONSTRUCT and DESCRIBE have `subject`, `predicate` and `object`.

        Raises:
            ProfileError: a value is missing or wrong.
            BrokerRefused: the broker's own error.
            ConnectionLost: the broker was away for longer than `timeout_s`.
        """
        return LOOP.run(self._inner.query(query, values, **bindings))

    def follow(
        self,
        query: str,
        values: Mapping[str, object] | None = None,
        /,
        *,
        key: str | Iterable[str] = (),
        **bindings: object,
    ) -> Generator[Change]:
        """Each change in the results of a query, for a `for` loop.  The first has the initial results.

        `key` names the variables that tell one thing from another: a row that replaces another with the same key is in
        `change.modified`.  The broker is waited for, and a lost connection resumed; what was missed comes as one change.
        The subscription ends with the loop.

        Raises:
            ProfileError: a value is missing or wrong.
            BrokerRefused: the broker's own error.
        """
        changes = self._inner.follow(query, values, key=key, **bindings)
        return _iterated(self._inner, changes)

    def update(self, update: str, values: Mapping[str, object] | None = None, /, **bindings: object) -> None:
        """Make an update; returns when it is carried out.

        While the broker is away, this waits.  Updates are made in order, and each once.

        Raises:
            ProfileError: a value is missing or wrong.
            BrokerRefused: the broker's own error; nothing has changed.
            OutboxFull: too much waits already.
        """
        LOOP.run(self._inner.update(update, values, **bindings))

    def send(self, update: str, values: Mapping[str, object] | None = None, /, **bindings: object) -> None:
        """Put an update into the outbox, and return at once; it is made in its turn, as by `update`.

        If the broker refuses this update, that is logged and passed to `on_refused`. After any other failure, such as the
        error page of a proxy or an expired token, the update stays in the outbox and is retried.

        Raises:
            ProfileError: a value is missing or wrong.
            OutboxFull: too much waits already.
        """
        LOOP.run(_sent(self._inner, update, {**(values or {}), **bindings}))

    @contextmanager
    def batch(self) -> Iterator[Batch]:
        """Updates that are `add`ed within the `with` are made at its end as one: all or none, with one notification.

        Raises:
            BrokerRefused: the broker's own error; nothing has changed.
        """
        batch = self._inner.new_batch()
        yield batch
        LOOP.run(self._inner.carry_out(batch))

    def sent(self) -> None:
        """Wait until the outbox is empty."""
        LOOP.run(self._inner.sent())

    def close(self) -> None:
        """Close all connections.  What waits in the outbox is lost, or stays in its file for the next run."""
        LOOP.run(self._inner.close())

    def __enter__(self) -> Self:
        LOOP.run(self._inner.__aenter__())
        return self


async def _sent(connection: AsyncConnection, update: str, values: Mapping[str, object]) -> None:
    connection.send(update, values)


def _on_a_thread(function: Callable[..., object]) -> Callable[..., object]:
    return lambda *arguments: asyncio.to_thread(function, *arguments)


def _iterated(connection: AsyncConnection, changes: AsyncGenerator[Change]) -> Generator[Change]:
    try:
        connection.check_process()
        while (change := LOOP.run(_next(changes))) is not None:
            yield change
            connection.check_process()
    finally:
        # Without waiting: the garbage collector may finalize an abandoned loop on the event loop's own thread
        if not connection.is_inherited:
            LOOP.begin(_end(changes))


async def _next(changes: AsyncGenerator[Change]) -> Change | None:
    return await anext(changes, None)


async def _end(changes: AsyncGenerator[Change]) -> None:
    with suppress(RuntimeError):  # it is ending already, as its last step was interrupted
        await changes.aclose()


class connect:  # noqa: N801 - it is called, and what it gives depends on the `with`
    """A connection to a broker, for `with` and for `async with`.

        with connect("building.jsap") as app:
            for change in app.follow("ROOMS", key="room"):

    `broker` is an application profile, or the URL of a broker's HTTP port; of brokers that share a dataset all URLs, with
    commas in between.  Nothing has to be there yet: the broker is
    waited for.  Updates that it is away for are kept in the file `outbox`, or in memory, up to
    `ClientSettings.outbox_bytes`.  `on_refused` hears of updates of `send` that were refused, `on_disconnect` and
    `on_reconnect` of the subscriptions' connection.
    """

    def __init__(
        self,
        broker: Profile | str | PathLike[str] = "http://localhost:8000",
        **options: Unpack[ConnectionOptions],
    ) -> None:
        self._broker = broker
        self._options = options
        self._open: Connection | None = None
        self._open_async: AsyncConnection | None = None

    if not TYPE_CHECKING:  # or type checkers would believe in any name

        def __getattr__(self, name: str) -> NoReturn:
            raise AttributeError(
                f"connect(...) has no {name!r} by itself: write `with connect(...) as app:`, and `app.{name}`; "
                "without a `with`, make a Connection(...), and close it"
            )

    def __enter__(self) -> Connection:
        self._open = Connection(self._broker, **self._options)
        return self._open.__enter__()

    def __exit__(self, *_: object) -> None:
        assert self._open is not None
        self._open.close()

    async def __aenter__(self) -> AsyncConnection:
        self._open_async = AsyncConnection(self._broker, **self._options)
        return await self._open_async.__aenter__()

    async def __aexit__(self, *_: object) -> None:
        assert self._open_async is not None
        await self._open_async.close()
