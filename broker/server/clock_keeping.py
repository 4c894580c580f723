"""Saving the state of the `DeletionClock` while a server runs, and resuming it on followers, relays and Kafka."""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import AsyncIterator, Awaitable, Callable
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Protocol

from triplewire.broker.config import Config
from triplewire.broker.deletion_clock import (
    SAVE_INTERVAL_S,
    ClockState,
    DeletionClock,
    load_clock_state,
    save_clock_state,
)
from triplewire.broker.shared_state import SharedState, StateChanges

if TYPE_CHECKING:
    from triplewire.broker.replication.writer_role import WriterRole

    from .cluster import KafkaCluster
    from .parts.histories import BrokerHistories

log = logging.getLogger("triplewire.broker.clock")

_NAMESPACE, _KEY = "clock", "state"


class BrokerWithDataset(Protocol):
    """The parts of a broker that decide where the clock's state is kept."""

    config: Config
    cluster: KafkaCluster | None
    histories: BrokerHistories | None
    writer_role: WriterRole

    def run_dataset(self) -> contextlib.AbstractAsyncContextManager[None]:
        """Load the dataset, and keep it current while the block runs."""


@contextlib.asynccontextmanager
async def run_dataset_with_clock(broker: BrokerWithDataset, clock: DeletionClock) -> AsyncIterator[None]:
    """Enter `broker.run_dataset`, resume the clock from its saved state, and save that state while the block runs.

    On Kafka, the state is in the shared state, and only the writer saves it. Otherwise it is in the data directory, or
    else in the directory of the histories. A broker that has none of these saves nothing.
    """
    store, cluster = broker.config.store, broker.cluster
    directory = store.data or (store.history_directory if broker.histories is not None else "")
    if cluster is not None:
        clock.resume(ClockState(0))  # nothing is old until the topic has been read
    elif directory and not store.data:  # opening a data directory has resumed the clock
        from triplewire.broker.history.schema import FILE_SUFFIX

        resume_from_directory(clock, Path(directory), f"*{FILE_SUFFIX}")
    async with broker.run_dataset(), contextlib.AsyncExitStack() as stack:
        if cluster is not None:
            record_time_ms = cluster.replica.replication_state.last_applied_record_time_ms
            _resume_from_cluster(clock, cluster.shared_state, record_time_ms)
            share = partial(_save_in_cluster, clock, cluster.shared_state)
            await stack.enter_async_context(broker.writer_role.run_while_writer(share))
        elif directory:
            await stack.enter_async_context(save_in_directory(clock, Path(directory)))
        yield


def describe_held_deletions(clock: DeletionClock, config: Config) -> str:
    """Say why the clock holds back deletions. Return an empty string if it does not, or if no data has a max age."""
    has_max_age = (
        any(policy.is_enabled for policy in config.retention.values())
        or any(history.is_enabled and history.max_age for history in config.history.values())
        or any(stream.history_s for stream in config.streams.values())
    )
    return clock.describe_hold() if has_max_age else ""


def resume_from_directory(clock: DeletionClock, directory: Path, data_pattern: str) -> None:
    """Resume the clock from the state in `directory`, or else from the newest mtime of the `data_pattern` files."""
    if (state := load_clock_state(directory)) is not None:
        clock.resume(state)
    elif times := [path.stat().st_mtime for path in directory.glob(data_pattern)]:
        clock.resume(ClockState(max(times)))


@contextlib.asynccontextmanager
async def save_in_directory(clock: DeletionClock, directory: Path) -> AsyncIterator[None]:
    """Save the clock's state at the start of the block, periodically, and at its end."""
    save_clock_state(directory, clock)
    try:
        async with _repeat(lambda: asyncio.to_thread(save_clock_state, directory, clock)):
            yield
    finally:
        save_clock_state(directory, clock)


def _resume_from_cluster(clock: DeletionClock, shared_state: SharedState, last_record_time_ms: int) -> None:
    """Continue with the state of the writer's clock, or else from the last record. The replica must be loaded."""
    entries: list[StateChanges] = []
    shared_state.watch(_NAMESPACE, lambda changes: None if entries else entries.append(dict(changes)))
    state = ClockState(last_record_time_ms / 1000 or clock.wall_clock() / 1e9)
    if entries and (text := entries[0].get(_KEY)):
        try:
            state = ClockState.decode(text)
        except ValueError as error:
            log.warning("ignoring the state of the clock in Kafka: %s", error)
    clock.resume(state)


@contextlib.asynccontextmanager
async def _save_in_cluster(clock: DeletionClock, shared_state: SharedState) -> AsyncIterator[None]:
    """Share the clock's state at the start of the writer's term, and then periodically."""
    session = shared_state.open_session(_NAMESPACE)

    async def save() -> None:
        session.put({_KEY: clock.read_state().encode()})
        await session.flush()

    await save()
    async with _repeat(save):
        yield


@contextlib.asynccontextmanager
async def _repeat(save: Callable[[], Awaitable[None]]) -> AsyncIterator[None]:
    async def run() -> None:
        while True:
            await asyncio.sleep(SAVE_INTERVAL_S)
            await save()

    task = asyncio.create_task(run())
    try:
        yield
    finally:
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)
