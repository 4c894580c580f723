"""The snapshot that a load writes from its input, compared with a dump of the store."""

from __future__ import annotations

import io
from random import Random

import pytest
from pyoxigraph import CanonicalizationAlgorithm, Dataset, NamedNode, RdfFormat

from triplewire.broker.dataset import current_store
from triplewire.broker.dataset.durability import first_snapshot
from triplewire.broker.dataset.offline import OfflineRdfLoader
from triplewire.broker.journal import snapshot_writer
from triplewire.broker.journal.quad_lines import format_graph_name
from triplewire.broker.journal.snapshot import Snapshot
from triplewire.broker.sparql.oxigraph.store import OxigraphStore

PREFIXES = "PREFIX : <urn:x:> PREFIX xsd: <http://www.w3.org/2001/XMLSchema#>\n"
TEXTS = [
    *("1", "01", "+1", "1.0", "020.50", "-0", "1e0", "0.1", "NaN", "INF", "true", "", " 1", "1\\n", "9" * 30),
    *("2024-02-29", "2024-02-29T24:00:00+00:00", "2020-01-01T00:00:00.0Z", "--02-29", "12:00:00.10", "PT60M", "P12M"),
    *('a \\"01', 'a \\"01\\"^^<http://www.w3.org/2001/XMLSchema#int>', "a\\\\", "a\\r\\u0085\\u2028\\u000B\\u00E9 ."),
]
DATATYPES = [
    *("string", "integer", "int", "unsignedByte", "decimal", "double", "float", "boolean", "date", "dateTime"),
    *("dateTimeStamp", "time", "gMonthDay", "gYear", "duration", "dayTimeDuration", "yearMonthDuration", "other"),
]


def draw_object(random):
    text = f'"{random.choice(TEXTS)}"'
    if random.random() < 0.7:
        return f"{text}^^xsd:{random.choice(DATATYPES)}"
    if random.random() < 0.3:
        return f"<<( :s :p {draw_object(random)} )>>"
    return random.choice([text, f"{text}@EN-us", f"{text}@ar--rtl", f"{text}^^:unit", ":o", "<relative>"])


def draw_document(random):
    graphs = ["", ":g", ":h"]
    lines = [f"{random.choice(graphs)} {{ :s{random.randrange(2)} :p {draw_object(random)} }}" for _ in range(600)]
    return f"{PREFIXES} _:a :p _:b . _:g {{ _:a :p 01 }} {' '.join(lines)}".encode()


@pytest.fixture
def dumps(monkeypatch):
    """Make the parts of a snapshot small, and return a list that grows whenever a snapshot is read from a store."""
    calls = []

    def write_draft(directory, store, sequence, check_canceled):
        calls.append(sequence)
        return snapshot_writer.write_snapshot_draft(directory, store, sequence, check_canceled)

    monkeypatch.setattr(current_store, "write_snapshot_draft", write_draft)
    monkeypatch.setattr(first_snapshot, "_QUADS_PER_BLOCK", 50)
    monkeypatch.setattr(first_snapshot, "_MAX_CACHED_LITERALS", 100)
    monkeypatch.setattr(snapshot_writer, "_COMPRESSION_BUFFER_BYTES", 1)
    monkeypatch.setattr(snapshot_writer, "_UNCOMPRESSED_BYTES_PER_PART_FILE", 8000)
    return calls


def load(directory, documents, graph=None):
    with OfflineRdfLoader(directory, "disk") as loader:
        for document in documents:
            loader.load(io.BytesIO(document), RdfFormat.TRIG, "http://base/", graph, may_have_markers=False)


def assert_snapshot_equals_store(directory):
    """Compare the snapshot with the store, and return the quads."""
    snapshot = Snapshot.open_verified(directory, 0)
    store = OxigraphStore.read_only(str(directory / "store"))
    lines = sorted(b"".join(snapshot.nquads_chunks()).split(b"\n"))
    assert lines == sorted(store.dump(format=RdfFormat.N_QUADS).split(b"\n"))
    assert snapshot.manifest.quads == len(store)
    assert sorted(snapshot.manifest.graphs) == sorted(map(format_graph_name, store.named_graphs()))
    assert [path.name for path in (directory / "snapshots").iterdir()] == [snapshot.path.name]
    return list(store)


def canonicalize(quads):
    dataset = Dataset(quads)
    dataset.canonicalize(CanonicalizationAlgorithm.UNSTABLE)
    return set(dataset)


@pytest.mark.parametrize("seed", range(4))
def test_snapshot_has_the_lines_of_a_dump_without_reading_the_store(seed, tmp_path, dumps):
    random = Random(seed)
    first, second = draw_document(random), draw_document(random)
    graph = "urn:x:g" if seed % 2 else None
    load(tmp_path, [first, second, first], graph)
    expected = OxigraphStore()
    for document in (first, second, first):
        expected.bulk_load(document, RdfFormat.TRIG, base_iri="http://base/", to_graph=graph and NamedNode(graph))
    assert canonicalize(assert_snapshot_equals_store(tmp_path)) == canonicalize(expected)
    assert not dumps


@pytest.mark.parametrize("good_count", [0, 1])
def test_file_with_a_late_error_is_in_neither_the_store_nor_the_snapshot(good_count, tmp_path, dumps):
    with pytest.raises(SyntaxError):
        load(tmp_path, [b"<a:s> <a:p> 1 ."] * good_count + [draw_document(Random(0)) + b" broken"])
    if not good_count:
        load(tmp_path, [b"<a:s> <a:p> 1 ."])
    assert len(assert_snapshot_equals_store(tmp_path)) == 1


def test_store_is_read_if_the_input_has_too_many_repeats(tmp_path, dumps, monkeypatch):
    monkeypatch.setattr(first_snapshot, "MAX_REPEATED_LINES", 1)
    load(tmp_path, [b"<a:s> <a:p> 1, 01, 001 ."])
    assert (len(assert_snapshot_equals_store(tmp_path)), dumps) == (1, [0])


def test_store_is_read_after_a_write_that_bypasses_the_bulk_loader(tmp_path, dumps):
    with OfflineRdfLoader(tmp_path, "disk") as loader:
        loader.load(io.BytesIO(b"<a:s> <a:p> 1 ."), RdfFormat.TRIG, "http://base/", None)
        (quad,) = loader.store
        loader.replace_quads([([quad], [type(quad)(quad.predicate, quad.predicate, quad.object)])])
    assert quad not in assert_snapshot_equals_store(tmp_path)
