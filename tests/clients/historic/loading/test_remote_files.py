"""Tests of fetching parts through Hadoop's file systems."""

import pytest
from support.hand_made_parts import observations, write_parts

from triplewire.clients.historic.loading.loading import create_hadoop_fetcher
from triplewire.clients.historic.part_files import NQuadsPartFiles, PartFilesError

LINES = observations(50)


def test_gzipped_nquads_files_fetched_through_hadoop_arrive_complete(tmp_path, spark):
    write_parts(tmp_path / "a b", LINES, 3, gzipped=True)
    files = NQuadsPartFiles("hdfs://there", create_hadoop_fetcher(spark, f"file://{tmp_path}/a b/"))
    stream = files.open_concatenated(lambda _: None)
    assert b"".join(iter(stream.read, b"")) == b"".join(LINES)


def test_missing_remote_file_raises_file_not_found(tmp_path, spark):
    with pytest.raises(FileNotFoundError, match=r"none\.nq"):
        create_hadoop_fetcher(spark, tmp_path.as_uri())("none.nq", tmp_path / "copy")
    with pytest.raises(PartFilesError, match="never finished"):
        NQuadsPartFiles("hdfs://there", create_hadoop_fetcher(spark, tmp_path.as_uri()))


def test_unknown_file_system_scheme_raises_parts_error(tmp_path, spark):
    with pytest.raises(PartFilesError, match="nowhere"):
        NQuadsPartFiles("nowhere://there", create_hadoop_fetcher(spark, "nowhere://there"))
