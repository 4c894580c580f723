"""Tests of the file that records the progress of a load."""

import os

import pytest

from triplewire.clients.historic.errors import HistoryError
from triplewire.clients.historic.loading.resume import (
    START_POSITION,
    LoadPosition,
    LoadProgressFile,
    locate_progress_file,
)


def progress_in(path, manifest="m", destination="d"):
    return LoadProgressFile(path / "progress.json", manifest, destination)


def test_saved_position_is_read_back_without_leftover_files(tmp_path):
    assert progress_in(tmp_path).read() == START_POSITION
    progress_in(tmp_path).save(LoadPosition(1, 2))
    progress_in(tmp_path).save(LoadPosition(3, 4))

    assert progress_in(tmp_path).read() == LoadPosition(3, 4)
    assert [path.name for path in tmp_path.iterdir()] == ["progress.json"]


def test_position_saved_for_another_manifest_reads_as_start(tmp_path):
    progress_in(tmp_path).save(LoadPosition(1, 2))
    assert progress_in(tmp_path, manifest="other").read() == START_POSITION


@pytest.mark.parametrize(
    "text",
    [
        "",
        "{}",
        "[" * 60_000,
        '{"manifest": "m", "destination": "d", "part": -1, "lines": 0}',
        '{"manifest": "m", "destination": "d", "part": true, "lines": 0}',
        '{"manifest": "m", "destination": "x", "part": 1, "lines": 0}',
    ],
    ids=range(6),
)
def test_malformed_progress_file_raises_error_that_advises_removing_it(tmp_path, text):
    (tmp_path / "progress.json").write_text(text)
    with pytest.raises(HistoryError, match=r"progress\.json.* remove it"):
        progress_in(tmp_path).read()


def test_failed_save_keeps_the_previous_position(tmp_path, monkeypatch):
    progress_in(tmp_path).save(LoadPosition(1, 2))

    def full(_):
        raise OSError(28, "No space left on device")

    monkeypatch.setattr(os, "fsync", full)
    with pytest.raises(OSError, match="space"):
        progress_in(tmp_path).save(LoadPosition(3, 4))
    assert progress_in(tmp_path).read() == LoadPosition(1, 2)
    assert len(list(tmp_path.iterdir())) == 1


def test_each_destination_gets_its_own_hidden_progress_file_beside_local_data_files(tmp_path):
    one, other = (locate_progress_file(str(tmp_path), "m", url, {}) for url in ("http://a/", "http://b/"))

    assert one.path.parent == other.path.parent == tmp_path
    assert one.path != other.path
    assert one.path.name.startswith(".")


def test_progress_file_for_remote_data_files_is_in_a_private_xdg_state_directory(tmp_path):
    environment = {"XDG_STATE_HOME": str(tmp_path / "state")}
    files = {
        locate_progress_file(directory, "m", url, environment).path
        for directory in ("hdfs://a/b", "hdfs://a/c", "hdfs://a/c/")
        for url in ("http://a/", "http://b/")
    }
    assert len(files) == 4
    assert {path.parent for path in files} == {tmp_path / "state" / "triplewire"}
    assert (tmp_path / "state" / "triplewire").stat().st_mode & 0o777 == 0o700
