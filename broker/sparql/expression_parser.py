"""The parser's layer for expressions. See `parser` for the whole."""

from __future__ import annotations

import sys
from abc import ABC, abstractmethod

from .term_parser import IRI_START_TOKENS, LITERAL_START_TOKENS
from .tree import (
    AGGREGATES,
    RDF_TYPE,
    BinaryOperationChain,
    Constant,
    Exists,
    Expression,
    FunctionCall,
    GroupGraphPattern,
    SyntaxExtension,
    Term,
    TermKind,
    UnaryOperation,
    Variable,
)
from .triple_parser import TripleParser

_COMPARISON_PRECEDENCE = 2
_PRECEDENCE_BY_OPERATOR = {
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
_ARITY_BY_FUNCTION = {name: arity for arity, names in _FUNCTIONS_BY_ARITY.items() for name in names.split()}
_EXPECTED_EXPRESSION_MESSAGE = "an expression: a variable, an IRI, a literal, or a function with its arguments"
CONSTRAINT_START_TOKENS = IRI_START_TOKENS | _ARITY_BY_FUNCTION.keys() | AGGREGATES | {"(", "EXISTS", "NOT"}


class ExpressionParser(TripleParser, ABC):
    """The parser layer that reads expressions, by precedence climbing."""

    @abstractmethod
    def read_group_pattern(self) -> GroupGraphPattern:
        """Read a group graph pattern, for EXISTS."""

    def read_expression(self, min_precedence: int = 0) -> Expression:
        """Read an expression whose operators bind at least as tightly as `min_precedence`."""
        left = self._read_unary() if self._at_unary_operator() else self._read_primary_expression()
        while (precedence := _PRECEDENCE_BY_OPERATOR.get(self.lookahead, -1)) >= min_precedence:
            if self.lookahead in {"IN", "NOT"}:
                name = "NOT IN" if self.accept("NOT") else "IN"
                self.expect("IN")
                left = FunctionCall(
                    name,
                    (left, *self._read_arguments()),
                    start_offset=left.start_offset,
                    end_offset=self.previous_token.end_offset,
                )
                continue
            operators: list[str] = []
            operands = [left]
            while _PRECEDENCE_BY_OPERATOR.get(self.lookahead) == precedence:
                if operators and precedence == _COMPARISON_PRECEDENCE:
                    self.raise_syntax_error(self.token.start_offset, "comparisons cannot be chained; join them with &&")
                operators.append(self.consume().text)
                operands.append(self.read_expression(precedence + 1))
            left = BinaryOperationChain(
                tuple(operators),
                tuple(operands),
                start_offset=left.start_offset,
                end_offset=self.previous_token.end_offset,
            )
        return left

    def read_constraint(self) -> Expression:
        """Read the operand of FILTER, HAVING or ORDER BY: an expression in brackets, a call, or EXISTS."""
        start = self.token.start_offset
        if self.lookahead not in CONSTRAINT_START_TOKENS:
            self.raise_expected("an expression in round brackets")
        expression = self._read_primary_expression()
        if isinstance(expression, Term) and self.previous_token.text != ")":
            self.raise_syntax_error(start, "expected an expression in round brackets")
        return expression

    def read_variable_expression(self) -> Variable:
        """Read a variable, and return it as an expression node with its offsets in the text."""
        token = self.token
        return Variable(self.read_variable(), start_offset=token.start_offset, end_offset=token.end_offset)

    def _read_unary(self) -> UnaryOperation:
        operator = self.consume()
        is_nested = operator.text == "!" and self._at_unary_operator()
        operand = self._read_unary() if is_nested else self._read_primary_expression()
        return UnaryOperation(operator.text, operand, start_offset=operator.start_offset, end_offset=operand.end_offset)

    def _at_unary_operator(self) -> bool:
        return self.lookahead in {"!", "+", "-"} and not self.at_signed_number()

    def _read_primary_expression(self) -> Expression:
        # This is one function because each level of nesting in the text costs a stack frame for each function involved.
        key, first = self.lookahead, self.token
        expression: Expression
        if key == "variable":
            expression = Variable(self.read_variable())
        elif self.accept("("):
            expression = self.read_expression()
            self.expect(")", "an operator or )")
        elif key in IRI_START_TOKENS:
            iri = self.read_iri()
            expression = FunctionCall(iri.text, self._read_arguments()) if self.lookahead == "(" else Term(iri)
        elif key in _ARITY_BY_FUNCTION:
            self._read_function_name()
            # Oxigraph refuses a space after CONCAT and COALESCE.
            expression = self._build_validated_function_call(
                key, self._read_arguments(joined_to_name=True), first.start_offset
            )
        elif key in {"EXISTS", "NOT"}:
            self.accept("NOT")
            self.expect("EXISTS", "EXISTS after NOT; to negate an expression, use !")
            expression = Exists(self.read_group_pattern(), is_negated=key == "NOT")
        else:
            expression = self._read_literal_aggregate_or_triple()
        expression.start_offset = first.start_offset
        expression.end_offset = self.previous_token.end_offset
        return expression

    def _read_literal_aggregate_or_triple(self) -> Expression:
        if self.lookahead in LITERAL_START_TOKENS:
            return Term(self.read_literal())
        if self.lookahead in AGGREGATES:
            return self._read_aggregate()
        if self.lookahead == "<<(":
            return self._read_triple_expression()
        return self.raise_expected(_EXPECTED_EXPRESSION_MESSAGE)

    def _read_function_name(self) -> None:
        self.consume()
        if self.lookahead != "(":
            self.token = self.previous_token  # probably a bare word, such as `day`
            self.raise_expected(_EXPECTED_EXPRESSION_MESSAGE)

    def _read_arguments(self, *, joined_to_name: bool = False) -> tuple[Expression, ...]:
        self.expect("(")
        if joined_to_name:
            self.merge_last_token_texts(2)
        if self.accept(")"):
            return ()
        arguments = [self.read_expression()]
        while self.accept(","):
            arguments.append(self.read_expression())
        self.expect(")", "an operator, a comma or )")
        return tuple(arguments)

    def _build_validated_function_call(self, name: str, arguments: tuple[Expression, ...], start: int) -> FunctionCall:
        min_arguments, max_arguments = _ARITY_BY_FUNCTION[name]
        if not min_arguments <= len(arguments) <= max_arguments:
            count = str(min_arguments) if min_arguments == max_arguments else f"{min_arguments} or {max_arguments}"
            self.raise_syntax_error(
                start, f"{name} takes {count} argument{'s' * (max_arguments != 1)}, not {len(arguments)}"
            )
        if name == "BOUND" and not isinstance(arguments[0], Variable):
            self.raise_syntax_error(start, "BOUND takes a variable")
        return FunctionCall(name, arguments)

    def _read_aggregate(self) -> FunctionCall:
        name = self.lookahead
        self._read_function_name()
        self.consume()
        distinct = self.accept("DISTINCT")
        arguments = () if name == "COUNT" and self.accept("*") else (self.read_expression(),)
        separator = None
        if name == "GROUP_CONCAT" and self.accept(";"):
            self.expect("SEPARATOR")
            self.expect("=")
            self.expect("string", "a string")
            separator = Constant(TermKind.STRING, self.normalized_token_texts[-1])
        self.expect(")", '; SEPARATOR="…" or )' if name == "GROUP_CONCAT" else "an operator or )")
        return FunctionCall(name, arguments, distinct, separator)

    def _read_triple_expression(self) -> FunctionCall:
        self.syntax_extensions.add(SyntaxExtension.TRIPLE_TERM)
        self.consume()
        parts: list[Expression] = []
        for _ in range(3):
            token = self.token
            if self.accept("a"):
                part: Expression = Term(Constant(TermKind.IRI, RDF_TYPE))
            else:
                part = Term(self.read_iri()) if self.lookahead in IRI_START_TOKENS else self._read_primary_expression()
            part.start_offset = token.start_offset
            part.end_offset = self.previous_token.end_offset
            parts.append(part)
        self.expect(")>>")
        return FunctionCall("TRIPLE", tuple(parts))
