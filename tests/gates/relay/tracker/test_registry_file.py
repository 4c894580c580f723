"""Tests of the tracker's local copy of the registry."""

from __future__ import annotations

import pytest
from pyoxigraph import BlankNode, Literal, NamedNode

from triplewire.gates.relay.tracker.registered import FIRST, IDENTIFIER, NIL, REST, TRACKER
from triplewire.gates.relay.tracker.registry import NAME, RegistryFile

NODE = NamedNode("urn:s")
TRIPLES = [
    (NODE, IDENTIFIER, Literal('a "name"\nof lines', language="en")),
    (NODE, TRACKER, BlankNode("a")),
    (BlankNode("a"), FIRST, NamedNode("http://one.example")),
    (BlankNode("a"), REST, NIL),
]


def test_triples_round_trip_through_a_private_file(tmp_path):
    file = RegistryFile(tmp_path / "new")
    assert file.load() is None
    file.keep(TRIPLES)
    assert file.load() == TRIPLES
    assert (tmp_path / "new" / NAME).stat().st_mode & 0o777 == 0o600
    file.keep([])
    assert file.load() == []
    assert [path.name for path in (tmp_path / "new").iterdir()] == [NAME]


@pytest.mark.parametrize("content", [b"<urn:s> <urn:p>", b"\xff\xfe", b"<a> <b> <c> ."])
def test_unparsable_file_is_logged_and_ignored(tmp_path, caplog, content):
    (tmp_path / NAME).write_bytes(content)
    assert RegistryFile(tmp_path).load() is None
    assert "cannot read" in caplog.text


def test_write_failure_is_logged(tmp_path, caplog):
    (tmp_path / "file").write_text("")
    RegistryFile(tmp_path / "file").keep(TRIPLES)
    assert "cannot write" in caplog.text
