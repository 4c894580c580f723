"""The shapes of `sh:condition`, as graph patterns.

Theory of operation. The pattern for a shape has only filters, which hold if a variable conforms to the shape. What
requires some value, such as `sh:minCount`, becomes an EXISTS. That is a join, so it sees inferred triples even on a
cycle. What is required of all values is a negation: no value fails.

A constraint that looks at nothing but a value is not written again in SPARQL.
Its filter calls the validator's own test.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass
from itertools import combinations, count
from typing import cast

from pyoxigraph import Literal

from triplewire.broker.inference.expressions import FALSE, TRUE, Arguments, Function
from triplewire.broker.inference.facts import format_term, parse_term
from triplewire.broker.validation.components import Parameter
from triplewire.broker.validation.prebinding import UnsupportedFeature
from triplewire.broker.validation.reader import ShapeReader
from triplewire.broker.validation.shapes import Condition, Constraint, Shape, ValidationContext

from .queries import name_step

_VALUE_TESTS = frozenset(
    {"datatype", "nodeKind", "minLength", "maxLength", "languageIn", "in"}
    | {"minExclusive", "minInclusive", "maxExclusive", "maxInclusive"}
)
_LIST_PARAMETERS = frozenset({"languageIn", "in"})
_MAX_JOINED_VALUES = 2  # more values are counted by a total, because their combinations would be too many
_MAX_DEPTH = 12
_MAX_SHAPE_USES = 2000


class _NoData:
    """The context of a test that reads no data. The reasoner counts the steps itself."""

    @property
    def data(self) -> _NoData:
        return self

    def count_steps(self, _count: int) -> None:
        pass


@dataclass(frozen=True, slots=True)
class _ValueTest:
    """A constraint in `_VALUE_TESTS`, as a function of one value."""

    condition: Condition
    step_count: int = 3

    def evaluate(self, rows: Collection[Arguments]) -> dict[Arguments, str]:
        context = cast("ValidationContext", _NoData())
        verdicts = {}
        for row in rows:
            value = parse_term(row[0])
            verdicts[row] = FALSE if any(self.condition.find_failures(context, value, [value])) else TRUE
        return verdicts


class ConditionWriter:
    """The writer of the patterns for the conditions of one rule, whose shapes `reader` has read.

    Attributes:
        tests: The functions that the patterns call, by their IRI.
    """

    def __init__(self, reader: ShapeReader) -> None:
        self.tests: dict[str, Function] = {}
        self._reader = reader
        self._variables = (f"?value{number}" for number in count(1))
        self._open_shapes: list[Shape] = []
        self._shape_uses = count(1)

    def list_filters(self, shape: Shape, node: str) -> list[str]:
        """Return the filters for each constraint of a shape, on the variable `node`. Raise `UnsupportedFeature`."""
        if shape in self._open_shapes:
            raise UnsupportedFeature(f"a condition that refers to itself ({shape.location})")
        if len(self._open_shapes) >= _MAX_DEPTH or next(self._shape_uses) > _MAX_SHAPE_USES:
            raise UnsupportedFeature(f"a condition with over {_MAX_DEPTH} levels or {_MAX_SHAPE_USES} shapes")
        if self._reader.omissions.is_incomplete(shape):
            raise UnsupportedFeature(f"sh:sparql in a condition ({shape.location})")
        self._open_shapes.append(shape)
        filters = [self._write_constraint(constraint, node) for constraint in shape.constraints]
        self._open_shapes.pop()
        return list(filter(None, filters))

    def _write(self, shape: Shape, node: str) -> str:
        return _join(self.list_filters(shape, node))

    def _write_constraint(self, constraint: Constraint, node: str) -> str:
        shape, parameter = constraint.shape, self._reader.parameters[constraint]
        match parameter.name:
            case "minCount" | "qualifiedMinCount":
                return self._require_values(constraint, node, parameter.to_count())
            case "maxCount" | "qualifiedMaxCount":
                return _negate(self._require_values(constraint, node, parameter.to_count() + 1))
            case "hasValue":
                value = format_term(parameter.graph.to_stored_term(parameter.value))
                if value.startswith("_:"):  # a blank node of a file is not a node of the data
                    return "FILTER(false)"
                return _require(_reach(shape, node, value))
        value = node if shape.path is None else next(self._variables)
        values = "" if shape.path is None else _reach(shape, node, value)
        other = next(self._variables)
        match parameter.name:
            case "equals":
                others = f"{node} {parameter.to_iri()} {other} ."
                lacks_value = f"{values} {_negate(f'{node} {parameter.to_iri()} {value} .')}"
                return f"{_negate(lacks_value)} {_negate(f'{others} {_negate(_reach(shape, node, other))}')}"
            case "disjoint":
                return _negate(f"{values} {node} {parameter.to_iri()} {value} .")
            case "lessThan" | "lessThanOrEquals":
                comparison = f"{value} {'<' if parameter.name == 'lessThan' else '<='} {other}"
                return _negate(f"{values} {node} {parameter.to_iri()} {other} FILTER(!COALESCE({comparison}, false))")
            case "uniqueLang":
                is_repeated = f'!sameTerm({value}, {other}) && LANG({value}) = LANG({other}) && LANG({value}) != ""'
                return _negate(f"{values} {_reach(shape, node, other)} FILTER({is_repeated})")
        test = self._test_value(constraint, parameter, value)
        return _negate(f"{values} {_negate(test)}") if values and test else test

    def _test_value(self, constraint: Constraint, parameter: Parameter, value: str) -> str:
        """Return filters that hold if one value fulfills a constraint."""
        condition = constraint.condition
        if parameter.name in _VALUE_TESTS:
            function = name_step(parameter.name, _spell_value(parameter))
            self.tests[function] = _ValueTest(condition)
            return f"FILTER({function}({value}))"
        operands = [self._write(shape, value) for shape in (*condition.required_shapes, *condition.negated_shapes)]
        match parameter.name:
            case "class":
                return _require(f"{value} a/<http://www.w3.org/2000/01/rdf-schema#subClassOf>* {parameter.to_iri()} .")
            case "pattern":
                flags = parameter.find_other("flags")
                arguments = f"{Literal(parameter.to_string())}, {Literal(flags.to_string() if flags else '')}"
                return f"FILTER(REGEX(STR({value}), {arguments}))"
            case "node" | "property" | "and":
                return _join(operands)
            case "not":
                return _negate(operands[0])
            case "or":
                return _require_any(operands)
            case "xone":
                pairs = [_negate(_join(pair)) for pair in combinations(operands, 2)]
                return _join([_require_any(operands), *pairs])
        raise UnsupportedFeature(f"sh:{parameter.name} in a condition ({constraint.shape.location})")

    def _require_values(self, constraint: Constraint, node: str, minimum: int) -> str:
        """Return filters that hold if a node has at least `minimum` values that count for a constraint."""
        shape = constraint.shape
        if minimum == 0:
            return ""
        if shape.path is None:  # the node is its only value
            return self._qualify(constraint, node) if minimum == 1 else "FILTER(false)"
        values = [next(self._variables) for _ in range(minimum if minimum <= _MAX_JOINED_VALUES else 1)]
        pattern = _join(f"{_reach(shape, node, value)} {self._qualify(constraint, value)}" for value in values)
        if minimum > _MAX_JOINED_VALUES:
            total = next(self._variables)
            select = f"SELECT {node} (COUNT(DISTINCT {values[0]}) AS {total}) {{ {pattern} }} GROUP BY {node}"
            return _require(f"{{ {select} }} FILTER({total} >= {minimum})")
        differences = (f"FILTER(!sameTerm({one}, {other}))" for one, other in combinations(values, 2))
        return _require(_join([pattern, *differences]))

    def _qualify(self, constraint: Constraint, value: str) -> str:
        """Return the filters for `sh:qualifiedValueShape` and its siblings, if the constraint has such a shape."""
        condition = constraint.condition
        operands = [self._write(shape, value) for shape in (*condition.required_shapes, *condition.negated_shapes)]
        return _join([*operands[:1], *map(_negate, operands[1:])])


def _spell_value(parameter: Parameter) -> str:
    """Return a text that changes with the meaning of a parameter's value, which the name of a list does not."""
    parts = parameter.to_members() if parameter.name in _LIST_PARAMETERS else [parameter]
    return " ".join(str(parameter.graph.to_stored_term(part.value)) for part in parts)


def _reach(shape: Shape, node: str, value: str) -> str:
    """Return a pattern which says that `value` is a value of a node. Without a path, both must be bound."""
    return f"FILTER(sameTerm({node}, {value}))" if shape.path is None else f"{node} {shape.path.sparql} {value} ."


def _join(patterns: Iterable[str]) -> str:
    return " ".join(filter(None, patterns))


def _require(pattern: str) -> str:
    return f"FILTER EXISTS {{ {pattern} }}"


def _require_any(patterns: Sequence[str]) -> str:
    if not patterns:
        return "FILTER(false)"
    return _require(" UNION ".join(f"{{ {pattern} }}" for pattern in patterns)) if all(patterns) else ""


def _negate(pattern: str) -> str:
    return f"FILTER NOT EXISTS {{ {pattern} }}" if pattern else "FILTER(false)"
