"""The background work for the graph of one summary.

A job is an ordinary client of the scheduler, and stores nothing but its graph. So subscriptions, rights, followers and
backups need no code for summaries. The store computes the delta of each write, and does not journal an empty one.
"""

from __future__ import annotations

import asyncio
import logging
import time
from typing import Any

from triplewire.broker.config import SummaryConfig
from triplewire.broker.engine.scheduler import Scheduler
from triplewire.broker.errors import BrokerError, RequestTooLarge
from triplewire.broker.model import GraphStoreOperation, GraphStoreWrite, Query, Update
from triplewire.broker.runtime.backoff import Backoff
from triplewire.broker.wire.media import N_TRIPLES

log = logging.getLogger("triplewire.broker.summaries")

GRAPH_PREFIX = "urn:triplewire:summary:"
MIN_OVERDUE_S = 10.0  # a shorter delay is not reported in /health, even if the summary's interval is short
_MAX_RETRY_DELAY_S = 60.0


class SummaryJob:
    """The loop that keeps a summary's graph current. If `section` is not enabled, it drops the graph, and ends.

    Attributes:
        was_attempted: Set when the first run has succeeded or failed.
    """

    def __init__(self, name: str, section: SummaryConfig, scheduler: Scheduler, max_bytes: int) -> None:
        self.was_attempted = asyncio.Event()
        self._path = f"summaries.{name}"
        self._graph = GRAPH_PREFIX + name
        self._section = section
        self._scheduler = scheduler
        self._max_bytes = max_bytes
        self._due_at = time.monotonic()
        self._has_started = False
        self._error = ""
        self._run_count = 0
        self._failure_count = 0
        self._triple_count = 0

    def report(self) -> dict[str, Any]:
        """Return the summary's entry in /health."""
        trouble = self._error
        if not trouble and time.monotonic() - self._due_at > max(self._section.every_s, MIN_OVERDUE_S):
            cause = "its run has not ended" if self._has_started else "the inputs are still catching up"
            trouble = f"the graph is overdue, because {cause}"
        return {
            "runs": self._run_count,
            "failures": self._failure_count,
            "triples": self._triple_count,
            "trouble": trouble,
        }

    async def run(self) -> None:
        """Write the graph now, and then at each interval. A failed run is repeated sooner."""
        self._has_started = True
        interval_s = self._section.every_s
        backoff = Backoff(max_s=_MAX_RETRY_DELAY_S)
        while True:
            started_at = time.monotonic()
            has_succeeded = await self._attempt()
            self.was_attempted.set()
            if not has_succeeded:
                await asyncio.sleep(min(backoff.next_delay_s(), interval_s))
            elif self._section.is_enabled:
                backoff.reset()
                self._due_at = started_at + interval_s
                await asyncio.sleep(self._due_at - time.monotonic())
            else:
                return

    async def _attempt(self) -> bool:
        try:
            if self._section.is_enabled:
                await self._replace_graph()
            else:
                await self._scheduler.submit(Update(f"DROP SILENT GRAPH <{self._graph}>", author=self._path))
        except BrokerError as error:
            if not self._error:
                log.warning("%s has failed, and its graph keeps the old triples: %.500s", self._path, error.description)
            self._error = f"the graph keeps its old triples: {error.description:.500}"
            self._failure_count += 1
            return False
        if self._error:
            log.info("%s works again", self._path)
        self._error = ""
        return True

    async def _replace_graph(self) -> None:
        triples = await asyncio.to_thread((await self._evaluate_query()).decode)
        # The local scheduler refuses this write if another broker has taken over in the meantime.
        write = GraphStoreWrite(GraphStoreOperation.REPLACE, self._graph, triples, author=self._path)
        await self._scheduler.submit(write)
        self._run_count += 1
        self._triple_count = triples.count("\n")

    async def _evaluate_query(self) -> bytearray:
        results = await self._scheduler.query(Query(self._section.query), lambda _: N_TRIPLES)
        body = bytearray()
        try:
            async for chunk in results.chunks():
                body += chunk
                if len(body) > self._max_bytes:
                    raise RequestTooLarge(f"the result has more than {self._max_bytes} bytes (limits.body_bytes)")
        finally:
            results.close()
        return body
