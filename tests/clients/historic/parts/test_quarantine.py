"""Tests of counting and writing rejected rows."""

from __future__ import annotations

import json

import pytest

from triplewire.clients.historic.execution.execution import apply_mapping_rules, build_quad_records
from triplewire.clients.historic.parts.parts import PartFileSettings, write_sorted_quad_records
from triplewire.clients.historic.parts.quarantine import RejectedRowQuarantine
from triplewire.clients.historic.parts.quarantine_folder import (
    MAX_REJECTED_ROW_TEXT_CHARS,
    check_local_quarantine,
    write_local_quarantine,
)
from triplewire.clients.historic.plan import (
    MappingPlan,
    MappingSource,
    NumberFormat,
    QuadMappingRule,
    SourceFieldReference,
    StringTemplate,
    TermMap,
    TermType,
)
from triplewire.clients.historic.sources.sources import open_source_table

SUBJECT = TermMap(StringTemplate(("http://e/", SourceFieldReference("x"))), TermType.IRI)
VALUE = TermMap(SourceFieldReference("y"), TermType.LITERAL, value_format=NumberFormat())
LONG_CELL = "z" * (MAX_REJECTED_ROW_TEXT_CHARS + 5)


def build_quarantine(spark, folder, out, *names):
    """Map the same two columns of each named source, and return the run's quarantine."""
    sources = tuple(MappingSource(name, str(folder / name), "csv") for name in names)
    rules = tuple(QuadMappingRule(name, SUBJECT, SUBJECT, VALUE, rejects_row_on_null_term=True) for name in names)
    mapping = MappingPlan(sources, rules)
    tables = [open_source_table(spark, source) for source in sources]
    first, *others = [build_quad_records(apply_mapping_rules(table, mapping)) for table in tables]
    for frame in others:
        first = first.unionByName(frame)
    return RejectedRowQuarantine(spark, write_sorted_quad_records(first, str(out), PartFileSettings(), None), tables)


@pytest.fixture(scope="module")
def found(spark, tmp_path_factory):
    """Return the quarantine of two sources and its folder.

    One source has two files, and one file repeats its header.
    """
    folder = tmp_path_factory.mktemp("quarantine")
    (folder / "one").mkdir()
    (folder / "one" / "a.csv").write_text(f"x,y\n1,1\n2,bad\nx,y\n3,\n,bad\n4,{LONG_CELL}\n")
    (folder / "one" / "b.csv").write_text("x,y\n5,5,5\n")
    (folder / "two").write_text("x,y\n6,also bad\n")
    return build_quarantine(spark, folder, folder / "out", "one", "two"), folder


def test_rejections_are_counted_by_reason_and_repeated_header_is_ignored(found):
    quarantine, _ = found
    rows, reasons = quarantine.count_rejections()
    assert rows == 6
    assert reasons == {"bad number": 4, "missing value": 1, "too many columns": 1}


def test_rejected_rows_are_written_sorted_with_line_numbers_and_truncated_text(found):
    quarantine, folder = found
    earlier_row = {"file": "a", "line": 1, "source": "a", "reasons": ["bad line"], "why": [], "raw": ""}
    write_local_quarantine(folder / "rejected", [earlier_row])
    quarantine.write(str(folder / "rejected"))
    (file,) = (folder / "rejected").glob("*.json")
    assert check_local_quarantine(folder / "rejected") == [file.name]
    rows = [json.loads(line) for line in file.read_text().splitlines()]
    assert [
        (row["file"].rpartition("/")[2], row["line"], row["source"], row["reasons"], row["raw"][:9]) for row in rows
    ] == [
        ("a.csv", 3, "one", ["bad number"], "2,bad"),
        ("a.csv", 5, "one", ["missing value"], "3,"),
        ("a.csv", 6, "one", ["bad number"], ",bad"),
        ("a.csv", 7, "one", ["bad number"], "4,zzzzzzz"),
        ("b.csv", 2, "one", ["too many columns"], "5,5,5"),
        ("two", 2, "two", ["bad number"], "6,also ba"),
    ]
    assert len(rows[3]["raw"]) == MAX_REJECTED_ROW_TEXT_CHARS
    assert rows[0]["why"] == ["y: 'bad' is not a number with a decimal point"]
    assert quarantine.read_example_per_reason(str(folder / "rejected"))["bad number"] == (
        f"{folder}/one/a.csv:3: y: 'bad' is not a number with a decimal point"
    )


def test_run_without_rejected_rows_creates_no_folder_for_them(spark, tmp_path):
    (tmp_path / "one").write_text("x,y\n1,1\n")
    quarantine = build_quarantine(spark, tmp_path, tmp_path / "out", "one")
    assert quarantine.count_rejections() == (0, {})
    assert quarantine.build_rejected_rows_dataframe() is None
    quarantine.write(str(tmp_path / "rejected"))
    assert not (tmp_path / "rejected").exists()
