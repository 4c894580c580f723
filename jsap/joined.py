"""Several updates as one, which is carried out as a whole or not at all.

Each text has prefixes and blank nodes of its own.  So prefixed names are written out, and labels get their text's number:
what two texts call alike stays two things.
"""

from __future__ import annotations

from collections.abc import Iterable
from itertools import count

from triplewire.broker.errors import ProfileError
from triplewire.broker.sparql.lexer import splice, tokens
from triplewire.broker.sparql.prologue import read_declarations

from .terms import iri


def joined(texts: Iterable[str]) -> str:
    """One update that does what `texts` do, in their order.

    Raises:
        ProfileError: one of them has a BASE, which would hold for the others.
    """
    return " ;\n".join(text for text in map(_alone, texts, count(1)) if text)


def _alone(text: str, number: int) -> str:
    """The text without a prologue and without a semicolon at its end."""
    prefixes: dict[str, str] = {}
    changes: list[tuple[int, int, str]] = []
    declared_until = end = 0
    for token in tokens(text):
        if token.start < declared_until:
            continue
        if token.is_word("BASE", "PREFIX", "VERSION") and (
            declaration := next(read_declarations(text, token.start), None)
        ):
            if token.is_word("BASE"):
                raise ProfileError(
                    "", "an update with a BASE can't be one of several: write its IRIs in full"
                )
            if declaration.prefix is not None and declaration.iri is not None:
                prefixes[declaration.prefix] = declaration.iri[1:-1]
            declared_until = end = declaration.end
            changes.append((token.start, end, ""))
            continue
        if token.kind == "pname" and token.text.partition(":")[0] in prefixes:
            changes.append((token.start, token.end, f"<{iri(token.text, prefixes)}>"))
        elif token.kind == "bnode":
            changes.append((token.start, token.end, f"_:u{number}_{token.text[2:]}"))
        end = token.end
    # A comment at the end would swallow what follows.
    return splice(text[:end], changes).strip().removesuffix(";").rstrip()
