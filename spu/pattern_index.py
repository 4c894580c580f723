"""An index that finds, among any number of triple patterns, those that a quad matches.

A pattern is reduced to a *mask*: a constant or a wildcard in each position, and a graph name or a kind of
graphs. A mask's
*layout* says which positions are constants. A quad needs one hash lookup for each layout in use: at most eight
combinations of subject, predicate and object, in at most three graphs each.

A remote store reports only some terms of the quads that can change (`QuadPattern`). For those, secondary
indexes over the known positions are built on first use.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Hashable, Iterable, Iterator
from typing import Final, Generic, NamedTuple, TypeAlias, TypeVar

from pyoxigraph import BlankNode, DefaultGraph, NamedNode, Quad

from triplewire.broker.model import QuadPattern, Term

KeyT = TypeVar("KeyT", bound="Hashable")


class GraphKind:
    """The kinds of graphs that a mask can match. They are strings and not enum members, because strings hash faster."""

    DEFAULT: Final = "the default graph"
    NAMED: Final = "any named graph"
    ANY: Final = "any graph"


MaskGraph: TypeAlias = "NamedNode | BlankNode | str"
# Which of subject, predicate and object are constants, and the kind of graphs, or None for a graph name.
_MaskLayout: TypeAlias = tuple[bool, bool, bool, str | None]
# Which of a layout's constants (subject, predicate, object, graph name) a partial lookup can use.
_KnownPositions: TypeAlias = tuple[bool, bool, bool, bool]
_LookupKey: TypeAlias = "tuple[Term | None, Term | None, Term | None, MaskGraph | DefaultGraph | None]"


class PatternMask(NamedTuple):
    """The constants of a triple pattern, with None as a wildcard. It equals a plain tuple, which lookups use for speed."""

    subject: Term | None
    predicate: Term | None
    object: Term | None
    graph: MaskGraph


class PatternIndex(Generic[KeyT]):
    """Index from pattern masks to keys. Adding and removing a key take time proportional to the number of its masks."""

    def __init__(self) -> None:
        self._keys_by_mask: dict[PatternMask, dict[KeyT, None]] = {}
        # The number of masks with each layout, so that unused layouts are not looked up.
        self._layout_counts: Counter[_MaskLayout] = Counter()
        # The layouts to try for a quad in the default graph, and for a quad in a named graph.
        self._default_graph_layouts: list[_MaskLayout] = []
        self._named_graph_layouts: list[_MaskLayout] = []
        self._partial_indexes: dict[_MaskLayout, dict[_KnownPositions, _PartialIndex[KeyT]]] = {}

    def add(self, key: KeyT, masks: Iterable[PatternMask]) -> None:
        """Register `key` for the quads that match any of `masks`."""
        for mask in masks:
            keys = self._keys_by_mask.get(mask)
            if keys is None:
                keys = self._keys_by_mask[mask] = {}
                layout = _mask_layout(mask)
                self._layout_counts[layout] += 1
                if self._layout_counts[layout] == 1:
                    self._update_layout_lists()
                for index in self._partial_indexes.get(layout, {}).values():
                    index.add(mask, keys)
            keys[key] = None

    def remove(self, key: KeyT, masks: Iterable[PatternMask]) -> None:
        """Unregister `key`. `masks` must be the masks with which it was added."""
        for mask in masks:
            keys = self._keys_by_mask.get(mask)
            if keys is None or key not in keys:
                continue
            del keys[key]
            if not keys:
                del self._keys_by_mask[mask]
                layout = _mask_layout(mask)
                for index in self._partial_indexes.get(layout, {}).values():
                    index.remove(mask)
                self._layout_counts[layout] -= 1
                if not self._layout_counts[layout]:
                    del self._layout_counts[layout]
                    self._partial_indexes.pop(layout, None)
                    self._update_layout_lists()

    def _update_layout_lists(self) -> None:
        self._default_graph_layouts = [
            layout_in_use
            for layout_in_use in self._layout_counts
            if layout_in_use[3] in {GraphKind.DEFAULT, GraphKind.ANY}
        ]
        self._named_graph_layouts = [
            layout_in_use for layout_in_use in self._layout_counts if layout_in_use[3] != GraphKind.DEFAULT
        ]

    def match_quads(self, quads: Iterable[Quad]) -> Iterator[dict[KeyT, None]]:
        """Yield the keys of each mask that one of the quads matches."""
        default, named, get_keys = (
            self._default_graph_layouts,
            self._named_graph_layouts,
            self._keys_by_mask.get,
        )
        for quad in quads if self._layout_counts else ():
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

    def match_patterns(self, patterns: Iterable[QuadPattern]) -> Iterator[dict[KeyT, None]]:
        """Yield the keys of each mask that could match a quad of one of the partly known patterns."""
        layouts = list(self._layout_counts)
        for pattern in patterns:
            for layout in layouts:
                known_positions = _find_known_positions(pattern, layout)
                if known_positions is None:
                    continue
                lookup_key = _build_lookup_key(pattern, layout, known_positions)
                if known_positions == (
                    *layout[:3],
                    layout[3] is None,
                ):  # all constants of the masks are known
                    keys = self._keys_by_mask.get(lookup_key)  # type: ignore[call-overload]  # a plain tuple equals a mask
                    if keys is not None:
                        yield keys
                else:
                    yield from self._get_partial_index(layout, known_positions).find_key_sets(lookup_key)

    def _get_partial_index(
        self, layout: _MaskLayout, known_positions: _KnownPositions
    ) -> _PartialIndex[KeyT]:
        indexes = self._partial_indexes.setdefault(layout, {})
        index = indexes.get(known_positions)
        if index is None:
            index = indexes[known_positions] = _PartialIndex(layout, known_positions)
            for mask, keys in self._keys_by_mask.items():
                if _mask_layout(mask) == layout:
                    index.add(mask, keys)
        return index

    def find_keys(self, quads: Iterable[Quad], total_keys: int = -1) -> dict[KeyT, None]:
        """Return the keys of all masks that the quads match, in order, stopping early once `total_keys` are found."""
        return _merge_key_sets(self.match_quads(quads), total_keys)

    def find_keys_for_patterns(self, patterns: Iterable[QuadPattern]) -> dict[KeyT, None]:
        """Return the keys of all masks that could match a quad of the partly known patterns."""
        return _merge_key_sets(self.match_patterns(patterns))


class _PartialIndex(Generic[KeyT]):
    """Secondary index of the masks with one layout, by a subset of their constants."""

    def __init__(self, layout: _MaskLayout, known_positions: _KnownPositions) -> None:
        self._layout = layout
        self._known_positions = known_positions
        self._masks: dict[_LookupKey, dict[PatternMask, dict[KeyT, None]]] = {}

    def add(self, mask: PatternMask, keys: dict[KeyT, None]) -> None:
        """Add a mask with its dictionary of keys, which the main index keeps up to date."""
        self._masks.setdefault(_build_lookup_key(mask, self._layout, self._known_positions), {})[mask] = keys

    def remove(self, mask: PatternMask) -> None:
        """Remove a mask from the index."""
        lookup_key = _build_lookup_key(mask, self._layout, self._known_positions)
        del self._masks[lookup_key][mask]
        if not self._masks[lookup_key]:
            del self._masks[lookup_key]

    def find_key_sets(self, lookup_key: _LookupKey) -> Iterable[dict[KeyT, None]]:
        """Return the keys of each mask that has these constants."""
        return self._masks.get(lookup_key, {}).values()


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


def _find_known_positions(pattern: QuadPattern, layout: _MaskLayout) -> _KnownPositions | None:
    """Return which of a layout's constants a pattern provides, or None if the two cannot be in the same graph."""
    subject, predicate, object_, graph = pattern
    kind = layout[3]
    if (
        graph is not None
        and kind != GraphKind.ANY
        and (kind == GraphKind.DEFAULT) != isinstance(graph, DefaultGraph)
    ):
        return None
    return (
        layout[0] and subject is not None,
        layout[1] and predicate is not None,
        layout[2] and object_ is not None,
        kind is None and graph is not None,
    )


def _build_lookup_key(
    terms: QuadPattern | PatternMask, layout: _MaskLayout, known_positions: _KnownPositions
) -> _LookupKey:
    subject, predicate, object_, graph = terms
    return (
        subject if known_positions[0] else None,
        predicate if known_positions[1] else None,
        object_ if known_positions[2] else None,
        graph if known_positions[3] else layout[3],
    )


def _mask_layout(mask: PatternMask) -> _MaskLayout:
    kind = mask.graph if isinstance(mask.graph, str) else None
    return mask.subject is not None, mask.predicate is not None, mask.object is not None, kind
