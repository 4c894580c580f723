"""The order in which a broker starts and stops taking updates, and starts and stops all that follows them.

Triggers, outputs and the streams of subscriptions are the broker's *own subscribers*. **A broker takes updates only
while those run**, because a value that is replaced before they have seen it is lost to them for good.

A start, and a takeover on Kafka:

1. Updates are held. A takeover then applies this broker's settings, which a start has done before it opened its ports.
2. The parts start.
3. The own subscribers get their initial results, and the triggers run for their solutions.
4. Updates are admitted.
5. The inputs catch up. Then the summaries run, and only then does the passing of time affect the own subscribers and
   retention (`catch_up.py`).

The end of a term on Kafka comes without warning. Updates are refused at that moment, and then the parts stop.

An orderly stop:

1. The summaries, the inputs and the publishers of streams end, and the streams store their accepted events.
2. Updates are refused, and the clock no longer causes any.
3. The accepted updates are applied, and the triggers run for them.
4. The streams get their last events, and close. Those that store their events write once more, so step 3 is repeated.
5. The outputs queue their last changes, and deliver those that would not outlast the broker.
6. The parts stop. Only then does the scheduler close, and a writer on Kafka leave the election.

Step 3 of a start takes as long as the queries do, each of which ends within `limits.query_s`. If it takes long, the
broker counts as started meanwhile, so that it can be reloaded and stopped. A slow query or receiver must not keep a
broker from stopping, so each wait of a stop has a time limit.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import time
from collections.abc import AsyncIterator
from functools import partial
from typing import Any

from triplewire.broker.errors import BrokerError
from triplewire.broker.model import ClockTick
from triplewire.broker.model.lifecycle import Status

from .catch_up import CatchUp
from .parts.part import Part, PartContext
from .settings.applying import SettingsApplier
from .streams.broker_streams import BrokerEventStreams

log = logging.getLogger("triplewire.broker.app")

_MAX_WAIT_S = 5.0
_POLL_INTERVAL_S = 0.005


class RunningOrder:
    """The runner of a broker's parts, and the operator of its `WriteAdmission`."""

    def __init__(
        self, context: PartContext, applier: SettingsApplier, streams: BrokerEventStreams, catch_up: CatchUp
    ) -> None:
        self._context = context
        self._applier = applier
        self._parts = applier.parts
        self._streams = streams
        self._catch_up = catch_up
        self._scheduler = context.engine.scheduler
        self._admission = self._scheduler.write_admission
        self._role = context.replication.writer_role
        self._awaited_component: tuple[str, float] | None = None  # for /health, with the start of the wait

    def block_updates(self) -> None:
        """Admit no update until the parts run. Call this before any port opens."""
        if self._context.replication.cluster is None:
            self._admission.hold()
            self._catch_up.begin(self._context.config)
        else:
            self._admission.refuse()
            self._role.on_term_end = self._admission.refuse

    @contextlib.asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        """Run the parts during the block, on Kafka for each term as the writer. Its normal end is an orderly stop."""
        if self._context.replication.cluster is None:
            parts = self._run_from_start()
        else:
            parts = self._role.run_while_writer(self._context.supervisor, "the takeover", self._run_term)
        async with parts:
            yield
            await self._stop()

    @contextlib.asynccontextmanager
    async def _run_from_start(self) -> AsyncIterator[None]:
        async with contextlib.AsyncExitStack() as stack:
            stack.callback(self._admission.stop)  # releases the held updates if a part cannot start
            for part in self._parts:
                await stack.enter_async_context(part.running())
            async with self._admitting_updates():
                yield

    @contextlib.asynccontextmanager
    async def _run_term(self) -> AsyncIterator[None]:
        """Run the parts for one term. No caller could handle an error, so a part that cannot start is retried."""
        if self._role.is_writer:  # otherwise the term has ended already, and `open` does nothing
            self._admission.hold()
        async with contextlib.AsyncExitStack() as stack:
            stack.callback(self._admission.refuse)
            self._catch_up.begin(self._applier.settings.config)
            stack.callback(self._catch_up.cancel)
            await self._applier.take_over()
            for part in self._parts:
                was_attempted = asyncio.Event()
                name = f"running the {' and '.join(part.config_fields)}"
                run = partial(_keep_running, part, was_attempted)
                await stack.enter_async_context(self._context.supervisor.running(name, run))
                await was_attempted.wait()
            async with self._admitting_updates():
                yield

    @contextlib.asynccontextmanager
    async def _admitting_updates(self) -> AsyncIterator[None]:
        """Take steps 3 to 5 of a start. If step 3 takes long, they continue during the block."""
        is_admitting = asyncio.Event()

        async def admit() -> None:
            await self._wait_for_start()
            self._admission.open()
            if not self._admission.is_open:  # the broker is stopping, or its term has ended
                is_admitting.set()
                return
            async with self._catch_up.running():
                is_admitting.set()
                await asyncio.Event().wait()

        async with self._context.supervisor.running("waiting for the triggers and outputs", admit):
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(_MAX_WAIT_S):
                    await is_admitting.wait()
            yield

    async def _wait_for_start(self) -> None:
        """Wait until the own subscribers have their initial results, and the triggers have run for those."""
        try:
            self._awaited_component = "outputs", time.monotonic()
            for part in self._parts:
                await part.wait_until_subscribed()
            self._awaited_component = "streams", time.monotonic()
            await self._streams.wait_until_subscribed()
        finally:
            self._awaited_component = None
        while self._role.is_writer and not await self._context.engine.compute_on_core(self._are_parts_current):
            await self._scheduler.submit(ClockTick())
            await asyncio.sleep(_POLL_INTERVAL_S)

    def _are_parts_current(self) -> bool:
        return all(part.is_current() for part in self._parts)

    def status(self) -> Status:
        """Report a long wait for the outputs or the streams. Triggers and alarm rules report theirs by name."""
        component, since = self._awaited_component or ("", time.monotonic())
        if time.monotonic() - since < _MAX_WAIT_S:
            return Status()
        return Status(problems={component: "updates wait until their queries have their first results"})

    async def _stop(self) -> None:
        for part in self._parts:
            await part.end_updates()
        async with _limit_wait("stopping before the streams have stored their events"):
            await self._streams.end_updates()
        self._admission.stop()
        self._scheduler.stop_clock()
        is_current = await self._wait_for_subscribers("stopping before the triggers and outputs have seen all updates")
        async with _limit_wait("stopping before the time of the triggers is saved"):
            await self._catch_up.save_time_of_stop()
        await self._streams.close()
        if is_current:
            await self._wait_for_subscribers("stopping before the triggers and outputs have seen the stored events")
        async with _limit_wait("stopping before the outputs have finished"):
            for part in self._parts:
                await part.finish()

    async def _wait_for_subscribers(self, warning: str) -> bool:
        """Wait until the own subscribers have seen all updates so far. Else log `warning`, and return False."""
        async with _limit_wait(warning):
            for part in self._parts:
                await part.wait_until_subscribed()
            # Only the writer has a moment without updates. An event would cost every request.
            while self._role.is_writer and not await self._check_is_current():  # noqa: ASYNC110
                await asyncio.sleep(_POLL_INTERVAL_S)
            return True
        return False

    async def _check_is_current(self) -> bool:
        engine, subscribers = self._context.engine, self._scheduler.list_internal_subscribers()

        def is_current() -> bool:
            return subscribers.isdisjoint(engine.core.list_outdated_subscribers()) and self._are_parts_current()

        had_pending_writes = self._scheduler.has_pending_writes
        if await engine.compute_on_core(is_current):
            return not had_pending_writes
        await self._scheduler.submit(ClockTick())  # the triggers work off their backlog only at ticks
        return False


async def _keep_running(part: Part[Any], was_attempted: asyncio.Event) -> None:
    try:
        async with part.running():
            was_attempted.set()
            await asyncio.Event().wait()
    finally:
        was_attempted.set()


@contextlib.asynccontextmanager
async def _limit_wait(warning: str) -> AsyncIterator[None]:
    """End the block with a warning if it takes too long, or if the broker cannot finish it, as without Kafka."""
    try:
        async with asyncio.timeout(_MAX_WAIT_S):
            yield
    except TimeoutError:
        log.warning("%s: the wait has ended after %g s", warning, _MAX_WAIT_S)
    except BrokerError as error:
        log.warning("%s: %s", warning, error)
