"""Tests of resolving references in a source table."""

from __future__ import annotations

import json

import pytest

from triplewire.clients.historic.errors import SourceError
from triplewire.clients.historic.plan import MappingSource, SourceFieldReference
from triplewire.clients.historic.sources.table import SourceTable, path_segments_before_wildcard

ROW = (
    "named_struct('x', 'NA', 'y', named_struct('z', array(10, 20), 'd', array(-999.0D, double('NaN'), 1.5D)),"
    " 'j', parse_json('{\"k\": [7]}'))"
)


@pytest.fixture(scope="module")
def table(spark):
    frame = spark.range(1000).selectExpr(f"{ROW} AS row")
    return SourceTable(MappingSource("s", "", "parquet", nulls=("NA", "-")), frame, frame)


def test_field_references_read_structs_arrays_and_json_and_turn_no_data_values_to_null(spark, table):
    references = {
        "text": SourceFieldReference("x"),
        "struct": SourceFieldReference("y.z[1]", ("y", "z", 1)),
        "over": SourceFieldReference("y.z[9]", ("y", "z", 9)),
        "json": SourceFieldReference("j.k[0]", ("j", "k", 0)),
    }
    cells = {name: table.resolve_field_reference(reference) for name, reference in references.items()}
    numbers = [
        table.resolve_field_reference(SourceFieldReference("y.d", ("y", "d", place), missing_value_markers=("-999",)))[
            0
        ]
        for place in range(3)
    ]
    columns = [column.alias(name) for name, (column, _) in cells.items()]
    (row,) = table.dataframe.limit(1).select(*columns, *numbers).collect()
    assert row[-3:] == (None, None, 1.5)
    assert (row.text, row.struct, row.over, json.loads(row.json.toJson())) == (None, 20, None, 7)
    assert [type_.typeName() for _, type_ in cells.values()] == ["string", "integer", "integer", "variant"]


@pytest.mark.parametrize(
    "reference",
    [SourceFieldReference("w"), SourceFieldReference("X"), SourceFieldReference("y.w", ("y", "w"))],
)
def test_missing_column_error_lists_available_columns(table, reference):
    with pytest.raises(SourceError, match=rf"s: there is no column '{reference.name}'; the columns are x, y, j"):
        table.resolve_field_reference(reference)


def test_table_sample_has_about_the_requested_fraction_and_the_same_size_each_time(table):
    counts = {table.sample(0.1).dataframe.count() for _ in range(2)}
    assert len(counts) == 1
    assert 50 < counts.pop() < 200


def test_path_prefix_ends_at_first_wildcard():
    assert path_segments_before_wildcard(("a", 0, None, "b")) == ("a", 0)
    assert path_segments_before_wildcard(("a",)) == ("a",)
    assert path_segments_before_wildcard(()) == ()
