"""JSONPath whose filters compare numbers by value (RFC 9535, 2.3.5.2.2).

The fractions in a message are `Decimal`, but the library reads the numbers in a path through `float`. The float 0.1
differs from the decimal 0.1, and integers above 2**53 lose their last digits.
"""

from __future__ import annotations

import math
from decimal import Decimal

from jsonpath import JSONPathEnvironment, JSONPathSyntaxError, Parser
from jsonpath.filter import BaseExpression, FloatLiteral
from jsonpath.stream import TokenStream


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


class ExactJsonPathEnvironment(JSONPathEnvironment):
    """A compiler of JSONPaths for documents whose fractions are `Decimal`."""

    parser_class = _ExactNumberParser

    def compare(self, left: object, operator: str, right: object) -> bool:
        """Compare two values of a filter. Some devices send NaN, which a `Decimal` refuses to be compared with."""
        if any(isinstance(value, float) and math.isnan(value) for value in (left, right)):
            return operator == "!="
        return super().compare(left, operator, right)
