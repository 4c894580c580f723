"""What would take the core too long is worked out beside it, and told in the core's order.

Two things can take long, and each has its way:

- The first results alone, as of a plain query with a million rows.  The core follows the query from the moment whose answer
  is worked out.  What changes by then is put together with it: the subscriber hears the answer as it is when it is there.
- Its changes, too.  Then the whole answer is worked out again whenever something has touched it.  The changes of several
  updates come as one, and no publisher waits for them.  After a while the core tries again.
"""

from __future__ import annotations

import logging
import time
from collections import deque
from collections.abc import Iterable
from typing import TYPE_CHECKING

from triplewire.broker.errors import BrokerError, OverBudget, ShuttingDown, TooManyRequests
from triplewire.broker.model import (
    BackgroundResults,
    BindingsDelta,
    CoreMessage,
    Failure,
    Notification,
    QuadDelta,
    Query,
    Subscribe,
    SubscriberId,
    Subscription,
    Task,
)
from triplewire.spu.cases import Case
from triplewire.spu.units.naive import NaiveSpu
from triplewire.spu.units.shaped import ShapedSpu

from .query_group import QueryGroup
from .subscriptions import Subscriptions
from .work import BackgroundUnit, FirstAnswer, WholeAnswers, Work

if TYPE_CHECKING:
    from triplewire.broker.readers.question import Check

    from .work import Copied, Copy, Moment

log = logging.getLogger("triplewire.broker.core")

# How long a query is followed beside the core before that tries again: twice as long each time.
_PATIENCE_S, _MOST_PATIENCE_S = 10.0, 3600.0
_REMEMBERED = 1000
# Copies of the dataset that wait for an evaluator: beyond the first number, units of one moment share one.
_OWN_COPIES, _MOST_COPIES = 8, 32


class BackgroundEvaluation:
    """Lives on the core thread; what comes of its calls is in `taken`."""

    def __init__(self, store: Copied, subscriptions: Subscriptions, limit_s: float, at_once: int) -> None:
        """At most `at_once` answers are worked out at the same time, each within `limit_s`."""
        self._store = store
        self._subscriptions = subscriptions
        self._limit_s = limit_s
        self._at_once = at_once
        self._due: deque[Subscribe | QueryGroup] = deque()
        self._running: set[Work] = set()
        # By spuid: who waits for first results; what the core follows already, though its answer is still worked out; and
        # what the subscribers of those were told that had first results long ago.
        self._unanswered: dict[str, Subscribe] = {}
        self._starting: dict[str, FirstAnswer] = {}
        self._told: dict[str, NaiveSpu] = {}
        self._patience: dict[Query, float] = {}
        self._work: list[Work] = []
        self._recalled: dict[tuple[bool, int], WholeAnswers] = {}  # of that, by its moment
        self._answers: list[tuple[Subscribe, Notification | BrokerError]] = []
        self._messages: list[tuple[SubscriberId, CoreMessage]] = []

    def taken(self) -> BackgroundResults | None:
        """What there is to do and to tell by now."""
        while self._due and len(self._running) < self._at_once:
            due = self._due.popleft()
            if isinstance(due, Subscribe):
                self._begin(due)
            elif due.cases:
                self._work_out({due: _unit(due)}, self._copy)
        if not (self._messages or self._answers or self._work):
            return None
        found = BackgroundResults(tuple(self._messages), tuple(self._answers), tuple(self._work))
        self._messages, self._answers, self._work, self._recalled = [], [], [], {}
        return found

    def _copy(self, check: Check) -> Moment:
        """As of now."""
        self._store.now = self._subscriptions.timetable.clock()
        return self._store.copy(check)

    def _run(self, work: Work) -> None:
        self._running.add(work)
        self._work.append(work)

    # --- subscribers ------------------------------------------------------------------------------------------------

    def subscribe(self, request: Subscribe) -> None:
        """Its first results take long, or others wait for them already."""
        self._due.append(request)

    def _begin(self, request: Subscribe) -> None:
        resume = request.resume
        try:
            self._subscriptions.check_room(request.subscriber, resume.spuid if resume is not None else None)
            held, case = self._subscriptions.unit_of(request.query)
            first = self._first_answer(held, case, request.query)
        except BrokerError as error:
            self._answers.append((request, error))
            return
        if first is not None:
            self._start(self._add(held, case, request), first)
        else:
            if not isinstance(held.unit, BackgroundUnit):
                held = self._subscriptions.apart(BackgroundUnit(request.query))
            self._add(held, None, request)
            self._want(held)
        if resume is not None:  # only now: what is worked out may be for a case that it alone held
            self._subscriptions.end_one(resume.spuid)
            self.sweep()

    def _first_answer(self, held: QueryGroup, case: Case | None, query: Query) -> FirstAnswer | None:
        """The work that somebody waits for already, or new one; None where the core can't follow before it is done."""
        unit = held.unit
        if case is None or not isinstance(unit, ShapedSpu) or not unit.can_begin:
            return None
        work = self._awaited(unit, case)
        if work is None:
            passing = held.passing
            if passing is not None:
                self._store.now = passing.now
                if passing.has_read and case in held.cases:
                    passing = None  # the times are known: for those who have the answer it goes on
            work = FirstAnswer(query, unit, case, passing, self._store.copy, self._limit_s)
            self._run(work)
        return work

    def _awaited(self, unit: ShapedSpu, case: Case) -> FirstAnswer | None:
        for work in self._running:
            if isinstance(work, FirstAnswer) and work.is_of(unit, case) and self._is_wanted(work):
                return work
        return None

    def awaits(self, held: QueryGroup, case: Case | None) -> bool:
        """Whether the answer to this case is worked out for somebody; until then its unit can't be asked for it."""
        unit = held.unit
        return case is not None and isinstance(unit, ShapedSpu) and self._awaited(unit, case) is not None

    def _start(self, subscription: Subscription, first: FirstAnswer) -> None:
        self._starting[subscription.spuid] = first
        first.subscriptions.append(subscription)

    def _add(self, held: QueryGroup, case: Case | None, request: Subscribe) -> Subscription:
        subscription = self._subscriptions.add(held, case, request)
        self._unanswered[subscription.spuid] = request
        return subscription

    def left(self, subscriber: SubscriberId) -> None:
        """A connection has gone."""
        for due in [due for due in self._due if isinstance(due, Subscribe) and due.subscriber == subscriber]:
            self._due.remove(due)
            self._answers.append((due, _gone()))
        self.sweep()

    def sweep(self) -> None:
        """Subscriptions have ended: what nobody waits for any more is stopped."""
        for spuid in [spuid for spuid in self._unanswered if not self._subscriptions.has(spuid)]:
            self._answer(spuid, _gone())
        for spuid in [spuid for spuid in self._starting if not self._subscriptions.has(spuid)]:
            del self._starting[spuid]
            self._told.pop(spuid, None)
        for work in self._running:
            if not self._is_wanted(work):
                work.abandon()

    def _is_wanted(self, work: Work) -> bool:
        if isinstance(work, FirstAnswer):
            return any(self._starting.get(one.spuid) is work for one in work.subscriptions)
        return isinstance(work, WholeAnswers) and any(held.cases for held in work.units)

    def _answer(self, spuid: str, answer: Notification | BrokerError) -> None:
        self._starting.pop(spuid, None)
        self._answers.append((self._unanswered.pop(spuid), answer))

    @property
    def is_waited_for(self) -> bool:
        """Whether there is anything to `hold_back`, or anybody to be answered by an error."""
        return bool(self._unanswered or self._starting)

    def hold_back(self, subscription: Subscription, change: BindingsDelta) -> bool:
        """Whether the answer before the change is still worked out; then the change becomes a part of what is told of it."""
        first = self._starting.get(subscription.spuid)
        if first is None:
            return False
        first.add(change)
        return True

    def is_answered(self, subscription: Subscription, error: BrokerError) -> bool:
        """Whether an error that ends a subscription is the answer to the one who waits for its first results."""
        spuid = subscription.spuid
        self._starting.pop(spuid, None)
        self._told.pop(spuid, None)
        if spuid not in self._unanswered:
            return False
        self._answer(spuid, error)
        return True

    # --- updates ----------------------------------------------------------------------------------------------------

    def touch(self, held: QueryGroup) -> None:
        """What has just been written may have changed this answer."""
        _unit(held).is_current = False
        self._want(held)

    def _want(self, held: QueryGroup) -> None:
        unit = _unit(held)
        if not unit.is_due:
            unit.is_due = True
            self._due.append(held)

    def take_over(self, held: QueryGroup, undo: QuadDelta | None = None) -> list[QueryGroup]:
        """To follow this unit takes the core too long: its subscriptions go to these instead, which are to be touched.

        Their subscribers know the answers of this moment, or of that before the change `undo`; where that can't be had any
        more, their subscriptions end.
        """
        found = self._set_apart(held.subscriptions, held.unit if isinstance(held.unit, NaiveSpu) else None)
        unknown = {one: _unit(one) for (_, told), one in found.items() if told is None}
        if unknown:
            self._recall(unknown, undo)
        # What has changed since the others were told is due, whatever comes of the update
        for one in found.values():
            if one not in unknown:
                self._want(one)
        self.sweep()  # first answers that nobody takes now
        return list(found.values())

    def _recall(self, units: dict[QueryGroup, BackgroundUnit], undo: QuadDelta | None) -> None:
        """Work out what these were told.  That moment can't wait for its turn, and to keep it takes a process."""
        moment, waiting = (undo is None, self._store.now), len(self._running) - self._at_once
        if waiting >= _OWN_COPIES and moment in self._recalled:
            self._recalled[moment].add(units)
        elif waiting >= _MOST_COPIES:
            for held in units:
                self._fail(held, _crowded())
        elif (work := self._work_out(units, lambda check: self._store.copy(check, undo))) is not None:
            self._recalled[moment] = work

    def _set_apart(
        self, subscriptions: Iterable[Subscription], whole: NaiveSpu | None = None
    ) -> dict[tuple[Query, NaiveSpu | None], QueryGroup]:
        """Have these followed beside the core, by what their subscribers have been told: `whole` where nothing else is known."""
        found: dict[tuple[Query, NaiveSpu | None], QueryGroup] = {}
        for one in subscriptions:
            self._starting.pop(one.spuid, None)
            known = one.query, self._told.pop(one.spuid, whole)
            if known not in found:
                log.info("= followed beside the core: %.200s", " ".join(one.query.sparql.split()))
                found[known] = self._subscriptions.apart(BackgroundUnit(*known))
                self._be_patient(found[known])
            self._subscriptions.move(one, found[known], None)
        return found

    def _be_patient(self, held: QueryGroup) -> None:
        unit = _unit(held)
        patience = self._patience.pop(unit.query, _PATIENCE_S)
        while len(self._patience) >= _REMEMBERED:
            self._patience.pop(next(iter(self._patience)))
        self._patience[unit.query] = min(2 * patience, _MOST_PATIENCE_S)
        unit.until = time.monotonic() + patience

    # --- answers ----------------------------------------------------------------------------------------------------

    def _work_out(self, units: dict[QueryGroup, BackgroundUnit], copy: Copy) -> WholeAnswers | None:
        try:
            work = WholeAnswers(units, copy, self._limit_s)
        except BrokerError as error:
            for held in units:
                self._fail(held, error)
            return None
        self._run(work)
        return work

    def done(self, work: Task) -> None:
        """An answer is there, or can't be had."""
        assert isinstance(work, Work)
        self._running.discard(work)
        if isinstance(work, FirstAnswer):
            self._tell_first(work)
            work.end()
            return
        assert isinstance(work, WholeAnswers)
        for held, unit in work.units.items():
            unit.is_due = False
            if work.error is None or held in work.worked_out:
                self._tell(held, work)
            elif held is work.failed or isinstance(work.error, ShuttingDown):
                self._fail(held, work.error)
            else:  # what it was told has gone with the process
                self._fail(held, _crowded())

    def _tell_first(self, work: FirstAnswer) -> None:
        # Others have ended, or are followed beside the core by now
        waiting = [one for one in work.subscriptions if self._starting.get(one.spuid) is work]
        if not waiting:
            return
        try:
            if work.error is not None:
                raise work.error
            first = work.now(self._store)
        except OverBudget:  # what has changed meanwhile is too much for the core
            for held in self._set_apart(waiting).values():
                self._want(held)
            return
        except BrokerError as error:
            for one in waiting:
                self._end(one, error)
                self._subscriptions.end_one(one.spuid)
            return
        for one in waiting:
            if one.spuid in self._unanswered:
                self._answer(one.spuid, Notification(one.spuid, one.alias, one.sequence, first))
                continue
            del self._starting[one.spuid]
            told = self._told.pop(one.spuid).first(self._store)
            self._change([one], BindingsDelta.between(told.vars, told.bag(), first.added))

    def _change(self, subscriptions: Iterable[Subscription], change: BindingsDelta) -> None:
        if change:
            for one in subscriptions:
                one.sequence += 1
                told = Notification(one.spuid, one.alias, one.sequence, change)
                self._messages.append((one.subscriber, told))

    def _end(self, subscription: Subscription, error: BrokerError) -> None:
        # At the end of the broker, who was told an answer loses the connection, and comes back for the subscription
        if not self.is_answered(subscription, error) and not isinstance(error, ShuttingDown):
            self._messages.append((subscription.subscriber, Failure.of(subscription, error)))

    def _tell(self, held: QueryGroup, work: WholeAnswers) -> None:
        unit = _unit(held)
        work.tell_times(held)
        first: BindingsDelta | None = None
        is_waited_for = False
        if held in work.changes:
            known = [one for one in held.subscriptions if one.spuid not in self._unanswered]
            self._change(known, work.changes[held])
        for one in held.subscriptions:
            if one.spuid not in self._unanswered:
                continue
            if one.spuid in work.asked or unit.is_current:
                first = first or BindingsDelta.first(unit.naive.first(self._store))
                self._answer(one.spuid, Notification(one.spuid, one.alias, one.sequence, first))
            else:
                is_waited_for = True
        if is_waited_for or not unit.is_current:
            self._want(held)
        elif held.cases and time.monotonic() > unit.until:
            self._return(held)

    def _fail(self, held: QueryGroup, error: BrokerError) -> None:
        for one in held.subscriptions:
            self._end(one, error)
        self._subscriptions.end(held)

    def _return(self, held: QueryGroup) -> None:
        """Let the core follow a query again whose answer is that of this moment."""
        unit = _unit(held)
        try:
            home, case = self._subscriptions.unit_of(unit.query, beside=False)
            first = self._first_answer(home, case, unit.query)
            now = home.first(unit.query, case, self._store) if first is None else None
        except BrokerError:
            self._be_patient(held)
            return
        subscriptions = held.subscriptions
        for one in subscriptions:
            self._subscriptions.move(one, home, case)
            if first is not None:
                self._told[one.spuid] = unit.naive
                self._start(one, first)
        if now is not None:
            told = unit.naive.first(self._store)
            self._change(subscriptions, BindingsDelta.between(told.vars, told.bag(), now.bag()))


def _unit(held: QueryGroup) -> BackgroundUnit:
    assert isinstance(held.unit, BackgroundUnit)
    return held.unit


def _crowded() -> BrokerError:
    return TooManyRequests("it could not be evaluated among other expensive subscriptions: subscribe again")


def _gone() -> BrokerError:
    return ShuttingDown("the connection has gone")
