"""An index that finds the instances of a query template to which a row belongs.

An instance is found by a hash of its parameter values. Instances that also compare a column with a number, as
in `?v > 30`, are sorted by that number, so that those which a row satisfies form one slice of a list.
"""

from __future__ import annotations

import math
from bisect import bisect_left, bisect_right
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from pyoxigraph import Variable

from triplewire.broker.model import Row, Term
from triplewire.spu.analysis.analysis import NumericCondition

from .numbers import ROUNDING_TOLERANCE, NumericValue, compare_in_oxigraph, compare_number, parse_number


@dataclass(slots=True)
class TemplateInstance:
    """One query of a query template: its parameter values, its columns, and the conditions that its rows satisfy.

    Instances are dictionary keys on the hot path, so the hash is cached.
    """

    _hash: int = field(init=False, repr=False)  # first, so that equality compares it first
    parameter_values: tuple[Term, ...]
    columns: tuple[Variable | Term, ...]
    column_names: tuple[str, ...]
    conditions: tuple[NumericCondition, ...] = ()

    def __post_init__(self) -> None:
        self._hash = hash((self.parameter_values, self.columns, self.column_names, self.conditions))

    def __hash__(self) -> int:
        return self._hash


# The instance of an SPU that serves a single query and needs no parameters.
ONLY_INSTANCE = TemplateInstance((), (), ())


class InstanceIndex:
    """Index of a query template's subscribed instances, by parameter values and numeric conditions."""

    def __init__(self, parameters: Sequence[str]) -> None:
        """Create an empty index. `parameters` names the columns that hold a row's parameter values."""
        self._parameters = tuple(parameters)
        # Usually one instance has given parameter values, and is then stored without a bucket.
        self._by_parameter_values: dict[tuple[Term | None, ...], TemplateInstance | _InstanceBucket] = {}

    def add(self, instance: TemplateInstance) -> None:
        """Add an instance that is not in the index yet."""
        entry = self._by_parameter_values.get(instance.parameter_values)
        if entry is None and not instance.conditions:
            self._by_parameter_values[instance.parameter_values] = instance
            return
        if not isinstance(entry, _InstanceBucket):
            bucket = _InstanceBucket()
            if entry is not None:
                bucket.add(entry)
            entry = self._by_parameter_values[instance.parameter_values] = bucket
        entry.add(instance)

    def remove(self, instance: TemplateInstance) -> None:
        """Remove an instance from the index."""
        entry = self._by_parameter_values[instance.parameter_values]
        if isinstance(entry, _InstanceBucket):
            entry.remove(instance)
            if entry:
                return
        del self._by_parameter_values[instance.parameter_values]

    def match_row(self, row: Row, column_indexes: Mapping[str, int]) -> Iterable[TemplateInstance]:
        """Return the instances to which a row of the template belongs."""
        values = tuple([row[column_indexes[name]] for name in self._parameters]) if self._parameters else ()
        entry = self._by_parameter_values.get(values)
        if entry is None:
            return ()
        return entry.match_row(row, column_indexes) if isinstance(entry, _InstanceBucket) else (entry,)


class _InstanceBucket:
    """The instances that have the same parameter values."""

    def __init__(self) -> None:
        self._unconditional: dict[TemplateInstance, None] = {}
        self._by_comparison: dict[tuple[str, str], _ThresholdIndex] = {}

    def __bool__(self) -> bool:
        return bool(self._unconditional or self._by_comparison)

    def add(self, instance: TemplateInstance) -> None:
        if not instance.conditions:
            self._unconditional[instance] = None
            return
        self._by_comparison.setdefault(_comparison_key(instance), _ThresholdIndex()).add(instance)

    def remove(self, instance: TemplateInstance) -> None:
        if not instance.conditions:
            del self._unconditional[instance]
            return
        thresholds = self._by_comparison[_comparison_key(instance)]
        thresholds.remove(instance)
        if not thresholds:
            del self._by_comparison[_comparison_key(instance)]

    def match_row(self, row: Row, column_indexes: Mapping[str, int]) -> Iterator[TemplateInstance]:
        yield from self._unconditional
        for (name, operator), thresholds in self._by_comparison.items():
            for instance in thresholds.match_term(row[column_indexes[name]], operator):
                if len(instance.conditions) == 1 or all(
                    compare_number(row[column_indexes[variable.value]], operator, threshold)
                    for variable, operator, threshold in instance.conditions[1:]
                ):
                    yield instance


def _comparison_key(instance: TemplateInstance) -> tuple[str, str]:
    """Return the variable and operator of an instance's first condition, by which the instance is indexed."""
    variable, operator, _ = instance.conditions[0]
    return variable.value, operator


class _ThresholdIndex:
    """Instances whose first condition compares the same column with the same operator, indexed by the threshold."""

    def __init__(self) -> None:
        self._exact_thresholds = _SortedThresholds()  # integers and decimals
        self._double_thresholds = _SortedThresholds()
        self._unsortable_instances: dict[TemplateInstance, None] = {}

    def __bool__(self) -> bool:
        return bool(
            self._exact_thresholds.instances
            or self._double_thresholds.instances
            or self._unsortable_instances
        )

    def add(self, instance: TemplateInstance) -> None:
        threshold = _parse_threshold(instance)
        if threshold is None:
            self._unsortable_instances[instance] = None
        elif threshold.exact is not None:
            self._exact_thresholds.add(threshold.exact, instance)
        else:
            self._double_thresholds.add(threshold.approximate, instance)

    def remove(self, instance: TemplateInstance) -> None:
        threshold = _parse_threshold(instance)
        if threshold is None:
            del self._unsortable_instances[instance]
        elif threshold.exact is not None:
            self._exact_thresholds.remove(threshold.exact, instance)
        else:
            self._double_thresholds.remove(threshold.approximate, instance)

    def match_term(self, term: Term | None, operator: str) -> Iterator[TemplateInstance]:
        """Yield the instances whose first condition `term` satisfies."""
        for instance in self._unsortable_instances:
            if compare_number(term, operator, instance.conditions[0].number):
                yield instance
        try:
            value = parse_number(term)
        except ValueError:
            for instance in (*self._exact_thresholds.instances, *self._double_thresholds.instances):
                if compare_in_oxigraph(term, operator, instance.conditions[0].number):
                    yield instance
            return
        if value is None:
            return
        if value.exact is not None:
            yield from self._exact_thresholds.match_exact(value.exact, operator)
        else:
            yield from self._exact_thresholds.match_double(value.approximate, operator, term)
        yield from self._double_thresholds.match_double(value.approximate, operator, term)


class _SortedThresholds:
    """Instances sorted by the number that their first condition compares with."""

    def __init__(self) -> None:
        self.thresholds: list[Any] = []
        self.instances: list[TemplateInstance] = []

    def add(self, value: Any, instance: TemplateInstance) -> None:
        index = bisect_right(self.thresholds, value)
        self.thresholds.insert(index, value)
        self.instances.insert(index, instance)

    def remove(self, value: Any, instance: TemplateInstance) -> None:
        index = self.instances.index(instance, bisect_left(self.thresholds, value))
        del self.thresholds[index], self.instances[index]

    def match_exact(self, value: Any, operator: str) -> Sequence[TemplateInstance]:
        """Return the instances for which `value operator threshold` is true."""
        if not self.instances:
            return ()
        first, last = bisect_left(self.thresholds, value), bisect_right(self.thresholds, value)
        match operator:
            case ">":
                return self.instances[:first]
            case ">=":
                return self.instances[:last]
            case "<":
                return self.instances[last:]
            case "<=":
                return self.instances[first:]
        return self.instances[first:last]

    def match_double(self, value: float, operator: str, term: Term | None) -> Iterator[TemplateInstance]:
        """Yield the instances for which `value operator threshold` is true, checking close thresholds individually."""
        if not self.instances:
            return
        margin = abs(value) * ROUNDING_TOLERANCE if math.isfinite(value) else 0.0
        first = bisect_left(self.thresholds, value - margin)
        last = bisect_right(self.thresholds, value + margin)
        if operator in {">", ">="}:
            yield from self.instances[:first]
        elif operator in {"<", "<="}:
            yield from self.instances[last:]
        for instance in self.instances[first:last]:
            if compare_number(term, operator, instance.conditions[0].number):
                yield instance


def _parse_threshold(instance: TemplateInstance) -> NumericValue | None:
    try:
        return parse_number(instance.conditions[0].number)
    except ValueError:
        return None
