"""Tests of Parquet and ORC sources, whose typed columns follow R2RML's natural mapping (10.2)."""

from __future__ import annotations

import pytest
from support.record_lines import lines_in
from support.tables import literals, mapping_of, read_source_rows

from triplewire.clients.historic.errors import SourceError
from triplewire.clients.historic.execution.execution import apply_mapping_rules, build_quad_records
from triplewire.clients.historic.plan import MappingSource
from triplewire.clients.historic.sources.sources import open_source_table

XSD = "http://www.w3.org/2001/XMLSchema#"
# Each entry has a Spark SQL expression and its expected literal.
LITERALS_BY_TYPE = {
    "tiny": ("CAST(-7 AS TINYINT)", f'"-7"^^<{XSD}integer>'),
    "long": ("9223372036854775807L", f'"9223372036854775807"^^<{XSD}integer>'),
    "double": ("CAST(20.5 AS DOUBLE)", f'"2.05E1"^^<{XSD}double>'),
    "float": ("CAST(0.1 AS FLOAT)", f'"1.0E-1"^^<{XSD}double>'),
    "infinite": ("CAST('-Infinity' AS DOUBLE)", f'"-INF"^^<{XSD}double>'),
    "decimal": ("CAST(20.50 AS DECIMAL(10,3))", f'"20.5"^^<{XSD}decimal>'),
    "whole": ("CAST(100 AS DECIMAL(38,0))", f'"100"^^<{XSD}decimal>'),
    "true": ("true", f'"true"^^<{XSD}boolean>'),
    "date": ("DATE'2026-02-28'", f'"2026-02-28"^^<{XSD}date>'),
    "zoned": ("TIMESTAMP'2026-02-28T10:30:00.25+02:00'", f'"2026-02-28T08:30:00.25Z"^^<{XSD}dateTime>'),
    "unzoned": ("TIMESTAMP_NTZ'2026-02-28 10:30:00'", f'"2026-02-28T10:30:00"^^<{XSD}dateTime>'),
    "binary": ("X'00ffab'", f'"00FFAB"^^<{XSD}hexBinary>'),
    "text": ("'say \\\"hi\\\"'", '"say \\"hi\\""'),
    "empty": ("''", '""'),
}


@pytest.mark.parametrize("format_", ["parquet", "orc"])
def test_parquet_and_orc_columns_give_literals_of_matching_xsd_type_and_nulls_give_none(spark, tmp_path, format_):
    columns = ", ".join(f"{expression} AS `{name}`" for name, (expression, _) in LITERALS_BY_TYPE.items())
    nulls = ", ".join(f"NULLIF({expression}, {expression})" for expression, _ in LITERALS_BY_TYPE.values())
    frame = spark.sql(f"SELECT 1 AS n, {columns} UNION ALL SELECT 2, {nulls}")
    frame.write.format(format_).save(str(tmp_path / "in"))
    mapping = mapping_of(tmp_path / "in", format_, *literals(*LITERALS_BY_TYPE), nulls=())
    produced = lines_in(build_quad_records(apply_mapping_rules(open_source_table(spark, mapping.sources[0]), mapping)))
    assert set(produced) == {
        f"<http://e/1> <urn:{name}> {literal} ." for name, (_, literal) in LITERALS_BY_TYPE.items()
    }


@pytest.mark.parametrize("format_", ["parquet", "orc"])
def test_rows_are_numbered_per_file_and_include_partition_columns(spark, tmp_path, format_):
    frame = spark.range(6).selectExpr("id AS n", "DATE'2026-01-01' + CAST(id DIV 3 AS INT) AS day")
    frame.coalesce(1).write.format(format_).partitionBy("day").save(str(tmp_path / "in"))
    assert (tmp_path / "in" / "_SUCCESS").exists()
    rows = read_source_rows(spark, tmp_path / "in", format_)
    assert sorted((row.row["day"], row.line, row.row["n"]) for row in rows) == [
        (f"2026-01-0{1 + number // 3}", 1 + number % 3, number) for number in range(6)
    ]
    assert '{"n":0,"day":"2026-01-01"}' in {row.raw for row in rows}


def test_mapping_an_array_column_to_a_literal_rejects_the_row(spark, tmp_path):
    spark.sql("SELECT 1 AS n, array(1, 2) AS list").write.parquet(str(tmp_path / "in"))
    mapping = mapping_of(tmp_path / "in", "parquet", *literals("list"))
    (line,) = lines_in(build_quad_records(apply_mapping_rules(open_source_table(spark, mapping.sources[0]), mapping)))
    assert '"reasons":["not a value"]' in line


@pytest.mark.parametrize("format_", ["parquet", "orc"])
def test_missing_or_wrongly_formatted_file_raises_source_error(spark, tmp_path, format_):
    with pytest.raises(SourceError, match="none"):
        open_source_table(spark, MappingSource("s", str(tmp_path / "none"), format_))
    (tmp_path / "empty").mkdir()
    with pytest.raises(SourceError, match="empty"):
        open_source_table(spark, MappingSource("s", str(tmp_path / "empty"), format_))
    (tmp_path / "in").write_text("x,y\n1,2\n")
    with pytest.raises(SourceError, match="in can't be read as"):
        open_source_table(spark, MappingSource("s", str(tmp_path / "in"), format_))
