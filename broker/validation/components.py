"""The constraint components of SHACL Core (4): for each parameter, a function that builds its condition."""

from __future__ import annotations

import operator
from collections import Counter
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from functools import partial
from typing import TypeAlias

from pyoxigraph import BlankNode, Literal, NamedNode

from triplewire.broker.model import Term
from triplewire.broker.sparql.regex.pattern import Pattern
from triplewire.broker.sparql.regex.syntax import PatternError
from triplewire.broker.values.namespaces import XSD
from triplewire.broker.values.xsd import INTEGER_DATATYPES, is_well_formed

from .literals import compare_terms, has_datatype
from .paths import Hop, PropertyPath
from .shapes import Condition, Failure, Shape, ValidationContext, Wildcard
from .shapes_graph import MalformedValue, ShapesGraph
from .vocabulary import sh

_Comparison: TypeAlias = Callable[[int, int], bool]
_Values: TypeAlias = Collection[Term]

_MAX_LISTED_ITEMS = 8
_STEPS_PER_COMPARISON = 5
_NODE_KINDS: dict[Term, tuple[str, tuple[type, ...]]] = {
    sh("IRI"): ("an IRI", (NamedNode,)),
    sh("BlankNode"): ("a blank node", (BlankNode,)),
    sh("Literal"): ("a literal", (Literal,)),
    sh("BlankNodeOrIRI"): ("a blank node or an IRI", (BlankNode, NamedNode)),
    sh("BlankNodeOrLiteral"): ("a blank node or a literal", (BlankNode, Literal)),
    sh("IRIOrLiteral"): ("an IRI or a literal", (NamedNode, Literal)),
}
_COMPARISON_WORDS: dict[_Comparison, str] = {
    operator.ge: "at least",
    operator.gt: "more than",
    operator.le: "at most",
    operator.lt: "less than",
}


@dataclass(frozen=True, slots=True)
class Parameter:
    """One value of a parameter, with its surroundings. Its methods raise `MalformedValue` for a value of another kind.

    Attributes:
        name: The local name of the parameter, such as "minCount".
        shape_node: The node in `graph` that has the parameter.
        get_shape: Returns the shape for a node of `graph`.
    """

    name: str
    value: Term
    shape_node: Term
    graph: ShapesGraph
    get_shape: Callable[[Term], Shape]

    @property
    def text(self) -> str:
        """The value, formatted for a message."""
        return self.graph.format_term(self.value)

    @property
    def component(self) -> str:
        """The name of the parameter's constraint component."""
        return self.name[0].upper() + self.name[1:]

    def find_other(self, name: str) -> Parameter | None:
        """Return another parameter of the same shape, if the shape has it."""
        value = self.graph.get_value(self.shape_node, sh(name))
        return None if value is None else replace(self, name=name, value=value)

    def to_iri(self) -> NamedNode:
        """Return the value, which must be an IRI."""
        if not isinstance(self.value, NamedNode):
            raise MalformedValue(f"expected an IRI, not {self.text}")
        return self.value

    def to_literal(self) -> Literal:
        """Return the value, which must be a literal, in its canonical form."""
        literal = self.graph.to_stored_term(self.value)
        if not isinstance(literal, Literal):
            raise MalformedValue(f"expected a literal, not {self.text}")
        return literal

    def _to_text_of_type(self, type_name: str, description: str) -> str:
        if not has_datatype(self.value, NamedNode(XSD + type_name)):
            raise MalformedValue(f"expected {description}, not {self.text}")
        assert isinstance(self.value, Literal)
        return self.value.value

    def to_string(self) -> str:
        """Return the value, which must be a string."""
        return self._to_text_of_type("string", "a string")

    def to_boolean(self) -> bool:
        """Return whether the value, which must be a boolean, is `true`. SHACL does not count "1" as that."""
        return self._to_text_of_type("boolean", "true or false") == "true"

    def to_count(self) -> int:
        """Return the value, which must be an integer that is not negative."""
        count = self.graph.to_stored_term(self.value)
        if not (isinstance(count, Literal) and _is_count(count)):
            raise MalformedValue(f"expected an integer of 0 or more, not {self.text}")
        return int(count.value)

    def to_path(self) -> PropertyPath:
        """Return the value, which must be a path."""
        return PropertyPath(self.graph, self.value)

    def to_shape(self) -> Shape:
        """Return the shape that the value names."""
        if not isinstance(self.value, NamedNode | BlankNode):
            raise MalformedValue(f"expected a shape, not {self.text}")
        return self.get_shape(self.value)

    def to_members(self) -> list[Parameter]:
        """Return the members of the value, which must be a list."""
        return [replace(self, value=member) for member in self.graph.read_list(self.value)]

    def describe_shape(self) -> str:
        """Describe the nodes that conform to the shape that the value names, as a noun phrase."""
        if isinstance(self.value, NamedNode):
            return f"a node of the shape {self.text}"
        if not self.graph.get_values(self.value, sh("path")):
            for name, words in ("class", "an instance of"), ("datatype", "a literal of type"):
                if len(values := self.graph.get_values(self.value, sh(name))) == 1:
                    return f"{words} {self.graph.format_term(values[0])}"
        return "a node of the nested shape"


def _join(texts: Iterable[str], separator: str = ", ") -> str:
    items = list(dict.fromkeys(texts))
    return separator.join(items if len(items) <= _MAX_LISTED_ITEMS else [*items[:_MAX_LISTED_ITEMS], "…"])


def _require_of_each_value(
    parameter: Parameter, expectation: str, is_valid: Callable[[ValidationContext, Term], bool]
) -> Condition:
    def find_failures(context: ValidationContext, _focus: Term, values: _Values) -> Iterator[Failure]:
        return (Failure(value) for value in values if not is_valid(context, value))

    return Condition(parameter.component, expectation, find_failures)


def _require_of_all_values(
    parameter: Parameter, expectation: str, are_valid: Callable[[ValidationContext, _Values], bool]
) -> Condition:
    def find_failures(context: ValidationContext, _focus: Term, values: _Values) -> list[Failure]:
        return [] if are_valid(context, values) else [Failure()]

    return Condition(parameter.component, expectation, find_failures)


def _count_values(comparison: _Comparison, count: int) -> str:
    return f"{_COMPARISON_WORDS[comparison]} {count} value{'' if count == 1 else 's'}"


def _holds(context: ValidationContext, left: Term, comparison: _Comparison, right: Term) -> bool:
    context.data.count_steps(_STEPS_PER_COMPARISON)
    order = compare_terms(left, right)
    return order is not None and comparison(order, 0)


# --- types, counts and ranges (4.1 to 4.3) --------------------------------------------------------------------------


def _build_class(parameter: Parameter) -> Condition:
    class_ = parameter.to_iri()
    condition = _require_of_each_value(
        parameter, f"an instance of {parameter.text}", lambda context, value: class_ in context.data.find_classes(value)
    )
    return replace(condition, value_lookups=[class_])


def _build_datatype(parameter: Parameter) -> Condition:
    datatype = parameter.to_iri()
    return _require_of_each_value(
        parameter, f"a literal of type {parameter.text}", lambda _, value: has_datatype(value, datatype)
    )


def _build_node_kind(parameter: Parameter) -> Condition:
    if parameter.value not in _NODE_KINDS:
        raise MalformedValue(f"expected one of {_join(map(parameter.graph.format_term, _NODE_KINDS))}")
    expectation, kinds = _NODE_KINDS[parameter.value]
    return _require_of_each_value(parameter, expectation, lambda _, value: isinstance(value, kinds))


def _build_count(comparison: _Comparison, parameter: Parameter) -> Condition:
    count = parameter.to_count()
    return _require_of_all_values(
        parameter, _count_values(comparison, count), lambda _, values: comparison(len(values), count)
    )


def _build_range(comparison: _Comparison, parameter: Parameter) -> Condition:
    bound = parameter.to_literal()
    expectation = f"{_COMPARISON_WORDS[comparison]} {parameter.text}"
    return _require_of_each_value(
        parameter, expectation, lambda context, value: _holds(context, value, comparison, bound)
    )


# --- strings (4.4) --------------------------------------------------------------------------------------------------


def _build_length(comparison: _Comparison, parameter: Parameter) -> Condition:
    length = parameter.to_count()
    return _require_of_each_value(
        parameter,
        f"a length of {_COMPARISON_WORDS[comparison]} {length}",
        lambda _, value: isinstance(value, NamedNode | Literal) and comparison(len(value.value), length),
    )


def _build_pattern(parameter: Parameter) -> Condition:
    flags = parameter.find_other("flags")
    try:
        pattern = Pattern(parameter.to_string(), "" if flags is None else flags.to_string())
    except PatternError as error:
        raise MalformedValue(f"the regular expression {parameter.text} cannot be used: {error}") from error
    return _require_of_each_value(
        parameter,
        f"a match of {parameter.text}",
        lambda context, value: (
            isinstance(value, NamedNode | Literal) and context.patterns.matches(pattern, value.value)
        ),
    )


def _build_language_in(parameter: Parameter) -> Condition:
    ranges = [member.to_string().lower() for member in parameter.to_members()]
    prefixes = tuple("" if range_ == "*" else f"{range_}-" for range_ in ranges)  # RFC 4647, 3.3.1
    return _require_of_each_value(
        parameter,
        f"one of the languages {_join(ranges)}",
        lambda _, value: (
            isinstance(value, Literal) and bool(value.language) and f"{value.language}-".startswith(prefixes)
        ),
    )


def _build_unique_language(parameter: Parameter) -> Condition | None:
    def find_failures(_context: ValidationContext, _focus: Term, values: _Values) -> list[Failure]:
        literals = (value for value in values if isinstance(value, Literal) and value.language)
        counts = Counter((literal.language, literal.direction) for literal in literals)
        return [Failure() for count in counts.values() if count > 1]

    condition = Condition(parameter.component, "at most 1 value in each language", find_failures)
    return condition if parameter.to_boolean() else None


# --- pairs of properties (4.5) --------------------------------------------------------------------------------------


def _build_set_relation(
    words: str, select_failures: Callable[[frozenset[Term], _Values], Iterable[Term]], parameter: Parameter
) -> Condition:
    hop = Hop(parameter.to_iri())

    def find_failures(context: ValidationContext, focus: Term, values: _Values) -> Iterator[Failure]:
        return map(Failure, select_failures(context.data.follow(focus, hop), values))

    return Condition(parameter.component, f"{words} {parameter.text}", find_failures, focus_lookups=[hop])


def _build_order(comparison: _Comparison, parameter: Parameter) -> Condition:
    hop = Hop(parameter.to_iri())

    def find_failures(context: ValidationContext, focus: Term, values: _Values) -> Iterator[Failure]:
        bounds = context.data.follow(focus, hop)
        return (Failure(value) for value in values for bound in bounds if not _holds(context, value, comparison, bound))

    expectation = f"{_COMPARISON_WORDS[comparison]} the value of {parameter.text}"
    return Condition(parameter.component, expectation, find_failures, focus_lookups=[hop])


# --- other shapes (4.6, 4.7) ----------------------------------------------------------------------------------------


def _build_not(parameter: Parameter) -> Condition:
    shape = parameter.to_shape()
    condition = _require_of_each_value(
        parameter,
        f"anything but {parameter.describe_shape()}",
        lambda context, value: not context.conforms(value, shape),
    )
    return replace(condition, negated_shapes=[shape])


def _build_junction(separator: str, combine: Callable[[Iterable[bool]], bool], parameter: Parameter) -> Condition:
    members = parameter.to_members()
    shapes = [member.to_shape() for member in members]
    condition = _require_of_each_value(
        parameter,
        _join((member.describe_shape() for member in members), separator) or "no value",
        lambda context, value: combine(context.conforms(value, shape) for shape in shapes),
    )
    return replace(condition, required_shapes=shapes)


def _build_exactly_one(parameter: Parameter) -> Condition:
    condition = _build_junction(", ", lambda verdicts: sum(verdicts) == 1, parameter)
    expectation = f"exactly one of these: {condition.expectation}"
    return replace(condition, expectation=expectation, required_shapes=(), negated_shapes=condition.required_shapes)


def _build_node(parameter: Parameter) -> Condition:
    shape = parameter.to_shape()
    condition = _require_of_each_value(
        parameter, parameter.describe_shape(), lambda context, value: context.conforms(value, shape)
    )
    return replace(condition, required_shapes=[shape])


def _build_property(parameter: Parameter) -> Condition:
    if not parameter.graph.get_values(parameter.value, sh("path")):
        raise MalformedValue(f"expected a shape with sh:path, but {parameter.text} has none")
    return _build_node(parameter)


def _build_qualified_count(comparison: _Comparison, parameter: Parameter) -> Condition | None:
    qualifier = parameter.find_other("qualifiedValueShape")
    if qualifier is None:
        return None
    shape, count = qualifier.to_shape(), parameter.to_count()
    disjoint = parameter.find_other("qualifiedValueShapesDisjoint")
    siblings = _find_sibling_shapes(qualifier) if disjoint is not None and disjoint.to_boolean() else []

    def is_counted(context: ValidationContext, value: Term) -> bool:
        return context.conforms(value, shape) and not any(context.conforms(value, other) for other in siblings)

    condition = _require_of_all_values(
        parameter,
        f"{_count_values(comparison, count)} being {qualifier.describe_shape()}",
        lambda context, values: comparison(sum(is_counted(context, value) for value in values), count),
    )
    if comparison is operator.ge:
        return replace(condition, required_shapes=[shape], negated_shapes=siblings)
    return replace(condition, negated_shapes=[shape, *siblings])


def _find_sibling_shapes(qualifier: Parameter) -> Sequence[Shape]:
    graph = qualifier.graph
    return [
        replace(qualifier, value=sibling).to_shape()
        for parent in graph.find_subjects(sh("property"), qualifier.shape_node)
        for child in graph.get_values(parent, sh("property"))
        for sibling in graph.get_values(child, sh("qualifiedValueShape"))
        if sibling != qualifier.value
    ]


# --- closed shapes and given values (4.8) ---------------------------------------------------------------------------


def _build_closed(parameter: Parameter) -> Condition | None:
    graph = parameter.graph
    children = graph.get_values(parameter.shape_node, sh("property"))
    allowed = {path for child in children for path in graph.get_values(child, sh("path"))}
    if (ignored := parameter.find_other("ignoredProperties")) is not None:
        allowed.update(member.to_iri() for member in ignored.to_members())

    def find_failures(context: ValidationContext, _focus: Term, values: _Values) -> Iterator[Failure]:
        for value in values:
            for predicate in context.data.list_predicates(value) - allowed:
                yield from (Failure(object_, predicate) for object_ in context.data.follow(value, Hop(predicate)))

    expectation = "only the properties that the shape lists"
    condition = Condition(parameter.component, expectation, find_failures, value_lookups=[Wildcard.ALL_PROPERTIES])
    return condition if parameter.to_boolean() else None


def _build_has_value(parameter: Parameter) -> Condition:
    required = parameter.graph.to_stored_term(parameter.value)
    return _require_of_all_values(parameter, f"the value {parameter.text}", lambda _, values: required in values)


def _build_in(parameter: Parameter) -> Condition:
    members = parameter.to_members()
    allowed = {parameter.graph.to_stored_term(member.value) for member in members}
    expectation = f"one of {_join(member.text for member in members)}" if members else "no value"
    return _require_of_each_value(parameter, expectation, lambda _, value: value in allowed)


# A function returns None if the shape's other parameters switch the constraint off.
CONDITION_BUILDERS: dict[str, Callable[[Parameter], Condition | None]] = {
    "class": _build_class,
    "datatype": _build_datatype,
    "nodeKind": _build_node_kind,
    "minCount": partial(_build_count, operator.ge),
    "maxCount": partial(_build_count, operator.le),
    "minExclusive": partial(_build_range, operator.gt),
    "minInclusive": partial(_build_range, operator.ge),
    "maxExclusive": partial(_build_range, operator.lt),
    "maxInclusive": partial(_build_range, operator.le),
    "minLength": partial(_build_length, operator.ge),
    "maxLength": partial(_build_length, operator.le),
    "pattern": _build_pattern,
    "languageIn": _build_language_in,
    "uniqueLang": _build_unique_language,
    "equals": partial(_build_set_relation, "the same values as", frozenset.symmetric_difference),
    "disjoint": partial(_build_set_relation, "none of the values of", frozenset.intersection),
    "lessThan": partial(_build_order, operator.lt),
    "lessThanOrEquals": partial(_build_order, operator.le),
    "not": _build_not,
    "and": partial(_build_junction, " and ", all),
    "or": partial(_build_junction, " or ", any),
    "xone": _build_exactly_one,
    "node": _build_node,
    "property": _build_property,
    "qualifiedMinCount": partial(_build_qualified_count, operator.ge),
    "qualifiedMaxCount": partial(_build_qualified_count, operator.le),
    "closed": _build_closed,
    "hasValue": _build_has_value,
    "in": _build_in,
}
# For some parameters, the others that belong to the same constraint.
SECONDARY_PARAMETERS = {
    "pattern": ("flags",),
    "closed": ("ignoredProperties",),
    **dict.fromkeys(
        ("qualifiedMinCount", "qualifiedMaxCount"), ("qualifiedValueShape", "qualifiedValueShapesDisjoint")
    ),
}
PROPERTY_SHAPE_PARAMETERS = frozenset({"minCount", "maxCount", "uniqueLang", "lessThan", "lessThanOrEquals"})
# No value can fulfill two of these, so a second one is a mistake, usually for sh:or.
SINGLE_PARAMETERS = frozenset({"datatype", "nodeKind"})


def _is_count(literal: Literal) -> bool:
    return literal.datatype.value in INTEGER_DATATYPES and is_well_formed(literal.value, f"{XSD}unsignedLong")
