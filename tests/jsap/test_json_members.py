"""Type-checked access to the members of a JSON document."""

from __future__ import annotations

import pytest

from triplewire.broker.errors import ProfileError
from triplewire.jsap.json_members import (
    copy_json_as_immutable,
    copy_json_as_mutable,
    get_boolean,
    get_object,
    get_string,
    get_strings,
    join_dotted_path,
)


def test_absent_member_gives_empty_object_none_or_default():
    assert get_object({}, "a") == {}
    assert get_string({}, "a") is None
    assert get_strings({"a": None}, "a") is None
    assert get_boolean({}, "a", default=True) is True


@pytest.mark.parametrize(
    ("read", "value", "expected"),
    [
        (get_object, [1], "expected an object, not an array"),
        (get_object, "x", "expected an object, not a string"),
        (get_string, 5, "expected a string, not a number"),
        (get_string, {}, "expected a string, not an object"),
        (get_strings, [1], "expected a string or an array of strings"),
        (get_strings, {}, "expected a string or an array of strings"),
        (
            lambda holder, name, path: get_boolean(holder, name, path, default=True),
            1,
            "expected true or false",
        ),
    ],
)
def test_wrong_member_type_error_has_the_path(read, value, expected):
    with pytest.raises(ProfileError, match=expected) as raised:
        read({"b": value}, "b", "a")
    assert raised.value.path == "a.b"


def test_single_string_is_read_as_a_one_element_list():
    assert get_strings({"a": "x"}, "a") == ("x",)
    assert get_strings({"a": ["x", "y"]}, "a") == ("x", "y")
    assert get_strings({"a": []}, "a") == ()


@pytest.mark.parametrize(("value", "expected"), [(True, True), (False, False), ("true", True), ("False", False)])
def test_boolean_member_may_be_a_string(value, expected):
    """YAML authors often quote booleans, and SEPA's Java client accepts both."""
    assert get_boolean({"a": value}, "a", default=not expected) is expected


def test_immutable_json_copy_rejects_assignment_and_ignores_changes_to_its_source():
    source = {"a": [{"b": 1}]}
    copy = copy_json_as_immutable(source)
    source["a"][0]["b"] = 2
    assert copy["a"][0]["b"] == 1
    with pytest.raises(TypeError):
        copy["a"] = 1
    with pytest.raises(TypeError):
        copy["a"][0]["b"] = 1


def test_changing_a_mutable_json_copy_leaves_the_immutable_original_unchanged():
    copy = copy_json_as_immutable({"a": [{"b": 1}]})
    mine = copy_json_as_mutable(copy)
    mine["a"].append(2)
    assert mine == {"a": [{"b": 1}, 2]}
    assert copy_json_as_mutable(copy) == {"a": [{"b": 1}]}


def test_member_paths_are_joined_with_dots():
    assert join_dotted_path("", "host") == "host"
    assert join_dotted_path("queries.SENT", "sparql") == "queries.SENT.sparql"
