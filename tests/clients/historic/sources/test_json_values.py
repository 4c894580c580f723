"""Tests of the Spark expressions that parse JSON and follow paths."""

from __future__ import annotations

import json

import pytest
from pyspark.sql import functions as F

from triplewire.clients.historic.errors import SourceError
from triplewire.clients.historic.sources.table import (
    _format_json_path_member,
    apply_json_path_segment_to_each,
    expand_json_children,
    get_json_at_path,
    parse_json_with_end_marker,
    strip_json_end_marker,
)

TEXTS = (
    "1",
    ' {"a": [1]} ',
    '"x"',
    "null",
    "",
    "1 2",
    "1,2",
    "1]",
    "1}",
    '1,"x":2',
    "[1",
    '{"a":1}{"a":2}',
    "nul",
)


def test_json_text_with_trailing_content_parses_as_null(spark):
    frame = spark.createDataFrame([(text,) for text in TEXTS], "text string")
    result = frame.select(
        "text", F.to_json(strip_json_end_marker(parse_json_with_end_marker(F.col("text")))).alias("value")
    ).collect()
    values = {row.text: row.value and json.loads(row.value) for row in result}
    assert [text for text in TEXTS if values[text] is None] == [*TEXTS[3:]]
    assert [values[text] for text in TEXTS[:3]] == [1, {"a": [1]}, "x"]


def test_json_path_selects_members_and_array_elements_and_gives_null_if_absent(spark):
    document = {"a b": {"it's": [1, {"x": 2}], 'say "x"': 3, "1a": 4}, "o": {"x": 5, "y": 6}}
    value = F.try_parse_json(F.lit(json.dumps(document)))
    one = F.array(get_json_at_path(value, ("o",), "variant"))
    columns = {
        "quote": get_json_at_path(value, ("a b", "it's", 1, "x"), "string"),
        "quotes": get_json_at_path(value, ("a b", 'say "x"'), "string"),
        "digit": get_json_at_path(value, ("a b", "1a"), "string"),
        "nothing": get_json_at_path(value, ("a b", 7), "string"),
        "root": F.to_json(get_json_at_path(value, (), "variant")),
        "members": F.to_json(expand_json_children(one)),
        "each": F.to_json(apply_json_path_segment_to_each(one, "x")),
    }
    (row,) = spark.range(1).select(*[column.alias(name) for name, column in columns.items()]).collect()
    assert json.loads(row.root) == document
    assert row[:4] == ("2", "3", "4", None)
    assert (row.members, row.each) == ("[5,6]", "[5]")


def test_member_name_with_both_kinds_of_quotes_is_rejected():
    """Spark's JSON paths have no escapes."""
    with pytest.raises(SourceError, match="both kinds of quotes"):
        _format_json_path_member("a'\"")
