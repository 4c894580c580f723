"""Saving the state of the `DeletionClock` while a server runs, and resuming it on followers, relays and Kafka."""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import AsyncIterator, Awaitable, Callable
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

from triplewire.broker.config import Config
from triplewire.broker.model.shared_state import SharedState, StateChanges, StateSession
from triplewire.broker.runtime.deletion_clock import (
    CLOCK_FILE_NAME,
    SAVE_INTERVAL_S,
    ClockState,
    DeletionClock,
    load_clock_state,
    save_clock_state,
)
from triplewire.broker.runtime.files import set_aside
from triplewire.broker.runtime.supervisor import Supervisor
from triplewire.gates.stream.stream import STREAMS_FOLDER

if TYPE_CHECKING:
    from .cluster import KafkaCluster

log = logging.getLogger("triplewire.broker.clock")

_NAMESPACE, _KEY = "clock", "state"


def resume_clock(
    clock: DeletionClock, config: Config, cluster: KafkaCluster | None, supervisor: Supervisor
) -> contextlib.AbstractAsyncContextManager[None]:
    """Resume a broker's clock once the dataset is loaded, and return the context in which its state is saved.

    On Kafka, the state is in the shared state, and only the writer saves it. Otherwise it is in the data directory, or
    else in the directory of the histories. A broker that has none of these saves nothing.
    """
    store = config.store
    has_histories = any(history.is_enabled for history in config.history.values())
    if cluster is not None:
        _resume_from_cluster(clock, cluster.shared_state, cluster.replica.replication_state.last_applied_record_time_ms)
        share = partial(_save_in_cluster, clock, cluster.shared_state, supervisor)
        return cluster.replica.writer_role.run_while_writer(supervisor, "sharing the clock", share)
    if config.has_own_journal:  # opening a data directory has resumed the clock
        return save_in_directory(clock, Path(store.data), supervisor)
    if has_histories:
        from triplewire.broker.history.storage.schema import FILE_SUFFIX, HISTORY_FOLDER

        directory = Path(store.history_directory or store.data)
        pattern = f"*{FILE_SUFFIX}" if store.history_directory else f"{HISTORY_FOLDER}/*{FILE_SUFFIX}"
        resume_from_directory(clock, directory, pattern)
        return save_in_directory(clock, directory, supervisor)
    if store.data:  # a follower's, which can have the replay buffers of streams
        resume_from_directory(clock, Path(store.data), f"{STREAMS_FOLDER}/*")
        return save_in_directory(clock, Path(store.data), supervisor)
    return contextlib.nullcontext()


def create_clock_saver(
    clock: DeletionClock, config: Config, cluster: KafkaCluster | None
) -> Callable[[], Awaitable[None]] | None:
    """Return a function that saves the clock's state at once, or None if the dataset does not outlast the broker.

    On Kafka, the function lasts for the current term, and raises `BrokerError` afterwards.
    """
    if cluster is not None:
        return partial(_share_state, clock, cluster.shared_state.open_session(_NAMESPACE))
    if config.has_own_journal:
        return partial(asyncio.to_thread, save_clock_state, Path(config.store.data), clock)
    return None


def describe_held_deletions(clock: DeletionClock, config: Config) -> str:
    """Say why the clock holds back deletions. Return an empty string if it does not, or if no data has a max age."""
    has_max_age = (
        any(policy.is_enabled for policy in config.retention.values())
        or any(alarm.is_enabled for alarm in config.alarms.values())
        or any(history.is_enabled and history.max_age for history in config.history.values())
        or any(stream.history_s for stream in config.streams.values())
    )
    return clock.describe_hold() if has_max_age else ""


def resume_from_directory(clock: DeletionClock, directory: Path, data_pattern: str) -> None:
    """Resume the clock from the state in `directory`, or else from the newest mtime of the `data_pattern` files."""
    if (state := load_clock_state(directory)) is not None:
        clock.resume(state)
        return
    with contextlib.suppress(OSError):
        set_aside(directory / CLOCK_FILE_NAME)  # If the file exists, it is damaged or the user's.
    if times := [path.stat().st_mtime for path in directory.glob(data_pattern)]:
        clock.resume(ClockState(max(times)))


@contextlib.asynccontextmanager
async def save_in_directory(clock: DeletionClock, directory: Path, supervisor: Supervisor) -> AsyncIterator[None]:
    """Save the clock's state at the start of the block, periodically, and at its end."""
    save_clock_state(directory, clock)
    try:
        async with supervisor.repeating(
            "saving the clock", SAVE_INTERVAL_S, lambda: asyncio.to_thread(save_clock_state, directory, clock)
        ):
            yield
    finally:
        save_clock_state(directory, clock)


def _resume_from_cluster(clock: DeletionClock, shared_state: SharedState, last_record_time_ms: int) -> None:
    """Continue with the state of the writer's clock, or else from the last record. The replica must be loaded."""
    entries: list[StateChanges] = []

    def follow(changes: StateChanges) -> None:
        if not entries:
            entries.append(dict(changes))
        elif text := changes.get(_KEY):  # a takeover continues from the last writer's time
            with contextlib.suppress(ValueError):
                clock.reached_s = ClockState.decode(text).reached_s

    shared_state.watch(_NAMESPACE, follow)
    state = ClockState(last_record_time_ms / 1000 or clock.wall_clock() / 1e9)
    if entries and (text := entries[0].get(_KEY)):
        try:
            state = ClockState.decode(text)
        except ValueError as error:
            log.warning("ignoring the state of the clock in Kafka: %s", error)
    clock.resume(state)


@contextlib.asynccontextmanager
async def _save_in_cluster(
    clock: DeletionClock, shared_state: SharedState, supervisor: Supervisor
) -> AsyncIterator[None]:
    """Share the clock's state at the start of the writer's term, and then periodically."""
    save = partial(_share_state, clock, shared_state.open_session(_NAMESPACE))
    await save()
    async with supervisor.repeating("saving the clock", SAVE_INTERVAL_S, save):
        yield


async def _share_state(clock: DeletionClock, session: StateSession) -> None:
    session.put({_KEY: clock.read_state().encode()})
    await session.flush()
