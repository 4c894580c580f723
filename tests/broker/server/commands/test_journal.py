"""`triplewire journal`, on directories that are in use and that are not."""

import json
import os
from datetime import UTC, datetime

import pytest
from pyoxigraph import NamedNode
from support.deltas import replacement
from support.processes import find_open_path

from triplewire.broker.config import JournalConfig, StoreConfig
from triplewire.broker.dataset.opening import open_dataset
from triplewire.broker.journal.segment import list_segment_start_sequences, segment_path
from triplewire.broker.model import QuadDelta
from triplewire.clients import cli


def opened(directory):
    return open_dataset(StoreConfig(data=str(directory)), JournalConfig(segment_bytes=1000))


@pytest.fixture
def data(tmp_path):
    """A data directory in use, with twenty replacements, a snapshot after ten, and an empty graph."""
    dataset = opened(tmp_path / "data")
    for number in range(1, 21):
        dataset.write_delta(replacement(number))
        if number == 10:
            dataset.write_snapshot()
    dataset.write_delta(QuadDelta(frozenset(), frozenset(), frozenset({NamedNode("urn:g")})))
    yield tmp_path / "data"
    dataset.close()


def test_verify_lists_snapshots_and_segments(data, capsys):
    assert cli.run(["verify", str(data)]) == 0
    lines = capsys.readouterr().out.splitlines()
    assert lines[0].startswith("snapshot 10: 1 quads")
    assert lines[-1].startswith("whole:")
    assert sum(line.startswith("snapshot") for line in lines) == 1
    assert sum(line.startswith("segment") for line in lines) == len(list_segment_start_sequences(data))


def test_verify_reports_damage_and_exits_with_1(data, capsys):
    path = segment_path(data, 1)
    content = bytearray(path.read_bytes())
    content[200] ^= 4
    path.write_bytes(content)
    assert cli.run(["verify", str(data)]) == 1
    assert f"{path} is damaged at byte" in capsys.readouterr().out


def test_text_dump_lists_deleted_then_inserted_quads(data, capsys):
    assert cli.run(["journal", "dump", str(data), "--after", "1", "--to", "2"]) == 0
    head, *changes = capsys.readouterr().out.splitlines()
    assert head.startswith("# 2 20")
    assert head.endswith(" (+1 -1)")
    assert [line[:2] for line in changes] == ["- ", "+ "]
    assert '"1"' in changes[0]
    assert '"2"' in changes[1]


def test_json_dump_prints_one_object_per_record(data, capsys):
    assert cli.run(["journal", "dump", str(data), "--format", "json"]) == 0
    records = [json.loads(line) for line in capsys.readouterr().out.splitlines()]
    assert [record["sequence"] for record in records] == list(range(1, 22))
    assert records[-1]["createdGraphs"] == ["urn:g"]
    assert '"7"' in records[6]["added"][0]
    assert '"6"' in records[6]["removed"][0]
    assert datetime.fromisoformat(records[0]["time"]).tzinfo == UTC


@pytest.mark.parametrize(("at", "value"), [(["--at", "5"], "5"), (["--at", "15"], "15"), ([], "20")])
def test_export_writes_the_dataset_as_it_was_at_the_given_sequence_number(data, tmp_path, capsys, at, value):
    out = tmp_path / "out.nq"
    assert cli.run(["journal", "export", str(data), str(out), *at]) == 0
    assert out.read_text().split()[2] == f'"{value}"'
    assert "1 quads" in capsys.readouterr().err


def test_export_accepts_a_time_with_or_without_zone(data, tmp_path):
    out = tmp_path / "out.nq"
    for now in (datetime.now(UTC), datetime.now().astimezone().replace(tzinfo=None)):
        assert cli.run(["journal", "export", str(data), str(out), "--at", now.isoformat()]) == 0
        assert out.read_text().split()[2] == '"20"'


def test_export_refuses_an_unparsable_time_or_a_nonexistent_sequence_number(data, tmp_path, capsys):
    out = tmp_path / "out.nq"
    assert cli.run(["journal", "export", str(data), str(out), "--at", "noon"]) == 2
    assert "neither a time nor" in capsys.readouterr().err
    assert cli.run(["journal", "export", str(data), str(out), "--at", "400"]) == 1
    assert "record 400" in capsys.readouterr().err
    assert not out.exists()


def test_backup_of_running_broker_is_a_usable_data_directory(data, tmp_path, capsys):
    out = tmp_path / "backup"
    assert cli.run(["backup", "--without-secrets", "--data", str(data), str(out)]) == 0
    assert "up to record 21" in capsys.readouterr().out
    assert list_segment_start_sequences(out) == list_segment_start_sequences(data)
    dataset = opened(out)
    assert frozenset(dataset.store) == replacement(20).inserted
    dataset.write_delta(replacement(21))
    dataset.close()
    assert cli.run(["backup", "--without-secrets", "--data", str(data), str(out)]) == 1
    assert "not empty" in capsys.readouterr().err


def test_backup_of_empty_directory_fails(tmp_path, capsys):
    (tmp_path / "data").mkdir()
    assert cli.run(["backup", "--without-secrets", "--data", str(tmp_path / "data"), str(tmp_path / "out")]) == 1
    assert "neither a journal nor snapshots" in capsys.readouterr().err


def test_backup_fsyncs_every_file_and_folder(data, tmp_path, monkeypatch):
    synced = set()
    monkeypatch.setattr(os, "fsync", lambda descriptor: synced.add(find_open_path(descriptor)))
    out = tmp_path / "backup"

    assert cli.run(["backup", "--without-secrets", "--data", str(data), str(out)]) == 0

    assert synced >= {tmp_path, out, *out.rglob("*")}
