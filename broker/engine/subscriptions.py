"""Who holds which query: subscriptions by id and by subscriber, and one unit for all that hold an equal query."""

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
from triplewire.broker.model import Candidates, QuadDelta, Query, Subscribe, SubscriberId, Subscription
from triplewire.broker.runtime.gc import Heap
from triplewire.broker.sparql.guard import check_query
from triplewire.broker.sparql.now import written
from triplewire.spu.analysis.analysis import Analysis
from triplewire.spu.analysis.timing import Timing
from triplewire.spu.cases import Case
from triplewire.spu.explanation import by_time, explained
from triplewire.spu.passing import ClockDependence
from triplewire.spu.units.choice import chosen, shared_key
from triplewire.spu.units.naive import NaiveSpu
from triplewire.spu.units.shaped import ShapedSpu
from triplewire.spu.units.unit import Spu
from triplewire.spu.watching import Watching

from .query_group import QueryGroup
from .timetable import Timetable
from .work import BackgroundUnit

_NUMBER = attrgetter("number")


class Subscriptions:
    """All subscriptions of the broker; it lives on the core thread."""

    def __init__(
        self,
        limits: LimitsConfig,
        unit: Callable[[Query], Spu] = NaiveSpu,
        analyse: Callable[[Query], Analysis] | None = None,
        *,
        exact: bool = True,
        timetable: Timetable | None = None,
    ) -> None:
        """Without `analyse` every change is taken to touch every query.

        Where changes are not `exact`, all queries are served by a `unit` of their own.
        """
        self._limits = limits
        self._unit = unit
        self._analyse = analyse
        self._exact = exact
        self.timetable = timetable or Timetable()
        self._watching: Watching[QueryGroup] = Watching()
        self._numbers = count(1)
        self._held: dict[Hashable, QueryGroup] = {}
        self._by_id: dict[str, tuple[QueryGroup, Case | None]] = {}
        self._by_subscriber: dict[SubscriberId, set[str]] = {}
        # The units that are followed beside the core, for those who come; there can be several of one query.
        self._apart: dict[Query, QueryGroup] = {}
        self._heap = Heap()
        self._kinds: Counter[tuple[str, str]] = Counter()
        self._unit_kinds: Counter[tuple[str, str]] = Counter()

    def __len__(self) -> int:
        return len(self._by_id)

    @property
    def units(self) -> int:
        """How many different queries are held."""
        return len(self._held)

    def kinds(self) -> list[dict[str, Any]]:
        """How many subscriptions and units there are by kind (`QueryGroup.kind`), on any thread."""
        units = self._unit_kinds.copy()
        return [
            {"followed": kind[0], "form": kind[1], "subscriptions": count, "units": units[kind]}
            for kind, count in self._kinds.copy().items()
        ]

    def told(self, most: int) -> list[dict[str, Any]]:
        """What is held, for operators, on any thread: the units with the most cases first, at most so many.

        Of each an example of its query, how its answer is followed, and how many different queries it serves.
        """
        held = nlargest(most, tuple(self._held.values()), key=lambda one: len(one.cases))
        return [
            {
                "query": query.sparql,
                "followed": self._followed(one),
                "cases": len(one.cases),
            }
            for one in held
            if (query := one.example) is not None
        ]

    def _followed(self, held: QueryGroup) -> str:
        if isinstance(held.unit, BackgroundUnit):
            words = "whole, beside the core: it takes long; changes of several updates may come as one"
        else:
            words = explained(held.analysis, held.unit)
        if held.passing is None or held.analysis is None:
            return words
        first = held.passing.first
        due = "" if first is None else f", next at {written(first)[1:20]}Z"
        return f"{words}{by_time(held.passing.timing, self.timetable.every_s)}{due}"

    def check_room(self, subscriber: SubscriberId, instead_of: str | None = None) -> None:
        """Refuse what would be one too many, where it does not come `instead_of` another one.

        Raises:
            TooManyRequests: with the limit that is reached.
        """
        if len(self._by_id) - (instead_of in self._by_id) >= self._limits.subscriptions:
            raise TooManyRequests(f"the broker holds {len(self._by_id)} subscriptions (limits.subscriptions)")
        if len(self._by_subscriber.get(subscriber, ())) >= self._limits.subscriptions_per_socket:
            raise TooManyRequests(
                f"this connection holds {self._limits.subscriptions_per_socket} subscriptions "
                "(limits.subscriptions_per_socket)"
            )

    def held_by(self, subscriber: SubscriberId) -> int:
        """How many subscriptions a subscriber has."""
        return len(self._by_subscriber.get(subscriber, ()))

    def has(self, spuid: str) -> bool:
        """Whether there is a subscription of this id."""
        return spuid in self._by_id

    def unit_of(self, query: Query, *, beside: bool = True) -> tuple[QueryGroup, Case | None]:
        """The unit of an equal or like query, or a new one that nobody holds yet; and which case it is.

        One that is followed `beside` the core comes first.

        Raises:
            RequestTooLarge: the query is longer, or more complex, than the limits allow.
        """
        check_query(query.sparql, self._limits)
        held, case = self._unit_of(query, beside=beside)
        if held.passing is not None:
            held.passing.go_on(self.timetable.clock())
        return held, case

    def _unit_of(self, query: Query, *, beside: bool) -> tuple[QueryGroup, Case | None]:
        if beside and query in self._apart:
            return self._apart[query], None
        if self._analyse is None:
            return self._held.get(query) or self._made(query, self._unit(query)), None
        analysis = self._analyse(query)
        held = self._held.get(shared_key(analysis)) if self._exact else None
        held = held or self._held.get(query) or self._new(analysis)
        return held, held.case_of(query, analysis)

    def _new(self, analysis: Analysis) -> QueryGroup:
        assert self._analyse is not None
        if self._exact:
            choice = chosen(analysis, self._analyse, self._limits.answer_rows)
            if choice is not None:
                return self._made(choice.key, choice.unit, choice.analysis)
        return self._made(analysis.query, self._unit(analysis.query), analysis)

    def _made(
        self, key: Hashable, unit: Spu | ShapedSpu | BackgroundUnit, analysis: Analysis | None = None
    ) -> QueryGroup:
        held = QueryGroup(key, unit, analysis, next(self._numbers))
        timing = None if analysis is None else analysis.timing
        if timing is not None:
            assert self._analyse is not None
            if not self._exact:  # nobody tells which times come and go
                timing = Timing(periods=timing.periods, foreseen=timing.foreseen and not timing.sources)
            held.passing = ClockDependence(
                timing, self._analyse, self.timetable.every_s, partial(self._plan, held)
            )
        return held

    def _plan(self, held: QueryGroup, moment: int) -> None:
        if held.cases:  # one that nobody holds yet is planned when somebody does
            self.timetable.plan(held, moment)

    def apart(self, unit: BackgroundUnit) -> QueryGroup:
        """A unit that is followed beside the core, which nobody holds yet."""
        analysis = None if self._analyse is None else self._analyse(unit.query)
        held = self._made((BackgroundUnit, id(unit)), unit, analysis)
        if held.passing is not None:  # an hour can end before anything is written
            held.passing.go_on(self.timetable.clock())
        return held

    def add(self, held: QueryGroup, case: Case | None, request: Subscribe) -> Subscription:
        """A new subscription to `held`."""
        spuid = f"sepa://subscription/{uuid4()}"
        subscription = Subscription(
            spuid, request.query, request.subscriber, request.alias, client=request.client
        )
        self._join(held, case, subscription)
        self._by_subscriber.setdefault(request.subscriber, set()).add(spuid)
        self._heap.hold(len(self._by_id))
        return subscription

    def move(self, subscription: Subscription, held: QueryGroup, case: Case | None) -> None:
        """Have another unit serve it."""
        self._part(subscription.spuid)
        self._join(held, case, subscription)

    def _join(self, held: QueryGroup, case: Case | None, subscription: Subscription) -> None:
        is_new = held.key not in self._held
        if is_new:
            self._held[held.key] = held
            self._unit_kinds[held.kind] += 1
            if held.analysis is not None:
                self._watching.add(held, held.analysis)
            if isinstance(held.unit, BackgroundUnit):
                self._apart[held.unit.query] = held
        held.join(subscription, case)
        if is_new and held.passing is not None:
            held.passing.planned(anew=True)
        self._kinds[held.kind] += 1
        self._by_id[subscription.spuid] = held, case

    def remove(self, spuid: str, subscriber: SubscriberId) -> None:
        """End a subscription; with its last, a unit goes too.

        Raises:
            UnknownSubscription: there is none of this id that belongs to `subscriber`.
        """
        if spuid not in self._by_subscriber.get(subscriber, ()):
            raise UnknownSubscription(f"there is no subscription {spuid:.200} on this connection")
        self._drop(spuid, subscriber)

    def take_over(self, request: Subscribe) -> bool:
        """Give the subscription that a client is back for to its new connection; False where there is none such."""
        assert request.resume is not None
        spuid = request.resume.spuid
        if spuid not in self._by_id or request.resume.sequence is None:
            return False
        held, case = self._by_id[spuid]
        subscription = held.find(spuid, case)
        if subscription.query != request.query or subscription.client != request.client:
            return False
        self._disown(spuid, subscription.subscriber)
        self._by_subscriber.setdefault(request.subscriber, set()).add(spuid)
        subscription.subscriber, subscription.alias = request.subscriber, request.alias
        return True

    def end_one(self, spuid: str) -> None:
        """End a subscription, whoever owns it, where it is there."""
        if spuid in self._by_id:
            held, case = self._by_id[spuid]
            self._drop(spuid, held.find(spuid, case).subscriber)

    def leave(self, subscriber: SubscriberId, keep: frozenset[str] = frozenset()) -> int:
        """End all subscriptions of a connection but those to keep; how many."""
        spuids = self._by_subscriber.get(subscriber, set()) - keep
        for spuid in spuids:
            self._drop(spuid, subscriber)
        self._heap.hold(len(self._by_id))
        return len(spuids)

    def end(self, held: QueryGroup) -> None:
        """End all subscriptions to a unit."""
        for subscription in held.subscriptions:
            self._drop(subscription.spuid, subscription.subscriber)

    def touched(self, delta: QuadDelta | Candidates | None) -> list[QueryGroup]:
        """The units whose answer the change could touch, the oldest first; all of them where it is not known."""
        if not self._held or (delta is not None and not delta):
            return []
        if delta is None or self._analyse is None:
            return list(self._held.values())
        return sorted(self._watching.touched(delta), key=_NUMBER)

    def set_back(self, now: int) -> None:
        """The clock has gone back: answers that are of a later moment are to be looked at."""
        for held in list(self._held.values()):
            if held.passing is not None and held.passing.now > now:
                held.passing.begin_again(now)

    def _drop(self, spuid: str, subscriber: SubscriberId) -> None:
        self._part(spuid)
        self._disown(spuid, subscriber)

    def _part(self, spuid: str) -> None:
        held, case = self._by_id.pop(spuid)
        held.leave(spuid, case)
        self._kinds[held.kind] -= 1
        if not held.cases:
            del self._held[held.key]
            self._unit_kinds[held.kind] -= 1
            self.timetable.forget(held)
            if isinstance(held.unit, BackgroundUnit) and self._apart.get(held.unit.query) is held:
                del self._apart[held.unit.query]
            if held.analysis is not None:
                self._watching.remove(held, held.analysis)

    def _disown(self, spuid: str, subscriber: SubscriberId) -> None:
        mine = self._by_subscriber[subscriber]
        mine.discard(spuid)
        if not mine:
            del self._by_subscriber[subscriber]
