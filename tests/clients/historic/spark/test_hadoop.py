"""Tests of file operations through Hadoop."""

from __future__ import annotations

import pytest

from triplewire.clients.historic.errors import HistoryError
from triplewire.clients.historic.spark.hadoop import HadoopFolder


def test_write_replaces_file_creates_parents_and_leaves_no_temporary_file(spark, tmp_path):
    folder = HadoopFolder(spark, f"{tmp_path}/a b/c/")
    assert not folder.exists("m.json")
    folder.write("m.json", b"one" * 10_000)
    folder.write("m.json", b"\x00two")
    assert folder.exists("m.json")
    assert (tmp_path / "a b" / "c" / "m.json").read_bytes() == b"\x00two"
    assert [path.name for path in (tmp_path / "a b" / "c").iterdir() if path.suffix != ".crc"] == ["m.json"]


def test_remove_deletes_directories_and_ignores_missing_names(spark, tmp_path):
    folder = HadoopFolder(spark, str(tmp_path))
    (tmp_path / "d" / "e").mkdir(parents=True)
    (tmp_path / "d" / "e" / "f").write_text("x")
    for name in ("d", "d", "none"):
        folder.remove(name)
        assert not folder.exists(name)
    assert not (tmp_path / "d").exists()


def test_folder_uri_is_qualified_and_trailing_slash_is_removed(spark, tmp_path):
    assert HadoopFolder(spark, str(tmp_path)).uri == tmp_path.as_uri()
    assert HadoopFolder(spark, f"file://{tmp_path}/").path == f"file://{tmp_path}"
    assert HadoopFolder(spark, "/").path == "/"


def test_unwritable_path_and_unknown_file_system_raise_history_error(spark, tmp_path):
    (tmp_path / "file").write_text("x")
    with pytest.raises(HistoryError, match="file can't be written"):
        HadoopFolder(spark, f"{tmp_path}/file").write("m.json", b"x")
    with pytest.raises(HistoryError, match="nosuch://host/x can't be opened"):
        HadoopFolder(spark, "nosuch://host/x")
