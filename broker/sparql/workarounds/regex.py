r"""The workaround for REGEX and REPLACE, whose patterns and replacement strings Oxigraph reads in Rust's syntax.

A constant pattern is translated (see `sparql.regex`), and stays with Oxigraph unless Oxigraph finds it too large. It
then goes to a Python function that compiles it once.

Oxigraph compiles a pattern that is not a constant for each solution. That is cheaper than the Python function if the
pattern is small and rarely used, as in a join with thousands of patterns. So `TRANSLATION_FUNCTION` gives Oxigraph the
first few uses of such a pattern, and fails for the others, which leaves them to the Python function.

In Rust's replacement strings, `$1_` names a group `1_`, and a backslash escapes nothing. In XPath (Functions and
Operators, 7.6.3), `$1_` is the first group and an underscore, `\$` is a dollar sign, and `\\` is a backslash. A Python
function converts the string for Oxigraph, if it has one of those characters.
"""

from __future__ import annotations

import logging
import re
from collections.abc import Iterable, Iterator, Sequence
from functools import lru_cache
from itertools import count
from typing import NamedTuple

from pyoxigraph import Literal, NamedNode, RdfFormat, parse

from triplewire.broker.errors import UnsupportedPattern
from triplewire.broker.sparql.regex import oxigraph
from triplewire.broker.sparql.regex.calls import find_pattern_arguments
from triplewire.broker.sparql.regex.pattern import (
    MAX_CACHED_PATTERNS,
    Pattern,
    Replacement,
    format_replacement,
    get_pattern,
)
from triplewire.broker.sparql.regex.syntax import Kind, PatternError, Token, UnsupportedPatternError, read_tokens
from triplewire.broker.sparql.tree import Constant, Expression, FunctionCall, TreeNode
from triplewire.broker.values.namespaces import XSD

from .copies import OperandCopier

log = logging.getLogger("triplewire.broker.sparql")

REGEX_FUNCTION = NamedNode("urn:x-triplewire:regex")
REPLACE_FUNCTION = NamedNode("urn:x-triplewire:replace")
REPLACEMENT_FUNCTION = NamedNode("urn:x-triplewire:replacement")
TRANSLATION_FUNCTION = NamedNode("urn:x-triplewire:regex-translation")

_XSD_STRING = NamedNode(f"{XSD}string")
_SPECIAL_SEQUENCE_PATTERN = re.compile(r"\\([\\$])|\$([0-9]*)")
# Without counted repeats, Oxigraph always accepts a pattern with up to this many tokens and character classes.
_MAX_UNCHECKED_TOKENS, _MAX_UNCHECKED_CLASSES = 300, 8
_USES_BEFORE_COMPILING = 8


class ConstantPattern(NamedTuple):
    """The pattern and the flags of a call, if both are strings in the query's text."""

    expression: Constant
    flags: Constant


def _find_constant_pattern(node: TreeNode) -> ConstantPattern | None:
    if (arguments := find_pattern_arguments(node)) is None:
        return None
    pattern, flags = arguments.find_strings()
    if pattern is None or flags is None or pattern.language_or_datatype_suffix or flags.language_or_datatype_suffix:
        return None
    return ConstantPattern(pattern, flags)


def list_pattern_placeholders(nodes: Iterable[TreeNode]) -> tuple[ConstantPattern, ...]:
    """List the patterns that are placeholders in a shape. `rewrite_regex` leaves those to Oxigraph."""
    patterns = filter(None, map(_find_constant_pattern, nodes))
    return tuple(pattern for pattern in patterns if pattern.expression.placeholder_index is not None)


def translate_pattern_constants(patterns: Iterable[ConstantPattern], constants: Sequence[str]) -> list[str] | None:
    """Return the constants of a shape with its patterns translated, or None if Oxigraph cannot match one of them.

    Raises:
        UnsupportedPattern: As `rewrite_regex` does.
    """
    translated = list(constants)
    for expression, flags in patterns:
        assert expression.placeholder_index is not None
        flags_text = flags.text if flags.placeholder_index is None else constants[flags.placeholder_index]
        if (text := _translate_constant(constants[expression.placeholder_index], flags_text)) is None:
            return None
        translated[expression.placeholder_index] = text
    return translated


def rewrite_regex(expression: Expression, copier: OperandCopier) -> None:
    """If an expression calls REGEX or REPLACE, give its pattern and its replacement string their meaning in XPath.

    Raises:
        UnsupportedPattern: The pattern is a constant that XPath allows, but that the broker cannot match.
    """
    if not isinstance(expression, FunctionCall) or (call := find_pattern_arguments(expression)) is None:
        return
    arguments = expression.arguments
    is_replace = expression.name == "REPLACE"
    # Oxigraph parses the arguments of a call without flags twice, which is exponential for nested calls.
    flags = '""' if call.flags is None else f"{{{len(arguments) - 1}}}"
    function = f"{REPLACE_FUNCTION} ( {{0}} , {{1}} , {{2}} ," if is_replace else f"{REGEX_FUNCTION} ( {{0}} , {{1}} ,"
    in_python = f"{function} {flags} )"

    def format_oxigraph_call(pattern: str) -> str:
        if not is_replace:
            return f"REGEX( {{0}} , {pattern} , {flags} )"
        converted = f"{REPLACEMENT_FUNCTION} ( {{2}} , {{1}} , {flags} )"
        replacement = f'IF( CONTAINS( {{2}} , "$" ) || CONTAINS( {{2}} , "\\\\" ) , {converted} , {{2}} )'
        return f"REPLACE( {{0}} , {pattern} , {replacement} , {flags} )"

    constant = _find_constant_pattern(expression)
    if constant is None:
        template = f"COALESCE( {format_oxigraph_call(f'{TRANSLATION_FUNCTION} ( {{1}} , {flags} )')} , {in_python} )"
    elif constant.expression.placeholder_index is not None:
        template = format_oxigraph_call("{1}")
    elif text := _translate_constant(constant.expression.text, constant.flags.text, is_replace=is_replace):
        # A template reads `{2}` as a field, even in double braces.
        template = format_oxigraph_call(text.replace("{", r"\u007B").replace("}", r"\u007D"))
    else:
        template = in_python
    copier.rewrite(expression, template, arguments)


@lru_cache(maxsize=256)
def _translate_constant(expression_text: str, flags_text: str, *, is_replace: bool = False) -> str | None:
    """Return the SPARQL string that Oxigraph needs in place of a pattern, or None if Oxigraph cannot match it.

    An invalid pattern is an error of the expression, not of the query. So None is returned for that too, and
    `pattern_mistakes` has the warning.
    """
    try:
        expression, flags = parse_literal(expression_text).value, parse_literal(flags_text).value
    except SyntaxError:
        return expression_text  # Oxigraph refuses the query
    try:
        tokens = read_tokens(expression, flags)
        if (translation := _join_tokens(tokens, expression, flags)) is None:
            return None
        if _is_certainly_small(tokens) or oxigraph.search(translation, flags, "") is not None:
            return str(Literal(translation))
        pattern = get_pattern(expression, flags) or Pattern(expression, flags)  # the latter raises the reason
        if is_replace:
            pattern.replace("", [])  # raises if RE2 is missing
    except UnsupportedPatternError as error:
        raise UnsupportedPattern(f"the regular expression {expression_text:.200} is not supported: {error}") from None
    except PatternError:
        pass
    return None


def _join_tokens(tokens: Sequence[Token], expression: str, flags: str) -> str | None:
    if "q" not in flags:
        return "".join(token.text for token in tokens)
    return None if "x" in flags else expression  # Oxigraph would drop the spaces


def parse_literal(text: str) -> Literal:
    """Parse a literal in its normal spelling. Raise `SyntaxError` if it is invalid."""
    (quad,) = parse(f"<x:s> <x:p> {text} .", format=RdfFormat.TURTLE)
    assert isinstance(quad.object, Literal)
    return quad.object


def _is_certainly_small(tokens: Sequence[Token]) -> bool:
    return (
        len(tokens) <= _MAX_UNCHECKED_TOKENS
        and sum(token.kind is Kind.CHARACTER and not token.literal for token in tokens) <= _MAX_UNCHECKED_CLASSES
        and not any(token.kind is Kind.REPEAT and token.text[0] == "{" for token in tokens)
    )


# --- the functions that translated queries call -----------------------------------------------------------------------


def _get_pattern_for(text: object, expression: object, flags: object) -> Pattern | None:
    """Return the pattern for the arguments of a call, or None if they are an error (SPARQL 1.1 Query, 17.4.3.14)."""
    if (
        isinstance(text, Literal)
        and isinstance(expression, Literal)
        and isinstance(flags, Literal)
        and expression.datatype == flags.datatype == _XSD_STRING
        and (text.language or text.datatype == _XSD_STRING)
    ):
        return get_pattern(expression.value, flags.value)
    return None


def translate_rare_pattern(expression: Literal, flags: Literal) -> Literal | None:
    """Return the translation of a small pattern for its first few uses, and otherwise None."""
    if not (isinstance(expression, Literal) and isinstance(flags, Literal) and expression.datatype == _XSD_STRING):
        return None
    key = expression.value, flags.value
    if sum(map(len, key)) > _MAX_UNCHECKED_TOKENS or next(_get_use_counter(*key)) >= _USES_BEFORE_COMPILING:
        return None
    return _translate_small_pattern(*key)


# This cache has the size of the cache of compiled patterns, so patterns that would thrash that one are never compiled.
@lru_cache(maxsize=MAX_CACHED_PATTERNS)
def _get_use_counter(_expression: str, _flags: str) -> Iterator[int]:
    return count()


@lru_cache(maxsize=8192)
def _translate_small_pattern(expression: str, flags: str) -> Literal | None:
    try:
        tokens = read_tokens(expression, flags)
    except PatternError:
        return None
    translation = _join_tokens(tokens, expression, flags) if _is_certainly_small(tokens) else None
    return None if translation is None else Literal(translation)


def compute_regex(text: Literal, expression: Literal, flags: Literal) -> Literal | None:
    """Compute REGEX. None is an error."""
    pattern = _get_pattern_for(text, expression, flags)
    return None if pattern is None else Literal(pattern.search(text.value))


def compute_replace(text: Literal, expression: Literal, replacement: Literal, flags: Literal) -> Literal | None:
    """Compute REPLACE. None is an error."""
    pattern = _get_pattern_for(text, expression, flags)
    if pattern is None or not isinstance(replacement, Literal) or replacement.datatype != _XSD_STRING:
        return None
    try:
        result = pattern.replace(text.value, _parse_replacement(replacement.value, pattern.group_count, pattern.flags))
    except UnsupportedPatternError as error:
        _warn_once(str(error))
        return None
    return Literal(result, language=text.language, direction=text.direction)


@lru_cache(maxsize=16)
def _warn_once(reason: str) -> None:
    """Log why REPLACE has no value, because SPARQL hides an expression's error from the client."""
    log.warning("a call of REPLACE has no value, because its pattern is not supported: %s", reason)


def convert_replacement(replacement: Literal, expression: Literal, flags: Literal) -> Literal | None:
    """Convert a replacement string from XPath's syntax to Rust's. None is an error."""
    if not (isinstance(replacement, Literal) and replacement.datatype == _XSD_STRING):
        return None
    group_count = _count_groups(expression.value, flags.value)
    return Literal(format_replacement(_parse_replacement(replacement.value, group_count, flags.value)))


@lru_cache(maxsize=64)
def _count_groups(expression: str, flags: str) -> int:
    return sum(token.kind is Kind.CAPTURE for token in read_tokens(expression, flags))


def _parse_replacement(text: str, group_count: int, flags: str) -> Replacement:
    """Read a replacement string in XPath's syntax. A stray `$` or backslash stands for itself."""
    if "q" in flags:
        return [text]
    first, *rest = _SPECIAL_SEQUENCE_PATTERN.split(text)
    parts: list[str | int] = [first]
    for escaped, digits, following in zip(rest[::3], rest[1::3], rest[2::3], strict=True):
        if not digits:
            parts.append((escaped or "$") + following)
            continue
        length = len(str(group_count))
        if length > 1 and int(digits[:length]) > group_count:
            length -= 1
        parts += (int(digits[:length]), digits[length:] + following)
    return parts
