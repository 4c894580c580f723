"""A directory or a file of a newer format is refused before anything in it changes."""

from __future__ import annotations

import json
import sqlite3
from contextlib import closing

import pytest
from support.deltas import replacement

from triplewire.broker.config import Config, JournalConfig, StoreConfig
from triplewire.broker.dataset.opening import open_dataset
from triplewire.broker.errors import ClientError, StoreError
from triplewire.broker.journal.directory_format import FORMAT, FORMAT_FILE_NAME, check_format
from triplewire.broker.journal.segment import segment_path
from triplewire.broker.runtime.sqlite import is_database_damage
from triplewire.broker.server.stores import check_kind_of_directory
from triplewire.clients import cli
from triplewire.clients.connections.outbox import UpdateOutbox
from triplewire.gates.connectors.state.input_state import InputConnectorStateFile


def open_directory(directory, **options):
    return open_dataset(StoreConfig(data=str(directory)), JournalConfig(fsync="never"), **options)


def read_files(folder):
    return {path: path.is_file() and path.read_bytes() for path in folder.rglob("*")}


def raise_format(directory):
    (directory / FORMAT_FILE_NAME).write_text(json.dumps({"format": FORMAT + 1, "more": "fields"}))
    (directory / "lock").unlink()


@pytest.fixture
def data(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    with closing(open_directory(tmp_path / "data")) as dataset:
        dataset.write_delta(replacement(1))
    return tmp_path / "data"


@pytest.mark.parametrize(
    "command",
    [
        "load new.nt --data data",
        "backup out --data data",
        "backup out --data data --without-secrets",
        "restore data --data out",
        "verify data",
        "journal export data out.nq",
    ],
)
def test_commands_refuse_a_newer_directory(data, tmp_path, command, capsys):
    (tmp_path / "new.nt").write_text("<urn:s> <urn:p> <urn:o> .\n")
    raise_format(data)
    files = read_files(tmp_path)
    assert cli.run(command.split()) == 1
    assert f"format {FORMAT + 1}" in capsys.readouterr().err
    assert read_files(tmp_path) == files


def test_start_refuses_a_newer_directory_before_a_repair_and_the_logins(data):
    raise_format(data)
    with pytest.raises(StoreError, match=f"format {FORMAT + 1}"):
        check_kind_of_directory(Config(store=StoreConfig(data=str(data))))


def test_copy_has_the_format_and_a_newer_one_is_refused(tmp_path):
    open_directory(tmp_path, is_follower=True).close()
    assert check_format(tmp_path) == FORMAT
    raise_format(tmp_path)
    files = read_files(tmp_path)
    with pytest.raises(StoreError, match=f"format {FORMAT + 1}"):
        open_directory(tmp_path, is_follower=True)
    assert read_files(tmp_path) == files


@pytest.mark.parametrize("options", [[], ["--without-secrets"]])
def test_backup_and_its_restore_have_the_format(data, tmp_path, options):
    assert cli.run(["backup", "backup", "--data", "data", *options]) == 0
    assert cli.run(["restore", "backup", "--data", "restored"]) == 0
    assert [check_format(folder) for folder in (data, tmp_path / "backup", tmp_path / "restored")] == [FORMAT] * 3


def test_segment_has_a_number_that_releases_before_2_refuse(data):
    assert int.from_bytes(segment_path(data, 1).read_bytes()[8:12], "little") > 1


@pytest.mark.parametrize("content", ["", "[]", '{"format": "x"}'])
def test_damaged_number_is_not_guessed(data, content):
    (data / FORMAT_FILE_NAME).write_text(content)
    with pytest.raises(StoreError, match=FORMAT_FILE_NAME):
        open_directory(data)


@pytest.mark.parametrize("open_file", [lambda path: UpdateOutbox(path, 100), InputConnectorStateFile])
def test_newer_outbox_or_connector_file_is_refused_and_is_no_damage(tmp_path, open_file):
    with closing(sqlite3.connect(tmp_path / "a.db")) as database:
        database.execute("PRAGMA user_version = 1")
    files = read_files(tmp_path)
    with pytest.raises((ClientError, StoreError), match="format 1") as refusal:
        open_file(tmp_path / "a.db")
    assert not is_database_damage(refusal.value.__cause__)
    assert read_files(tmp_path) == files
