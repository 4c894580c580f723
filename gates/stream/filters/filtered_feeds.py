"""The cache of filtered views, and its limits. All consumers with the same filter share one `FilteredFeed`.

A view is created for its first consumer, and backfilled from the stream's history in short steps.

A filter that the index can single out costs nothing for other events, so there can be any number of them. A `triple` or
`ask` filter is *limited* if it requires no term, or only terms that many other filters require too. The number of
limited filters is bounded. So is the share of the event loop's time for their backfills, and for others that parse many
events.
"""

from __future__ import annotations

import asyncio
import math
import time
from collections.abc import Callable, Iterable

from triplewire.broker.config import LimitsConfig, StreamGateConfig
from triplewire.broker.errors import Overloaded
from triplewire.gates.stream.feed import Feed

from .filters import UrlParameterFilter, parse_filter
from .index import NO_REQUIREMENT
from .time_budget import EventLoopTimeBudget
from .views import FilteredFeed, FilterRouter

_HISTORY_BACKFILL_STEP_S = 0.02  # without yielding to the event loop
_MIN_IDLE_BEFORE_EVICTION_S = 1.0  # A new consumer has started listening by then.
_MAX_UNLIMITED_PATTERN_FILTERS_PER_KEY = 8
_MAX_UNCHARGED_BACKFILL_EVALUATIONS = 64


class FilteredFeedCache:
    """Cache of filtered views of streams, so that consumers with the same filter share one view.

    The setting `stream.unindexed_filters` limits the number of views whose filters the index cannot single out.
    """

    def __init__(
        self, config: StreamGateConfig, limits: LimitsConfig, clock: Callable[[], float] = time.monotonic
    ) -> None:
        self._max_limited_views = config.unindexed_filters
        self._limits = limits
        self._clock = clock
        self._feed_creation_time_budget = EventLoopTimeBudget(clock)
        self._backfill_lock = asyncio.Lock()
        self._routers_by_stream: dict[Feed, FilterRouter] = {}

    def __len__(self) -> int:
        return sum(map(len, self._routers_by_stream.values()))

    def get_feed(self, feed: Feed, parameters: Iterable[tuple[str, str]]) -> Feed:
        """Return a view of the stream `feed` with the filter in a URL's `parameters`, or `feed` if there is no filter.

        Raises:
            RequestError: A parameter is invalid.
            Overloaded: The limit `stream.unindexed_filters` is reached, or this filter was recently too slow.
        """
        filtered_feed = self._find_or_create_feed(feed, parameters)
        if filtered_feed is None:
            return feed
        self._backfill_feed_from_history(feed, filtered_feed, math.inf)
        return filtered_feed

    async def create_and_backfill_feed(self, feed: Feed, parameters: Iterable[tuple[str, str]]) -> None:
        """Create a filtered view of a stream and fill it with matching past events, yielding to the loop.

        A later call to `get_feed` then finds the view ready, and does not block the event loop.

        Raises:
            BrokerError: See `get_feed`.
        """
        filtered_feed = self._find_or_create_feed(feed, parameters)
        while filtered_feed is not None:
            async with self._backfill_lock:
                if self._backfill_feed_from_history(feed, filtered_feed, _HISTORY_BACKFILL_STEP_S):
                    return
                await asyncio.sleep(0)

    def _backfill_feed_from_history(self, feed: Feed, view: FilteredFeed, max_duration_s: float) -> bool:
        backfill = view.backfill
        started_at = self._clock()
        if backfill is None or view.closed:
            return True
        is_done = view.backfill_from_history(max_duration_s)
        if view in self._routers_by_stream[feed].limited_views or (
            view.filter.reads_body and backfill.evaluation_count > _MAX_UNCHARGED_BACKFILL_EVALUATIONS
        ):
            self._feed_creation_time_budget.charge(self._clock() - started_at)
        return is_done

    def _find_or_create_feed(self, feed: Feed, parameters: Iterable[tuple[str, str]]) -> FilteredFeed | None:
        event_filter = parse_filter(parameters, self._limits)
        if not event_filter:
            return None
        self._drop_closed_streams()
        router = self._routers_by_stream.get(feed)
        if router is None:
            router = self._routers_by_stream[feed] = FilterRouter(feed, self._clock, self._max_limited_views)
        return router.find_view(event_filter) or self._create_view(router, event_filter)

    def _create_view(self, router: FilterRouter, event_filter: UrlParameterFilter) -> FilteredFeed:
        if event_filter.reads_body and self._feed_creation_time_budget.is_exceeded():
            raise Overloaded("too many different filters are being requested")
        requirement = router.index.choose_requirement(event_filter.list_requirements())
        is_limited = event_filter.has_patterns and (
            requirement is NO_REQUIREMENT
            or router.index.count_members(requirement) >= _MAX_UNLIMITED_PATTERN_FILTERS_PER_KEY
        )
        if not is_limited:
            return router.add_view(event_filter, requirement)
        self._ensure_capacity()
        view = router.add_view(event_filter, requirement)
        router.limited_views.add(view)
        return view

    def _count_limited_views(self) -> int:
        return sum(len(router.limited_views) for router in self._routers_by_stream.values())

    def _ensure_capacity(self) -> None:
        if self._count_limited_views() < self._max_limited_views:
            return
        for router in self._routers_by_stream.values():
            router.evict_idle_views(_MIN_IDLE_BEFORE_EVICTION_S)
        if (count := self._count_limited_views()) >= self._max_limited_views:
            raise Overloaded(f"there are {count} different filters that cannot be indexed (stream.unindexed_filters)")

    def _drop_closed_streams(self) -> None:
        for feed in [feed for feed in self._routers_by_stream if feed.closed]:
            self._routers_by_stream.pop(feed).close()
