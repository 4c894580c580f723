"""The period after a start or a takeover in which the inputs catch up, while NOW() stands still for the broker.

The broker's own subscriptions continue from the time that they had reached before (`broker/engine/clock_hold.py`).
That time must not be too early, or an output would withdraw a row that it has sent, such as that of a dead sensor. A
broker can be killed at any moment, so it saves a time that is slightly ahead whenever those subscriptions are active.
A time that is slightly too late affects only the deadlines that fall just after the stop.

During a hold, the saved time is the held one, so that a second start continues from there too.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import AsyncIterator, Awaitable, Callable

from triplewire.broker.config import Config
from triplewire.broker.config.connector_kinds import POST
from triplewire.broker.model import ClockTick
from triplewire.spu.deadlines import NS_PER_SECOND
from triplewire.spu.query_clock import HeldTime

from .clock_keeping import create_clock_saver
from .parts.part import PartContext
from .settings.applying import SettingsApplier

log = logging.getLogger("triplewire.broker.app")

_POLL_INTERVAL_S = 0.05
_SAVE_INTERVAL_S = 1.0
_MAX_SUMMARY_WAIT_S = 10.0  # the longest time that the clock stays on hold for a slow summary
_LEAD_NS = 2 * NS_PER_SECOND  # how far the saved time is ahead: enough for the next save to finish


class CatchUp:
    """The controller of a broker's `ClockHold`. It does nothing for a remote store, which has its own clock."""

    def __init__(self, context: PartContext, applier: SettingsApplier) -> None:
        self._context = context
        self._applier = applier
        self._hold = context.engine.subscriptions.clock_hold
        self._read_clock = context.engine.core.clock
        store = context.engine.embedded_store
        self._saved_clock = None if store is None else store.dataset.deletion_clock
        self._save: Callable[[], Awaitable[None]] | None = None
        self._checked_at_ns = 0

    def begin(self, config: Config) -> None:
        """Begin a hold if messages may be waiting for an input. Call this before triggers and outputs start."""
        if self._saved_clock is None or not _waits_for_inputs(config):
            return
        reached_s = self._saved_clock.reached_s
        if not reached_s and config.has_own_journal:
            reached_s = self._saved_clock.resumed_from_s  # an earlier version has written the directory
        if reached_s:
            now_ns = self._read_clock()
            self._hold.begin(HeldTime(min(int(reached_s * NS_PER_SECOND), now_ns), now_ns))
            self._record_time(now_ns)

    def cancel(self) -> None:
        """End the hold, because this broker is no longer the writer."""
        self._hold.end()

    @contextlib.asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        """Run the background tasks that end the hold once the inputs have caught up, and that save the time."""
        context = self._context
        if self._saved_clock is not None:
            self._save = create_clock_saver(self._saved_clock, context.config, context.replication.cluster)
        try:
            async with (
                context.supervisor.running("waiting for the inputs", self._catch_up),
                context.supervisor.repeating("saving the time of the triggers", _SAVE_INTERVAL_S, self._save_if_active),
            ):
                yield
        finally:
            self._save = None

    async def save_time_of_stop(self) -> None:
        """Save the exact time, once the clock causes no more updates."""
        save = self._save
        self._save = None
        if save is not None:
            self._record_time(self._read_clock())
            await save()

    async def _wait_for_inputs(self) -> None:
        limit_s = self._context.config.connectors.catch_up_s
        try:
            async with asyncio.timeout(limit_s):
                while not all(part.has_caught_up() for part in self._applier.parts):  # noqa: ASYNC110
                    await asyncio.sleep(_POLL_INTERVAL_S)
        except TimeoutError:
            if self._hold.held_time is not None:
                log.warning("time takes effect before all inputs have caught up (connectors.catch_up_s = %g)", limit_s)

    async def _catch_up(self) -> None:
        if _waits_for_inputs(self._applier.settings.config):
            await self._wait_for_inputs()
        # Refresh the summaries before the hold ends. Otherwise the delay of an alarm could expire on the basis of a
        # summary that was computed before the broker stopped.
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(_MAX_SUMMARY_WAIT_S):
                await asyncio.gather(*(part.start_after_catch_up() for part in self._applier.parts))
        if self._hold.held_time is None:
            return
        self._hold.end()
        if self._save is not None:  # otherwise the broker is stopping
            # The held deadlines are about to pass, and a kill must not bring back the time before them.
            self._record_time(self._read_clock() + _LEAD_NS)
            await self._save()
            await self._context.engine.scheduler.submit(ClockTick())

    async def _save_if_active(self) -> None:
        now_ns = self._read_clock()
        is_active = self._hold.is_active_between(self._checked_at_ns, now_ns + _LEAD_NS)
        self._checked_at_ns = now_ns
        if self._save is not None:
            self._record_time(now_ns + _LEAD_NS)  # for the clock's own, rare saves
            if is_active and _waits_for_inputs(self._applier.settings.config):
                await self._save()

    def _record_time(self, now_ns: int) -> None:
        assert self._saved_clock is not None
        held_time = self._hold.held_time
        self._saved_clock.reached_s = (now_ns if held_time is None else held_time.now_ns) / NS_PER_SECOND


def _waits_for_inputs(config: Config) -> bool:
    """Check whether catching up is enabled, and the broker has an input whose messages can queue up at a server."""
    has_sources = any(input_.kind not in {None, POST} for input_ in config.inputs.values())
    return has_sources and config.connectors.enabled and config.connectors.catch_up_s > 0
