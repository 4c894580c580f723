"""Answers /explain: how a subscription to a query would be followed, and when time alone may change its answer next."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable
from dataclasses import asdict, replace
from typing import Any

from pyoxigraph import QueryResultsFormat, QuerySolutions, parse_query_results

from triplewire.broker.config import Config
from triplewire.broker.engine.scheduler import Scheduler
from triplewire.broker.errors import BrokerError
from triplewire.broker.model import Query, Term
from triplewire.broker.sparql.guard import check_query
from triplewire.broker.sparql.now import written
from triplewire.broker.wire.media import JSON
from triplewire.spu.analysis.analysis import Analysis
from triplewire.spu.explanation import explanation
from triplewire.spu.moments import turns
from triplewire.spu.passing import ClockDependence, first_times


class Explaining:
    """Lives on the event loop."""

    def __init__(
        self, config: Config, scheduler: Scheduler, analyse: Callable[[Query], Analysis] | None
    ) -> None:
        """Without `analyse` nothing is known of queries."""
        self._config = config
        self._scheduler = scheduler
        self._analyse = analyse

    async def explain(self, query: Query) -> dict[str, Any]:
        """The words, the patterns and, where time changes the answer, the `next` moment at which it may.

        Raises:
            BrokerError: the query is too long or too complex.
        """
        check_query(query.sparql, self._config.limits)
        every_s = self._config.scheduler.revisit_s
        found = asdict(await asyncio.to_thread(explanation, query, self._analyse, every_s))
        moment = None if self._analyse is None else await self._next(query, self._analyse)
        return found if moment is None else {**found, "next": f"{written(moment)[1:20]}Z"}

    async def _next(self, query: Query, analyse: Callable[[Query], Analysis]) -> int | None:
        timing = analyse(query).timing
        if timing is None:
            return None
        now = time.time_ns()
        passing = ClockDependence(timing, analyse, self._config.scheduler.revisit_s, lambda _: None)
        passing.arrive(now)
        found = [] if passing.next is None else [passing.next]
        for later, text in first_times(timing, now):
            try:
                first = await self._ask(replace(query, sparql=text))
            except BrokerError:  # too much to do: the words are worth something without it
                return None
            if first is not None:
                found += [moment for moment in turns(first, [later]) if moment > now]
        return min(found, default=None)

    async def _ask(self, query: Query) -> Term | None:
        answer = await self._scheduler.query(query, lambda _: JSON)
        try:
            data = b"".join([chunk async for chunk in answer.chunks()])
        finally:
            answer.close()
        rows = parse_query_results(data, format=QueryResultsFormat.JSON)
        assert isinstance(rows, QuerySolutions), "it is a SELECT"
        return next((row[0] for row in rows), None)
