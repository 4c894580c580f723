"""Opening the store that the settings specify, with its reader processes."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from typing import TYPE_CHECKING, TypeAlias

from triplewire.broker.config import Config, LimitsConfig, SchedulerConfig
from triplewire.broker.dataset.costs.churn import DeletedQuadTracker
from triplewire.broker.dataset.dataset import Dataset
from triplewire.broker.dataset.opening import open_dataset
from triplewire.broker.journal.copy_folder import check_is_not_copy, check_may_hold_copy
from triplewire.broker.journal.directory_format import check_format
from triplewire.broker.readers.launchers import (
    DiskStoreReaderProcessLauncher,
    ForkedReaderProcessLauncher,
    ReaderProcessLauncher,
)
from triplewire.broker.readers.pool import ReaderProcessPool
from triplewire.broker.runtime.deletion_clock import DeletionClock
from triplewire.broker.sparql.oxigraph.store import OxigraphStore
from triplewire.broker.store.embedded import EmbeddedStore
from triplewire.broker.store.evaluator import TimeLimitedQueryEvaluator

from .parts.deriver_swap import start_derivers
from .parts.derivers import DeriversPart
from .settings.checking import check_settings

if TYPE_CHECKING:
    from triplewire.broker.remote_store.store import EndpointStore

_MAX_REMOTE_ENDPOINT_WAIT_S = 0.5  # after this time, a subscription is evaluated in the background

StoreTaker: TypeAlias = Callable[[], OxigraphStore]  # returns an in-memory store that already has data


def check_kind_of_directory(config: Config) -> None:
    """Raise `StoreError` if the directory has a newer format, or is a single broker's for a copy, or the reverse."""
    if config.store.data:
        check_format(Path(config.store.data))
        check = check_may_hold_copy if config.is_copy else check_is_not_copy
        check(Path(config.store.data))


def open_store(config: Config, deletion_clock: DeletionClock | None = None) -> EmbeddedStore | EndpointStore:
    """Check the settings, and open their store with its rules and shapes, for use without a broker.

    Raises:
        ConfigError: A setting is invalid, or the results of the rules exceed a limit.
        StoreError: The store cannot be opened.
    """
    settings = check_settings(config)
    store = open_store_without_derivers(config, deletion_clock)
    try:
        if isinstance(store, EmbeddedStore):
            start_derivers(store, config, settings.sections[DeriversPart])
    except BaseException:
        store.close()
        raise
    return store


def open_store_without_derivers(
    config: Config, deletion_clock: DeletionClock | None, take_store: StoreTaker | None = None
) -> EmbeddedStore | EndpointStore:
    """Open the embedded or remote store that `config` specifies. Raise `StoreError` if that fails.

    `take_store` provides the initial data, and is only for settings that keep the dataset in memory.
    """
    if config.store.query_endpoint:
        from triplewire.broker.remote_store.store import EndpointStore

        return EndpointStore(config.store, config.sparql, config.limits, _MAX_REMOTE_ENDPOINT_WAIT_S)
    if take_store is None:
        dataset = open_dataset(
            config.store, config.journal, deletion_clock, allows_full_disk=True, is_follower=bool(config.follow.url)
        )
    else:
        store = take_store()
        dataset = Dataset(store, DeletedQuadTracker(len(store)), deletion_clock=deletion_clock)
    dataset.warn_of_long_pause()
    scheduler, limits = config.scheduler, config.limits
    readers = open_query_process_pool(dataset, scheduler, limits)
    evaluators = None
    if readers is not None:
        # One process is for the core. Background evaluations reserve their own.
        pool = _create_query_process_pool(dataset, 1, scheduler, limits, has_low_priority=False)
        evaluators = TimeLimitedQueryEvaluator(dataset, pool, limits, scheduler.evaluation_s)
    return EmbeddedStore(
        dataset,
        config.sparql,
        limits,
        readers,
        evaluators,
        idempotency=config.idempotency,
    )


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
    launcher: ReaderProcessLauncher
    if dataset.is_on_disk:
        assert dataset.directory is not None
        copier = dataset.open_store_copier(dataset.directory / "store")
        launcher = DiskStoreReaderProcessLauncher(copier)
        add_write_listener = copier.write_listeners.append
    else:
        launcher = ForkedReaderProcessLauncher(dataset.store_lock, lambda: dataset.store)
        add_write_listener = dataset.add_change_listener
    processes = ReaderProcessPool(
        launcher,
        count,
        limits.query_bytes,
        config.reader_idle_s,
        config.reader_pending_quads,
        has_low_priority=has_low_priority,
    )
    add_write_listener(processes.add_delta_to_backlogs)
    dataset.add_store_replaced_listener(processes.retire_all_processes)
    return processes
