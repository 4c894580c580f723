"""Converts a join condition to the two expressions that it compares.

The usual condition names a child and a parent field. If a side is a template or a constant, yarrrml-parser writes a
call of the function `equal` instead, and wraps the parent's argument in `parentTermMap`.
"""

from __future__ import annotations

from typing import Final

from triplewire.clients.historic.errors import MappingProblem
from triplewire.clients.historic.plan import ConstantTerm, MappingExpression

from .document import RmlNode
from .terms import TermMapParser
from .vocabulary import RmlTerm

_EXECUTES_PREDICATES: Final = (
    "https://w3id.org/function/ontology#executes",
    "http://w3id.org/function/ontology#executes",
)
_EQUAL_FUNCTIONS: Final = ("https://w3id.org/imec/idlab/function#equal", "http://example.com/idlab/function/equal")


def parse_join_condition(
    object_map: RmlNode, term: RmlTerm, child_parser: TermMapParser, parent_parser: TermMapParser
) -> tuple[MappingExpression, MappingExpression]:
    """Return the child's and the parent's expression in `term`, a join condition of `object_map`.

    Raises:
        MappingProblem: The condition is invalid, or calls another function than `equal`.
    """
    if not object_map.has_function(term):
        condition = object_map.create_child_node(term, "joinCondition", "join condition")
        return (
            child_parser.parse_join_key(condition, "child", "childMap"),
            parent_parser.parse_join_key(condition, "parent", "parentMap"),
        )
    child_keys = []
    parent_keys = []
    for argument in _list_arguments_of_equal(object_map.create_child_node(term, "joinCondition", "join function")):
        parent_map = argument.get_child("parentTermMap", "join map")
        if parent_map is None:
            child_keys.append(child_parser.parse_expression(argument))
        else:
            parent_keys.append(parent_parser.parse_expression(parent_map))
    return _pair_keys(child_keys, parent_keys)


def _list_arguments_of_equal(condition: RmlNode) -> list[RmlNode]:
    call = condition.get_child("functionValue", "function call")
    assert call is not None, "the condition has a function"
    functions = []
    arguments = []
    for parameter in call.get_children("predicateObjectMap", "function parameter"):
        predicate_map = parameter.get_child("predicateMap", "predicate map")
        name = (
            predicate_map.get_property_text("constant") if predicate_map else parameter.get_property_text("predicate")
        )
        values = parameter.get_children("objectMap", "function argument")
        if name in _EXECUTES_PREDICATES:
            functions += [value.get_property_text("constant") for value in values]
        else:
            arguments += values
    if len(functions) != 1 or functions[0] not in _EQUAL_FUNCTIONS:
        raise MappingProblem("join condition: the function must be equal: others can't be called")
    if len(arguments) != 2:
        raise MappingProblem(f"join condition: the function equal needs two arguments, and has {len(arguments)}")
    return arguments


def _pair_keys(
    child_keys: list[MappingExpression], parent_keys: list[MappingExpression]
) -> tuple[MappingExpression, MappingExpression]:
    """Return the child's and the parent's key among two arguments. A constant can stand for either side."""
    if child_keys and parent_keys:
        return child_keys[0], parent_keys[0]
    key, constant = sorted(child_keys or parent_keys, key=lambda expression: isinstance(expression, ConstantTerm))
    if not isinstance(constant, ConstantTerm):
        raise MappingProblem("join condition: both arguments of equal read the same source, so nothing is joined")
    return (key, constant) if child_keys else (constant, key)
