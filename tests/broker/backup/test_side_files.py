"""Backup, verification and repair of the files beside the journal, through the commands."""

from __future__ import annotations

import shutil
import stat
from contextlib import closing
from pathlib import Path

import pytest
from support.deltas import replacement
from support.running import RunningBroker
from support.value_histories import VALUES, read_values, set_value

from triplewire.broker import config
from triplewire.broker.backup.directory import BrokerFileCopier
from triplewire.broker.backup.manifest import MANIFEST_FILE_NAME
from triplewire.broker.backup.side_files import repair_files
from triplewire.broker.config import JournalConfig, SecurityConfig, StoreConfig
from triplewire.broker.config.connectors import OutputConfig
from triplewire.broker.dataset.opening import open_dataset
from triplewire.broker.errors import StoreError
from triplewire.broker.history.storage.schema import connect_for_writing
from triplewire.broker.journal.backup import back_up
from triplewire.broker.journal.receipts import write_receipt_checkpoint
from triplewire.broker.journal.segment import list_segment_start_sequences, segment_path
from triplewire.broker.journal.snapshot import MANIFEST_NAME, snapshot_path
from triplewire.broker.security.clients import OAuthClientDatabase
from triplewire.broker.security.keys import SigningKeyStore
from triplewire.broker.security.sessions import load_session_key
from triplewire.clients import cli
from triplewire.gates.connectors.state.event_queue import UndeliveredEventQueue
from triplewire.gates.connectors.state.input_state import InputConnectorStateFile
from triplewire.gates.stream.replay.file import ReplayFile

SMALL_JOURNAL = JournalConfig(segment_bytes=500, keep_bytes=0, snapshots_kept=1, fsync="never")
COMMON_FILES = [
    "history/a.sqlite",
    "inputs/a.db",
    "outputs/a.db",
    "clients.db",
    "keys/*.pem",
    "keys/session.key",
    "clock.json",
]


def run(*arguments):
    return cli.run(list(map(str, arguments)))


def open_data(directory, engine="memory"):
    return closing(open_dataset(StoreConfig(data=str(directory), engine=engine), SMALL_JOURNAL))


def list_files(directory):
    return {str(path.relative_to(directory)) for path in directory.rglob("*") if path.is_file()}


def create_clients_and_keys(directory):
    with closing(OAuthClientDatabase(directory)) as clients:
        SigningKeyStore(directory, SecurityConfig(algorithm="ES256"))
        load_session_key(directory, clients)
        clients.register_client(directory.name, "hash")


@pytest.fixture
def data(tmp_path):
    """The directory of a stopped broker, with a side file of each kind."""
    directory = tmp_path / "data"
    with open_data(directory) as dataset:
        for number in range(1, 11):
            dataset.write_delta(replacement(number))
    for folder in ("history", "inputs", "outputs", "future"):
        (directory / folder).mkdir()
    for name in "ab":
        connect_for_writing(directory / f"history/{name}.sqlite").close()
    InputConnectorStateFile(directory / "inputs/a.db").close()
    UndeliveredEventQueue(directory / "outputs/a.db", OutputConfig()).close()
    ReplayFile.open(directory / "streams/a.items", "source")[0].close()
    create_clients_and_keys(directory)
    write_receipt_checkpoint(directory, 10, [])
    (directory / "ages.json").write_text("{}")
    (directory / "future/secret").touch(0o400)
    return directory


def fill_with_zeros(directory, pattern):
    (path,) = directory.glob(pattern)
    path.write_bytes(bytes(path.stat().st_size))
    return path


def test_complete_backup_takes_unknown_files_and_verify_leaves_it_unchanged(data, tmp_path):
    out = tmp_path / "backup"
    (data / "future").rename(tmp_path / "other-disk")
    (data / "future").symlink_to(tmp_path / "other-disk")
    assert run("backup", "--data", data, out) == 0
    assert stat.S_IMODE((out / "future/secret").stat().st_mode) == 0o400
    files = list_files(out)
    assert run("verify", out) == 0
    assert list_files(out) == files


def test_backup_without_secrets_names_what_it_lacks(data, tmp_path, capsys):
    assert run("backup", "--without-secrets", "--data", data, tmp_path / "backup") == 0
    names = {path.name for path in (tmp_path / "backup").iterdir()}
    assert names == {
        "journal",
        "snapshots",
        "history",
        "repeats.json",
        "clock.json",
        "ages.json",
        "engine.json",
        "protection.json",
        "triplewire-format.json",
    }
    report = capsys.readouterr().out
    assert all(name in report for name in ("clients.db", "keys/", "inputs/", "outputs/", "streams/", "future/"))


@pytest.mark.slow
@pytest.mark.parametrize("pattern", [*COMMON_FILES, "streams/a.items", "ages.json"])
def test_damaged_file_is_named_and_does_not_prevent_a_backup_of_the_rest(data, tmp_path, capsys, pattern):
    assert run("backup", "--data", data, tmp_path / "whole") == 0
    name = str(fill_with_zeros(data, pattern).relative_to(data))
    capsys.readouterr()
    assert run("verify", data) == 1
    assert [line.split()[1] for line in capsys.readouterr().out.splitlines() if "damaged" in line] == [f"{name}:"]
    assert run("backup", "--data", data, tmp_path / "rest") == 1
    assert name in capsys.readouterr().err
    assert list_files(tmp_path / "rest") == list_files(tmp_path / "whole") - {name}
    assert run("verify", tmp_path / "rest") == 1  # because the backup lacks a file
    assert all(line.endswith(": intact") for line in capsys.readouterr().out.splitlines() if line.startswith("file "))


@pytest.mark.parametrize("size", [0, 4096, None])
def test_truncated_history_or_one_damaged_page_is_found(data, tmp_path, size):
    path = data / "history/a.sqlite"
    content = path.read_bytes()
    path.write_bytes(content[:-8192] + b"x" * 4096 + content[-4096:] if size is None else content[:size])
    assert run("verify", data) == 1
    assert run("backup", "--without-secrets", "--data", data, tmp_path / "backup") == 1
    assert list_files(tmp_path / "backup/history") == {"b.sqlite"}


def test_damaged_idempotency_keys_fail_the_backup_command_but_not_the_copy(data, tmp_path):
    fill_with_zeros(data, "repeats.json")
    assert run("backup", "--without-secrets", "--data", data, tmp_path / "backup") == 1
    with open_data(tmp_path / "backup") as dataset:
        assert frozenset(dataset.store) == replacement(10).inserted


def test_broken_link_is_reported(data, tmp_path):
    (data / "elsewhere").symlink_to(tmp_path / "unmounted")
    assert run("verify", data) == 1
    assert run("backup", "--data", data, tmp_path / "backup") == 1


@pytest.mark.slow
@pytest.mark.parametrize("pattern", [*COMMON_FILES, "repeats.json"])
def test_repair_sets_only_the_damaged_file_aside(data, pattern):
    settings = config.load(overrides=[f"store.data={data}"])
    assert not list(repair_files(settings))
    path = fill_with_zeros(data, pattern)
    assert run("verify", data) == 1
    assert str(path) in "".join(repair_files(settings))
    # The keys go with the clients, whose revocations are lost.
    expected = {Path(f"{path}.0.aside"), *([data / "keys.0.aside"] if pattern == "clients.db" else [])}
    assert set(data.rglob("*.aside")) == expected
    assert run("verify", data) == 0


def test_repair_refuses_a_directory_that_is_in_use(data):
    path = fill_with_zeros(data, "outputs/a.db")
    with open_data(data), pytest.raises(StoreError):
        list(repair_files(config.load(overrides=[f"store.data={data}"])))
    assert path.exists()


def test_state_outside_the_directory_is_copied_and_other_files_of_the_settings_are_named(data, tmp_path, capsys):
    create_clients_and_keys(tmp_path / "security")
    (tmp_path / "security/permissions.toml").touch()
    (tmp_path / "queues/outputs").mkdir(parents=True)
    for name in ("b", "b.of-another-broker"):
        UndeliveredEventQueue(tmp_path / f"queues/outputs/{name}.db", OutputConfig()).close()
    settings = [
        *("--set=security.enabled=true", f"--set=security.directory={tmp_path}/security"),
        f"--set=security.permissions={tmp_path}/security/permissions.toml",
        *("--set=outputs.c.url=http://127.0.0.1:1/", "--set=outputs.c.query=ASK {}", "--set=outputs.c.state_name=b"),
        f"--set=outputs.c.directory={tmp_path}/queues",
    ]
    out = tmp_path / "backup"
    assert run("backup", "--data", data, out, *settings) == 0
    report = capsys.readouterr().out
    assert all(text in report for text in ("security.directory", "outputs.c.directory", "permissions.toml"))
    assert list_files(out / "outputs") == {"a.db", "b.db"}
    assert list_files(out / "keys") == list_files(tmp_path / "security/keys") - {".lock"}
    with closing(OAuthClientDatabase(out)) as clients:
        assert [client.client_id for client in clients.list_clients()] == ["security"]
    fill_with_zeros(tmp_path, "queues/outputs/b.db")
    assert [run("verify", data), run("verify", data, *settings)] == [0, 1]
    shutil.rmtree(tmp_path / "queues")
    assert run("backup", "--data", data, tmp_path / "second", *settings) == 1


def test_complete_backup_into_the_data_directory_is_refused(data):
    assert run("backup", "--data", data, data / "backup") == 1
    assert not (data / "backup").exists()


def test_backup_without_the_flag_ignores_earlier_backups_in_the_data_directory(data):
    assert [run("backup", "--without-secrets", "--data", data, data / name) for name in ("first", "second")] == [0, 0]
    assert list_files(data / "second") == list_files(data / "first")


@pytest.mark.parametrize("engine", ["memory", "disk"])
def test_interrupted_backup_is_refused_everywhere(data, tmp_path, engine):
    class InterruptedCopier(BrokerFileCopier):
        def verify_copies(self):
            shutil.copytree(tmp_path / "interrupted", tmp_path / "killed")
            raise KeyboardInterrupt

    with pytest.raises(KeyboardInterrupt):
        back_up(data, tmp_path / "interrupted", InterruptedCopier(data, None, complete=True))
    for out in (tmp_path / "interrupted", tmp_path / "killed"):
        assert run("verify", out) == 1
        assert run("journal", "export", out, tmp_path / "all.nq") == 1
        assert run("backup", "--without-secrets", "--data", out, tmp_path / "again") == 1
        with pytest.raises(StoreError):
            open_data(out, engine)


def test_backup_starts_again_if_retention_deletes_the_records_that_it_needs(data, tmp_path):
    numbers = iter(range(11, 31))

    class OvertakenCopier(BrokerFileCopier):
        def copy_before_cut(self, out):
            for number in numbers:
                dataset.write_delta(replacement(number))
                write_receipt_checkpoint(data, number, [])
                dataset.write_snapshot()
            super().copy_before_cut(out)

    with open_data(data) as dataset:
        back_up(data, tmp_path / "backup", OvertakenCopier(data, None, complete=True))
    with open_data(tmp_path / "backup") as restored:
        assert frozenset(restored.store) == replacement(30).inserted


def test_missing_start_of_the_journal_fails_verify_and_backup(data, tmp_path):
    segment_path(data, 1).unlink()
    assert [run("verify", data), run("backup", "--without-secrets", "--data", data, tmp_path / "backup")] == [1, 1]


def test_backup_fails_if_no_snapshot_is_intact(data, tmp_path):
    with open_data(data) as dataset:
        (snapshot_path(data, dataset.write_snapshot()) / MANIFEST_NAME).unlink()
    assert list_segment_start_sequences(data)[0] > 1
    assert run("backup", "--without-secrets", "--data", data, tmp_path / "backup") == 1


@pytest.fixture
def backup(data, tmp_path):
    assert run("backup", tmp_path / "backup", "--data", data) == 0
    return tmp_path / "backup"


@pytest.mark.slow
def test_verify_notices_each_missing_file_of_a_backup(backup, tmp_path):
    for name in list_files(backup) - {MANIFEST_FILE_NAME}:
        (backup / name).rename(tmp_path / "away")
        assert run("verify", backup) == 1, name
        (tmp_path / "away").rename(backup / name)
    assert run("verify", backup) == 0
    last_segment = max(backup.glob("journal/*"))
    last_segment.write_bytes(last_segment.read_bytes()[:-1])
    assert run("verify", backup) == 1


def test_manifest_ends_when_a_broker_runs_on_the_backup(backup):
    (backup / "history/a.sqlite").unlink()
    with open_data(backup) as dataset:
        assert run("verify", backup) == 0
        dataset.write_delta(replacement(11))
    for name in ("lock", "epochs.json"):  # as in a backup of this directory by version 0.4.0
        (backup / name).unlink()
    assert run("verify", backup) == 0


def test_backup_without_a_manifest_is_whole_but_one_with_a_damaged_manifest_is_not(backup, tmp_path):
    path = fill_with_zeros(backup, MANIFEST_FILE_NAME)
    assert run("verify", backup) == 1
    path.unlink()
    assert [run("verify", backup), run("restore", backup, "--data", tmp_path / "new")] == [0, 0]
    assert list_files(tmp_path / "new") == list_files(backup)
    assert run("verify", backup / "history") == 1


def test_settings_can_name_a_data_directory_that_has_no_record_yet(tmp_path, capsys):
    with open_data(tmp_path / "data"):
        create_clients_and_keys(tmp_path / "data")
    path = tmp_path / "broker.toml"
    path.write_text(f"[store]\ndata = '{tmp_path}/data'")
    assert [run("check", path), run("backup", tmp_path / "out", "--config", path)] == [0, 0]
    assert str(path) in capsys.readouterr().out.splitlines()[-1]  # the user must save that file
    shutil.rmtree(tmp_path / "data")
    assert run("restore", tmp_path / "out", "--config", path) == 0
    assert (tmp_path / "data/clients.db").exists()


def test_backup_remembers_the_file_that_it_could_not_copy(data, tmp_path):
    fill_with_zeros(data, "history/a.sqlite")
    assert run("backup", tmp_path / "rest", "--data", data) == 1
    assert run("verify", tmp_path / "rest") == 1


def test_restore_of_a_backup_that_lacks_a_file_needs_partial(backup, tmp_path):
    target = tmp_path / "new"
    (backup / "clients.db").unlink()
    assert run("restore", backup, "--data", target) == 1
    assert not target.exists()
    assert run("restore", backup, "--data", target, "--partial") == 0
    assert not (target / "keys").exists()  # the revocations are gone
    assert (target / "history/a.sqlite").exists()


def test_restore_fills_an_outside_folder_only_if_it_has_no_state(backup, tmp_path):
    create_clients_and_keys(tmp_path / "used")
    for folder, expected_client in (("unused", "data"), ("used", "used")):
        settings = ("--set=security.enabled=true", f"--set=security.directory={tmp_path / folder}")
        assert run("restore", backup, "--data", tmp_path / f"for-{folder}", *settings) == 0
        with closing(OAuthClientDatabase(tmp_path / folder)) as clients:
            assert [client.client_id for client in clients.list_clients()] == [expected_client]
    assert list_files(tmp_path / "unused/keys") == list_files(backup / "keys")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("mistake", "exit_code", "client"),
    [
        ("[triggers.a]\nquerry = 'ASK {}'", 0, "security"),
        ("[triggers.a]\nquery = 'SELEC'\n[http]\nport = 'x'", 0, "security"),
        ("[outputs.a]\ndirectry = 'queues'", 1, "security"),
        ("[triggers.a]\nquery = 'unclosed", 1, "data"),
    ],
)
def test_mistake_in_the_settings_prevents_no_backup(data, tmp_path, mistake, exit_code, client):
    create_clients_and_keys(tmp_path / "security")
    path = tmp_path / "broker.toml"
    path.write_text(f"[security]\ndirectory = '{tmp_path}/security'\n{mistake}")
    assert run("check", path) == 2
    assert run("backup", tmp_path / "out", "--data", data, "--config", path) == exit_code
    with closing(OAuthClientDatabase(tmp_path / "out")) as clients:
        assert [each.client_id for each in clients.list_clients()] == [client]


@pytest.mark.slow
def test_broker_starts_with_repair_after_its_history_was_damaged(tmp_path):
    arguments = ("--data", str(tmp_path), *VALUES)
    broker = RunningBroker.start(*arguments, memory=False)
    set_value(broker, "a", 1)
    assert broker.stop() == 0
    fill_with_zeros(tmp_path, "history/values.sqlite")
    with pytest.raises(RuntimeError, match="--repair"):
        RunningBroker.start(*arguments, memory=False)
    broker = RunningBroker.start(*arguments, "--repair", memory=False)
    try:
        assert read_values(broker) == [("a", "1")]
    finally:
        broker.stop()
