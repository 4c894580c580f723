"""Updates that wait for their broker, in a file or in memory, and the task that sends them in order.

Each has a key from the beginning on, `NAME:NUMBER`, by which the broker knows it when it comes again.  The name is that of
this run, not of the file: were an older copy of the file put in its place, numbers would come twice.
"""

from __future__ import annotations

import asyncio
import inspect
import json
import logging
import os
import sqlite3
import uuid
from contextlib import contextmanager, suppress
from typing import TYPE_CHECKING, NamedTuple

from triplewire.broker.errors import BrokerRefused, ClientError, ConnectionLost, OutboxFull
from triplewire.broker.model import Update
from triplewire.broker.runtime.sqlite import exclusive
from triplewire.clients.application import Addressed
from triplewire.clients.protocol.backoff import Backoff
from triplewire.clients.protocol.flows import Method

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator
    from os import PathLike

    from triplewire.clients.protocol.addresses import Failover
    from triplewire.clients.protocol.exchange import AsyncHttpDriver
    from triplewire.clients.protocol.flows import SparqlFlows
    from triplewire.clients.settings import ClientSettings

MEMORY = ":memory:"
logger = logging.getLogger("triplewire.clients")

# The broker, or what it stands on, can't take anything now; with 504 it may be the update that takes too long.
_AWAY = {429, 502, 503}
_FULL_DISK = "store_error"
_REST_S = 1.0


class QueuedUpdate(NamedTuple):
    """An update and its place in the outbox."""

    place: int
    update: Addressed[Update]


class Outbox:
    """For one thread, and a file for one process.  Without a path it ends with the process."""

    def __init__(self, path: str | PathLike[str] | None, most_bytes: int) -> None:
        """Open it; what waits in the file goes first.

        Raises:
            ClientError: the file can't be used, or another process has it.
        """
        self.is_file = path is not None
        self.path = os.fspath(path) if path is not None else MEMORY
        self._most = most_bytes
        self._name = uuid.uuid4().hex
        with self._own_errors():
            self._file = exclusive(self.path, self)
            # As the broker by default: a loss of power may take the last moment, the end of a process nothing
            self._file.execute("PRAGMA synchronous = NORMAL")
            self._file.execute(
                "CREATE TABLE IF NOT EXISTS updates (place INTEGER PRIMARY KEY AUTOINCREMENT, key TEXT, url TEXT, "
                "method TEXT, sparql TEXT, graphs TEXT)"
            )
            found = self._file.execute("SELECT COUNT(*), TOTAL(LENGTH(CAST(sparql AS BLOB))) FROM updates")
            count, size = found.fetchone()
            self._count, self._size = int(count), int(size)

    def __len__(self) -> int:
        return self._count

    def put(self, to: Addressed[Update]) -> int:
        """Take an update in; returns its place, which is higher than any before.

        Raises:
            OutboxFull: there is no room for it.
            ClientError: the file can't be written.
        """
        update = to.operation
        size = len(update.sparql.encode())
        if self._count and self._size + size > self._most:
            raise OutboxFull(
                f"{self._count} updates of {self._size:,} bytes wait for the broker already: there is no room for more "
                "(outbox_bytes)"
            )
        graphs = json.dumps([update.using_graphs, update.using_named_graphs])
        row = (self._name, to.url, to.method.value, update.sparql, graphs)
        with self._own_errors():
            done = self._file.execute(
                "INSERT INTO updates (key, url, method, sparql, graphs) VALUES (?, ?, ?, ?, ?)", row
            )
        self._count += 1
        self._size += size
        assert done.lastrowid is not None
        return done.lastrowid

    def first(self) -> QueuedUpdate | None:
        """The update whose turn it is; raises ClientError where the file can't be read."""
        with self._own_errors():
            found = self._file.execute("SELECT * FROM updates ORDER BY place LIMIT 1").fetchone()
        if found is None:
            return None
        place, name, url, method, sparql, graphs = found
        using, named = json.loads(graphs)
        update = Update(sparql, tuple(using), tuple(named), key=f"{name}:{place}")
        return QueuedUpdate(place, Addressed(update, url, Method(method)))

    def drop(self, place: int) -> None:
        """It is done, or not wanted any more; raises ClientError where the file can't be written."""
        with self._own_errors():
            gone = self._file.execute(
                "DELETE FROM updates WHERE place = ? RETURNING sparql", (place,)
            ).fetchall()
        for (sparql,) in gone:
            self._count -= 1
            self._size -= len(sparql.encode())

    def close(self) -> None:
        """Let go of the file."""
        self._file.close()

    @contextmanager
    def _own_errors(self) -> Iterator[None]:
        """Raises ClientError for an error of SQLite."""
        try:
            yield
        except sqlite3.Error as error:
            why = "another program has it" if "locked" in str(error) else error
            raise ClientError(f"the outbox {self.path} can't be used: {why}") from error


class Sender:
    """Sends one update at a time, each until the broker has carried it out or refused it; it closes its outbox."""

    def __init__(  # noqa: PLR0913, PLR0917 - what a connection has anyway
        self,
        outbox: Outbox,
        driver: AsyncHttpDriver,
        flows: SparqlFlows,
        settings: ClientSettings,
        on_refused: Callable[[Update, ClientError], object] | None,
        failover: Failover,
    ) -> None:
        self._outbox = outbox
        self._driver = driver
        self._flows = flows
        self._settings = settings
        self._on_refused = on_refused
        self._failover = failover
        self._waiting: dict[int, asyncio.Future[None]] = {}
        self._sending: int | None = None
        self._more = asyncio.Event()
        self._empty = asyncio.Event()
        # Nothing would be lost by an end now: it is empty, or in a file with nobody to send to
        self._safe = asyncio.Event()
        self._task: asyncio.Task[None] | None = None
        self._told: set[asyncio.Future[object]] = set()
        self._closed = False

    def put(self, to: Addressed[Update]) -> int:
        """Take an update in, and begin to send; raises as `Outbox.put` does."""
        if self._closed:
            raise ConnectionLost("this connection is closed")
        place = self._outbox.put(to)
        self.start()
        return place

    def start(self) -> None:
        """Send what waits."""
        self._empty.clear()
        self._safe.clear()
        self._more.set()
        if self._task is None:
            self._task = asyncio.create_task(self._run(), name="triplewire-outbox")

    async def send(self, to: Addressed[Update]) -> None:
        """Take an update in, and wait until it is carried out.

        One that has not begun when the one who waits gives up is not sent any more.

        Raises:
            BrokerRefused: the broker's own error.
            OutboxFull: there is no room for it.
        """
        place = self.put(to)
        answered = self._waiting[place] = asyncio.get_running_loop().create_future()
        try:
            await answered
        except asyncio.CancelledError:
            if self._sending != place and not self._closed:
                self._outbox.drop(place)
            raise
        finally:
            self._waiting.pop(place, None)

    async def sent(self) -> None:
        """Wait until nothing waits any more."""
        if len(self._outbox):
            await self._empty.wait()

    async def close(self) -> None:
        """Send what can be sent within `timeout_s`, and no more; what is in a file stays there."""
        self._closed = True
        if self._task is not None:
            with suppress(TimeoutError):
                async with asyncio.timeout(self._settings.timeout_s):
                    await self._safe.wait()
            self._task.cancel()
            await asyncio.wait({self._task})
        for answered in self._waiting.values():
            if not answered.done():
                answered.set_exception(
                    ConnectionLost("this connection was closed before the update was made")
                )
        if len(self._outbox):
            logger.warning("! %d updates were not sent: %s", len(self._outbox), self._outbox.path)
        self._outbox.close()

    async def _run(self) -> None:
        while True:
            try:
                await self._next()
            except ClientError as error:
                # The outbox's own; what was sent already is known to the broker when it comes again
                logger.error("! %s", error)  # noqa: TRY400 - a full disk needs no traceback
                await asyncio.sleep(_REST_S)

    async def _next(self) -> None:
        queued = self._outbox.first()
        if queued is None:
            self._empty.set()
            self._safe.set()
            self._more.clear()
            await self._more.wait()
            return
        self._sending = queued.place
        try:
            await self._carry_out(queued)
        except Exception as error:  # noqa: BLE001 - whoever waits for it is told
            self._settle(queued, error)
        else:
            self._settle(queued, None)
        self._sending = None
        self._outbox.drop(queued.place)

    async def _carry_out(self, queued: QueuedUpdate) -> None:
        to = queued.update
        backoff = Backoff(self._settings)
        late, told = 0, False
        while True:
            try:
                url = self._failover.there(to.url)
                return await self._driver.run(self._flows.update(url, to.operation, to.method))
            except ConnectionLost as error:
                reason: ClientError = error
            except BrokerRefused as error:
                late += error.status == 504
                if (
                    error.status not in _AWAY
                    and error.code != _FULL_DISK
                    and not 0 < late <= self._settings.retries
                ):
                    raise
                reason = error
            except Exception as error:
                # A function that gives tokens raised: nobody else may lose an update by that
                if isinstance(error, ClientError) or queued.place in self._waiting:
                    raise
                reason = ClientError(f"no token: {error!r}")
            self._failover.go_on()
            if not told:
                logger.warning("= updates wait for the broker: %s", reason)
                told = True
            if self._outbox.is_file:
                self._safe.set()
            await asyncio.sleep(backoff.next_s())

    def _settle(self, queued: QueuedUpdate, error: Exception | None) -> None:
        answered = self._waiting.get(queued.place)
        if answered is not None:
            if not answered.done():
                answered.set_result(None) if error is None else answered.set_exception(error)
        elif isinstance(error, ClientError):
            logger.error("! an update was refused: %s", error)
            if self._on_refused is not None:
                told = asyncio.ensure_future(_called(self._on_refused, queued.update.operation, error))
                self._told.add(told)
                told.add_done_callback(self._told.discard)


async def _called(
    function: Callable[[Update, ClientError], object], update: Update, error: ClientError
) -> object:
    """Beside the sending, so that it may use the connection."""
    try:
        result = function(update, error)
        return await result if inspect.isawaitable(result) else result
    except Exception:
        logger.exception("! on_refused raised")
        return None
