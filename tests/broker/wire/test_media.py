"""Tests for content negotiation and for choosing a parser by media type."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st
from pyoxigraph import RdfFormat

from triplewire.broker.errors import NotAcceptable, UnsupportedMediaType
from triplewire.broker.model import QueryForm
from triplewire.broker.wire.media import (
    CSV_RESULTS_FORMAT,
    GRAPH_FORMATS,
    JSON_LD,
    JSON_RESULTS_FORMAT,
    N3,
    N_QUADS,
    N_TRIPLES,
    RDF_XML,
    RESULTS_FORMATS,
    TRIG,
    TSV_RESULTS_FORMAT,
    TURTLE,
    XML_RESULTS_FORMAT,
    bare_media_type,
    formats_for_query,
    media_type_parameter,
    negotiate_response_format,
    rdf_format,
)

BROWSER = "text/html,application/xhtml+xml,application/xml;q=0.9,image/avif,*/*;q=0.8"


@pytest.mark.parametrize(
    ("accept", "result", "graph"),
    [
        (None, JSON_RESULTS_FORMAT, TURTLE),
        ("", JSON_RESULTS_FORMAT, TURTLE),
        ("   ", JSON_RESULTS_FORMAT, TURTLE),
        ("*/*", JSON_RESULTS_FORMAT, TURTLE),
        ("*/*;q=0.1", JSON_RESULTS_FORMAT, TURTLE),
        ("application/*", JSON_RESULTS_FORMAT, N_TRIPLES),
        ("text/*", CSV_RESULTS_FORMAT, TURTLE),
        ("application/sparql-results+json", JSON_RESULTS_FORMAT, None),
        ("APPLICATION/Sparql-Results+JSON", JSON_RESULTS_FORMAT, None),
        ("application/json", JSON_RESULTS_FORMAT, JSON_LD),
        ("text/json", JSON_RESULTS_FORMAT, None),
        ("application/xml", XML_RESULTS_FORMAT, RDF_XML),
        ("text/xml", XML_RESULTS_FORMAT, RDF_XML),
        ("text/csv", CSV_RESULTS_FORMAT, None),
        ("text/tab-separated-values", TSV_RESULTS_FORMAT, None),
        ("text/tsv", TSV_RESULTS_FORMAT, None),
        ("text/turtle", None, TURTLE),
        ("application/x-turtle", None, TURTLE),
        ("application/n-triples", None, N_TRIPLES),
        ("text/plain", None, N_TRIPLES),
        ("application/rdf+xml", None, RDF_XML),
        ("application/ld+json", None, JSON_LD),
        ('application/ld+json;profile="http://www.w3.org/ns/json-ld#expanded"', None, JSON_LD),
        ("text/n3", None, N3),
        ("application/trig", None, TRIG),
        ("application/n-quads", None, N_QUADS),
        # The highest quality wins, and the server's order breaks ties.
        ("text/csv, application/sparql-results+json", JSON_RESULTS_FORMAT, None),
        ("text/csv, application/sparql-results+json;q=0.9", CSV_RESULTS_FORMAT, None),
        ("text/csv;q=0.5, text/tab-separated-values;q=0.6", TSV_RESULTS_FORMAT, None),
        ("text/turtle;q=0.8, application/rdf+xml;q=0.9, */*;q=0.1", JSON_RESULTS_FORMAT, RDF_XML),
        ("application/n-triples, text/turtle", None, TURTLE),
        ("text/csv ; q = 0.5 , text/tab-separated-values ;Q=0.6", TSV_RESULTS_FORMAT, None),
        ("text/csv;charset=utf-8;q=0.2, application/xml;charset=utf-8;q=0.3", XML_RESULTS_FORMAT, RDF_XML),
        ("text/csv;q=1.000, application/json;q=0.999", CSV_RESULTS_FORMAT, JSON_LD),
        # the more specific range decides, whatever the order
        ("*/*;q=1, application/sparql-results+json;q=0.1, text/turtle;q=0.1", XML_RESULTS_FORMAT, N_TRIPLES),
        ("application/sparql-results+json;q=0.1, */*", XML_RESULTS_FORMAT, TURTLE),
        ("text/*;q=0.9, text/csv;q=0.2, */*;q=0.1", TSV_RESULTS_FORMAT, TURTLE),
        ("application/*;q=0.5, */*;q=0.9", CSV_RESULTS_FORMAT, TURTLE),
        (
            "application/json;q=0.2, application/sparql-results+json;q=0.7, text/csv;q=0.5",
            JSON_RESULTS_FORMAT,
            JSON_LD,
        ),
        # q=0 excludes
        ("application/sparql-results+json;q=0, */*", XML_RESULTS_FORMAT, TURTLE),
        ("application/json;q=0, */*", XML_RESULTS_FORMAT, TURTLE),
        ("text/turtle;q=0, text/*;q=0, */*", JSON_RESULTS_FORMAT, N_TRIPLES),
        ("application/*;q=0, */*", CSV_RESULTS_FORMAT, TURTLE),
        ("*/*;q=0, text/csv;q=0.1, text/turtle;q=0.1", CSV_RESULTS_FORMAT, TURTLE),
        # Unusual headers
        (BROWSER, XML_RESULTS_FORMAT, RDF_XML),
        ("text/csv,,", CSV_RESULTS_FORMAT, None),
        (";q=1, text/csv", CSV_RESULTS_FORMAT, None),
        ("text/csv;q=5, application/json", JSON_RESULTS_FORMAT, JSON_LD),
        ("application/json;q=nonsense, text/csv;q=0.1", CSV_RESULTS_FORMAT, None),
        ("application/json;q=nan, text/csv;q=0.1", CSV_RESULTS_FORMAT, None),
        ("application/json;q=-1, text/csv;q=0.1", CSV_RESULTS_FORMAT, None),
        # Separators in quoted strings are ignored.
        ('application/ld+json;profile="a,b";q=0.1, text/turtle;q=0.5, text/csv', CSV_RESULTS_FORMAT, TURTLE),
        ('application/ld+json;profile="a;q=0", */*;q=0.1', JSON_RESULTS_FORMAT, JSON_LD),
        ('application/ld+json;profile="\\",text/turtle', None, JSON_LD),
        # No acceptable format
        ("text/html", None, None),
        ("image/*", None, None),
        ("*/*;q=0", None, None),
        ("*", None, None),
        ("nonsense", None, None),
    ],
)
def test_accept_header_selects_the_supported_format_with_the_highest_quality_value(accept, result, graph):
    """RFC 9110, 12.5.1. None stands for NotAcceptable."""
    for formats, wanted in ((RESULTS_FORMATS, result), (GRAPH_FORMATS, graph)):
        if wanted is None:
            with pytest.raises(NotAcceptable, match="Accept") as caught:
                negotiate_response_format(accept, formats)
            assert formats[0].media_type in caught.value.description
        else:
            assert negotiate_response_format(accept, formats) is wanted


@given(st.text() | st.text('*/;=,q.0159aptexcsv+ \t"-'))
def test_arbitrary_accept_header_gives_format_or_not_acceptable(accept):
    for formats in (RESULTS_FORMATS, GRAPH_FORMATS):
        try:
            assert negotiate_response_format(accept, formats) in formats
        except NotAcceptable:
            assert accept.strip()


@pytest.mark.parametrize("format_", [*RESULTS_FORMATS, *GRAPH_FORMATS])
def test_each_format_is_selected_by_its_own_media_type(format_):
    for formats in (RESULTS_FORMATS, GRAPH_FORMATS):
        if format_ in formats:
            assert negotiate_response_format(format_.media_type, formats) is format_
            assert negotiate_response_format(format_.content_type, formats) is format_


def test_only_text_formats_declare_a_charset():
    """JSON and XML define their own encoding (RFC 8259, RFC 7303)."""
    assert [format_.has_charset for format_ in RESULTS_FORMATS] == [False, False, True, True]
    assert CSV_RESULTS_FORMAT.content_type == "text/csv; charset=utf-8"
    assert JSON_RESULTS_FORMAT.content_type == "application/sparql-results+json"


@pytest.mark.parametrize("form", list(QueryForm))
def test_construct_and_describe_offer_rdf_formats_and_select_and_ask_offer_results_formats(form):
    assert formats_for_query(form) is (GRAPH_FORMATS if form.name in {"CONSTRUCT", "DESCRIBE"} else RESULTS_FORMATS)


@pytest.mark.parametrize(
    ("content_type", "format_"),
    [
        ("text/turtle", RdfFormat.TURTLE),
        ("Text/Turtle ; charset=UTF-8", RdfFormat.TURTLE),
        ("application/x-turtle", RdfFormat.TURTLE),
        ("application/n-triples", RdfFormat.N_TRIPLES),
        ("application/rdf+xml; charset=utf-8", RdfFormat.RDF_XML),
        ("application/xml", RdfFormat.RDF_XML),
        ('application/ld+json;profile="x"', RdfFormat.JSON_LD),
        ("text/n3", RdfFormat.N3),
        ("application/trig", RdfFormat.TRIG),
        ("text/x-nquads", RdfFormat.N_QUADS),
    ],
)
def test_content_type_selects_rdf_parser(content_type, format_):
    assert rdf_format(content_type) == format_


@pytest.mark.parametrize(
    ("content_type", "expected_error"),
    [
        (None, "needs a Content-Type"),
        ("", "needs a Content-Type"),
        ("; charset=utf-8", "needs a Content-Type"),
        ("text/plain", "'text/plain'"),
        ("application/json", "'application/json'"),
        ("text/csv", "text/turtle"),
        ("*/*", "*/*"),
    ],
)
def test_missing_vague_or_non_rdf_content_type_is_rejected(content_type, expected_error):
    with pytest.raises(UnsupportedMediaType, match="text/turtle") as caught:
        rdf_format(content_type)
    assert expected_error in caught.value.description


@pytest.mark.parametrize(
    ("content_type", "kind", "charset"),
    [
        (None, "", None),
        ("", "", None),
        ("text/turtle", "text/turtle", None),
        (' Text/Turtle ;Charset="UTF-8"; x=y', "text/turtle", "UTF-8"),
        ("a/b;charset", "a/b", ""),
        ("a/b;charset=", "a/b", ""),
        ("a/b; boundary=charset; charset = latin-1 ", "a/b", "latin-1"),
        ('a/b; boundary="x;charset=y"; charset=z', "a/b", "z"),
    ],
)
def test_content_type_is_split_into_media_type_and_parameters(content_type, kind, charset):
    assert (bare_media_type(content_type), media_type_parameter(content_type, "charset")) == (kind, charset)
