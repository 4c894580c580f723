"""The depth to which the terms of a JSON-LD context are defined by each other.

A processor defines a term's prefix before the term, by recursion (JSON-LD 1.1 API, 4.2.2). So a context that is flat as
JSON can still overflow Oxigraph's stack.
"""

from __future__ import annotations

import json
import re
from collections import defaultdict
from collections.abc import Iterator
from graphlib import CycleError, TopologicalSorter
from typing import Any, Final

# JSON can write each character of a key as an escape.
_CONTEXT_KEY_REGEX: Final = re.compile(
    '"' + "".join(rf"(?:{letter}|\\u(?i:{ord(letter):04x}))" for letter in "@context") + r'"\s*+:\s*+(?=[\[{])'
)
# An object becomes a tuple of its members, so that a repeated key is not lost.
_DECODER: Final = json.JSONDecoder(object_pairs_hook=tuple, parse_int=len, strict=False)
_KEYS_WITH_TERMS: Final = ("@id", "@reverse", "@type", "@index")


def has_deep_context(data: bytes, max_depth: int) -> bool:
    """Return whether a context has a chain of more than `max_depth` terms. The caller has limited the JSON's depth."""
    if data.count(b":") <= max_depth:
        return False
    text = data.decode(errors="replace")
    end = 0
    measured_texts = set()  # A list of objects may repeat one context for each.
    while key := _CONTEXT_KEY_REGEX.search(text, end):
        try:
            context, end = _DECODER.raw_decode(text, key.end())
        except ValueError:  # Oxigraph stops here too
            return False
        context_text = text[key.end() : end]
        if context_text.count(":") > max_depth and context_text not in measured_texts:
            if _measure_context(context) > max_depth:
                return True
            measured_texts.add(context_text)
    return False


def _measure_context(value: Any) -> int:
    """Return the longest chain in a part of a context. A scoped context may continue the chain that surrounds it."""
    if isinstance(value, list):
        return max(map(_measure_context, value), default=0)
    if not isinstance(value, tuple):
        return 0
    return _measure_chain(value) + max(map(_measure_context, [member for _, member in value]), default=0)


def _measure_chain(members: tuple[tuple[str, Any], ...]) -> int:
    terms = {term for term, _ in members}
    dependencies: defaultdict[str, set[str]] = defaultdict(set)
    for term, definition in members:
        dependencies[term].update(name for name in _list_names(term, definition) if name in terms and name != term)
    sorter = TopologicalSorter(dependencies)
    try:
        sorter.prepare()
    except CycleError:  # Oxigraph notices a cycle only when it has followed it
        return len(terms)
    link_count = -1
    while ready_terms := sorter.get_ready():
        sorter.done(*ready_terms)
        link_count += 1
    return max(link_count, 0)


def _list_names(term: str, definition: Any) -> Iterator[str]:
    """Yield each name that may be a term or a prefix on which a definition depends."""
    values = [definition]
    if isinstance(definition, tuple):
        values = [value for key, value in definition if key in _KEYS_WITH_TERMS]
    for value in (term, *values):
        if isinstance(value, str):
            yield value
            prefix, _, suffix = value.partition(":")
            if not suffix.startswith("//"):
                yield prefix
