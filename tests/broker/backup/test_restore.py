"""`triplewire restore --at`."""

from __future__ import annotations

import random
from contextlib import closing, contextmanager
from datetime import UTC, datetime

import pytest
from pyoxigraph import BlankNode, DefaultGraph, Literal, NamedNode, Quad
from support.backups import invite_viewer, renew_session
from support.deltas import replacement
from support.following import PREFIX
from support.running import RunningBroker
from support.value_histories import HTTP, VALUES, replace_value

from triplewire.broker.config import JournalConfig, StoreConfig
from triplewire.broker.dataset.opening import open_dataset
from triplewire.broker.journal.segment import list_segment_start_sequences, segment_path
from triplewire.broker.model import QuadDelta
from triplewire.broker.runtime.owner_file import OwnerFile
from triplewire.clients import cli

GRAPHS = [NamedNode("urn:g1"), NamedNode("urn:g2")]
QUADS = [
    Quad(subject, NamedNode("urn:p"), Literal("two\r\nlines"), graph)
    for subject in (NamedNode("urn:s"), BlankNode("b"))
    for graph in (DefaultGraph(), BlankNode("g"), *GRAPHS)
]


def run(*arguments):
    return cli.run(list(map(str, arguments)))


def open_data(directory, engine="memory", **settings):
    journal = JournalConfig(segment_bytes=500, fsync="never", **settings)
    return closing(open_dataset(StoreConfig(data=str(directory), engine=engine), journal))


def read_state(dataset):
    return frozenset(dataset.store), frozenset(dataset.store.named_graphs()) & set(GRAPHS)


def choose_delta(rng, quads, graphs):
    if rng.random() < 0.6:
        toggled = frozenset(rng.sample(QUADS, 2))
        return QuadDelta(toggled - quads, toggled & quads)
    graph = rng.choice(GRAPHS)
    if graph not in graphs:
        return QuadDelta(frozenset(), frozenset(), created_graphs=frozenset({graph}))
    deleted = frozenset(quad for quad in quads if quad.graph_name == graph)
    return QuadDelta(frozenset(), deleted, dropped_graphs=frozenset({graph}))


@pytest.mark.slow
@pytest.mark.parametrize("seed", [0, *(pytest.param(seed, marks=pytest.mark.slow) for seed in range(1, 6))])
def test_each_earlier_state_comes_back_and_no_number_is_reused(tmp_path, seed):
    rng = random.Random(seed)
    with open_data(tmp_path / "data") as dataset:
        states = [read_state(dataset)]
        for number in range(10):
            dataset.write_delta(choose_delta(rng, *states[-1]))
            states.append(read_state(dataset))
            if number == 5:
                dataset.write_snapshot()
        for sequence, state in enumerate(states):
            target = tmp_path / str(sequence)
            assert run("restore", tmp_path / "data", "--data", target, "--at", sequence) == 0
            with open_data(target, "disk" if seed == 1 else "memory") as restored:
                assert read_state(restored) == state
                assert restored.last_sequence_number == (10 if state == states[-1] else 11)


def test_state_out_of_reach_names_the_earliest_and_creates_nothing(tmp_path, capsys):
    data, target = tmp_path / "data", tmp_path / "new"
    with open_data(data, keep_bytes=0, snapshots_kept=1) as dataset:
        for number in range(1, 11):
            dataset.write_delta(replacement(number))
        dataset.write_snapshot()
    earliest = list_segment_start_sequences(data)[0] - 1
    for at in (earliest - 1, "2001-01-01"):
        assert run("restore", data, "--data", target, "--at", at) == 1
        assert f"--at {earliest}" in capsys.readouterr().err
    for at in (11, "2999-01-01"):
        assert run("restore", data, "--data", target, "--at", at) == 1
    assert not target.exists()
    assert run("restore", data, "--data", target, "--at", earliest) == 0
    assert run("restore", data, "--data", target) == 1  # it is not empty
    with open_data(target) as restored:
        assert frozenset(restored.store) == replacement(earliest).inserted


@contextmanager
def run_site(data):
    """Run a secure broker with a history and inference, and yield it with the owner's header."""
    broker = RunningBroker.start(
        "--secure", "--data", str(data), "--set=inference.rules=rdfs-plus", *VALUES, memory=False
    )
    try:
        yield broker, {"Authorization": f"Bearer {OwnerFile.read(data).key}"}
    finally:
        assert broker.stop() == 0


@pytest.mark.slow
def test_secure_site_goes_back_to_a_time_with_its_logins_and_histories(tmp_path, capsys):
    data, earlier = tmp_path / "data", tmp_path / "earlier"

    def read_csv(*arguments):
        capsys.readouterr()
        assert run(*arguments, "--format=csv") == 0
        return capsys.readouterr().out.splitlines()[1:]

    def dump(directory):
        return sorted(
            read_csv("query", "--data", directory, "SELECT * { { ?s ?p ?o } UNION { GRAPH ?g { ?s ?p ?o } } }")
        )

    def make_mistake(broker, owner):
        form = {"update": f"{PREFIX} DELETE WHERE {{ ?s a :Room }} ; {replace_value('a', 2)}"}
        HTTP.post(f"{broker.http}/update", data=form, headers=owner | {"Idempotency-Key": "k"}).raise_for_status()

    with run_site(data) as (broker, owner):
        rooms = ":Room <http://www.w3.org/2000/01/rdf-schema#subClassOf> :Place . [] a :Room . :a :value 1"
        assert run("update", "--data", data, f"{PREFIX} INSERT DATA {{ {rooms} }}") == 0
        time = datetime.now(UTC).isoformat()
        expected = dump(data)
        cookie = invite_viewer(broker, owner)
        make_mistake(broker, owner)
        assert run("restore", data, "--data", earlier, "--at", time) == 0

    with run_site(earlier) as (broker, owner):
        make_mistake(broker, owner)  # a retry is recognized
        assert dump(earlier) == expected
        assert HTTP.get(f"{broker.http}/query?query=ASK{{}}", headers=renew_session(broker, cookie)).is_success
        assert [row.rpartition(",")[2] for row in read_csv("points", "values", "--data", earlier)] == ["1", "2", "1"]
        assert run("status", "--data", earlier) == 0
        assert run("update", "--data", earlier, f"{PREFIX} DELETE WHERE {{ ?s a :Room }}") == 0
        assert not read_csv("query", "--data", earlier, f"{PREFIX} SELECT * {{ ?s a :Place }}")  # it was still inferred


def read_epoch(dataset):
    return dataset.persistent_storage.journal_epochs.current_epoch_id


@pytest.mark.parametrize("has_backup", [False, True])
def test_restored_journal_continues_the_records_of_its_source_and_no_later_ones(tmp_path, has_backup):
    source, target = tmp_path / "data", tmp_path / "restored"
    with open_data(source) as dataset:
        rng, epoch = random.Random(1), read_epoch(dataset)
        for _ in range(5):
            dataset.write_delta(choose_delta(rng, *read_state(dataset)))
        if has_backup:
            source = tmp_path / "backup"
            assert run("backup", source, "--data", tmp_path / "data") == 0
        assert run("restore", source, "--data", target, "--at", 0) == 0

    with open_data(target) as restored:
        assert restored.last_sequence_number == 6
        epochs = restored.persistent_storage.journal_epochs
        assert [epochs.contains_record(epoch, sequence) for sequence in (5, 6)] == [True, False]


def test_restore_keeps_the_intact_records_before_its_snapshot(tmp_path):
    data = tmp_path / "data"
    with open_data(data) as dataset:
        rng = random.Random(1)
        for _ in range(40):
            dataset.write_delta(choose_delta(rng, *read_state(dataset)))
        dataset.write_snapshot()
    starts = list_segment_start_sequences(data)
    assert run("restore", data, "--data", tmp_path / "whole") == 0
    assert list_segment_start_sequences(tmp_path / "whole") == starts

    damaged = segment_path(data, starts[1])
    damaged.write_bytes(damaged.read_bytes()[:-3])

    assert run("restore", data, "--data", tmp_path / "rest") == 0
    assert list_segment_start_sequences(tmp_path / "rest") == starts[2:]


@pytest.mark.slow
def test_backup_takes_the_security_directory_as_data(tmp_path, capsys):
    data, security = tmp_path / "data", tmp_path / "security"
    settings = f"--set=store.data={data}", f"--set=security.directory={security}"
    broker = RunningBroker.start("--secure", *settings, memory=False)
    try:
        assert run("backup", tmp_path / "refused", "--data", security) == 1
        assert "--config" in capsys.readouterr().err
        assert run("backup", tmp_path / "backup", "--data", security, *settings) == 0
    finally:
        assert broker.stop() == 0
    assert (tmp_path / "backup" / "clients.db").exists()
