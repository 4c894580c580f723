"""Tests of how long results are truncated."""

from __future__ import annotations

import json
from itertools import pairwise

from hypothesis import given
from hypothesis import strategies as st

from triplewire.clients.mcp.limits import McpLimits
from triplewire.clients.mcp.truncation import (
    TruncatingResultsParser,
    json_size_bytes,
    take_rows_within_limits,
)

CELLS = st.text(st.characters(exclude_characters="\t\n", codec="utf-8"), min_size=1, max_size=8)
ROWS = st.lists(st.tuples(CELLS, st.none() | CELLS), max_size=12)


def truncate(data, limits, rows=1000, *, cuts=(), triples=False):
    results = TruncatingResultsParser(limits, rows, is_ntriples_input=triples)
    offsets = [0, *sorted(cuts), len(data)]
    is_complete = True
    for begin, end in pairwise(offsets):
        is_complete = results.feed(data[begin:end])
    return results.build_results_json(is_complete=is_complete)


@given(ROWS, st.integers(1, 12), st.integers(10, 200), st.lists(st.integers(0, 60), max_size=3))
def test_results_are_a_prefix_within_limits_with_exact_count_for_any_chunking(rows, most, space, cuts):
    data = "?a\t?b\n" + "".join(f"{a}\t{b or ''}\n" for a, b in rows)
    read = data.encode()
    got = truncate(read, McpLimits(answer_bytes=space), most, cuts=[min(cut, len(read)) for cut in cuts])
    assert got["vars"] == ["a", "b"]
    assert got["rows"] == [list(row) for row in rows[: len(got["rows"])]]
    assert got["count"] == len(rows)
    assert len(got["rows"]) <= most
    assert json_size_bytes(got["rows"]) <= space + 2
    assert ("note" in got) == (len(got["rows"]) < len(rows))


def test_row_count_is_marked_as_lower_bound_if_response_body_is_not_fully_read():
    data = b"?a\n" + b"1\n" * 1000
    results = TruncatingResultsParser(McpLimits(scanned_bytes=100, rows=5), 5, is_ntriples_input=False)
    assert results.feed(data[:100])
    assert not results.feed(data[100:200])
    document = results.build_results_json(is_complete=False)
    assert document["count_is_exact"] is False
    assert document["count"] < 1000
    assert f"of at least {document['count']} rows" in document["note"]


def test_results_parser_converts_booleans_triples_and_empty_tables_to_json():
    assert truncate(b"true", McpLimits()) == {"boolean": True}
    assert truncate(b"false\n", McpLimits()) == {"boolean": False}
    assert truncate(b"<a> <b> <c> .\n", McpLimits(), triples=True) == {
        "triples": ["<a> <b> <c> ."],
        "count": 1,
    }
    assert truncate(b"", McpLimits(), triples=True) == {"triples": [], "count": 0}
    assert truncate(b"\n\n", McpLimits()) == {"vars": [], "rows": [[]], "count": 1}
    assert truncate(b"?x\n", McpLimits()) == {"vars": ["x"], "rows": [], "count": 0}


def test_variable_named_true_is_not_a_boolean_result():
    assert truncate(b"?true\n1\n", McpLimits()) == {"vars": ["true"], "rows": [["1"]], "count": 1}


def test_rows_are_kept_only_while_their_json_size_fits_the_byte_limit():
    rows = [["a"], ["é"], ["c" * 50]]
    included, used = take_rows_within_limits(rows, 3, 20)
    assert included == [["a"], ["é"]]
    assert used == len(json.dumps(included, ensure_ascii=False, separators=(",", ":")).encode()) - 1
