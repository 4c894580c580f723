"""`triplewire serve FILE...`, which serves RDF files from memory."""

from __future__ import annotations

import gzip

import httpx
import pytest
from pyoxigraph import NamedNode
from support.running import RunningBroker

from triplewire.broker.model.derived_graphs import INFERRED_GRAPH
from triplewire.broker.server import app
from triplewire.clients import cli

EX = "http://example.org/"
ROOMS = f"""@prefix ex: <{EX}> . @prefix rdfs: <http://www.w3.org/2000/01/rdf-schema#> .
ex:Kitchen rdfs:subClassOf ex:Room . ex:k1 a ex:Kitchen ."""
SHAPES = f"""@prefix ex: <{EX}> . @prefix sh: <http://www.w3.org/ns/shacl#> .
ex:Shape a sh:NodeShape ; sh:targetClass ex:Room ; sh:property [ sh:path ex:area ; sh:minCount 1 ] ."""


@pytest.fixture
def started(monkeypatch, tmp_path):
    """The settings and the store with which a broker would have been run. The working directory is empty."""
    starts = []
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(app, "run", lambda config, *_, take_store, **__: starts.append((config, take_store())))
    return starts


@pytest.mark.slow
def test_files_are_served_with_prefixes_inference_and_validation(tmp_path):
    rooms, shapes = tmp_path / "rooms.ttl", tmp_path / "shapes.ttl"
    rooms.write_text(ROOMS)
    shapes.write_text(SHAPES)
    broker = RunningBroker.start(str(rooms), "--set=inference.rules=rdfs-plus", f"--set=validation.shapes={shapes}")

    def select(sparql):
        response = httpx.get(f"{broker.http}/query", params={"query": sparql}).raise_for_status()
        return [row["x"]["value"] for row in response.json()["results"]["bindings"]]

    try:
        assert select("SELECT ?x { ?x a ex:Room }") == [f"{EX}k1"]
        assert select("SELECT ?x { GRAPH ?g { ?r <http://www.w3.org/ns/shacl#focusNode> ?x } }") == [f"{EX}k1"]
        assert cli.run(["reload", "--url", broker.http]) == 0
        assert httpx.get(f"{broker.http}/health").json()["status"] == "ok"  # no prefix awaits a restart
        httpx.post(f"{broker.http}/update", data={"update": "DELETE DATA { ex:k1 a ex:Kitchen }"}).raise_for_status()
        assert select("SELECT ?x { ?x a ex:Room }") == []
    finally:
        broker.stop()
    assert rooms.read_text() == ROOMS


def test_entity_in_a_comment_of_rdf_xml_has_no_effect(started, tmp_path):
    doctype = '<!DOCTYPE e:A [<!ENTITY a "right"><!-- <!ENTITY a "wrong"> -->]>'
    (tmp_path / "a.owl").write_text(f'{doctype}<e:A xmlns:e="e:" e:p="&a;"/>')
    assert cli.run(["serve", "a.owl"]) == 0
    ((_, store),) = started
    assert store.query('ASK { ?s <e:p> "right" }')


def test_files_keep_their_graphs_and_their_own_blank_nodes(started, tmp_path):
    (tmp_path / "a.ttl").write_text("_:b <urn:p> 1 .")
    (tmp_path / "b.nt.gz").write_bytes(gzip.compress(b'_:b <urn:p> "2" .'))
    for name in "c.trig", "d.trig":
        (tmp_path / name).write_text('<urn:g> { _:b <urn:p> "triplewire" }')

    assert cli.run(["serve", "a.ttl", "b.nt.gz", "c.trig", "d.trig"]) == 0

    ((_, store),) = started
    assert len({quad.subject for quad in store}) == 4
    assert list(store.named_graphs()) == [NamedNode("urn:g")]


def test_inferred_triples_of_a_dump_do_not_become_asserted(started, tmp_path):
    (tmp_path / "dump.trig").write_text(f"_:k a <urn:Kitchen>, <urn:Room> . {INFERRED_GRAPH} {{ _:k a <urn:Room> }}")

    assert cli.run(["serve", "dump.trig"]) == 0

    ((_, store),) = started
    assert [quad.object for quad in store] == [NamedNode("urn:Kitchen")]


def test_prefixes_of_the_settings_and_of_earlier_files_win(started, tmp_path, capsys):
    (tmp_path / "a.ttl").write_text("@prefix ex: <urn:a:> . @prefix own: <urn:a:> . ex:s ex:p 1 .")
    (tmp_path / "b.ttl").write_text("@prefix ex: <urn:b:> . @prefix : <urn:b:> . ex:s ex:p 1 .")

    assert cli.run(["serve", "a.ttl", "b.ttl", "--set", "sparql.prefixes.own=urn:own:"]) == 0

    ((config, _),) = started
    assert [config.sparql.prefixes[name] for name in ("ex", "own", "")] == ["urn:a:", "urn:own:", "urn:b:"]
    first_warning, second_warning = filter(None, capsys.readouterr().err.splitlines())
    assert "<urn:own:>" in first_warning
    assert "b.ttl" in second_warning


def test_location_as_the_base_gets_a_warning(started, tmp_path, capsys):
    (tmp_path / "a.ttl").write_text("<1> <urn:p> 1 .")

    assert cli.run(["serve", "a.ttl"]) == 0

    assert started
    assert (tmp_path / "a.ttl").as_uri() in capsys.readouterr().err


def test_invalid_file_stops_the_start_with_its_name_and_line(started, tmp_path, capsys):
    (tmp_path / "good.ttl").write_text(ROOMS)
    (tmp_path / "bad.ttl").write_text("<urn:s> <urn:p> 1 .\n<urn:s> <urn:p> 2 .\n<urn:s> 3 .")

    assert cli.run(["serve", "good.ttl", "bad.ttl"]) != 0

    assert not started
    assert "bad.ttl: line 3" in capsys.readouterr().err


def test_error_for_an_unknown_format_suggests_the_load_command(started, tmp_path, capsys):
    (tmp_path / "rooms.bin").write_text("no triples")

    assert cli.run(["serve", "rooms.bin"]) == 2

    assert not started
    assert "triplewire load" in capsys.readouterr().err


@pytest.mark.parametrize(
    "options",
    [
        ["--data", "data"],
        ["--set", "store.data=data"],
        ["--follow", "http://127.0.0.1:1"],
        ["--set", "store.query_endpoint=http://127.0.0.1:1/q", "--set", "store.update_endpoint=http://127.0.0.1:1/u"],
        ["--set", "journal.kafka=127.0.0.1:1"],
    ],
)
def test_files_are_refused_unless_the_dataset_is_in_memory(started, tmp_path, capsys, options):
    (tmp_path / "rooms.ttl").write_text(ROOMS)

    assert cli.run(["serve", "rooms.ttl", *options]) == 2

    assert not started
    assert not (tmp_path / "data").exists()
    assert "triplewire load" in capsys.readouterr().err
