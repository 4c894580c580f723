"""Parsing of JSON and YAML profile files."""

from __future__ import annotations

import json

import pytest
import yaml
from hypothesis import given
from hypothesis import strategies as st

from triplewire.broker.errors import ProfileError
from triplewire.jsap.documents import (
    MalformedProfile,
    copy_to_plain_dicts_and_lists,
    parse_document,
    read_document,
)

json_values = st.recursive(
    st.none() | st.booleans() | st.integers() | st.floats(allow_nan=False, allow_infinity=False) | st.text(),
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(st.text(), inner, max_size=3),
    max_leaves=8,
)


def test_file_suffix_selects_json_or_yaml(tmp_path):
    for name in ("a.yaml", "a.yml", "a.ysap", "a.YSAP"):
        (tmp_path / name).write_text("host: here\n")
        assert read_document(tmp_path / name) == {"host": "here"}
    for name in ("a.jsap", "a.json", "a"):
        (tmp_path / name).write_text('{"host": "here"}')
        assert read_document(tmp_path / name) == {"host": "here"}


def test_byte_order_mark_is_ignored(tmp_path):
    """Windows editors write a byte order mark, and PowerShell writes UTF-16."""
    for encoding in ("utf-8-sig", "utf-16"):
        (tmp_path / "a.jsap").write_bytes('{"host": "here"}'.encode(encoding))
        assert read_document(tmp_path / "a.jsap") == {"host": "here"}


@pytest.mark.parametrize(
    ("written", "value"),
    [
        ("no", "no"),
        ("on", "on"),
        ("truer", "truer"),
        ("true", True),
        ("2018-06-28T00:00:00", "2018-06-28T00:00:00"),
        ("12:30", "12:30"),
        ("010", "010"),
        ("1_000", "1_000"),
        ("5", 5),
        ("-1.5e+3", -1500.0),
        (".inf", ".inf"),
        ("~", None),
        ("'5'", "5"),
    ],
)
def test_yaml_scalars_such_as_no_dates_and_octals_stay_strings_unless_valid_in_json(written, value):
    assert parse_document(f"a: {written}\n", is_yaml=True) == {"a": value}


@pytest.mark.parametrize("name", ["1", "true", "1.50", "no", "~"])
def test_yaml_keys_are_read_as_strings(name):
    assert parse_document(f"{name}: x\n", is_yaml=True) == {name: "x"}


def test_yaml_anchors_and_merge_keys_are_resolved():
    content = "a: &a\n  x: 1\nb:\n  <<: *a\n  y: 2\n"
    assert parse_document(content, is_yaml=True) == {"a": {"x": 1}, "b": {"x": 1, "y": 2}}


@given(st.dictionaries(st.text(), json_values, max_size=4))
def test_json_and_yaml_parse_to_the_same_document(document):
    assert parse_document(json.dumps(document)) == document
    assert parse_document(yaml.safe_dump(document), is_yaml=True) == copy_to_plain_dicts_and_lists(document)


@pytest.mark.parametrize(
    ("content", "is_yaml", "line", "column"),
    [
        ('{"a": 1,\n "b" 2}', False, 2, 6),
        ("", False, 1, 1),
        ("a: 1\nb: [\n", True, 3, 1),
        ("a: 'x\n", True, 2, 1),
    ],
)
def test_syntax_error_has_line_and_column(content, is_yaml, line, column):
    with pytest.raises(MalformedProfile, match=rf"\(line {line}, column {column}\)") as raised:
        parse_document(content, is_yaml=is_yaml)
    assert (raised.value.line, raised.value.column) == (line, column)


@pytest.mark.parametrize("content", ["[1]", '"x"', "null", "5"])
def test_top_level_value_other_than_object_is_rejected(content):
    with pytest.raises(ProfileError, match="expected an object"):
        parse_document(content)


@pytest.mark.parametrize("depth", [200, 100_000])
def test_deep_nesting_raises_profile_error(depth):
    with pytest.raises(ProfileError, match="nested"):
        parse_document('{"a": ' + "[" * depth + "]" * depth + "}")


def test_yaml_python_tags_are_rejected():
    with pytest.raises(MalformedProfile, match="could not determine a constructor"):
        parse_document("a: !!python/object/apply:os.getcwd []", is_yaml=True)


def test_recursive_yaml_alias_is_rejected():
    with pytest.raises(ProfileError, match="nested"):
        parse_document("a: &a [*a]", is_yaml=True)


def test_unreadable_file_error_gives_the_reason(tmp_path):
    (tmp_path / "latin").write_bytes(b'{"host": "\xe9"}')
    for path, reason in (("none", "No such file"), (".", "Is a directory"), ("latin", "not in UTF-8")):
        with pytest.raises(ProfileError, match=reason):
            read_document(tmp_path / path)
