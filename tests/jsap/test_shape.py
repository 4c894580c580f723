"""Type-checked access to the members of a JSON document."""

from __future__ import annotations

import pytest

from triplewire.broker.errors import ProfileError
from triplewire.jsap.shape import at, flag, frozen, members, strings, text, thawed


def test_absent_member_gives_empty_object_none_or_default():
    assert members({}, "a") == {}
    assert text({}, "a") is None
    assert strings({"a": None}, "a") is None
    assert flag({}, "a", default=True) is True


@pytest.mark.parametrize(
    ("read", "value", "expected"),
    [
        (members, [1], "expected an object, not an array"),
        (members, "x", "expected an object, not a string"),
        (text, 5, "expected a string, not a number"),
        (text, {}, "expected a string, not an object"),
        (strings, [1], "expected a string or an array of strings"),
        (strings, {}, "expected a string or an array of strings"),
        (lambda holder, name, path: flag(holder, name, path, default=True), 1, "expected true or false"),
    ],
)
def test_wrong_member_type_error_has_the_path(read, value, expected):
    with pytest.raises(ProfileError, match=expected) as raised:
        read({"b": value}, "b", "a")
    assert raised.value.path == "a.b"


def test_single_string_is_read_as_a_one_element_list():
    assert strings({"a": "x"}, "a") == ("x",)
    assert strings({"a": ["x", "y"]}, "a") == ("x", "y")
    assert strings({"a": []}, "a") == ()


@pytest.mark.parametrize(
    ("value", "expected"), [(True, True), (False, False), ("true", True), ("False", False)]
)
def test_boolean_member_may_be_a_string(value, expected):
    """YAML authors often quote booleans, and SEPA's Java client accepts both."""
    assert flag({"a": value}, "a", default=not expected) is expected


def test_frozen_json_is_an_immutable_copy():
    source = {"a": [{"b": 1}]}
    copy = frozen(source)
    source["a"][0]["b"] = 2
    assert copy["a"][0]["b"] == 1
    with pytest.raises(TypeError):
        copy["a"] = 1
    with pytest.raises(TypeError):
        copy["a"][0]["b"] = 1


def test_thawed_json_is_an_independent_mutable_copy():
    copy = frozen({"a": [{"b": 1}]})
    mine = thawed(copy)
    mine["a"].append(2)
    assert mine == {"a": [{"b": 1}, 2]}
    assert thawed(copy) == {"a": [{"b": 1}]}


def test_member_paths_are_joined_with_dots():
    assert at("", "host") == "host"
    assert at("queries.SENT", "sparql") == "queries.SENT.sparql"
