"""Spark SQL expressions for the syntax of N-Quads terms: escapes, percent-encoding, IRIs and language tags."""

from __future__ import annotations

import re
from typing import Final

from pyspark.sql import Column
from pyspark.sql import functions as F

from triplewire.clients.historic.lexical import (
    IPV6_HEX_GROUPS_PATTERN,
    IRI_PRIVATE_USE_RANGES,
    IRI_UCSCHAR_RANGES,
    IRI_UNRESERVED_CHARACTERS,
    LANGUAGE_TAG_PATTERN,
    SCHEME_PATTERN,
    URI_UNRESERVED_CHARACTERS,
)
from triplewire.clients.historic.plan import PercentEncoding

# These patterns are for Java. They avoid repeated groups, which overflow Java's stack on long texts.
_IRI_HOST_NAME_CHARACTERS: Final = rf"{IRI_UNRESERVED_CHARACTERS}!$&'()*+,;=%"
_IRI_AUTHORITY_PATTERN: Final = (
    rf"(?:[{_IRI_HOST_NAME_CHARACTERS}:]*+@)?(?:\[[0-9A-Fa-f:]++\]|[{_IRI_HOST_NAME_CHARACTERS}]*+)(?::[0-9]*+)?"
)
_IRI_PATH_PATTERN: Final = f"[{_IRI_HOST_NAME_CHARACTERS}:@/]*+"

ABSOLUTE_IRI_PATTERN: Final = f"^{SCHEME_PATTERN}(?://{_IRI_AUTHORITY_PATTERN}(?:/{_IRI_PATH_PATTERN})?|(?!//){_IRI_PATH_PATTERN})(?:\\?[{_IRI_HOST_NAME_CHARACTERS}{IRI_PRIVATE_USE_RANGES}:@/?]*+)?(?:#[{_IRI_HOST_NAME_CHARACTERS}:@/?]*+)?\\z"
"""Matches an absolute IRI (RFC 3987 2.2), without checking percent-encodings and the content of square brackets."""

INVALID_PERCENT_ESCAPE_PATTERN: Final = "%(?![0-9A-Fa-f]{2})"
"""Matches a percent sign that is not followed by two hexadecimal digits."""


INVALID_IPV6_HOST: Final = (
    rf"^{SCHEME_PATTERN}//[^/?#]*\[(?!(?:{IPV6_HEX_GROUPS_PATTERN}{{7}}|(?!(?:[^:\]]*:){{8}})(?:"
    rf"{IPV6_HEX_GROUPS_PATTERN}{{0,6}})?::(?:{IPV6_HEX_GROUPS_PATTERN}{{0,6}})?)\])"
)
"""Matches an invalid IPv6 host (RFC 3986 3.2.2), or one of the rare valid forms that `lexical` also rejects."""

# Matches a template prefix after which no percent-encoded value can make the IRI invalid.
_ALWAYS_VALID_IRI_PREFIX_REGEX: Final = re.compile(rf"{SCHEME_PATTERN}(?://[^/?#\[\]]*/|(?!/)|/(?!/)[^/])")
_NQUADS_BACKSLASH_ESCAPES: Final = (
    ("\\", "\\\\"),
    ('"', '\\"'),
    *((char, f"\\{name}") for char, name in zip("\n\r\t\b\f", "nrtbf", strict=True)),
)
_CONTROL_CHARACTERS: Final = tuple(chr(code) for code in (*range(0x08), 0x0B, *range(0x0E, 0x20), 0x7F, 0xFFFE, 0xFFFF))
# Characters that N-Quads escapes and JSON does not.
_NQUADS_ESCAPES_NOT_IN_JSON: Final = tuple((char, f"\\u{ord(char):04X}") for char in "\x7f\ufffe\uffff")
_CHARACTER_TO_ESCAPE_PATTERN: Final = r"[\x00-\x1F\"\\\\\x7F\uFFFE\uFFFF]"


def escape_literal(text: Column) -> Column:
    """Escape a column of texts for use between the quotes of a literal (RDF 1.2 N-Quads 3, canonical form).

    Most texts need no escapes, which one regular expression detects. Other texts are serialized as JSON,
    whose escapes differ in only three characters, and the surrounding `{"t":"` and `"}` are removed.
    """
    json = F.to_json(F.struct(text.alias("t")))
    json_string = F.substring(json, F.lit(7), F.length(json) - 8)
    return F.when(
        text.rlike(_CHARACTER_TO_ESCAPE_PATTERN),
        _replace_substrings(json_string, _NQUADS_ESCAPES_NOT_IN_JSON),
    ).otherwise(text)


def escape_constant_literal(text: str) -> str:
    """Escape a Python string in the same way as `escape_literal` escapes a column."""
    escapes = dict(_NQUADS_BACKSLASH_ESCAPES) | {char: f"\\u{ord(char):04X}" for char in _CONTROL_CHARACTERS}
    return "".join(escapes.get(char, char) for char in text)


def percent_encode(text: Column, encoding: PercentEncoding) -> Column:
    """Percent-encode a value for an IRI template (R2RML 7.3).

    Most values need no encoding, which one regular expression detects. ASCII goes through `url_encode`, which
    implements HTML form encoding, and its three differences are corrected. A text with letters of other
    scripts is split into pieces that stay and pieces that are encoded.
    """
    if encoding is PercentEncoding.NONE:
        return text
    needs_no_encoding = text.rlike(rf"^[{URI_UNRESERVED_CHARACTERS}]*\z")
    if encoding is PercentEncoding.URI:
        return F.when(needs_no_encoding, text).otherwise(_percent_encode_all(text))
    pieces = F.regexp_extract_all(text, F.lit(f"([{IRI_UCSCHAR_RANGES}]+|[^{IRI_UCSCHAR_RANGES}]+)"), F.lit(1))
    encoded_pieces = F.transform(
        pieces,
        lambda piece: F.when(piece.rlike(f"^[{IRI_UCSCHAR_RANGES}]"), piece).otherwise(_percent_encode_all(piece)),
    )
    is_ascii = text.rlike(r"^[\x00-\x7F]*\z")
    return (
        F.when(needs_no_encoding, text)
        .when(is_ascii, _percent_encode_all(text))
        .otherwise(F.array_join(encoded_pieces, ""))
    )


def prepend_base_iri(text: Column, base: str) -> Column:
    """Prepend the base to each text that is not an absolute IRI, without further resolution (R2RML 7.3)."""
    return F.when(text.rlike(f"^{SCHEME_PATTERN}"), text).otherwise(F.concat(F.lit(base), text))


def prefix_guarantees_valid_iri(text: str) -> bool:
    """Return whether an IRI with this prefix stays valid before encoded values and the rest of its template."""
    return _ALWAYS_VALID_IRI_PREFIX_REGEX.match(text) is not None and not text.endswith(":")


def is_invalid_iri(iri: Column) -> Column:
    """Return whether a text is not an absolute IRI (RFC 3987 2.2)."""
    return (
        ~iri.rlike(ABSOLUTE_IRI_PATTERN)
        | iri.rlike(INVALID_PERCENT_ESCAPE_PATTERN)
        | (iri.contains("[") & iri.rlike(INVALID_IPV6_HOST))
    )


def is_invalid_language_tag(tag: Column) -> Column:
    """Return whether a text does not have the syntax of a language tag (BCP 47)."""
    return ~tag.rlike(LANGUAGE_TAG_PATTERN.removesuffix("$") + r"\z")


def _percent_encode_all(text: Column) -> Column:
    return _replace_substrings(F.url_encode(text), (("+", "%20"), ("*", "%2A"), ("%7E", "~")))


def _replace_substrings(text: Column, pairs: tuple[tuple[str, str], ...]) -> Column:
    for old, new in pairs:
        text = F.replace(text, F.lit(old), F.lit(new))
    return text
