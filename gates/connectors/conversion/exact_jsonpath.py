"""JSONPath whose filters compare numbers by value (RFC 9535, 2.3.5.2.2).

The fractions in a message are `Decimal`, but the library reads the numbers in a path through `float`. The float 0.1
differs from the decimal 0.1, and integers above 2**53 lose their last digits.

The functions `match` and `search` use SPARQL's matcher, because the library's can take exponential time. A slice
selects nothing from a string, of which the library would select characters.
"""

from __future__ import annotations

import math
from decimal import Decimal
from typing import Any

from jsonpath import JSONPathEnvironment, JSONPathSyntaxError, Parser
from jsonpath.filter import BaseExpression, FloatLiteral, StringLiteral
from jsonpath.function_extensions import ExpressionType, FilterFunction
from jsonpath.stream import TokenStream
from jsonpath.token import Token

from triplewire.broker.sparql.regex.pattern import Pattern, get_pattern
from triplewire.broker.sparql.regex.syntax import PatternError


class _ExactNumberParser(Parser):
    """A parser that reads the numbers in filters as `Decimal`."""

    def parse_float_literal(self, stream: TokenStream) -> BaseExpression:
        """Parse any number of a filter."""
        token = stream.next()
        digits = token.value.removeprefix("-")
        if digits.startswith("0") and digits[1:2].isdigit():
            raise JSONPathSyntaxError("a number cannot have a leading zero", token=token)
        try:
            return FloatLiteral(value=Decimal(token.value))  # type: ignore[arg-type]  # comparisons accept Decimal
        except ArithmeticError as error:
            raise JSONPathSyntaxError("the number is out of range", token=token) from error

    parse_integer_literal = parse_float_literal


class _PatternFunction(FilterFunction):
    """A function that searches a text for a pattern, which it first puts into `template` (RFC 9535, 2.4.6, 2.4.7)."""

    arg_types = (ExpressionType.VALUE, ExpressionType.VALUE)
    return_type = ExpressionType.LOGICAL

    def __init__(self, template: str) -> None:
        self._template = template

    def __call__(self, text: object, expression: object) -> bool:
        if not isinstance(text, str) or not isinstance(expression, str):
            return False
        pattern = get_pattern(self._template.format(expression), "")
        return pattern is not None and pattern.search(text)


class ExactJsonPathEnvironment(JSONPathEnvironment):
    """A compiler of JSONPaths for documents whose fractions are `Decimal`."""

    parser_class = _ExactNumberParser

    def setup_function_extensions(self) -> None:
        """Register the functions of RFC 9535."""
        super().setup_function_extensions()
        self.function_extensions.update(match=_PatternFunction("^(?:{})$"), search=_PatternFunction("{}"))

    def validate_function_extension_signature(self, token: Token, args: list[Any]) -> list[Any]:
        """Check the arguments of a call. An invalid pattern is refused, because it would silently select nothing."""
        args = super().validate_function_extension_signature(token, args)
        if token.value in {"match", "search"} and isinstance(args[1], StringLiteral):
            try:
                Pattern(args[1].value)
            except PatternError as error:
                raise JSONPathSyntaxError(f"the pattern cannot be used: {error}", token=token) from error
        return args

    def getitem(self, obj: Any, key: Any) -> Any:
        """Return a member, an element or a slice. Only an array has slices (RFC 9535, 2.3.4.2)."""
        if isinstance(obj, str) and isinstance(key, slice):
            return []
        return super().getitem(obj, key)

    def compare(self, left: object, operator: str, right: object) -> bool:
        """Compare two values of a filter. Some devices send NaN, which a `Decimal` refuses to be compared with."""
        if any(isinstance(value, float) and math.isnan(value) for value in (left, right)):
            return operator == "!="
        return super().compare(left, operator, right)
