"""The search for the rows that live queries leave out because a spatial function cannot be computed for them.

Subscriptions, triggers, alarm rules, histories and summaries go on without a value for such a row. Their evaluations
cannot report it, because they also meet rows that a later join excludes. So a background task runs their problem
queries (`sparql/geometry/problem_patterns.py`) after the dataset has changed. It pauses, so that the search takes a
small share of one processor, and no update waits for it. The queries of the settings have a loop of their own, because
a client's subscription can be slow to search, and must not delay the report for an alarm rule.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import math
import re
import time
from collections import defaultdict, deque
from collections.abc import Awaitable, Callable, Collection
from dataclasses import replace
from functools import lru_cache, partial
from typing import NamedTuple
from weakref import WeakKeyDictionary

from pyoxigraph import NamedNode, QueryResultsFormat, QuerySolutions, parse_query_results

from triplewire.broker.config import Config
from triplewire.broker.engine.query_group import QueryGroup
from triplewire.broker.errors import BrokerError
from triplewire.broker.model import Query, SubscriberId
from triplewire.broker.model.lifecycle import Status
from triplewire.broker.sparql.geometry.calls import ANY_REASON_FUNCTION
from triplewire.broker.sparql.geometry.functions import FUNCTIONS
from triplewire.broker.sparql.geometry.problem_patterns import PROBLEM_VARIABLE
from triplewire.broker.sparql.problem_search import list_problem_queries
from triplewire.broker.sparql.prologue import Prologue
from triplewire.broker.wire.media import TSV_RESULTS_FORMAT

from .engine import Engine

log = logging.getLogger("triplewire.broker.geometries")

_MIN_PAUSE_S = 2.0
_PAUSE_TO_WORK_RATIO = 50
_MAX_BURST_S = 3.0  # of searching without pauses, since a search can wait for a new process or a busy core
_MAX_UNCHANGED_S = 60.0  # time alone can change the rows of a query
_SUBSCRIPTIONS_PER_ROUND = 20
_MAX_NAMED_PROBLEMS = 5
_CALL_PATTERN = re.compile(rf"(?:{'|'.join(FUNCTIONS)})>?\s*+[(#]")


class _LiveQuery(NamedTuple):
    """A query, the name of its section or "a subscription", and in that case its ID."""

    query: Query
    owner: str
    spuid: str = ""


class _Problem(NamedTuple):
    """The IRIs in a row that cannot be evaluated, and the reason."""

    resources: str
    reason: str


class GeometryWatch:
    """The background task that reports such rows as the problem `geometries`. It needs the embedded store.

    Args:
        engine: The engine that has the subscriptions, including those of triggers and alarm rules.
        get_config: Returns the settings in force.
        may_show_data: Whether each reader of /health may read all graphs. Otherwise only the log names the row.
    """

    def __init__(self, engine: Engine, get_config: Callable[[], Config], *, may_show_data: bool) -> None:
        self._engine = engine
        self._get_config = get_config
        self._may_show_data = may_show_data
        self._is_spatial_by_group: WeakKeyDictionary[QueryGroup, bool] = WeakKeyDictionary()
        self._waiting_subscriptions: deque[_LiveQuery] = deque()
        self._settings_searcher = _Searcher(engine, get_config, self._list_queries_of_settings)
        self._subscriptions_searcher = _Searcher(engine, get_config, self._list_due_subscriptions)

    def status(self) -> Status:
        """Report the rows that the latest searches have found."""
        owners_by_row: dict[str, dict[str, None]] = defaultdict(dict)
        for live, problem in (self._settings_searcher.problems | self._subscriptions_searcher.problems).items():
            owners_by_row[_describe(problem) if self._may_show_data else "a row that the log names"][live.owner] = None
        texts = [f"{', '.join(owners)} cannot evaluate {row}" for row, owners in owners_by_row.items()]
        if len(texts) > _MAX_NAMED_PROBLEMS:
            texts[_MAX_NAMED_PROBLEMS:] = [f"and {len(texts) - _MAX_NAMED_PROBLEMS} more"]
        return Status(problems={"geometries": "; ".join(texts)})

    async def run(self) -> None:
        """Search until the task is canceled."""
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self._settings_searcher.run())
            tasks.create_task(self._subscriptions_searcher.run())

    async def _list_queries_of_settings(self) -> list[_LiveQuery]:
        queries = _list_configured_queries(self._get_config())
        for group in await self._list_spatial_groups(is_awaited=True):
            queries += await self._engine.compute_on_core(partial(_list_members, group))
        return queries

    async def _list_due_subscriptions(self) -> list[_LiveQuery]:
        """Return the subscriptions that have a problem, and the next few of all spatial subscriptions."""
        waiting = self._waiting_subscriptions
        if not waiting:
            for group in await self._list_spatial_groups(is_awaited=False):
                waiting += await self._engine.compute_on_core(partial(_list_members, group))
        queries = list(self._subscriptions_searcher.problems)
        queries += (waiting.popleft() for _ in range(min(_SUBSCRIPTIONS_PER_ROUND, len(waiting))))
        return [live for live in queries if self._engine.subscriptions.has_subscription(live.spuid)]

    async def _list_spatial_groups(self, *, is_awaited: bool) -> list[QueryGroup]:
        groups = self._engine.subscriptions.find_affected_query_groups(None)
        groups = [group for group in groups if group.is_awaited == is_awaited]
        if any(group not in self._is_spatial_by_group for group in groups):
            await asyncio.to_thread(self._classify_groups, groups, self._get_config())
        return [group for group in groups if self._is_spatial_by_group.get(group)]

    def _classify_groups(self, groups: list[QueryGroup], config: Config) -> None:
        """Note which new groups have a spatial function. All queries of a group call the same functions."""
        for group in groups:
            if group not in self._is_spatial_by_group and (query := group.example_query) is not None:
                self._is_spatial_by_group[group] = bool(_list_searches(query.sparql, config))


class _Searcher:
    """A loop that searches the queries which `list_queries` returns for each round.

    Attributes:
        problems: The row that the latest search of each query has found.
    """

    def __init__(
        self, engine: Engine, get_config: Callable[[], Config], list_queries: Callable[[], Awaitable[list[_LiveQuery]]]
    ) -> None:
        self.problems: dict[_LiveQuery, _Problem] = {}
        self._engine = engine
        self._get_config = get_config
        self._list_queries = list_queries
        self._unchanged: set[Query] = set()  # the queries that have been searched since the last write
        self._is_listening = False
        self._has_changed = False
        self._changed_at = 0.0
        self._rested_at = -math.inf  # when the pauses will have made up for all searches so far

    async def run(self) -> None:
        """Search until the task is canceled."""
        while self._engine.embedded_store is not None:
            await asyncio.sleep(_MIN_PAUSE_S)
            with contextlib.suppress(BrokerError):  # the core is busy or closing, and the next round asks again
                await self._search_all(dict.fromkeys(await self._list_queries()))

    async def _search_all(self, queries: Collection[_LiveQuery]) -> None:
        self.problems = {live: problem for live, problem in self.problems.items() if live in queries}
        if queries and not self._is_listening:
            self._is_listening = True
            self._engine.require_embedded_store().dataset.add_change_listener(self._note_change)
        if self._has_changed or time.monotonic() - self._changed_at > _MAX_UNCHANGED_S:
            self._has_changed = False
            self._changed_at = time.monotonic()
            self._unchanged.clear()
        for live in queries:
            if live.query not in self._unchanged:
                started_at = time.monotonic()
                await self._search(live)
                await self._rest(time.monotonic() - started_at)

    async def _rest(self, work_s: float) -> None:
        """Pause after a search, unless the searches have taken less than their share of the time so far."""
        now = time.monotonic()
        self._rested_at = max(self._rested_at, now) + _PAUSE_TO_WORK_RATIO * work_s
        await asyncio.sleep(self._rested_at - now - _PAUSE_TO_WORK_RATIO * _MAX_BURST_S)

    def _note_change(self, _delta: object) -> None:
        self._has_changed = True

    async def _search(self, live: _LiveQuery) -> None:
        try:
            problem = await self._find_problem(live.query)
        except BrokerError as error:
            log.debug("the geometries of %s cannot be checked: %s", live.owner, error.description)
            return
        if problem is None:
            self._unchanged.add(live.query)
            self.problems.pop(live, None)
            return
        if not any(other.owner == live.owner and known == problem for other, known in self.problems.items()):
            log.warning("%s cannot evaluate %s", live.owner, _describe(problem))
        self.problems[live] = problem

    async def _find_problem(self, query: Query) -> _Problem | None:
        for sparql in await asyncio.to_thread(_list_searches, query.sparql, self._get_config()):
            results = await self._engine.scheduler.query(replace(query, sparql=sparql), lambda _: TSV_RESULTS_FORMAT)
            try:
                tsv = b"".join([chunk async for chunk in results.chunks()])
            finally:
                results.close()
            solutions = parse_query_results(tsv, QueryResultsFormat.TSV)
            assert isinstance(solutions, QuerySolutions)
            for row in list(solutions):
                resources = dict.fromkeys(str(term) for term in row if isinstance(term, NamedNode))
                return _Problem(", ".join(resources), row[PROBLEM_VARIABLE].value)
        return None


def _describe(problem: _Problem) -> str:
    row = f"the row with {problem.resources:.300}" if problem.resources else "a row"
    return f"{row}, because {problem.reason}"


def _list_members(group: QueryGroup) -> list[_LiveQuery]:
    """Return each different query of a group once. Call this on the core thread."""
    members = {subscription.query: subscription for subscription in group.subscriptions}
    if group.is_awaited:
        return [_LiveQuery(query, _name_owner(member.subscriber)) for query, member in members.items()]
    return [_LiveQuery(query, _name_owner(member.subscriber), member.spuid) for query, member in members.items()]


def _name_owner(subscriber: SubscriberId) -> str:
    """Name a subscriber. The ID of a trigger begins with its section, and that of a shape's query with `sh:select`."""
    return subscriber.partition(" ")[0] if isinstance(subscriber, str) else "a subscription"


def _list_configured_queries(config: Config) -> list[_LiveQuery]:
    texts = {f"history.{name}": section.query for name, section in config.history.items()}
    texts |= {f"summaries.{name}": section.query for name, section in config.summaries.items()}
    return [_LiveQuery(Query(text), owner) for owner, text in texts.items() if _CALL_PATTERN.search(text)]


def _list_searches(sparql: str, config: Config) -> list[str]:
    """Return the problem queries of a query. One that reads another endpoint is not searched."""
    if not _CALL_PATTERN.search(sparql) or PROBLEM_VARIABLE in sparql:  # the shapes have problem queries of their own
        return []
    return _list_cached_searches(sparql, Prologue.get_cached(config.sparql.base_iri, config.sparql.prefixes))


@lru_cache(maxsize=256)
def _list_cached_searches(sparql: str, defaults: Prologue) -> list[str]:
    try:
        searches = list_problem_queries(sparql, defaults, ANY_REASON_FUNCTION, "*")
    except BrokerError:  # the prefixes have changed since the subscription began
        return []
    return [search for search in searches if " SERVICE " not in search]
