"""The workarounds for Oxigraph's TriG reader, which gets the data and the templates of updates (`update_parser`).

- It puts a second annotation block on the reifier of the first, if that has a name. The parser writes `~` before it.
- It refuses the reifier `~ []`. The parser writes `~` alone, which means the same.
- TriG has no collection without a predicate, and no literal or triple term as a subject. A template may have them, and
  then only the illegal triple is left out (SPARQL 1.1 Update, 3.1.3). The parser writes `OMITTED_TERM` for what is
  missing or illegal, and `has_omitted_term` finds the triples to leave out.
"""

from __future__ import annotations

from pyoxigraph import Quad

from . import placeholders

OMITTED_TERM = f"<{placeholders.IRI_NAMESPACE}omitted>"


def respell_reifier(token_texts: list[str]) -> None:
    """Correct the end of a list of normalized tokens, after which the parser has read or implied a reifier."""
    if token_texts[-3:] == ["~", "[", "]"]:
        token_texts[-2:] = ["", ""]
    elif token_texts[-1:] == ["|}"]:
        token_texts[-1] = "|} ~"


def has_omitted_term(quad: Quad) -> bool:
    """Check whether a quad only stands for one that TriG cannot express."""
    return OMITTED_TERM in str(quad)
