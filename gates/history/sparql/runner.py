"""The steps of a query that reads histories. The package's docstring explains them."""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections.abc import Callable, Mapping
from dataclasses import replace
from functools import lru_cache, partial
from typing import NamedTuple

from pyoxigraph import QueryResultsFormat, QuerySolutions, parse_query_results

from triplewire.broker.config import Config
from triplewire.broker.engine.result_stream import QueryResultStream
from triplewire.broker.engine.scheduler import QueryStarter, Scheduler
from triplewire.broker.errors import DeadlineExceeded, KeysChanged, RequestError
from triplewire.broker.history.history import History
from triplewire.broker.model import Query, QueryTables, Term
from triplewire.broker.rights import Rights
from triplewire.broker.sparql.guard import check_query_limits
from triplewire.broker.sparql.prologue import Prologue
from triplewire.gates.history.keys_query import evaluate_keys_query
from triplewire.gates.history.read_threads import ReadThreads

from .clauses import SplitQuery, split_query
from .reading import Read, read_tables

_MAX_NARROWED_ATTEMPTS = 3
_MAX_CACHED_QUERY_CHARS = 4096


class _Plan(NamedTuple):
    """A query's text with placeholders, the read for each, and the query's `now`."""

    sparql: str
    reads: list[Read]
    now_us: int


class HistoryQueryRunner:
    """The runner of the queries that may have history clauses. Use it on the event loop, and call `close`."""

    def __init__(
        self, get_histories: Callable[[], Mapping[str, History]], scheduler: Scheduler, config: Config
    ) -> None:
        self._get_histories = get_histories
        self._scheduler = scheduler
        self._limits = config.limits
        self._threads = ReadThreads(config.scheduler, config.limits)
        self._split_cached = lru_cache(maxsize=256)(self._split)

    async def run(self, query: Query, start_query: QueryStarter) -> QueryResultStream:
        """Read the tables of a query, and start the query with them.

        Raises:
            BrokerError: The query is invalid or exceeds a limit, or a range is incomplete.
        """
        started_at = time.monotonic()
        now_us = time.time_ns() // 1000
        rights = Rights(readable_graphs=query.readable_graphs)
        histories = {name: each for name, each in self._get_histories().items() if each.is_readable_with(rights)}
        try:
            async with asyncio.timeout(self._limits.query_s):
                plan = await self._threads.run(lambda _: self._plan(query.sparql, histories, now_us))
                if plan.reads:
                    return await self._run_plan(query, plan, start_query, started_at)
        except TimeoutError as error:
            raise DeadlineExceeded(f"the query took longer than {self._limits.query_s:g} s (limits.query_s)") from error
        return await start_query(query)

    def _plan(self, sparql: str, histories: Mapping[str, History], now_us: int) -> _Plan:
        config = self._scheduler.sparql_config
        split = self._split_cached if len(sparql) <= _MAX_CACHED_QUERY_CHARS else self._split
        parts = split(sparql, Prologue.get_cached(config.base_iri, config.prefixes))
        return _Plan(parts.sparql, _list_reads(parts, histories, now_us), now_us)

    def _split(self, sparql: str, defaults: Prologue) -> SplitQuery:
        check_query_limits(sparql, self._limits)
        return split_query(sparql, defaults)

    async def _run_plan(
        self, query: Query, plan: _Plan, start_query: QueryStarter, started_at: float
    ) -> QueryResultStream:
        sparql, reads, now_us = plan

        async def start_with_keys(keys: dict[str, set[Term]]) -> QueryResultStream:
            rows, warning = await self._threads.run(partial(read_tables, reads, keys, now_us))
            tables = QueryTables(rows, keys, now_us * 1000, started_at)
            results = await start_query(replace(query, sparql=sparql, original_sparql=query.sparql, tables=tables))
            results.warning = warning
            return results

        keys_queries = {text for read in reads for text in read.list_keys_queries().values()}
        keys: dict[str, set[Term]] = {}
        for _ in range(_MAX_NARROWED_ATTEMPTS):
            for text in keys_queries:
                # Keep the keys of earlier attempts, because a key that has left the results often returns.
                earlier_terms = keys.pop(text, set())
                if (terms := await self._find_keys(replace(query, sparql=text))) is not None:
                    keys[text] = terms | earlier_terms
            with contextlib.suppress(KeysChanged):
                return await start_with_keys(keys)
        return await start_with_keys({})

    async def _find_keys(self, keys_query: Query) -> set[Term] | None:
        """Return the results of a keys query, or None if all keys must be read."""
        try:
            if (results := self._scheduler.try_query_inline(keys_query)) is not None:
                terms = {row[0] for row in results.rows}
            else:
                tsv = await evaluate_keys_query(self._scheduler, keys_query)
                terms = await self._threads.run(lambda _: _parse_terms(tsv))
        except RequestError:  # the keys are too many, or the client's query will fail with its own error
            return None
        return None if None in terms else {term for term in terms if term is not None}

    def close(self) -> None:
        """Cancel the reads in progress, and wait for the threads."""
        self._threads.close()


def _list_reads(parts: SplitQuery, histories: Mapping[str, History], now_us: int) -> list[Read]:
    reads = []
    for clause in parts.clauses:
        clause.check_name(histories)
        definition = histories[clause.name].definition
        selection = clause.build_selection(
            definition.key_variables, definition.max_hold_us, definition.restarts, now_us
        )
        reads.append(Read(clause, histories[clause.name], selection))
    return reads


def _parse_terms(tsv: bytes) -> set[Term | None]:
    solutions = parse_query_results(tsv, format=QueryResultsFormat.TSV)
    assert isinstance(solutions, QuerySolutions)
    return {solution[0] for solution in solutions}
