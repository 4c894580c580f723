"""Tests for the checks that keep deeply nested or expensive documents away from the parsers."""

from __future__ import annotations

import json
from contextlib import suppress
from unittest.mock import patch

import pytest
from hypothesis import given
from hypothesis import strategies as st
from pyoxigraph import RdfFormat

from triplewire.broker.errors import QueryTooComplex, RequestError
from triplewire.broker.wire.depth import (
    MAX_JSON_DEPTH,
    MAX_JSON_TOKENS,
    parse_untrusted_json,
)
from triplewire.broker.wire.parsing import open_parser

LIMIT = 200
IRI = "<http://x/>"


def check_rdf_nesting_depth(data, format_, max_depth):
    """Run the checks that precede Oxigraph's parser, but not the parser."""
    with open_parser(data, format_, "http://base/", max_depth):
        pass


def nested_json_objects(depth):
    """Return JSON objects nested `depth` deep."""
    return '{"http://x/p":' * (depth - 1) + "{}" + "}" * (depth - 1)


def nested_json_arrays(depth):
    """Return JSON arrays nested `depth` deep."""
    return "[" * depth + "]" * depth


def nested_triple_terms(depth):
    """Return a triple whose object is a triple term nested `depth` deep."""
    return f"{IRI} {IRI} " + f"<<( {IRI} {IRI} " * depth + IRI + " )>>" * depth + " ."


def nested_reified_triples(depth):
    """Return a triple whose subject is a reified triple nested `depth` deep."""
    return "<< " * depth + IRI + f" {IRI} {IRI} >>" * depth + f" {IRI} {IRI} ."


KINDS = [
    (RdfFormat.JSON_LD, nested_json_objects),
    (RdfFormat.JSON_LD, nested_json_arrays),
    (RdfFormat.STREAMING_JSON_LD, nested_json_objects),
    *((format_, nested_triple_terms) for format_ in (RdfFormat.N_TRIPLES, RdfFormat.N_QUADS, RdfFormat.N3)),
    *(
        (format_, build)
        for format_ in (RdfFormat.TURTLE, RdfFormat.TRIG)
        for build in (nested_triple_terms, nested_reified_triples)
    ),
]


@pytest.mark.parametrize(("format_", "build"), KINDS)
def test_rdf_nested_to_the_depth_limit_passes_and_one_level_more_is_rejected(format_, build):
    check_rdf_nesting_depth(build(LIMIT).encode(), format_, LIMIT)
    with pytest.raises(QueryTooComplex, match=r"more than 200 deep \(limits.nesting\)"):
        check_rdf_nesting_depth(build(LIMIT + 1).encode(), format_, LIMIT)


@pytest.mark.parametrize(("format_", "build"), KINDS)
def test_extreme_nesting_is_rejected_even_if_truncated(format_, build):
    document = build(100_000).encode()
    for data in (document, document[: len(document) // 2]):
        with pytest.raises(QueryTooComplex):
            check_rdf_nesting_depth(data, format_, LIMIT)


@pytest.mark.parametrize(
    ("format_", "text"),
    [
        (RdfFormat.JSON_LD, '{"http://x/p":"' + "{[" * 5000 + '"}'),
        (RdfFormat.JSON_LD, '{"http://x/p":"\\"' + "{" * 5000 + '\\\\"}'),
        (RdfFormat.JSON_LD, "[" + ",".join(["{}"] * 5000) + "]"),
        (RdfFormat.TURTLE, f'{IRI} {IRI} "' + "<<( " * 5000 + '" .'),
        (RdfFormat.TURTLE, f'{IRI} {IRI} """' + '"<<( \n' * 5000 + '""" .'),
        (RdfFormat.TURTLE, f"# {'<<( ' * 5000}\n{IRI} {IRI} 1 ."),
        (RdfFormat.N_TRIPLES, f"{IRI} {IRI} <<( {IRI} {IRI} {IRI} )>> .\n" * 5000),
    ],
)
def test_brackets_in_strings_comments_and_siblings_do_not_add_depth(format_, text):
    check_rdf_nesting_depth(text.encode(), format_, LIMIT)


def chain_terms(link_count, define, innermost=None):
    """Return a flat context in which each term is defined by the next."""
    context = {f"t{number}": define(f"t{number + 1}") for number in range(link_count)}
    return context | {f"t{link_count}": innermost or "http://x/"}


@pytest.mark.parametrize("key", ["@context", r"\u0040c\u006Fntext"])
@pytest.mark.parametrize(
    "define", [str, "{}:x".format, lambda term: {"@reverse": term}, lambda term: {"@id": "x:y", "@type": term}]
)
def test_chain_of_terms_in_a_context_counts_as_nesting(key, define):
    def check(context):
        text = f'[{{"@context": {{}}}}, {{"{key}": [{json.dumps(context)}]}}]'
        check_rdf_nesting_depth(text.encode(), RdfFormat.JSON_LD, LIMIT)

    check(chain_terms(LIMIT, define))
    check({f"t{number}": define("prefix") for number in range(5 * LIMIT)} | {"prefix": "http://x/"})
    scoped = {"@id": "x:y", "@context": chain_terms(LIMIT // 2 + 1, define)}
    for context in (
        chain_terms(LIMIT + 1, define),
        chain_terms(LIMIT, define, "t0"),
        chain_terms(LIMIT // 2, define, scoped),
    ):
        with pytest.raises(QueryTooComplex, match=r"limits\.nesting"):
            check(context)


@given(
    st.binary() | st.text('<>(){}[]"\\&;a! ').map(str.encode),
    st.sampled_from([format_ for format_, _ in KINDS]),
)
def test_arbitrary_bytes_pass_or_raise_request_error(data, format_):
    with suppress(RequestError, ValueError):
        check_rdf_nesting_depth(data, format_, 2)


@pytest.mark.parametrize(
    ("format_", "text"),
    [
        (RdfFormat.JSON_LD, "[]" * (LIMIT + 1) + '"' + '\\"' * 300_000),
        (RdfFormat.JSON_LD, "[]" * (LIMIT + 1) + '"' + '\\"' * 300_000 + "\\"),
        (RdfFormat.TURTLE, "<< >>" * (LIMIT + 1) + ' "' + '\\"' * 300_000),
    ],
    ids=["JSON-LD", "JSON-LD in an escape", "Turtle"],
)
def test_unterminated_string_is_scanned_in_linear_time(format_, text):
    """Quadratic work on these texts would hit the test timeout."""
    with suppress(RequestError):
        check_rdf_nesting_depth(text.encode(), format_, LIMIT)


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
@pytest.mark.promise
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
