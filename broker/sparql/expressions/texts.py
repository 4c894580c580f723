"""The functions on texts that the broker adds to SPARQL."""

from __future__ import annotations

import re
import unicodedata
from typing import Final

from pyoxigraph import Literal, NamedNode

from triplewire.broker.values.namespaces import XSD_STRING
from triplewire.broker.values.xml_names import NAME_CHARACTERS, NAME_START_CHARACTERS

_NORMALIZATION_FORMS: Final = ("NFC", "NFD", "NFKC", "NFKD")
_DEFAULT_FORM = Literal("NFC")
_NAME_CHARACTERS_PATTERN = f"[{NAME_CHARACTERS}]*"
_NAME_START_PATTERN = f"[{NAME_START_CHARACTERS}]"


def is_string(term: object) -> bool:
    """Check whether a term is a string without a language."""
    return isinstance(term, Literal) and term.datatype.value == XSD_STRING


def normalize_unicode(text: Literal, form: Literal = _DEFAULT_FORM) -> Literal | None:
    """Compute `fn:normalize-unicode` (XPath Functions and Operators 3.1, 5.4.6). The text keeps its language."""
    if not is_string(form) or not (is_string(text) or (isinstance(text, Literal) and text.language)):
        return None
    name = form.value.strip().upper()
    for known_form in _NORMALIZATION_FORMS:
        if name == known_form:
            normalized = unicodedata.normalize(known_form, text.value)
            return Literal(normalized, language=text.language, direction=text.direction)
    return None if name else text


def _find_local_name(iri: str) -> int:
    """Return the offset of the longest XML name at the end of an IRI, or the IRI's length if there is no such name."""
    name_characters = re.match(_NAME_CHARACTERS_PATTERN, iri[::-1])
    assert name_characters is not None, "the pattern matches the empty string"
    start = len(iri) - name_characters.end()
    if iri[start - 1] == "%":  # Jena does not split an escape
        start += 2
    elif iri[:start] == "mailto:":  # nor does it leave this scheme alone
        start += 1
    first_letter = re.search(_NAME_START_PATTERN, iri[start:])
    return len(iri) if first_letter is None else start + first_letter.start()


def compute_local_name(term: object) -> Literal | None:
    """Compute Jena's `afn:localname`."""
    return Literal(term.value[_find_local_name(term.value) :]) if isinstance(term, NamedNode) else None


def compute_namespace(term: object) -> Literal | None:
    """Compute Jena's `afn:namespace`."""
    return Literal(term.value[: _find_local_name(term.value)]) if isinstance(term, NamedNode) else None
