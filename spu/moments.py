"""Times that are stored, by the moment at which NOW() passes each, or is so much later or earlier than it.

Moments are in ns since 1970.  They are kept by the second: a time that is replaced again and again, as that of a sensor is,
can be taken out, and only those of one second are looked through.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator
from datetime import date
from functools import lru_cache
from heapq import heapify, heappop, heappush

from pyoxigraph import Literal, NamedNode

from triplewire.broker.model import Term

SECOND = 10**9
_TIME = re.compile(
    r"(?P<date>(?!0000)\d{4}-\d\d-\d\d)(?:T(?P<hours>\d\d):(?P<minutes>\d\d):(?P<seconds>\d\d)(?:\.(?P<part>\d{1,9})\d*)?)?"
    r"(?P<zone>Z|(?P<sign>[+-])(?P<ahead_h>\d\d):(?P<ahead_m>\d\d))?",
    re.ASCII,
)
# One with a zone, in whole ns: what Oxigraph says of such is known.
_EXACT = re.compile(
    r"\d{4}-\d\d-\d\dT(?:[01]\d|2[0-3]):[0-5]\d:[0-5]\d(?:\.\d{1,9})?(?:Z|[+-](?:0\d|1[0-3]):[0-5]\d)",
    re.ASCII,
)
_DATE_TIME = NamedNode("http://www.w3.org/2001/XMLSchema#dateTime")
_FIRST_DAY = date(1970, 1, 1).toordinal()
# A time without a zone may be that of any.  Oxigraph compares it with others only where that makes no difference.
_ANY_ZONE = (-14 * 3600 * SECOND, 14 * 3600 * SECOND)
_SPARE = 1000


def turns(term: Term, later: Collection[int]) -> Iterator[int]:
    """When comparisons of a time with NOW() can turn: those with NOW() being `later` than it by one of these.

    At such a moment both are equal, and right after it they are not.  What is no time has none.
    """
    found = _TIME.fullmatch(term.value) if isinstance(term, Literal) else None
    moment = None if found is None else _moment(found)
    if found is None or moment is None:
        return
    for more in later:
        for edge in (0,) if found["zone"] else _ANY_ZONE:
            yield moment + more + edge
            yield moment + more + edge + 1


@lru_cache(maxsize=4096)
def exactly(term: Term | None) -> int | None:
    """The moment that a time is, for whoever compares it; None where only Oxigraph can tell, or it is none."""
    if not isinstance(term, Literal) or term.datatype != _DATE_TIME or _EXACT.fullmatch(term.value) is None:
        return None
    found = _TIME.fullmatch(term.value)
    return None if found is None else _moment(found)


def _moment(found: re.Match[str]) -> int | None:
    try:
        days = date.fromisoformat(found["date"]).toordinal() - _FIRST_DAY
    except ValueError:  # there is no such day
        return None
    minutes = (days * 24 + int(found["hours"] or 0)) * 60 + int(found["minutes"] or 0)
    if found["sign"]:
        ahead = int(found["ahead_h"]) * 60 + int(found["ahead_m"])
        minutes += ahead if found["sign"] == "-" else -ahead
    return (minutes * 60 + int(found["seconds"] or 0)) * SECOND + int(f"{found['part'] or 0:0<9}")


class Moments:
    """Each time once, by the next of its moments."""

    def __init__(self, later: Collection[int]) -> None:
        """See `turns`."""
        self._later = tuple(later)
        self._seconds: dict[int, dict[Term, int]] = {}
        self._order: list[int] = []  # a heap of seconds, some of which are gone
        self._next: int | None = None
        self._is_known = True  # whether `_next` is the first

    def add(self, time: Term, now: int) -> None:
        """A time is there; `now` is the moment up to which all have been taken."""
        moment = self._after(time, now)
        if moment is None:
            return
        second = moment // SECOND
        if second not in self._seconds:
            self._seconds[second] = {}
            heappush(self._order, second)
        self._seconds[second][time] = moment
        if self._is_known and (self._next is None or moment < self._next):
            self._next = moment

    def remove(self, time: Term, now: int) -> None:
        """A time is there no longer."""
        moment = self._after(time, now)
        times = None if moment is None else self._seconds.get(moment // SECOND)
        if moment is None or times is None or times.pop(time, None) is None:
            return
        self._is_known = self._is_known and moment != self._next
        if not times:
            del self._seconds[moment // SECOND]
            if len(self._order) > 2 * len(self._seconds) + _SPARE:
                self._order = list(self._seconds)
                heapify(self._order)

    def _after(self, time: Term, now: int) -> int | None:
        return min((moment for moment in turns(time, self._later) if moment > now), default=None)

    @property
    def next(self) -> int | None:
        """The first moment that is to come."""
        if not self._is_known:
            while self._order and self._order[0] not in self._seconds:
                heappop(self._order)
            self._next = min(self._seconds[self._order[0]].values()) if self._order else None
            self._is_known = True
        return self._next

    def take(self, now: int) -> list[Term]:
        """The times whose moment has come by `now`; they are to be added again, as they may have another one."""
        found: list[Term] = []
        while (first := self.next) is not None and first <= now:
            second = self._order[0]
            while second not in self._seconds:
                heappop(self._order)
                second = self._order[0]
            times = self._seconds[second]
            due = [time for time, moment in times.items() if moment <= now]
            for time in due:
                del times[time]
            found += due
            if not times:
                del self._seconds[second]
            self._is_known = False
        return found
