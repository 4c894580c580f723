"""Tests of the ID by which imports recognize a dataset."""

import shutil

from triplewire.broker.dataset.directory.dataset_id import ensure_dataset_id


def test_id_survives_a_restart_and_a_move_but_not_a_copy(tmp_path):
    (tmp_path / "data").mkdir()
    first = ensure_dataset_id(tmp_path / "data")
    shutil.copytree(tmp_path / "data", tmp_path / "copy")
    assert ensure_dataset_id((tmp_path / "data").rename(tmp_path / "moved")) == first
    assert len({first, ensure_dataset_id(tmp_path / "copy"), ensure_dataset_id(None), ensure_dataset_id(None)}) == 4


def test_id_is_unknown_if_it_cannot_be_stored(tmp_path):
    assert ensure_dataset_id(tmp_path / "missing") == ""
