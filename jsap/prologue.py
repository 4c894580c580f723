"""The prologue of a SPARQL text: the prefixes that it declares, those it uses, and those a profile has to add.

Declarations are added before everything else and without a new line: BASE and PREFIX may stand in any order, and the
lines that an error message counts stay those of the author.
"""

from __future__ import annotations

from collections.abc import Mapping
from functools import lru_cache
from itertools import pairwise

from triplewire.broker.errors import ProfileError
from triplewire.broker.sparql.lexer import Token, tokens
from triplewire.broker.sparql.prologue import read_declarations

from .terms import checked


def declared(text: str) -> frozenset[str]:
    """The prefixes that the prologue at the beginning of `text` declares."""
    return frozenset(one.prefix for one in read_declarations(text) if one.prefix is not None)


def declared_anywhere(text: str) -> frozenset[str]:
    """The prefixes that `text` declares, also between the operations of an update."""
    return frozenset(
        token.text.removesuffix(":")
        for word, token in pairwise(tokens(text))
        if word.is_word("PREFIX") and token.kind == "pname"
    )


def used(text: str) -> dict[str, Token]:
    """The prefixes that `text` uses or declares, each with the first token that does so."""
    found: dict[str, Token] = {}
    for token in tokens(text):
        if token.kind == "pname":
            found.setdefault(token.text.partition(":")[0], token)
    return found


def missing(text: str, namespaces: Mapping[str, str]) -> str:
    """The declarations, on one line, of the prefixes that `text` uses and leaves to the profile.

    Raises:
        ProfileError: one of these namespaces is not an IRI.
    """
    prefixes = _left_open(text)
    return "".join(
        f"PREFIX {prefix}: <{_iri(prefix, namespace)}> "
        for prefix, namespace in namespaces.items()
        if prefix in prefixes
    )


@lru_cache(maxsize=256)  # profiles have some hundred texts, each bound again and again
def _left_open(text: str) -> frozenset[str]:
    return frozenset(used(text).keys() - declared(text))


def _iri(prefix: str, namespace: str) -> str:
    try:
        return checked(namespace)
    except ValueError as error:
        raise ProfileError(f"namespaces.{prefix}", str(error)) from error
