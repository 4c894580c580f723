"""The arguments of REGEX and REPLACE that make up a regular expression."""

from __future__ import annotations

from typing import NamedTuple

from triplewire.broker.sparql.tree import Constant, Expression, FunctionCall, Term, TermKind, TreeNode

_NO_FLAGS = Constant(TermKind.STRING, '""')


class PatternArguments(NamedTuple):
    """The function of a call, its pattern, and its flags if it has any."""

    function: str
    pattern: Expression
    flags: Expression | None

    def find_strings(self) -> tuple[Constant | None, Constant | None]:
        """Return the pattern and the flags, each if it is a string in the text. Missing flags are the empty string."""
        return _find_string(self.pattern), _NO_FLAGS if self.flags is None else _find_string(self.flags)


def find_pattern_arguments(node: TreeNode) -> PatternArguments | None:
    """Return the arguments of a node that calls REGEX or REPLACE, and None for any other node."""
    match node:
        case FunctionCall("REGEX", [_, pattern, *flags]) | FunctionCall("REPLACE", [_, pattern, _, *flags]):
            return PatternArguments(node.name, pattern, flags[0] if flags else None)
    return None


def _find_string(argument: Expression) -> Constant | None:
    return argument.constant if isinstance(argument, Term) and argument.constant.kind is TermKind.STRING else None
