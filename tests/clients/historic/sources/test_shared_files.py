"""Tests of remote sources that the driver must unpack."""

from __future__ import annotations

import pytest
from support.spreadsheets import write_spreadsheet

from triplewire.clients.historic import map_to_quads
from triplewire.clients.historic.spark.internals import get_hadoop_configuration

MAPPING = """
base = "http://e/"
sensor = {{ column = "$title" }}
source = {{ path = "viewfs://{suffix}/in/two tables.{suffix}" }}
time = {{ column = "time", zone = "UTC" }}
observation = [{{ property = "t", value = "t" }}]
"""
TABLE = "time,t\n2024-01-01,1.5\n2024-01-02,2.5\n"


@pytest.mark.parametrize("suffix", ["csv", "xlsx"])
def test_remote_file_with_titled_tables_is_mapped(spark, tmp_path, suffix):
    text = f"North\n{TABLE}South\n{TABLE}"
    (tmp_path / "two tables.csv").write_text(text)
    write_spreadsheet(tmp_path / "two tables.xlsx", [line.split(",") for line in text.splitlines()])
    (tmp_path / "m.toml").write_text(MAPPING.format(suffix=suffix))
    get_hadoop_configuration(spark).set(f"fs.viewfs.mounttable.{suffix}.link./in", tmp_path.as_uri())
    with map_to_quads(spark, tmp_path / "m.toml") as result:
        sensors = [row.object for row in result.quads.where("predicate LIKE '%madeBySensor>'").collect()]
    assert sorted(sensors) == [f"<http://e/sensor/{name}>" for name in ("North", "North", "South", "South")]


def test_remote_folder_of_workbooks_is_mapped_and_named_in_rejected_rows(spark, tmp_path):
    (tmp_path / "books").mkdir()
    for name in ("a", "b"):
        write_spreadsheet(tmp_path / "books" / f"{name}.xlsx", [["time", "t"], ["2024-01-01", 1.5], ["never", 2.5]])
    mapping = MAPPING.format(suffix="folder").replace("$title", "$file")
    (tmp_path / "m.toml").write_text(mapping.replace('two tables.folder"', 'books", format = "csv"'))
    get_hadoop_configuration(spark).set("fs.viewfs.mounttable.folder.link./in", tmp_path.as_uri())
    with map_to_quads(spark, tmp_path / "m.toml") as result:
        places = sorted((row.file, row.line) for row in result.rejected.collect())
    assert places == [(f"viewfs://folder/in/books/{name}.xlsx", 3) for name in ("a", "b")]
