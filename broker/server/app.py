"""Starts a broker, keeps it running, and ends it: opens its store and its ports, and drains them."""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import AsyncIterator, Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace
from pathlib import Path
from typing import TYPE_CHECKING

from triplewire.broker.config import Config, LimitsConfig, SchedulerConfig
from triplewire.broker.dataset.dataset import Dataset
from triplewire.broker.dataset.opening import open_dataset
from triplewire.broker.errors import StoreError
from triplewire.broker.journal.repair import repair as repair_journal
from triplewire.broker.readers.pool import ReaderProcesses
from triplewire.broker.readers.sources import ForkedStore, OpenedStore
from triplewire.broker.store.embedded import EmbeddedStore, Store
from triplewire.broker.store.evaluators import Evaluators
from triplewire.gates.tls import Certificate
from triplewire.gates.websocket.server import WebSocketGate

from . import programs
from .ports import Listening, http_ports, websocket_ports
from .status import announcement
from .wiring import Broker, admission

if TYPE_CHECKING:
    from triplewire.broker.remote_store.store import EndpointStore


log = logging.getLogger("triplewire.broker.app")

_ENDPOINT_WAIT_S = 0.5  # for one subscription, before it is evaluated beside the core

_KEEP_S = 0.25  # how often is looked whether a snapshot or a renewal is due
_LOOK_S = 1.0


def open_store(config: Config) -> EmbeddedStore | EndpointStore:
    """The dataset that the settings name.

    Raises:
        StoreError: it can't be opened.
    """
    if config.store.query_endpoint:
        from triplewire.broker.remote_store.store import EndpointStore  # noqa: PLC0415 - it brings an HTTP client along

        return EndpointStore(config.store, config.sparql, config.limits, _ENDPOINT_WAIT_S)
    dataset = open_dataset(config.store, config.journal)
    scheduler, limits = config.scheduler, config.limits
    readers = open_readers(dataset, scheduler, limits)
    evaluators = None
    if readers is not None:
        # One for the core itself; those that work beside it are reserved
        pool = _processes(dataset, 1, scheduler, limits)
        evaluators = Evaluators(dataset, pool, limits, scheduler.evaluation_s)
    return EmbeddedStore(dataset, config.sparql, limits, readers, evaluators, idempotency=config.idempotency)


def open_readers(dataset: Dataset, config: SchedulerConfig, limits: LimitsConfig) -> ReaderProcesses | None:
    """What answers queries of a dataset; None where the settings have it done by threads alone."""
    if config.reader_isolation != "process":
        return None
    dataset.is_copied = not dataset.is_disk
    return _processes(dataset, config.readers, config, limits)


def _processes(
    dataset: Dataset, count: int, config: SchedulerConfig, limits: LimitsConfig
) -> ReaderProcesses:
    source: ForkedStore | OpenedStore = ForkedStore(dataset.quiet, lambda: dataset.store)
    if dataset.is_disk:
        assert dataset.kept is not None
        source = OpenedStore(dataset.kept.directory / "store", dataset.quiet, lambda: dataset.store)
    processes = ReaderProcesses(
        source, count, limits.query_bytes, config.reader_idle_s, config.reader_pending_quads
    )
    dataset.listen(processes.told, processes.renewed)
    return processes


@dataclass(frozen=True, slots=True)
class Running:
    """A broker that answers: where it is `listening`, and how its certificate and permissions are read again."""

    listening: Listening
    reread: Callable[[], None]


@contextlib.asynccontextmanager
async def running(config: Config) -> AsyncIterator[Running]:
    """A broker that answers until the block ends; then it drains, flushes and closes.

    Raises:
        ConfigError: the certificate, or something of security, can't be used.
        StoreError: the store can't be opened.
        OSError: a port can't be opened.
    """
    tls = Certificate(config.tls) if config.tls.certificate else None
    with contextlib.ExitStack() as stack:
        admitted = stack.enter_context(admission(config))
        store = open_store(config)
        stack.callback(store.close)
        broker = Broker(config, store, admitted)
        gate = WebSocketGate(
            broker.scheduler,
            config.paths,
            config.limits,
            admitted.authority,
            broker.quotas,
            config.security.renew_s,
            config.security.stranger_s,
            broker.watch.connections,
        )

        def reread() -> None:
            if tls is not None:
                tls.reread()
            admitted.reread()

        async with (
            broker.following(),  # nobody may ask before there is a dataset
            websocket_ports(config, gate, tls) as websockets,
            broker.streams.served(tls) as streams_at,
            http_ports(config, broker.router(), websockets, tls, broker.quotas) as listening,
        ):
            places = replace(listening, **streams_at._asdict())
            if broker.replica is not None:
                at = f"https://{places.https}" if places.https else f"http://{places.http}"
                broker.replica.join(config.journal.url or at)
            async with (
                broker.watch.running(),
                background(store, config.journal.fsync_s, broker.status.well.problems),
                broker.connectors.running(),
            ):
                yield Running(places, reread)
            await broker.close()


@contextlib.asynccontextmanager
async def background(store: Store, fsync_s: float, look: Callable[[], object]) -> AsyncIterator[None]:
    """Until the block ends, have `store` synced and kept, and `look` called on the event loop every second.

    What was written is safe from a loss of power within `fsync_s`.
    """
    # Threads of its own: a sync must not wait for what else is done beside the event loop.
    pool = ThreadPoolExecutor(2, "background")
    tasks = [
        # What comes as one sync begins waits for the next.
        asyncio.create_task(_every(fsync_s / 2, store.sync, store.is_sync_due, pool)),
        asyncio.create_task(_every(_KEEP_S, store.keep, store.is_keep_due, pool)),
        asyncio.create_task(_every(_LOOK_S, look)),
    ]
    try:
        yield
    finally:
        for task in tasks:
            task.cancel()
        pool.shutdown(wait=False)


async def _every(
    seconds: float,
    work: Callable[[], object],
    is_due: Callable[[], bool] = lambda: True,
    pool: ThreadPoolExecutor | None = None,
) -> None:
    """Do `work` again and again: whatever becomes of it once, it is tried again."""
    said = ""
    while True:
        await asyncio.sleep(seconds)
        try:
            if not is_due():
                continue
            if pool is None:
                work()
            else:
                await asyncio.get_running_loop().run_in_executor(pool, work)
            said = ""
        except Exception as error:  # the next time comes
            if said != (said := repr(error)):  # once, and not every second
                is_expected = isinstance(error, StoreError | OSError)
                log.error("! in the background: %s", error, exc_info=not is_expected)  # noqa: TRY400 - a traceback for our own errors only


def run(config: Config, *, repair: bool = False) -> None:
    """Configure logging, raise the limit of open files, and serve; `repair` a damaged journal first.

    Raises:
        StoreError: the store can't be opened.
        JournalDamaged: what is kept can't be trusted, and `repair` was not asked for.
        OSError: a port can't be opened.
    """
    programs.prepare(config.log)
    if repair and config.store.data:
        for finding in repair_journal(Path(config.store.data)).findings:
            log.warning("= repair: %s", finding)
    programs.run(running(config), lambda broker: announcement(config, broker.listening))
