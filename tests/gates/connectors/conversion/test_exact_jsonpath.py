"""Comparisons in the filters of JSONPaths (RFC 9535, 2.3.5)."""

from __future__ import annotations

import json
from decimal import Decimal

import pytest

from triplewire.gates.connectors.conversion.paths import compile_json_elements_path


def select(path, body):
    return [value for _, value in compile_json_elements_path(path)(json.loads(body, parse_float=Decimal))]


@pytest.mark.parametrize(
    ("in_message", "in_path"),
    [
        ("0.1", "0.1"),
        ("21.30", "21.3"),
        ("-0.07", "-7e-2"),
        ("100", "1.0E+2"),
        ("0", "-0"),
        ("1e23", "1e23"),
        ("9007199254740993", "9007199254740993"),
    ],
)
def test_reading_exactly_at_a_threshold_equals_it(in_message, in_path):
    body = f'{{"v": [{{"x": {in_message}}}]}}'
    operators = ("==", "!=", "<", "<=", ">", ">=")
    assert [each for each in operators if select(f"$.v[?@.x {each} {in_path}]", body)] == ["==", "<=", ">="]


@pytest.mark.parametrize("path", ["$.samples[-1:]", "$..[-1:]", "$[?@[-1:]][-1]"])
def test_slice_selects_from_an_array_but_not_from_a_string(path):
    assert select(path, '{"samples": [1, 2]}') == [2]
    assert select(path, '{"samples": "ERR 503"}') == []


def test_nan_is_neither_above_nor_below_a_threshold():
    assert select("$[?@ < 0.1 || @ >= 0.1]", "[NaN, 1]") == [1]


@pytest.mark.parametrize("number", ["01", "-01", "00.1", "1.", "1e99999999999999999999"])
def test_malformed_number_is_refused(number):
    with pytest.raises(ValueError, match="invalid JSONPath"):
        compile_json_elements_path(f"$[?@ == {number}]")


TRUE_COMPARISONS = (
    *("$.absent1 == $.absent2", "$.absent1 <= $.absent2", "$.absent != 'g'", "1 <= 2", "'a' <= 'b'"),
    *("$.obj != $.arr", "$.obj == $.obj", "$.arr == $.arr", "$.obj != 17", "$.obj <= $.obj", "$.arr <= $.arr"),
    "true <= true",
)
FALSE_COMPARISONS = (
    *("$.absent == 'g'", "$.absent1 != $.absent2", "1 > 2", "13 == '13'", "'a' > 'b'", "$.obj == $.arr"),
    *("$.obj != $.obj", "$.arr != $.arr", "$.obj == 17", "$.obj <= $.arr", "$.obj < $.arr", "1 <= $.arr"),
    *("1 >= $.arr", "1 > $.arr", "1 < $.arr", "true > true"),
)


@pytest.mark.parametrize("comparison", TRUE_COMPARISONS + FALSE_COMPARISONS)
def test_comparisons_of_the_rfc(comparison):
    """2.3.5.3"""
    assert bool(select(f"$[?{comparison}]", '{"obj": {"x": "y"}, "arr": [2, 3]}')) == (comparison in TRUE_COMPARISONS)


@pytest.mark.parametrize(
    ("path", "expected"),
    [
        ("$.a[?@>3.5]", [5, 4, 6]),
        ('$.a[?@<2 || @.b == "k"]', [1, {"b": "k"}]),
        ("$.a[?@.b == 'kilo']", [{"b": "kilo"}]),
        ('$.a[?match(@.b, "[jk]")]', [{"b": "j"}, {"b": "k"}]),
        ("$.o[?@>1 && @<4]", [2, 3]),
        ("$.a[?@.b == $.x]", [3, 5, 1, 2, 4, 6]),
        ("$.a[?length(@.b) == 4]", [{"b": "kilo"}]),
    ],
)
def test_filters_of_the_rfc(path, expected):
    """2.3.5.3"""
    body = """{"a": [3, 5, 1, 2, 4, 6, {"b": "j"}, {"b": "k"}, {"b": {}}, {"b": "kilo"}],
               "o": {"p": 1, "q": 2, "r": 3, "s": 5, "t": {"u": 6}}, "e": "f"}"""
    assert select(path, body) == expected


@pytest.mark.parametrize(
    ("call", "expected"),
    [
        ("match(@, 'a|ab')", ["ab"]),
        ("search(@, 'b')", ["ab", "ab\n", "Äb"]),
        (r"match(@, '\\p{Lu}.')", ["Äb"]),
        ("match(@, '(?i)AB')", ["ab"]),
        ("match(@, '([a-z]+ ?)+')", ["ab"]),  # backtracking would never finish with the long text
        ("match('ab', @)", ["ab"]),
    ],
)
def test_patterns(call, expected):
    assert select(f"$[?{call}]", json.dumps(["ab", "ab\n", "Äb", "a" * 200 + "!", "(", 1, None])) == expected


@pytest.mark.parametrize("pattern", ["(", "a(?!b)"])
def test_unusable_pattern_is_refused(pattern):
    with pytest.raises(ValueError, match="pattern"):
        compile_json_elements_path(f"$[?match(@, '{pattern}')]")
