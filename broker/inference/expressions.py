"""The expressions of a rule's FILTER and BIND, which have the same values as in a query.

This module computes nothing itself. It uses the compiled expression where that is certain of the value, and
leaves all other rows to Oxigraph, in one query for a whole batch.
"""

from __future__ import annotations

import contextlib
import logging
from collections.abc import Callable, Collection, Sequence
from typing import Protocol, TypeAlias

from pyoxigraph import Literal, NamedNode, Quad

from triplewire.broker.model import Term
from triplewire.broker.sparql import tree
from triplewire.broker.sparql.expressions.certain import UncertainError
from triplewire.broker.sparql.expressions.compiler import Slots, compile_condition, compile_value
from triplewire.broker.sparql.expressions.rows import RowEvaluator
from triplewire.broker.sparql.geometry.calls import UNSUPPORTED_REASON_FUNCTION
from triplewire.broker.sparql.geometry.problem_patterns import format_reason
from triplewire.broker.sparql.parser import parse_group_pattern, unused_variable_names
from triplewire.broker.update.canonical import canonicalize_quads
from triplewire.broker.update.templates import parse_template_term

from .facts import UNBOUND, format_term, parse_term
from .plain_numbers import compile_arithmetic

Arguments: TypeAlias = tuple[str, ...]

_log = logging.getLogger(__name__)

TRUE, FALSE = str(Literal(True)), str(Literal(False))
_STEPS_PER_EXPRESSION = 3
_ANY_IRI = NamedNode("urn:any")
_MAX_CACHED_ROWS, _MAX_CACHED_CHARS = 2000, 400


def read_constant(constant: tree.Constant) -> str:
    """Return a constant of the syntax tree as the store has it."""
    return _format_canonically(parse_template_term(constant, _ANY_IRI.value))  # its IRIs are absolute already


def _format_canonically(term: object) -> str:
    (quad,) = canonicalize_quads([Quad(_ANY_IRI, _ANY_IRI, term)])  # type: ignore[arg-type]
    return format_term(quad.object)


class Function(Protocol):
    """A function of terms."""

    @property
    def step_count(self) -> int:
        """The work for one row, in the steps of a `Budget`."""

    def evaluate(self, rows: Collection[Arguments]) -> dict[Arguments, str]:
        """Return the value for each row of arguments, which is `UNBOUND` where the function fails."""


class RuleExpression:
    """An expression without EXISTS, as a function of the variables in `names`.

    Args:
        text: The expression, with full IRIs.
        names: Its variables.
        base_declaration: The BASE declaration for `IRI()`.
        is_condition: Whether only its effective boolean value matters. The value is then `TRUE` if that is true.
    """

    def __init__(self, text: str, names: Sequence[str], base_declaration: str, *, is_condition: bool) -> None:
        self._names = list(names)
        self._constants: list[Term] = []
        output = next(unused_variable_names("value", names))
        value = f"IF({text}, true, false)" if is_condition else text
        self._evaluator = RowEvaluator(f"BIND({value} AS ?{output})", names, [output], base_declaration)
        self._cached_values: dict[Arguments, str] = {}
        parsed = parse_group_pattern(f"{{ FILTER({text}) }}")
        (element,) = parsed.syntax_tree.elements
        assert isinstance(element, tree.Filter)
        self._compute_in_python = self._compile(element.expression, is_condition=is_condition)
        self._calculate = None if is_condition else compile_arithmetic(element.expression, self._find_slot)
        self._constant_texts = tuple(map(format_term, self._constants))
        self.step_count = 1 if self._calculate else _STEPS_PER_EXPRESSION
        self._explainer = None
        if reason := format_reason(parsed, element.expression, UNSUPPORTED_REASON_FUNCTION):
            self._explainer = RowEvaluator(f"BIND({reason} AS ?{output})", names, [output], base_declaration)
        self._last_reason: Term | None = None

    def _compile(self, expression: tree.Expression, *, is_condition: bool) -> Callable[[Slots], str] | None:
        try:
            if is_condition:
                test = compile_condition(expression, self._find_slot)
                return lambda slots: TRUE if test(slots) else FALSE
            compute = compile_value(expression, self._find_slot)
        except UncertainError:
            return None
        return lambda slots: UNBOUND if (term := compute(slots)) is None else format_term(term)

    def _find_slot(self, operand: tree.Expression) -> int:
        if isinstance(operand, tree.Variable):
            return self._names.index(operand.name)
        assert isinstance(operand, tree.Term)
        self._constants.append(parse_term(read_constant(operand.constant)))
        return len(self._names) + len(self._constants) - 1

    def evaluate(self, rows: Collection[Arguments]) -> dict[Arguments, str]:
        """Return the value for each row of arguments, which is `UNBOUND` where the expression fails.

        Raises:
            TermTooLong: A value is too long for the store.
        """
        values = {}
        remaining = []
        for row in rows:
            value = self._cached_values.get(row)
            if value is None and self._calculate is not None:
                value = self._calculate(row + self._constant_texts)
            if value is None and self._compute_in_python is not None:
                with contextlib.suppress(UncertainError):
                    value = self._compute_in_python([*_parse_arguments(row), *self._constants])
            if value is None:
                remaining.append(row)
            else:
                values[row] = value
        return values | self.evaluate_in_oxigraph(remaining) if remaining else values

    def evaluate_in_oxigraph(self, rows: Sequence[Arguments]) -> dict[Arguments, str]:
        """Return the same as `evaluate`, by a query. Raise Oxigraph's errors, as for an unknown function."""
        if len(self._cached_values) > _MAX_CACHED_ROWS:
            self._cached_values = {}
        values = {}
        for row, (term,) in zip(rows, self._evaluator.evaluate(list(map(_parse_arguments, rows))), strict=True):
            values[row] = value = UNBOUND if term is None else _format_canonically(term)
            if len(value) + sum(map(len, row)) <= _MAX_CACHED_CHARS:
                self._cached_values[row] = value
        if self._explainer is not None:
            self._log_unsupported_geometries(self._explainer, [row for row in rows if values[row] == UNBOUND])
        return values

    def _log_unsupported_geometries(self, explainer: RowEvaluator, rows: Sequence[Arguments]) -> None:
        for (reason,) in explainer.evaluate(list(map(_parse_arguments, rows))):
            if isinstance(reason, Literal) and reason != self._last_reason:
                self._last_reason = reason
                _log.warning("an expression of an inference rule has no value: %s", reason.value)


def _parse_arguments(row: Arguments) -> list[Term | None]:
    return [None if text == UNBOUND else parse_term(text) for text in row]
