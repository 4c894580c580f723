"""Compiles the expressions of a lookup plan (`planner.py`) into Python functions.

Python computes only logic, and comparisons whose result is beyond doubt. Oxigraph computes everything else, one row
at a time, so that its arithmetic and its functions are not implemented a second time.
"""

from __future__ import annotations

import operator
from collections.abc import Callable
from dataclasses import dataclass
from functools import cache, partial

from pyoxigraph import BlankNode, Literal, NamedNode

from triplewire.broker.model import Term
from triplewire.broker.sparql import tree
from triplewire.broker.sparql.parser import SparqlTextRewriter, unused_variable_names
from triplewire.broker.sparql.tree import (
    BinaryOperationChain,
    Exists,
    Expression,
    FunctionCall,
    UnaryOperation,
    Variable,
)
from triplewire.spu.analysis.occurrence import UnsupportedQuery
from triplewire.spu.numbers import COMPARISON_OPERATORS
from triplewire.spu.row_queries import RowQuery, is_cheap_function_of_row
from triplewire.spu.term_order import TEXT_KIND, StoreEvaluationRequired, to_order_key

from .operators import Condition, Execution, Operator, Solution, ValueFunction, exists

_COMPARISONS = {**COMPARISON_OPERATORS, "!=": operator.ne}
_BOOLEAN_LITERALS: dict[bool | None, Term | None] = {True: Literal(True), False: Literal(False), None: None}
_TRUTH_VALUES = {literal: value for value, literal in _BOOLEAN_LITERALS.items()}
_STEPS_PER_ROW_QUERY = 40


@dataclass(frozen=True, slots=True)
class ExpressionCompiler:
    """Compiler for the expressions at one place of a query. Its methods raise UnsupportedQuery.

    Attributes:
        query_text: The text of the query, with full IRIs.
        resolve_constant: A function that returns the term for a constant.
        plan_exists: A function that plans the pattern of an EXISTS at this place.
    """

    query_text: SparqlTextRewriter
    resolve_constant: Callable[[tree.Constant], Term]
    plan_exists: Callable[[tree.GroupGraphPattern], Operator]

    def compile_value(self, expression: Expression) -> ValueFunction:
        """Return a function that computes the value of an expression."""
        match expression:
            case Variable(name):
                return lambda solution, _: solution.get(name)
            case tree.Term(constant):
                term = self.resolve_constant(constant)
                return lambda *_: term
            case FunctionCall("IF", [test, if_true, if_false]):
                return partial(
                    _choose,
                    self.compile_condition(test),
                    self.compile_value(if_true),
                    self.compile_value(if_false),
                )
            case FunctionCall("COALESCE", arguments):
                return partial(_coalesce, list(map(self.compile_value, arguments)))
        condition = self._compile_boolean_operator(expression)
        if condition is None:
            return self._delegate_to_oxigraph(expression)
        return lambda solution, execution: _BOOLEAN_LITERALS[condition(solution, execution)]

    def compile_condition(self, expression: Expression) -> Condition:
        """Return a function that computes the effective boolean value of an expression."""
        return self._compile_boolean_operator(expression) or partial(_test_value, self.compile_value(expression))

    def _compile_boolean_operator(self, expression: Expression) -> Condition | None:
        match expression:
            case FunctionCall("BOUND", [Variable(name)]):
                return lambda solution, _: name in solution
            case Exists(group, is_negated):
                return exists(self.plan_exists(group), is_negated=is_negated)
            case FunctionCall("IN", [Variable(name), *candidates]) if iris := self._resolve_iris(candidates):
                return lambda solution, _: solution[name] in iris if name in solution else None
            case UnaryOperation("!", operand):
                return partial(_negate, self.compile_condition(operand))
            case BinaryOperationChain(["&&" | "||" as symbol, *_], operands):
                return partial(_combine, symbol == "||", list(map(self.compile_condition, operands)))
            case BinaryOperationChain(
                [symbol], [Variable() | tree.Term() as left, Variable() | tree.Term() as right]
            ) if symbol in _COMPARISONS:
                fallback = self._delegate_to_oxigraph(expression)
                return _make_comparison(self.compile_value(left), symbol, self.compile_value(right), fallback)
        return None

    def _resolve_iris(self, expressions: list[Expression]) -> set[Term]:
        """Return the terms of a list that has only IRIs, which equal no other term. Otherwise return an empty set."""
        terms = [self.resolve_constant(item.constant) for item in expressions if isinstance(item, tree.Term)]
        return set(terms) if sum(isinstance(term, NamedNode) for term in terms) == len(expressions) else set()

    def _delegate_to_oxigraph(self, expression: Expression) -> ValueFunction:
        if not is_cheap_function_of_row(expression):
            raise UnsupportedQuery("an expression that may be expensive, or that depends on more than its row")
        names = sorted(expression.variables)
        text = self.query_text.text_between(expression.start_offset, expression.end_offset)
        column = next(unused_variable_names("value", names))
        get_query = cache(partial(RowQuery, f"SELECT ({text} AS ?{column}) {{}}", names))  # most are never needed

        def compute(solution: Solution, execution: Execution) -> Term | None:
            execution.spend(_STEPS_PER_ROW_QUERY)
            return get_query().evaluate([tuple(map(solution.get, names))])[0][0]

        return compute


def _make_comparison(left: ValueFunction, symbol: str, right: ValueFunction, fallback: ValueFunction) -> Condition:
    compare, is_equality = _COMPARISONS[symbol], symbol in {"=", "!="}

    def test(solution: Solution, execution: Execution) -> bool | None:
        first, second = left(solution, execution), right(solution, execution)
        if first is None or second is None:
            return None
        if is_equality and (isinstance(first, NamedNode | BlankNode) or isinstance(second, NamedNode | BlankNode)):
            return bool(compare(first, second))
        (kind, first_value), (second_kind, second_value) = to_order_key(first), to_order_key(second)
        # Strings and booleans have a sort order even where `<` is not defined for them.
        if kind and kind == second_kind and (is_equality or (kind != TEXT_KIND and first not in _TRUTH_VALUES)):
            return bool(compare(first_value, second_value))
        return _TRUTH_VALUES[fallback(solution, execution)]

    return test


def _test_value(compute: ValueFunction, solution: Solution, execution: Execution) -> bool | None:
    term = compute(solution, execution)
    if term not in _TRUTH_VALUES:
        raise StoreEvaluationRequired
    return _TRUTH_VALUES[term]


def _negate(condition: Condition, solution: Solution, execution: Execution) -> bool | None:
    value = condition(solution, execution)
    return None if value is None else not value


def _combine(decisive: bool, conditions: list[Condition], solution: Solution, execution: Execution) -> bool | None:
    """Compute `||` if `decisive` is true, or else `&&`. An operand with the decisive value overrides errors."""
    execution.spend(len(conditions))
    result: bool | None = not decisive
    for condition in conditions:
        value = condition(solution, execution)
        if value is decisive:
            return decisive
        if value is None:
            result = None
    return result


def _choose(
    condition: Condition,
    if_true: ValueFunction,
    if_false: ValueFunction,
    solution: Solution,
    execution: Execution,
) -> Term | None:
    value = condition(solution, execution)
    return None if value is None else (if_true if value else if_false)(solution, execution)


def _coalesce(arguments: list[ValueFunction], solution: Solution, execution: Execution) -> Term | None:
    for compute in arguments:
        if (term := compute(solution, execution)) is not None:
            return term
    return None
