"""Every way to get the dataset out of a broker and into one keeps asserted and inferred triples apart."""

from __future__ import annotations

import gzip
from random import Random

import httpx
import pytest
from support.following import dataset, rows, update
from support.running import RunningBroker

from triplewire.clients import cli

THERMOMETER = "INSERT DATA { :Thermo rdfs:subClassOf :Sensor . :t a :Thermo }"
MAX_TRIPLES = 50
N_QUADS = "application/n-quads"


@pytest.fixture(scope="module")
def data(tmp_path_factory):
    return tmp_path_factory.mktemp("data")


@pytest.fixture(scope="module")
def running(data):
    settings = ["--set=inference.rules=rdfs-plus", f"--set=inference.max_triples={MAX_TRIPLES}"]
    broker = RunningBroker.start("--data", str(data), *settings, "--set=limits.body_bytes=20000", memory=False)
    yield broker
    assert broker.stop() == 0


@pytest.fixture
def reasoning(running):
    update(running, f"DROP ALL ; {THERMOMETER}")
    return running


def download(broker, media_type=N_QUADS):
    return httpx.get(f"{broker.http}/rdf-graph-store", headers={"Accept": media_type}).raise_for_status().content


def upload(broker, method, dump, media_type=N_QUADS):
    url = f"{broker.http}/rdf-graph-store"
    httpx.request(method, url, content=dump, headers={"Content-Type": media_type}).raise_for_status()


def load(broker, *arguments):
    return cli.run(["load", "--url", broker.http, *map(str, arguments)])


def find_types_without_thermometers(broker):
    update(broker, "DELETE WHERE { ?s a :Thermo }")
    return rows(broker, "SELECT ?c { ?s a ?c }")


def test_wrong_update_is_undone_by_loading_the_restored_state(reasoning, data, tmp_path):
    before = dataset(reasoning)
    sequence = int(update(reasoning, "DELETE DATA { :t a :Thermo }").headers["Triplewire-Sequence"])
    assert cli.run(["journal", "export", str(data), str(tmp_path / "before.nq"), "--at", str(sequence - 1)]) == 0
    assert load(reasoning, tmp_path / "before.nq") == 0
    assert dataset(reasoning) == before
    assert find_types_without_thermometers(reasoning) == []


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize("order", ["as dumped", "reversed", "shuffled", "schema last"])
def test_dump_that_exceeds_the_limits_of_one_request_is_loaded_in_any_line_order(reasoning, tmp_path, order):
    for first in range(0, 4 * MAX_TRIPLES, MAX_TRIPLES):
        triples = "".join(f":t{number} a :Thermo . " for number in range(first, first + MAX_TRIPLES))
        update(reasoning, f"INSERT DATA {{ {triples} }}")
    update(reasoning, "INSERT DATA { :t7 a :Sensor GRAPH :g { :t8 a :Sensor } }")
    before = dataset(reasoning)
    lines = download(reasoning).splitlines(keepends=True)
    if order == "reversed":
        lines.reverse()
    elif order == "shuffled":
        Random(1).shuffle(lines)
    elif order == "schema last":
        lines.sort(key=lambda line: b"subClassOf" in line)
    (tmp_path / "dump.nq.gz").write_bytes(gzip.compress(b"".join(lines)))
    update(reasoning, "DROP ALL")
    assert load(reasoning, "--batch-bytes", 2000, tmp_path / "dump.nq.gz") == 0
    assert dataset(reasoning) == before


@pytest.mark.parametrize(("name", "media_type"), [("dump.nq", N_QUADS), ("dump.trig", "application/trig")])
@pytest.mark.parametrize("way", ["load", "POST", "PUT"])
def test_inferred_triples_about_blank_nodes_stay_inferred(reasoning, tmp_path, way, name, media_type):
    update(reasoning, "INSERT DATA { [] a :Thermo }")
    dump = download(reasoning, media_type)
    update(reasoning, "DROP ALL")
    if way == "load":
        (tmp_path / name).write_bytes(dump)
        assert load(reasoning, tmp_path / name) == 0
    else:
        upload(reasoning, way, dump, media_type)
    assert len(rows(reasoning, "SELECT ?s { ?s a :Thermo, :Sensor }")) == 2
    assert find_types_without_thermometers(reasoning) == []


@pytest.mark.parametrize("way", ["load", "POST"])
def test_adding_an_older_dump_leaves_asserted_triples_asserted(reasoning, tmp_path, way):
    dump = download(reasoning)
    update(reasoning, "INSERT DATA { :t a :Sensor }")
    if way == "load":
        (tmp_path / "dump.nq").write_bytes(dump)
        assert load(reasoning, tmp_path / "dump.nq") == 0
    else:
        upload(reasoning, way, dump)
    assert find_types_without_thermometers(reasoning) == ["http://example.org/Sensor"]


@pytest.mark.parametrize("is_asserted_first", [False, True])
def test_put_of_a_dump_restores_which_triples_were_asserted(reasoning, is_asserted_first):
    changes = ["DELETE DATA { :t a :Sensor }", "INSERT DATA { :t a :Sensor }"]
    update(reasoning, changes.pop(is_asserted_first))
    before, dump = dataset(reasoning), download(reasoning)
    update(reasoning, changes.pop())
    assert dataset(reasoning) != before
    upload(reasoning, "PUT", dump)
    assert dataset(reasoning) == before


def test_broker_without_inference_takes_the_asserted_triples_of_a_dump(reasoning, broker, tmp_path):
    (tmp_path / "dump.nq").write_bytes(dump := download(reasoning))
    upload(broker, "PUT", dump)
    assert load(broker, "--graph", "urn:copy", tmp_path / "dump.nq") == 0
    assert rows(broker, "SELECT ?c { { :t a ?c } UNION { GRAPH ?g { :t a ?c } } }") == ["http://example.org/Thermo"] * 2


def test_nothing_is_loaded_from_a_dump_that_is_cut_off_before_its_markers(reasoning, tmp_path):
    lines = sorted(download(reasoning).splitlines(keepends=True), key=lambda line: b"inferred" in line)
    (tmp_path / "dump.nq").write_bytes(b"".join(lines)[:-40])
    update(reasoning, "DROP ALL")
    assert load(reasoning, "--batch-bytes", 1, tmp_path / "dump.nq") == 1
    assert rows(reasoning, "SELECT * { ?s ?p ?o }") == []


def test_load_warns_of_a_part_of_a_dump(reasoning, tmp_path, capsys):
    (marker,) = (line for line in download(reasoning).splitlines() if b"inferred" in line)
    (tmp_path / "part.nq").write_bytes(marker)
    assert load(reasoning, tmp_path / "part.nq") == 0
    assert "part.nq: 1 " in capsys.readouterr().err


@pytest.mark.slow
@pytest.mark.parametrize("names", [["dump.nq", "sensor.nt"], ["sensor.nt", "dump.nq"]])
def test_triple_that_one_of_several_files_asserts_is_asserted_in_a_new_directory(reasoning, tmp_path, names):
    (tmp_path / "dump.nq").write_bytes(download(reasoning))
    (tmp_path / "sensor.nt").write_bytes(
        b"".join(line for line in download(reasoning).splitlines() if b"Sensor> ." in line and b"#type" in line)
    )
    assert cli.run(["load", "--data", str(tmp_path / "new"), *(str(tmp_path / name) for name in names)]) == 0
    assert cli.run(["journal", "export", str(tmp_path / "new"), str(tmp_path / "new.nq")]) == 0
    restored = (tmp_path / "new.nq").read_text()
    assert restored.count("\n") == 3
    assert "inferred" not in restored
