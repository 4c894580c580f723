"""Tests for the checks that keep deeply nested or expensive JSON messages away from the parser."""

from __future__ import annotations

import json
from unittest.mock import patch

import pytest
from hypothesis import given
from hypothesis import strategies as st

from triplewire.broker.errors import QueryTooComplex
from triplewire.broker.wire.depth import (
    MAX_JSON_DEPTH,
    MAX_JSON_TOKENS,
    parse_untrusted_json,
)


def nested_json_objects(depth):
    """Return JSON objects nested `depth` deep."""
    return '{"http://x/p":' * (depth - 1) + "{}" + "}" * (depth - 1)


def nested_json_arrays(depth):
    """Return JSON arrays nested `depth` deep."""
    return "[" * depth + "]" * depth


DOCUMENTS = st.recursive(
    st.one_of(st.none(), st.booleans(), st.integers(), st.floats(allow_nan=False), st.text()),
    lambda inner: st.one_of(st.lists(inner), st.dictionaries(st.text(), inner)),
    max_leaves=20,
)


@given(DOCUMENTS, st.booleans())
def test_valid_json_is_parsed_unchanged(document, ascii_only):
    assert parse_untrusted_json(json.dumps(document, ensure_ascii=ascii_only)) == document


@given(st.text(alphabet='[]{},:"\\ 1ae\n'))
def test_json_validity_agrees_with_standard_library(text):
    try:
        expected = json.loads(text)
    except ValueError:
        with pytest.raises(ValueError, match=r"."):
            parse_untrusted_json(text)
    else:
        assert parse_untrusted_json(text) == expected


@pytest.mark.parametrize("build", [nested_json_arrays, nested_json_objects])
def test_json_deeper_than_limit_is_rejected(build):
    assert parse_untrusted_json(build(MAX_JSON_DEPTH)) is not None
    assert parse_untrusted_json(json.dumps("[{" * 1000 + '"' + "[{" * 1000))
    with pytest.raises(QueryTooComplex, match="100 levels"):
        parse_untrusted_json(build(MAX_JSON_DEPTH + 1))


@pytest.mark.slow
@pytest.mark.parametrize(
    "text",
    [
        "[" * 1_000_000,
        '{"a":' * 1_000_000,
        "[" + "[]," * 5_000_000 + "[]]",
        "[" + "1," * 8_000_000 + "1]",
        '["",' * 5_000_000,
        '""' * 8_000_000,
    ],
    ids=lambda text: text[:6],
)
def test_json_with_too_many_tokens_is_rejected_before_parsing(text):
    with patch.object(json, "loads") as loads, pytest.raises(QueryTooComplex):
        parse_untrusted_json(text)
    loads.assert_not_called()


@pytest.mark.slow
@pytest.mark.parametrize(
    "text",
    [
        '"' + r"\u0041" * 2_500_000,
        '{"a":"' + r"\"" * 2_000_000 + "\\",  # it ends in the middle of an escape
        "]" * 16_000_000,
    ],
    ids=lambda text: text[:6],
)
def test_long_malformed_json_is_rejected_in_linear_time(text):
    """Quadratic work on these texts would hit the test timeout."""
    with pytest.raises((QueryTooComplex, ValueError)):
        parse_untrusted_json(text)


def test_long_json_string_counts_as_one_token():
    assert parse_untrusted_json(json.dumps({"sparql": "ASK { ?s ?p 'x' }, " * 100_000}))["sparql"].startswith("ASK")
    assert parse_untrusted_json(json.dumps([""] * (MAX_JSON_TOKENS // 2 - 2))) is not None
