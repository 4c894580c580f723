"""Shapes files in the formats, encodings and compression that `triplewire load` reads."""

from __future__ import annotations

import gzip

import pytest
from pyoxigraph import Literal, NamedNode

from triplewire.broker.errors import InvalidSetting
from triplewire.broker.validation.shapes_graph import ShapesGraph

PADDING = " " * 200_000  # more than one block
TURTLE = f'[] <a:p> 1 . {PADDING} <a:s> <a:p> "K\u00fcche" .'
XML = f"""<?xml version="1.0" encoding="{{}}"?><r:RDF xmlns:r="http://www.w3.org/1999/02/22-rdf-syntax-ns#">{PADDING}
    <r:Description r:about="a:s"><p xmlns="a:">K\u00fcche</p></r:Description></r:RDF>"""
FILES = {
    "xml.owl": XML.format("UTF-8").encode(),
    "latin.rdf": XML.format("ISO-8859-1").encode("latin-1"),
    "wide.rdf": XML.format("UTF-16").encode("utf-16"),
    "turtle.rdf": TURTLE.encode(),
    "turtle.txt": TURTLE.encode("utf-16"),
    "turtle.shacl": TURTLE.encode(),
    "packed.ttl.gz": gzip.compress(TURTLE.encode()),
    "unpacked.ttl.gz": TURTLE.encode(),
}
BROKEN_FILES = {
    "short.ttl.gz": gzip.compress(TURTLE.encode())[:-20],
    "damaged.gz": gzip.compress(b"")[:10] + b"\xff" * 20,
    "short.rdf": XML.format("UTF-8").encode()[:-5],
    "odd.ttl": TURTLE.encode("utf-16")[:-1],
    "remote.jsonld": b'{"@context": "http://context.invalid/", "name": "Roof"}',
}


@pytest.mark.parametrize("name", FILES)
def test_content_decides_how_a_file_is_read(tmp_path, name):
    (tmp_path / name).write_bytes(FILES[name])
    graph = ShapesGraph([str(tmp_path / name)], 10)
    assert graph.get_values(NamedNode("a:s"), NamedNode("a:p")) == [Literal("K\u00fcche")]


@pytest.mark.parametrize("name", BROKEN_FILES)
def test_broken_file_is_named(tmp_path, name):
    (tmp_path / name).write_bytes(BROKEN_FILES[name])
    with pytest.raises(InvalidSetting, match=name):
        ShapesGraph([str(tmp_path / name)], 10)
