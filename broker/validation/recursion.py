"""The references between shapes: their cycles and their depth.

SHACL leaves recursion undefined (3.4.3). Here a node conforms to a recursive shape unless a finite chain of references
leads to a failure. That has one answer, whichever node is checked first, only if no cycle passes through a negation.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from .reachability import find_reachable
from .shapes import Constraint, Shape

MAX_SHAPE_DEPTH = 50  # the interpreter uses Python's stack for references outside a cycle


def list_references(shape: Shape) -> Iterator[Shape]:
    """Yield the shapes to which the constraints of a shape refer."""
    for constraint in shape.constraints:
        yield from constraint.condition.required_shapes
        yield from constraint.condition.negated_shapes


def _find_descendants(shapes: Sequence[Shape]) -> dict[Shape, set[Shape]]:
    return {shape: find_reachable(list_references(shape), list_references) for shape in shapes}


def find_negated_recursion(shapes: Sequence[Shape]) -> list[Constraint]:
    """Return the constraints that negate a shape which leads back to their own."""
    return [
        constraint
        for shape in shapes
        for constraint in shape.constraints
        if shape in find_reachable(constraint.condition.negated_shapes, list_references)
    ]


def mark_cycles(shapes: Sequence[Shape]) -> None:
    """Set `Shape.cycle` of each shape that refers to itself."""
    descendants = _find_descendants(shapes)
    for shape in shapes:
        if not shape.cycle:
            cycle = frozenset(other for other in descendants[shape] if shape in descendants[other])
            for member in cycle:
                member.cycle = cycle


def find_too_deep_references(shapes: Sequence[Shape]) -> list[Constraint]:
    """Return the constraints without which no references are nested too deep. A marked cycle is one level."""
    descendants = _find_descendants(shapes)
    depths: dict[Shape, int] = {}
    too_deep: list[Constraint] = []
    # A shape reaches more shapes than any below it does.
    for shape in sorted(shapes, key=lambda shape: len(descendants[shape] | {shape})):
        if shape in depths:
            continue
        level = shape.cycle or {shape}
        depth = 1
        for constraint in (constraint for member in level for constraint in member.constraints):
            references = (*constraint.condition.required_shapes, *constraint.condition.negated_shapes)
            depth_below = max((depths[other] for other in references if other not in level), default=0)
            if depth_below < MAX_SHAPE_DEPTH:
                depth = max(depth, depth_below + 1)
            else:
                too_deep.append(constraint)
        depths.update(dict.fromkeys(level, depth))
    return too_deep
