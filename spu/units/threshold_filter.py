"""Drops the changed quads whose values fail the numeric FILTERs of all instances of a query template.

A template has no FILTERs such as `?v > 30`: its rows are compared with each instance's threshold at the end. But most
readings raise no alarm, and joining them first would be wasted. If ?v is a key of every pattern that a quad can match,
the quad changes only rows that have its value, and so can be ignored when no instance accepts that value.
"""

from __future__ import annotations

import math
from contextlib import suppress
from dataclasses import replace

from pyoxigraph import NamedNode, Variable

from triplewire.broker.model import QuadDelta, Term
from triplewire.spu.analysis.analysis import QueryAnalysis
from triplewire.spu.instances import QueryTemplateInstance
from triplewire.spu.numbers import ROUNDING_TOLERANCE, parse_number


class ThresholdFilter:
    """The range of numbers that any instance of a template accepts, for the objects of each predicate.

    The ranges do not shrink when an instance is removed. That is safe, and only costs joins.
    """

    def __init__(self, template: QueryAnalysis) -> None:
        keys_by_predicate: dict[object, set[object]] = {}
        for pattern in template.triple_patterns:
            key = pattern.object if pattern.object in pattern.key_variables else None
            keys_by_predicate.setdefault(pattern.predicate, set()).add(key)
        self._ranges: dict[tuple[NamedNode, Variable], tuple[float, float]] = {}
        for predicate, (variable, *others) in keys_by_predicate.items():
            if not isinstance(predicate, NamedNode):  # this pattern can match any quad
                self._ranges.clear()
                break
            if isinstance(variable, Variable) and not others:
                self._ranges[predicate, variable] = math.inf, -math.inf

    def add_instance(self, instance: QueryTemplateInstance) -> None:
        """Widen the ranges, so that they include the values which `instance` accepts."""
        for (predicate, variable), (old_low, old_high) in list(self._ranges.items()):
            low, high = _find_accepted_range(instance, variable)
            self._ranges[predicate, variable] = bounds = min(low, old_low), max(high, old_high)
            if bounds == (-math.inf, math.inf):
                del self._ranges[predicate, variable]

    def drop_rejected_quads(self, delta: QuadDelta) -> QuadDelta:
        """Return the delta without the quads whose objects are numbers outside their range."""
        if delta.is_large:
            return delta
        rejected = {
            quad
            for (predicate, _), (low, high) in self._ranges.items()
            for quad in delta.quads_with_predicate(predicate)
            if (value := _to_finite_float(quad.object)) is not None and not low <= value <= high
        }
        return (
            replace(delta, inserted=delta.inserted - rejected, deleted=delta.deleted - rejected) if rejected else delta
        )


def _find_accepted_range(instance: QueryTemplateInstance, variable: Variable) -> tuple[float, float]:
    low, high = -math.inf, math.inf
    for condition in instance.numeric_conditions:
        if condition.variable == variable and (threshold := _to_finite_float(condition.threshold)) is not None:
            margin = 2 * ROUNDING_TOLERANCE * abs(threshold)
            if not condition.operator.startswith("<"):
                low = max(low, threshold - margin)
            if not condition.operator.startswith(">"):
                high = min(high, threshold + margin)
    return low, high


def _to_finite_float(term: Term) -> float | None:
    with suppress(ValueError):
        number = parse_number(term)
        if number is not None and math.isfinite(number.float_value):
            return number.float_value
    return None
