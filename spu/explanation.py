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
from triplewire.spu.units.constructed import ConstructedSpu
from triplewire.spu.units.grouped import GroupedSpu
from triplewire.spu.units.joined import JoinedRows
from triplewire.spu.units.shaped import ShapedSpu
from triplewire.spu.units.sliced import SlicedSpu
from triplewire.spu.units.timed import TimedRows
from triplewire.spu.units.unit import Spu

EVERY_CHANGE = "every change"
# How often an answer is looked at whose next change by time is not foreseen, if nothing else is set.
EVERY_S = 10.0
_UNITS = ((86400, "d"), (3600, "h"), (60, "min"), (1, "s"))
# The ways, as short words: see `choice`.
METHODS = ("joined", "keyed", "counted", "grouped", "sliced", "constructed", "whole")


def method(unit: Spu | ShapedSpu) -> str:
    """One of METHODS: how the answer is followed."""
    if isinstance(unit, GroupedSpu):
        return "counted" if unit.is_counted else "grouped"
    if isinstance(unit, SlicedSpu):
        return "sliced"
    if isinstance(unit, ConstructedSpu):
        return "constructed"
    if isinstance(unit, ShapedSpu):
        return "joined" if isinstance(unit.way, JoinedRows | TimedRows) else "keyed"
    return "whole"


def explained(analysis: Analysis | None, unit: Spu | ShapedSpu | None) -> str:
    """One line; `analysis` is what the unit was made from, None where queries are not analysed.

    Without a unit, or with another than those here, the query is evaluated whole.
    """
    if analysis is None:
        return "full: changes are not told"
    if isinstance(unit, GroupedSpu):
        keys = " ".join(map(str, unit.keys))
        if analysis.group_keys is None:
            return f"kept by {keys}, and evaluated for those that are {unit.way.words}"
        how = "counted" if unit.is_counted else f"by group, {keys}" if keys else "added up"
        return f"{how}, of solutions that are {unit.way.words}"
    if isinstance(unit, SlicedSpu):
        return f"the best rows are kept, of those that are {unit.way.words}"
    if isinstance(unit, ConstructedSpu):
        return f"the template filled with solutions that are {unit.way.words}"
    if isinstance(unit, ShapedSpu):
        return unit.way.words
    timing = analysis.timing
    if timing is not None and not timing.is_by_times and not analysis.wellness:
        return "full: NOW()"
    words = analysis.explain_rows()
    return words if analysis.wellness or not analysis.occurrences else f"full: {words}"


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
