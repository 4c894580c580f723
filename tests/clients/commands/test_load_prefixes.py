"""The prefixes that `triplewire load` offers for the broker's settings."""

from __future__ import annotations

import tomllib

import pytest
from support.running import RunningBroker

from triplewire.clients import cli

TURTLE = """@prefix xsd: <http://www.w3.org/2001/XMLSchema#> . @prefix known: <http://e/other/> .
@prefix : <http://e/> . @prefix a.b: <http://e/ä#> . :s a.b:p 1 . PREFIX late: <http://e/late/>"""
TURTLE_PREFIXES = {"": "http://e/", "a.b": "http://e/ä#", "late": "http://e/late/"}


def read_printed_prefixes(capsys):
    output = capsys.readouterr()
    assert not output.out
    _, heading, lines = output.err.partition("[sparql.prefixes]\n")
    return tomllib.loads(lines) if heading else {}


@pytest.fixture
def broker(tmp_path):
    (tmp_path / "broker.toml").write_text('[sparql.prefixes]\nknown = "http://e/known/"\n')
    running = RunningBroker.start(f"--config={tmp_path}/broker.toml", f"--data={tmp_path}/data", memory=False)
    yield running
    running.kill()


def test_broker_accepts_the_printed_lines_and_then_lacks_none(broker, tmp_path, capsys):
    (tmp_path / "a.ttl").write_text(TURTLE, encoding="utf-8")
    settings = tmp_path / "broker.toml"
    assert cli.run(["load", "--url", broker.http, str(tmp_path / "a.ttl")]) == 0
    lines = capsys.readouterr().err.partition("[sparql.prefixes]\n")[2]
    assert tomllib.loads(lines) == TURTLE_PREFIXES

    settings.write_text(settings.read_text() + lines, encoding="utf-8")
    assert cli.run(["reload", "--data", f"{tmp_path}/data"]) == 0
    capsys.readouterr()
    assert cli.run(["load", "--url", broker.http, str(tmp_path / "a.ttl")]) == 0
    assert read_printed_prefixes(capsys) == {}
    assert cli.run(["query", "--url", broker.http, "ASK { :s a.b:p 1 }"]) == 0
    assert capsys.readouterr().out == "true\n"


@pytest.mark.parametrize(
    ("name", "text"),
    [
        ("a.ttl", "@prefix e: <http://e/> . @prefix bad: <http://e/[> . e:s e:p 1, bad:o ."),
        (
            "a.rdf",
            '<rdf:RDF xmlns:rdf="http://www.w3.org/1999/02/22-rdf-syntax-ns#" xmlns:e="http://e/" xmlns:_x="http://x/">'
            "<e:C/></rdf:RDF>",
        ),
        ("a.jsonld", '{"@context": {"e": "http://e/", "name": "http://e/name"}, "name": "a", "@id": "e:s"}'),
    ],
    ids=["turtle", "xml", "json-ld"],
)
def test_valid_prefixes_of_each_syntax_are_printed(tmp_path, capsys, name, text):
    (tmp_path / name).write_text(text)
    assert cli.run(["load", "--data", str(tmp_path / "data"), "--skip-invalid", str(tmp_path / name)]) == 0
    assert read_printed_prefixes(capsys) == {"e": "http://e/"}


def test_number_of_printed_prefixes_is_bounded(tmp_path, capsys):
    declarations = "".join(f"@prefix p{number}: <http://e/{number}/> .\n" for number in range(1000))
    (tmp_path / "a.ttl").write_text(declarations + "<a:s> <a:p> 1 .\n" * 50_000)
    assert cli.run(["load", "--data", str(tmp_path / "data"), str(tmp_path / "a.ttl")]) == 0
    assert 0 < len(read_printed_prefixes(capsys)) < 100
