"""The parts of the shapes that validation leaves out, and what else must be left out because of them.

Leaving out a part must only ever remove results. A shape that lacks a constraint is *incomplete*: more nodes may
conform to it than its author meant. So is every shape that refers to an incomplete one. That is harmless where
conformance can only help, as under `sh:node`, `sh:or` or `sh:qualifiedMinCount`. Under a negation, such as `sh:not`, it
would make up a violation, so each constraint that negates an incomplete shape is left out too.
"""

from __future__ import annotations

import logging
from collections.abc import Iterable, Sequence
from enum import Enum, auto

from triplewire.broker.errors import InvalidSetting
from triplewire.broker.values.listings import shorten_listing

from .reachability import find_reachable
from .shapes import Constraint, Shape
from .shapes_graph import SHAPES_SETTING

log = logging.getLogger("triplewire.broker.validation")

MAX_LISTED_PARTS = 20


class Cause(Enum):
    """The reason why a part is left out. The first two stop the start, unless `skip_unsupported` is set."""

    MALFORMED = auto()
    UNSUPPORTED = auto()
    CONSEQUENCE = auto()  # the part depends on another one that is left out


class Omissions:
    """The record of what is left out of one set of shapes. Each description starts with a file and a shape."""

    def __init__(self) -> None:
        self._descriptions: dict[Cause, list[str]] = {cause: [] for cause in Cause}
        self._incomplete_shapes: set[Shape] = set()

    def add(self, cause: Cause, description: str, *, weakens: Shape | None) -> None:
        """Record one part. `weakens` is its shape, or None if conformance does not depend on it, as with a target."""
        self._descriptions[cause].append(description)
        if weakens is not None:
            self.mark_incomplete(weakens)

    def mark_incomplete(self, shape: Shape) -> None:
        """Record that a node may fulfill all of `shape.constraints` without conforming to the shape."""
        self._incomplete_shapes.add(shape)

    def is_incomplete(self, shape: Shape) -> bool:
        """Return whether a shape itself has a constraint that `shape.constraints` lacks."""
        return shape in self._incomplete_shapes

    def remove_constraints(self, cause: Cause, constraints: Iterable[Constraint], reason: str) -> None:
        """Remove constraints from their shapes, and record them."""
        for constraint in list(constraints):
            shape, component = constraint.shape, constraint.condition.component
            shape.constraints.remove(constraint)
            self.add(cause, f"{shape.location}, sh:{component[0].lower()}{component[1:]}: {reason}", weakens=shape)

    def remove_unsound_negations(self, shapes: Sequence[Shape]) -> None:
        """Remove the constraints that negate an incomplete shape. Call this after all other parts are recorded."""
        constraints = [constraint for shape in shapes for constraint in shape.constraints]
        referrers: dict[Shape, list[Shape]] = {}
        for constraint in constraints:
            for shape in (*constraint.condition.required_shapes, *constraint.condition.negated_shapes):
                referrers.setdefault(shape, []).append(constraint.shape)
        incomplete = find_reachable(self._incomplete_shapes, lambda shape: referrers.get(shape, ()))
        self.remove_constraints(
            Cause.CONSEQUENCE,
            (
                constraint
                for constraint in constraints
                if not incomplete.isdisjoint(constraint.condition.negated_shapes)
            ),
            "it depends on a shape that is not fully checked",
        )

    def list_descriptions(self) -> list[str]:
        """Return a description of each part, in the order of the causes."""
        return [description for cause in Cause for description in sorted(self._descriptions[cause])]

    def require_supported(self) -> None:
        """Raise `InvalidSetting` if any part is malformed or unsupported. The error names every malformed part."""
        malformed = sorted(self._descriptions[Cause.MALFORMED])
        unsupported = sorted(self._descriptions[Cause.UNSUPPORTED])
        if malformed or unsupported:
            skipped = [f"{description} (not supported)" for description in unsupported]
            parts = [*malformed, *shorten_listing(skipped, MAX_LISTED_PARTS)]
            summary = (
                "these parts of the shapes are malformed or not supported; correct them, "
                "or set validation.skip_unsupported to validate without them:"
            )
            raise InvalidSetting(SHAPES_SETTING, f"{summary} {'; '.join(parts)}")

    def warn(self) -> None:
        """Log the parts, if there are any."""
        if descriptions := self.list_descriptions():
            log.warning(
                "validation skips these parts of the shapes: %s",
                "; ".join(shorten_listing(descriptions, MAX_LISTED_PARTS)),
            )
