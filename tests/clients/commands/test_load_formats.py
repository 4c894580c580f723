"""Commands that read files in various formats and encodings."""

from __future__ import annotations

import gzip

import pytest

from triplewire.clients import cli

TURTLE = "@prefix a: <a:> .\na:s a:p 1 ."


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
    assert "line 2" in capsys.readouterr().err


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
        ("a.json.gz", gzip.compress(b'[{"t": 1}]', mtime=0)),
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
