import gzip
import io
from contextlib import contextmanager

import pytest
from support.waiting import wait_until

from triplewire.broker.config import JournalConfig, StoreConfig
from triplewire.broker.dataset.offline import OfflineRdfLoader
from triplewire.broker.dataset.opening import open_dataset
from triplewire.broker.journal.inspection import iter_journal_records
from triplewire.broker.runtime import progress
from triplewire.clients import cli

FILES = {
    "a.nt": b'<a:s> <a:p> "x" .\n',
    "a.ttl": b"@prefix a: <a:> . a:s a:p 'x' .\n",
    "a.rdf": b'<r:RDF xmlns:r="http://www.w3.org/1999/02/22-rdf-syntax-ns#"><r:Description r:about="a:s">'
    b'<p xmlns="a:">x</p></r:Description></r:RDF>',
    "a.jsonld": b'{"@id": "a:s", "a:p": "x"}',
    "a.nq": b'<a:s> <a:p> "x" .\n',
    "a.trig": b"<a:s> <a:p> 'x' .\n",
}
TRIG = b"<a:s> <a:p> _:b . <g:1> { _:b <a:p> 'one' } <g:2> { _:b <a:p> 'two' }"
JOINED = "ASK { <a:s> <a:p> ?b GRAPH <g:1> { ?b <a:p> 'one' } GRAPH <g:2> { ?b <a:p> 'two' } }"


@pytest.fixture
def write(tmp_path):
    def write(name, content):
        (tmp_path / name).write_bytes(content)
        return str(tmp_path / name)

    return write


@contextmanager
def opened(data, engine="memory"):
    """Open a data directory as a broker would, and yield its store."""
    dataset = open_dataset(StoreConfig(data=str(data), engine=engine), JournalConfig())
    try:
        yield dataset.store
    finally:
        dataset.close()


def load(fake, *arguments):
    return cli.run(["load", "--url", fake.http, *arguments])


@pytest.mark.parametrize("name", FILES)
def test_format_is_detected_from_the_extension(fake, write, capsys, name):
    assert load(fake, write(name, FILES[name])) == 0

    assert fake.store.query("ASK { <a:s> <a:p> 'x' }")
    assert capsys.readouterr().err == "1 triples loaded\n"


def test_gzipped_file_is_loaded(fake, write):
    assert load(fake, write("a.ttl.gz", gzip.compress(FILES["a.ttl"]))) == 0

    assert fake.store.query("ASK { <a:s> <a:p> 'x' }")


def test_graph_option_applies_to_all_files(fake, write):
    assert load(fake, "--graph", "g:1", write("a.nt", FILES["a.nt"]), write("b.nt", b'<a:s> <a:p> "y" .')) == 0

    assert fake.store.query("ASK { GRAPH <g:1> { <a:s> <a:p> 'x', 'y' } }")
    assert [request["path"] for request in fake.requests].count("/rdf-graph-store") == 2


def test_blank_node_in_several_graphs_stays_one_node(fake, write):
    assert load(fake, "--batch-bytes", "1", write("a.trig", TRIG)) == 0

    assert fake.store.query(JOINED)


def test_large_file_is_sent_in_batches(fake, write):
    lines = b"".join(b"<a:s> <a:p> %d .\n" % n for n in range(1000))
    assert load(fake, "--batch-bytes", "10000", write("a.ttl", lines)) == 0

    assert len(fake.store) == 1000
    assert 5 < len(fake.requests) < 20


def test_relative_iris_resolve_against_the_file(fake, write, tmp_path):
    assert load(fake, write("a.ttl", b"<> <a:p> <b.ttl> .")) == 0

    assert fake.store.query(f"ASK {{ <{(tmp_path / 'a.ttl').as_uri()}> <a:p> <{(tmp_path / 'b.ttl').as_uri()}> }}")


@pytest.mark.parametrize(
    ("name", "content"),
    [
        ("a.nt", b'<a:s> <a:p> "x" .\nnonsense\n'),
        ("a.nt.gz", b"not gzip"),
        ("a.nt.gz", gzip.compress(b"x" * 99)[:-9]),
    ],
    ids=["nonsense", "not gzip", "torn gzip"],
)
def test_unreadable_file_exits_with_1_and_is_named(fake, write, capsys, name, content):
    assert load(fake, write(name, content)) == 1

    (line,) = capsys.readouterr().err.splitlines()
    assert line.startswith("triplewire: ")
    assert name in line
    assert len(fake.store) == 0


def test_unknown_format_is_a_usage_error_before_any_request(fake, write, capsys):
    assert load(fake, write("a.nt", FILES["a.nt"]), write("a.doc", b"")) == 2

    assert ".ttl" in capsys.readouterr().err
    assert fake.requests == []


def test_broker_error_exits_with_1_and_reports_how_many_triples_were_loaded(fake, write, capsys):
    fake.replies += [(200, {}, b""), (413, {}, b"too much")]

    assert load(fake, write("a.nt", FILES["a.nt"]), write("b.nt", FILES["a.nt"])) == 1
    said = capsys.readouterr().err
    assert "too much" in said
    assert "interrupt" not in said
    assert f"b.nt: {len(FILES['a.nt'].splitlines())} triples" in said


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize("engine", ["memory", "disk"])
def test_data_option_loads_files_into_a_data_directory_without_a_running_broker(write, tmp_path, engine):
    data = tmp_path / "data"
    arguments = ["load", "--data", str(data), "--engine", engine]

    assert cli.run([*arguments, write("a.trig", TRIG), write("a.nt.gz", gzip.compress(FILES["a.nt"]))]) == 0
    with opened(data, engine) as store:
        assert store.query(JOINED)
        assert store.query("ASK { <a:s> <a:p> 'x' }")
    del store  # RocksDB closes its files when the last reference is gone.

    assert cli.run([*arguments, write("b.trig", TRIG.replace(b"a:s", b"b:s"))]) == 0
    with opened(data, engine) as store:
        assert store.query(JOINED)
        assert store.query(JOINED.replace("a:s", "b:s"))


def test_second_offline_load_journals_only_new_quads(write, tmp_path, capsys):
    data = tmp_path / "data"
    both = b'<a:s> <a:p> "x" .\n<a:s> <a:p> "y" .\n'

    assert cli.run(["load", "--data", str(data), write("a.nt", FILES["a.nt"])]) == 0
    assert cli.run(["load", "--data", str(data), write("a.nt", both)]) == 0

    assert capsys.readouterr().err.endswith(" 2 triples\n")
    records = list(iter_journal_records(data))
    assert [(record.client, record.inserted_nquads) for record in records] == [("load", b'<a:s> <a:p> "y" .\n')]


def test_offline_load_puts_default_graph_triples_into_target_graph(write, tmp_path):
    data = tmp_path / "data"
    files = [write("a.nt", FILES["a.nt"]), write("a.trig", TRIG)]

    assert cli.run(["load", "--data", str(data), "--graph", "<g:3>", *files]) == 0

    with opened(data) as store:
        assert store.query("ASK { GRAPH <g:3> { <a:s> <a:p> 'x' } GRAPH <g:1> { ?b <a:p> 'one' } }")
        assert not store.query("ASK { ?s ?p ?o }")


def test_offline_load_refuses_a_directory_in_use(write, tmp_path, capsys):
    data = tmp_path / "data"
    with opened(data):
        assert cli.run(["load", "--data", str(data), write("a.nt", FILES["a.nt"])]) == 1

    assert "in use by another broker" in capsys.readouterr().err


@pytest.mark.quick_cases(2)
@pytest.mark.parametrize("before", [b"", b'<a:s> <a:p> "y" .\n'])
@pytest.mark.parametrize("engine", ["memory", "disk"])
def test_failed_offline_load_leaves_the_directory_unchanged(write, tmp_path, before, engine):
    data = tmp_path / "data"
    arguments = ["load", "--data", str(data), "--engine", engine]
    assert cli.run([*arguments, write("before.nt", before)]) == 0

    assert cli.run([*arguments, write("a.nt", b'<a:s> <a:p> "x" .\nnonsense\n')]) == 1

    with opened(data, engine) as store:
        assert len(store) == before.count(b"\n")
    assert not (data / "loading").exists()


def test_long_load_prints_its_progress_without_a_terminal(write, tmp_path, monkeypatch):
    monkeypatch.setattr(progress, "PRINTED_LINE_INTERVAL_S", 0.01)
    monkeypatch.setattr("sys.stderr", output := io.StringIO())
    size, load_file = len(FILES["a.nt"]), OfflineRdfLoader.load

    def load_slowly(*arguments, **options):
        load_file(*arguments, **options)
        wait_until(lambda: f"{size} of {size}" in output.getvalue())

    monkeypatch.setattr(OfflineRdfLoader, "load", load_slowly)
    assert cli.run(["load", write("a.nt", FILES["a.nt"]), f"--data={tmp_path / 'data'}"]) == 0


def test_progress_bar_is_shown_on_a_terminal(fake, write, capsys, monkeypatch):
    monkeypatch.setattr("sys.stderr.isatty", lambda: True)

    assert load(fake, write("a.ttl.gz", gzip.compress(FILES["a.ttl"]))) == 0

    assert "100%" in capsys.readouterr().err
