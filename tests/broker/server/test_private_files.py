"""The modes of the files and folders that a broker and its commands create with the data."""

from __future__ import annotations

import os
import stat
import tempfile
from pathlib import Path

import pytest
from support.running import RunningBroker, free_port
from support.value_histories import VALUES, read_values, set_value
from support.waiting import wait_until

from triplewire.broker.config import load
from triplewire.broker.config.state_folders import create_private_folders, describe_exposed_folders
from triplewire.broker.server.access.authorization import open_token_access_control
from triplewire.clients import cli


@pytest.fixture(autouse=True)
def _usual_umask():
    previous = os.umask(0o022)
    yield
    os.umask(previous)


def read_mode(path):
    return stat.S_IMODE(path.stat().st_mode)


def list_open_paths(folder):
    """Return the files and folders below `folder` on which other users have any permission."""
    return [path for path in folder.rglob("*") if read_mode(path) & 0o077]


def list_output_settings(folder):
    url = f"http://127.0.0.1:{free_port()}/"
    return [
        f"outputs.hook.url={url}",
        "outputs.hook.query=SELECT ?o { <urn:s> <urn:p> ?o }",
        f"outputs.hook.directory={folder}",
    ]


@pytest.mark.slow
@pytest.mark.parametrize(("mode", "file_mode"), [(0o700, 0o600), (0o750, 0o640), (0o755, 0o644)])
def test_state_and_copies_outside_the_data_directory_are_as_private_as_it_is(tmp_path, mode, file_mode):
    data, state = tmp_path / "data", tmp_path / "state"
    data.mkdir(mode)
    settings = [f"--set={setting}" for setting in list_output_settings(state)]
    broker = RunningBroker.start("--data", str(data), *VALUES, *settings, memory=False)
    set_value(broker, "a", 1)
    wait_until((state / "outputs" / "hook.db").exists)
    assert broker.stop() == 0

    assert cli.run(["backup", "--without-secrets", "--data", str(data), str(tmp_path / "copy")]) == 0
    assert cli.run(["journal", "export", str(data), str(tmp_path / "all.nq")]) == 0

    assert [read_mode(tmp_path / name) for name in ("copy", "all.nq")] == [mode, file_mode]
    # The broker's process has the umask with which the tests were started.
    assert not any(read_mode(path) & ~mode & 0o055 for path in (state, *state.rglob("*")))


@pytest.mark.slow
def test_secure_follower_keeps_its_histories_private_in_an_open_folder(tmp_path):
    leader = RunningBroker.start("--data", str(tmp_path / "data"), *VALUES, memory=False)
    set_value(leader, "a", 1)
    assert read_values(leader) == [("a", "1")]
    histories = tmp_path / "histories"
    histories.mkdir(0o755)
    settings = f"--set=store.history_directory={histories}", f"--set=security.directory={tmp_path}/security"
    follower = RunningBroker.start("--follow", leader.http, "--secure", *settings, *VALUES, memory=False)

    assert (histories / "values.sqlite").exists()
    assert list_open_paths(histories) == []
    assert [follower.stop(), leader.stop()] == [0, 0]


def test_restore_places_private_files_into_an_open_folder(tmp_path):
    data, state = tmp_path / "data", tmp_path / "state"
    settings = [f"--set={setting}" for setting in list_output_settings(state)]
    broker = RunningBroker.start("--data", str(data), *settings[:-1], memory=False)
    wait_until((data / "outputs" / "hook.db").exists)
    assert broker.stop() == 0
    (state / "outputs").mkdir(parents=True)

    assert cli.run(["restore", str(data), "--data", str(tmp_path / "restored"), *settings]) == 0

    assert (state / "outputs" / "hook.db").exists()
    assert list_open_paths(state / "outputs") == []


def test_mounted_broker_gets_private_folders_without_a_umask(tmp_path):
    settings = ["security.enabled=true", f"store.data={tmp_path}/data", *list_output_settings(tmp_path / "state")]

    create_private_folders(load(overrides=settings))

    assert [read_mode(tmp_path / name) for name in ("data", "state/outputs")] == [0o700, 0o700]


def test_secure_broker_does_not_ask_to_restrict_a_folder_that_it_has_restricted(caplog):
    with tempfile.TemporaryDirectory(dir="/tmp") as name:
        Path(name).chmod(0o755)
        with open_token_access_control(load(overrides=["security.enabled=true", f"store.data={name}"])):
            assert read_mode(Path(name)) == 0o700
    assert "chmod" not in caplog.text


def test_secure_broker_names_the_folders_that_every_user_can_read():
    with tempfile.TemporaryDirectory(dir="/tmp") as name:  # the parents of `tmp_path` are private
        folder = Path(name)
        (folder / "data").mkdir()
        (folder / "outputs").mkdir()
        (folder / "outputs" / "hook.db").touch()
        config = load(overrides=["security.enabled=true", f"store.data={folder}/data", *list_output_settings(folder)])
        assert describe_exposed_folders(config) == ""

        folder.chmod(0o755)
        assert describe_exposed_folders(config).endswith(f" {folder}/data {folder}/outputs")

        (folder / "data").chmod(0o750)
        (folder / "outputs" / "hook.db").chmod(0o600)
        assert describe_exposed_folders(config) == ""
