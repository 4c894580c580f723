"""Tests of reading an archive that has moved, whose sink log still has the old paths."""

from __future__ import annotations

import json

from pyspark.sql import functions as F

from triplewire.clients.historic.archive.archive import (
    SPARK_SINK_LOG_FOLDER,
    UNCOMPACTED_ROW_SCHEMA,
    Archive,
    ArchiveManifest,
    list_sink_files_if_moved,
)
from triplewire.clients.historic.journal.origin import JournalPosition

FOLDER = "live/00000001/changes"


class FakeHadoopFolder:
    """Stand-in for `HadoopFolder` that reads a local path without Spark."""

    def __init__(self, path):
        self.path = path
        self.uri = path.as_uri()

    def list_names(self, name):
        return sorted(file.name for file in (self.path / name).iterdir())

    def read(self, name):
        return (self.path / name).read_text()


def write_sink_log(path, **texts):
    """Write the files of a sink log. An entry that starts with `-` removes a path."""
    log = path / FOLDER / SPARK_SINK_LOG_FOLDER
    log.mkdir(parents=True)
    for name, entries in texts.items():
        lines = [
            json.dumps({"path": entry.lstrip("-"), "action": "delete" if entry[0] == "-" else "add"})
            for entry in entries
        ]
        (log / name.strip("_").replace("__", ".")).write_text("\n".join(["v1", *lines]))


def test_files_of_moved_archive_are_listed_from_newest_compacted_spark_log_onward(tmp_path):
    old = f"file:///old%20place/{FOLDER}/day=2026-05-04"
    write_sink_log(tmp_path, _8=[f"{old}/z"], _9__compact=[f"{old}/a", f"{old}/b%20c"], _10=[f"{old}/d", f"-{old}/a"])
    assert list_sink_files_if_moved(FakeHadoopFolder(tmp_path), FOLDER) == [
        "day=2026-05-04/b c",
        "day=2026-05-04/d",
    ]


def test_moved_file_listing_is_none_for_an_archive_at_its_original_path(tmp_path):
    write_sink_log(tmp_path, _0=[f"{tmp_path.as_uri()}/{FOLDER}/day=2026-05-04/a"])
    assert list_sink_files_if_moved(FakeHadoopFolder(tmp_path), FOLDER) is None


def test_moved_archive_reads_only_files_in_spark_log_and_keeps_their_day_column(spark, tmp_path):
    schema = spark.createDataFrame([], UNCOMPACTED_ROW_SCHEMA).schema
    row = [F.lit(None).cast(field.dataType).alias(field.name) for field in schema if field.name != "day"]
    rows = spark.range(1).select(*row, F.lit("2026-05-04").cast("date").alias("day"))
    changes = tmp_path / FOLDER
    for _ in range(2):
        rows.coalesce(1).write.mode("append").partitionBy("day").parquet(str(changes))
    first, _ = sorted((changes / "day=2026-05-04").glob("*.parquet"))
    write_sink_log(tmp_path, _0=[f"file:///old/{FOLDER}/day=2026-05-04/{first.name}"])
    manifest = ArchiveManifest("urn:a", 1, JournalPosition(0, "e"), 0, ())
    result = Archive(spark, str(tmp_path)).read_uncompacted_rows(manifest).select(F.col("day").cast("string")).collect()
    assert [day for (day,) in result] == ["2026-05-04"]
