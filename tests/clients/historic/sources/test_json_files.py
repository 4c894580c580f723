"""Tests of reading JSON documents and JSON Lines."""

from __future__ import annotations

import gzip
import json

import pytest
from support.plain_mapping import map_rows
from support.record_lines import lines_in
from support.tables import literals, mapping_of, read_source_cells, read_source_rows

from triplewire.clients.historic.errors import SourceError
from triplewire.clients.historic.execution.execution import apply_mapping_rules, build_quad_records
from triplewire.clients.historic.plan import MappingSource, SourceFieldReference
from triplewire.clients.historic.sources.json_files import read_json_lines_table
from triplewire.clients.historic.sources.sources import open_source_table

DOCUMENT = {
    "name": "station",
    "stations": [
        {"id": "a", "readings": [{"t": 1, "v": 20.5}, {"t": 2, "v": None}]},
        {"id": "b"},
        {"id": "c", "readings": [{"t": 3, "v": "x"}]},
        {"id": "d", "readings": {"one": {"t": 4}, "two": {"t": 5}}},
    ],
}


def test_json_lines_skip_blanks_and_keep_line_numbers_of_invalid_lines(spark, tmp_path):
    lines = [
        b'{"a": 1, "b": [1, {"c": "x"}]}',
        b"",
        b'{"a": "1"',
        b"  ",
        b'{"a": "\xff"}',
        b'{"a": true}  ',
        b"{'a': 1}",
        b'{"a": 1} {"a": 2}',
        b"[1]",
        b'{"a": 1},',
        b'{"a": 1}]',
        b"  7",
    ]
    (tmp_path / "a.jsonl").write_bytes(b"\xef\xbb\xbf" + b"\n".join(lines) + b"\n")
    (tmp_path / "b.jsonl.gz").write_bytes(gzip.compress(b"\r\n".join(lines[:3])))
    rows = read_source_rows(spark, tmp_path, "jsonl")
    assert [(row.file, row.line, row.fault, row.row) for row in rows] == [
        ("a.jsonl", 1, None, {"a": 1, "b": [1, {"c": "x"}]}),
        ("a.jsonl", 3, "bad line", None),
        ("a.jsonl", 5, "bad encoding", None),
        ("a.jsonl", 6, None, {"a": True}),
        ("a.jsonl", 7, "bad line", None),
        ("a.jsonl", 8, "bad line", None),
        ("a.jsonl", 9, None, [1]),
        ("a.jsonl", 10, "bad line", None),
        ("a.jsonl", 11, "bad line", None),
        ("a.jsonl", 12, None, 7),
        ("b.jsonl.gz", 1, None, {"a": 1, "b": [1, {"c": "x"}]}),
        ("b.jsonl.gz", 3, "bad line", None),
    ]
    assert rows[1].raw == '{"a": "1"'


@pytest.mark.parametrize(
    ("iterator", "expected"),
    [
        ("$.stations[*].readings[*]", [(1, 20.5), (2, None), (3, "x"), (4, None), (5, None)]),
        ("$.stations[0].readings[*]", [(1, 20.5), (2, None)]),
        ("$.stations[2].readings[0]", [(3, "x")]),
        ("$['stations'][*]['readings'][0]", [(1, 20.5), (3, "x")]),
        ("$.stations[3].readings.*", [(4, None), (5, None)]),
        ("$.nowhere[*]", []),
        ("$.name[*]", []),
    ],
)
def test_iterator_selects_array_elements_and_object_members(spark, tmp_path, iterator, expected):
    (tmp_path / "a.json").write_text(json.dumps(DOCUMENT, indent=1))
    rows = read_source_cells(spark, tmp_path / "a.json", "json", iterator=iterator)
    assert [(row["t"], row.get("v")) for row in rows] == expected


def test_invalid_document_gives_one_faulty_row_and_empty_document_none(spark, tmp_path):
    texts = {
        "a": b'[{"x": 1}, 7, {"x": [2]}]',
        "b": b'\xef\xbb\xbf[{"x": 3}]',
        "c": b'[{"x": 4}, ',
        "d": b'{"x": 5}',
        "e": b"",
        "f": b"[]",
        "g": b'[{"x": "\xff"}]',
        "h": b'{"x": 6}\n{"x": 7}\n',
        "i": b"[1] ]",
        "j": b"7",
    }
    for name, data in texts.items():
        (tmp_path / f"{name}.json").write_bytes(data)
    rows = read_source_rows(spark, tmp_path, "json", iterator="$[*]")
    assert [(row.file[0], row.line, row.fault, row.row) for row in rows] == [
        ("a", 1, None, {"x": 1}),
        ("a", 2, None, 7),
        ("a", 3, None, {"x": [2]}),
        ("b", 1, None, {"x": 3}),
        ("c", 1, "bad line", None),
        ("d", 1, None, 5),
        ("g", 1, "bad encoding", None),
        ("h", 1, "bad line", None),
        ("i", 1, "bad line", None),
    ]
    assert rows[4].raw == '[{"x": 4}, '
    assert read_source_cells(spark, tmp_path / "d.json", "json") == [{"x": 5}]


def test_mixed_type_json_values_are_mapped_by_spark_as_by_the_python_reference(spark, tmp_path):
    rows = [
        {"n": 1, "v": 1, "deep": {"list": [1, "x", 2.5]}},
        {"n": 2, "v": 1.0, "deep": {"list": []}},
        {"n": 3, "v": "1"},
        {"n": 4, "v": True, "deep": None},
        {"n": 5, "v": None},
        {"n": 6, "v": {"an": "object"}},
        {"n": 7, "v": 12345678901234567890123, "deep": {"list": [[1]]}},
        {"n": 8, "v": -1.5e300, "extra": "\u00e4 \"'\n"},
    ]
    path = tmp_path / "a.jsonl"
    path.write_text("".join(f"{json.dumps(row)}\n" for row in rows))
    subject = ("http://e/", SourceFieldReference("n", ("n",)))
    paths = {"v": ("v",), "each": ("deep", "list", None), "first": ("deep", "list", 0), "extra": ("extra",)}
    rules = literals(*(SourceFieldReference(name, steps) for name, steps in paths.items()), subject=subject)
    mapping = mapping_of(path, "jsonl", *rules)
    produced = lines_in(build_quad_records(apply_mapping_rules(open_source_table(spark, mapping.sources[0]), mapping)))
    expected, rejections = map_rows(rows, mapping)
    assert {line for line in produced if line.startswith("<")} == expected
    rejected = [json.loads(line) for line in produced if not line.startswith("<")]
    assert {row["place"]: row["reasons"] for row in rejected} == {
        number: [str(reason)] for number, reason in rejections
    }
    assert len(rejections) == 2


def test_missing_json_file_raises_source_error(spark, tmp_path):
    with pytest.raises(SourceError, match=r"none\.jsonl: there is nothing to read"):
        read_json_lines_table(spark, MappingSource("s", str(tmp_path / "none.jsonl"), "jsonl"))


def test_json_is_decoded_with_the_sources_encoding(spark, tmp_path):
    """RFC 8259 requires UTF-8 for interchange, but RML lets a source declare another encoding."""
    (tmp_path / "a.json").write_bytes(json.dumps(DOCUMENT).encode("utf-16"))
    rows = read_source_rows(spark, tmp_path / "a.json", "json", iterator="$.stations[*].readings[*]", encoding="UTF-16")
    assert [(row.line, row.row["t"]) for row in rows] == [(number, number) for number in range(1, 6)]
    (tmp_path / "a.jsonl").write_bytes('{"a": "21 °C"}\n{"a": "€"}\n'.encode("windows-1252"))
    rows = read_source_rows(spark, tmp_path / "a.jsonl", "jsonl", encoding="windows-1252")
    assert [(row.line, row.row["a"]) for row in rows] == [(1, "21 °C"), (2, "€")]
    with pytest.raises(SourceError, match="UTF-16"):
        read_source_rows(spark, tmp_path / "a.jsonl", "jsonl", encoding="UTF-16")
