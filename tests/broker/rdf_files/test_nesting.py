"""Tests for the checks that keep deeply nested documents away from the parsers."""

from __future__ import annotations

import json
from contextlib import suppress

import pytest
from hypothesis import given
from hypothesis import strategies as st
from pyoxigraph import RdfFormat

from tests.broker.wire.test_depth import nested_json_arrays, nested_json_objects
from triplewire.broker.errors import QueryTooComplex, RequestError
from triplewire.broker.rdf_files.parsing import open_parser

LIMIT = 200
IRI = "<http://x/>"


def check_rdf_nesting_depth(data, format_, max_depth):
    """Run the checks that precede Oxigraph's parser, but not the parser."""
    with open_parser(data, format_, "http://base/", max_depth):
        pass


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
