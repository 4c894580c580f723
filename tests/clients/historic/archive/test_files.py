"""Tests of the `HadoopFolder` operations that an archive uses."""

from __future__ import annotations

import pytest

from triplewire.clients.historic.errors import HistoryError
from triplewire.clients.historic.spark.hadoop import HadoopFolder


def test_write_if_absent_never_replaces_a_file_and_ignores_leftover_temporary_files(spark, tmp_path):
    files = HadoopFolder(spark, str(tmp_path / "out"))
    assert files.list_names("manifest") == []
    assert files.write_if_absent("manifest/1.json", "é\n")
    assert not files.write_if_absent("manifest/1.json", "other")
    assert files.read("manifest/1.json") == "é\n"
    (tmp_path / "out/manifest/2.json.draft").write_text("hal")
    assert files.write_if_absent("manifest/2.json", "half")
    assert [name for name in files.list_names("manifest") if name.endswith("json")] == ["1.json", "2.json"]
    assert files.read("manifest/2.json") == "half"
    files.remove("manifest/1.json")
    assert not files.exists("manifest/1.json")
    assert files.path_of("x") == f"{tmp_path}/out/x"
    with pytest.raises(HistoryError, match=r"1\.json"):
        files.read("manifest/1.json")


def test_unknown_file_system_error_names_the_path(spark):
    with pytest.raises(HistoryError, match="nofs://x/y"):
        HadoopFolder(spark, "nofs://x/y")
