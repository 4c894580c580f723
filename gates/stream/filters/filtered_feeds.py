"""The cache of filtered views, and its limits. All consumers with the same filter share one `FilteredFeed`.

A filter that the index can single out costs nothing for other events, so there can be any number of them. A `triple` or
`ask` filter is *limited* if it requires no term, or only terms that many other filters require too. The number of
limited filters is bounded.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable

from triplewire.broker.config import LimitsConfig, StreamGateConfig
from triplewire.broker.errors import Overloaded
from triplewire.gates.stream.feed import Feed

from .filters import UrlParameterFilter, parse_filter
from .index import NO_REQUIREMENT
from .time_budget import CallLater, DeferredFilterJobs
from .views import FilteredFeed, FilterRouter

_MIN_IDLE_BEFORE_EVICTION_S = 1.0  # A new consumer has started listening by then.
_MAX_UNLIMITED_PATTERN_FILTERS_PER_KEY = 8


class FilteredFeedCache:
    """Cache of filtered views of streams, so that consumers with the same filter share one view.

    The setting `stream.unindexed_filters` limits the number of views whose filters the index cannot single out.
    """

    def __init__(
        self,
        config: StreamGateConfig,
        limits: LimitsConfig,
        clock: Callable[[], float] = time.monotonic,
        call_later: CallLater | None = None,
    ) -> None:
        self._max_limited_views = config.unindexed_filters
        self._limits = limits
        self._clock = clock
        self._deferred_jobs = DeferredFilterJobs(clock, call_later)
        self._routers_by_stream: dict[Feed, FilterRouter] = {}

    def __len__(self) -> int:
        return sum(map(len, self._routers_by_stream.values()))

    def get_feed(self, feed: Feed, parameters: Iterable[tuple[str, str]]) -> Feed:
        """Return a view of the stream `feed` with the filter in a URL's `parameters`, or `feed` if there is no filter.

        Raises:
            RequestError: A parameter is invalid.
            Overloaded: The limit `stream.unindexed_filters` is reached.
        """
        event_filter = parse_filter(parameters, self._limits)
        if not event_filter:
            return feed
        self._drop_closed_streams()
        router = self._routers_by_stream.get(feed)
        if router is None:
            router = self._routers_by_stream[feed] = FilterRouter(
                feed, self._clock, self._deferred_jobs, self._max_limited_views
            )
        return router.find_view(event_filter) or self._create_view(router, event_filter)

    def _create_view(self, router: FilterRouter, event_filter: UrlParameterFilter) -> FilteredFeed:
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
