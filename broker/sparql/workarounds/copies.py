"""The count of how often the rewrites have repeated a part of an expression, which keeps their growth bounded."""

from __future__ import annotations

import math

from triplewire.broker.sparql.tree import VOLATILE_FUNCTIONS, Exists, Expression, FunctionCall

# An operand that has more copies than this is not repeated again, or nested expressions would grow exponentially.
MAX_COPIES = 8


class CopyCounts(dict[Expression, float]):
    """For each expression, how often its rewritten text repeats the part of the original that it repeats most.

    The count is infinite for an expression that must not be repeated.
    """

    def inherit_from_operands(self, expression: Expression) -> None:
        """Set the count of an expression whose operands are rewritten, and which is not rewritten itself yet."""
        if isinstance(expression, Exists) or (
            isinstance(expression, FunctionCall) and expression.name in VOLATILE_FUNCTIONS
        ):
            self[expression] = math.inf  # a copy would repeat blank node labels, or have another value
        else:
            self[expression] = max((self[child] for child in expression.children), default=1)

    def try_double(self, expression: Expression) -> bool:
        """Count a rewrite that writes an expression's operands twice. Return False if it must not do that."""
        if self[expression] > MAX_COPIES:
            return False
        self[expression] *= 2
        return True
