"""The choice between start patterns that look equally selective, such as `?s :kind :meter ; :id "m7"`.

Oxigraph starts at the first pattern, although the better choice depends on the constants and the data. A translation
is cached for all texts that differ only in their constants, so the choice takes two steps. `format_candidates` writes
a list of the candidates, which is not valid SPARQL, before the patterns. For each evaluation, `choose_candidates`
replaces the list by the candidate with the fewest matches. That pattern then occurs twice, which changes no result.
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

_LIST_DELIMITER, _SEPARATOR = (f"<{placeholders.IRI_NAMESPACE}{name}>" for name in ("candidates", "or"))


def format_candidates(starts: Iterable[Triple]) -> str:
    """Write the start patterns of the form `?s :p :o` as a list, or return an empty text if there is no choice."""
    texts = [format_triple(triple, str) for triple in starts if _is_candidate(triple)]
    return f"{_LIST_DELIMITER}{_SEPARATOR.join(texts)}{_LIST_DELIMITER}" if len(texts) > 1 else ""


def _is_candidate(triple: Triple) -> bool:
    match triple:
        case (str(subject), PredicatePath(Constant()), Constant()):
            return not subject.startswith("_:")
    return False


def choose_candidates(text: str, count_matches: Callable[[str, str], int] | None = None) -> str:
    """Replace each list of candidates in a translation with the rarest one.

    `count_matches` takes the texts of a predicate and an object. Without it, the lists are only removed.
    """
    parts = text.split(_LIST_DELIMITER)
    for position in range(1, len(parts), 2):
        candidates = parts[position].split(_SEPARATOR)
        parts[position] = ""
        if count_matches is not None:
            parts[position] = min(candidates, key=lambda pattern: count_matches(*pattern.split(" ", 2)[1:])) + " ."
    return "".join(parts)
