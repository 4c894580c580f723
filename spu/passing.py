"""How time passes for a unit: which moment its answers are of, and when time alone can change them next.

Where a query compares stored times with NOW(), an answer changes only when the moment of one has come, and only in rows
that its quad could change, too, by coming or going.  For without those quads no comparison turns meanwhile.  So the passing
of time is asked of a unit like an update that writes the quads again: `before` as of the moment before, `after` as of now.

All evaluations of a unit are as of its own moment, which goes on with each request that looks at it.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator
from datetime import UTC, datetime, timedelta
from itertools import islice

from pyoxigraph import Quad

from triplewire.broker.model import Dataset, QuadDelta, Query, Term
from triplewire.broker.sparql.now import written
from triplewire.spu.analysis.analysis import Analysis
from triplewire.spu.analysis.clock import Period
from triplewire.spu.analysis.timing import Source, Timing, sources_of

from .moments import SECOND, Moments
from .numbers import XSD

_MOST = 20_000  # quads of one moment; beyond, the answer is evaluated whole
_FEW = 100  # times of one thing
_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)


class ClockDependence:
    """Lives on the core thread, but for `read`."""

    def __init__(
        self,
        timing: Timing,
        analyse: Callable[[Query], Analysis],
        every_s: float,
        plan: Callable[[int], None],
    ) -> None:
        """What is not foreseen is looked at `every_s`; `plan` is told a moment that is earlier than those before."""
        self.now = 0
        self.timing = timing
        self._analyse = analyse
        self._every = int(every_s * SECOND)
        self._plan = plan
        self.first: int | None = None  # the moment that was planned; read on any thread
        self._moments = Moments(timing.later)
        self._look: int | None = None
        self._stops = 0
        self.has_read = False  # the times that were there

    @property
    def next(self) -> int | None:
        """When the answer can change next by time alone; None: never, or not as long as the unit's moment stands."""
        if self._stops:
            return None
        return min((one for one in (self._moments.next, self._look) if one is not None), default=None)

    def go_on(self, now: int) -> None:
        """The present moment is `now`, by the clock; the unit's is the same, unless something is due before."""
        if self._stops or now <= self.now:
            return
        first = self.next
        if first is None or now < first:
            self.arrive(now)

    def arrive(self, now: int) -> None:
        """The unit's moment is `now`."""
        self.now = now
        if self._look is None:
            self._look = self._next_look()

    def stop(self) -> None:
        """Let the unit's moment stand, as first results are worked out as of it."""
        self._stops += 1

    def begin_again(self, now: int) -> None:
        """The clock has gone back: what was passed is to come again."""
        self._moments = Moments(self.timing.later)
        self._look = now
        self.has_read = False
        self.planned(anew=True)

    def start(self) -> None:
        """They are there."""
        self._stops -= 1
        self.planned()

    def planned(self, *, anew: bool = False) -> None:
        """Say when there is something to do, where that is earlier than was said; or `anew`, as that was forgotten."""
        if anew:
            self.first = None
        due = self.next
        if due is not None and (self.first is None or due < self.first):
            self.first = due
            self._plan(due)

    # --- times ------------------------------------------------------------------------------------------------------

    def read(self, query: Query, dataset: Dataset) -> Collection[Term]:
        """The stored times that may change the answer to one of the unit's queries by and by; on any thread.

        Raises:
            BrokerError: they can't be had.
        """
        if not self.timing.sources:
            return ()
        since = written(max(dataset.now - max(self.timing.later), 0))
        found: dict[Term, None] = {}
        for source in sources_of(self.timing.names, self._analyse(query).occurrences):
            for row in dataset.evaluate(Query(_times(source, since))).rows:
                found.update(dict.fromkeys(term for term in row if term is not None))
        return found

    def look_up(self, query: Query, dataset: Dataset) -> None:
        """Know them, on the core thread: those of one thing are quickly looked up.  Raises BrokerError."""
        found: dict[Term, None] = {}
        for source in sources_of(self.timing.names, self._analyse(query).occurrences):
            quads = () if source.subject is None else dataset.match(*source, None, None)  # type: ignore[arg-type]  # as in the pattern
            times = dict.fromkeys(quad.object for quad in islice(quads, _FEW))
            if source.subject is None or len(times) == _FEW:
                self.know(self.read(query, dataset), dataset.now)
                return
            found.update(times)
        self.know(found, dataset.now)

    def know(self, times: Iterable[Term], since: int) -> None:
        """These were there at a moment, and have been looked at up to it."""
        self.has_read = True
        for time in times:
            self._moments.add(time, since)
        self.planned()

    def wrote(self, delta: QuadDelta, dataset: Dataset) -> None:
        """What has just been written may have brought times, and taken others."""
        for quad in delta.inserted:
            if self._is_source(quad):
                self._moments.add(quad.object, self.now)
        for quad in delta.deleted:
            if self._is_source(quad) and next(self._quads(quad.object, dataset), None) is None:
                self._moments.remove(quad.object, self.now)
        self.planned()

    def _is_source(self, quad: Quad) -> bool:
        return any(
            one.predicate in {None, quad.predicate} and one.subject in {None, quad.subject}
            for one in self.timing.sources
        )

    def _quads(self, time: Term, dataset: Dataset) -> Iterator[Quad]:
        for one in self.timing.sources:
            yield from dataset.match(one.subject, one.predicate, time, None)  # type: ignore[arg-type]  # of a pattern's places

    def take(self, now: int, dataset: Dataset) -> QuadDelta | None:
        """What to ask the unit for, as its moment goes on to `now`: quads, or None where any row may have changed."""
        times = self._moments.take(now)
        for time in times:
            self._moments.add(time, now)
        if self._look is not None and self._look <= now:
            self._look = None
            return None
        quads = frozenset(islice((quad for time in times for quad in self._quads(time, dataset)), _MOST))
        return QuadDelta(quads, frozenset()) if len(quads) < _MOST else None

    def _next_look(self) -> int | None:
        moments = [next_period(self.now, one) for one in self.timing.periods]
        if not self.timing.foreseen:
            moments.append(self.now + self._every)
        return min(moments, default=None)


def next_period(now: int, period: Period) -> int:
    """When the next minute, hour, day, month or year begins."""
    moment = _EPOCH + timedelta(seconds=(now + period.ahead) // SECOND)
    match period.part:
        case "minute":
            begins = moment.replace(second=0) + timedelta(minutes=1)
        case "hour":
            begins = moment.replace(minute=0, second=0) + timedelta(hours=1)
        case "day":
            begins = moment.replace(hour=0, minute=0, second=0) + timedelta(days=1)
        case "month":
            begins = moment.replace(day=1, hour=0, minute=0, second=0) + timedelta(days=32)
            begins = begins.replace(day=1)
        case _:
            begins = moment.replace(year=moment.year + 1, month=1, day=1, hour=0, minute=0, second=0)
    return int((begins - _EPOCH).total_seconds()) * SECOND - period.ahead


def first_times(timing: Timing, now: int) -> Iterator[tuple[int, str]]:
    """How much later than a stored time a query's answer can change, and what asks for the first such time to come."""
    for later in timing.later:
        for source in timing.sources:
            found = f"{_anywhere(source)} FILTER(?time >= {written(max(now - later, 0))})"
            yield later, f"SELECT (MIN(?time) AS ?first) {{ {found} }}"


def _anywhere(source: Source) -> str:
    pattern = f"{source.subject or '?s'} {source.predicate or '?p'} ?time"
    return f"{{ {pattern} }} UNION {{ GRAPH ?g {{ {pattern} }} }}"


def _times(source: Source, since: str) -> str:
    # A comparison without an answer is that of a time without a zone, or of no time
    kinds = f"<{XSD}dateTime>, <{XSD}date>, <{XSD}string>"
    return (
        f"SELECT DISTINCT ?time {{ {_anywhere(source)}"
        f" FILTER(COALESCE(?time >= {since}, DATATYPE(?time) IN ({kinds}))) }}"
    )
