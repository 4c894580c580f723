"""The check for a value such as `Iri("ex:emma")`, which looks like a prefixed name but would be sent as <ex:emma>."""

from __future__ import annotations

import re
from collections.abc import Iterable

from triplewire.broker.errors import ProfileError
from triplewire.broker.sparql.lexer import tokens
from triplewire.broker.values.namespaces import STANDARD_PREFIXES
from triplewire.jsap.iri_positions import SCHEMES_LIKE_PREFIXES
from triplewire.jsap.prologue import used_prefixes

_SCHEME_WITHOUT_HOST = re.compile(r"<([A-Za-z][\w.-]*+):(?!//)")
_SILENT_SCHEMES = SCHEMES_LIKE_PREFIXES | {"geo", "urn"}


def refuse_prefixed_values(sparql: str, bound_sparql: str, declared_prefixes: Iterable[str] = ()) -> None:
    """Raise `ProfileError` if a value has put an IRI with a prefix as its scheme into a text.

    Args:
        sparql: The text with its variables.
        bound_sparql: The text with values in place of the variables.
        declared_prefixes: The prefixes that are known besides the standard ones and those of the text.
    """
    schemes = set(_SCHEME_WITHOUT_HOST.findall(bound_sparql)) - _SILENT_SCHEMES
    if schemes:
        schemes &= {*STANDARD_PREFIXES, *declared_prefixes, *used_prefixes(sparql)}
    if not schemes:
        return
    for iri in _find_iris(bound_sparql) - _find_iris(sparql):
        match = _SCHEME_WITHOUT_HOST.match(iri)
        if match is not None and match[1] in schemes:
            raise ProfileError(iri, f"the prefix {match[1]} is not expanded in a value; pass the full IRI")


def _find_iris(sparql: str) -> set[str]:
    return {token.text for token in tokens(sparql) if token.kind == "iri"}
