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
from triplewire.broker.sparql.guard import check_query_limits
from triplewire.broker.sparql.network_access import refuse_history_clauses
from triplewire.broker.sparql.now import format_now_literal
from triplewire.broker.wire.media import JSON_RESULTS_FORMAT
from triplewire.spu.analysis.analysis import QueryAnalysis
from triplewire.spu.deadlines import now_comparison_deadlines
from triplewire.spu.explanation import explain_query
from triplewire.spu.query_clock import QueryClock, build_next_due_timestamp_queries
from triplewire.spu.timestamp_changes import TimestampChangeCache


class QueryExplainer:
    """The builder of /explain responses, which describe how a subscription to a query would be evaluated.

    Use it only on the event loop.
    """

    def __init__(
        self,
        get_config: Callable[[], Config],
        scheduler: Scheduler,
        analyze_query: Callable[[Query], QueryAnalysis] | None,
        find_background_reason: Callable[[Query], str | None],
    ) -> None:
        """Use `analyze_query` to analyze queries.

        If it is None, every query is explained as fully evaluated after each update. `find_background_reason` says
        why the subscriptions to a query are in the background, if they are.
        """
        self._get_config = get_config
        self._scheduler = scheduler
        self._analyze_query = analyze_query
        self._find_background_reason = find_background_reason

    async def explain(self, query: Query) -> dict[str, Any]:
        """Return a JSON object that says how a subscription to `query` is evaluated and which quad patterns affect it.

        If the results can change without an update, as time passes, `next` is the earliest time at which they may.

        Raises:
            BrokerError: The query is too long or too complex, or reads a history.
        """
        config = self._get_config()
        check_query_limits(query.sparql, config.limits)
        await asyncio.to_thread(refuse_history_clauses, query.sparql, self._scheduler.sparql_config)
        reevaluation_interval_s = config.scheduler.reevaluation_interval_s
        explanation = await asyncio.to_thread(
            explain_query,
            query,
            self._analyze_query,
            reevaluation_interval_s,
            has_exact_deltas=not config.store.query_endpoint,
        )
        description = asdict(explanation.add_background_reason(self._find_background_reason(query)))
        next_change = (
            None
            if self._analyze_query is None
            else await self._find_next_time_driven_change_ns(query, self._analyze_query)
        )
        return (
            description if next_change is None else {**description, "next": f"{format_now_literal(next_change)[1:20]}Z"}
        )

    async def _find_next_time_driven_change_ns(
        self, query: Query, analyze: Callable[[Query], QueryAnalysis]
    ) -> int | None:
        """Return the next time, in nanoseconds, when results may change without an update, or None if unknown."""
        timing = analyze(query).time_dependence
        if timing is None or timing.has_computed_times:  # only a subscription computes those times
            return None
        now = time.time_ns()
        clock_dependence = QueryClock(
            timing,
            analyze,
            self._get_config().scheduler.reevaluation_interval_s,
            lambda _: None,
            TimestampChangeCache(),
        )
        clock_dependence.set_time(now)
        candidates = [] if clock_dependence.next_deadline_ns is None else [clock_dependence.next_deadline_ns]
        for offset, sparql in build_next_due_timestamp_queries(timing, now):
            try:
                earliest = await self._query_first_result_value(replace(query, sparql=sparql))
            except BrokerError:  # too expensive; the explanation is useful without `next`
                return None
            if earliest is not None:
                candidates += [
                    timestamp for timestamp in now_comparison_deadlines(earliest, [offset]) if timestamp > now
                ]
        return min(candidates, default=None)

    async def _query_first_result_value(self, query: Query) -> Term | None:
        results = await self._scheduler.query(query, lambda _: JSON_RESULTS_FORMAT)
        try:
            data = b"".join([chunk async for chunk in results.chunks()])
        finally:
            results.close()
        rows = parse_query_results(data, format=QueryResultsFormat.JSON)
        assert isinstance(rows, QuerySolutions), "it is a SELECT"
        return next((row[0] for row in rows), None)
