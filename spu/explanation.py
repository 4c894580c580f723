"""In words: how the answer to a query is followed, and why so."""

from __future__ import annotations

import sys
from collections.abc import Callable
from dataclasses import dataclass

from triplewire.broker.model import Query
from triplewire.spu.analysis.analysis import Analysis
from triplewire.spu.analysis.occurrence import Occurrence
from triplewire.spu.analysis.timing import Timing
from triplewire.spu.units.choice import chosen
from triplewire.spu.units.unit import Spu

EVERY_CHANGE = "every change"
# How often an answer is looked at whose next change by time is not foreseen, if nothing else is set.
EVERY_S = 10.0
_UNITS = ((86400, "d"), (3600, "h"), (60, "min"), (1, "s"))


def explained(analysis: Analysis | None, unit: Spu | None) -> str:
    """Describe in one line how an SPU evaluates its query. Without an SPU, describe full evaluation.

    `analysis` is the one from which the SPU was built, or None if queries are not analyzed.
    """
    if analysis is None:
        return "full: the store does not report its changes"
    return analysis.describe_full_evaluation() if unit is None else unit.describe(analysis)


def by_time(timing: Timing | None, every_s: float) -> str:
    """When time alone changes the answer, or may: at moments, when an hour begins, or whenever it is looked at."""
    if timing is None:
        return ""
    found = [f"NOW() is ?{name}{_later(after)}" for name, after in sorted(timing.turnings) if timing.sources]
    found += [f"a new {part} begins" for part in sorted({period.part for period in timing.periods})]
    words = f"; changes with time when {' or '.join(found)}" if found else ""
    return words if timing.foreseen else f"{words}; looked at every {every_s:g} s"


def _later(after: int) -> str:
    if not after:
        return ""
    seconds = abs(after) / 10**9
    size, name = next((size, name) for size, name in _UNITS if seconds % size == 0 or size == 1)
    return f" {'+' if after > 0 else '-'} {seconds / size:g} {name}"


def explain(analysis: Analysis, analyse: Callable[[Query], Analysis], every_s: float = EVERY_S) -> str:
    """The same for a query that nobody holds."""
    choice = chosen(analysis, analyse, sys.maxsize)
    time = by_time(analysis.timing, every_s)
    if choice is None:
        return f"{explained(analysis, None)}{time}"
    words = f"{explained(choice.analysis, choice.unit)}{time}"
    lifted = analysis.lifted if choice.key != analysis.query else None
    if lifted is None:
        return words
    differ = [str(constant) for constant in lifted.constants]
    differ += [f"{variable} {operator} {number}" for variable, operator, number in lifted.conditions]
    return f"{words}; shared by all that differ in {', '.join(differ)}"


@dataclass(frozen=True, slots=True)
class Explanation:
    """The way in which a query is followed, and the patterns of the quads that touch it, in which `_` is anything."""

    followed: str
    touched_by: tuple[str, ...]


def explanation(
    query: Query, analyse: Callable[[Query], Analysis] | None, every_s: float = EVERY_S
) -> Explanation:
    """Of a query that nobody holds; without `analyse`, where queries are not analysed."""
    if analyse is None:
        return Explanation(explained(None, None), (EVERY_CHANGE,))
    found = analyse(query)
    patterns = [EVERY_CHANGE] if found.anything else map(_pattern, found.occurrences)
    return Explanation(explain(found, analyse, every_s), tuple(dict.fromkeys(patterns)))


def _pattern(occurrence: Occurrence) -> str:
    if occurrence.graphs.named is None:
        where = "in any graph" if occurrence.graphs.unnamed else "in any named graph"
    else:
        names = [f"<{graph.value}>" for graph in sorted(occurrence.graphs.named, key=str)]
        where = "in " + " or ".join([*(["the default graph"] if occurrence.graphs.unnamed else []), *names])
    places = (occurrence.subject, occurrence.predicate, occurrence.object)
    return " ".join([*("_" if place is None else str(place) for place in places), where])
