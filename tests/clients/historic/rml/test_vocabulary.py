"""Tests of the RML vocabulary tables."""

from __future__ import annotations

import pytest

from triplewire.clients.historic.rml.vocabulary import (
    ALLOWED_PROPERTIES_BY_NODE_KIND,
    IGNORED_PROPERTIES,
    UNSUPPORTED_PROPERTIES,
    rml_local_name,
)


@pytest.mark.parametrize(
    ("iri", "expected"),
    [
        ("http://w3id.org/rml/template", "template"),
        ("http://semweb.mmlab.be/ns/rml#reference", "reference"),
        ("http://www.w3.org/ns/r2rml#column", "column"),
        ("http://semweb.mmlab.be/ns/ql#CSV", "CSV"),
        ("http://www.w3.org/ns/csvw#url", "csvw:url"),
        ("http://semweb.mmlab.be/ns/fnml#functionValue", "functionValue"),
        ("http://example.com/template", None),
    ],
)
def test_iris_of_all_rml_namespaces_shorten_to_local_names_and_csvw_keeps_its_prefix(iri, expected):
    assert rml_local_name(iri) == expected


def test_unsupported_and_ignored_properties_do_not_overlap():
    assert not UNSUPPORTED_PROPERTIES.keys() & IGNORED_PROPERTIES
    assert "template" in ALLOWED_PROPERTIES_BY_NODE_KIND["subject map"]
    assert "language" not in ALLOWED_PROPERTIES_BY_NODE_KIND["subject map"]
