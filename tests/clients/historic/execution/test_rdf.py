"""Tests of N-Triples and N-Quads files as sources."""

from __future__ import annotations

import gzip
import json

import pytest
from support.record_lines import lines_in

from triplewire.clients.historic.errors import SourceError
from triplewire.clients.historic.execution.rdf import parse_lines_to_quad_records, read_rdf_table
from triplewire.clients.historic.mapping_run import run_mapping
from triplewire.clients.historic.parts.quarantine import add_line_numbers
from triplewire.clients.historic.plan import MappingPlan, MappingSource

LINES = (
    "# a comment",
    "<http://e/s> <http://e/p> <http://e/o> .",
    "",
    '<http://e/s>\t<http://e/p>   "caf\\u00E9"^^<http://www.w3.org/2001/XMLSchema#string>.# behind it',
    "<http://e/s> <http://e/p> .",
    '_:b <http://e/p> "x"@EN <http://e/g> .',
    "<http://e/s> <http://e/p> _:b _:c .",
    "  <http://e/s> <not absolute> 1 .",
    "<http://e/s> <http://e/p> 1 . <http://e/s> <http://e/p> 2 .",
    "@prefix e: <http://e/> .",
)
GENID = "<http://base/.well-known/genid/a%20b.nq-"


def test_valid_lines_are_canonicalized_and_invalid_lines_are_rejected(spark, tmp_path):
    (tmp_path / "a b.nq").write_text("\n".join(LINES))
    table = read_rdf_table(spark, MappingSource("s", str(tmp_path), "nquads"))
    produced = parse_lines_to_quad_records(table, "http://base/")
    result = lines_in(produced)
    quads = [line for line in result if line.startswith("<")]
    assert quads == [
        "<http://e/s> <http://e/p> <http://e/o> .",
        '<http://e/s> <http://e/p> "caf\u00e9" .',
        f'{GENID}b> <http://e/p> "x"@en <http://e/g> .',
        f"<http://e/s> <http://e/p> {GENID}b> {GENID}c> .",
    ]
    assert sum(row.rows for row in produced.collect()) == 8
    broken = [json.loads(line) for line in result if not line.startswith("<")]
    assert {row["raw"]: row["reasons"] for row in broken} == {LINES[number]: ["bad line"] for number in (4, 7, 8, 9)}
    lines = add_line_numbers(table.dataframe, table).select("line", "raw").collect()
    assert {row.line: row.raw for row in lines} == {
        number: line for number, line in enumerate(LINES, 1) if line and not line.startswith("#")
    }


def test_equally_named_files_in_two_directories_get_distinct_blank_node_iris(spark, tmp_path):
    for place in ("a", "b"):
        (tmp_path / place).mkdir()
        (tmp_path / place / "x.nt").write_text("_:n <http://e/p> 1 .\n".replace(" 1 ", " <http://e/o> "))
    names = {}
    for path in (str(tmp_path), f"{tmp_path}/*/x.nt", f"{tmp_path}/a", f"{tmp_path}/a/x.nt"):
        lines = lines_in(
            parse_lines_to_quad_records(read_rdf_table(spark, MappingSource("s", path, "ntriples")), "http://base/")
        )
        names[path.removeprefix(str(tmp_path))] = [line.split("genid/")[1].split(">")[0] for line in lines]
    assert {path: sorted(result) for path, result in names.items()} == {
        "": ["a%2Fx.nt-n", "b%2Fx.nt-n"],
        "/*/x.nt": ["a%2Fx.nt-n", "b%2Fx.nt-n"],
        "/a": ["x.nt-n"],
        "/a/x.nt": ["x.nt-n"],
    }


def test_ntriples_source_is_converted_without_mapping_rules_and_deduplicated(spark, tmp_path):
    (tmp_path / "in").mkdir()
    (tmp_path / "in" / "a.nt").write_text(f"{LINES[1]}\n{LINES[4]}\n")
    (tmp_path / "in" / "b.nt.gz").write_bytes(gzip.compress(f"{LINES[1]}\n".encode() + b'<a:a> <a:b> "\xff" .\n'))
    mapping = MappingPlan((MappingSource("s", str(tmp_path / "in"), "ntriples"),), ())
    report = run_mapping(spark, mapping, {}, str(tmp_path / "out"))
    assert (report.rows, report.quads, report.duplicates) == (4, 1, 1)
    assert report.reasons == {"bad line": 1, "bad encoding": 1}


def test_missing_rdf_file_raises_source_error(spark, tmp_path):
    with pytest.raises(SourceError, match="none"):
        read_rdf_table(spark, MappingSource("s", str(tmp_path / "none.nt"), "ntriples"))
