"""The prefixes that a SPARQL text declares and uses, and the declarations that a profile must add.

Declarations are prepended without a line break, so that line numbers in error messages match the original
text. BASE and PREFIX may appear in any order.
"""

from __future__ import annotations

from collections.abc import Mapping
from functools import lru_cache
from itertools import pairwise

from triplewire.broker.errors import ProfileError
from triplewire.broker.sparql.lexer import Token, tokens
from triplewire.broker.sparql.prologue import read_declarations

from .terms import validate_iri


def prefixes_declared_at_start(text: str) -> frozenset[str]:
    """Return the prefixes that are declared at the start of a text."""
    return frozenset(declaration.prefix for declaration in read_declarations(text) if declaration.prefix is not None)


def all_declared_prefixes(text: str) -> frozenset[str]:
    """Return the prefixes that a text declares, including those between the operations of an update."""
    return frozenset(
        token.text.removesuffix(":")
        for word, token in pairwise(tokens(text))
        if word.is_keyword("PREFIX") and token.kind == "pname"
    )


def used_prefixes(text: str) -> dict[str, Token]:
    """Map each prefix that a text uses or declares to the first token that has the prefix."""
    first_tokens: dict[str, Token] = {}
    for token in tokens(text):
        if token.kind == "pname":
            first_tokens.setdefault(token.text.partition(":")[0], token)
    return first_tokens


def build_missing_prefix_declarations(text: str, namespaces: Mapping[str, str]) -> str:
    """Build PREFIX declarations, on one line, for the namespaces that a text uses but does not declare.

    Raises:
        ProfileError: A required namespace is not a valid IRI.
    """
    if not any(f"{prefix}:" in text for prefix in namespaces):
        return ""  # without splitting the text into tokens, which is slow for a text that is used only once
    prefixes = _undeclared_prefixes(text)
    return "".join(
        f"PREFIX {prefix}: <{_validate_namespace(prefix, namespace)}> "
        for prefix, namespace in namespaces.items()
        if prefix in prefixes
    )


@lru_cache(maxsize=256)  # a profile has up to a few hundred texts, which are bound repeatedly
def _undeclared_prefixes(text: str) -> frozenset[str]:
    return frozenset(used_prefixes(text).keys() - prefixes_declared_at_start(text))


def _validate_namespace(prefix: str, namespace: str) -> str:
    try:
        return validate_iri(namespace)
    except ValueError as error:
        raise ProfileError(f"namespaces.{prefix}", str(error)) from error
