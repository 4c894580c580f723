"""The life cycle of a broker: opening its store and ports, running its periodic tasks, and shutting down gracefully."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import time
from collections.abc import AsyncIterator, Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace
from pathlib import Path
from typing import TYPE_CHECKING, TypeAlias

from triplewire.broker.config import Config, LimitsConfig, SchedulerConfig
from triplewire.broker.dataset.dataset import Dataset
from triplewire.broker.dataset.opening import describe_missing_journal, open_dataset
from triplewire.broker.deletion_clock import DeletionClock
from triplewire.broker.errors import ConfigError, StoreError
from triplewire.broker.readers.launchers import DiskStoreReaderProcessLauncher, ForkedReaderProcessLauncher
from triplewire.broker.readers.pool import ReaderProcessPool
from triplewire.broker.runtime.clock import seconds_since_boot
from triplewire.broker.runtime.file_guard import FileGuard
from triplewire.broker.runtime.sqlite import is_database_damage
from triplewire.broker.store.embedded import EmbeddedStore
from triplewire.broker.store.evaluator import TimeLimitedQueryEvaluator
from triplewire.broker.store.protocol import Store
from triplewire.gates.tls import ServerCertificate

from . import programs
from .access.credentials import ReloadableCredentials
from .clock_keeping import run_dataset_with_clock
from .parts.derivers import start_derivers
from .ports import ListeningAddresses, bind_http_sockets, open_http_ports, open_websocket_ports
from .settings.checking import CheckedSettings, check_settings
from .settings.reloading import SettingsReloader
from .settings.source import SettingsSource
from .status import format_startup_banner
from .wiring import Broker, open_access_control

if TYPE_CHECKING:
    from triplewire.broker.remote_store.store import EndpointStore


log = logging.getLogger("triplewire.broker.app")

_MAX_REMOTE_ENDPOINT_WAIT_S = 0.5  # after this time, a subscription is evaluated in the background

_STORE_MAINTENANCE_INTERVAL_S = 0.25  # how often to check whether a snapshot or a compaction is due
_HEALTH_CHECK_INTERVAL_S = 1.0
_FILE_CHECK_INTERVAL_S = 1.0

GateOpener: TypeAlias = Callable[
    [Broker, ServerCertificate | None], contextlib.AbstractAsyncContextManager[ListeningAddresses]
]


def open_store(
    config: Config, deletion_clock: DeletionClock | None = None, settings: CheckedSettings | None = None
) -> EmbeddedStore | EndpointStore:
    """Open the embedded or remote store that `config` specifies. Without `settings`, check `config` first.

    Raises:
        ConfigError: A setting is invalid, or the results of the rules or shapes exceed a limit.
        StoreError: The store cannot be opened.
    """
    settings = settings or check_settings(config)
    if config.store.query_endpoint:
        from triplewire.broker.remote_store.store import EndpointStore

        return EndpointStore(config.store, config.sparql, config.limits, _MAX_REMOTE_ENDPOINT_WAIT_S)
    dataset = open_dataset(config.store, config.journal, deletion_clock)
    dataset.warn_of_long_pause()
    scheduler, limits = config.scheduler, config.limits
    readers = open_query_process_pool(dataset, scheduler, limits)
    evaluators = None
    if readers is not None:
        # One process is for the core. Background evaluations reserve their own.
        pool = _create_query_process_pool(dataset, 1, scheduler, limits, has_low_priority=False)
        evaluators = TimeLimitedQueryEvaluator(dataset, pool, limits, scheduler.evaluation_s)
    store = EmbeddedStore(dataset, config.sparql, limits, readers, evaluators, idempotency=config.idempotency)
    try:
        start_derivers(store, settings)
    except BaseException:
        store.close()
        raise
    return store


def open_query_process_pool(
    dataset: Dataset, config: SchedulerConfig, limits: LimitsConfig
) -> ReaderProcessPool | None:
    """Create the pool of processes that run queries on `dataset`, or return None if queries run in threads."""
    if config.reader_isolation != "process":
        return None
    dataset.has_forked_reader_processes = not dataset.is_on_disk
    return _create_query_process_pool(dataset, config.readers, config, limits, has_low_priority=True)


def _create_query_process_pool(
    dataset: Dataset, count: int, config: SchedulerConfig, limits: LimitsConfig, *, has_low_priority: bool
) -> ReaderProcessPool:
    source: ForkedReaderProcessLauncher | DiskStoreReaderProcessLauncher = ForkedReaderProcessLauncher(
        dataset.store_lock, lambda: dataset.store
    )
    if dataset.is_on_disk:
        assert dataset.persistent_storage is not None
        source = DiskStoreReaderProcessLauncher(
            dataset.persistent_storage.directory / "store", dataset.store_lock, lambda: dataset.store
        )
    processes = ReaderProcessPool(
        source,
        count,
        limits.query_bytes,
        config.reader_idle_s,
        config.reader_pending_quads,
        has_low_priority=has_low_priority,
    )
    dataset.add_change_listener(processes.add_delta_to_backlogs, processes.retire_all_processes)
    return processes


@dataclass(frozen=True, slots=True)
class RunningServer:
    """A broker that is serving: its addresses, and the function that SIGHUP calls."""

    addresses: ListeningAddresses
    reload: Callable[[], None]


@contextlib.asynccontextmanager
async def _open_ports(broker: Broker, tls: ServerCertificate | None) -> AsyncIterator[ListeningAddresses]:
    """Serve the broker's gates on its own ports for the duration of the block."""
    config, policy = broker.config, broker.origin_policy
    async with bind_http_sockets(config, tls) as sockets:
        if policy is not None:  # before the stream port's workers get their copies of the policy
            policy.web_interface_ports.update(listener.getsockname()[1] for listener in sockets)
        async with (
            open_websocket_ports(config, broker.create_websocket_gate(), tls, policy) as websockets,
            broker.streams.serve(tls) as stream_addresses,
            open_http_ports(
                config,
                broker.create_router(),
                websockets,
                tls,
                broker.quotas,
                sockets=sockets,
                origin_policy=policy,
            ) as http_addresses,
        ):
            yield replace(http_addresses, **stream_addresses._asdict())


@contextlib.asynccontextmanager
async def serve_broker(
    config: Config,
    open_gates: GateOpener = _open_ports,
    *,
    source: SettingsSource | None = None,
    repair: bool = False,
    clock: Callable[[], int] = time.time_ns,
    monotonic_clock: Callable[[], float] = seconds_since_boot,
) -> AsyncIterator[RunningServer]:
    """Run a broker for the duration of the block. Then finish the accepted requests, flush the store, and close it.

    `open_gates` makes the broker reachable, by default on its own ports. A reload reads `source`; without it, only the
    certificate and the permissions reload.
    With `repair`, a broker on Kafka starts with what is readable of damaged topics. `clock` is as for `Broker`,
    and `monotonic_clock` as for `DeletionClock`.

    Raises:
        ConfigError: A setting, or a file that it names, is invalid.
        StoreError: The store cannot be opened.
        OSError: A port cannot be opened.
    """
    settings = check_settings(config)
    tls = ServerCertificate(config.tls) if config.tls.certificate else None
    file_guard = FileGuard()
    with file_guard.collecting(), contextlib.ExitStack() as stack:
        access_control = stack.enter_context(open_access_control(config))
        deletion_clock = DeletionClock(config.store.confirmed_date, clock, monotonic_clock)
        store = open_store(config, deletion_clock, settings)
        stack.callback(store.close)
        broker = Broker(config, store, access_control, clock, settings)
        if broker.cluster is not None:
            broker.cluster.replica.skips_damage = repair
        credentials = ReloadableCredentials(tls, access_control.reload_permissions)
        broker.status_reporter.credentials = credentials
        broker.status_reporter.file_guard = file_guard
        reloader = None if source is None else SettingsReloader(broker, source, credentials)
        broker.reload_settings = None if reloader is None else reloader.reload
        async with (
            run_dataset_with_clock(broker, deletion_clock),  # first, so that no port opens before the dataset is loaded
            broker.run_automation(),
            open_gates(broker, tls) as addresses,
        ):
            if access_control.authorization_server is not None:
                from .access.sharing import enable_sharing

                stack.enter_context(enable_sharing(config, access_control.authorization_server, addresses))
            if broker.cluster is not None:
                own_url = f"https://{addresses.https}" if addresses.https else f"http://{addresses.http}"
                broker.cluster.replica.election.join(config.journal.url or own_url)
            async with (
                broker.operations_monitor.running(),
                run_periodic_tasks(
                    store,
                    config.journal.fsync_s,
                    broker.status_reporter.health_monitor.poll_component_failures,
                ),
                broker.run_connectors(),
                _check_files_periodically(file_guard),  # late, so that its final check finds all files still open
                contextlib.nullcontext() if reloader is None else reloader.running(),
            ):
                yield RunningServer(addresses, credentials.reload if reloader is None else reloader.reload_soon)
            await broker.close()


@contextlib.asynccontextmanager
async def run_periodic_tasks(store: Store, fsync_s: float, check_health: Callable[[], object]) -> AsyncIterator[None]:
    """Periodically flush `store` to disk, run its maintenance and call `check_health`, while the block runs.

    `check_health` is called on the event loop.

    Every write becomes durable within `fsync_s`.
    """
    # A separate pool, so that a sync never waits for other work in the default executor.
    pool = ThreadPoolExecutor(2, "background")
    tasks = [
        # Half the interval, because a write that arrives as one sync starts must wait for the next.
        asyncio.create_task(_repeat_periodically(fsync_s / 2, store.sync, store.is_sync_due, pool)),
        asyncio.create_task(
            _repeat_periodically(_STORE_MAINTENANCE_INTERVAL_S, store.run_maintenance, store.is_maintenance_due, pool)
        ),
        asyncio.create_task(_repeat_periodically(_HEALTH_CHECK_INTERVAL_S, check_health)),
    ]
    try:
        yield
    finally:
        for task in tasks:
            task.cancel()
        pool.shutdown(wait=False)


@contextlib.asynccontextmanager
async def _check_files_periodically(guard: FileGuard) -> AsyncIterator[None]:
    """Have deleted or replaced files restored while the block runs, and once more at its end."""
    pool = ThreadPoolExecutor(1, "files")
    task = asyncio.create_task(_repeat_periodically(_FILE_CHECK_INTERVAL_S, guard.check, guard.has_files, pool))
    try:
        yield
    finally:
        task.cancel()
        if guard.has_files():
            await asyncio.get_running_loop().run_in_executor(pool, guard.check)
        pool.shutdown(wait=False)


async def _repeat_periodically(
    interval_s: float,
    work: Callable[[], object],
    is_due: Callable[[], bool] = lambda: True,
    pool: ThreadPoolExecutor | None = None,
) -> None:
    """Call `work` every `interval_s` if it is due, in `pool` if one is given. Log failures and keep going."""
    last_error = ""
    while True:
        await asyncio.sleep(interval_s)
        try:
            if not is_due():
                continue
            if pool is None:
                work()
            else:
                await asyncio.get_running_loop().run_in_executor(pool, work)
            last_error = ""
        except Exception as error:  # the next iteration retries
            if last_error != (last_error := repr(error)):  # log a repeated error only once
                is_expected = isinstance(error, StoreError | OSError)
                log.error("a background task failed: %s", error, exc_info=not is_expected)  # noqa: TRY400 - a traceback only for unexpected errors


def run(config: Config, source: SettingsSource | None = None, *, repair: bool = False) -> None:
    """Set up the process and run a broker until it is stopped. With `repair`, set damaged data aside first.

    Raises:
        StoreError: The store cannot be opened.
        JournalDamaged: The stored data is damaged, and `repair` is false.
        OSError: A port cannot be opened.
    """
    programs.configure_server_process(config.log)
    if repair:
        from .backup.side_files import repair_files

        for finding in repair_files(config):
            log.warning("repair: %s", finding)
    elif config.store.data and (loss := describe_missing_journal(Path(config.store.data))):
        # Outputs would report the lost rows as removed, and inputs would use up their waiting messages.
        raise StoreError(f"{loss}; put it back, restore a backup, or start without those updates with --repair")
    try:
        programs.run(
            serve_broker(config, source=source, repair=repair),
            lambda broker: format_startup_banner(config, broker.addresses),
        )
    except (StoreError, ConfigError) as error:
        if is_database_damage(error.__cause__):
            remedy = "replace this file with the one from a backup, or set it aside with --repair"
            raise StoreError(f"{error}; {remedy}") from error
        raise
