"""The background tasks of `broker/history/peers.py`: the comparison with the writer, and the work for each switch."""

from __future__ import annotations

import asyncio
import contextlib
from functools import partial

from triplewire.broker.engine.result_stream import call_on_loop
from triplewire.broker.errors import Overloaded, ShuttingDown
from triplewire.broker.history.peers import LateSwitch, PeerHistories
from triplewire.broker.history.recorder import HistoryRecorder
from triplewire.broker.model.writer_definitions import WriterDefinitions
from triplewire.broker.runtime.tasks import run_in_worker
from triplewire.broker.runtime.threads import WorkerThreads

from .history_exchange import DefinitionExchange
from .history_preparation import run_preparation
from .part import PartContext
from .record_sources import create_record_source

_COMPARISON_INTERVAL_S = 1.0
_QUEUE_POLL_INTERVAL_S = 0.02


class PeerTasks:
    """The tasks for the histories of a follower, or of a broker on Kafka. They run from `start` until `close`."""

    def __init__(self, context: PartContext, recorder: HistoryRecorder, exchange: DefinitionExchange) -> None:
        self._context = context
        self._recorder = recorder
        self._exchange = exchange
        self._switches: asyncio.Queue[LateSwitch] = asyncio.Queue()
        self._tasks: list[asyncio.Task[None]] = []
        self._is_closed = False
        # A reload may wait for a switch, so the two cannot share a thread.
        self._worker = WorkerThreads(1, "history switches")
        loop = asyncio.get_running_loop()
        self.histories = PeerHistories(
            recorder,
            context.engine.require_embedded_store(),
            partial(create_record_source, context, loop, self._check_canceled),
            lambda switch: call_on_loop(loop, self._switches.put_nowait, switch),
        )

    def start(self) -> None:
        """Start the tasks, unless they run."""
        if not self._tasks:
            start = self._context.supervisor.start
            self._tasks.append(start("comparing the histories with the writer's", self._compare_periodically))
            self._tasks.append(start("switching a history", self._finish_switches))

    def close(self) -> None:
        """End the tasks. The next start repeats a switch that is unfinished."""
        self._is_closed = True
        for task in self._tasks:
            task.cancel()
        self._worker.stop()

    def _check_canceled(self) -> None:
        if self._is_closed:
            raise ShuttingDown("the broker is stopping")

    async def compare_with(self, writer: WriterDefinitions | None) -> None:
        """Compare the histories with the writer's, unless those are unknown or this broker is the writer."""
        if writer is not None and not self._context.replication.writer_role.is_writer:
            with contextlib.suppress(Overloaded):
                await self._context.engine.compute_on_core(partial(self.histories.compare_with, writer))

    async def _compare_periodically(self) -> None:
        while True:
            await asyncio.sleep(_COMPARISON_INTERVAL_S)
            if self._context.replication.writer_role.is_writer:
                self.histories.skip_comparison()
            elif self._recorder.histories:
                await self.compare_with(await self._exchange.fetch())

    async def _finish_switches(self) -> None:
        while True:
            switch = await self._switches.get()
            try:
                await self._fill_backlog(switch)
            except ShuttingDown:
                return
            except Exception as error:  # noqa: BLE001 - the history's queue waits for a decision
                with contextlib.suppress(ShuttingDown):
                    await self._context.engine.compute_on_core(partial(self.histories.give_up, switch, str(error)))
            finally:
                switch.preparation.release_snapshot()
                self._recorder.remove_late_preparation(switch.preparation)

    async def _fill_backlog(self, switch: LateSwitch) -> None:
        engine, preparation = self._context.engine, switch.preparation
        # The replay starts at the file's last point, which may still be in the queue.
        while not preparation.backlog.is_next.is_set():  # noqa: ASYNC110 - the event belongs to a thread
            await asyncio.sleep(_QUEUE_POLL_INTERVAL_S)
        check = self._check_canceled
        await run_preparation(preparation, engine, self._worker, check, create_scan_check=lambda: check)
        await engine.compute_on_core(preparation.stop_following)
        await run_in_worker(self._worker, partial(preparation.finish_at, switch.position))
        preparation.backlog.is_decided.set()
