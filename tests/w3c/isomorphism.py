"""Comparison of two bags of rows up to the names of blank nodes.

Each blank node is colored by its neighbors in its rows, repeatedly, until no color class splits. If several nodes still
share a color, one of them is paired with each possible partner in turn. A pairing counts only if the renamed bag equals
the other bag, so a hash collision costs time but never changes the result.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from typing import TYPE_CHECKING, TypeAlias

from pyoxigraph import BlankNode

if TYPE_CHECKING:
    from collections.abc import Iterable

Row: TypeAlias = tuple[object, ...]
Bag: TypeAlias = Counter[Row]
Colors: TypeAlias = dict[BlankNode, int]


def isomorphic(left: Iterable[Row], right: Iterable[Row]) -> bool:
    """Return whether a renaming of blank nodes makes the bags equal. Duplicates count."""
    left, right = Counter(left), Counter(right)
    return _match(left, right, _initial_colors(left), _initial_colors(right))


def _initial_colors(bag: Bag) -> Colors:
    return {term: 0 for row in bag for term in row if isinstance(term, BlankNode)}


def _match(left: Bag, right: Bag, left_colors: Colors, right_colors: Colors) -> bool:
    left_colors, right_colors = _refine_colors(left, left_colors), _refine_colors(right, right_colors)
    sizes = Counter(left_colors.values())
    if sizes != Counter(right_colors.values()):
        return False
    ambiguous = next((color for color, size in sizes.items() if size > 1), None)
    if ambiguous is None:
        names = {color: node for node, color in right_colors.items()}
        renaming = {node: names[color] for node, color in left_colors.items()}
        return _rename_nodes(left, renaming) == right
    chosen = next(node for node, color in left_colors.items() if color == ambiguous)
    new_color = hash((ambiguous, "chosen"))
    return any(
        _match(left, right, left_colors | {chosen: new_color}, right_colors | {partner: new_color})
        for partner, color in right_colors.items()
        if color == ambiguous
    )


def _refine_colors(bag: Bag, colors: Colors) -> Colors:
    classes = len(set(colors.values()))
    while True:
        signatures: defaultdict[BlankNode, list[int]] = defaultdict(list)
        for row, count in bag.items():
            colored_row = tuple(colors[term] if isinstance(term, BlankNode) else term for term in row)
            for position, term in enumerate(row):
                if isinstance(term, BlankNode):
                    signatures[term].append(hash((position, count, colored_row)))
        colors = {node: hash((colors[node], *sorted(rows))) for node, rows in signatures.items()}
        new_classes = len(set(colors.values()))
        if new_classes == classes:
            return colors
        classes = new_classes


def _rename_nodes(bag: Bag, renaming: dict[BlankNode, BlankNode]) -> Bag:
    renamed: Bag = Counter()
    for row, count in bag.items():
        renamed[tuple(renaming.get(term, term) for term in row)] += count
    return renamed
