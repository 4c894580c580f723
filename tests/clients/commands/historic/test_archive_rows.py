"""Tests of the table, CSV and JSON output of archive queries."""

from __future__ import annotations

import csv
import io
import json
from datetime import UTC, datetime

import pytest

from triplewire.clients.commands.historic.archive_rows import OUTPUT_FORMATS, write_rows

XSD = "http://www.w3.org/2001/XMLSchema#"
COLUMNS = ("time", "property", "value", "sequence")
NOON = datetime(2026, 5, 4, 12, tzinfo=UTC)
ROWS = [
    (NOON, "<http://example.org/p>", f'"21.50"^^<{XSD}decimal>', 7),
    (NOON.replace(microsecond=120_000), None, '"a \\"b\\"\\n,"@en', 8),
    (NOON, "_:b", f'"NaN"^^<{XSD}double>', 9),
    (NOON, "_:b", f'"12345678901234567890"^^<{XSD}integer>', 10),
    (NOON, "_:b", '"7"', 11),
]


def render_rows(format_, rows=ROWS):
    out = io.StringIO()
    write_rows(iter(rows), COLUMNS, format_, out)
    return out.getvalue()


def test_csv_output_has_lexical_forms_without_term_syntax():
    rows = list(csv.reader(io.StringIO(render_rows("csv"))))
    assert rows[0] == list(COLUMNS)
    assert rows[1] == ["2026-05-04T12:00:00Z", "http://example.org/p", "21.50", "7"]
    assert rows[2] == ["2026-05-04T12:00:00.12Z", "", 'a "b"\n,', "8"]


def test_json_output_has_exact_numbers_and_omits_nulls():
    rows = [json.loads(line) for line in render_rows("json").splitlines()]
    assert [row["value"] for row in rows] == [21.5, 'a "b"\n,', "NaN", 12345678901234567890, "7"]
    assert "property" not in rows[1]


@pytest.mark.parametrize(("text", "datatype"), [("5", "int"), ("1767607200000000001", "long")])
def test_json_output_has_an_integer_for_a_derived_datatype(text, datatype):
    line = render_rows("json", [(NOON, "_:b", f'"{text}"^^<{XSD}{datatype}>', 1)])
    assert repr(json.loads(line)["value"]) == text


def test_table_output_aligns_columns_and_escapes_line_feeds():
    lines = render_rows("table").splitlines()
    assert len(lines) == 1 + len(ROWS)
    assert len({line.index(word) for line, word in zip(lines, ["value", "21.50", "a "], strict=False)}) == 1
    assert "\\u000A" in lines[2]


@pytest.mark.parametrize("format_", OUTPUT_FORMATS)
def test_empty_result_prints_at_most_the_header(format_):
    assert render_rows(format_, []).split() in ([], ["time,property,value,sequence"], list(COLUMNS))
