"""Answers that are worked out beside the core, each from one moment's dataset.

They are made on the core thread, `run` on another one, and then the core has them back.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Collection, Mapping
from typing import TYPE_CHECKING, Any, Protocol

from triplewire.broker.composition import Composition
from triplewire.broker.errors import BrokerError, DeadlineExceeded, EngineError, ShuttingDown, without_frames
from triplewire.broker.model import BindingsDelta, Dataset, QuadDelta, Query, Subscription, Term
from triplewire.broker.sparql.lexer import tokens
from triplewire.spu.cases import Case
from triplewire.spu.passing import ClockDependence
from triplewire.spu.units.naive import NaiveSpu
from triplewire.spu.units.shaped import ShapedSpu

if TYPE_CHECKING:
    from triplewire.broker.readers.question import Check

    from .query_group import QueryGroup

    Copy = Callable[[Check], "Moment"]


class Moment(Dataset, Protocol):
    """A dataset as it is at one moment, or as good as that, for another thread."""

    def close(self) -> None:
        """Nothing more is asked."""


class Copied(Dataset, Protocol):
    """A store whose dataset can be asked beside the core."""

    def copy(self, check: Check, undo: QuadDelta | None = None) -> Moment:
        """See `EmbeddedStore.copy`."""


class BackgroundUnit:
    """The unit of a query whose answer is worked out beside the core, whole, whenever something has touched it."""

    def __init__(self, query: Query, naive: NaiveSpu | None = None) -> None:
        """`naive` knows what the subscribers have been told."""
        self.query = query
        self.naive = naive or NaiveSpu(query)
        self.is_current = False  # nothing has touched the answer since the moment that it is, or will be, of
        self.is_due = False  # it waits for its turn, or is worked out
        self.until = 0.0  # when the core tries again


class Work:
    """What there is to do, and how it went."""

    def __init__(self, query: Query, copy: Copy, limit_s: float) -> None:
        """`copy` makes the dataset of this moment."""
        self.error: BrokerError | None = None
        self._query = query
        self._limit_s = limit_s
        self._until: float | None = None
        self._is_wanted = True
        self._dataset = copy(self._check)

    def run(self) -> None:
        """Do it; what goes wrong is kept for the core."""
        self._begin()
        try:
            self._do(self._dataset)
        except BrokerError as error:
            self.error = without_frames(error)
        except BaseException as error:  # noqa: BLE001 - a panic inside Oxigraph is one; the thread goes on
            self.error = EngineError(f"internal error: {type(error).__name__}")
        finally:
            self._dataset.close()

    def _begin(self) -> None:
        """The time for one answer runs from now."""
        self._until = time.monotonic() + self._limit_s

    def abandon(self) -> None:
        """Nobody wants it any more."""
        self._is_wanted = False

    def _do(self, dataset: Moment) -> None:
        raise NotImplementedError

    def _check(self) -> None:
        if not self._is_wanted:
            raise ShuttingDown("nobody waits for this answer")
        if self._until is not None and time.monotonic() > self._until:
            raise DeadlineExceeded(
                f"the answer took longer than {self._limit_s:g} s to work out (limits.query_s): {_advice(self._query)}"
            )


class FirstAnswer(Work):
    """The answer to a query that the core follows from this moment on."""

    def __init__(  # noqa: PLR0913, PLR0917 - what it is of, and how it is had
        self,
        query: Query,
        unit: ShapedSpu,
        case: Case,
        passing: ClockDependence | None,
        copy: Copy,
        limit_s: float,
    ) -> None:
        """As long as it is worked out, time stands for the unit: `passing`, where stored times are still to be read."""
        super().__init__(query, copy, limit_s)
        self._passing = passing
        self._times: Collection[Term] = ()
        if passing is not None:
            passing.stop()
        self.subscriptions: list[Subscription] = []
        self._unit = unit
        self._case = case
        self._loaded: Any = None
        self._changes: Composition | None = None
        self._last: BindingsDelta | None = None

    def _do(self, dataset: Moment) -> None:
        self._loaded = self._unit.load(self._query, self._case, dataset)
        if self._passing is not None:
            self._times = self._passing.read(self._query, dataset)

    def is_of(self, unit: ShapedSpu, case: Case) -> bool:
        """Whether it is the answer to this case."""
        return self._unit is unit and self._case == case

    def add(self, change: BindingsDelta) -> None:
        """What has changed since; on the core thread, which tells it for each subscription."""
        if change is self._last:
            return
        self._last = change
        if self._changes is None:
            self._changes = Composition(change.vars)
        self._changes.add(change)

    def now(self, dataset: Dataset) -> BindingsDelta:
        """The present answer, as first results; on the core thread.  Raises BrokerError."""
        if self._passing is not None:
            dataset.now = self._passing.now
            self._passing.know(self._times, dataset.now)
        first = BindingsDelta.first(self._unit.take(self._case, self._loaded, dataset))
        if self._changes is not None and not self._unit.keeps_answers:
            first = BindingsDelta(first.vars, self._changes.delta().apply(first.added), first.removed)
        return first

    def end(self) -> None:
        """It is told, or not wanted; on the core thread."""
        if self._passing is not None:
            self._passing.start()


class WholeAnswers(Work):
    """Those of queries that are followed beside the core."""

    def __init__(self, units: Mapping[QueryGroup, BackgroundUnit], copy: Copy, limit_s: float) -> None:
        super().__init__(next(iter(units.values())).query, copy, limit_s)
        self.units: dict[QueryGroup, BackgroundUnit] = {}
        self.changes: dict[QueryGroup, BindingsDelta] = {}
        self.worked_out: set[QueryGroup] = set()  # all of them, where there is no `error`
        self._times: dict[QueryGroup, Collection[Term]] = {}
        self.asked: set[str] = set()
        self.failed: QueryGroup | None = None  # whose answer the `error` is of
        self.add(units)

    def add(self, units: Mapping[QueryGroup, BackgroundUnit]) -> None:
        """More of the same moment, before it runs."""
        self.units.update(units)
        self.asked.update(one.spuid for held in units for one in held.subscriptions)
        for unit in units.values():
            unit.is_due = unit.is_current = True

    def _do(self, dataset: Moment) -> None:
        for held, unit in self.units.items():
            self._begin()
            self.failed, self._query = held, unit.query
            if unit.naive.has_answer:
                self.changes[held] = unit.naive.after(None, dataset)
            else:
                unit.naive.first(dataset)
            if held.passing is not None and not held.passing.has_read:
                self._times[held] = held.passing.read(unit.query, dataset)
            self.worked_out.add(held)

    def tell_times(self, held: QueryGroup) -> None:
        """Let the unit know which stored times change its answer, where it does not; on the core thread."""
        if held.passing is not None and held in self._times:
            held.passing.know(self._times[held], self._dataset.now)


def _advice(query: Query) -> str:
    if any(token.is_word("EXISTS") for token in tokens(query.sparql)):
        return "what is inside EXISTS is looked for anew for each row; a sub-SELECT with MAX or MIN often says the same"
    return "let its patterns share variables, name more constants, or ask for less"
