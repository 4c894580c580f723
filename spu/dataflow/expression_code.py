"""Writes expressions as Python code that calls `functions`."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass

from triplewire.broker.sparql.expressions import certain
from triplewire.broker.sparql.expressions.certain import ARITHMETIC_OPERATORS
from triplewire.broker.sparql.expressions.table import get_function
from triplewire.broker.sparql.tree import COMPARISONS
from triplewire.broker.sparql.workarounds.now_comparisons import INSTANT_FUNCTION, convert_to_instant

from . import functions
from .functions import TYPE_TESTS, StoreFunction, get_store_function
from .rules import IN_LIST, Call, Expression, Slot, walk_expression

_CONDITIONS = frozenset({"BOUND", "!", "&&", "||", "IN", "NOT IN", IN_LIST, "SAMETERM", *COMPARISONS, *TYPE_TESTS})
_OPERATIONS = frozenset(name for name in certain.OPERATIONS if get_function(name).is_cheap)
_PYTHON_FUNCTIONS = _CONDITIONS | _OPERATIONS | {"IF", "COALESCE"}
_INFIX_OPERATORS = frozenset({"&&", "||", *COMPARISONS, *ARITHMETIC_OPERATORS})


def is_computed_in_python(expression: Expression) -> bool:
    """Check whether Python computes all calls in an expression itself, except when their operands are unusual."""
    return all(_is_python_call(part) for part in walk_expression(expression) if isinstance(part, Call))


def _is_python_call(call: Call) -> bool:
    if call.name == INSTANT_FUNCTION:
        return len(call.arguments) == 1
    is_sign = call.name in ARITHMETIC_OPERATORS and len(call.arguments) == 1
    return call.name in _PYTHON_FUNCTIONS and not is_sign


def create_store_function(call: Call, arguments: list[Expression], base_declaration: str) -> StoreFunction:
    """Return a function by which Oxigraph computes a call, and append the function's arguments to `arguments`.

    The parts of the call that are in `arguments` already become the first arguments, even if they are calls. Each other
    slot of the call becomes a further one. For `STRLEN(CONCAT(slot 4, slot -3))` and an empty list, the function
    computes `STRLEN(CONCAT(?a0, ?a1))`, and the list becomes `[4, -3]`. A test of a watch list is an argument too,
    because the list is not a term.
    """

    def format_operand(part: Expression) -> str:
        if not isinstance(part, Call) or part in arguments or part.name == IN_LIST:
            if part not in arguments:
                arguments.append(part)
            return f"?a{arguments.index(part)}"
        operands = list(map(format_operand, part.arguments))
        if part.name in {"IN", "NOT IN"}:
            return f"({operands[0]} {part.name} ({', '.join(operands[1:])}))"
        if part.name in _INFIX_OPERATORS and len(operands) > 1:
            if part.arguments[0] not in arguments and _continues_chain(part):
                operands[0] = operands[0][1:-1]  # a chain is translated into a shorter text than its steps are
            return f"({f' {part.name} '.join(operands)})"
        return f"({part.name}({', '.join(operands)}))"

    text = format_operand(call)
    is_cheap = all(get_function(part.name).is_cheap for part in walk_expression(call) if isinstance(part, Call))
    uses_now = Call("NOW", ()) in arguments
    return get_store_function(text, len(arguments), None if is_cheap or uses_now else base_declaration)


def _continues_chain(call: Call) -> bool:
    """Check whether a call and its first operand are steps of one chain, such as `a / b * c`."""
    first = call.arguments[0]
    return (
        isinstance(first, Call)
        and len(first.arguments) > 1
        and any({call.name, first.name} <= operators for operators in ({"+", "-"}, {"*", "/"}))
    )


@dataclass(slots=True)
class ExpressionWriter:
    """A writer of expressions for one generated function.

    Attributes:
        names: The name of each slot that has a value.
        name_object: A function that returns the name by which generated code finds an object.
        temporary_names: Unused names.
        base_declaration: The query's BASE.
    """

    names: Mapping[Slot, str]
    name_object: Callable[[object], str]
    temporary_names: Iterator[str]
    base_declaration: str

    def write_value(self, expression: Expression) -> str:
        """Return code that computes an expression's term, or None."""
        if not isinstance(expression, Call):
            return self.names[expression]
        if not _is_python_call(expression):
            arguments: list[Expression] = []
            return self._write_call(create_store_function(expression, arguments, self.base_declaration), *arguments)
        match expression:
            case Call("IF", [test, if_true, if_false]):
                truth = next(self.temporary_names)
                return (
                    f"({self.write_value(if_true)} if ({truth} := {self.write_truth(test)})"
                    f" else None if {truth} is None else {self.write_value(if_false)})"
                )
            case Call("COALESCE", operands):
                return f"({' or '.join([*map(self.write_value, operands), 'None'])})"
            case Call(name, [operand]) if name == INSTANT_FUNCTION:
                return f"{self.name_object(convert_to_instant)}({self.write_value(operand)})"
            case Call(name, operands) if name in _OPERATIONS:
                get = functions.get_operator if name in ARITHMETIC_OPERATORS else functions.get_unary_function
                return self._write_call(get(name), *operands)
        return f"{self.name_object(certain.BOOLEANS)}[{self.write_truth(expression)}]"

    def write_truth(self, expression: Expression) -> str:
        """Return code that computes an expression's effective boolean value: True, False or None."""
        if not isinstance(expression, Call) or expression.name not in _CONDITIONS:
            return self._write_call(functions.to_truth, expression)
        name, operands = expression.name, expression.arguments
        match name:
            case "BOUND":
                return f"({self.write_value(operands[0])} is not None)"
            case "!" | "NOT IN":
                negated = operands[0] if name == "!" else Call("IN", operands)
                return f"{self.name_object(certain.NEGATIONS)}[{self.write_truth(negated)}]"
            case "&&" | "||":
                truths = ", ".join(map(self.write_truth, operands))
                return f"{self.name_object(certain.combine)}({name == '||'}, {truths})"
            case "IN":
                return self._write_call(functions.is_in, *operands)
            case "SAMETERM":
                return f"{self.name_object(functions.is_same_term)}({', '.join(map(self.write_value, operands))})"
        if name == IN_LIST:
            return self._write_call(functions.is_in_list, *operands)
        if name in TYPE_TESTS:
            term, kind = self.write_value(operands[0]), self.name_object(TYPE_TESTS[name])
            return f"{self.name_object(functions.has_type)}({term}, {kind})"
        return self._write_call(functions.get_operator(name), *operands)

    def _write_call(self, function: object, *arguments: Expression) -> str:
        return f"{self.name_object(function)}({', '.join(['run', *map(self.write_value, arguments)])})"
