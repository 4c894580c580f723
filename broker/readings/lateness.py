"""Finding the readings of an input that must not replace the present ones, for the setting `newest_by`.

An element's time is the value of some property of some subject, which together are a *slot*. The element is *late* if
it deletes a later time from that slot. A time in the future is not trusted: it never replaces a plausible time, and
any reading replaces it. So the dataset ends with the same reading in whichever order the readings arrive. A slot
without a plausible time takes one that is up to a day ahead, as from a device whose local time is read as UTC.

A late element can also add an *observation*: a resource with the reading's time, which replaces nothing. That is right
in any order, so the dataset gets it.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from datetime import UTC, datetime, timedelta
from typing import Any, TypeAlias

from pyoxigraph import BlankNode, Literal, NamedNode, Quad

from triplewire.broker.model import ElementOutcome, QuadMatcher
from triplewire.broker.update.effects import Effect
from triplewire.broker.values.namespaces import XSD
from triplewire.broker.values.times import MAX_CLOCK_SKEW, parse_xsd_datetime

Slot: TypeAlias = tuple[Any, Any, Any]  # a subject, a predicate and a graph

_MAX_ZONE_ERROR = timedelta(days=1)
_TIME_DATATYPES = {NamedNode(f"{XSD}dateTime"), NamedNode(f"{XSD}dateTimeStamp")}
NO_TIME = datetime.min.replace(tzinfo=UTC)


def compute_horizon() -> datetime:
    """Return the latest time that is plausible for a reading."""
    return datetime.now(UTC) + MAX_CLOCK_SKEW


def find_newest_times(times: Iterable[tuple[Slot, datetime]], horizon: datetime) -> dict[Slot, datetime]:
    """Return the newest plausible time of each slot, which is `NO_TIME` if all its times are after the horizon."""
    newest: dict[Slot, datetime] = {}
    for slot, time in times:
        newest[slot] = max(newest.get(slot, NO_TIME), time if time <= horizon else NO_TIME)
    return newest


def read_newest_time(slot: Slot, match_quads: QuadMatcher, horizon: datetime) -> datetime:
    """Return the newest plausible time that the dataset has in a slot, or `NO_TIME`."""
    subject, predicate, graph = slot
    times = list_times(match_quads(subject, predicate, None, graph))
    return find_newest_times(times, horizon).get(slot, NO_TIME)


def list_slots(effect: Effect, time: datetime) -> list[Slot]:
    """Return the slots into which an element inserts its time."""
    return [slot for slot, inserted_time in list_times(effect.inserted) if inserted_time == time]


def find_outdated_elements(effects: Sequence[Effect], times: Sequence[datetime]) -> dict[int, ElementOutcome]:
    """Return the indexes of the elements that are late or from the future, in rising order, with that outcome.

    `effects` are those of running all elements in order. An element that replaces the times of several slots, as of a
    sensor and of its gateway, is late only if it is late for all of them.
    """
    horizon = compute_horizon()
    if _are_in_order(effects, times, horizon):
        return {}
    first_horizon = horizon - MAX_CLOCK_SKEW + _MAX_ZONE_ERROR
    newest_by_slot: dict[Slot, datetime] = {}  # the plausible time that a slot has without the outdated elements
    outcomes = {}
    for index, (effect, time) in enumerate(zip(effects, times, strict=True)):
        slots = list_slots(effect, time)
        replaced = find_newest_times((pair for pair in list_times(effect.deleted) if pair[0] in slots), horizon)
        newest = min([newest_by_slot.setdefault(*item) for item in replaced.items()], default=NO_TIME)
        if time < newest:
            outcomes[index] = ElementOutcome.LATE
        elif slots and time > (first_horizon if newest == NO_TIME else horizon):
            outcomes[index] = ElementOutcome.FUTURE
        else:
            newest_by_slot.update(find_newest_times(((slot, time) for slot in slots), horizon))
    return outcomes


def _are_in_order(effects: Sequence[Effect], times: Sequence[datetime], horizon: datetime) -> bool:
    """Check cheaply for the usual case, in which no element is from the future or deletes a later time."""
    for effect, time in zip(effects, times, strict=True):
        for quad in effect.deleted:
            if (read_time(quad.object) or time) > time:
                return False
    return max(times) <= horizon


def select_observations(effect: Effect, time: datetime) -> set[Quad]:
    """Return the quads of an element's observations, with their blank nodes and the links to them."""
    replaced = {(quad.subject, quad.predicate) for quad in effect.deleted}
    nodes = {subject for subject, _, _ in list_slots(effect, time)}
    nodes -= {subject for subject, _ in replaced}
    nodes -= {quad.object for quad in effect.inserted if (quad.subject, quad.predicate) in replaced}
    quads = {quad for quad in effect.inserted if quad.object in nodes}
    while new_quads := {quad for quad in effect.inserted - quads if quad.subject in nodes}:
        quads |= new_quads
        nodes |= {quad.object for quad in new_quads if isinstance(quad.object, BlankNode)}
    return quads


def list_times(quads: Iterable[Quad]) -> Iterator[tuple[Slot, datetime]]:
    """Yield the slot and the time of each quad whose object is a time."""
    for quad in quads:
        if (time := read_time(quad.object)) is not None:
            yield (quad.subject, quad.predicate, quad.graph_name), time


def read_time(term: object) -> datetime | None:
    """Return the time of an xsd:dateTime, or None for any other term."""
    if type(term) is not Literal or term.datatype not in _TIME_DATATYPES:
        return None
    try:
        return parse_xsd_datetime(term.value)
    except ValueError:
        return None
