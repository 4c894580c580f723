"""`triplewire export`, and loading its output again."""

from __future__ import annotations

import gzip
from contextlib import closing

import httpx
import pytest
from pyoxigraph import RdfFormat, parse
from support.datasets import canonicalize
from support.running import RunningBroker
from support.secured import SecuredBroker
from support.stub_endpoint import StubEndpoint

from triplewire.clients import cli

DEFAULT_GRAPH = """PREFIX : <http://e/> PREFIX rdfs: <http://www.w3.org/2000/01/rdf-schema#>
    :Room rdfs:subClassOf :Place . :hall a :Room ; :p 1.5, "é\\r\\n"@fr, _:b ."""
TRIG = DEFAULT_GRAPH + " :g { _:b :p :hall . :attic a :Room } <urn:triplewire:dashboards> { :d :p 1 }"
SETTINGS = """
[sparql.prefixes]
ex = "http://e/"
[inference]
rules = ["rdfs-plus"]
graphs = ["*"]
"""


def run(*arguments):
    return cli.run(list(map(str, arguments)))


def read_trig(text):
    return canonicalize(parse(text, RdfFormat.TRIG))


@pytest.fixture(scope="module")
def folder(tmp_path_factory):
    folder = tmp_path_factory.mktemp("export")
    (folder / "broker.toml").write_text(SETTINGS)
    (folder / "all.trig").write_text(TRIG, encoding="utf-8")
    return folder


@pytest.fixture(scope="module")
def inferring(folder):
    """A broker with inferred triples in two graphs."""
    broker = RunningBroker.start(f"--config={folder}/broker.toml", f"--data={folder}/data", memory=False)
    try:
        assert run("load", "--url", broker.http, folder / "all.trig") == 0
        assert "urn:triplewire:inferred:http://e/g" in httpx.get(f"{broker.http}/rdf-graph-store").text
        yield broker
    finally:
        broker.stop()


@pytest.fixture(params=["broker", "directory"])
def source(request, inferring, folder):
    return f"--url={inferring.http}" if request.param == "broker" else f"--data={folder}/data"


@pytest.mark.quick_cases(3)
@pytest.mark.parametrize("name", ["a.nq.gz", "a.trig.bz2", "a.jsonld.xz", "a.nq.zip"])
def test_export_loads_as_the_asserted_dataset(source, tmp_path, capsys, name):
    assert run("export", source, tmp_path / name) == 0
    assert run("load", "--data", tmp_path / "copy", tmp_path / name) == 0
    assert run("export", "--data", tmp_path / "copy") == 0
    assert canonicalize(parse(capsys.readouterr().out, RdfFormat.N_QUADS)) == read_trig(TRIG)


def test_export_to_a_symbolic_link_replaces_its_target(inferring, tmp_path):
    target = tmp_path / "dump.trig"
    target.touch()
    link = tmp_path / "latest.trig"
    link.symlink_to(target)
    assert run("export", "--url", inferring.http, link) == 0
    assert link.is_symlink()
    assert read_trig(target.read_bytes()) == read_trig(TRIG)


def test_one_graph_has_only_its_asserted_triples_and_turtle_has_the_prefixes(source, capsys):
    assert run("export", source, "--graph=default", "--format=turtle") == 0
    turtle = capsys.readouterr().out
    assert read_trig(turtle) == read_trig(DEFAULT_GRAPH)
    assert "ex:hall" in turtle
    assert run("export", source, "--graph=ex:g", "--format=trig") == 0
    assert read_trig(capsys.readouterr().out) == read_trig("PREFIX : <http://e/> :g { [] :p :hall . :attic a :Room }")


def test_derived_graph_can_be_asked_for(source, capsys):
    assert run("export", source, "--graph=urn:triplewire:inferred", "--format=ntriples") == 0
    assert read_trig(capsys.readouterr().out) == read_trig("<http://e/hall> a <http://e/Place> .")


@pytest.mark.parametrize("option", ["--format=turtle", "--graph=http://e/missing"])
def test_failed_export_leaves_the_old_file(source, tmp_path, option):
    (tmp_path / "a.nq").write_text("old")
    assert run("export", source, option, tmp_path / "a.nq") == 1
    assert [path.read_text() for path in tmp_path.iterdir()] == ["old"]


def test_stopped_directory_takes_prefixes_from_the_settings(folder, tmp_path):
    assert run("load", "--data", tmp_path / "data", folder / "all.trig") == 0
    options = ["--data", tmp_path / "data", "--config", folder / "broker.toml", "--graph=ex:g"]
    assert run("export", *options, tmp_path / "g.ttl.gz") == 0
    assert b"ex:attic" in gzip.decompress((tmp_path / "g.ttl.gz").read_bytes())
    assert run("export", "--data", tmp_path) == 2


def test_triple_that_the_format_cannot_express_fails_before_any_output(tmp_path, capsys):
    (tmp_path / "a.ttl").write_text("<a:s> <a:p> 1; <http://e/1> <<( <a:s> <a:p> 1 )>> .")
    assert run("load", "--data", tmp_path / "data", tmp_path / "a.ttl") == 0
    for name in ("rdfxml", "jsonld"):
        assert run("export", "--data", tmp_path / "data", "--format", name) == 1
        output, errors = capsys.readouterr()
        assert not output
        assert "<http://e/1>" in errors


def test_response_that_is_cut_off_after_a_whole_line_fails(capsys):
    with closing(StubEndpoint()) as stub:
        stub.answer = (200, "application/n-quads", "<a:s> <a:p> <a:o> .\n")
        stub.missing = 1
        assert run("export", "--url", stub.url) == cli.EXIT_UNREACHABLE
    assert stub.asked
    assert not capsys.readouterr().out


@pytest.mark.parametrize("rest", ["<a:s> <a:p> <a:", "<html>\n"])
def test_complete_response_that_is_no_whole_dump_fails(capsys, rest):
    with closing(StubEndpoint()) as stub:
        stub.answer = (200, "application/n-quads", f"<a:s> <a:p> <a:o> .\n{rest}")
        assert run("export", "--url", stub.url) == 1
    assert not capsys.readouterr().out


def test_graph_is_selected_from_the_whole_dump_of_a_broker_that_ignores_the_selection(capsys):
    with closing(StubEndpoint()) as stub:
        stub.answer = (200, "application/n-quads", "<a:s> <a:p> <a:g> .\n<a:s> <a:p> <a:o> <a:g> .\n")
        assert run("export", "--url", stub.url, "--graph=default") == 0
    assert capsys.readouterr().out == "<a:s> <a:p> <a:g> .\n"


@pytest.mark.slow
def test_union_default_graph_and_limits_on_queries_do_not_change_the_export(tmp_path, capsys):
    default_graph = "<a:s> <a:p> 1, 2 ."
    trig = default_graph + "<a:g> { <a:s> <a:p> 2, 3 }"
    (tmp_path / "a.trig").write_text(trig)
    broker = RunningBroker.start("--set=sparql.union_default_graph=true", "--set=limits.result_bytes=20")
    try:
        assert run("load", "--url", broker.http, tmp_path / "a.trig") == 0
        for options, expected in (([], trig), (["--graph=default"], default_graph)):
            assert run("export", "--url", broker.http, "--format=trig", *options) == 0
            assert read_trig(capsys.readouterr().out) == read_trig(expected)
    finally:
        broker.stop()


@pytest.mark.slow
def test_limits_cut_off_the_export_of_a_client_that_is_no_administrator(tmp_path):
    (tmp_path / "a.nt").write_text("".join(f"<a:s> <a:p> <a:{number}> .\n" for number in range(50_000)))
    with SecuredBroker(tmp_path, "limits.result_bytes=500000") as broker:
        assert run("load", "--data", broker.security_directory, tmp_path / "a.nt") == 0
        options = ["--url", broker.running.https, "--insecure", tmp_path / "b.nt"]
        assert run("export", *options, "--token", broker.token("reader")) != 0
        assert not (tmp_path / "b.nt").exists()
        assert run("export", *options, "--token", broker.token("admin")) == 0
    assert len((tmp_path / "b.nt").read_text().splitlines()) == 50_000


@pytest.mark.slow
def test_export_has_only_the_graphs_that_the_client_may_read(tmp_path, capsys):
    readable = "<a:s> <a:p> <a:o> <http://localhost/g> .\n"
    (tmp_path / "a.nq").write_text(f"{readable}<a:s> <a:p> <a:o> <http://localhost/hidden> .\n<a:s> <a:p> <a:o> .")
    with SecuredBroker(tmp_path, "sparql.union_default_graph=true") as broker:
        assert run("load", "--data", broker.security_directory, tmp_path / "a.nq") == 0
        login = ["--url", broker.running.https, "--insecure", "--token", broker.token("some")]
        for graph in ([], ["--graph=http://localhost/g"]):
            assert run("export", *login, *graph) == 0
            assert capsys.readouterr().out == readable
        for graph in ("http://localhost/hidden", "default"):
            assert run("export", *login, "--graph", graph) == 1
        assert run("export", "--data", broker.security_directory) == 0
        assert len(capsys.readouterr().out.splitlines()) == 3
