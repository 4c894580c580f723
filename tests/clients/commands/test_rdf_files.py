"""Detecting the format, encoding and compression of RDF files."""

from __future__ import annotations

import gzip

import pytest
from pyoxigraph import RdfFormat, parse

from triplewire.clients import cli
from triplewire.clients.commands.rdf_files import detect_format, open_rdf_file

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
        ("a.doc", "Dear Ann, the kitchen is warm.", None),
        ("a.doc", "", None),
    ],
)
def test_format_is_detected_from_name_or_content(tmp_path, name, text, format_):
    (tmp_path / name).write_text(text, encoding="utf-8")
    assert detect_format(tmp_path / name) == format_


@pytest.mark.parametrize(
    "data",
    [
        TURTLE.encode("utf-8-sig"),
        TURTLE.encode("utf-16"),
        b"\xfe\xff" + TURTLE.encode("utf-16-be"),
        gzip.compress(TURTLE.encode("utf-8-sig")),
        XML.encode("iso-8859-1"),
    ],
    ids=["UTF-8 with a mark", "UTF-16", "UTF-16 BE", "gzip without its ending", "RDF/XML in Latin-1"],
)
def test_encoding_and_compression_are_detected_from_bytes(tmp_path, data):
    path = tmp_path / "a.owl"
    path.write_bytes(data)
    with open_rdf_file(path) as source:
        (quad,) = parse(source, detect_format(path))
    assert quad.object.value == "K\u00fcche"


def test_load_with_format_option_reads_turtle_from_a_file_with_unknown_extension(fake, tmp_path, capsys):
    path = tmp_path / "export.dat"
    path.write_text("a:s a:p 'x' .", encoding="utf-8")
    path.write_text("@prefix a: <a:> . a:s a:p 'x' .", encoding="utf-8-sig")
    assert cli.run(["load", "--url", fake.http, "--format", "turtle", str(path)]) == 0
    assert fake.store.query("ASK { <a:s> <a:p> 'x' }")
    assert capsys.readouterr().err == "1 triples loaded\n"


def test_json_ld_with_remote_context_fails_to_load_and_error_mentions_the_context(fake, tmp_path, capsys):
    path = tmp_path / "a.jsonld"
    path.write_text('{"@context": "https://schema.org/", "name": "Roof"}', encoding="utf-8")
    assert cli.run(["load", "--url", fake.http, str(path)]) == 1
    assert "@context" in capsys.readouterr().err


def test_undeclared_prefix_is_reported_with_its_line(fake, tmp_path, capsys):
    (tmp_path / "a.ttl").write_text("\nex:s ex:p 1 .", encoding="utf-8")
    assert cli.run(["load", "--url", fake.http, str(tmp_path / "a.ttl")]) == 1
    assert "prefix ex: has not been declared (line 2)" in capsys.readouterr().err


def test_query_file_may_have_a_byte_order_mark(fake, tmp_path, capsys):
    """Notepad and PowerShell write one."""
    for encoding in ("utf-8-sig", "utf-16"):
        path = tmp_path / "q.rq"
        path.write_text("ASK {}", encoding=encoding)
        assert cli.run(["query", "--url", fake.http, "-f", str(path)]) == 0
    assert capsys.readouterr().out == "true\n" * 2


@pytest.mark.parametrize(
    ("name", "data"),
    [
        ("a.geojson", b'{"type": "FeatureCollection", "features": []}'),
        ("a.json", b'{"@context": {}, "@graph": [{"name": "Roof"}]}'),
        ("a.json.gz", gzip.compress(b'[{"t": 1}]')),
        ("a.jsonl", b'{"t": 1}\n{"t": 2}\n'),
        ("a.jsonld", '{"t": 1}'.encode("utf-16")),
        ("a.xlsx", b"PK"),
    ],
)
def test_data_without_rdf_is_an_error_before_any_file_is_loaded(fake, tmp_path, capsys, name, data):
    (tmp_path / name).write_bytes(data)
    (tmp_path / "rooms.ttl").write_text(TURTLE, encoding="utf-8")
    files = [str(tmp_path / "rooms.ttl"), str(tmp_path / name)]
    for destination in (["--url", fake.http], ["--data", str(tmp_path / "data")]):
        assert cli.run(["load", *destination, *files]) == 2
        assert "triplewire import" in capsys.readouterr().err
    assert len(fake.store) == 0
    assert not (tmp_path / "data").exists()


@pytest.mark.parametrize(
    ("name", "text"),
    [
        ("a.nq", ""),
        ("a.ttl", "# none\n@prefix a: <a:> ."),
        ("a.json", "[]"),
        ("a.jsonld", '{"@context": {"a": "urn:a:"}}'),
    ],
)
def test_empty_graph_is_loaded_with_a_warning(fake, tmp_path, capsys, name, text):
    (tmp_path / name).write_text(text)
    assert cli.run(["load", "--url", fake.http, str(tmp_path / name)]) == 0
    assert name in capsys.readouterr().err
