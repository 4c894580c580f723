"""What the core thread may evaluate itself.

Nothing stops a query inside Oxigraph but the end of its process.  So the core evaluates only what is known to be short:
where the dataset is so small that even the worst join of as many patterns is, or where a query of this form was short a
moment ago and little has come since.  All others are asked in a reader process, in time.
"""

from __future__ import annotations

import math
import re
import time
from collections.abc import Callable, Hashable
from typing import NamedTuple

from .shapes import split_unchecked
from .sorting import sorts

# Solutions that a join may have to go through: some milliseconds.
_STEPS = math.log(30_000)
# Short enough to be evaluated on the core thread again, as a part of what is allowed.
_SHORT = 0.2
# As long as fewer quads have come than this, and than this part of what was there, a query takes about as long.
_FEW_QUADS = 50
_PART = 0.25
_REMEMBERED = 10_000
_LONG = 4 * 1024  # characters
_NAME = re.compile(r"[\w.-]*+:[\w.:%-]*+")


class _Seen(NamedTuple):
    seconds: float
    until: float  # the number of quads that have come by then


class Budget:
    """Remembers how long queries took; for one thread."""

    def __init__(self, seconds: float) -> None:
        """`seconds` are what one evaluation may take the core."""
        self.seconds = seconds
        self._come = 0
        self._seen: dict[Hashable, _Seen] = {}
        self._doubted: set[Hashable] = set()

    def wrote(self, quads: int) -> None:
        """So many quads have come."""
        self._come += quads

    def allows(self, like: Hashable, sparql: str, keys: int | None, live: int) -> bool:
        """Whether a query is known to be short: by those that are `like` it, or as little as there is.

        `keys` are the rows that it is restricted to, None for all.
        """
        if sorts(sparql):  # however short, it can end the process
            return False
        seen = self._seen.get((like, keys is None))
        if seen is not None and self._come <= seen.until:
            return seen.seconds * (keys or 1) <= self.seconds * _SHORT
        return live <= 1 or sum(map(sparql.count, "{.;,/*+[")) * math.log(live) <= _STEPS

    def clock(self, like: Hashable) -> Callable[[], float]:
        """What to time a query on the core thread by.

        By the time of day it seems longer where others keep the processor busy.  But to ask for a thread's own time
        takes about as long as a small query: that is for those that seemed long.
        """
        return time.thread_time if like in self._doubted else time.perf_counter

    def saw(
        self, like: Hashable, keys: int | None, live: int, seconds: float, *, certain: bool = True
    ) -> None:
        """A query took so long; if that is not `certain`, it may have waited for the processor."""
        if not certain and seconds > self.seconds * _SHORT * (keys or 1):
            if len(self._doubted) >= _REMEMBERED:
                self._doubted.clear()
            self._doubted.add(like)
            return
        self._doubted.discard(like)
        if len(self._seen) >= _REMEMBERED:
            self._seen.pop(next(iter(self._seen)))
        until = self._come + max(_FEW_QUADS, live * _PART)
        self._seen[like, keys is None] = _Seen(seconds / (keys or 1), until)


class Rests:
    """Forms of texts that were too much lately: each is let go a while before it is tried again."""

    _FORMS, _TIMES = 500, 50

    def __init__(self) -> None:
        self._left: dict[Hashable, int] = {}

    def __bool__(self) -> bool:
        return bool(self._left)

    def rests(self, form: Hashable) -> bool:
        """Whether a text of this form is not to be tried."""
        left = self._left.get(form, 0)
        if left:
            self._left[form] = left - 1
        return left > 0

    def begin(self, form: Hashable, *, certain: bool = True) -> None:
        """A text of this form was too much; where that is not `certain`, it counts the second time in a row."""
        if len(self._left) >= self._FORMS:
            self._left.clear()
        self._left[form] = self._TIMES if certain or form in self._left else 0

    def end(self, form: Hashable) -> None:
        """A text of this form was short."""
        self._left.pop(form, None)


def form_of(sparql: str) -> str:
    """What queries have in common that differ in constants only; the text where it is long."""
    found = split_unchecked(sparql)
    return sparql[:_LONG] if found is None else _NAME.sub(":", found[0].between)
