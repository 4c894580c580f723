"""Concatenation of several updates into one atomic request.

Each update has its own prefixes and blank node labels. To avoid collisions, prefixed names are expanded to
full IRIs, and each label is prefixed with the number of its update.
"""

from __future__ import annotations

from collections.abc import Iterable
from itertools import count

from triplewire.broker.errors import ProfileError
from triplewire.broker.sparql.lexer import replace_text_spans, tokens
from triplewire.broker.sparql.prologue import read_declarations

from .terms import expand_iri


def join_update_texts(texts: Iterable[str]) -> str:
    """Concatenate updates into one request that applies them in order.

    Raises:
        ProfileError: An update declares a BASE, which would also affect the following updates.
    """
    return " ;\n".join(text for text in map(_make_update_self_contained, texts, count(1)) if text)


def _make_update_self_contained(text: str, number: int) -> str:
    """Rewrite an update so that it can be concatenated with others without sharing prefixes or blank node labels.

    Prefixed names become full IRIs, labels get `number` as a prefix, and declarations and a trailing semicolon are
    removed.
    """
    prefixes: dict[str, str] = {}
    edits: list[tuple[int, int, str]] = []
    declaration_end = end = 0
    for token in tokens(text):
        if token.start_offset < declaration_end:
            continue
        if token.is_keyword("BASE", "PREFIX", "VERSION") and (
            declaration := next(read_declarations(text, token.start_offset), None)
        ):
            if token.is_keyword("BASE"):
                raise ProfileError("", "an update with a BASE can't be combined with others: write its IRIs in full")
            if declaration.prefix is not None and declaration.iri is not None:
                prefixes[declaration.prefix] = declaration.iri[1:-1]
            declaration_end = end = declaration.end_offset
            edits.append((token.start_offset, end, ""))
            continue
        if token.kind == "pname" and token.text.partition(":")[0] in prefixes:
            edits.append((token.start_offset, token.end_offset, f"<{expand_iri(token.text, prefixes)}>"))
        elif token.kind == "bnode":
            edits.append((token.start_offset, token.end_offset, f"_:u{number}_{token.text[2:]}"))
        end = token.end_offset
    # A comment at the end would swallow what follows.
    return replace_text_spans(text[:end], edits).strip().removesuffix(";").rstrip()
