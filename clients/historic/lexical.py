"""How terms are spelled: the usual namespaces, and regular expressions for IRIs and language tags.

Python and Java (Spark's `rlike`) read them alike; characters beyond ASCII stand as themselves, as the two escape them differently.
"""

from __future__ import annotations

RDF = "http://www.w3.org/1999/02/22-rdf-syntax-ns#"
SOSA = "http://www.w3.org/ns/sosa/"
XSD = "http://www.w3.org/2001/XMLSchema#"

UCSCHAR = "\u00a0-\ud7ff\uf900-\ufdcf\ufdf0-\uffef" + "".join(
    f"{chr(plane << 16 if plane < 0xE else 0xE1000)}-{chr((plane << 16) + 0xFFFD)}" for plane in range(1, 0xF)
)
PRIVATE = "\ue000-\uf8ff\U000f0000-\U000ffffd\U00100000-\U0010fffd"

UNRESERVED = r"A-Za-z0-9._~\-"
"""RFC 3986 2.3, the inside of a character class."""

IUNRESERVED = UNRESERVED + UCSCHAR
"""RFC 3987 2.2, likewise."""

SCHEME = r"[A-Za-z][A-Za-z0-9+.\-]*:"
"""What an absolute IRI begins with."""

_ESCAPED = "%[0-9A-Fa-f]{2}"
_SUB_DELIMITERS = "!$&'()*+,;="
_NAME = f"(?:[{IUNRESERVED}{_SUB_DELIMITERS}]|{_ESCAPED})*"
GROUPS = "[0-9A-Fa-f]{1,4}(?::[0-9A-Fa-f]{1,4})"
# The common spellings; those with an IPv4 address at their end, or with :: for a single group, are refused.
_IP_6 = rf"\[(?:{GROUPS}{{7}}|(?!(?:[^:\]]*:){{8}})(?:{GROUPS}*)?::(?:{GROUPS}*)?)\]"
_AUTHORITY = f"(?:(?:[{IUNRESERVED}{_SUB_DELIMITERS}:]|{_ESCAPED})*@)?(?:{_IP_6}|{_NAME})(?::[0-9]*)?"
_PATH = f"(?:[{IUNRESERVED}{_SUB_DELIMITERS}:@/]|{_ESCAPED})*"
_QUERY = f"(?:[{IUNRESERVED}{PRIVATE}{_SUB_DELIMITERS}:@/?]|{_ESCAPED})*"
_FRAGMENT = f"(?:[{IUNRESERVED}{_SUB_DELIMITERS}:@/?]|{_ESCAPED})*"

IRI = f"^{SCHEME}(?://{_AUTHORITY}(?:/{_PATH})?|(?!//){_PATH})(?:\\?{_QUERY})?(?:#{_FRAGMENT})?$"
"""An absolute IRI (RFC 3987 2.2), without line breaks behind it: use Python's `fullmatch`."""

LANGUAGE_TAG = r"^(?:[A-Za-z]{2,3}(?:-[A-Za-z0-9]{1,8})*|[xXiI](?:-[A-Za-z0-9]{1,8})+)$"
"""BCP 47 (RFC 5646 2.1) in shape; languages of 4 to 8 letters are none that was ever registered (`english`)."""


def genid(base_iri: str) -> str:
    """What stands before a blank node's percent-encoded label: `https://host/.well-known/genid/`, at the root (RFC 8615).

    Blank nodes become IRIs, so that rows that are loaded twice meet themselves (RDF 1.1 Concepts 3.5).
    """
    scheme, separator, rest = base_iri.partition("://")
    root = f"{scheme}://{rest.partition('/')[0]}/" if separator else base_iri
    return f"{root}.well-known/genid/"
