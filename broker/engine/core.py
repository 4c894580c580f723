"""The core: answers requests one at a time, and says who must hear what.  It never calls out.

One update is: the units that it could touch look at what is there, it is written, all or nothing, they look again,
and each change becomes a notification for each subscription.  Only then is the next request looked at: the SEPA
paper's end of processing.  If the write fails, nothing has changed and nobody but the sender is told.  If one unit
fails, its own subscriptions end with an error and the rest go on.
"""

from __future__ import annotations

import logging
import time
from collections.abc import Callable
from concurrent.futures import Future
from dataclasses import dataclass, replace
from functools import partial
from typing import TYPE_CHECKING

from triplewire.broker.errors import (
    AlreadyApplied,
    BrokerError,
    EngineError,
    NotAtOnce,
    OverBudget,
    StillWriting,
    UnitFailed,
)
from triplewire.broker.model import (
    Bindings,
    BindingsDelta,
    Candidates,
    CoreMessage,
    Done,
    Failure,
    GraphWrite,
    Leave,
    Notification,
    Outcome,
    QuadDelta,
    Query,
    Replay,
    Request,
    Resumed,
    Subscribe,
    SubscriberId,
    Tick,
    Unsubscribe,
    Unsubscribed,
    Update,
    Updated,
)
from triplewire.broker.sparql.budget import Rests, form_of
from triplewire.broker.telemetry import metrics
from triplewire.broker.telemetry.tracing import Attribute, Course
from triplewire.spu.cases import Case
from triplewire.spu.passing import ClockDependence

from .background import BackgroundEvaluation
from .query_group import QueryGroup
from .subscriptions import Subscriptions
from .work import BackgroundUnit

if TYPE_CHECKING:
    from triplewire.broker.store.embedded import Before, Store


log = logging.getLogger("triplewire.broker.core")

# An update that is carried out at once: its characters, and how many units it may affect.
_SHORT, _FEW_UNITS = 4096, 4
# So long the core looks at what time has changed; what is left then comes after others.
_TICK_S = 0.02


class Core:
    """Not thread-safe, and need not be: the scheduler has one thread for it."""

    def __init__(
        self, store: Store, subscriptions: Subscriptions, beside: BackgroundEvaluation | None = None
    ) -> None:
        """What takes it too long is done `beside`, if anywhere."""
        self._store = store
        self._subscriptions = subscriptions
        self._beside = beside
        self._course: Course | None = None
        self._hurried = False
        self._can_hurry = store.hurry(hurried=False)
        self._quiet = store.quiet
        self._rests = Rests()
        self._slow: dict[object, Callable[[Before], bool]] = {}  # writes that go on in the store
        self._timetable = subscriptions.timetable
        self._now = 0

    @property
    def next_tick(self) -> int | None:
        """When a Tick is wanted, in ns since 1970; on any thread."""
        return self._timetable.next

    def handle(self, request: Request, course: Course | None = None) -> Outcome:
        """Carry out one request; a write tells its `course`.

        Raises:
            BrokerError: what the sender is told; then nothing has changed.
        """
        with self._quiet:
            self._course, self._now = course, self._timetable.clock()
            return self._with_aside(self._handle(request))

    def at_once(self, update: Update) -> Outcome | None:
        """Carry out an update that is surely short; None where it is not, and nothing has changed.

        For any thread, while nobody is in `handle`.

        Raises:
            BrokerError: see `handle`.
        """
        text, rests = update.sparql, self._rests
        if not self._can_hurry or len(text) > _SHORT:
            return None
        form = form_of(text) if rests else None
        if (form is not None and rests.rests(form)) or not self._quiet.acquire(timeout=0):
            return None
        try:
            self._hurried = self._store.hurry(hurried=True)
            self._course, self._now = None, self._timetable.clock()
            outcome = self._with_aside(self._write(partial(self._apply, update)))
        except NotAtOnce:  # it may be short, and only not known to be
            rests.begin(form_of(text), certain=False)
            return None
        else:
            if form is not None:
                rests.end(form)
            return outcome
        finally:
            if self._hurried:
                self._stop_hurrying()
            self._quiet.release()

    def _stop_hurrying(self) -> None:
        self._hurried = False
        self._store.hurry(hurried=False)

    def _with_aside(self, outcome: Outcome) -> Outcome:
        aside = None if self._beside is None else self._beside.taken()
        return outcome if aside is None else replace(outcome, aside=aside)

    def _handle(self, request: Request) -> Outcome:  # noqa: C901 - a case for each kind
        match request:
            case Update():
                return self._write(partial(self._apply, request))
            case GraphWrite():
                return self._write(partial(self._store.write_graph, request))
            case Replay():
                return self._write(partial(self._replay, request))
            case Subscribe():
                return self._subscribe(request)
            case Unsubscribe():
                self._subscriptions.remove(request.spuid, request.subscriber)
                if self._beside is not None:
                    self._beside.sweep()
                return Outcome(messages=((request.subscriber, Unsubscribed(request.spuid)),))
            case Leave():
                self._subscriptions.leave(request.subscriber, request.keep)
                if self._beside is not None:
                    self._beside.left(request.subscriber)
                return Outcome()
            case Done() if request.task in self._slow:
                return self._write(self._slow.pop(request.task))
            case Done():
                assert not isinstance(request.task, Future)
                assert self._beside is not None, "nobody else has work done"
                self._beside.done(request.task)
                return Outcome()
            case Tick():
                return self._tick(request)

    def _apply(self, update: Update, before: Before) -> bool:
        self._store.apply(update, before)
        return False

    def _replay(self, change: Replay, before: Before) -> bool:
        self._store.replay(change, before)
        return False

    def _write(self, write: Callable[[Before], bool]) -> Outcome:
        touched = _Touched(None, [], [])
        try:
            created = write(partial(self._look, touched))
        except StillWriting as slow:
            self._slow[slow.writing] = slow.finish
            return Outcome(writing=slow.writing)
        except AlreadyApplied as first:
            sequence = None if self._store.sequence is None else first.sequence
            nothing = QuadDelta(frozenset(), frozenset())
            return Outcome(Updated(0, first.created, nothing, sequence, replayed=True, graph=first.graph))
        delta, course = touched.delta, self._course
        if course is not None:
            course.done("commit", **_size(delta))
        messages: list[tuple[SubscriberId, CoreMessage]] = []
        for held, error in touched.units:
            told = len(messages)
            try:
                messages += self._after(held, delta) if error is None else self._end(held, error)
            except OverBudget:
                touched.beside += self._give_away(held, delta)
            if course is not None:
                followed, form = held.kind
                course.done("unit", followed=followed, form=form, messages=len(messages) - told)
        for held in touched.beside:
            assert self._beside is not None, "nobody else has them"
            self._beside.touch(held)
            if held.passing is not None and delta is not None:
                held.passing.wrote(delta, self._store)
        sequence = None
        if delta:
            metrics.INSERTED.inc(len(delta.inserted))
            metrics.DELETED.inc(len(delta.deleted))
            sequence = self._store.sequence
        return Outcome(Updated(len(messages), created, delta, sequence), tuple(messages))

    def _look(self, touched: _Touched, change: QuadDelta | Candidates | None) -> None:
        """Have the units that a change could touch look at what is there before it is written."""
        course = self._course
        if course is not None:
            course.done("plan")
        delta = touched.delta = None if isinstance(change, Candidates) else change
        found = self._subscriptions.touched(change)
        if self._hurried and len(found) > _FEW_UNITS:
            raise NotAtOnce
        for held in found:
            if held.passing is not None:
                held.passing.go_on(self._now)
            if isinstance(held.unit, BackgroundUnit):
                touched.beside.append(held)
                continue
            error = self._before(held, delta)
            if isinstance(error, OverBudget) and self._beside is not None:
                touched.beside += self._give_away(held)
            else:
                touched.units.append((held, error))
        if self._hurried:  # from here on it is done, however long it takes
            self._stop_hurrying()
        if course is not None:
            course.done("look", units=len(touched.units))

    def _tick(self, request: Tick) -> Outcome:
        """Tell what time alone has changed, of as many units as there is time for; the others are still due."""
        if request.set_back:
            self._subscriptions.set_back(self._now)
        messages: list[tuple[SubscriberId, CoreMessage]] = []
        until = time.perf_counter() + _TICK_S
        while time.perf_counter() < until and (held := self._timetable.due(self._now)) is not None:
            assert held.passing is not None, "it has a place in the timetable"
            first = held.passing.next
            if first is not None and first <= self._now:
                try:
                    messages += self._passed(held, held.passing)
                except Exception as error:  # noqa: BLE001 - whatever a unit does, the others go on
                    messages += self._end(held, error)
            held.passing.planned(anew=True)
        return Outcome(messages=tuple(messages))

    def _passed(self, held: QueryGroup, passing: ClockDependence) -> list[tuple[SubscriberId, CoreMessage]]:
        """See `spu.passing`."""
        delta = passing.take(self._now, self._store)
        if delta is not None and not delta:  # those that had these times have others by now
            passing.arrive(self._now)
            return []
        if isinstance(held.unit, BackgroundUnit):
            passing.arrive(self._now)
            return self._touch([held])
        before = passing.now
        error = self._before(held, delta)
        if isinstance(error, OverBudget) and self._beside is not None:
            return self._touch(self._give_away(held))
        passing.arrive(self._now)
        if error is not None:
            return self._end(held, error)
        try:
            messages = self._after(held, delta)
            if (not passing.has_read or self._now < before) and held.analysis is not None:
                passing.look_up(held.analysis.query, self._store)
        except OverBudget:
            self._store.now = before
            return self._touch(self._give_away(held))
        return messages

    def _touch(self, beside: list[QueryGroup]) -> list[tuple[SubscriberId, CoreMessage]]:
        assert self._beside is not None, "nobody else has them"
        for held in beside:
            self._beside.touch(held)
        return []

    def _give_away(self, held: QueryGroup, undo: QuadDelta | None = None) -> list[QueryGroup]:
        """Have a unit followed beside the core; what does that from now on, and is to be touched."""
        assert self._beside is not None
        return self._beside.take_over(held, undo)

    def _before(self, held: QueryGroup, delta: QuadDelta | None) -> Exception | None:
        try:
            held.before(delta, self._store)
        except NotAtOnce:
            raise
        except Exception as error:  # noqa: BLE001 - whatever a unit does, the others go on
            return error
        return None

    def _after(self, held: QueryGroup, delta: QuadDelta | None) -> list[tuple[SubscriberId, CoreMessage]]:
        """Raises OverBudget where it can be followed beside the core."""
        try:
            changes = list(held.changes(delta, self._store))
            if held.passing is not None and delta is not None:
                held.passing.wrote(delta, self._store)
        except OverBudget as error:
            if self._beside is not None:
                raise
            return self._end(held, error)
        except Exception as error:  # noqa: BLE001 - whatever a unit does, the others go on
            return self._end(held, error)
        messages: list[tuple[SubscriberId, CoreMessage]] = []
        added = removed = 0
        waits = self._beside.hold_back if self._beside is not None and self._beside.is_waited_for else None
        for change, subscriptions in changes:
            added += change.added.total() * len(subscriptions)
            removed += change.removed.total() * len(subscriptions)
            for subscription in subscriptions:
                if waits is not None and waits(subscription, change):
                    continue
                subscription.sequence += 1
                told = Notification(subscription.spuid, subscription.alias, subscription.sequence, change)
                messages.append((subscription.subscriber, told))
        metrics.ADDED_ROWS.inc(added)
        metrics.REMOVED_ROWS.inc(removed)
        return messages

    def _end(self, held: QueryGroup, error: Exception) -> list[tuple[SubscriberId, CoreMessage]]:
        told = error if isinstance(error, BrokerError) else UnitFailed("the subscription's query failed")
        if isinstance(told, EngineError):
            log.error(
                "= %d subscriptions ended: %s", len(held.subscriptions), told.description, exc_info=error
            )
        ended = held.subscriptions
        if self._beside is not None:
            ended = [one for one in ended if not self._beside.is_answered(one, told)]
        self._subscriptions.end(held)
        return [(one.subscriber, Failure.of(one, told)) for one in ended]

    def _subscribe(self, request: Subscribe) -> Outcome:
        resume = request.resume
        self._subscriptions.check_room(request.subscriber, resume.spuid if resume is not None else None)
        if resume is not None and resume.sequence is not None and self._subscriptions.take_over(request):
            back = Resumed(resume.spuid, request.alias, resume.sequence)
            return Outcome(messages=((request.subscriber, back),))
        held, case = self._subscriptions.unit_of(request.query)
        answer = self._first(held, request.query, case)
        if answer is None:
            assert self._beside is not None
            self._beside.subscribe(request)
            return Outcome()
        first = BindingsDelta.first(answer)
        subscription = self._subscriptions.add(held, case, request)
        # Only now: of a case that nobody wants, the unit forgets what it has just learnt
        if resume is not None:
            self._subscriptions.end_one(resume.spuid)
            if self._beside is not None:
                self._beside.sweep()
        metrics.FIRST_ROWS.inc(first.added.total())
        told = Notification(subscription.spuid, subscription.alias, subscription.sequence, first)
        return Outcome(messages=((request.subscriber, told),))

    def _first(self, held: QueryGroup, query: Query, case: Case | None) -> Bindings | None:
        """The present answer; None where that takes too long, and is to be worked out beside the core."""
        if isinstance(held.unit, BackgroundUnit):
            return None
        if self._beside is not None and self._beside.awaits(held, case):
            return None
        try:
            return held.first(query, case, self._store)
        except OverBudget:
            if self._beside is None:
                raise
            return None


@dataclass(slots=True)
class _Touched:
    """What an update touches: units, with the error of those that failed, and what is followed beside the core."""

    delta: QuadDelta | None
    units: list[tuple[QueryGroup, Exception | None]]
    beside: list[QueryGroup]


def _size(delta: QuadDelta | None) -> dict[str, Attribute]:
    return {} if delta is None else {"inserted": len(delta.inserted), "deleted": len(delta.deleted)}
