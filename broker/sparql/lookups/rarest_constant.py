"""The choice between starts that look alike, such as `?s :kind :meter ; :id "m7"`.

Oxigraph takes the first of those. A translation serves all texts of its shape, so it cannot know the better one, and
only lists the candidates before the patterns. For each evaluation, the list is then replaced by the candidate with the
fewest matches. That pattern occurs twice afterwards, which changes no result.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable

from triplewire.broker.sparql import placeholders
from triplewire.broker.sparql.tree import (
    Constant,
    PredicatePath,
    Triple,
)
from triplewire.broker.sparql.workarounds.patterns import format_triple

_BOUNDARY, _SEPARATOR = (f"<{placeholders.IRI_NAMESPACE}{name}>" for name in ("candidates", "or"))


def format_candidates(starts: Iterable[Triple]) -> str:
    """Write the list of candidates among the starts of connected patterns, or nothing if there is no choice."""
    texts = [format_triple(triple, str) for triple in starts if _is_candidate(triple)]
    return f"{_BOUNDARY}{_SEPARATOR.join(texts)}{_BOUNDARY}" if len(texts) > 1 else ""


def _is_candidate(triple: Triple) -> bool:
    match triple:
        case (str(subject), PredicatePath(Constant()), Constant()):
            return not subject.startswith("_:")
    return False


def choose_candidates(text: str, count_matches: Callable[[str, str], int] | None = None) -> str:
    """Replace each list of candidates in a translation with the rarest one.

    `count_matches` takes the texts of a predicate and an object. Without it, the lists are only removed.
    """
    parts = text.split(_BOUNDARY)
    for position in range(1, len(parts), 2):
        candidates = parts[position].split(_SEPARATOR)
        parts[position] = ""
        if count_matches is not None:
            parts[position] = min(candidates, key=lambda pattern: count_matches(*pattern.split(" ", 2)[1:])) + " ."
    return "".join(parts)
