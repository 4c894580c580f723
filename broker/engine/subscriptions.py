"""The registry of subscriptions: which client holds which query, and which query group serves it.

Subscriptions with equal queries share a `QueryGroup`, and so do those whose queries have the same plan in the
dataflow. A group is created for a subscribe, but enters the registry only with its first subscription, so a subscribe
that fails leaves nothing behind. It is removed with its last subscription.

While a group is registered, its triple patterns are in an index (`spu/query_index.py`), through which a delta finds the
groups that it can affect.
"""

from __future__ import annotations

import weakref
from collections import Counter
from collections.abc import Callable, Hashable
from dataclasses import replace
from functools import partial
from heapq import nlargest
from itertools import count
from operator import attrgetter
from typing import Any
from uuid import uuid4

from triplewire.broker.config import LimitsConfig
from triplewire.broker.errors import TooManyRequests, UnknownSubscription
from triplewire.broker.model import (
    BindingsDelta,
    DatasetView,
    PossibleDatasetChanges,
    QuadDelta,
    Query,
    SubscribeRequest,
    SubscriberId,
    Subscription,
)
from triplewire.broker.runtime.gc import GcFreezePolicy
from triplewire.broker.runtime.write_budget import WriteBudget
from triplewire.broker.sparql.guard import check_query_limits
from triplewire.broker.sparql.long_texts import contains_any
from triplewire.broker.sparql.now import format_date_time
from triplewire.broker.sparql.tree import Select
from triplewire.spu.analysis.analysis import QueryAnalysis, ResultOrder
from triplewire.spu.analysis.occurrence import UnsupportedQuery
from triplewire.spu.dataflow.aligned_queries import align_choices
from triplewire.spu.dataflow.network import DataflowLimits, Network
from triplewire.spu.dataflow.own_graphs import share_plan
from triplewire.spu.dataflow.planner.cache import PlanCache
from triplewire.spu.dataflow.unit import DataflowSpu
from triplewire.spu.explanation import NO_EXACT_DELTAS_REASON, describe_time_dependence
from triplewire.spu.instances import UNPARAMETERIZED_QUERY_INSTANCE, QueryTemplateInstance
from triplewire.spu.lookups.neighbors import NeighborCache
from triplewire.spu.pattern_index import AnchoredPattern
from triplewire.spu.query_clock import QueryClock
from triplewire.spu.query_index import AffectedQueryIndex
from triplewire.spu.timestamp_changes import TimestampChangeCache
from triplewire.spu.units.naive import NaiveSpu
from triplewire.spu.units.unit import Spu, StateUnavailable

from .clock_hold import ClockHold
from .query_group import BackgroundQueryGroup, QueryGroup
from .result_cache import InitialResultCache
from .timetable import QueryDeadlineSchedule

_BY_CREATION_ORDER = attrgetter("creation_order")


class SubscriptionRegistry:
    """Registry of all subscriptions, in groups that share one query evaluation. The core owns it.

    Args:
        limits: The limits on subscriptions, queries and results.
        create_full_spu: A factory for the SPU of a query that needs full evaluation.
        analyze_query: A function that analyzes a query. Without it, every write affects every query.
        has_exact_deltas: Whether the store reports exact deltas. If it does not, every query needs full evaluation.
        timetable: The schedule for groups whose results change with time.
        write_budget: The time after which queries move to the background, or None if they cannot.
    """

    def __init__(
        self,
        limits: LimitsConfig,
        create_full_spu: Callable[[Query], Spu] = NaiveSpu,
        analyze_query: Callable[[Query], QueryAnalysis] | None = None,
        *,
        has_exact_deltas: bool = True,
        timetable: QueryDeadlineSchedule | None = None,
        write_budget: WriteBudget | None = None,
    ) -> None:
        self._limits = limits
        self._create_full_spu = create_full_spu
        self._analyze_query = analyze_query
        self._has_exact_deltas = has_exact_deltas
        self.query_deadline_schedule = timetable or QueryDeadlineSchedule()
        self.clock_hold = ClockHold()
        self.write_budget = write_budget or WriteBudget()
        dataflow_limits = DataflowLimits.from_config(limits, has_background=write_budget is not None)
        self.network = Network(dataflow_limits, self.write_budget)
        self._timestamp_changes = TimestampChangeCache()
        self._plan_cache = PlanCache()
        self._neighbor_cache = NeighborCache()
        self.result_cache = InitialResultCache()
        self._query_index: AffectedQueryIndex[QueryGroup] = AffectedQueryIndex(self._neighbor_cache)
        self._collecting_groups: set[QueryGroup] = set()  # and some that have finished loading since the last write
        self._group_creation_counter = count(1)
        self._query_groups_by_key: dict[Hashable, QueryGroup] = {}
        self._groups_by_subscription_id: dict[str, tuple[QueryGroup, QueryTemplateInstance]] = {}
        self._subscription_ids_by_subscriber: dict[SubscriberId, set[str]] = {}
        # A query can have several background groups. New subscribers join the latest.
        self._background_groups_by_query: dict[Query, BackgroundQueryGroup] = {}
        self._gc_tuner = GcFreezePolicy()
        self._subscription_counts_by_labels: Counter[tuple[str, str]] = Counter()  # by `QueryGroup.metric_labels`
        self._query_group_counts_by_labels: Counter[tuple[str, str]] = Counter()

    def __len__(self) -> int:
        return len(self._groups_by_subscription_id)

    def has_subscription(self, spuid: str) -> bool:
        """Check whether a subscription with this ID exists."""
        return spuid in self._groups_by_subscription_id

    # --- query groups -------------------------------------------------------------------------------------------

    def find_affected_query_groups(
        self, delta: QuadDelta | PossibleDatasetChanges | None, dataset: DatasetView | None = None
    ) -> list[QueryGroup]:
        """Return the groups of subscriptions whose results a write can affect, oldest first; all if `delta` is None.

        With the `dataset` before the write, groups whose constants are not linked to the changed quads are left out.
        """
        if not self._query_groups_by_key or (delta is not None and not delta):
            return []
        if delta is None or self._analyze_query is None:
            return list(self._query_groups_by_key.values())
        groups = self._query_index.find_affected_queries(delta, dataset)
        if self._collecting_groups:
            self._collecting_groups = {group for group in self._collecting_groups if group.spu.is_collecting_writes}
            groups.update(dict.fromkeys(self._collecting_groups))
        return sorted(groups, key=_BY_CREATION_ORDER)

    def begin_write(self, delta: QuadDelta | None, dataset: DatasetView) -> None:
        """Bring the shared caches up to date with a delta that the store has written, and show it to the groups."""
        self.write_budget.begin_write()
        if delta is not None:
            self._neighbor_cache.invalidate(delta)
            self.network.begin_write(delta, dataset)

    def end_write(self) -> None:
        """Forget the delta once the groups have processed it. Call this even if `begin_write` has failed."""
        self._timestamp_changes.clear()
        self.network.end_write()
        self.write_budget.end_write()

    def find_or_create_query_group(
        self, query: Query, *, include_background: bool = True, state_error: StateUnavailable | None = None
    ) -> tuple[QueryGroup, QueryTemplateInstance]:
        """Find or create the group of subscriptions with which a query can share its evaluation.

        Return the group, and the template instance that identifies the query within it.

        A background group of the query takes precedence, and then one that fully evaluates it. With a `state_error`,
        the dataflow has already failed for the query, and a new group fully evaluates it.

        Raises:
            RequestTooLarge: The query is longer or more complex than the limits allow.
        """
        check_query_limits(query.sparql, self._limits)
        background_group = self._background_groups_by_query.get(query) if include_background else None
        group, instance = background_group or self._query_groups_by_key.get(query), UNPARAMETERIZED_QUERY_INSTANCE
        if group is None:
            group, instance = self._choose_query_group(query, state_error)
        if group.query_clock is not None:
            group.query_clock.advance_unless_deadline_passed(self.query_deadline_schedule.clock())
        return group, instance

    def _choose_query_group(
        self, query: Query, state_error: StateUnavailable | None
    ) -> tuple[QueryGroup, QueryTemplateInstance]:
        """Return the existing or a new group for the query's plan, or else a new group that fully evaluates it."""
        analysis = None if self._analyze_query is None else self._analyze_query(query)
        reason = NO_EXACT_DELTAS_REASON if state_error is None else state_error.description
        if analysis is not None and self._has_exact_deltas and state_error is None:
            try:
                return self._find_or_create_dataflow_group(query, analysis)
            except UnsupportedQuery as error:
                reason = str(error)
        group = QueryGroup(query, self._create_full_spu(self.prepare_full_evaluation(query)), analysis, reason)
        return self._initialize_query_group(group, query), UNPARAMETERIZED_QUERY_INSTANCE

    def prepare_full_evaluation(self, query: Query) -> Query:
        """Return the form of a query whose full evaluation makes the same free choices as the dataflow."""
        if self._analyze_query is None or not self._has_exact_deltas:
            return query
        return align_choices(self._analyze_query(query))

    def _find_or_create_dataflow_group(
        self, query: Query, analysis: QueryAnalysis
    ) -> tuple[QueryGroup, QueryTemplateInstance]:
        assert self._analyze_query is not None
        plan, instance = self._plan_cache.find(analysis)
        if query.readable_graphs is not None and analysis.time_dependence is None:
            plan, instance = share_plan(plan, instance)
        has_own_clock = query.has_own_clock and analysis.time_dependence is not None
        key = (plan, has_own_clock, query.is_awaited) if has_own_clock or query.is_awaited else plan
        group = self._query_groups_by_key.get(key)
        if group is None:
            spu = DataflowSpu(plan, self.network, self._analyze_query)
            group = self._initialize_query_group(QueryGroup(key, spu, analysis), query)
        return group, instance

    def find_query_group(self, spuid: str) -> QueryGroup | None:
        """Return the group that serves a subscription, or None if there is no such subscription."""
        entry = self._groups_by_subscription_id.get(spuid)
        return None if entry is None else entry[0]

    def find_full_evaluation_group(self, query: Query) -> QueryGroup | None:
        """Return the group that fully evaluates `query`, and that a new subscriber would join, or None."""
        return self._background_groups_by_query.get(query) or self._query_groups_by_key.get(query)

    def find_background_query_group(self, query: Query) -> BackgroundQueryGroup | None:
        """Return the group that already evaluates `query` in the background, for new subscribers to join, or None."""
        return self._background_groups_by_query.get(query)

    def find_background_reason(self, query: Query) -> str | None:
        """Return why the subscriptions to a query are evaluated in the background, or None if none is.

        The query must have the same text, dataset and rights as those of the subscriptions. Any thread may call this.
        """
        for subscribed, group in self._background_groups_by_query.copy().items():
            sparql = subscribed.original_sparql or subscribed.sparql
            if replace(subscribed, sparql=sparql, has_own_clock=False, is_awaited=False) == query:
                return group.reason
        return None

    def register_background_query_group(self, group: BackgroundQueryGroup) -> None:
        """Record a new group that evaluates a slow query in the background, so that later subscribers join it.

        The caller must add a subscription to it next.
        """
        group.query_analysis = None if self._analyze_query is None else self._analyze_query(group.query)
        self._initialize_query_group(group, group.query)
        self._background_groups_by_query[group.query] = group
        if group.query_clock is not None:  # a period such as the hour can end before the next write
            group.query_clock.advance_unless_deadline_passed(self.query_deadline_schedule.clock())

    def handle_clock_setback(self, now_ns: int) -> None:
        """After the system clock was set back, schedule reevaluation of the queries whose NOW() is in the future."""
        for group in list(self._query_groups_by_key.values()):
            if group.query_clock is not None and group.query_clock.now_ns > now_ns:
                group.query_clock.reset_after_clock_setback(now_ns)

    def _initialize_query_group(self, group: QueryGroup, query: Query) -> QueryGroup:
        """Give a new group of subscriptions its creation number, and a clock if its query uses NOW()."""
        group.creation_order = next(self._group_creation_counter)
        group.is_awaited = query.is_awaited
        timing = None if group.query_analysis is None else group.query_analysis.time_dependence
        if timing is not None:
            assert self._analyze_query is not None
            assert group.query_analysis is not None
            if not self._has_exact_deltas:
                timing = timing.without_deltas()
            elif isinstance(group.spu, DataflowSpu):
                timing = timing.with_any_subject()
            else:
                timing = timing.without_dataflow()
            # A reference cycle would keep an ended group and its timestamps until the next full garbage collection.
            schedule = partial(self._schedule_group_deadline, weakref.ref(group))
            group.query_clock = QueryClock(
                timing,
                self._analyze_query,
                self.query_deadline_schedule.reevaluation_interval_s,
                schedule,
                self._timestamp_changes,
                get_computed_deadline=group.spu.get_computed_deadline_ns if timing.has_computed_times else None,
            )
            self.clock_hold.prepare_group(group, query)
            # A sub-SELECT's operator also has rows that are not linked to the query's constants.
            if sum(isinstance(node, Select) for node in group.query_analysis.walk_syntax_tree()) == 1:
                group.query_clock.watch_links_of(group.query_analysis)
        return group

    def _schedule_group_deadline(self, reference: weakref.ref[QueryGroup], due_at_ns: int) -> None:
        # An empty group is scheduled when it gets its first subscription.
        if (group := reference()) is not None and group.subscriptions_by_instance:
            self.query_deadline_schedule.schedule(group, due_at_ns)

    # --- starting and moving subscriptions ----------------------------------------------------------------------

    def check_capacity(self, subscriber: SubscriberId, replaced_spuid: str | None = None) -> None:
        """Raise TooManyRequests if one more subscription would exceed the broker's or the connection's limit.

        The subscription `replaced_spuid` is about to end, and does not count toward the broker's limit.
        """
        if len(self) - (replaced_spuid in self._groups_by_subscription_id) >= self._limits.subscriptions:
            raise TooManyRequests(f"the broker already has {len(self)} subscriptions (limits.subscriptions)")
        if self.count_for_subscriber(subscriber) >= self._limits.subscriptions_per_socket:
            raise TooManyRequests(
                f"this connection already has {self._limits.subscriptions_per_socket} subscriptions "
                "(limits.subscriptions_per_socket)"
            )

    def add(self, group: QueryGroup, instance: QueryTemplateInstance, request: SubscribeRequest) -> Subscription:
        """Create a subscription with a random ID for a subscribe request, and add it to the `group` that serves it."""
        spuid = f"sepa://subscription/{uuid4()}"
        subscription = Subscription(
            spuid, request.query, request.subscriber, request.alias, client_id=request.client_id
        )
        self._add_to_query_group(subscription, group, instance)
        self._subscription_ids_by_subscriber.setdefault(request.subscriber, set()).add(spuid)
        self._gc_tuner.adjust_to_subscription_count(len(self))
        return subscription

    def cache_initial_results(self, subscription: Subscription, results: BindingsDelta) -> None:
        """Keep the current results of a new subscription for later subscribers to the same query."""
        if self._analyze_query is not None and self._has_exact_deltas:
            query = subscription.query
            order = (
                self._analyze_query(query).result_order
                if contains_any(query.sparql, "ORDER")
                else ResultOrder.UNORDERED
            )
            self.result_cache.add(query, *self._groups_by_subscription_id[subscription.spuid], results, order)

    def move_to_query_group(
        self, subscription: Subscription, group: QueryGroup, instance: QueryTemplateInstance
    ) -> None:
        """Make `group` compute a subscription's result changes from now on, and remove it from its old group."""
        self._remove_from_query_group(subscription.spuid)
        self._add_to_query_group(subscription, group, instance)

    def transfer_to_new_connection(self, request: SubscribeRequest) -> bool:
        """Transfer a resumed subscription to its client's new connection. Return False if no subscription matches."""
        assert request.resume_point is not None
        spuid = request.resume_point.spuid
        if not self.has_subscription(spuid) or request.resume_point.last_sequence_number is None:
            return False
        subscription = self._get_subscription(spuid)
        if subscription.query != request.query or subscription.client_id != request.client_id:
            return False
        self._remove_from_subscriber(spuid, subscription.subscriber)
        self._subscription_ids_by_subscriber.setdefault(request.subscriber, set()).add(spuid)
        subscription.subscriber = request.subscriber
        subscription.alias = request.alias
        return True

    def _get_subscription(self, spuid: str) -> Subscription:
        group, instance = self._groups_by_subscription_id[spuid]
        return group.get_subscription(spuid, instance)

    def _add_to_query_group(
        self, subscription: Subscription, group: QueryGroup, instance: QueryTemplateInstance
    ) -> None:
        is_new_group = group.sharing_key not in self._query_groups_by_key
        if is_new_group:
            self._query_groups_by_key[group.sharing_key] = group
            self._query_group_counts_by_labels[group.metric_labels] += 1
        group.add_subscription(subscription, instance)
        if group.spu.watched_patterns is not None:
            self._index_patterns(group, group.spu.watched_patterns)
            if group.spu.is_collecting_writes:
                self._collecting_groups.add(group)
        elif is_new_group and group.query_analysis is not None:
            use_anchors = self._has_exact_deltas and group.query_clock is None  # a clock must see all timestamps
            self._query_index.add(group, group.query_analysis, use_anchors=use_anchors)
        if is_new_group and group.query_clock is not None:
            self.clock_hold.add_group(group, subscription.query)
            group.query_clock.schedule_next_deadline(force=True)
        self._subscription_counts_by_labels[group.metric_labels] += 1
        self._groups_by_subscription_id[subscription.spuid] = group, instance

    def _index_patterns(self, group: QueryGroup, patterns: tuple[AnchoredPattern, ...]) -> None:
        """Let the quads that match `patterns` find the group, and no others."""
        if patterns is group.indexed_patterns:
            return
        self._query_index.remove_patterns(group, group.indexed_patterns)
        group.indexed_patterns = patterns
        if (clock := group.query_clock) is not None:
            clock.note_masks(each.mask for each in patterns)
            patterns = tuple(
                AnchoredPattern(each.mask) if clock.reads_predicate(each.mask.predicate) else each for each in patterns
            )
        self._query_index.add_patterns(group, patterns)

    # --- ending subscriptions -----------------------------------------------------------------------------------

    def unsubscribe(self, spuid: str, subscriber: SubscriberId) -> None:
        """End a subscription at the request of its subscriber.

        Raises:
            UnknownSubscription: The subscriber has no subscription with this ID.
        """
        if spuid not in self._subscription_ids_by_subscriber.get(subscriber, ()):
            raise UnknownSubscription(f"there is no subscription {spuid:.200} on this connection")
        self._end_subscription(spuid, subscriber)

    def end_if_exists(self, spuid: str) -> None:
        """End a subscription if it exists, regardless of its subscriber."""
        if self.has_subscription(spuid):
            self._end_subscription(spuid, self._get_subscription(spuid).subscriber)

    def remove_subscriber(self, subscriber: SubscriberId, retained_spuids: frozenset[str] = frozenset()) -> int:
        """End all subscriptions of a subscriber except `retained_spuids`, and return how many ended."""
        spuids = self._subscription_ids_by_subscriber.get(subscriber, set()) - retained_spuids
        for spuid in spuids:
            self._end_subscription(spuid, subscriber)
        self._gc_tuner.adjust_to_subscription_count(len(self))
        return len(spuids)

    def end_group_subscriptions(self, group: QueryGroup) -> None:
        """End all subscriptions that share the query evaluation of `group`, without notifying their subscribers."""
        for subscription in group.subscriptions:
            self._end_subscription(subscription.spuid, subscription.subscriber)

    def _end_subscription(self, spuid: str, subscriber: SubscriberId) -> None:
        self._remove_from_query_group(spuid)
        self._remove_from_subscriber(spuid, subscriber)

    def _remove_from_query_group(self, spuid: str) -> None:
        """Remove a subscription from its group, and unregister the group if it is now empty."""
        query = self._get_subscription(spuid).query
        group, instance = self._groups_by_subscription_id.pop(spuid)
        group.remove_subscription(spuid, instance)
        if instance not in group.subscriptions_by_instance:
            self.result_cache.discard(group, instance)
        self._subscription_counts_by_labels[group.metric_labels] -= 1
        if group.subscriptions_by_instance:
            return
        del self._query_groups_by_key[group.sharing_key]
        self._query_group_counts_by_labels[group.metric_labels] -= 1
        self.query_deadline_schedule.unschedule(group)
        self.clock_hold.remove_group(group)
        if self._background_groups_by_query.get(query) is group:
            del self._background_groups_by_query[query]
        if group.spu.watched_patterns is not None:
            self._index_patterns(group, ())
            self._collecting_groups.discard(group)
        elif group.query_analysis is not None:
            self._query_index.remove(group, group.query_analysis)

    def _remove_from_subscriber(self, spuid: str, subscriber: SubscriberId) -> None:
        spuids = self._subscription_ids_by_subscriber[subscriber]
        spuids.discard(spuid)
        if not spuids:
            del self._subscription_ids_by_subscriber[subscriber]

    # --- monitoring, from any thread ----------------------------------------------------------------------------

    @property
    def query_group_count(self) -> int:
        """The number of groups of subscriptions, each of which shares one query evaluation."""
        return len(self._query_groups_by_key)

    def count_for_subscriber(self, subscriber: SubscriberId) -> int:
        """Return the number of subscriptions that a subscriber has."""
        return len(self._subscription_ids_by_subscriber.get(subscriber, ()))

    def count_by_strategy_and_query_form(self) -> list[dict[str, Any]]:
        """Count the subscriptions and their shared evaluations, by evaluation strategy and query form."""
        group_counts = self._query_group_counts_by_labels.copy()
        return [
            {
                "followed": strategy,
                "form": form,
                "subscriptions": total,
                "units": group_counts[strategy, form],
            }
            for (strategy, form), total in self._subscription_counts_by_labels.copy().items()
        ]

    def describe_largest_query_groups(self, limit: int) -> list[dict[str, Any]]:
        """Describe the `limit` groups of subscriptions that serve the most distinct queries with one evaluation.

        Each entry has an example query, a description of its evaluation, and the number of distinct queries.
        """
        largest_groups = nlargest(
            limit,
            tuple(self._query_groups_by_key.values()),
            key=lambda group: len(group.subscriptions_by_instance),
        )
        return [
            {
                "query": query.original_sparql or query.sparql,
                "followed": self._describe_evaluation_strategy(group),
                "cases": len(group.subscriptions_by_instance),
            }
            for group in largest_groups
            if (query := group.example_query) is not None
        ]

    def _describe_evaluation_strategy(self, group: QueryGroup) -> str:
        if group.query_clock is None:
            return group.describe_evaluation()
        due_at_ns = group.query_clock.scheduled_deadline_ns
        next_change = "" if due_at_ns is None else f", next at {format_date_time(due_at_ns)[:19]}Z"
        interval_s = self.query_deadline_schedule.reevaluation_interval_s
        time_dependence = describe_time_dependence(group.query_clock.time_dependence, interval_s)
        return f"{group.describe_evaluation()}{time_dependence}{next_change}"
