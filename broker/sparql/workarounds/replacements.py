r"""The workaround for the replacement string of REPLACE, which Oxigraph reads in the syntax of Rust's regex library.

There `$1_` names a group `1_`, and a backslash escapes nothing. In XPath (Functions and Operators, 7.6.3), `$1_` is the
first group and an underscore, `\$` is a dollar sign, and `\\` is a backslash. A Python function converts the string,
if it has one of those characters.
"""

from __future__ import annotations

import re

from pyoxigraph import Literal, NamedNode

from triplewire.broker.sparql.parser import SparqlTextRewriter
from triplewire.broker.sparql.tree import Expression, FunctionCall

from .copies import MAX_COPIES, CopyCounts

REPLACEMENT_FUNCTION = NamedNode("urn:x-triplewire:replacement")

_COPIES_OF_REPLACEMENT = 4
_SPECIAL_SEQUENCE_PATTERN = re.compile(r"\\([\\$])|\$([0-9]*)")
# An escaped character, a character class, or the start of a capturing group.
_GROUP_START_PATTERN = re.compile(r"\\.|\[(?>\\.|[^\]\\])*+\]?|(\((?!\?))", re.DOTALL)


def rewrite_replacement(expression: Expression, rewriter: SparqlTextRewriter, copies: CopyCounts) -> None:
    """If an expression calls REPLACE, let `REPLACEMENT_FUNCTION` convert its replacement string."""
    match expression:
        case FunctionCall("REPLACE", [_, pattern, replacement, *flags]):
            arguments = [replacement, pattern, *flags]
            count = _COPIES_OF_REPLACEMENT * max(copies[argument] for argument in arguments)
            if count <= MAX_COPIES:
                text = rewriter.text_of(replacement)
                converted = f"{REPLACEMENT_FUNCTION} ( {' , '.join(map(rewriter.text_of, arguments))} )"
                condition = f'CONTAINS( {text} , "$" ) || CONTAINS( {text} , "\\\\" )'
                rewriter.replace_expression(replacement, f"IF( {condition} , {converted} , {text} )")
                copies[expression] = max(copies[expression], count)


def convert_replacement(replacement: Literal, pattern: Literal, flags: Literal | None = None) -> Literal:
    """Convert a replacement string from XPath's syntax to Rust's. A stray `$` or backslash stands for itself."""
    if flags is not None and "q" in flags.value:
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
