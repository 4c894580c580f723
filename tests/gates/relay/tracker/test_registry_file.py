"""Tests of the tracker's local copy of the registry."""

from __future__ import annotations

import pytest
from pyoxigraph import BlankNode, Literal, NamedNode

from triplewire.gates.relay.tracker.registry import REGISTRY_FILE_NAME, RegistryFile
from triplewire.gates.relay.tracker.registry_entries import (
    DCT_IDENTIFIER,
    RDF_FIRST,
    RDF_NIL,
    RDF_REST,
    TW_TRACKER_PREDICATE,
)

NODE = NamedNode("urn:s")
TRIPLES = [
    (NODE, DCT_IDENTIFIER, Literal('a "name"\nof lines', language="en")),
    (NODE, TW_TRACKER_PREDICATE, BlankNode("a")),
    (BlankNode("a"), RDF_FIRST, NamedNode("http://one.example")),
    (BlankNode("a"), RDF_REST, RDF_NIL),
]


def test_triples_round_trip_through_a_private_file(tmp_path):
    file = RegistryFile(tmp_path / "new")
    assert file.load() is None
    file.save(TRIPLES)
    assert file.load() == TRIPLES
    assert (tmp_path / "new" / REGISTRY_FILE_NAME).stat().st_mode & 0o777 == 0o600
    file.save([])
    assert file.load() == []
    assert [path.name for path in (tmp_path / "new").iterdir()] == [REGISTRY_FILE_NAME]


@pytest.mark.parametrize("content", [b"<urn:s> <urn:p>", b"\xff\xfe", b"<a> <b> <c> ."])
def test_unparsable_file_is_logged_and_ignored(tmp_path, caplog, content):
    (tmp_path / REGISTRY_FILE_NAME).write_bytes(content)
    assert RegistryFile(tmp_path).load() is None
    assert "cannot read" in caplog.text


def test_write_failure_is_logged(tmp_path, caplog):
    (tmp_path / "file").write_text("")
    RegistryFile(tmp_path / "file").save(TRIPLES)
    assert "cannot write" in caplog.text
