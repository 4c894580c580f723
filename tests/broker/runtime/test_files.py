"""Durable and atomic file writes."""

from __future__ import annotations

import pytest
from support.processes import find_open_path

from triplewire.broker.runtime import files


def test_file_content_and_folder_are_fsynced(tmp_path, monkeypatch):
    synced = []
    monkeypatch.setattr(files.os, "fsync", lambda fd: synced.append(str(find_open_path(fd))))
    files.write_and_fsync(tmp_path / "x", b"content")
    files.fsync_folder(tmp_path)
    assert (tmp_path / "x").read_bytes() == b"content"
    assert synced == [str(tmp_path / "x"), str(tmp_path)]


@pytest.mark.parametrize("sync", [False, True])
def test_file_written_as_private_gets_mode_600_whatever_its_old_mode(tmp_path, sync):
    path = tmp_path / "state.json"
    path.write_text("old")
    path.chmod(0o644)

    files.write_atomically(path, b"new", private=True, sync=sync)

    assert path.read_bytes() == b"new"
    assert path.stat().st_mode & 0o777 == 0o600
    assert [*tmp_path.iterdir()] == [path]


@pytest.mark.parametrize("private", [False, True])
def test_failed_write_keeps_old_content_and_leaves_no_temporary_file(tmp_path, private):
    path = tmp_path / "state.json"
    path.write_text("old")

    def write_half():
        with files.atomic_writer(path, private=private) as file:
            file.write(b"half")
            raise OSError("disk full")

    with pytest.raises(OSError, match="disk full"):
        write_half()

    assert path.read_text() == "old"
    assert [*tmp_path.iterdir()] == [path]


def test_write_in_a_users_folder_leaves_their_draft_alone(tmp_path):
    (tmp_path / "a.nq.draft").write_text("mine")
    with files.atomic_writer(tmp_path / "a.nq", in_user_folder=True) as file:
        file.write(b"new")
    assert {path.name: path.read_text() for path in tmp_path.iterdir()} == {"a.nq": "new", "a.nq.draft": "mine"}
