"""Service that copies every observation value from the broker to a second SPARQL endpoint, which keeps the history.

Values are stored in notification order. While the history endpoint is down or slow, up to `MAX_QUEUED_ROWS`
values are queued here. Then the service stops reading, and the broker buffers values up to its own limits. A value
that is replaced while the service is disconnected is not stored, because a resumed subscription reports only the net
change. The current values are stored at every start, which is idempotent.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging

from pyoxigraph import Literal, NamedNode

from triplewire.broker.errors import BrokerMisbehaved, BrokerRefused
from triplewire.clients import AsyncProducer, ClientSettings, Solution
from triplewire.conf.retries import retry_update
from triplewire.jsap import Profile

from .services import MonitoringConsumer, run_until_done_or_event_set, run_until_first_exit

logger = logging.getLogger("triplewire.conf.monitoring")

MAX_QUEUED_ROWS = 10_000
_QUEUE_DRAIN_TIMEOUT_S = 10.0  # time to store the queued rows at shutdown


class ObservationHistoryWriter(MonitoringConsumer):
    """An agent that copies each new observation value from the broker to the SPARQL endpoint that keeps the history.

    It runs STORE_OBSERVATION for each row added to the results of OBSERVATIONS_VALUES.
    """

    def __init__(self, profile: Profile, settings: ClientSettings | None = None) -> None:
        super().__init__(profile, "OBSERVATIONS_VALUES", settings=settings)
        self.stored_value_count = 0
        self.rejected_value_count = 0
        self._history_update_producer = AsyncProducer(profile, "STORE_OBSERVATION", settings=settings)
        self._queued_rows: asyncio.Queue[Solution] = asyncio.Queue(MAX_QUEUED_ROWS)

    async def run(self) -> None:
        """Copy observation values to the history endpoint until canceled, then store queued ones for a limited time.

        Raises:
            ClientError: The broker is unreachable at startup or rejects the subscription.
        """
        store_task = asyncio.create_task(self._store_queued_rows())
        try:
            await run_until_first_exit(self.stay_subscribed(), asyncio.shield(store_task))
        finally:
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(0 if store_task.done() else _QUEUE_DRAIN_TIMEOUT_S):
                    await self._queued_rows.join()
            store_task.cancel()
            await asyncio.gather(store_task, return_exceptions=True)
            await self._history_update_producer.close()

    async def on_added(self, rows: list[Solution]) -> None:
        """Queue new values for storing, waiting if the queue is full."""
        for row in rows:
            if not self._queued_rows.full():
                self._queued_rows.put_nowait(row)
            elif not await run_until_done_or_event_set(self.stopping_event, self._queued_rows.put(row)):
                return

    async def _store_queued_rows(self) -> None:
        while True:
            row = await self._queued_rows.get()
            try:
                await self._store_row(row)
            finally:
                self._queued_rows.task_done()

    async def _store_row(self, row: Solution) -> None:
        match row:
            case {
                "observation": NamedNode(),
                "unit": NamedNode(),
                "value": Literal(),
                "time": Literal(value=time),
            }:
                # Passed as a string, the time regains the profile's datatype, which the broker's store may have
                # widened.
                values = {
                    "observation": row["observation"],
                    "unit": row["unit"],
                    "value": row["value"],
                    "time": time,
                }
            case _:
                raise BrokerMisbehaved(f"a value without observation, unit, number or time: {row}")
        try:
            await retry_update(lambda: self._history_update_producer.update(values), self._settings)
        except BrokerRefused:
            self.rejected_value_count += 1
            logger.exception("the history endpoint rejected %s", values)
        else:
            self.stored_value_count += 1
