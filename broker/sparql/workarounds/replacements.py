r"""The workaround for the replacement string of REPLACE, which Oxigraph reads in the syntax of Rust's regex library.

There `$1_` names a group `1_`, and a backslash escapes nothing. In XPath (Functions and Operators, 7.6.3), `$1_` is the
first group and an underscore, `\$` is a dollar sign, and `\\` is a backslash. A Python function converts the string,
if it has one of those characters.
"""

from __future__ import annotations

import re

from pyoxigraph import Literal, NamedNode

from triplewire.broker.sparql.tree import Expression, FunctionCall

from .copies import OperandCopier

REPLACEMENT_FUNCTION = NamedNode("urn:x-triplewire:replacement")

_SPECIAL_SEQUENCE_PATTERN = re.compile(r"\\([\\$])|\$([0-9]*)")
# An escaped character, a character class, or the start of a capturing group.
_GROUP_START_PATTERN = re.compile(r"\\.|\[(?>\\.|[^\]\\])*+\]?|(\((?!\?))", re.DOTALL)


def rewrite_replacement(expression: Expression, copier: OperandCopier) -> None:
    """If an expression calls REPLACE, let `REPLACEMENT_FUNCTION` convert its replacement string."""
    match expression:
        case FunctionCall("REPLACE", [_, _, _, *flags] as arguments):
            # Oxigraph parses the arguments of a call without flags twice, which is exponential for nested calls.
            flags_field = "{3}" if flags else '""'
            converted = f"{REPLACEMENT_FUNCTION} ( {{2}} , {{1}} , {flags_field} )"
            replacement = f'IF( CONTAINS( {{2}} , "$" ) || CONTAINS( {{2}} , "\\\\" ) , {converted} , {{2}} )'
            copier.rewrite(expression, f"REPLACE( {{0}} , {{1}} , {replacement} , {flags_field} )", arguments)


def convert_replacement(replacement: Literal, pattern: Literal, flags: Literal) -> Literal:
    """Convert a replacement string from XPath's syntax to Rust's. A stray `$` or backslash stands for itself."""
    if "q" in flags.value:
        return Literal(replacement.value.replace("$", "$$"))
    group_count = _GROUP_START_PATTERN.findall(pattern.value).count("(")

    def convert(match: re.Match[str]) -> str:
        escaped, digits = match.groups()
        if not digits:
            return "\\" if escaped == "\\" else "$$"
        length = len(str(group_count))
        if length > 1 and int(digits[:length]) > group_count:
            length -= 1
        return f"${{{digits[:length]}}}{digits[length:]}"

    return Literal(_SPECIAL_SEQUENCE_PATTERN.sub(convert, replacement.value))
