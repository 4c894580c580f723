"""Percent-encoding of an ID that becomes part of an IRI. Inputs and imports both use it, so their IRIs match."""

from __future__ import annotations

from urllib.parse import quote


def encode_iri_component(text: str) -> str:
    """Percent-encode spaces and reserved characters, but not letters such as `ü` (R2RML, section 7.3)."""
    if text.isascii():
        return text if text.isalnum() else quote(text, safe="")
    return "".join(character if _is_ucschar(ord(character)) else quote(character, safe="") for character in text)


def _is_ucschar(code: int) -> bool:
    """Return whether a code point is a `ucschar` (RFC 3987, section 2.2)."""
    if code < 0x10000:
        return 0xA0 <= code <= 0xD7FF or 0xF900 <= code <= 0xFDCF or 0xFDF0 <= code <= 0xFFEF
    return code & 0xFFFF <= 0xFFFD and code >> 16 <= 0xE and not 0xE0000 <= code < 0xE1000
