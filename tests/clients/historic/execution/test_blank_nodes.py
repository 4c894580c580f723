"""Tests of the IRI prefix that replaces blank nodes."""

from __future__ import annotations

import pytest

from triplewire.clients.historic.lexical import skolem_iri_prefix


@pytest.mark.parametrize(
    ("base", "expected"),
    [
        ("https://example.org/a/b#", "https://example.org/.well-known/genid/"),
        ("https://example.org", "https://example.org/.well-known/genid/"),
        ("http://localhost:8000/", "http://localhost:8000/.well-known/genid/"),
        ("urn:station:", "urn:station:.well-known/genid/"),
    ],
)
def test_skolem_prefix_is_at_the_root_of_the_base_host(base, expected):
    """RFC 8615 puts well-known paths directly below the host."""
    assert skolem_iri_prefix(base) == expected
