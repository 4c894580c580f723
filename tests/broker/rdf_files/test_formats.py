"""Detecting the format, encoding and compression of RDF files."""

from __future__ import annotations

import gzip

import pytest
from pyoxigraph import RdfFormat

from triplewire.broker.rdf_files import RdfFile, detect_format

XML = (
    '<?xml version="1.0" encoding="ISO-8859-1"?>\n'
    '<r:RDF xmlns:r="http://www.w3.org/1999/02/22-rdf-syntax-ns#">'
    '<r:Description r:about="a:s"><p xmlns="a:">K\u00fcche</p></r:Description></r:RDF>'
)
TURTLE = "# rooms\n@prefix a: <a:> .\na:s a:p 'K\u00fcche' ."


@pytest.mark.parametrize(
    ("name", "text", "format_"),
    [
        ("a.nt", "", RdfFormat.N_TRIPLES),
        ("A.TTL.GZ", "", RdfFormat.TURTLE),
        ("a.turtle", "", RdfFormat.TURTLE),
        ("a.owl", XML, RdfFormat.RDF_XML),
        ("a.owl", TURTLE, RdfFormat.TRIG),
        ("a.rdfs", TURTLE, RdfFormat.TRIG),
        ("a.rdf", TURTLE, RdfFormat.TRIG),
        ("a.rdf", XML, RdfFormat.RDF_XML),
        ("a.xml", f"\ufeff{XML}", RdfFormat.RDF_XML),
        ("a", '{"@id": "a:s"}', RdfFormat.JSON_LD),
        ("a.txt", "PREFIX a: <a:> a:s a:p 1 .", RdfFormat.TRIG),
        ("a.txt", "<a:s> <a:p> <a:o> .", RdfFormat.TRIG),
        ("a.txt", '<a:s> <a:p> "a \\" b"@en <a:g> .', RdfFormat.N_QUADS),
        (
            "a",
            '# all\n<a:s> <a:p> "a b"@en .\n' * 5000 + "_:s <a:p> <<( _:s <a:p> <a:o> )>> <a:g> .",
            RdfFormat.N_QUADS,
        ),
        ("a", "<a:s> <a:p> <a:o> .\n<a:g> { <a:s> <a:p> <a:o> . }", RdfFormat.TRIG),
        ("a", "<a:s> <a:p> <a:o> .\n<a:s> <a:p> <a:o>, <a:b> .", RdfFormat.TRIG),
        ("a.nq.bz2", "", RdfFormat.N_QUADS),
        ("a.txt", "[] <a:p> 1 .", RdfFormat.TRIG),
        ("a.txt", "# rooms\r@prefix a: <a:> .", RdfFormat.TRIG),
        ("a", "[ ]\n", RdfFormat.JSON_LD),
        ("a.owl", '<!-- rooms -->\n<r:RDF xmlns:r="a:"/>', RdfFormat.RDF_XML),
        ("a.owl", '<a:Room xmlns:a="a:"/>', RdfFormat.RDF_XML),
        ("a.doc", "Dear Ann, the kitchen is warm.", None),
        ("a.doc", "", None),
    ],
    ids=lambda value: str(value)[:40],
)
def test_format_is_detected_from_name_or_content(tmp_path, name, text, format_):
    (tmp_path / name).write_text(text, encoding="utf-8")
    assert detect_format(RdfFile.from_path(tmp_path / name)) == format_


@pytest.mark.parametrize(
    "data",
    [
        TURTLE.encode("utf-8-sig"),
        TURTLE.encode("utf-16"),
        b"\xfe\xff" + TURTLE.encode("utf-16-be"),
        gzip.compress(TURTLE.encode("utf-8-sig")),
        XML.encode("iso-8859-1"),
        XML.replace("ISO-8859-1", "UTF-16").encode("utf-16"),
        XML.replace("ISO-8859-1", "UTF-16").encode(),
    ],
    ids=[
        "UTF-8 with a mark",
        "UTF-16",
        "UTF-16 BE",
        "gzip without its ending",
        "RDF/XML in Latin-1",
        "RDF/XML in UTF-16",
        "RDF/XML that only claims UTF-16",
    ],
)
def test_encoding_and_compression_are_detected_from_bytes(tmp_path, data):
    path = tmp_path / "a.owl"
    path.write_bytes(data)
    file = RdfFile.from_path(path)
    (quad,) = file.read_quads(detect_format(file))
    assert quad.object.value == "K\u00fcche"
