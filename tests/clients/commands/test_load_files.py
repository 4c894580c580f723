"""`triplewire load` with standard input, invalid statements and linked contexts."""

from __future__ import annotations

import bz2
import io
import json
import re
import zipfile

import pytest

from triplewire.clients import cli

LINES = b'_:a <a:p> "1" .\n<http://e/#a]> <a:p> "2" .\n<a:s> <a:p> "3 .\n_:a <a:q> "4" .\n'
CONTEXT = '{"@context": {"@vocab": "a:"}}'


def load(fake, *arguments):
    return cli.run(["load", "--url", fake.http, *map(str, arguments)])


def test_standard_input_may_be_compressed_and_have_graphs(fake, monkeypatch):
    data = bz2.compress(b"<a:s> <a:p> _:b .\n_:b <a:p> <a:o> <a:g> .\n")
    monkeypatch.setattr("sys.stdin", io.TextIOWrapper(io.BytesIO(data)))
    assert load(fake, "-") == 0
    assert fake.store.query("ASK { <a:s> <a:p> ?b GRAPH <a:g> { ?b <a:p> <a:o> } }")


def test_error_names_the_option_which_lists_and_counts_the_invalid_lines(fake, tmp_path, capsys):
    (tmp_path / "a.nt").write_bytes(LINES)
    for target in (["--url", fake.http], ["--data", str(tmp_path / "data")]):
        assert cli.run(["load", *target, str(tmp_path / "a.nt")]) == 1
        assert "--skip-invalid" in capsys.readouterr().err
        assert cli.run(["load", *target, str(tmp_path / "a.nt"), "--skip-invalid", "--batch-bytes=1"]) == 0
        errors = capsys.readouterr().err
        assert re.findall(r"a\.nt:(\d+):", errors) == ["2", "3"]
        assert errors.splitlines()[-1].startswith("2 ")
    assert len(fake.store) == 2
    assert fake.store.query("ASK { ?a <a:p> '1'; <a:q> '4' }")


@pytest.mark.parametrize(("name", "data"), [("a.ttl", LINES), ("a.nt", b"PREFIX a: <a:>\na:s a:p 1 .")])
def test_file_that_skipping_cannot_repair_fails_before_anything_is_loaded(fake, tmp_path, capsys, name, data):
    (tmp_path / "good.nt").write_bytes(b"<a:s> <a:p> <a:o> .")
    (tmp_path / name).write_bytes(data)
    assert load(fake, tmp_path / "good.nt", tmp_path / name, "--skip-invalid") == 1
    assert "--format" in capsys.readouterr().err
    assert len(fake.store) == 0


def test_cut_off_file_leaves_nothing_in_a_directory(tmp_path, capsys):
    lines = b"".join(b"<a:s> <a:p> <a:%d> .\n" % number for number in range(20_000))
    (tmp_path / "a.nt.bz2").write_bytes(bz2.compress(lines, 1)[:-20])
    (tmp_path / "empty.nt").touch()
    data = str(tmp_path / "data")
    assert cli.run(["load", "--data", data, str(tmp_path / "empty.nt"), str(tmp_path / "a.nt.bz2")]) == 1
    assert "a.nt.bz2" in capsys.readouterr().err
    assert cli.run(["export", "--data", data]) == 0
    assert not capsys.readouterr().out


def test_contexts_come_from_neighboring_files_archives_and_the_option(fake, tmp_path, capsys):
    url = f"{fake.http}/context?v=1"
    (tmp_path / "context.jsonld").write_text(CONTEXT)
    for name, link in (("near", "context.jsonld"), ("far", url)):
        (tmp_path / f"{name}.jsonld").write_text(json.dumps({"@context": link, "@id": "a:s", "p": name}))
    with zipfile.ZipFile(tmp_path / "a.zip", "w") as archive:
        archive.writestr("d/a.jsonld", json.dumps({"@context": "../c.json", "@id": "a:s", "p": "zipped"}))
        archive.writestr("c.json", CONTEXT)
    files = [tmp_path / name for name in ("near.jsonld", "far.jsonld", "a.zip")]
    assert load(fake, *files) == 1
    assert f"--context '{url}=FILE'" in capsys.readouterr().err
    assert len(fake.store) == 0
    assert load(fake, *files, "--context", f"{url}={tmp_path / 'context.jsonld'}") == 0
    assert fake.store.query("ASK { <a:s> <a:p> 'near', 'far', 'zipped' }")


@pytest.mark.parametrize(
    ("text", "is_skippable"),
    [
        ("<a:s> <a:p> <http://e/#a]> .", True),
        ("<a:s> <a:p> 'a'@toolongalanguage .", True),
        ("<a:s> <a:p> .", False),
        ("<a:s> <a:p> ex:o .", False),
        ("<a:s> <a:p <a:o> .", False),
        ("<a:s> <a:p> 'a .\n<a:s> <a:p> 'b' .", False),
    ],
)
def test_skipping_is_suggested_only_if_it_helps(fake, tmp_path, capsys, text, is_skippable):
    (tmp_path / "a.ttl").write_text(f"<a:s> <a:p> 1 .\n{text}\n")
    assert load(fake, tmp_path / "a.ttl") == 1
    assert ("--skip-invalid" in capsys.readouterr().err) == is_skippable
    assert (load(fake, tmp_path / "a.ttl", "--skip-invalid") == 0) == is_skippable


def test_location_as_base_gets_a_warning_even_if_statements_are_skipped(fake, tmp_path, capsys):
    (tmp_path / "a.ttl").write_text("<a:s> <a:p> <http://e/#a]> . <1> <a:p> 1 .")
    assert load(fake, tmp_path / "a.ttl", "--skip-invalid") == 0
    assert "--base" in capsys.readouterr().err
    assert fake.store.query(f"ASK {{ <{(tmp_path / '1').as_uri()}> <a:p> 1 }}")


def test_base_option_applies_to_files_without_a_base_and_not_to_links_to_contexts(fake, tmp_path, capsys):
    (tmp_path / "a.ttl").write_text("<1> <a:p> 1 .")
    (tmp_path / "b.ttl").write_text("@base <http://own/> . <2> <a:p> 2 .")
    (tmp_path / "c.jsonld").write_text(json.dumps({"@context": "context.jsonld", "@id": "3", "p": 3}))
    (tmp_path / "context.jsonld").write_text(CONTEXT)
    files = [tmp_path / name for name in ("a.ttl", "b.ttl", "c.jsonld")]
    assert load(fake, *files, "--base", "no base") == 2
    capsys.readouterr()
    assert load(fake, *files, "--base", "http://e/") == 0
    assert "warning" not in capsys.readouterr().err
    assert {quad.subject.value for quad in fake.store} == {"http://e/1", "http://own/2", "http://e/3"}


RDF = "http://www.w3.org/1999/02/22-rdf-syntax-ns#"
RDF_XML = f"""<!DOCTYPE rdf:RDF [<!ENTITY site "a:"> <!ENTITY rooms "&site;rooms/">
<!-- <!ENTITY rooms "wrong:"> -->]>
<rdf:RDF xmlns:rdf="{RDF}"
  xmlns:a="&site;"><rdf:Description rdf:about="&rooms;1">
<a:p xml:lang="">hall</a:p>
<a:p rdf:datatype="{RDF}langString" xml:lang="en">hall</a:p>
</rdf:Description></rdf:RDF>"""


def test_rdf_xml_is_read_as_xml_says_and_its_errors_have_the_line_of_the_file(fake, tmp_path, capsys):
    (tmp_path / "a.owl").write_text(RDF_XML)
    for target in (["--url", fake.http], ["--data", str(tmp_path / "data")]):
        assert cli.run(["load", *target, str(tmp_path / "a.owl")]) == 1
        assert re.search(r"a\.owl: line 6\b.*--skip-invalid", capsys.readouterr().err)
        assert cli.run(["load", *target, str(tmp_path / "a.owl"), "--skip-invalid"]) == 0
        assert re.findall(r"a\.owl:(\d+):", capsys.readouterr().err) == ["6"]
    assert [str(quad) for quad in fake.store] == ['<a:rooms/1> <a:p> "hall"']
