"""Tests of the JSONPath parser."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from triplewire.clients.historic.errors import MappingProblem
from triplewire.clients.historic.references import parse_json_path


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("$", ()),
        ("$.a.b", ("a", "b")),
        ("a.b", ("a", "b")),
        ("$['a b']", ("a b",)),
        ('$["a\\"b"]', ('a"b',)),
        ("$['it\\'s']", ("it's",)),
        ("['x y'].z", ("x y", "z")),
        ("Country Code", ("Country Code",)),
        ("$.a[0].b", ("a", 0, "b")),
        ("$.a[*]", ("a", None)),
        ("$[*]", (None,)),
        ("$.[*]", (None,)),
        ("$.a.[0].['b']", ("a", 0, "b")),
        ("_id.$oid", ("_id", "$oid")),
        ("$.a.*", ("a", None)),
        ("$.größe", ("größe",)),
        ("$.a-b_c", ("a-b_c",)),
        ("$['']", ("",)),
    ],
)
def test_json_path_is_parsed_into_names_indexes_and_wildcards(text, expected):
    assert parse_json_path(text) == expected


@pytest.mark.parametrize(
    "text", ["$.students[*]]", "$..a", "$..[*]", "$.a[?(@.b)]", "$.a[1:2]", "$.", "a..b", "", "$a", "$['a", "$[01]"]
)
def test_filters_slices_descendants_and_malformed_paths_are_rejected(text):
    with pytest.raises(MappingProblem, match="supported JSONPath"):
        parse_json_path(text)


@given(st.lists(st.text(min_size=0, max_size=8) | st.integers(0, 99), max_size=5))
def test_any_member_name_can_be_written_in_quotes(steps):
    written = "$" + "".join(
        f"[{step}]" if isinstance(step, int) else "['" + step.replace("\\", "\\\\").replace("'", "\\'") + "']"
        for step in steps
    )
    if any(isinstance(step, str) and "\n" in step for step in steps):
        return
    assert parse_json_path(written) == tuple(steps)
