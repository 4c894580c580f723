"""An index that finds, among any number of triple patterns, those that a quad matches.

A pattern is reduced to a *mask*: a constant or a wildcard in each position, and a graph name or a kind of graphs. A
mask's *layout* says which positions are constants. A quad needs one hash lookup for each layout in use: at most eight
combinations of subject, predicate and object, in at most three graphs each.

A remote store reports only some terms of the quads that can change (`QuadPattern`). For those, secondary
indexes over the known positions are built on first use.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Hashable, Iterable, Iterator
from itertools import chain
from typing import Final, Generic, NamedTuple, TypeAlias, TypeVar

from pyoxigraph import BlankNode, DefaultGraph, NamedNode, Quad

from triplewire.broker.model import QuadDelta, QuadPattern, Term
from triplewire.broker.model.quad_sets import count_by_graph
from triplewire.spu.analysis.occurrence import Anchor, GraphSet

KeyT = TypeVar("KeyT", bound="Hashable")

_UNKNOWN_TERM: Final = BlankNode()  # equals no constant of a mask


class GraphKind:
    """The kinds of graphs that a mask can match. They are strings and not enum members, because strings hash faster."""

    DEFAULT: Final = "the default graph"
    NAMED: Final = "any named graph"
    ANY: Final = "any graph"


GraphNameOrKind: TypeAlias = "NamedNode | BlankNode | str"
# Which of subject, predicate and object are constants, and the kind of graphs, or None for a graph name.
_ConstantPositionLayout: TypeAlias = tuple[bool, bool, bool, str | None]
# Which of a layout's constants (subject, predicate, object, graph name) a partial lookup can use.
_KnownQuadPositions: TypeAlias = tuple[bool, bool, bool, bool]
_QuadLookupKey: TypeAlias = "tuple[Term | None, Term | None, Term | None, GraphNameOrKind | DefaultGraph | None]"


class WildcardQuadPattern(NamedTuple):
    """The constants of a triple pattern, with None as a wildcard.

    It equals a plain tuple, which lookups use for speed.
    """

    subject: Term | None
    predicate: Term | None
    object: Term | None
    graph: GraphNameOrKind


class AnchoredPattern(NamedTuple):
    """A mask whose quads matter only if each of the `anchors` can be reached from them."""

    mask: WildcardQuadPattern
    anchors: tuple[Anchor, ...] = ()


def list_graph_masks(graphs: GraphSet, name: Term | None = None) -> list[GraphNameOrKind]:
    """Return the graph of each mask that a pattern in these graphs needs. `name` narrows them to one named graph."""
    if isinstance(name, NamedNode):
        return [name] if name in graphs else []
    if graphs.named_graphs is None:
        return [GraphKind.ANY if graphs.includes_default_graph else GraphKind.NAMED]
    return [*graphs.named_graphs, *[GraphKind.DEFAULT] * graphs.includes_default_graph]


class QuadPatternIndex(Generic[KeyT]):
    """Index that finds the quad patterns which a quad matches, and returns the keys registered for them.

    A pattern (mask) has a constant or a wildcard in each position. A key is any hashable object, such as a query.

    Adding and removing a key take time proportional to the number of its masks.
    """

    def __init__(self) -> None:
        self.is_empty = True  # an attribute, because every write reads it
        self._keys_by_pattern: dict[WildcardQuadPattern, dict[KeyT, None]] = {}
        # The number of masks with each layout, so that unused layouts are not looked up.
        self._pattern_counts_by_layout: Counter[_ConstantPositionLayout] = Counter()
        # The layouts to try for a quad in the default graph, and for a quad in a named graph.
        self._default_graph_lookup_layouts: list[_ConstantPositionLayout] = []
        self._named_graph_lookup_layouts: list[_ConstantPositionLayout] = []
        self._partial_indexes: dict[_ConstantPositionLayout, dict[_KnownQuadPositions, _PartialPatternIndex[KeyT]]] = {}

    def add(self, key: KeyT, masks: Iterable[WildcardQuadPattern]) -> None:
        """Register `key`, so that lookups return it for quads that match any of the wildcard patterns `masks`."""
        for mask in masks:
            keys = self._keys_by_pattern.get(mask)
            if keys is None:
                keys = self._keys_by_pattern[mask] = {}
                layout = _constant_position_layout(mask)
                self._pattern_counts_by_layout[layout] += 1
                if self._pattern_counts_by_layout[layout] == 1:
                    self._rebuild_lookup_layouts()
                for index in self._partial_indexes.get(layout, {}).values():
                    index.add(mask, keys)
            keys[key] = None

    def remove(self, key: KeyT, masks: Iterable[WildcardQuadPattern]) -> None:
        """Unregister `key`. `masks` must be the wildcard patterns with which it was added."""
        for mask in masks:
            keys = self._keys_by_pattern.get(mask)
            if keys is None or key not in keys:
                continue
            del keys[key]
            if not keys:
                del self._keys_by_pattern[mask]
                layout = _constant_position_layout(mask)
                for index in self._partial_indexes.get(layout, {}).values():
                    index.remove(mask)
                self._pattern_counts_by_layout[layout] -= 1
                if not self._pattern_counts_by_layout[layout]:
                    del self._pattern_counts_by_layout[layout]
                    self._partial_indexes.pop(layout, None)
                    self._rebuild_lookup_layouts()

    def _rebuild_lookup_layouts(self) -> None:
        self.is_empty = not self._pattern_counts_by_layout
        self._default_graph_lookup_layouts = [
            layout_in_use
            for layout_in_use in self._pattern_counts_by_layout
            if layout_in_use[3] in {GraphKind.DEFAULT, GraphKind.ANY}
        ]
        self._named_graph_lookup_layouts = [
            layout_in_use for layout_in_use in self._pattern_counts_by_layout if layout_in_use[3] != GraphKind.DEFAULT
        ]

    def iter_key_sets_for_quads(self, quads: Iterable[Quad]) -> Iterator[dict[KeyT, None]]:
        """For each indexed pattern that one of `quads` matches, yield the set of keys that `add` registered for it."""
        default, named, get_keys = (
            self._default_graph_lookup_layouts,
            self._named_graph_lookup_layouts,
            self._keys_by_pattern.get,
        )
        for quad in quads if self._pattern_counts_by_layout else ():
            subject, predicate, object_, graph = quad.subject, quad.predicate, quad.object, quad.graph_name
            for with_subject, with_predicate, with_object, kind in (
                default if isinstance(graph, DefaultGraph) else named
            ):
                keys = get_keys(
                    (  # type: ignore[call-overload]  # a plain tuple equals a mask
                        subject if with_subject else None,
                        predicate if with_predicate else None,
                        object_ if with_object else None,
                        graph if kind is None else kind,
                    )
                )
                if keys is not None:
                    yield keys

    def iter_key_sets_for_patterns(self, patterns: Iterable[QuadPattern]) -> Iterator[dict[KeyT, None]]:
        """For each indexed pattern that can overlap one of `patterns`, yield the keys passed to `add` with it."""
        layouts = list(self._pattern_counts_by_layout)
        for pattern in patterns:
            for layout in layouts:
                known_positions = _find_known_quad_positions(pattern, layout)
                if known_positions is None:
                    continue
                lookup_key = _build_lookup_key(pattern, layout, known_positions)
                if known_positions == (
                    *layout[:3],
                    layout[3] is None,
                ):  # all constants of the masks are known
                    keys = self._keys_by_pattern.get(lookup_key)  # type: ignore[call-overload]  # a plain tuple equals a mask
                    if keys is not None:
                        yield keys
                else:
                    yield from self._get_partial_index(layout, known_positions).find_key_sets(lookup_key)

    def _get_partial_index(
        self, layout: _ConstantPositionLayout, known_positions: _KnownQuadPositions
    ) -> _PartialPatternIndex[KeyT]:
        indexes = self._partial_indexes.setdefault(layout, {})
        index = indexes.get(known_positions)
        if index is None:
            index = indexes[known_positions] = _PartialPatternIndex(layout, known_positions)
            for mask, keys in self._keys_by_pattern.items():
                if _constant_position_layout(mask) == layout:
                    index.add(mask, keys)
        return index

    def select_changed_quads(self, delta: QuadDelta) -> Iterable[Quad]:
        """Return at least those quads of a delta that can match a pattern, without reading all of a large one."""
        if not delta.is_large:
            return chain(delta.inserted, delta.deleted)
        return _select_quads_for_masks(delta, self._keys_by_pattern)

    def find_keys_for_delta(self, delta: QuadDelta, total_keys: int) -> dict[KeyT, None]:
        """Return the keys of the patterns that a changed quad matches, like `find_keys_matching_quads`.

        Most keys follow from a large delta's predicates and graphs. Its quads are parsed only for the remaining ones.
        """
        if not delta.is_large or self.is_empty:
            return self.find_keys_matching_quads(chain(delta.inserted, delta.deleted), total_keys)
        outlines = (
            Quad(_UNKNOWN_TERM, predicate, _UNKNOWN_TERM, graph)
            for predicate, group in delta.group_by_predicate().items()
            for quads in group
            for graph in count_by_graph(quads)
        )
        found_keys = self.find_keys_matching_quads(outlines, total_keys)
        remaining_masks = (
            mask
            for mask, keys in self._keys_by_pattern.items()
            if (mask.subject is not None or mask.object is not None) and not keys.keys() <= found_keys.keys()
        )
        key_sets = self.iter_key_sets_for_quads(_select_quads_for_masks(delta, remaining_masks))
        return _merge_key_sets(chain([found_keys], key_sets), total_keys)

    def find_keys_matching_quads(self, quads: Iterable[Quad], total_keys: int = -1) -> dict[KeyT, None]:
        """Return the keys that `add` registered for any pattern that one of `quads` matches, in the order found.

        The search stops early once `total_keys` keys are found.
        """
        return _merge_key_sets(self.iter_key_sets_for_quads(quads), total_keys)

    def find_keys_for_patterns(self, patterns: Iterable[QuadPattern]) -> dict[KeyT, None]:
        """Return the keys that `add` registered for any pattern that can match the same quad as one of `patterns`."""
        return _merge_key_sets(self.iter_key_sets_for_patterns(patterns))


class _PartialPatternIndex(Generic[KeyT]):
    """Secondary index of quad patterns, for lookups that know only some of a quad's terms.

    All its patterns have their constants in the same positions.
    """

    def __init__(self, layout: _ConstantPositionLayout, known_positions: _KnownQuadPositions) -> None:
        self._constant_position_layout = layout
        self._indexed_quad_positions = known_positions
        self._patterns_by_lookup_key: dict[_QuadLookupKey, dict[WildcardQuadPattern, dict[KeyT, None]]] = {}

    def add(self, mask: WildcardQuadPattern, keys: dict[KeyT, None]) -> None:
        """Index a wildcard pattern, with the set of keys registered for it. The main index keeps that set current."""
        self._patterns_by_lookup_key.setdefault(
            _build_lookup_key(mask, self._constant_position_layout, self._indexed_quad_positions), {}
        )[mask] = keys

    def remove(self, mask: WildcardQuadPattern) -> None:
        """Remove a wildcard pattern and its registered keys from this secondary index."""
        lookup_key = _build_lookup_key(mask, self._constant_position_layout, self._indexed_quad_positions)
        del self._patterns_by_lookup_key[lookup_key][mask]
        if not self._patterns_by_lookup_key[lookup_key]:
            del self._patterns_by_lookup_key[lookup_key]

    def find_key_sets(self, lookup_key: _QuadLookupKey) -> Iterable[dict[KeyT, None]]:
        """Return the set of registered keys for each indexed pattern that has the terms in `lookup_key`."""
        return self._patterns_by_lookup_key.get(lookup_key, {}).values()


def _select_quads_for_masks(delta: QuadDelta, masks: Iterable[WildcardQuadPattern]) -> Iterable[Quad]:
    """Return the quads of a large delta whose predicates can match one of `masks`."""
    predicates = {mask.predicate for mask in masks}
    if not predicates:
        return ()
    part = delta.narrow(lambda predicate: None in predicates or predicate in predicates)
    return chain(part.inserted, part.deleted)


def _merge_key_sets(key_sets: Iterator[dict[KeyT, None]], total_keys: int = -1) -> dict[KeyT, None]:
    merged: dict[KeyT, None] = {}
    seen_ids: set[int] = set()
    for keys in key_sets:
        if id(keys) not in seen_ids:
            seen_ids.add(id(keys))
            merged.update(keys)
            if len(merged) == total_keys:
                break
    return merged


def _find_known_quad_positions(pattern: QuadPattern, layout: _ConstantPositionLayout) -> _KnownQuadPositions | None:
    """Return which quad positions are constant both in `pattern` and in the indexed patterns with this `layout`.

    Return None if the two cannot be in the same graph.
    """
    subject, predicate, object_, graph = pattern
    kind = layout[3]
    if graph is not None and kind != GraphKind.ANY and (kind == GraphKind.DEFAULT) != isinstance(graph, DefaultGraph):
        return None
    return (
        layout[0] and subject is not None,
        layout[1] and predicate is not None,
        layout[2] and object_ is not None,
        kind is None and graph is not None,
    )


def _build_lookup_key(
    terms: QuadPattern | WildcardQuadPattern,
    layout: _ConstantPositionLayout,
    known_positions: _KnownQuadPositions,
) -> _QuadLookupKey:
    subject, predicate, object_, graph = terms
    return (
        subject if known_positions[0] else None,
        predicate if known_positions[1] else None,
        object_ if known_positions[2] else None,
        graph if known_positions[3] else layout[3],
    )


def _constant_position_layout(mask: WildcardQuadPattern) -> _ConstantPositionLayout:
    kind = mask.graph if isinstance(mask.graph, str) else None
    return mask.subject is not None, mask.predicate is not None, mask.object is not None, kind
