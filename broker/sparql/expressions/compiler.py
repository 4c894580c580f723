"""The compilation of an expression's syntax tree into a Python function, from the operations of `certain`.

The compiler raises `UncertainError` if an expression has another operation, and a compiled function does so if only
Oxigraph knows the value for a solution.
"""

from __future__ import annotations

import operator
import uuid
from collections.abc import Callable, Sequence
from typing import Any, TypeAlias

from pyoxigraph import Literal, NamedNode, Triple

from triplewire.broker.sparql import tree

from .certain import NEGATIONS, OPERATIONS, TESTS, Truth, UncertainError, combine

Slots: TypeAlias = list[Any]  # a solution: its terms by index, with None for an unbound variable
SlotFinder: TypeAlias = Callable[[tree.Expression], int]  # of a variable, a constant or NOW()
_Compiled: TypeAlias = Callable[[Slots], Any]

_MAX_OPERAND_CHARS = 2048  # so each call takes a short time, and a few calls of CONCAT cannot fill the memory


def compile_value(expression: tree.Expression, find_slot: SlotFinder) -> _Compiled:
    """Compile an expression to a function that returns its term, or None for an error."""
    match expression:
        case tree.Variable() | tree.Term() | tree.FunctionCall("NOW", []):
            return operator.itemgetter(find_slot(expression))
        case tree.FunctionCall("UUID", []):
            return lambda _: NamedNode(uuid.uuid4().urn)
        case tree.FunctionCall("STRUUID", []):
            return lambda _: Literal(str(uuid.uuid4()))
        case tree.FunctionCall(name, arguments) if name in OPERATIONS:
            return _compile_call(OPERATIONS[name], [compile_value(argument, find_slot) for argument in arguments])
        case tree.BinaryOperationChain(symbols, [first, *others]) if symbols[0] in OPERATIONS:
            value = compile_value(first, find_slot)
            for symbol, operand in zip(symbols, others, strict=True):
                value = _compile_call(OPERATIONS[symbol], [value, compile_value(operand, find_slot)])
            return value
    raise UncertainError


def compile_condition(expression: tree.Expression, find_slot: SlotFinder) -> Callable[[Slots], Truth]:
    """Compile an expression to a function that returns its effective boolean value, or None for an error."""
    match expression:
        case tree.FunctionCall("BOUND", [tree.Variable() as variable]):
            slot = find_slot(variable)
            return lambda slots: slots[slot] is not None
        case tree.UnaryOperation("!", operand):
            condition = compile_condition(operand, find_slot)
            return lambda slots: NEGATIONS[condition(slots)]
        case tree.BinaryOperationChain(["||" | "&&" as symbol, *_], operands):
            return _compile_logic(symbol == "||", [compile_condition(operand, find_slot) for operand in operands])
        case tree.BinaryOperationChain([symbol], operands) if symbol in TESTS:
            return _compile_call(TESTS[symbol], [compile_value(operand, find_slot) for operand in operands])
    raise UncertainError


def _compile_call(function: Callable[..., Any], operands: Sequence[_Compiled]) -> _Compiled:
    def call(slots: Slots) -> Any:
        terms = []
        for operand in operands:
            if (term := operand(slots)) is None:
                return None
            if type(term) is Triple or len(term.value) > _MAX_OPERAND_CHARS:
                raise UncertainError
            terms.append(term)
        return function(*terms)

    return call


def _compile_logic(decisive: bool, conditions: Sequence[Callable[[Slots], Truth]]) -> Callable[[Slots], Truth]:
    def combine_lazily(slots: Slots) -> Truth:
        truths = []
        for condition in conditions:
            truths.append(condition(slots))
            if truths[-1] is decisive:
                break
        return combine(decisive, *truths)

    return combine_lazily
