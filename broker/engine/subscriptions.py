"""The registry of subscriptions: which client holds which query, and which query group serves it.

Subscriptions with equal queries share a `QueryGroup`, and so do those whose queries are instances of one query template. A
group is created for a subscribe, but enters the registry only with its first subscription, so a subscribe that fails leaves
nothing behind. It is removed with its last subscription.

While a group is registered, its triple patterns are in an index (`spu/query_index.py`), through which a delta finds the
groups that it can affect.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Hashable
from functools import partial
from heapq import nlargest
from itertools import count
from operator import attrgetter
from typing import Any
from uuid import uuid4

from triplewire.broker.config import LimitsConfig
from triplewire.broker.errors import TooManyRequests, UnknownSubscription
from triplewire.broker.model import (
    PossibleChanges,
    QuadDelta,
    Query,
    SubscribeRequest,
    SubscriberId,
    Subscription,
)
from triplewire.broker.runtime.gc import HeapFreezer
from triplewire.broker.sparql.guard import check_query
from triplewire.broker.sparql.now import format_now_literal
from triplewire.spu.analysis.analysis import QueryAnalysis
from triplewire.spu.analysis.timing import TimeDependence
from triplewire.spu.explanation import describe_time_dependence
from triplewire.spu.instances import ONLY_INSTANCE, TemplateInstance
from triplewire.spu.query_clock import QueryClock
from triplewire.spu.query_index import QueryIndex
from triplewire.spu.units.choice import choose_spu, sharing_key
from triplewire.spu.units.naive import NaiveSpu
from triplewire.spu.units.unit import Spu

from .query_group import BackgroundGroup, QueryGroup
from .timetable import Timetable

_BY_CREATION_ORDER = attrgetter("creation_order")


class SubscriptionRegistry:
    """Registry of all subscriptions of the broker and their query groups. The core owns it.

    Args:
        limits: The limits on subscriptions, queries and results.
        create_full_spu: A factory for the SPU of a query that needs full evaluation.
        analyze: A function that analyzes a query. Without it, every write affects every query.
        has_exact_deltas: Whether the store reports exact deltas. If it does not, every query needs full evaluation.
        timetable: The schedule for groups whose results change with time.
    """

    def __init__(
        self,
        limits: LimitsConfig,
        create_full_spu: Callable[[Query], Spu] = NaiveSpu,
        analyze: Callable[[Query], QueryAnalysis] | None = None,
        *,
        has_exact_deltas: bool = True,
        timetable: Timetable | None = None,
    ) -> None:
        self._limits = limits
        self._create_full_spu = create_full_spu
        self._analyze = analyze
        self._has_exact_deltas = has_exact_deltas
        self.timetable = timetable or Timetable()
        self._query_index: QueryIndex[QueryGroup] = QueryIndex()
        self._creation_counter = count(1)
        self._groups: dict[Hashable, QueryGroup] = {}
        self._groups_by_spuid: dict[str, tuple[QueryGroup, TemplateInstance]] = {}
        self._spuids_by_subscriber: dict[SubscriberId, set[str]] = {}
        # A query can have several background groups. New subscribers join the latest.
        self._background_groups: dict[Query, BackgroundGroup] = {}
        self._gc_tuner = HeapFreezer()
        self._subscription_counts: Counter[tuple[str, str]] = Counter()  # by `QueryGroup.kind`
        self._group_counts: Counter[tuple[str, str]] = Counter()

    def __len__(self) -> int:
        return len(self._groups_by_spuid)

    def has_subscription(self, spuid: str) -> bool:
        """Check whether a subscription with this ID exists."""
        return spuid in self._groups_by_spuid

    # --- query groups -------------------------------------------------------------------------------------------

    def find_affected_groups(self, delta: QuadDelta | PossibleChanges | None) -> list[QueryGroup]:
        """Return the groups whose results a write can affect, oldest first. An unknown delta (None) affects all."""
        if not self._groups or (delta is not None and not delta):
            return []
        if delta is None or self._analyze is None:
            return list(self._groups.values())
        return sorted(self._query_index.find_affected(delta), key=_BY_CREATION_ORDER)

    def find_or_create_group(
        self, query: Query, *, include_background: bool = True
    ) -> tuple[QueryGroup, TemplateInstance]:
        """Return the group that can serve a query, creating it if necessary, and the query's template instance in it.

        A background group of the query takes precedence, unless `include_background` is false.

        Raises:
            RequestTooLarge: The query is longer or more complex than the limits allow.
        """
        check_query(query.sparql, self._limits)
        if include_background and query in self._background_groups:
            group: QueryGroup = self._background_groups[query]
            instance = ONLY_INSTANCE
        elif self._analyze is None:
            group = self._groups.get(query) or self._set_up_group(
                QueryGroup(query, self._create_full_spu(query))
            )
            instance = ONLY_INSTANCE
        else:
            analysis = self._analyze(query)
            shared_group = self._groups.get(sharing_key(analysis)) if self._has_exact_deltas else None
            group = shared_group or self._groups.get(query) or self._create_group(analysis)
            instance = group.instance_for(analysis)
        if group.clock is not None:
            group.clock.advance_unless_due(self.timetable.clock())
        return group, instance

    def background_group(self, query: Query) -> BackgroundGroup | None:
        """Return the background group that new subscribers of a query should join, if there is one."""
        return self._background_groups.get(query)

    def register_background_group(self, group: BackgroundGroup) -> None:
        """Set up a new background group. The caller must add a subscription to it next."""
        group.analysis = None if self._analyze is None else self._analyze(group.query)
        self._set_up_group(group)
        self._background_groups[group.query] = group
        if group.clock is not None:  # a period such as the hour can end before the next write
            group.clock.advance_unless_due(self.timetable.clock())

    def handle_clock_setback(self, now_ns: int) -> None:
        """Reschedule the groups whose results are from the future, after the system clock was set back."""
        for group in list(self._groups.values()):
            if group.clock is not None and group.clock.now_ns > now_ns:
                group.clock.reset_after_setback(now_ns)

    def _create_group(self, analysis: QueryAnalysis) -> QueryGroup:
        """Create a group with the cheapest SPU that is exact for an analyzed query."""
        assert self._analyze is not None
        choice = (
            choose_spu(analysis, self._analyze, self._limits.answer_rows) if self._has_exact_deltas else None
        )
        if choice is None:
            return self._set_up_group(
                QueryGroup(analysis.query, self._create_full_spu(analysis.query), analysis)
            )
        return self._set_up_group(QueryGroup(choice.key, choice.spu, choice.analysis))

    def _set_up_group(self, group: QueryGroup) -> QueryGroup:
        """Number a new group, and give it a clock if its query uses NOW()."""
        group.creation_order = next(self._creation_counter)
        timing = None if group.analysis is None else group.analysis.time_dependence
        if timing is not None:
            assert self._analyze is not None
            if not self._has_exact_deltas:  # without deltas, the stored timestamps cannot be tracked
                timing = TimeDependence(
                    periods=timing.periods, is_predictable=timing.is_predictable and not timing.sources
                )
            schedule = partial(self._schedule_group, group)
            group.clock = QueryClock(timing, self._analyze, self.timetable.poll_interval_s, schedule)
        return group

    def _schedule_group(self, group: QueryGroup, due_at_ns: int) -> None:
        if group.instances:  # an empty group is scheduled when it gets its first subscription
            self.timetable.schedule(group, due_at_ns)

    # --- starting and moving subscriptions ----------------------------------------------------------------------

    def check_capacity(self, subscriber: SubscriberId, replaced_spuid: str | None = None) -> None:
        """Raise TooManyRequests if one more subscription would exceed the broker's or the connection's limit.

        The subscription `replaced_spuid` is about to end, and does not count toward the broker's limit.
        """
        if len(self) - (replaced_spuid in self._groups_by_spuid) >= self._limits.subscriptions:
            raise TooManyRequests(f"the broker holds {len(self)} subscriptions (limits.subscriptions)")
        if self.count_for_subscriber(subscriber) >= self._limits.subscriptions_per_socket:
            raise TooManyRequests(
                f"this connection holds {self._limits.subscriptions_per_socket} subscriptions "
                "(limits.subscriptions_per_socket)"
            )

    def add(self, group: QueryGroup, instance: TemplateInstance, request: SubscribeRequest) -> Subscription:
        """Create a subscription with a new random ID, and add it to a group."""
        spuid = f"sepa://subscription/{uuid4()}"
        subscription = Subscription(
            spuid, request.query, request.subscriber, request.alias, client=request.client
        )
        self._add_to_group(subscription, group, instance)
        self._spuids_by_subscriber.setdefault(request.subscriber, set()).add(spuid)
        self._gc_tuner.adjust(len(self))
        return subscription

    def move(self, subscription: Subscription, group: QueryGroup, instance: TemplateInstance) -> None:
        """Move a subscription to another group."""
        self._remove_from_group(subscription.spuid)
        self._add_to_group(subscription, group, instance)

    def transfer_to_new_connection(self, request: SubscribeRequest) -> bool:
        """Transfer a resumed subscription to its client's new connection. Return False if no subscription matches."""
        assert request.resume is not None
        spuid = request.resume.spuid
        if not self.has_subscription(spuid) or request.resume.sequence is None:
            return False
        subscription = self._get_subscription(spuid)
        if subscription.query != request.query or subscription.client != request.client:
            return False
        self._remove_from_subscriber(spuid, subscription.subscriber)
        self._spuids_by_subscriber.setdefault(request.subscriber, set()).add(spuid)
        subscription.subscriber, subscription.alias = request.subscriber, request.alias
        return True

    def _get_subscription(self, spuid: str) -> Subscription:
        group, instance = self._groups_by_spuid[spuid]
        return group.get_subscription(spuid, instance)

    def _add_to_group(
        self, subscription: Subscription, group: QueryGroup, instance: TemplateInstance
    ) -> None:
        is_new_group = group.key not in self._groups
        if is_new_group:
            self._groups[group.key] = group
            self._group_counts[group.kind] += 1
            if group.analysis is not None:
                self._query_index.add(group, group.analysis)
        group.add_subscription(subscription, instance)
        if is_new_group and group.clock is not None:
            group.clock.reschedule(force=True)
        self._subscription_counts[group.kind] += 1
        self._groups_by_spuid[subscription.spuid] = group, instance

    # --- ending subscriptions -----------------------------------------------------------------------------------

    def unsubscribe(self, spuid: str, subscriber: SubscriberId) -> None:
        """End a subscription at the request of its subscriber.

        Raises:
            UnknownSubscription: The subscriber has no subscription with this ID.
        """
        if spuid not in self._spuids_by_subscriber.get(subscriber, ()):
            raise UnknownSubscription(f"there is no subscription {spuid:.200} on this connection")
        self._end_subscription(spuid, subscriber)

    def end_if_exists(self, spuid: str) -> None:
        """End a subscription if it exists, regardless of its subscriber."""
        if self.has_subscription(spuid):
            self._end_subscription(spuid, self._get_subscription(spuid).subscriber)

    def remove_subscriber(
        self, subscriber: SubscriberId, retained_spuids: frozenset[str] = frozenset()
    ) -> int:
        """End all subscriptions of a subscriber except `retained_spuids`, and return how many ended."""
        spuids = self._spuids_by_subscriber.get(subscriber, set()) - retained_spuids
        for spuid in spuids:
            self._end_subscription(spuid, subscriber)
        self._gc_tuner.adjust(len(self))
        return len(spuids)

    def end_group(self, group: QueryGroup) -> None:
        """End all subscriptions of a group."""
        for subscription in group.subscriptions:
            self._end_subscription(subscription.spuid, subscription.subscriber)

    def _end_subscription(self, spuid: str, subscriber: SubscriberId) -> None:
        self._remove_from_group(spuid)
        self._remove_from_subscriber(spuid, subscriber)

    def _remove_from_group(self, spuid: str) -> None:
        """Remove a subscription from its group, and unregister the group if it is now empty."""
        query = self._get_subscription(spuid).query
        group, instance = self._groups_by_spuid.pop(spuid)
        group.remove_subscription(spuid, instance)
        self._subscription_counts[group.kind] -= 1
        if group.instances:
            return
        del self._groups[group.key]
        self._group_counts[group.kind] -= 1
        self.timetable.unschedule(group)
        if self._background_groups.get(query) is group:
            del self._background_groups[query]
        if group.analysis is not None:
            self._query_index.remove(group, group.analysis)

    def _remove_from_subscriber(self, spuid: str, subscriber: SubscriberId) -> None:
        spuids = self._spuids_by_subscriber[subscriber]
        spuids.discard(spuid)
        if not spuids:
            del self._spuids_by_subscriber[subscriber]

    # --- monitoring, from any thread ----------------------------------------------------------------------------

    @property
    def group_count(self) -> int:
        """The number of query groups."""
        return len(self._groups)

    def count_for_subscriber(self, subscriber: SubscriberId) -> int:
        """Return the number of subscriptions that a subscriber has."""
        return len(self._spuids_by_subscriber.get(subscriber, ()))

    def count_by_kind(self) -> list[dict[str, Any]]:
        """Return the numbers of subscriptions and groups for each combination of strategy and query form."""
        group_counts = self._group_counts.copy()
        return [
            {
                "followed": strategy,
                "form": form,
                "subscriptions": total,
                "units": group_counts[strategy, form],
            }
            for (strategy, form), total in self._subscription_counts.copy().items()
        ]

    def describe_largest_groups(self, limit: int) -> list[dict[str, Any]]:
        """Describe the `limit` groups with the most template instances: an example query, its evaluation, and that count."""
        largest_groups = nlargest(limit, tuple(self._groups.values()), key=lambda group: len(group.instances))
        return [
            {
                "query": query.sparql,
                "followed": self._describe_evaluation(group),
                "cases": len(group.instances),
            }
            for group in largest_groups
            if (query := group.example_query) is not None
        ]

    def _describe_evaluation(self, group: QueryGroup) -> str:
        if group.clock is None:
            return group.describe()
        due_at_ns = group.clock.scheduled_for_ns
        next_change = "" if due_at_ns is None else f", next at {format_now_literal(due_at_ns)[1:20]}Z"
        return f"{group.describe()}{describe_time_dependence(group.clock.time_dependence, self.timetable.poll_interval_s)}{next_change}"
