"""The calls of REGEX and REPLACE that never have a value, because a string in the text is no valid pattern or flag.

SPARQL hides an expression's error from the client, and other engines accept more than XPath does, such as lookbehind.
A pattern that is valid but unsupported is not a mistake: its query is refused (`workarounds.regex`).
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from functools import lru_cache
from typing import NamedTuple

from pyoxigraph import Literal

from triplewire.broker.errors import MalformedRequest
from triplewire.broker.values.namespaces import XSD

from .parser import parse_query
from .prologue import Prologue
from .regex import oxigraph
from .regex.calls import find_pattern_arguments
from .regex.syntax import FlagError, LookaroundError, PatternError, UnsupportedPatternError, read_tokens
from .shapes import SparqlTextShape, split_into_shape_and_constants
from .tree import Constant, TreeNode, walk
from .workarounds.regex import parse_literal

_PROPERTY_PATTERN = re.compile(r"\\[pP]\{([^{}]+)\}")
_MAX_CACHED_STRING_CHARS = 1000
_MAX_QUOTED_CHARS = 100
_LOOKAROUND_ADVICE_BY_FUNCTION = {
    "REGEX": "test the surrounding text with another REGEX, or with !REGEX",
    "REPLACE": "match the surrounding text with a group, and put it back with $1",
}


class PatternCall(NamedTuple):
    """A call of REGEX or REPLACE, with its pattern and its flags as far as they are strings in the text."""

    function: str
    pattern: Constant | None
    flags: Constant | None


def list_pattern_calls(root: TreeNode) -> list[PatternCall]:
    """List the calls in a query or a pattern that may be mistakes."""
    calls = []
    for arguments in filter(None, map(find_pattern_arguments, walk(root, services=False))):
        pattern, flags = arguments.find_strings()
        if pattern or (flags and arguments.flags is not None):
            calls.append(PatternCall(arguments.function, pattern, flags))
    return calls


def describe_invalid_calls(calls: Iterable[PatternCall], constants: Sequence[str] = ()) -> list[str]:
    """Return a message for each call that never has a value. `constants` are those of a shape's text."""
    messages = []
    for function, *strings in calls:
        pattern, flags = (None if string is None else string.fill_in(constants) for string in strings)
        is_short = len(pattern or "") + len(flags or "") <= _MAX_CACHED_STRING_CHARS
        if reason := (_find_reason_cached if is_short else _find_reason)(function, pattern, flags):
            messages.append(f"{function} never has a value, because {' '.join(reason.split())}")
    return list(dict.fromkeys(messages))


def _find_reason(function: str, pattern_text: str | None, flags_text: str | None) -> str | None:
    """Return why a call has no value and what to write instead. The texts are SPARQL, or None for an expression."""
    try:
        pattern, flags = (parse_literal(text or '""') for text in (pattern_text, flags_text))
    except SyntaxError:
        return None  # the evaluation refuses the text
    for literal in (pattern, flags):
        if literal.datatype.value != f"{XSD}string":
            return f"{literal!s:.{_MAX_QUOTED_CHARS}} is not a plain string; leave out its language or its datatype"
    if flags_text is None:
        return None  # with the flag q, any text is a pattern
    return _find_reason_in_pattern(function, pattern, flags.value)


def _find_reason_in_pattern(function: str, pattern: Literal, flags: str) -> str | None:
    subject = f"the pattern {pattern!s:.{_MAX_QUOTED_CHARS}}"
    try:
        tokens = read_tokens(pattern.value, flags)
    except UnsupportedPatternError:
        return None
    except FlagError as error:
        if function == "REPLACE" and "g" in flags:
            return "'g' is not a flag; leave it out, since REPLACE always replaces every match"
        return str(error)
    except LookaroundError:
        advice = _LOOKAROUND_ADVICE_BY_FUNCTION[function]
        return f"{subject} has a lookahead or a lookbehind, which XPath lacks; {advice}"
    except PatternError as error:
        return rf"{subject} is invalid ({error}); use XPath's syntax, and \\ before a special character to match it"
    for name in dict.fromkeys(name for token in tokens for name in _PROPERTY_PATTERN.findall(token.text)):
        if not _is_unicode_property(name):
            return rf"{subject} has the unknown class {name}; use a Unicode category or block, such as \\p{{Lu}}"
    return None


_find_reason_cached = lru_cache(maxsize=1024)(_find_reason)


@lru_cache(maxsize=256)
def _is_unicode_property(name: str) -> bool:
    return oxigraph.search(rf"\p{{{name}}}", "", "") is not None


def raise_if_replace_is_invalid(where_text: str) -> None:
    """Refuse an operation that deletes and inserts if a REPLACE in its WHERE clause never has a value.

    The clause is in normal spelling.

    Raises:
        MalformedRequest: The clause has such a REPLACE.
    """
    if "REPLACE" not in where_text:
        return
    text = f"ASK {where_text}"
    if shaped := split_into_shape_and_constants(text, Prologue.get_cached()):
        messages = describe_invalid_calls(_list_replace_calls_cached(shaped[0]), shaped[1])
    else:
        messages = describe_invalid_calls(_list_replace_calls(SparqlTextShape.from_fixed_text(text)))
    if messages:
        raise MalformedRequest(f"the update would delete values without inserting the new ones: {messages[0]}")


def _list_replace_calls(shape: SparqlTextShape) -> list[PatternCall]:
    parsed = parse_query(shape.build_example_text(), Prologue.get_cached(), shape.constant_indexes_by_offset())
    return [call for call in list_pattern_calls(parsed.syntax_tree) if call.function == "REPLACE"]


_list_replace_calls_cached = lru_cache(maxsize=256)(_list_replace_calls)
