"""The evaluations that wait for a background thread.

They start in order, except that awaited queries go first, because updates wait for their initial results. All subscribe
requests for one query count as one.

The cost of a query that the core has not tried is unknown, and a short one should not wait for other clients' long
ones. So each such query gets a *trial*: an evaluation with a short time limit, on a thread of its own. Trials take the
newest query first, because the oldest are the next to start anyway. A failed trial costs a reader process, so similar
queries then get none for a while.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Callable

from triplewire.broker.engine.query_group import BackgroundQueryGroup
from triplewire.broker.model import Query, SubscribeRequest
from triplewire.broker.sparql.budget import SlowQueryCooldowns, query_fingerprint


class EvaluationBacklog:
    """The queries whose subscribers wait for initial results, and the groups whose results are stale."""

    def __init__(self) -> None:
        self._entries: OrderedDict[Query | BackgroundQueryGroup, list[SubscribeRequest]] = OrderedDict()
        self._untried_queries: dict[Query, None] = {}
        self._trial_cooldowns = SlowQueryCooldowns()

    def __len__(self) -> int:
        return len(self._entries)

    def __contains__(self, query: Query) -> bool:
        return query in self._entries

    def add_group(self, group: BackgroundQueryGroup) -> None:
        """Queue the evaluation of a group."""
        self._entries[group] = []
        if group.is_awaited:
            self._entries.move_to_end(group, last=False)

    def add_request(self, request: SubscribeRequest, *, needs_trial: bool = False) -> None:
        """Queue a subscribe request, together with any earlier ones for its query."""
        self._entries.setdefault(request.query, []).append(request)
        if request.query.is_awaited:
            self._entries.move_to_end(request.query, last=False)
        if needs_trial:
            self._untried_queries[request.query] = None

    def list_groups(self) -> list[BackgroundQueryGroup]:
        """List the waiting groups."""
        return [key for key in self._entries if isinstance(key, BackgroundQueryGroup)]

    def pop_oldest(self) -> BackgroundQueryGroup | list[SubscribeRequest]:
        """Remove and return a group, or the requests for one query. The backlog must not be empty."""
        key, requests = self._entries.popitem(last=False)
        if isinstance(key, BackgroundQueryGroup):
            return key
        self._untried_queries.pop(key, None)
        return requests

    def pop_for_trial(self) -> list[SubscribeRequest]:
        """Remove and return the requests for the next query to try, or none if no query needs a trial."""
        while self._untried_queries:
            query, _ = self._untried_queries.popitem()
            if not self._trial_cooldowns.should_skip_attempt(query_fingerprint(query.sparql)):
                return self._entries.pop(query)
        return []

    def record_trial(self, query: Query, *, was_too_slow: bool) -> None:
        """Record the outcome of a trial, which decides whether similar queries get one."""
        fingerprint = query_fingerprint(query.sparql)
        if was_too_slow:
            self._trial_cooldowns.start(fingerprint, certain=False)
        else:
            self._trial_cooldowns.clear(fingerprint)

    def remove_requests(self, is_unwanted: Callable[[SubscribeRequest], bool]) -> list[SubscribeRequest]:
        """Remove and return the requests for which `is_unwanted` is true."""
        removed = [request for requests in self._entries.values() for request in requests if is_unwanted(request)]
        removed_ids = set(map(id, removed))
        for query in {request.query for request in removed}:
            self._entries[query] = [request for request in self._entries[query] if id(request) not in removed_ids]
            if not self._entries[query]:
                del self._entries[query]
                self._untried_queries.pop(query, None)
        return removed
