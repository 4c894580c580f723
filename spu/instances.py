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
class QueryTemplateInstance:
    """One of several queries that differ only in constants: its constants, columns and numeric FILTER conditions.

    Instances are dictionary keys on the hot path, so the hash is cached.
    """

    _hash: int = field(init=False, repr=False)  # first, so that equality compares it first
    parameter_values: tuple[Term, ...]
    column_sources: tuple[Variable | Term, ...]
    column_names: tuple[str, ...]
    numeric_conditions: tuple[NumericCondition, ...] = ()

    def __post_init__(self) -> None:
        self._hash = hash((self.parameter_values, self.column_sources, self.column_names, self.numeric_conditions))

    def __hash__(self) -> int:
        return self._hash


# The instance of an SPU that serves a single query and needs no parameters.
UNPARAMETERIZED_QUERY_INSTANCE = QueryTemplateInstance((), (), ())


class TemplateInstanceIndex:
    """Index that finds, among subscribed queries that differ only in constants, those that a row belongs to."""

    def __init__(self, parameters: Sequence[str]) -> None:
        """Create an empty index. `parameters` names the columns that hold a row's parameter values."""
        self._parameter_names = tuple(parameters)
        # Usually one instance has given parameter values, and is then stored without a bucket.
        self._instances_by_parameter_values: dict[
            tuple[Term | None, ...], QueryTemplateInstance | _SameParametersBucket
        ] = {}

    def add(self, instance: QueryTemplateInstance) -> None:
        """Index a query by its constants and numeric conditions. It must not be in the index yet."""
        entry = self._instances_by_parameter_values.get(instance.parameter_values)
        if entry is None and not instance.numeric_conditions:
            self._instances_by_parameter_values[instance.parameter_values] = instance
            return
        if not isinstance(entry, _SameParametersBucket):
            bucket = _SameParametersBucket()
            if entry is not None:
                bucket.add(entry)
            entry = self._instances_by_parameter_values[instance.parameter_values] = bucket
        entry.add(instance)

    def remove(self, instance: QueryTemplateInstance) -> None:
        """Remove a query from the index, so that rows no longer match it."""
        entry = self._instances_by_parameter_values[instance.parameter_values]
        if isinstance(entry, _SameParametersBucket):
            entry.remove(instance)
            if entry:
                return
        del self._instances_by_parameter_values[instance.parameter_values]

    def find_instances_for_row(self, row: Row, column_indexes: Mapping[str, int]) -> Iterable[QueryTemplateInstance]:
        """Return the indexed queries whose constants and numeric conditions match a result row."""
        values = tuple([row[column_indexes[name]] for name in self._parameter_names]) if self._parameter_names else ()
        entry = self._instances_by_parameter_values.get(values)
        if entry is None:
            return ()
        return (
            entry.find_instances_for_row(row, column_indexes) if isinstance(entry, _SameParametersBucket) else (entry,)
        )


class _SameParametersBucket:
    """Queries of one template that have the same constants, and differ only in columns or numeric FILTERs."""

    def __init__(self) -> None:
        self._instances_without_conditions: dict[QueryTemplateInstance, None] = {}
        self._threshold_indexes_by_comparison: dict[tuple[str, str], _FilterThresholdIndex] = {}

    def __bool__(self) -> bool:
        return bool(self._instances_without_conditions or self._threshold_indexes_by_comparison)

    def add(self, instance: QueryTemplateInstance) -> None:
        if not instance.numeric_conditions:
            self._instances_without_conditions[instance] = None
            return
        self._threshold_indexes_by_comparison.setdefault(
            _first_condition_index_key(instance), _FilterThresholdIndex()
        ).add(instance)

    def remove(self, instance: QueryTemplateInstance) -> None:
        if not instance.numeric_conditions:
            del self._instances_without_conditions[instance]
            return
        thresholds = self._threshold_indexes_by_comparison[_first_condition_index_key(instance)]
        thresholds.remove(instance)
        if not thresholds:
            del self._threshold_indexes_by_comparison[_first_condition_index_key(instance)]

    def find_instances_for_row(self, row: Row, column_indexes: Mapping[str, int]) -> Iterator[QueryTemplateInstance]:
        yield from self._instances_without_conditions
        for (name, operator), thresholds in self._threshold_indexes_by_comparison.items():
            for instance in thresholds.find_satisfied_instances(row[column_indexes[name]], operator):
                if len(instance.numeric_conditions) == 1 or all(
                    compare_number(row[column_indexes[variable.value]], operator, threshold)
                    for variable, operator, threshold in instance.numeric_conditions[1:]
                ):
                    yield instance


def _first_condition_index_key(instance: QueryTemplateInstance) -> tuple[str, str]:
    """Return the variable and operator of a query's first numeric FILTER condition, by which it is indexed."""
    variable, operator, _ = instance.numeric_conditions[0]
    return variable.value, operator


class _FilterThresholdIndex:
    """Queries whose first FILTER condition has the same variable and operator, indexed by its number."""

    def __init__(self) -> None:
        self._integer_and_decimal_thresholds = _SortedFilterThresholds()  # integers and decimals
        self._floating_point_thresholds = _SortedFilterThresholds()
        self._unsortable_instances: dict[QueryTemplateInstance, None] = {}

    def __bool__(self) -> bool:
        return bool(
            self._integer_and_decimal_thresholds.template_instances
            or self._floating_point_thresholds.template_instances
            or self._unsortable_instances
        )

    def add(self, instance: QueryTemplateInstance) -> None:
        threshold = _parse_condition_threshold(instance)
        if threshold is None:
            self._unsortable_instances[instance] = None
        elif threshold.exact_value is not None:
            self._integer_and_decimal_thresholds.add(threshold.exact_value, instance)
        else:
            self._floating_point_thresholds.add(threshold.float_value, instance)

    def remove(self, instance: QueryTemplateInstance) -> None:
        threshold = _parse_condition_threshold(instance)
        if threshold is None:
            del self._unsortable_instances[instance]
        elif threshold.exact_value is not None:
            self._integer_and_decimal_thresholds.remove(threshold.exact_value, instance)
        else:
            self._floating_point_thresholds.remove(threshold.float_value, instance)

    def find_satisfied_instances(self, term: Term | None, operator: str) -> Iterator[QueryTemplateInstance]:
        """Yield the queries whose first FILTER condition, `term operator threshold`, is true."""
        for instance in self._unsortable_instances:
            if compare_number(term, operator, instance.numeric_conditions[0].threshold):
                yield instance
        try:
            value = parse_number(term)
        except ValueError:
            for instance in (
                *self._integer_and_decimal_thresholds.template_instances,
                *self._floating_point_thresholds.template_instances,
            ):
                if compare_in_oxigraph(term, operator, instance.numeric_conditions[0].threshold):
                    yield instance
            return
        if value is None:
            return
        if value.exact_value is not None:
            yield from self._integer_and_decimal_thresholds.find_satisfied_by_exact_number(value.exact_value, operator)
        else:
            yield from self._integer_and_decimal_thresholds.find_satisfied_by_double(value.float_value, operator, term)
        yield from self._floating_point_thresholds.find_satisfied_by_double(value.float_value, operator, term)


class _SortedFilterThresholds:
    """Queries that differ only in constants, sorted by the number in their first FILTER comparison."""

    def __init__(self) -> None:
        self.thresholds: list[Any] = []
        self.template_instances: list[QueryTemplateInstance] = []

    def add(self, value: Any, instance: QueryTemplateInstance) -> None:
        index = bisect_right(self.thresholds, value)
        self.thresholds.insert(index, value)
        self.template_instances.insert(index, instance)

    def remove(self, value: Any, instance: QueryTemplateInstance) -> None:
        index = self.template_instances.index(instance, bisect_left(self.thresholds, value))
        del self.thresholds[index], self.template_instances[index]

    def find_satisfied_by_exact_number(self, value: Any, operator: str) -> Sequence[QueryTemplateInstance]:
        """Return the queries whose FILTER `value operator threshold` is true for an integer or decimal `value`."""
        if not self.template_instances:
            return ()
        first, last = bisect_left(self.thresholds, value), bisect_right(self.thresholds, value)
        match operator:
            case ">":
                return self.template_instances[:first]
            case ">=":
                return self.template_instances[:last]
            case "<":
                return self.template_instances[last:]
            case "<=":
                return self.template_instances[first:]
        return self.template_instances[first:last]

    def find_satisfied_by_double(
        self, value: float, operator: str, term: Term | None
    ) -> Iterator[QueryTemplateInstance]:
        """Yield the queries whose FILTER `value operator threshold` is true for a floating-point `value`.

        Thresholds so close to `value` that rounding could matter are checked individually.
        """
        if not self.template_instances:
            return
        margin = abs(value) * ROUNDING_TOLERANCE if math.isfinite(value) else 0.0
        first = bisect_left(self.thresholds, value - margin)
        last = bisect_right(self.thresholds, value + margin)
        if operator in {">", ">="}:
            yield from self.template_instances[:first]
        elif operator in {"<", "<="}:
            yield from self.template_instances[last:]
        for instance in self.template_instances[first:last]:
            if compare_number(term, operator, instance.numeric_conditions[0].threshold):
                yield instance


def _parse_condition_threshold(instance: QueryTemplateInstance) -> NumericValue | None:
    try:
        return parse_number(instance.numeric_conditions[0].threshold)
    except ValueError:
        return None
