"""The terms of an observation, and regular expressions for numbers, IRIs and language tags.

The expressions mean the same in Python and in Java (Spark's `rlike`). Non-ASCII characters appear literally,
because the two languages escape them differently.
"""

from __future__ import annotations

from triplewire.broker.values.namespaces import RDF

SOSA = "http://www.w3.org/ns/sosa/"
RDF_TYPE = f"<{RDF}type>"
SOSA_OBSERVATION = f"<{SOSA}Observation>"
SOSA_MADE_BY_SENSOR = f"<{SOSA}madeBySensor>"
SOSA_RESULT_TIME = f"<{SOSA}resultTime>"
SOSA_OBSERVED_PROPERTY = f"<{SOSA}observedProperty>"
SOSA_RESULT = f"<{SOSA}hasResult>"
SOSA_SIMPLE_RESULT = f"<{SOSA}hasSimpleResult>"

NUMERIC_RESULT_PATTERN = r"^[-+.0-9Ee]+$"
"""Matches the results that may count for the range of a property in a report, which INF and NaN do not."""

IRI_UCSCHAR_RANGES = "\u00a0-\ud7ff\uf900-\ufdcf\ufdf0-\uffef" + "".join(
    f"{chr(plane << 16 if plane < 0xE else 0xE1000)}-{chr((plane << 16) + 0xFFFD)}" for plane in range(1, 0xF)
)
IRI_PRIVATE_USE_RANGES = "\ue000-\uf8ff\U000f0000-\U000ffffd\U00100000-\U0010fffd"

URI_UNRESERVED_CHARACTERS = r"A-Za-z0-9._~\-"
"""The `unreserved` characters of RFC 3986 2.3, for use inside a character class."""

IRI_UNRESERVED_CHARACTERS = URI_UNRESERVED_CHARACTERS + IRI_UCSCHAR_RANGES
"""The `iunreserved` characters of RFC 3987 2.2, for use inside a character class."""

SCHEME_PATTERN = r"[A-Za-z][A-Za-z0-9+.\-]*:"
"""Matches the scheme and colon that start an absolute IRI."""

_PERCENT_ESCAPE_PATTERN = "%[0-9A-Fa-f]{2}"
_URI_SUB_DELIMITERS = "!$&'()*+,;="
_HOST_NAME_PATTERN = f"(?:[{IRI_UNRESERVED_CHARACTERS}{_URI_SUB_DELIMITERS}]|{_PERCENT_ESCAPE_PATTERN})*"
IPV6_HEX_GROUPS_PATTERN = "[0-9A-Fa-f]{1,4}(?::[0-9A-Fa-f]{1,4})"
# Accepts the common forms. It rejects a trailing IPv4 address, and a :: that replaces a single group.
_IPV6_HOST_PATTERN = (
    rf"\[(?:{IPV6_HEX_GROUPS_PATTERN}{{7}}|(?!(?:[^:\]]*:){{8}})(?:{IPV6_HEX_GROUPS_PATTERN}*)?::(?:"
    rf"{IPV6_HEX_GROUPS_PATTERN}*)?)\]"
)
_IRI_AUTHORITY_PATTERN = (
    f"(?:(?:[{IRI_UNRESERVED_CHARACTERS}{_URI_SUB_DELIMITERS}:]|{_PERCENT_ESCAPE_PATTERN})*@)?(?:{_IPV6_HOST_PATTERN}|"
    f"{_HOST_NAME_PATTERN})(?::[0-9]*)?"
)
_IRI_PATH_PATTERN = f"(?:[{IRI_UNRESERVED_CHARACTERS}{_URI_SUB_DELIMITERS}:@/]|{_PERCENT_ESCAPE_PATTERN})*"
_IRI_QUERY_PATTERN = (
    f"(?:[{IRI_UNRESERVED_CHARACTERS}{IRI_PRIVATE_USE_RANGES}{_URI_SUB_DELIMITERS}:@/?]|{_PERCENT_ESCAPE_PATTERN})*"
)
_IRI_FRAGMENT_PATTERN = f"(?:[{IRI_UNRESERVED_CHARACTERS}{_URI_SUB_DELIMITERS}:@/?]|{_PERCENT_ESCAPE_PATTERN})*"

IRI_PATTERN = f"^{SCHEME_PATTERN}(?://{_IRI_AUTHORITY_PATTERN}(?:/{_IRI_PATH_PATTERN})?|(?!//){_IRI_PATH_PATTERN})(?:\\?{_IRI_QUERY_PATTERN})?(?:#{_IRI_FRAGMENT_PATTERN})?$"
"""Matches an absolute IRI (RFC 3987 2.2). Use `fullmatch` in Python, so that a trailing line feed is rejected."""

LANGUAGE_TAG_PATTERN = r"^(?:[A-Za-z]{2,3}(?:-[A-Za-z0-9]{1,8})*|[xXiI](?:-[A-Za-z0-9]{1,8})+)$"
"""Matches the syntax of BCP 47 (RFC 5646 2.1), except languages of 4 to 8 letters (`english`): none is registered."""


def skolem_iri_prefix(base_iri: str) -> str:
    """Return the prefix of the IRIs that replace blank nodes, such as `https://host/.well-known/genid/` (RFC 8615).

    Blank nodes become IRIs so that loading the same rows twice adds nothing (RDF 1.1 Concepts 3.5).
    """
    scheme, separator, after_scheme = base_iri.partition("://")
    root = f"{scheme}://{after_scheme.partition('/')[0]}/" if separator else base_iri
    return f"{root}.well-known/genid/"
