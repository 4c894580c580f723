"""The content of /explain: how a subscription would be evaluated, and when time alone may next change its results."""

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
    """The source of the explanations for /explain. Use it only on the event loop."""

    def __init__(
        self, config: Config, scheduler: Scheduler, analyze: Callable[[Query], Analysis] | None
    ) -> None:
        """Use `analyze` to analyze queries. If it is None, every query is explained as fully evaluated after each update."""
        self._config = config
        self._scheduler = scheduler
        self._analyze = analyze

    async def explain(self, query: Query) -> dict[str, Any]:
        """Return a description of the evaluation, the query's patterns, and `next`, when time alone may change its results.

        Raises:
            BrokerError: The query is too long or too complex.
        """
        check_query(query.sparql, self._config.limits)
        revisit_s = self._config.scheduler.revisit_s
        description = asdict(await asyncio.to_thread(explanation, query, self._analyze, revisit_s))
        next_change = None if self._analyze is None else await self._next(query, self._analyze)
        return (
            description if next_change is None else {**description, "next": f"{written(next_change)[1:20]}Z"}
        )

    async def _next(self, query: Query, analyze: Callable[[Query], Analysis]) -> int | None:
        """Return the next time, in nanoseconds, at which the results may change without an update, or None if unknown."""
        timing = analyze(query).timing
        if timing is None:
            return None
        now = time.time_ns()
        clock_dependence = ClockDependence(timing, analyze, self._config.scheduler.revisit_s, lambda _: None)
        clock_dependence.arrive(now)
        candidates = [] if clock_dependence.next is None else [clock_dependence.next]
        for offset, sparql in first_times(timing, now):
            try:
                earliest = await self._select_first_value(replace(query, sparql=sparql))
            except BrokerError:  # too expensive; the explanation is useful without `next`
                return None
            if earliest is not None:
                candidates += [timestamp for timestamp in turns(earliest, [offset]) if timestamp > now]
        return min(candidates, default=None)

    async def _select_first_value(self, query: Query) -> Term | None:
        results = await self._scheduler.query(query, lambda _: JSON)
        try:
            data = b"".join([chunk async for chunk in results.chunks()])
        finally:
            results.close()
        rows = parse_query_results(data, format=QueryResultsFormat.JSON)
        assert isinstance(rows, QuerySolutions), "it is a SELECT"
        return next((row[0] for row in rows), None)
