"""The life cycle of a broker: opening its store and ports, running its periodic tasks, and shutting down gracefully."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import time
from collections.abc import AsyncIterator, Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import TypeAlias

from triplewire.broker.config import Config
from triplewire.broker.dataset.opening import describe_missing_journal
from triplewire.broker.errors import ConfigError, StoreError
from triplewire.broker.journal.commit_lock import RELEASE_INTERVAL_S, CommitLock
from triplewire.broker.model.lifecycle import Status
from triplewire.broker.runtime.clock import seconds_since_boot
from triplewire.broker.runtime.deletion_clock import ClockState, DeletionClock
from triplewire.broker.runtime.file_guard import FileGuard
from triplewire.broker.runtime.sqlite import is_database_damage
from triplewire.broker.runtime.supervisor import Supervisor
from triplewire.broker.runtime.threads import check_room_for_threads
from triplewire.broker.store.embedded import EmbeddedStore
from triplewire.broker.store.protocol import Store
from triplewire.gates.tls import ServerCertificate

from . import programs, routes
from .access.own_graph_watch import watch_for_own_graphs
from .access.owner import publish_owner_files
from .banner import format_startup_banner
from .clock_keeping import resume_clock
from .disk_monitor import DiskMonitor
from .geometry_watch import GeometryWatch
from .ports import ListeningAddresses, bind_http_sockets, open_http_ports, open_websocket_ports
from .protection import ProtectionKeeper, check_protection
from .settings.checking import CheckedSettings, check_settings
from .settings.literal_graphs import LiteralGraphWatcher
from .settings.source import SettingsSource
from .stores import StoreTaker, check_kind_of_directory, open_store_without_derivers
from .wiring import Broker, open_access_control

log = logging.getLogger("triplewire.broker.app")

_STORE_MAINTENANCE_INTERVAL_S = 0.25  # how often to check whether a snapshot or a compaction is due
_HEALTH_CHECK_INTERVAL_S = 1.0
_FILE_CHECK_INTERVAL_S = 1.0
_OTHER_WORKER_THREADS = 2  # the core, and the thread for short tasks

GateOpener: TypeAlias = Callable[
    [Broker, ServerCertificate | None], contextlib.AbstractAsyncContextManager[ListeningAddresses]
]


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
            open_websocket_ports(config, routes.create_websocket_gate(broker), tls, policy) as websockets,
            broker.streams.serve(tls) as stream_addresses,
            open_http_ports(
                config,
                routes.create_router(broker),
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
    take_store: StoreTaker | None = None,
    clock: Callable[[], int] = time.time_ns,
    monotonic_clock: Callable[[], float] = seconds_since_boot,
    has_authorize_function: bool = False,
) -> AsyncIterator[RunningServer]:
    """Run a broker for the duration of the block. Then finish the accepted requests, flush the store, and close it.

    `open_gates` makes the broker reachable, by default on its own ports. A reload reads `source`; without it, only the
    certificate and the permissions reload.
    With `repair`, a broker on Kafka starts with what is readable of damaged topics. `clock` is as for `Broker`,
    and `monotonic_clock` as for `DeletionClock`. `take_store` provides the initial data of a broker in memory.
    `has_authorize_function` says that `open_gates` logs the clients in.

    Raises:
        ConfigError: A setting, or a file that it names, is invalid.
        StoreError: The store cannot be opened.
        OSError: A port cannot be opened.
    """
    settings = check_settings(config)
    check_kind_of_directory(config)  # before the logins create their files
    check_protection(config, has_authorize_function=has_authorize_function)
    tls = ServerCertificate(config.tls) if config.tls.certificate else None
    file_guard = FileGuard()
    async with contextlib.AsyncExitStack() as stack:
        stack.enter_context(file_guard.collecting())
        access_control = stack.enter_context(open_access_control(config))
        deletion_clock = DeletionClock(config.store.confirmed_date, clock, monotonic_clock)
        store = open_store_without_derivers(config, deletion_clock, take_store)
        stack.callback(store.close)
        broker = Broker(config, store, access_control, clock=clock, tls=tls, source=source)
        if config.store.data and isinstance(store, EmbeddedStore):
            keeper = ProtectionKeeper(config, store.dataset.store, has_authorize_function=has_authorize_function)
            stack.callback(keeper.close)
            broker.applier.add_listener(lambda _: keeper.record(broker.config))
        broker.status.add_source(lambda: Status(problems={"storage": file_guard.describe_problem()}))
        disk_monitor = DiskMonitor(lambda: broker.config)
        broker.status.add_source(disk_monitor.status)
        has_logins = config.security.enabled or has_authorize_function
        geometry_watch = GeometryWatch(broker.engine, lambda: broker.config, may_show_data=not has_logins)
        broker.status.add_source(geometry_watch.status)
        broker.running_order.block_updates()
        supervisor, reloader = broker.supervisor, broker.reloader
        async with (
            _show_commits_to_backups(supervisor, store),
            _run_dataset(broker, settings, deletion_clock, repair=repair),  # before any port opens
            disk_monitor.running(supervisor),
            open_gates(broker, tls) as addresses,
        ):
            if (server := access_control.authorization_server) is not None:
                from .access.sharing import find_page_url

                server.find_page_url = lambda: find_page_url(config, addresses)
            if addresses.http:
                owner_key = server.owner_key if server else ""
                await stack.enter_async_context(publish_owner_files(config, addresses.http, owner_key, supervisor))
            if broker.replication.cluster is not None:
                own_url = f"https://{addresses.https}" if addresses.https else f"http://{addresses.http}"
                broker.replication.cluster.replica.election.join(config.journal.url or own_url)
            async with (
                access_control.running(supervisor),
                broker.operations_monitor.running(supervisor),
                run_periodic_tasks(
                    supervisor, store, config.journal.fsync_s, broker.status.health_monitor.poll_component_failures
                ),
                broker.running_order.running(),
                broker.applier.resuming_postponed_parts(),
                supervisor.running(
                    "checking graph names", LiteralGraphWatcher(broker.applier, broker.engine.scheduler).run
                ),
                supervisor.running("checking geometries", geometry_watch.run),
                _check_files_periodically(supervisor, file_guard),  # late, so that its last check finds all files open
                contextlib.nullcontext() if reloader is None else reloader.running(),
            ):
                yield RunningServer(addresses, broker.credentials.reload if reloader is None else reloader.reload_soon)
            await broker.close()


@contextlib.asynccontextmanager
async def _run_dataset(
    broker: Broker, settings: CheckedSettings, clock: DeletionClock, *, repair: bool
) -> AsyncIterator[None]:
    """Load the dataset of the broker that this one replicates, apply the settings, and replicate during the block."""
    replication = broker.replication
    if replication.cluster is not None:
        clock.resume(ClockState(0))  # nothing is old until the topic has been read
    async with replication.connected(repair=repair):
        if settings.config.security.enabled and (store := broker.engine.embedded_store) is not None:
            watch_for_own_graphs(store.dataset, broker.access_control.protect_own_graphs)
        saving_clock = resume_clock(clock, settings.config, replication.cluster, broker.supervisor)
        with contextlib.closing(broker.applier):
            await broker.applier.start(settings)
            async with replication.running(broker.supervisor), saving_clock:
                yield


@contextlib.asynccontextmanager
async def _show_commits_to_backups(supervisor: Supervisor, store: Store) -> AsyncIterator[None]:
    """Keep backups from taking a record that may still be refused or lost, while the block runs."""
    storage = store.dataset.persistent_storage if isinstance(store, EmbeddedStore) else None
    if storage is None:
        yield
        return

    async def release() -> None:
        lock.release_up_to(storage.journal.released_sequence_number)

    with contextlib.closing(CommitLock(storage.directory)) as lock:
        await release()
        async with supervisor.repeating("showing commits to backups", RELEASE_INTERVAL_S, release):
            yield


@contextlib.asynccontextmanager
async def run_periodic_tasks(
    supervisor: Supervisor, store: Store, fsync_s: float, check_health: Callable[[], object]
) -> AsyncIterator[None]:
    """Periodically flush `store` to disk, run its maintenance and call `check_health`, while the block runs.

    `check_health` is called on the event loop.

    Every write becomes durable within `fsync_s`.
    """
    # A separate pool, so that a sync never waits for other work in the default executor.
    pool = ThreadPoolExecutor(2, "background")
    sync = partial(_run_if_due, store.is_sync_due, store.sync, pool)
    maintain = partial(_run_if_due, store.is_maintenance_due, store.run_maintenance, pool)

    async def poll_health() -> None:
        check_health()

    try:
        async with (
            # Half the interval, because a write that arrives as one sync starts must wait for the next.
            supervisor.repeating("syncing the store", fsync_s / 2, sync),
            supervisor.repeating("maintaining the store", _STORE_MAINTENANCE_INTERVAL_S, maintain),
            supervisor.repeating("checking the health", _HEALTH_CHECK_INTERVAL_S, poll_health),
        ):
            yield
    finally:
        pool.shutdown(wait=False)


@contextlib.asynccontextmanager
async def _check_files_periodically(supervisor: Supervisor, guard: FileGuard) -> AsyncIterator[None]:
    """Have deleted or replaced files restored while the block runs, and once more at its end."""
    pool = ThreadPoolExecutor(1, "files")
    check = partial(_run_if_due, guard.has_files, guard.check, pool)
    try:
        async with supervisor.repeating("checking the files", _FILE_CHECK_INTERVAL_S, check):
            yield
    finally:
        await check()
        pool.shutdown(wait=False)


async def _run_if_due(is_due: Callable[[], bool], work: Callable[[], object], pool: ThreadPoolExecutor) -> None:
    if is_due():
        await asyncio.get_running_loop().run_in_executor(pool, work)


def run(
    config: Config, source: SettingsSource | None = None, *, repair: bool = False, take_store: StoreTaker | None = None
) -> None:
    """Set up the process and run a broker until it is stopped. With `repair`, set damaged data aside first.

    Raises:
        StoreError: The store cannot be opened.
        JournalDamaged: The stored data is damaged, and `repair` is false.
        OSError: A port cannot be opened.
    """
    check_room_for_threads(_OTHER_WORKER_THREADS + config.scheduler.readers + config.scheduler.evaluators)
    programs.configure_server_process(config.log)
    check_kind_of_directory(config)
    check_protection(config)  # before a repair changes anything
    if repair:
        from triplewire.broker.backup.side_files import repair_files

        for finding in repair_files(config):
            log.warning("repair: %s", finding)
    elif config.store.data and (loss := describe_missing_journal(Path(config.store.data))):
        # Outputs would report the lost rows as removed, and inputs would use up their waiting messages.
        raise StoreError(f"{loss}; put it back, restore a backup, or start without those updates with --repair")
    try:
        programs.run(
            serve_broker(config, source=source, repair=repair, take_store=take_store),
            lambda broker: format_startup_banner(config, broker.addresses),
        )
    except (StoreError, ConfigError) as error:
        if is_database_damage(error.__cause__):
            remedy = "replace this file with the one from a backup, or set it aside with --repair"
            raise StoreError(f"{error}; {remedy}") from error
        raise
