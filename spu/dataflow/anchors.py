"""The quads that can change a plan's results, as patterns for the index of queries (`spu/query_index.py`).

Many plans read the same predicates, and differ only in a constant that a changed quad does not have:

    ?reading :property :humidity ; :value ?value

A changed `:value` has no solution here unless its subject has that `:property`, before or after the write. So the
pattern of `:value` gets :humidity as its *anchor*, and the index does not run the plan for other readings.

Every lookup of a body must hold in each of the body's solutions, so any of them can lead to an anchor. The solutions of
a nested body count only where the enclosing body holds, so it inherits the anchors of the slots that both share. The
reverse is not true, because an enclosing body can have solutions without one branch, or without a match of EXISTS.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import NamedTuple, TypeAlias

from pyoxigraph import NamedNode

from triplewire.broker.model import Term
from triplewire.broker.values.namespaces import RDF
from triplewire.spu.analysis.occurrence import Anchor, Hop, QuadRoute
from triplewire.spu.pattern_index import AnchoredPattern, WildcardQuadPattern, list_graph_masks

from .rules import (
    Body,
    GraphMode,
    Lookup,
    PathSource,
    Plan,
    QuadSource,
    Slot,
    list_inner_bodies,
    list_links,
    list_slots,
)

_MAX_HOPS = 2  # a longer route costs about as much as the join that it would spare
_MAX_WAYS_PER_SLOT = 4
_RDF_TYPE = NamedNode(f"{RDF}type")
_QUAD_POSITIONS = (0, 2)  # of a table's first two columns


class _Way(NamedTuple):
    """The hops that lead from the value of a slot to a constant, in every solution."""

    hops: tuple[Hop, ...]
    constant: Term

    @property
    def rank(self) -> tuple[int, bool]:
        """A key by which the better ways sort first. A class usually has many members."""
        return len(self.hops), self.hops[-1].predicates[0][0] == _RDF_TYPE


_WaysBySlot: TypeAlias = Mapping[Slot, list[_Way]]


def list_anchored_patterns(plan: Plan, constants: Mapping[Slot, Term]) -> Iterator[AnchoredPattern]:
    """Yield patterns for all quads that a plan reads. `constants` has the parameters in which all instances agree."""
    # A window index must have all recent events, because a later write can link any of them to the constant.
    window_sources = {
        source
        for lookup in plan.list_lookups()
        if lookup.window is not None
        for source in (lookup.source, lookup.window.time_source)
    }
    for rule in plan.rules:
        for lookup, ways in _walk_lookups(rule.body, constants, {}):
            source = lookup.source
            if isinstance(source, QuadSource):
                terms = list(map(constants.get, lookup.slots))
                has_constant = terms[0] is not None or terms[1] is not None
                anchors = () if has_constant or source in window_sources else _choose_anchors(lookup, ways)
                graph = terms[-1] if source.mode is GraphMode.EACH else None
                for mask in list_graph_masks(source.graphs, graph):
                    yield AnchoredPattern(WildcardQuadPattern(terms[0], source.predicate, terms[1], mask), anchors)
            elif isinstance(source, PathSource):
                for link in list_links(source.path):
                    for mask in list_graph_masks(link.source.graphs):
                        yield AnchoredPattern(WildcardQuadPattern(None, link.source.predicate, None, mask))


def _walk_lookups(
    body: Body, constants: Mapping[Slot, Term], inherited: _WaysBySlot
) -> Iterator[tuple[Lookup, _WaysBySlot]]:
    """Yield the lookups of a body at any depth, each with the ways that its solutions have."""
    ways = _find_ways(body, constants, inherited)
    for item in body:
        if isinstance(item, Lookup):
            yield item, ways
        for inner in list_inner_bodies(item):
            shared = {slot: ways[slot] for slot in list_slots(item) if slot in ways}
            yield from _walk_lookups(inner, constants, shared)


def _find_ways(body: Body, constants: Mapping[Slot, Term], inherited: _WaysBySlot) -> _WaysBySlot:
    """Return the best ways from each variable of a body to a constant."""
    links = list(_list_links(body))
    ways = {slot: slot_ways.copy() for slot, slot_ways in inherited.items()}
    for start, hop, end in links:
        if end in constants:
            ways.setdefault(start, []).append(_Way((hop,), constants[end]))
    for length in range(1, _MAX_HOPS):
        for start, hop, end in links:
            for way in [way for way in ways.get(end, ()) if len(way.hops) == length]:
                ways.setdefault(start, []).append(_Way((hop, *way.hops), way.constant))
    return {slot: sorted(each, key=lambda way: way.rank)[:_MAX_WAYS_PER_SLOT] for slot, each in ways.items()}


def _list_links(body: Body) -> Iterator[tuple[Slot, Hop, Slot]]:
    """Yield each hop that a lookup of the body itself takes from a variable, between the slots at its ends."""
    for item in body:
        match item:
            case Lookup(QuadSource(NamedNode() as predicate, graphs), (subject, object_, *_)):
                for start, end, is_backwards in ((subject, object_, False), (object_, subject, True)):
                    if start >= 0:
                        yield start, Hop(((predicate, is_backwards),), False, graphs.single_graph), end


def _choose_anchors(lookup: Lookup, ways: _WaysBySlot) -> tuple[Anchor, ...]:
    """Return the nearest anchors of a lookup's subject and object, the best first."""
    candidates = [
        (way, position)
        for position, slot in zip(_QUAD_POSITIONS, lookup.slots, strict=False)
        for way in ways.get(slot, ())
    ]
    candidates.sort(key=lambda candidate: candidate[0].rank)
    return tuple(
        Anchor(QuadRoute(position, way.hops), way.constant)
        for way, position in candidates
        if len(way.hops) == len(candidates[0][0].hops)
    )
