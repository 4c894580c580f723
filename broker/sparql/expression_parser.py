"""The parser's layer for expressions. See `parser` for the whole."""

from __future__ import annotations

import sys
from abc import ABC, abstractmethod

from .term_parser import IRI_STARTS, LITERAL_STARTS
from .tree import (
    AGGREGATES,
    RDF_TYPE,
    Call,
    Constant,
    Exists,
    Expression,
    Feature,
    Group,
    Operation,
    Term,
    TermKind,
    Unary,
    Variable,
)
from .triple_parser import TripleParser

_COMPARISON_PRECEDENCE = 2
_PRECEDENCE = {
    "||": 0,
    "&&": 1,
    **dict.fromkeys(("=", "!=", "<", ">", "<=", ">=", "IN", "NOT"), _COMPARISON_PRECEDENCE),
    **dict.fromkeys("+-", 3),
    **dict.fromkeys("*/", 4),
}
_FUNCTIONS_BY_ARITY = {
    (0, 0): "NOW RAND STRUUID UUID",
    (0, 1): "BNODE",
    (0, sys.maxsize): "COALESCE CONCAT",
    (
        1,
        1,
    ): """ABS BOUND CEIL DATATYPE DAY ENCODE_FOR_URI FLOOR HASLANG HASLANGDIR HOURS IRI ISBLANK ISIRI ISLITERAL
        ISNUMERIC ISTRIPLE ISURI LANG LANGDIR LCASE MD5 MINUTES MONTH OBJECT PREDICATE ROUND SECONDS SHA1 SHA256 SHA384
        SHA512 STR STRLEN SUBJECT TIMEZONE TZ UCASE URI YEAR""",
    (2, 2): "ADJUST CONTAINS LANGMATCHES SAMETERM STRAFTER STRBEFORE STRDT STRENDS STRLANG STRSTARTS",
    (2, 3): "REGEX SUBSTR",
    (3, 3): "IF STRLANGDIR TRIPLE",
    (3, 4): "REPLACE",
}
# The least and the greatest number of arguments of each built-in function.
_ARITY = {name: arity for arity, names in _FUNCTIONS_BY_ARITY.items() for name in names.split()}
_EXPECTED_EXPRESSION = "an expression: a variable, an IRI, a literal, or a function with its arguments"
CONSTRAINT_STARTS = IRI_STARTS | _ARITY.keys() | AGGREGATES | {"(", "EXISTS", "NOT"}


class ExpressionParser(TripleParser, ABC):
    """The parser layer that reads expressions, by precedence climbing."""

    @abstractmethod
    def group(self) -> Group:
        """Read a group graph pattern, for EXISTS."""

    def expression(self, min_precedence: int = 0) -> Expression:
        """Read an expression whose operators bind at least as tightly as `min_precedence`."""
        left = self._read_unary() if self._at_unary_operator() else self._read_primary()
        while (precedence := _PRECEDENCE.get(self.key, -1)) >= min_precedence:
            if self.key in {"IN", "NOT"}:
                name = "NOT IN" if self.accept("NOT") else "IN"
                self.expect("IN")
                left = Call(name, (left, *self._read_arguments()), start=left.start, end=self.previous.end)
                continue
            operators: list[str] = []
            operands = [left]
            while _PRECEDENCE.get(self.key) == precedence:
                if operators and precedence == _COMPARISON_PRECEDENCE:
                    self.refuse(self.token.start, "comparisons cannot be chained; join them with &&")
                operators.append(self.take().text)
                operands.append(self.expression(precedence + 1))
            left = Operation(tuple(operators), tuple(operands), start=left.start, end=self.previous.end)
        return left

    def constraint(self) -> Expression:
        """Read the operand of FILTER, HAVING or ORDER BY: an expression in brackets, a call, or EXISTS."""
        start = self.token.start
        if self.key not in CONSTRAINT_STARTS:
            self.fail("an expression in round brackets")
        expression = self._read_primary()
        if isinstance(expression, Term) and self.previous.text != ")":
            self.refuse(start, "expected an expression in round brackets")
        return expression

    def variable_expression(self) -> Variable:
        """Read a variable as an expression."""
        token = self.token
        return Variable(self.variable(), start=token.start, end=token.end)

    def _read_unary(self) -> Unary:
        operator = self.take()
        is_nested = operator.text == "!" and self._at_unary_operator()
        operand = self._read_unary() if is_nested else self._read_primary()
        return Unary(operator.text, operand, start=operator.start, end=operand.end)

    def _at_unary_operator(self) -> bool:
        return self.key in {"!", "+", "-"} and not self.at_signed_number()

    def _read_primary(self) -> Expression:
        # This is one function because each level of nesting in the text costs a stack frame for each function involved.
        key, first = self.key, self.token
        expression: Expression
        if key == "variable":
            expression = Variable(self.variable())
        elif self.accept("("):
            expression = self.expression()
            self.expect(")", "an operator or )")
        elif key in IRI_STARTS:
            iri = self.iri()
            expression = Call(iri.text, self._read_arguments()) if self.key == "(" else Term(iri)
        elif key in _ARITY:
            self._read_function_name()
            # Oxigraph refuses a space after CONCAT and COALESCE.
            expression = self._build_checked_call(key, self._read_arguments(joined_to_name=True), first.start)
        elif key in {"EXISTS", "NOT"}:
            self.accept("NOT")
            self.expect("EXISTS", "EXISTS after NOT; to negate an expression, use !")
            expression = Exists(self.group())
        else:
            expression = self._read_other_primary()
        expression.start, expression.end = first.start, self.previous.end
        return expression

    def _read_other_primary(self) -> Expression:
        if self.key in LITERAL_STARTS:
            return Term(self.literal())
        if self.key in AGGREGATES:
            return self._read_aggregate()
        if self.key == "<<(":
            return self._read_triple_expression()
        return self.fail(_EXPECTED_EXPRESSION)

    def _read_function_name(self) -> None:
        self.take()
        if self.key != "(":
            self.token = self.previous  # probably a bare word, such as `day`
            self.fail(_EXPECTED_EXPRESSION)

    def _read_arguments(self, *, joined_to_name: bool = False) -> tuple[Expression, ...]:
        self.expect("(")
        if joined_to_name:
            self.merge_pieces(2)
        if self.accept(")"):
            return ()
        arguments = [self.expression()]
        while self.accept(","):
            arguments.append(self.expression())
        self.expect(")", "an operator, a comma or )")
        return tuple(arguments)

    def _build_checked_call(self, name: str, arguments: tuple[Expression, ...], start: int) -> Call:
        min_arguments, max_arguments = _ARITY[name]
        if not min_arguments <= len(arguments) <= max_arguments:
            count = (
                str(min_arguments)
                if min_arguments == max_arguments
                else f"{min_arguments} or {max_arguments}"
            )
            self.refuse(
                start, f"{name} takes {count} argument{'s' * (max_arguments != 1)}, not {len(arguments)}"
            )
        if name == "BOUND" and not isinstance(arguments[0], Variable):
            self.refuse(start, "BOUND takes a variable")
        return Call(name, arguments)

    def _read_aggregate(self) -> Call:
        name = self.key
        self._read_function_name()
        self.take()
        distinct = self.accept("DISTINCT")
        arguments = () if name == "COUNT" and self.accept("*") else (self.expression(),)
        if name == "GROUP_CONCAT" and self.accept(";"):
            self.expect("SEPARATOR")
            self.expect("=")
            self.expect("string", "a string")
        self.expect(")", '; SEPARATOR="…" or )' if name == "GROUP_CONCAT" else "an operator or )")
        return Call(name, arguments, distinct)

    def _read_triple_expression(self) -> Call:
        self.features.add(Feature.TRIPLE_TERM)
        self.take()
        parts: list[Expression] = []
        for _ in range(3):
            token = self.token
            if self.accept("a"):
                part: Expression = Term(Constant(TermKind.IRI, RDF_TYPE))
            else:
                part = Term(self.iri()) if self.key in IRI_STARTS else self._read_primary()
            part.start, part.end = token.start, self.previous.end
            parts.append(part)
        self.expect(")>>")
        return Call("TRIPLE", tuple(parts))
